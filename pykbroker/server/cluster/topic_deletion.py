"""Topic deletion, which is complete when no broker has a log of the topic.

    marked     The name is in /admin/delete_topics. The topic is in no image, and live brokers delete their logs.
    waiting    A broker with a replica is offline, has not responded or has a disk error. As in Kafka, the marker and
               the topic stay in the store, so that any later controller tells the broker to delete its log.
    complete   The topic's znodes are removed, and the marker last.

Without the wait, the log would stay forever. It would also block a new topic of the same name on an Apache Kafka broker.

Kafka's controller does not recreate a topic of that name until the broker is back. This one does: it moves the list of
remaining logs to /admin/deleted_logs/ID, and removes the topic's znodes. Kafka counterpart: TopicDeletionManager.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, DeletedTopic
from pykbroker.errors import ApiError
from pykbroker.server.cluster import image_loading
from pykbroker.server.cluster.pipelined import map_concurrently
from zk.errors import ZkError
from zk.operations import Create, Delete, Step

if TYPE_CHECKING:
    from pykbroker.server.cluster.cluster_writer import ClusterWriter

logger = get_logger(__name__)

RETRY_S = 1.0


class DeletedLogs(Protocol):
    """The operations on this broker's logs that deletion needs (server/partitions/replica_manager.py)."""

    async def delete_logs(self, topic: str, indexes: Sequence[int]) -> None:
        """Delete the local logs of a topic that is marked for deletion."""

    async def sync_names(self) -> Collection[TopicPartition]:
        """Wait until the deletions would survive a power failure, or raise OSError. Return the undeleted logs."""


