"""A copy's position, which is stored as the committed offsets of a consumer group.

The metadata of each offset is a JSON object:

    version      1
    selection    a hash of the options that decide which records go where, and which must never change
    from         the job's first `--from`, or null. A later run may omit it.
    until        the round's `--until`, or null
    end          the round's end offset in this partition
    run          a random ID of the run that has stored it
    placement    the partitioner and its caveats (key_placement.py), or null until a key has needed it. It may be absent.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from hashlib import sha256
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.times import format_age
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import BROKER, describe_configs
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import fetch_offsets, stable_offsets
from pykbroker.tools.client.group_requests import COPY_GROUP_PREFIX, CommittedOffset
from pykbroker.tools.client.key_placement import KeyPlacer, Placement
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.read_ends import ReadableEnds, readable_ends
from pykbroker.tools.client.read_ranges import Range, resolve_ranges
from pykbroker.tools.client.topic_lookup import current_metadata, format_partition, partitions_by_key

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

VERSION = 1
HASH_DIGITS = 12
RUN_ID_BYTES = 6
DEFAULT_OFFSETS_RETENTION_MINUTES = 7 * 24 * 60
OTHER_JOB = "give another --job to start again, which may copy records a second time"

Ranges = Mapping[TopicPartition, Range]


class RoundKind(Enum):
    FIRST = auto()
    RESUMED = auto()  # An earlier run has begun it.
    LATER = auto()


class Round(NamedTuple):
    """What a run has to read."""

    ranges: Ranges
    kind: RoundKind


def hash_selection(options: object) -> str:
    return sha256(json.dumps(options, sort_keys=True).encode()).hexdigest()[:HASH_DIGITS]


class Job:
    """One job, with the options of this run. `start`, `until` and `target` are `--from`, `--until` and `--to`."""

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        selection: str,
        start: str | None,
        until: str | None,
        target: str | None,
        placer: KeyPlacer | None,
    ) -> None:
        self.name = name
        self.group = COPY_GROUP_PREFIX + name
        self._cluster = cluster
        self._selection = selection
        self._start = start
        self._until = until
        self._target = target
        self._placer = placer
        self._first_start = start
        self._run_id = SystemClock().random_bytes(RUN_ID_BYTES).hex()
        self.is_latest_run = False
        """Whether this run has stored the position that `load` has last returned."""

    def stored_offset(self, position: int, end: int) -> CommittedOffset:
        fields = {
            "version": VERSION,
            "selection": self._selection,
            "from": self._first_start,
            "until": self._until,
            "end": end,
            "run": self._run_id,
            "placement": self._placer and self._placer.chosen,
        }
        return CommittedOffset(position, metadata=json.dumps(fields, separators=(",", ":")))

    def load(self, owns_job: bool = False) -> dict[TopicPartition, Range]:
        """Return the position and the end in each partition. Raise CommandError if they belong to other options.

        Only a run that `owns_job` waits for the last transaction. That of a killed run stays open until then.
        """
        cluster = self._cluster
        if owns_job:
            committed = stable_offsets(cluster, self.group)
        else:
            committed = fetch_offsets(cluster, {self.group: cluster.coordinator(self.group)})[self.group]
        stored = {}
        run_ids = set()
        for tp, commit in committed.items():
            try:
                fields = json.loads(commit.metadata)
                is_known = fields["version"] == VERSION
            except (ValueError, KeyError, TypeError):
                is_known = False
            if not is_known:
                raise CommandError(
                    f"group {self.group} has an offset that this command has not written; {OTHER_JOB}"
                )

            is_unfinished = commit.offset < fields["end"]
            if fields["selection"] != self._selection:
                raise self._changed_error("other topics, conditions, targets or headers")
            if self._start not in (None, fields["from"]):
                raise self._changed_error(f"another --from ({fields['from'] or 'none'})")
            if is_unfinished and self._until != fields["until"]:
                raise self._changed_error(
                    f"another --until ({fields['until'] or 'none'}), and has not finished"
                )
            if self._placer is not None and fields.get("placement"):
                self._placer.resume(Placement(*fields["placement"]))
            self._first_start = fields["from"]
            stored[tp] = Range(commit.offset, fields["end"])
            run_ids.add(fields.get("run"))
        self.is_latest_run = self._run_id in run_ids
        return stored

    def _changed_error(self, what: str) -> CommandError:
        return CommandError(f"job {self.name} was begun with {what}; repeat that command, or {OTHER_JOB}")

    def plan_round(self, topics: Sequence[MetadataResponseTopic], owns_job: bool = False) -> Round:
        """Return the rest of an interrupted round, or else a new one."""
        stored = self.load(owns_job)
        if any(position < end for position, end in stored.values()):
            return Round(stored, RoundKind.RESUMED)

        if any(topic == self._target for topic, _ in stored):
            raise CommandError(
                f"job {self.name} has finished, and another run would copy its copies in {self._target}; give another"
                " --job with --from to copy more"
            )

        ends = readable_ends(self._cluster, topics)
        ends.require_certain("nothing was copied")
        # A job that has a position also copies a new partition from its beginning, because all its records are new.
        start = "beginning" if stored else self._start or "beginning"
        requested = resolve_ranges(self._cluster, topics, start, self._until, ends)
        if self._start is None:
            self._require_young_records(partitions_by_key(topics).keys() - stored.keys(), ends)

        ranges = {}
        for topic, by_number in requested.items():
            for number, (begin, end) in by_number.items():
                tp = topic, number
                position = stored[tp].begin if tp in stored else begin
                if position > ends.offsets[tp]:
                    raise CommandError(
                        f"{format_partition(tp)} ends at offset {ends.offsets[tp]}, before the position {position} of job"
                        f" {self.name}, so it has lost records; {OTHER_JOB}"
                    )
                ranges[tp] = Range(position, max(position, end))
        return Round(ranges, RoundKind.LATER if stored else RoundKind.FIRST)

    def _require_young_records(self, partitions: set[TopicPartition], ends: ReadableEnds) -> None:
        """Raise CommandError if this job may have copied the first records before, and has lost its position since."""
        if not partitions:
            return
        retention_ms = self._offsets_retention_minutes() * 60_000
        young = Target(time=max(SystemClock().now_ms() - retention_ms, 0))
        spans = resolve_target(self._cluster, current_metadata(self._cluster, partitions), young, None, ends)
        for tp, span in sorted(spans.items()):
            if span.target > span.first:
                raise CommandError(
                    f"job {self.name} has no position in {format_partition(tp)}, which has records that are older than"
                    f" {format_age(retention_ms / 1000)}. A position expires after that time, so they may have been copied"
                    " before; give --from with a time, or --from beginning"
                )

    def _offsets_retention_minutes(self) -> int:
        try:
            configs = describe_configs(self._cluster, BROKER, str(self._cluster.coordinator(self.group)))
        except CommandError as error:
            if not error.is_unauthorized:
                raise
            configs = []
        values = [each.value for each in configs if each.name == "offsets.retention.minutes" and each.value]
        return int(values[0]) if values else DEFAULT_OFFSETS_RETENTION_MINUTES
