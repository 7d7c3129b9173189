"""The records behind a share group's dead letters, which by default have only headers (KIP-1191)."""

from __future__ import annotations

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, NotFound
from pykbroker.tools.client.record_reader import RecordReader, RecordsDeleted
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.copying.origins import SHARE_GROUPS, Headers, header_number, header_text
from wire.errors import ErrorCode
from wire.records.record import Record

TOPIC_HEADER = f"{SHARE_GROUPS.prefix}topic"
MAX_CACHED_PARTITIONS = 16
MAX_CLOCK_SKEW_MS = 3_600_000  # the default of message.timestamp.after.max.ms


def is_share_dead_letter(headers: Headers) -> bool:
    return any(name == TOPIC_HEADER for name, _ in headers)


class ShareOriginals:
    """Reads the originals. Dead letters are roughly in their order, so it keeps the last fetch of each partition."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._fetched: dict[TopicPartition, dict[int, Record]] = {}

    def find(self, letter: Record) -> Record | None:
        """Return a dead letter's original, or None if it is gone. Raise ValueError for invalid headers."""
        headers = letter.headers
        tp = header_text(SHARE_GROUPS, "topic", headers), header_number(SHARE_GROUPS, "partition", headers)
        offset = header_number(SHARE_GROUPS, "offset", headers)

        records = self._fetched.pop(tp, {})
        if offset not in records:
            records = self._fetch(tp, offset)
        if len(self._fetched) >= MAX_CACHED_PARTITIONS:
            del self._fetched[next(iter(self._fetched))]
        self._fetched[tp] = records

        original = records.get(offset)
        # A later record has that offset if the topic was created again.
        is_original = original is not None and original.timestamp <= letter.timestamp + MAX_CLOCK_SKEW_MS
        return original if is_original else None

    def _fetch(self, tp: TopicPartition, offset: int) -> dict[int, Record]:
        topic, number = tp
        try:
            (metadata,) = require_topics(self._cluster, [topic])
            if number >= len(metadata.partitions):
                return {}
            reader = RecordReader(self._cluster, topic, {number: offset}, None)
            return {each.record.offset: each.record for each in reader.poll()}
        except CommandError as error:
            if isinstance(error, NotFound | RecordsDeleted) or error.code is ErrorCode.OFFSET_OUT_OF_RANGE:
                return {}
            raise
