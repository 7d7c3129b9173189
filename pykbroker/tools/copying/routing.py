"""Where a selected record goes, and with which headers and timestamp."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import NotFound
from pykbroker.tools.client.key_placement import KeyPlacer, UnknownPartitioner
from pykbroker.tools.client.target_topic import TargetTopic
from pykbroker.tools.copying.origins import find_origin
from pykbroker.tools.copying.share_originals import ShareOriginals, is_share_dead_letter
from wire.records.batch import Codec
from wire.records.record import Record


class Route(NamedTuple):
    """What the user has asked for.

    Attributes:
        target: The topic of `--to`, or None for `--to-origin`.
        placer: Places the keys in that topic, if it has another number of partitions than the source.
        dropped_headers: The names or patterns of the headers to remove.
        set_headers: The headers that replace any of the same name.
    """

    target: str | None
    placer: KeyPlacer | None
    dropped_headers: Sequence[str] = ()
    set_headers: Sequence[tuple[str, bytes]] = ()


class Source(NamedTuple):
    """The partition of some records, the number of partitions of its topic, and the codec of its batches."""

    partition: int
    partition_count: int
    codec: Codec


class Router:
    """Applies a route. It raises CommandError at once if the topic of `--to` is unusable."""

    def __init__(self, cluster: Cluster, route: Route) -> None:
        self._cluster = cluster
        self._route = route
        self._clock = SystemClock()
        self._originals = ShareOriginals(cluster)
        self._origins: dict[str, TargetTopic | None] = {}
        self._target = None if route.target is None else TargetTopic(cluster, route.target)
        self._dropped_headers = [*route.dropped_headers]
        self._replaced_headers = {name for name, _ in route.set_headers}

    def unchanged_target(self, source: Source) -> TargetTopic | None:
        """Return where a partition's batches can go without being decoded, or None if their records need a look."""
        target = self._target
        if target is None or target.needs_keys or self._dropped_headers or self._replaced_headers:
            return None
        return target if target.partition_count == source.partition_count else None

    def route(self, record: Record, source: Source) -> tuple[TopicPartition, Record]:
        """Return the target and the copy, which keeps the record's offset. Raise ValueError if it cannot be copied."""
        if self._target is None:
            target, partition, record = self._to_origin(record)
        else:
            target = self._target
            if record.value is None and is_share_dead_letter(record.headers):
                record = self._with_original(record)
            partition = _choose_partition(record, source, target, self._route.placer)

        if self._dropped_headers or self._replaced_headers:
            kept = [header for header in record.headers if not self._is_dropped(header[0])]
            record = record._replace(headers=[*kept, *self._route.set_headers])
        target.check(record, source.codec)
        return (target.name, partition), record

    def _to_origin(self, record: Record) -> tuple[TargetTopic, int, Record]:
        origin = find_origin(record.headers)
        target = self._origin_topic(origin.topic)
        if target is None or not 0 <= origin.partition < target.partition_count:
            raise ValueError(f"its origin {origin.topic}-{origin.partition} does not exist, or is internal")

        if is_share_dead_letter(record.headers):
            record = self._with_original(record)
        headers = [header for header in record.headers if not header[0].startswith(origin.own_prefixes)]
        # With its old timestamp, retention could delete the copy before it is read.
        return target, origin.partition, record._replace(timestamp=self._clock.now_ms(), headers=headers)

    def _origin_topic(self, name: str) -> TargetTopic | None:
        if name not in self._origins:
            try:
                self._origins[name] = TargetTopic(self._cluster, name)
            except NotFound:
                self._origins[name] = None
        return self._origins[name]

    def _with_original(self, letter: Record) -> Record:
        """Complete a share group's dead letter. Even if it has the key and the value, it lacks the original's headers."""
        original = self._originals.find(letter)
        if original is not None:
            return letter._replace(
                key=original.key, value=original.value, headers=[*original.headers, *letter.headers]
            )
        if letter.value is None:
            raise ValueError(
                "this dead letter of a share group has no value, and its original has been deleted"
            )
        return letter

    def _is_dropped(self, name: str) -> bool:
        is_matched = any(name == pattern or fnmatchcase(name, pattern) for pattern in self._dropped_headers)
        return is_matched or name in self._replaced_headers


def _choose_partition(record: Record, source: Source, target: TargetTopic, placer: KeyPlacer | None) -> int:
    if placer is None or target.partition_count == source.partition_count or record.key is None:
        return source.partition % target.partition_count
    try:
        return placer.choose_partition(record.key, record.value, target.partition_count)
    except UnknownPartitioner as error:
        if placer.chosen is None:  # The target cannot be read, which is not the fault of this record.
            raise
        raise ValueError(str(error)) from None
