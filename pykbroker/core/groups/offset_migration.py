"""Gives a topic ID to the loaded offsets that have none, such as those of pykbroker 0.1.0 or Kafka 3.9.

Such an offset is written again with the ID that its topic has when the shard loads. If the topic is missing, it was either
deleted or awaits metadata recovery. That shows when it appears: only a new topic has leader epoch 0 in all partitions
(core/controller/restored_partitions.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pykbroker.base.partition_ids import NO_TOPIC_ID
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.groups.offsets import Offsets
from pykbroker.core.groups.records import OffsetRecord


class OffsetMigration:
    """The offsets of one shard that may still lack a topic ID."""

    def __init__(self, offsets: Offsets) -> None:
        self._offsets = offsets
        self._remaining: dict[str, dict[tuple[str, int], None]] = {}  # (group ID, partition), by topic
        self._missing_topics: set[str] = set()

    def note_loaded(self, record: OffsetRecord) -> None:
        if record.stored is not None and record.stored.topic_id == NO_TOPIC_ID:
            self._remaining.setdefault(record.topic, {})[record.group_id, record.partition] = None

    def records(self, topics: Mapping[str, TopicImage]) -> Iterator[OffsetRecord]:
        """Yield the records for the offsets that can be migrated now."""
        for name in tuple(self._remaining):
            topic = topics.get(name)
            if topic is None:
                self._missing_topics.add(name)
                continue
            is_new = name in self._missing_topics and not any(each.leader_epoch for each in topic.partitions)
            for group_id, partition in self._remaining.pop(name):
                stored = self._offsets.of_group(group_id).get(name, {}).get(partition)
                if (group_id, name, partition) in self._offsets.pending:
                    # A record would supersede the offset of the open transaction.
                    self._remaining.setdefault(name, {})[group_id, partition] = None
                elif stored is not None and stored.topic_id == NO_TOPIC_ID:
                    migrated = None if is_new else stored._replace(topic_id=topic.topic_id)
                    yield OffsetRecord(group_id, name, partition, migrated)
