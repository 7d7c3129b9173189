"""Recording and reading eligible leader replicas. core/controller/eligible_leaders.py has the rules.

An entry is valid only for one version of the topic's configuration, so both writing and reading look up that version in
the metadata store. Shortly after a configuration change no version counts, because a leader may not know of the change
yet. If the store does not respond, nothing is recorded and no replica is eligible: the partition waits, but it loses
nothing.
"""

from __future__ import annotations

from collections.abc import Collection

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.eligible_leaders import electable_replicas, eligible_after, is_under_min_isr
from pykbroker.core.controller.leader_election import Incarnations, intact_replicas
from pykbroker.core.controller.partition_changes import diff_partitions, map_partitions
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicPartition
from pykbroker.server.cluster.pipelined import map_concurrently
from zk.errors import ZkError
from zk.store import Store

CONFIG_PROPAGATION_MS = 60_000  # After this time, every broker is assumed to use a topic's new configuration.


class EligibleLeaderTracker:
    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def with_eligible_leaders(self, before: ClusterImage, image: ClusterImage) -> ClusterImage:
        """Return `image` with the eligible replicas recorded for each changed partition that is now under min ISR."""
        changed = diff_partitions(before, image)
        under_min_isr = {
            name
            for name, partitions in changed.items()
            if any(is_under_min_isr(each, image.topics[name].config) for each in partitions)
        }
        versions = await self._settled_versions(under_min_isr)

        def with_eligible(topic: TopicImage, new: PartitionImage) -> PartitionImage:
            old, version = before.topics[topic.name].partitions[new.index], versions.get(topic.name)
            if new is old:
                return new
            eligible = None
            if version is not None and is_under_min_isr(new, topic.config):
                eligible = eligible_after(old, new, version)
            return new if eligible == new.eligible else new._replace(eligible=eligible)

        return map_partitions(image, with_eligible, changed)

    async def electable(
        self, image: ClusterImage, incarnations: Incarnations
    ) -> dict[TopicPartition, tuple[int, ...]]:
        """Return the eligible replicas of the partitions that have no intact ISR member."""
        waiting = {
            (topic.name, each.index): each
            for topic in image.topics.values()
            for each in topic.partitions
            if each.eligible is not None and not intact_replicas(each, incarnations)
        }
        versions = await self._settled_versions({name for name, _ in waiting})
        return {
            key: electable_replicas(each, incarnations, versions.get(key[0])) for key, each in waiting.items()
        }

    async def _settled_versions(self, topics: Collection[str]) -> dict[str, int | None]:
        """Return the stored version of each topic's configuration, or None if a broker may not know it yet."""
        store = self._store

        async def version(topic: str) -> int | None:
            stat = await store.exists(znodes.topic_config_path(topic))
            if stat is None or self._clock.now_ms() - stat.mtime < CONFIG_PROPAGATION_MS:
                return None
            return stat.version

        if not topics:
            return {}
        names = sorted(topics)
        try:
            await store.sync(znodes.CONFIG)
            return dict(zip(names, await map_concurrently(names, version), strict=True))
        except ZkError:
            return {}
