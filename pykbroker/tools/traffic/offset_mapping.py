"""The mapping from recorded offsets to offsets in the target broker's log.

The same topic can be shorter or longer during a replay. The recorded and the actual response to one request give a pair
of corresponding offsets, and other offsets keep their distance from that pair. Fetch offsets are capped at the high
watermark, because the target broker may lack the records that the recorded client read.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from pykbroker.api.security.named_resources import NamedPartition, index_of, topic_of

RESPONSE_FIELDS = ("base_offset", "offset", "committed_offset", "log_start_offset")
REQUEST_FIELDS = ("fetch_offset", "committed_offset", "offset")
TOPIC_LISTS, PARTITION_LISTS = ("topics", "responses", "topic_data"), ("partitions", "partition_responses")


class OffsetMapping:
    """Translates offsets per partition. `names` has the topic names by both their recorded and their new IDs."""

    def __init__(self, names: Mapping[bytes, str]) -> None:
        self._names = names
        self._pairs: dict[NamedPartition, list[tuple[int, int]]] = defaultdict(list)
        self._high_watermarks: dict[NamedPartition, int] = {}

    def learn(self, recorded: Any, actual: Any) -> None:
        """Learn offsets from the recorded and the actual response to one request."""
        actual_rows = dict(self._partition_rows(actual))
        self._high_watermarks.update(
            {
                partition: row.high_watermark
                for partition, row in actual_rows.items()
                if getattr(row, "high_watermark", -1) >= 0
            }
        )
        for partition, row in self._partition_rows(recorded):
            for field in RESPONSE_FIELDS:
                old, new = getattr(row, field, -1), getattr(actual_rows.get(partition), field, -1)
                if old >= 0 and new >= 0 and self.translate(partition, old) != new:
                    pairs = self._pairs[partition]
                    pairs[:] = [each for each in pairs if each[0] != old]
                    insort(pairs, (old, new))

    def translate(self, partition: NamedPartition, offset: int) -> int:
        """Return the target broker's offset for a recorded one."""
        pairs = self._pairs.get(partition)
        if not pairs or offset < 0:
            return offset
        old, new = pairs[max(bisect_right(pairs, offset, key=lambda each: each[0]) - 1, 0)]
        return max(offset - old + new, 0)

    def apply(self, request: Any) -> None:
        for partition, row in self._partition_rows(request):
            for field in REQUEST_FIELDS:
                if hasattr(row, field):
                    setattr(row, field, self.translate(partition, getattr(row, field)))
            if hasattr(row, "fetch_offset"):
                row.fetch_offset = min(
                    row.fetch_offset, self._high_watermarks.get(partition, row.fetch_offset)
                )

    def _partition_rows(self, message: Any) -> Iterator[tuple[NamedPartition, Any]]:
        """Yield the partition entries of a message, including those that are nested in groups."""
        for group in getattr(message, "groups", ()):
            if hasattr(group, "topics"):
                yield from self._partition_rows(group)
        for topics in TOPIC_LISTS:
            for topic in getattr(message, topics, None) or ():
                for partitions in PARTITION_LISTS:
                    for row in getattr(topic, partitions, None) or ():
                        if hasattr(row, "_group"):
                            yield NamedPartition(topic_of(topic, self._names), index_of(row)), row
