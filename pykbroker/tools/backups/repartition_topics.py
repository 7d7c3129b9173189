"""The repartition topics of Kafka Streams, from which an application deletes the records that it has processed.

It does that every 30 s, so most of their records never reach a backup. That is no loss, because their results are in
other topics. Such a topic's name begins with the application's ID, which is also its group ID.
"""

from __future__ import annotations

from functools import cached_property

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.group_offsets import committed_offsets

SUFFIXES = ("-repartition", "-subscription-registration-topic", "-subscription-response-topic")
"""The last two belong to foreign-key joins."""


def is_repartition_topic(name: str) -> bool:
    return name.endswith(SUFFIXES)


class StreamsProgress:
    """The committed offsets of the applications. They are read on demand, because they must be newer than a deletion."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._committed: dict[TopicPartition, int] = {}

    @cached_property
    def _groups(self) -> list[str]:
        return [each.name for each in list_all_groups(self._cluster)]

    def has_processed(self, topic: str, number: int, end_offset: int) -> bool:
        """Return whether this is a repartition topic whose application has committed all offsets before `end_offset`."""
        if not is_repartition_topic(topic):
            return False
        if self._committed.get((topic, number), 0) < end_offset:
            for group in self._groups:
                if topic.startswith(f"{group}-"):
                    offsets = committed_offsets(self._cluster, group)
                    self._committed |= {key: offset for key, offset in offsets.items() if key[0] == topic}
        return self._committed.get((topic, number), 0) >= end_offset
