"""Topics whose znodes somebody has deleted by hand: the controller writes them anew.

Only /admin/delete_topics deletes a topic. Without its znodes the next controller would not know it. Brokers whose logs speak
to older znodes may also delete some, to put others in their place (server/znode_recovery): so nothing is written for a
moment, nor while they speak.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import TopicImage
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import restore_progress
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import children, state_creations
from pykbroker.server.cluster.pipelined import each_of
from zk.operations import Create, Step

logger = get_logger(__name__)

MOMENT_S = 3.0


class LostTopics:
    """`run` while this broker is the controller."""

    def __init__(self, writer: ClusterWriter) -> None:
        self._writer = writer
        self._lost: set[str] = set()
        self._news = trio.Event()

    def heard(self, name: str) -> None:
        """The topic's znode is gone. Those that were deleted in earnest are in no image any more."""
        if name in self._writer.image.topics:
            self._lost.add(name)
            self._news.set()

    async def run(self) -> None:
        """Until cancelled. Raises: ZkError, ApiError."""
        while True:
            await self._news.wait()
            await trio.sleep(MOMENT_S)
            async with self._writer.change() as image:
                progress, _ = await restore_progress.find(self._writer.store)
                if not progress.finders:
                    self._news = trio.Event()
                    # As they are now: one may have been deleted in earnest since.
                    lost, self._lost = sorted(self._lost & image.topics.keys()), set()
                    await self._bring_back([image.topics[name] for name in lost])

    async def _bring_back(self, topics: Sequence[TopicImage]) -> None:
        store, image = self._writer.store, self._writer.image
        there = {
            *await children(store, znodes.BROKER_TOPICS),
            *await children(store, znodes.DELETE_TOPICS),
        }
        # In a new leader epoch: the versions of new znodes begin at 0, and brokers know later ones.
        lost = [
            topic._replace(
                partitions=tuple(
                    each._replace(leader_epoch=each.leader_epoch + 1, partition_epoch=0)
                    for each in topic.partitions
                )
            )
            for topic in topics
            if topic.name not in there
        ]
        if not lost:
            return
        await store.ensure_paths([znodes.BROKER_TOPICS])
        states = await state_creations(
            store, {each.name: each.partitions for each in lost}, image.controller_epoch
        )
        settings = await each_of([znodes.topic_config_path(each.name) for each in lost], store.exists)
        groups: list[list[Step]] = []
        for topic, steps, is_set in zip(lost, states, settings, strict=True):
            path = znodes.topic_path(topic.name)
            groups.append([Create(path, znodes.format_topic(topic.topic_id, topic.partitions)), *steps])
            if topic.config and is_set is None:
                groups[-1].append(
                    Create(znodes.topic_config_path(topic.name), znodes.format_config(topic.config))
                )
        await self._writer.commit(groups, image.with_topics(lost))
        for topic in lost:
            logger.warning(
                "somebody has deleted %s: it is written anew, since that deletes no topic; `pykbroker topic delete %s` does",
                znodes.topic_path(topic.name),
                topic.name,
            )
