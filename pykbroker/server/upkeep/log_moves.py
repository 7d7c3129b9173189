"""Moves logs to other directories of this broker, one after the other, while they are written to and read. What a stop
interrupts is gone on with after the next start (log/move_switch.py).

(Kafka: ReplicaManager.alterReplicaLogDirs, ReplicaAlterLogDirsThread)
"""

from __future__ import annotations

import os

import trio

from pykbroker.errors import ApiError
from pykbroker.log import move_switch
from pykbroker.log.log import Log
from pykbroker.log.log_dir_owner import LogDir
from pykbroker.log.log_dirs import LogDirs
from pykbroker.log.move_copy import Move
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replicas import Replicas
from wire.errors import ErrorCode

logger = get_logger(__name__)

FLUSHED_EACH = 64 * 1024 * 1024  # bytes: so that the last flush before the change is short
LONGEST_PAUSE_S = 1.0


class LogMoves:
    def __init__(
        self,
        replicas: Replicas,
        log_dirs: LogDirs,
        clock: Clock,
        threads: Threads,
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._clock = clock
        self._threads = threads
        self._wanted: dict[TopicPartition, LogDir] = {}  # what is under way included
        self._news = trio.Event()

    def order(self, topic: str, index: int, path: str) -> None:
        """Have the log of a partition in that directory soon. One that is not there yet will be made there, even if
        nobody has made the topic yet.

        Raises: ApiError LOG_DIR_NOT_FOUND, INVALID_REPLICA_ASSIGNMENT (it takes no new logs), UNKNOWN_TOPIC_OR_PARTITION,
        REPLICA_NOT_AVAILABLE (not there yet), KAFKA_STORAGE_ERROR.
        """
        wanted = os.path.normcase(path)
        to = next((each for each in self._log_dirs.dirs if os.path.normcase(each.path) == wanted), None)
        if to is None:
            raise ApiError(ErrorCode.LOG_DIR_NOT_FOUND)
        if to.path in self._log_dirs.cordoned:
            raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT)
        key = topic, index
        try:
            self._replicas.partition(topic, index)
        except ApiError as error:
            if error.code in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                self._log_dirs.prefer(key, to)
            if error.code != ErrorCode.NOT_LEADER_OR_FOLLOWER:
                raise
            raise ApiError(ErrorCode.REPLICA_NOT_AVAILABLE) from None
        if key in to.logs:
            self._wanted.pop(key, None)
        else:
            self._wanted[key] = to
            self._news.set()

    async def run(self) -> None:
        """Until cancelled."""
        self._wanted = self._replicas.logs.unfinished_moves | self._wanted
        while True:
            while self._wanted:
                key, to = next(iter(self._wanted.items()))
                try:
                    await self._move(self._replicas.partition(*key), to)
                except (ApiError, OSError) as error:
                    logger.error("%s-%d cannot be moved to %s: %s", *key, to.path, error)
                if self._wanted.get(key) is to:
                    del self._wanted[key]
                self._replicas.logs.has_deleted.set()
            self._news = trio.Event()
            await self._news.wait()

    async def _move(self, partition: Partition, to: LogDir) -> None:
        """Raises: ApiError, OSError."""
        dirs, clock = self._log_dirs, self._clock
        move = move_switch.begin(dirs, partition.log, to, clock.random_bytes(16), clock.now_ms())
        try:
            await self._threads.run(move.make_known)
            await self._copy(move)
            while self._is_wanted(partition, move):
                # When there is nothing more to copy, nothing else can happen from here to the change.
                if await self._step(move) == 0 and not await self._flushes(partition, move):
                    log = move_switch.replace(dirs, move, clock.random_bytes(16), clock.now_ms())
                    partition.take_log(log)
                    await self._threads.run(dirs.sync_names)  # before the first one is removed
                    logger.info("moved %s to %s", partition, to.path)
                    return
                await trio.lowlevel.checkpoint()
        except OSError:
            while move.log_is_at is not None and not partition.closed:
                await trio.sleep(LONGEST_PAUSE_S)
                if not partition.closed:  # else another topic's log may have that name
                    move_switch.take_back(dirs, move)
            raise
        except trio.Cancelled:
            if move in dirs.moves.values():
                move_switch.interrupt(dirs, move)
            raise
        finally:
            if move in dirs.moves.values():
                move_switch.give_up(dirs, move)

    async def _flushes(self, partition: Partition, move: Move) -> bool:
        """Where records count only once they are on the disk, they have to be so in the copy. False if there is nothing to
        do."""
        if not partition.flush_messages or move.copy.recovery_point >= move.copy.log_end_offset:
            return False
        await self._flush(move.copy)
        return True

    def _is_wanted(self, partition: Partition, move: Move) -> bool:
        key = partition.topic, partition.index
        return self._wanted.get(key) is move.to and partition.log is move.log and not partition.closed

    async def _step(self, move: Move) -> int:
        """Copies the next piece; its bytes. Waits only where it is large. Raises: ApiError, OSError."""
        count = move.step(self._clock.now_ms())
        if move.large is not None:
            await self._threads.run(move.write)
            move.take_in(self._clock.now_ms())
        return count

    async def _copy(self, move: Move) -> None:
        """Nearly everything, and durably. Raises: ApiError, OSError."""
        key = move.log.topic, move.log.partition
        unflushed = 0
        while self._wanted.get(key) is move.to:
            count = await self._step(move)
            unflushed += count
            if unflushed >= FLUSHED_EACH or not count:
                await self._flush(move.copy)
                unflushed = 0
            if not count:
                return
            await self._keep_pace(count)

    async def _keep_pace(self, count: int) -> None:
        """replica.alter.log.dirs.io.max.bytes.per.second, which may change meanwhile."""
        pace = self._replicas.throttles.moving
        pace.copied(count, self._clock.monotonic_ms())
        await trio.lowlevel.checkpoint()
        while (wait_ms := pace.wait_ms(self._clock.monotonic_ms())) > 0:  # noqa: ASYNC110 - time passes, no event
            await trio.sleep(min(wait_ms / 1000, LONGEST_PAUSE_S))

    async def _flush(self, log: Log) -> None:
        """Raises: OSError."""
        while (job := log.begin_flush()) is not None:
            try:
                await self._threads.run(job.run)
            finally:
                log.end_flush(job)
