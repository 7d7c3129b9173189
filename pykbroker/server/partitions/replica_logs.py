"""Matching the logs on disk to this broker's replicas.

A log belongs to a topic by its topic ID, and not by its name alone. A log that belongs to no replica here is a *stray*
log. It is renamed and never deleted: a crash during a topic deletion leaves such a log, but so does metadata that was
lost or restored from a backup. A log is deleted only if the controller says so or if it was never written to.

If the disk fails during a deletion that the controller has requested, the log is *undeleted*. Its deletion is
retried, and its records must be gone before a new log gets its name, because a log that has lost its topic ID would
pass for the new topic's.

Only `open` and `create` raise an error for a disk failure, because their callers need the log.

Kafka counterpart: LogManager.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.log_choice import log_end
from pykbroker.core.replication.replica_commands import HostReplica
from pykbroker.errors import ApiError
from pykbroker.log.checkpoints import matches_topic_id
from pykbroker.log.directories import move_switch
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.directories.log_discovery import LogExtent, extent_of
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from pykbroker.server.partitions.missing_logs import (
    LogWithheld,
    MissingLog,
    describe_missing_logs,
    find_waiting_partitions,
)
from wire.errors import ErrorCode

logger = get_logger(__name__)


class ReplicaLogs:
    """Opens, creates and deletes the logs of this broker's replicas.

    Attributes:
        unfinished_moves: The log directory moves that the last run did not finish.
        unopened: The logs that were found on disk and are not open yet. Some of them may need recovery.
        missing: The logs that are not created, because their partitions wait for them (missing_logs.py).
        undeleted: The logs whose deletion is retried.
        has_deleted: Set when there are files to remove. Upkeep waits for this event and then replaces it.
        has_queued_recovery: Likewise, for a log that needs recovery.
        has_suspect_log: Set when the log of a replicated partition may have lost records.
    """

    def __init__(self, log_dirs: LogManager, broker_id: int, clock: Clock) -> None:
        self._log_dirs = log_dirs
        self._broker_id = broker_id
        self._clock = clock
        self.unfinished_moves: dict[TopicPartition, LogDir] = {}
        self.unopened: Collection[TopicPartition] = log_dirs.deferred.keys()
        self.missing: dict[TopicPartition, MissingLog] = {}
        self.undeleted: set[TopicPartition] = set()
        self._recovery_ended = trio.Event()
        self.has_deleted = trio.Event()
        self.has_queued_recovery = trio.Event()
        self.has_suspect_log = trio.Event()
        self._has_logged_loss_error = False

    def load(self, image: ClusterImage) -> None:
        """Find all logs at startup, and keep those of this broker's replicas. This may raise StartError."""
        dirs = self._log_dirs
        dirs.load()
        waiting = set(find_waiting_partitions(image, self._broker_id))
        self.unfinished_moves = move_switch.resume(dirs, image.topic_names.get, waiting)
        for name, index in list(dirs.deferred):
            partition = image.partition(name, index)
            if self._remove_if_topic_deleted(image, name, index):
                continue
            if name in image.unreadable or (partition is not None and self._broker_id in partition.replicas):
                continue
            # Otherwise it may be another cluster's log.
            if dirs.is_unused((name, index)) and not dirs.has_new_directory:
                self.delete(name, index)  # It is left over from an interrupted creation.
            else:
                self._mark_stray(
                    name, index, "the cluster metadata does not assign this partition to this broker"
                )
        if dirs.has_deleted:
            self.has_deleted.set()

        if waiting:
            logger.error("%s", describe_missing_logs(waiting, dirs.suspect_paths))
        for key in waiting.difference(dirs.deferred):
            self._withhold(image, key)

    def _withhold(self, image: ClusterImage, key: TopicPartition) -> None:
        extent = LogExtent()
        if key in self._log_dirs.held_copies:
            _, path = self._log_dirs.held_copies[key]
            with suppress(OSError):  # An unreadable copy counts as empty.
                extent = extent_of(self._log_dirs.files, path)
        name, index = key
        topic = image.topics[name]
        end = log_end(extent.written_epoch, extent.start_offset, extent.end_offset)
        self.missing[key] = MissingLog(topic.topic_id, topic.partitions[index].leader_epoch, end)

    def _release(self, key: TopicPartition, command: HostReplica) -> None:
        """Let a missing log be created, or be replaced by its unfinished copy. Raise LogWithheld if it is too early."""
        dirs = self._log_dirs
        missing = self.missing[key]
        if not missing.is_released_by(command):
            raise LogWithheld
        if key in dirs.held_copies and command.topic_id == missing.topic_id:
            move_switch.promote(dirs, key, *dirs.held_copies[key])
        del self.missing[key]

    def _remove_if_topic_deleted(self, image: ClusterImage, name: str, index: int) -> bool:
        """Remove the log and return True if its topic was deleted while this broker was down.

        A log that was never flushed can lose its topic ID in a power cut. If a new topic has the same name, it must not
        adopt that log. But the log may in fact be the new topic's, so it is only marked as stray.
        """
        for topic in image.deleted.values():
            if topic.name == name and index in topic.holders.get(self._broker_id, ()):
                try:
                    stored_id = self._log_dirs.topic_id((name, index))
                except OSError:
                    return False  # `open` reports the error.
                if stored_id is None and topic.is_replaced and not self._log_dirs.is_unused((name, index)):
                    self._mark_stray(name, index, "it may belong to an earlier topic of that name")
                    return True
                if matches_topic_id(stored_id, topic.topic_id):
                    self.delete_replica(name, index)
                    return True
        return False

    def open(self, command: HostReplica, settings: TopicSettings) -> Log:
        """Return the replica's log, creating it if necessary.

        Raises:
            OSError: That may be `RecoveryNeeded`.
            LogWithheld: A later command may get a log.
        """
        try:
            return self._open(command, settings)
        except RecoveryNeeded:
            self.has_queued_recovery.set()
            raise

    def is_recovering(self, key: TopicPartition) -> bool:
        return key in self._log_dirs.recovering

    async def wait_recovered(self, keys: Iterable[TopicPartition]) -> None:
        """Wait until none of these logs is being recovered, whatever the result."""
        for key in keys:
            while self.is_recovering(key):
                await self._recovery_ended.wait()

    def notify_recovery_ended(self) -> None:
        self._recovery_ended.set()
        self._recovery_ended = trio.Event()

    def _open(self, command: HostReplica, settings: TopicSettings) -> Log:
        dirs = self._log_dirs
        key = (command.topic, command.partition.index)
        now_ms = self._clock.now_ms()
        self._finish_deletion(key)
        if key in self.missing:
            self._release(key, command)
        log = dirs.get(*key)
        if key in dirs.deferred:
            log = dirs.open_deferred(key, settings, now_ms)
        elif log is None:
            log = dirs.create(*key, command.topic_id, settings, now_ms)
        if not log.belongs_to(command.topic_id):
            # Another controller has created the topic again in the meantime.
            if dirs.is_empty_log(log.path):
                self.delete(*key)
            else:
                self._mark_stray(*key, "it belongs to an earlier topic of that name")
            log = dirs.create(*key, command.topic_id, settings, now_ms)
        if log.topic_id != command.topic_id:  # The stored ID is missing or corrupt.
            log.set_topic_id(command.topic_id)
        if key in dirs.protected_ends:
            log.protected_end = min(dirs.protected_ends.pop(key), log.log_end_offset)
        return log

    def report_if_suspect(self, log: Log, is_replicated: bool) -> bool:
        """Return whether a log that was just opened must not lead, because another replica may have more records.

        The broker then begins a new log incarnation (server/registration.py). Call this before the first append.
        """
        dirs = self._log_dirs
        key = (log.topic, log.partition)
        if key not in dirs.suspect:
            return False
        dirs.suspect.discard(key)
        if is_replicated and key in dirs.shortened:
            logger.warning(
                "The log of %s-%d is shorter than its checkpoint. This broker registers again, so that another"
                " replica leads if possible",
                *key,
            )
        elif is_replicated and not self.has_suspect_log.is_set():
            logger.warning(
                "The log of %s-%d was copied or restored from a backup, and others may be too. This broker"
                " registers again, so that its logs are compared with the other replicas before it leads",
                *key,
            )
        if is_replicated and not self.has_suspect_log.is_set():
            self.has_suspect_log.set()
            dirs.has_unrecorded_loss = True
        try:
            dirs.checkpoint_loss(log)
        except OSError as error:
            if not self._has_logged_loss_error:
                logger.error("Cannot record yet that the log of %s-%d may lack records: %s", *key, error)
            self._has_logged_loss_error = True
        return is_replicated

    def create(self, topic: str, topic_id: bytes, indexes: Iterable[int], settings: TopicSettings) -> None:
        """Create the logs for partitions that are about to be created, or raise KAFKA_STORAGE_ERROR."""
        for index in indexes:
            try:
                self._finish_deletion((topic, index))
                self._log_dirs.create(topic, index, topic_id, settings, self._clock.now_ms())
            except RecoveryNeeded:
                # A log with this name exists, and the replica will adopt it.
                self.has_queued_recovery.set()
            except OSError as error:
                raise ApiError(
                    ErrorCode.KAFKA_STORAGE_ERROR,
                    f"The log of {topic}-{index} cannot be created: {error.strerror}. Fix the disk and try again.",
                ) from error

    def _mark_stray(self, name: str, index: int, reason: str) -> None:
        try:
            moves = self._log_dirs.set_aside(name, index, self._clock.random_bytes(16))
        except OSError as error:
            logger.error("Cannot rename the stray log of %s-%d (%s): %s", name, index, reason, error)
            return
        for path, stray_path in moves:
            logger.warning(
                "Renamed the stray log %s to %s: %s. Remove it if it is not needed; if the metadata was lost,"
                " `pykbroker recover` restores it",
                path,
                stray_path,
                reason,
            )

    def delete(self, name: str, index: int) -> None:
        """Try once to delete a log that no replica has used."""
        try:
            self._delete(name, index)
        except OSError as error:
            logger.error("Cannot delete the log of %s-%d: %s", name, index, error)

    def delete_replica(self, name: str, index: int) -> None:
        """Delete a log at the controller's request, or record it as undeleted."""
        try:
            self._delete(name, index)
        except OSError as error:
            logger.error("Cannot delete the log of %s-%d; retrying: %s", name, index, error)
            self.undeleted.add((name, index))

    def set_replica_aside(self, name: str, index: int) -> None:
        """Make a stray log of a removed replica that may be the last copy. An unused log is deleted."""
        key = name, index
        if self.is_recovering(key):
            return  # A worker thread is using its files. The next startup finds that it is a stray log.
        if self._log_dirs.is_unused(key):
            self.delete_replica(name, index)
        else:
            self._mark_stray(name, index, "its reassignment was cancelled while the partition had no leader")

    def retry_deletions(self) -> None:
        if not all(map(self._log_dirs.is_present, self._log_dirs.dirs)):
            return  # A log in a directory that will return would pass for deleted.
        for key in sorted(self.undeleted):
            with suppress(OSError):  # The first failure was logged, and the log stays undeleted.
                self._finish_deletion(key)

    def _finish_deletion(self, key: TopicPartition) -> None:
        if key not in self.undeleted:
            return
        try:
            self._delete(*key)
            logger.info("Deleted the log of %s-%d after an earlier failure", *key)
        except OSError:
            # Windows keeps an emptied directory that is in use. A new log can use it, and otherwise startup removes it.
            is_emptied = self._log_dirs.is_unused(key) and self._log_dirs.topic_id(key) is None
            if not is_emptied:
                raise
        self.undeleted.remove(key)

    def _delete(self, name: str, index: int) -> None:
        self._log_dirs.delete(name, index, self._clock.random_bytes(16))
        self.has_deleted.set()
