"""Loads cold data in worker threads before the event loop reads it, so that only its reader waits for the disk.

Each log directory has its own threads, so a stalled disk takes none from flushes or from another disk. A failed load is
ignored, because the read then gets the error itself.

A read that hangs on the event loop ends the broker's session, and other replicas take over. One that hangs in a thread
would not. So a log directory counts as failed if none of its loads makes progress for as long, and its readers then stop
waiting. One load alone proves nothing, because on a slow disk it waits for the others.
"""

from __future__ import annotations

import errno
import math
import os
from collections import defaultdict
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakValueDictionary

import trio

from pykbroker.base.machine.page_cache import has_page_cache
from pykbroker.base.machine.threads import run_abandonable
from pykbroker.log.fencing import LogToken
from pykbroker.log.segments.cold_data import IndexLoad, Load, index_loads
from pykbroker.log.segments.segment import LogSegment
from pykbroker.server.partitions.hang_checks import HangChecks

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition

THREADS_PER_DIRECTORY = 8
# A request may use all threads of a directory, but queues only a part of its loads, so that other requests get their turns.
# Its turns grow with its bytes. They are limited, or a large request would time out among many small ones.
MIN_QUEUED_PER_REQUEST = 2
BYTES_PER_TURN = 2 * 1024 * 1024
MAX_TURNS_PER_REQUEST = 16
LOAD_ROUNDS = 2  # The indexes come first, because they locate the records.
MAX_LOADS_PER_ROUND = 256  # Many more indexes would evict each other.
HANDOVER_S = 2.0  # for the report of a hanging disk to reach the controller
SEARCH_BYTES = 64 * 1024


class ColdRead(NamedTuple):
    """A load for a read from `offset`."""

    partition: Partition
    offset: int
    load: Load
    token: LogToken


def cold_reads(partition: Partition, offset: int, loads: Sequence[Load]) -> list[ColdRead]:
    return [ColdRead(partition, offset, load, partition.log.token) for load in loads]


class DirectoryThreads:
    """The limits of one log directory. A thread whose reader has given up keeps only its token of `threads`."""

    def __init__(self) -> None:
        self.turns = trio.CapacityLimiter(THREADS_PER_DIRECTORY)
        self.threads = trio.CapacityLimiter(THREADS_PER_DIRECTORY)
        self.progress = 0  # grows while its loads read or end


class ColdDataLoader:
    """Runs the jobs of log/segments/cold_data.py."""

    def __init__(self, session_timeout_ms: int) -> None:
        self._hang_timeout_s = session_timeout_ms / 1000
        self._directories: defaultdict[str, DirectoryThreads] = defaultdict(DirectoryThreads)
        self._index_locks: WeakValueDictionary[LogSegment, trio.Lock] = WeakValueDictionary()

    async def load(self, reads: Sequence[ColdRead]) -> bool:
        """Run the loads concurrently. Return False if there are none, or if a disk hangs."""
        if not reads:
            return False
        reads = reads[:MAX_LOADS_PER_ROUND]
        byte_count = sum(read.load.size for read in reads)
        turns = min(1 + byte_count // BYTES_PER_TURN, MAX_TURNS_PER_REQUEST)
        max_queued = max(MIN_QUEUED_PER_REQUEST, math.ceil(len(reads) / turns))
        queue_limits: defaultdict[DirectoryThreads, trio.Semaphore] = defaultdict(
            lambda: trio.Semaphore(max_queued)
        )
        async with trio.open_nursery() as nursery:
            for read in reads:
                directory = self._directories[os.path.dirname(read.partition.log.path)]
                queue_limit = queue_limits[directory]
                nursery.start_soon(self._run_in_turn, read, directory, queue_limit, nursery.cancel_scope)
        return not nursery.cancel_scope.cancel_called

    async def _run_in_turn(
        self,
        read: ColdRead,
        directory: DirectoryThreads,
        queue_limit: trio.Semaphore,
        all_loads: trio.CancelScope,
    ) -> None:
        load = read.load
        async with AsyncExitStack() as held:
            # These waits have no timeout, because a busy disk has not failed.
            async with queue_limit:
                if isinstance(load, IndexLoad):
                    # Only one reader loads a segment's indexes, because a rebuild can take seconds of CPU time.
                    await held.enter_async_context(self._index_locks.setdefault(load.segment, trio.Lock()))
                    if load.segment.has_indexes:
                        return
                await held.enter_async_context(directory.turns)
            has_ended = await self._run(read, directory)
        if not has_ended:
            error = OSError(
                errno.ETIMEDOUT, f"the disk has returned no data for {self._hang_timeout_s:.0f} s"
            )
            if read.token.is_current:  # Otherwise the partition may be on another disk by now.
                read.partition.faults.record_read_failure(error, read.offset)
            await trio.sleep(HANDOVER_S)
            all_loads.cancel()

    async def _cancel_if_hanging(
        self, load: Load, directory: DirectoryThreads, timeout: trio.CancelScope
    ) -> None:
        checks = HangChecks(self._hang_timeout_s, directory.progress)
        while not checks.is_hanging:
            await trio.sleep(checks.interval_s)
            if load.poll_progress():
                directory.progress += 1
            checks.record(directory.progress)
        timeout.cancel()

    async def _run(self, read: ColdRead, directory: DirectoryThreads) -> bool:
        """Run a load in a thread. Return False if the disk hangs."""
        load = read.load
        async with trio.open_nursery() as watchdog:
            with trio.CancelScope() as timeout, suppress(OSError):
                watchdog.start_soon(self._cancel_if_hanging, load, directory, timeout)
                await run_abandonable(load.run, directory.threads)
                directory.progress += 1
                if isinstance(load, IndexLoad) and read.token.is_current:
                    load.end()
            watchdog.cancel_scope.cancel()
        return not timeout.cancelled_caught

    async def load_records(self, partition: Partition, offset: int, max_bytes: int) -> None:
        """Prepare one read. This does not yield if its data is cached."""
        for _ in range(LOAD_ROUNDS):
            loads = partition.log.loads_for_read(offset, max_bytes)
            if not await self.load(cold_reads(partition, offset, loads)):
                return

    async def load_for_search(self, partition: Partition, timestamp: int | None) -> None:
        """Prepare a search for `timestamp`, or with None for the largest one."""
        log = partition.log
        if not has_page_cache(log.pool.files):
            return
        segments = log.segments.from_offset(log.log_start_offset)
        newest = segments[0]
        for segment in segments:
            if segment.max_timestamp < 0 and not await self._load_indexes(partition, segment):
                return
            if segment.max_timestamp > newest.max_timestamp:
                newest = segment
            if timestamp is not None and newest.max_timestamp >= timestamp:
                break
        if timestamp is None:
            timestamp = newest.max_timestamp
        if newest.max_timestamp >= timestamp and await self._load_indexes(partition, newest):
            offset = newest.base_offset + newest.time_index.lookup(timestamp)
            await self.load_records(partition, max(offset, log.log_start_offset), SEARCH_BYTES)

    async def _load_indexes(self, partition: Partition, segment: LogSegment) -> bool:
        """Return whether the segment has its indexes afterwards."""
        loads = index_loads(partition.log.pool.files, segment)
        await self.load(cold_reads(partition, segment.base_offset, loads))
        return segment.has_indexes
