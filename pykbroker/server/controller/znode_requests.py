"""Administrative requests that are written directly to ZooKeeper, as the tools before Kafka 3.0 did.

The controller watches four paths:

    /brokers/topics                     topics and partitions that another program has added
    /admin/delete_topics                topics to delete
    /admin/preferred_replica_election   preferred leader elections
    /admin/reassign_partitions          reassignments

It deletes the last two znodes when the work is done, which is how the tools know. A znode that cannot be parsed is
logged and ignored.

The watch on the topics is persistent, and such a watch misses the events during a disconnection. So all topics are
checked after every reconnect.

Kafka counterparts: the znode change handlers of KafkaController.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence

import trio

from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.leader_election import incarnations_of
from pykbroker.core.controller.reassignment import is_reassigning
from pykbroker.errors import ApiError
from pykbroker.server.cluster import image_loading, recovery_progress
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.stored_topics import TopicsReader
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from pykbroker.server.cluster.watches import OneShotWatch
from pykbroker.server.controller.lost_topics import LostTopics
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from zk.data import EventType, WatchEvent
from zk.errors import NoNode
from zk.operations import Delete, SetData
from zk.store import Store

logger = get_logger(__name__)

TOPIC_PATH_DEPTH = 3  # The number of slashes in /brokers/topics/T.
PartitionRequests = list[znodes.PartitionEntry]


class ZnodeRequests:
    """Each function in `tasks` runs during a controller term until it is cancelled, and may raise ZkError or ApiError."""

    def __init__(
        self,
        store: Store,
        metadata: MetadataCache,
        writer: ClusterWriter,
        state_machine: PartitionStateMachine,
        clock: Clock,
        unreadable: UnreadableZnodes,
    ) -> None:
        self._unreadable = unreadable
        self._store = store
        self._metadata = metadata
        self._writer = writer
        self._state_machine = state_machine
        self._clock = clock
        self._lost_topics = LostTopics(writer)
        self.tasks = (
            self._watch_topics,
            self._lost_topics.run,
            self._watch_deletions,
            self._watch_elections,
            self._watch_reassignments,
        )

    # Topics.

    async def _watch_topics(self) -> None:
        written: set[str] = set()
        wakeup = trio.Event()
        may_have_missed = True

        def on_event(event: WatchEvent) -> None:
            nonlocal may_have_missed
            if event.path in (None, znodes.BROKER_TOPICS):
                may_have_missed = True
            elif event.type is EventType.NODE_DELETED:
                if event.path.count("/") == TOPIC_PATH_DEPTH:
                    self._lost_topics.report(event.path.rpartition("/")[2])
                return
            elif event.path.count("/") != TOPIC_PATH_DEPTH:
                if not self._is_unknown_state(event.path):
                    return  # The controller writes the partition states itself.
                self._writer.is_stale = True
            else:
                written.add(event.path.rpartition("/")[2])
            wakeup.set()

        await self._store.add_watch(znodes.BROKER_TOPICS, on_event, recursive=True)
        try:
            while True:
                if may_have_missed:
                    may_have_missed = False
                    existing = {*await image_loading.children(self._store, znodes.BROKER_TOPICS)}
                    written |= existing
                    for name in self._metadata.image.topics.keys() - existing:
                        self._lost_topics.report(name)
                names = sorted(written)
                written.clear()
                if await self._changed_topics(names):  # Usually this controller wrote them.
                    await self._load_topics(names)
                if self._writer.is_stale:
                    async with self._writer.change():
                        pass  # Taking the lock reloads the metadata.
                await wakeup.wait()
                wakeup = trio.Event()
        finally:
            with trio.move_on_after(1, shield=True):
                await self._store.remove_watch(znodes.BROKER_TOPICS, on_event)

    def _is_unknown_state(self, path: str) -> bool:
        """Return whether `path` is a partition state that could not be parsed earlier, and so may have been fixed."""
        _, _, _, topic, *rest = path.split("/")
        if len(rest) != 3 or rest[2] != "state" or not rest[1].isdecimal():
            return False
        known = self._metadata.image.partition(topic, int(rest[1]))
        return known is not None and not known.isr

    async def _changed_topics(self, names: Sequence[str]) -> list[str]:
        """Return those of these topics whose znodes differ from the image."""

        async def differs(name: str) -> bool:
            """Return False for a missing znode, because only /admin/delete_topics deletes a topic."""
            known = self._metadata.image.topics.get(name)
            if known is None:
                return True
            try:
                data, _ = await self._store.get(znodes.topic_path(name))
            except NoNode:
                return False
            if data == znodes.format_topic(known.topic_id, known.partitions):
                return False
            return data != znodes.format_topic(known.topic_id, known.partitions, awaits_brokers=True)

        results = zip(names, await map_concurrently(names, differs), strict=True)
        return [name for name, is_different in results if is_different]

    async def _load_topics(self, names: Sequence[str]) -> None:
        """Add the new topics and partitions among `names` to the image, in one change."""
        async with self._writer.change() as image:
            being_deleted = {*await image_loading.children(self._store, znodes.DELETE_TOPICS)}
            names = await self._changed_topics([each for each in names if each not in being_deleted])
            # A broker that recovers the metadata may replace topics, and then has a new controller load them all.
            if not names or await self._store.exists(recovery_progress.LOCK_PATH):
                return
            loaded = image_loading.LoadedImage(image)
            topics: list[TopicImage] = []
            unreadable = {*image.unreadable}
            for stored in await TopicsReader(self._store, self._unreadable, image, is_current=True).read(
                names
            ):
                if isinstance(stored, str):
                    unreadable.add(stored)
                elif stored.name in image.topics:
                    topics.append(
                        _with_added_partitions(image.topics[stored.name], stored.assignment, loaded)
                    )
                else:
                    topics.append(
                        await image_loading.complete_topic(stored, loaded, lambda: random_uuid(self._clock))
                    )
            after = image.with_topics(topics)._replace(unreadable=frozenset(unreadable))
            await self._writer.commit([await loaded.all_repairs(self._store)], after)
            await self._state_machine.elect_for_topics([each.name for each in topics])
        for topic in topics:
            logger.info(
                "Loaded topic %s with %d partitions, which another program wrote to ZooKeeper",
                topic.name,
                len(topic.partitions),
            )

    async def _watch_deletions(self) -> None:
        while True:
            changed = OneShotWatch()
            names, _ = await self._store.children(znodes.DELETE_TOPICS, changed)
            if names:
                # Skip the deletions that this controller has already begun.
                async with self._writer.change() as image:
                    waiting = {each.name for each in image.deleted.values() if not each.is_replaced}
                    names = [
                        each
                        for each in await image_loading.children(self._store, znodes.DELETE_TOPICS)
                        if each not in waiting
                    ]
                    if names:  # This also removes markers for unknown or unreadable topics.
                        logger.info(
                            "Deleting %d topics as requested in %s",
                            len(image.topics.keys() & {*names}),
                            znodes.DELETE_TOPICS,
                        )
                        await self._writer.deletions.start(names, are_marked=True)
            await changed.wait()

    # Elections and reassignments.

    async def _watch_elections(self) -> None:
        async def elect(requests: PartitionRequests) -> None:
            _log_failures(
                await self._state_machine.elect([(each.topic, each.partition) for each in requests])
            )

        await self._watch_requests(znodes.PREFERRED_ELECTION, elect)

    async def _watch_reassignments(self) -> None:
        async def reassign(requests: PartitionRequests) -> None:
            targets = {(each.topic, each.partition): each.replicas for each in requests}
            _log_failures(await self._state_machine.reassign(targets))
            while any(self._is_reassigning(*key) for key in targets):
                await self._metadata.wait_change()

        await self._watch_requests(znodes.REASSIGNMENT, reassign)

    def _is_reassigning(self, topic: str, index: int) -> bool:
        partition = self._metadata.image.partition(topic, index)
        return partition is not None and is_reassigning(partition)

    async def _watch_requests(self, path: str, work: Callable[[PartitionRequests], Awaitable[None]]) -> None:
        """Run `work` for each request that appears at `path`, and then delete the znode."""
        while True:
            changed = OneShotWatch()
            if await self._store.exists(path, changed) is None:
                await changed.wait()
                continue
            try:
                data, _ = await self._store.get(path)
                await work(znodes.parse_partition_entries(path, data))
            except znodes.MalformedZnode as error:
                logger.error("Ignoring a malformed request in ZooKeeper: %s", error)
            except NoNode:
                continue
            await self._store.multi(
                [Delete(each) for each in await image_loading.list_subtree_children_first(self._store, path)]
            )


def _with_added_partitions(
    known: TopicImage, written: znodes.Assignment, loaded: image_loading.LoadedImage
) -> TopicImage:
    """Return the topic with the partitions that were added to its znode. Other changes to the znode are ignored."""
    incarnations = incarnations_of(loaded.image.brokers)
    added = [
        znodes.new_partition(index, replicas, incarnations)
        for index, replicas in enumerate(written.replicas)
        if index >= len(known.partitions)
    ]
    topic = known._replace(partitions=(*known.partitions, *added))
    loaded.missing[topic.name] = added
    loaded.repairs.append(
        SetData(znodes.topic_path(topic.name), znodes.format_topic(topic.topic_id, topic.partitions))
    )
    return topic


def _log_failures(outcome: dict[tuple[str, int], ApiError | None]) -> None:
    """Log the failures, because these requests have no response."""
    failures: Iterable[str] = (
        f"{topic}-{index}: {error}" for (topic, index), error in outcome.items() if error
    )
    for each in failures:
        logger.warning("Cannot execute the request in ZooKeeper for %s", each)
