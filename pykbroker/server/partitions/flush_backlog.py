"""The *backlog* of each log directory: the bytes that are appended, and whose flush is required but has not ended.

A producer with `acks=1` or `acks=0` does not wait for the flush, so it can fill the page cache much faster than the disk
writes. Every other flush on that disk then waits for those bytes, such as that of an offset commit. So the backlog has a
*bound*, above which producers wait for the flush of their own records (api/producing/backpressure.py). This module only
counts. Nothing waits for a count to fall, so a wrong count could slow a producer down, but never stop it.

The bound is what the disk flushes in BOUND_MS, and at least MIN_BOUND_BYTES. The rate is measured over about the last
RATE_WINDOW_MS in which the directory had a backlog, so idle time does not lower it. Small writes do, because they use
little of the disk's bandwidth. A load that follows them starts with the lowest bound, and raises it with each flush.

Invariants:

1. A directory's count is the sum of its partitions' counts.
2. A partition's bytes are counted only while a flush is under way that will call `update`. The partition also calls that
   when the flush is no longer required, and `clear` when it stops leading or gets another log. A log is truncated only
   after one of these.
3. Only flushed bytes count towards the rate, and not those that were cleared.

Example: a disk writes 20 MB/s, and a load arrives at 200 MB/s. After 40 ms, the backlog exceeds the lowest bound of 8 MiB,
and the producer waits. The first flushes measure the rate, and raise the bound to 10 MB. From then on, the producer
writes 10 MB and waits for half a second, and a commit waits no longer than that.
"""

from __future__ import annotations

from pykbroker.base.machine.clock import Clock

BOUND_MS = 500
MIN_BOUND_BYTES = 8 * 1024 * 1024
# The flushes of many logs end together, and only the first of them adds time. A window that is no longer than BOUND_MS
# would therefore overestimate the rate further in each round.
RATE_WINDOW_MS = 4 * BOUND_MS
CHUNK_BYTES = 16 * 1024  # Smaller appends are counted together, so that the count takes little memory.


class DirectoryBacklog:
    """The backlog of one log directory, and its bound. Only its `PartitionBacklog`s change it."""

    __slots__ = ("_busy_ms", "_flushed_bytes", "_measured_until_ms", "_now_ms", "bound_bytes", "byte_count")

    def __init__(self, clock: Clock) -> None:
        self.byte_count = 0
        self.bound_bytes: float = MIN_BOUND_BYTES
        self._now_ms = clock.monotonic_ms
        # The disk has flushed `_flushed_bytes` in `_busy_ms`.
        self._flushed_bytes = 0.0
        self._busy_ms = 0
        self._measured_until_ms = 0

    def end_idle_time(self) -> None:
        """Continue to measure the disk's rate, because the empty backlog is about to grow."""
        self._measured_until_ms = self._now_ms()

    def remove_flushed(self, byte_count: int) -> None:
        """Stop counting bytes that have reached the disk, and adapt the bound to the time that they took."""
        self.byte_count -= byte_count

        now_ms = self._now_ms()
        self._flushed_bytes += byte_count
        self._busy_ms += now_ms - self._measured_until_ms
        self._measured_until_ms = now_ms
        if self._busy_ms > RATE_WINDOW_MS:
            self._flushed_bytes *= RATE_WINDOW_MS / self._busy_ms
            self._busy_ms = RATE_WINDOW_MS

        # A few quick flushes may only have filled the disk's cache, so the bound never exceeds what was really flushed.
        measured_bytes = self._flushed_bytes * BOUND_MS / max(self._busy_ms, BOUND_MS)
        self.bound_bytes = max(measured_bytes, MIN_BOUND_BYTES)


class FlushBacklogs:
    """The backlogs of a broker's log directories, by their paths."""

    def __init__(self, clock: Clock) -> None:
        self.directories: dict[str, DirectoryBacklog] = {}
        self._clock = clock

    def create_for_log(self, log_path: str) -> PartitionBacklog:
        path, _, _ = log_path.rpartition("/")
        if path not in self.directories:
            self.directories[path] = DirectoryBacklog(self._clock)
        return PartitionBacklog(self.directories[path])


class PartitionBacklog:
    """One log's part of its directory's backlog.

    The bytes are counted in *chunks* of consecutive appends, and a chunk leaves the count when all of it is flushed.
    """

    __slots__ = ("_chunks", "_last_bytes", "_last_end_offset", "directory")

    def __init__(self, directory: DirectoryBacklog) -> None:
        self.directory = directory
        self._chunks: list[tuple[int, int]] = []  # the end offset and size of each but the last, oldest first
        self._last_end_offset = 0
        self._last_bytes = 0  # 0 only if nothing is counted

    def add(self, end_offset: int, byte_count: int) -> None:
        """Count an append that ends before `end_offset`."""
        if not byte_count:  # A duplicate writes nothing, and has the offsets of an earlier append.
            return
        if self._last_bytes >= CHUNK_BYTES:
            self._chunks.append((self._last_end_offset, self._last_bytes))
            self._last_bytes = 0
        self._last_end_offset = end_offset
        self._last_bytes += byte_count

        directory = self.directory
        if not directory.byte_count:
            directory.end_idle_time()
        directory.byte_count += byte_count

    def update(self, flushed_offset: int, expects_flush: bool) -> None:
        """Stop counting the bytes before `flushed_offset`, and the others too unless a flush is going to cover them."""
        if not self._last_bytes:
            return

        flushed_bytes = 0
        if self._chunks:
            flushed_sizes = [size for end_offset, size in self._chunks if end_offset <= flushed_offset]
            del self._chunks[: len(flushed_sizes)]
            flushed_bytes = sum(flushed_sizes)
        if self._last_end_offset <= flushed_offset:
            flushed_bytes += self._last_bytes
            self._last_bytes = 0
        if flushed_bytes:
            self.directory.remove_flushed(flushed_bytes)

        if self._last_bytes and not expects_flush:
            self.clear()

    def clear(self) -> None:
        """Stop counting all bytes, although they may not be flushed."""
        self.directory.byte_count -= self._last_bytes + sum(size for _, size in self._chunks)
        self._chunks.clear()
        self._last_bytes = 0
