"""Recreating the znodes of topics that were deleted by hand.

Only /admin/delete_topics deletes a topic, but the next controller would not know a topic without its znodes. Metadata
recovery (server/znode_recovery) also deletes topic znodes in order to replace them. So the controller waits a moment
before it writes, and writes nothing during a recovery.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import TopicImage
from pykbroker.server.cluster import recovery_progress
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import children, state_creation_steps
from pykbroker.server.cluster.pipelined import map_concurrently
from zk.operations import Create, Step

logger = get_logger(__name__)

RECREATE_DELAY_S = 3.0


class LostTopics:
    """Recreates missing topic znodes while this broker is the controller."""

    def __init__(self, writer: ClusterWriter) -> None:
        self._writer = writer
        self._lost: set[str] = set()
        self._has_lost = trio.Event()

    def report(self, name: str) -> None:
        """Record that a topic's znode is gone. A properly deleted topic is no longer in the image, and is ignored."""
        if name in self._writer.image.topics:
            self._lost.add(name)
            self._has_lost.set()

    async def run(self) -> None:
        """Recreate the reported topics until cancelled. This may raise ZkError or ApiError."""
        while True:
            await self._has_lost.wait()
            await trio.sleep(RECREATE_DELAY_S)
            async with self._writer.change() as image:
                progress, _ = await recovery_progress.read_progress(self._writer.store)
                if not progress.finders and not await self._writer.store.exists(recovery_progress.LOCK_PATH):
                    self._has_lost = trio.Event()
                    # Use the current image, because a topic may have been properly deleted since.
                    lost, self._lost = sorted(self._lost & image.topics.keys()), set()
                    await self._recreate([image.topics[name] for name in lost])

    async def _recreate(self, topics: Sequence[TopicImage]) -> None:
        store = self._writer.store
        image = self._writer.image
        existing = {
            *await children(store, znodes.BROKER_TOPICS),
            *await children(store, znodes.DELETE_TOPICS),
        }
        # The leader epoch has to increase, because new znodes start at version 0 and the brokers know later versions.
        lost = [
            topic._replace(
                partitions=tuple(
                    each._replace(leader_epoch=each.leader_epoch + 1, partition_epoch=0)
                    for each in topic.partitions
                )
            )
            for topic in topics
            if topic.name not in existing
        ]
        if not lost:
            return
        await store.ensure_paths([znodes.BROKER_TOPICS])
        states = await state_creation_steps(
            store, {each.name: each.partitions for each in lost}, image.controller_epoch
        )
        config_stats = await map_concurrently(
            [znodes.topic_config_path(each.name) for each in lost], store.exists
        )
        groups: list[list[Step]] = []
        for topic, steps, config_stat in zip(lost, states, config_stats, strict=True):
            path = znodes.topic_path(topic.name)
            groups.append([Create(path, znodes.format_topic(topic.topic_id, topic.partitions)), *steps])
            if topic.config and config_stat is None:
                groups[-1].append(
                    Create(znodes.topic_config_path(topic.name), znodes.format_config(topic.config))
                )
        await self._writer.commit(groups, image.with_topics(lost))
        for topic in lost:
            logger.warning(
                "Recreated the deleted znode %s: deleting it does not delete the topic; use `pykbroker topic delete %s`",
                znodes.topic_path(topic.name),
                topic.name,
            )