class TopicDeletionManager:
    """The controller's topic deletions. Except for `on_logs_deleted` and `run`, call the methods within `change`.

    Attributes:
        unremoved: The names of deleted topics whose znodes could not be removed yet.
    """

    def __init__(self, writer: ClusterWriter, logs: DeletedLogs) -> None:
        self._writer = writer
        self._logs = logs
        self.unremoved: frozenset[str] = frozenset()
        self._done: set[tuple[int, bytes]] = set()  # (broker, topic ID) for the logs that are deleted
        self._wakeup = trio.Event()

    async def start(self, names: Collection[str], are_marked: bool = False) -> None:
        """Start to delete these topics. `are_marked` means that they are already in /admin/delete_topics.

        Raise ApiError as `ClusterWriter.commit` does. Some of the topics may be deleted even then.
        """
        with trio.CancelScope(shield=True):
            if not are_marked:
                marks: list[list[Step]] = [[Create(znodes.delete_topic_path(name))] for name in names]
                await self._writer.write_or_reload(marks)
            image = self._writer.image
            started = [
                image_loading.deletion_of(image.topics[name]) for name in names if name in image.topics
            ]
            with_remote_logs = {
                each.topic_id: each for each in started if each.holders.keys() != {image.controller_id}
            }
            for each in started:
                await self._logs.delete_logs(each.name, each.holders.get(image.controller_id, ()))
            deleted = {**image.deleted, **with_remote_logs}
            self._writer.publish(image.without_topics(names)._replace(deleted=deleted))
            await self.complete({*names} - {each.name for each in deleted.values() if not each.is_replaced})

    def on_logs_deleted(self, broker_id: int, topics: Iterable[bytes]) -> None:
        """Record that a broker has deleted its logs of these topics."""
        self._done.update((broker_id, each) for each in topics)
        self._wakeup.set()

    async def run(self) -> None:
        """Complete deletions as brokers confirm them, until cancelled."""
        while True:
            await self._wakeup.wait()
            self._wakeup = trio.Event()
            try:
                async with self._writer.change():
                    await self.complete()
            except ApiError as error:
                logger.debug("Failed to complete topic deletions; retrying: %s", error)
                self._wakeup.set()
                await trio.sleep(RETRY_S)

    async def complete(self, names: Collection[str] = ()) -> None:
        """Remove the znodes of deleted topics that have no logs left. `names` are marked topics that are in no image."""
        await self._confirm_local_deletions()
        image = self._writer.image
        completed: list[DeletedTopic] = []
        waiting: dict[bytes, DeletedTopic] = {}
        for topic_id, topic in image.deleted.items():
            holders = {
                broker_id: indexes
                for broker_id, indexes in topic.holders.items()
                if (broker_id, topic_id) not in self._done
            }
            if holders:
                waiting[topic_id] = topic._replace(holders=holders)
            else:
                completed.append(topic)
        if waiting != image.deleted:
            self._writer.publish(image._replace(deleted=waiting))
        if not (completed or names):
            return
        if await self._remove_znodes(names, completed):
            self._done = {(broker_id, each) for broker_id, each in self._done if each in waiting}

    async def _confirm_local_deletions(self) -> None:
        """Sync the deletions of this broker's logs. If the disk fails, they wait like those of an offline broker."""
        image = self._writer.image
        local = [topic for topic in image.deleted.values() if image.controller_id in topic.holders]
        if not local:
            return
        try:
            undeleted = await self._sync_deletions()
        except OSError as error:
            logger.warning("Cannot sync the deletion of the logs of %d topics: %s", len(local), error)
        else:
            self._done.update(
                (image.controller_id, each.topic_id) for each in local if each.name not in undeleted
            )

    async def _sync_deletions(self) -> set[str]:
        """Sync this broker's deletions, or raise OSError. Return the names of the topics that have undeleted logs."""
        return {name for name, _ in await self._logs.sync_names()}

    async def _remove_znodes(self, marked: Collection[str], completed: Collection[DeletedTopic]) -> bool:
        """Remove the znodes, and return whether that succeeded. After a failure, the next change tries again."""
        names = [*marked, *(each.name for each in completed if not each.is_replaced)]
        try:
            if marked:
                # A log that remained, or reappeared after a power failure, would be a stray.
                undeleted = await self._sync_deletions()
                if not undeleted.isdisjoint(marked):
                    raise OSError("this broker cannot delete all of their logs yet")
            store = self._writer.store
            records = [znodes.deleted_logs_path(each.topic_id) for each in completed if each.is_replaced]
            existing = zip(records, await map_concurrently(records, store.exists), strict=True)
            await self._writer.write(
                [
                    *await image_loading.removal_steps(store, names),
                    *[[Delete(path)] for path, stat in existing if stat is not None],
                ]
            )
            self.unremoved = frozenset()
            return True
        except (ZkError, OSError) as error:
            self._writer.is_stale = True
            self.unremoved = frozenset(names)
            logger.warning(
                "Failed to remove %d deleted topics from the metadata store: %s",
                len(marked) + len(completed),
                error,
            )
            return False

    async def release_names(self, names: Collection[str]) -> ClusterImage:
        """Free the names of topics whose deletion is still waiting, and return the new image."""
        image = self._writer.image
        store = self._writer.store
        waiting = [each for each in image.deleted.values() if each.name in names and not each.is_replaced]
        if not waiting:
            return image
        groups: list[list[Step]] = (
            [] if await store.exists(znodes.DELETED_LOGS) else [[Create(znodes.DELETED_LOGS)]]
        )
        removals = await image_loading.removal_steps(store, [each.name for each in waiting])
        paths = [znodes.deleted_logs_path(each.topic_id) for each in waiting]
        records = await map_concurrently(paths, store.exists)
        for topic, path, record, removal in zip(waiting, paths, records, removals, strict=True):
            record_steps: list[Step] = [] if record else [Create(path, znodes.format_deleted(topic))]
            groups.append([*record_steps, *removal])
        with trio.CancelScope(shield=True):
            await self._writer.write_or_reload(groups)
            replaced = {each.topic_id: each._replace(is_replaced=True) for each in waiting}
            self._writer.publish(image._replace(deleted={**image.deleted, **replaced}))
        return self._writer.image
