"""The task that moves logs between this broker's log directories, one at a time, while they stay in use.

A move that a shutdown interrupts starts again after the next startup (log/directories/move_switch.py). Kafka counterparts:
ReplicaManager.alterReplicaLogDirs and ReplicaAlterLogDirsThread.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing, suppress
from functools import partial

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from pykbroker.log.directories import move_switch
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.log import Log
from pykbroker.log.segments.quarantine import QuarantineFile
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from wire.errors import ErrorCode

logger = get_logger(__name__)

FLUSH_INTERVAL_BYTES = 64 * 1024 * 1024  # keeps the last flush before the switch short
MAX_SLEEP_S = 1.0
# A log with flush.messages can stay ahead of its copy forever. After this many attempts, its flushes wait for the switch.
MAX_RACING_FLUSHES = 3

CopyStep = Callable[[], Awaitable[int]]
"""Copies the next chunk and returns its size. It returns 0, without yielding, if the future log has caught up."""


class MoveAborted(Exception):
    """The request was withdrawn, or the log was closed."""


class LogMoves:
    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        clock: Clock,
        threads: Threads,
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._clock = clock
        self._threads = threads
        self._requested: dict[TopicPartition, LogDir] = {}  # includes the move in progress
        self.lock = trio.Lock()  # held during a move or a repair
        self._has_request = trio.Event()

    def request_move(self, topic: str, index: int, path: str) -> None:
        """Schedule the move of a partition's log to `path`, or its creation there if it does not exist yet.

        Raises:
            ApiError: LOG_DIR_NOT_FOUND, INVALID_REPLICA_ASSIGNMENT (the directory is cordoned),
                UNKNOWN_TOPIC_OR_PARTITION, REPLICA_NOT_AVAILABLE (the log does not exist yet) or KAFKA_STORAGE_ERROR.
        """
        normalized = os.path.normcase(path)
        to = next((each for each in self._log_dirs.dirs if os.path.normcase(each.path) == normalized), None)
        if to is None:
            raise ApiError(ErrorCode.LOG_DIR_NOT_FOUND)
        if to.path in self._log_dirs.cordoned:
            raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT)
        key = topic, index
        try:
            self._replicas.partition(topic, index)
        except ApiError as error:
            if error.code in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                self._log_dirs.set_preferred_dir(key, to)
            if error.code != ErrorCode.NOT_LEADER_OR_FOLLOWER:
                raise
            raise ApiError(ErrorCode.REPLICA_NOT_AVAILABLE) from None
        if key in to.logs:
            self._requested.pop(key, None)
        else:
            self._requested[key] = to
            self._has_request.set()

    async def run(self) -> None:
        """Run until cancelled."""
        self._requested = self._replicas.logs.unfinished_moves | self._requested
        while True:
            while self._requested:
                key, to = next(iter(self._requested.items()))
                try:
                    async with self.lock:
                        await self._move(self._replicas.partition(*key), to)
                except (ApiError, OSError) as error:
                    logger.error("Failed to move %s-%d to log directory %s: %s", *key, to.path, error)
                if self._requested.get(key) is to:
                    del self._requested[key]
                self._replicas.logs.has_deleted.set()
            self._has_request = trio.Event()
            await self._has_request.wait()

    async def _move(self, partition: Partition, to: LogDir) -> None:
        clock = self._clock
        move = move_switch.begin(self._log_dirs, partition.log, to, clock.random_bytes(16), clock.now_ms())
        with suppress(MoveAborted):
            await self.copy_and_switch(partition, move, partial(self._step, partition, move))
            logger.info("Moved %s to log directory %s", partition, to.path)

    async def copy_and_switch(self, partition: Partition, move: LogMove, step: CopyStep) -> None:
        """Fill the future log, and make it the partition's log. An exception before the switch cancels the move."""
        dirs = self._log_dirs
        try:
            await self._threads.run(move.sync_topic_id)
            await self._copy(move, step)
            # This writes the log's start offset to the destination's checkpoint too.
            await self._replicas.checkpointer.sync_log_starts()
            log = await self._switch(partition, move, step)
            await self._threads.run(dirs.sync_names)  # before the old log is removed
            log.flush_state.unsynced_parents = ()
        except OSError:
            while move.renamed_path is not None and not partition.closed:
                await trio.sleep(MAX_SLEEP_S)
                if not partition.closed:  # otherwise another topic's log may have that name
                    move_switch.roll_back(dirs, move)
            raise
        except trio.Cancelled:
            if move in dirs.moves.values() and not move.is_repair:
                move_switch.interrupt(dirs, move)
            raise
        finally:
            if move in dirs.moves.values():
                move_switch.cancel(dirs, move)

    async def _switch(self, partition: Partition, move: LogMove, step: CopyStep) -> Log:
        """Replace the log at a moment when the future log has all its records and files, and is flushed as far."""
        flushes = 0
        with ExitStack() as held:
            while True:
                if await step():
                    if move.lag:  # Otherwise a busy log would grow again before the switch.
                        await trio.lowlevel.checkpoint()
                elif files := move.uncopied_quarantine():
                    for file in files:
                        await self._copy_quarantine(move, file, step)
                elif move.future_log.recovery_point < move.log.flushed_offset:
                    if flushes == MAX_RACING_FLUSHES:
                        held.enter_context(partition.options.flusher.paused(partition))
                    flushes += 1
                    await self._flush(move.future_log)
                else:
                    log = move_switch.replace(self._log_dirs, move)
                    partition.replace_log(log)
                    return log

    async def _step(self, partition: Partition, move: LogMove) -> int:
        """The `CopyStep` of a requested move. It yields only for a large batch."""
        is_requested = self._requested.get((partition.topic, partition.index)) is move.destination
        if not is_requested or not move.log.token.is_current or partition.closed:
            raise MoveAborted
        count = move.step(self._clock.now_ms())
        if move.large_batch is not None:
            await self._threads.run(move.write_large_batch)
            move.append_large_batch(self._clock.now_ms())
        return count

    async def _copy(self, move: LogMove, step: CopyStep) -> None:
        """Copy and flush the log until the future log has nearly caught up."""
        unflushed = 0
        while count := await step():
            has_caught_up = not move.lag
            unflushed += count
            if unflushed >= FLUSH_INTERVAL_BYTES:
                await self._flush(move.future_log)
                unflushed = 0
            await self.throttle(count)
            if has_caught_up:
                break
        await self._flush(move.future_log)

    async def _copy_quarantine(self, move: LogMove, file: QuarantineFile, step: CopyStep) -> None:
        with closing(move.copy_quarantine(file)) as chunks:
            while count := await self._threads.run(lambda: next(chunks, 0)):
                count += await step()
                await self.throttle(count)

    async def throttle(self, count: int) -> None:
        """Enforce replica.alter.log.dirs.io.max.bytes.per.second, which may change during the wait."""
        throttle = self._replicas.throttles.moving
        throttle.record(count, self._clock.monotonic_ms())
        await trio.lowlevel.checkpoint()
        while (wait_ms := throttle.wait_ms(self._clock.monotonic_ms())) > 0:  # noqa: ASYNC110 - waits for time, not an event
            await trio.sleep(min(wait_ms / 1000, MAX_SLEEP_S))

    async def _flush(self, log: Log) -> None:
        while (job := log.begin_flush()) is not None:
            try:
                await self._threads.run(job.run)
            finally:
                log.end_flush(job)
