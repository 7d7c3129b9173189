"""The logs of the replicas on this broker: which of those on the disk are theirs, and what becomes of the others.

A log belongs to a topic by its id, and not by the name alone. One that belongs to no replica here is set aside, never
deleted: a crash in the middle of a deletion leaves such a one, but so does a store that was lost or put back from a copy.
Deleted is only what the controller says is to go, and what nobody has ever written to.

A disk that fails is no reason to raise anything here, unless somebody waits for the log: `open` and `make` do.
"""

from __future__ import annotations

from collections.abc import Iterable

import trio

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.replication.replica_orders import HoldReplica
from pykbroker.errors import ApiError
from pykbroker.log import move_switch
from pykbroker.log.checkpoints import is_topic
from pykbroker.log.log import Log
from pykbroker.log.log_dir_owner import LogDir
from pykbroker.log.log_dirs import LogDirs
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from wire.errors import ErrorCode

logger = get_logger(__name__)


class ReplicaLogs:
    """unfinished_moves: logs that the last run was moving to another directory. has_deleted: set when there are files to
    remove; upkeep waits for it, and puts a new event in its place.
    """

    def __init__(self, log_dirs: LogDirs, broker_id: int, clock: Clock) -> None:
        self._log_dirs = log_dirs
        self._broker_id = broker_id
        self._clock = clock
        self.unfinished_moves: dict[TopicPartition, LogDir] = {}
        self.has_deleted = trio.Event()

    def load(self, image: ClusterImage) -> None:
        """At the start: find all logs on the disk, and keep those of this broker's replicas. Raises: StartError."""
        dirs = self._log_dirs
        dirs.load()
        self.unfinished_moves = move_switch.resume(dirs, image.topic_names.get)
        for name, index in list(dirs.resting):
            partition = image.partition(name, index)
            if self._leaves_with_its_topic(image, name, index):
                continue
            if name in image.unreadable or (partition is not None and self._broker_id in partition.replicas):
                continue
            if dirs.is_unused((name, index)) and not dirs.has_new:  # those are another cluster's
                self.delete(name, index)  # a creation that was cut short leaves it
            else:
                self._set_aside(name, index, "the cluster knows no such partition on this broker")
        if dirs.has_deleted:
            self.has_deleted.set()

    def _leaves_with_its_topic(self, image: ClusterImage, name: str, index: int) -> bool:
        """Removes the log if it is one of a topic that was deleted while this broker was away.

        A power cut may take the topic's id from a log that was never flushed. If another topic has the name by now, the log
        must not become that one's; but it may be, so it is only set aside.
        """
        for topic in image.deleted.values():
            if topic.name == name and index in topic.holders.get(self._broker_id, ()):
                try:
                    found = self._log_dirs.topic_id((name, index))
                except OSError:
                    return False  # whoever opens it is told
                if found is None and topic.is_replaced and not self._log_dirs.is_unused((name, index)):
                    self._set_aside(name, index, "it may belong to an earlier topic of that name")
                    return True
                if is_topic(found, topic.topic_id):
                    self.delete(name, index)
                    return True
        return False

    def open(self, order: HoldReplica, settings: TopicSettings) -> Log:
        """The replica's log, made if it is missing. Raises: OSError."""
        dirs, key, now_ms = self._log_dirs, (order.topic, order.partition.index), self._clock.now_ms()
        log = dirs.get(*key)
        if key in dirs.resting:
            log = dirs.wake(key, settings, now_ms)
        elif log is None:
            log = dirs.create(*key, order.topic_id, settings, now_ms)
        if not log.belongs_to(order.topic_id):
            if dirs.holds_nothing(log.path):  # of a topic that another controller has made meanwhile
                self.delete(*key)
            else:
                self._set_aside(*key, "it belongs to an earlier topic of that name")
            log = dirs.create(*key, order.topic_id, settings, now_ms)
        if log.topic_id != order.topic_id:  # there is none, or it is damaged
            log.set_topic_id(order.topic_id)
        return log

    def make(self, topic: str, topic_id: bytes, indexes: Iterable[int], settings: TopicSettings) -> None:
        """New ones, for partitions that are about to be created. Raises: ApiError KAFKA_STORAGE_ERROR."""
        for index in indexes:
            try:
                self._log_dirs.create(topic, index, topic_id, settings, self._clock.now_ms())
            except OSError as error:
                raise ApiError(
                    ErrorCode.KAFKA_STORAGE_ERROR,
                    f"The log of {topic}-{index} cannot be made: {error.strerror}. Mend that, and try again.",
                ) from error

    def _set_aside(self, name: str, index: int, reason: str) -> None:
        try:
            moves = self._log_dirs.set_aside(name, index, self._clock.random_bytes(16))
        except OSError as error:
            logger.error("the log of %s-%d cannot be set aside (%s): %s", name, index, reason, error)
            return
        for path, aside in moves:
            logger.warning(
                "set %s aside as %s: %s; remove it if it is not needed; if the znodes were lost, `pykbroker recover` brings"
                " it back",
                path,
                aside,
                reason,
            )

    def delete(self, name: str, index: int) -> None:
        try:
            self._log_dirs.delete(name, index, self._clock.random_bytes(16))
        except OSError as error:
            logger.error("the log of %s-%d cannot be deleted: %s", name, index, error)
        self.has_deleted.set()
