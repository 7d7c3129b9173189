"""Detects that the flushes of a log directory hang.

A leader commits nothing that it has not flushed. A flush that hangs in its thread therefore stops the partition, while the
broker keeps its session and its leaderships. So the watchdog reports the directory, and failed_log_dirs.py lets other
replicas take over. The watchdog fails no flush and no request, so a partition without another replica only waits.

A long flush alone proves nothing: it may have a gigabyte to write, or wait for another program's writes. Moving its
partition would not help, because the next leader begins with such a flush too. A directory makes *progress* if one of its
flushes ends, or if its block device completes any write (base/machine/block_device.py). A probe file would not do, because
its fsync waits in the same queue as the large one.

    the directory hangs if                                because
    it makes no progress for a session timeout            its disk has stopped
    the same for MIN_BLIND_TIMEOUT_S, if the device's     a large flush then looks like a hang, so it gets more time
    writes cannot be seen
    one flush has run for MAX_FLUSH_S despite progress    a part of the volume may have stopped, as in a striped one

Invariants:

1. A hang ends only when all flushes have ended that were running at its beginning. Other progress does not end it, or
   the replicas would return to a log that still cannot be flushed.
2. Only running flushes count. A queued one waits for those of its own directory (log_flusher.py).
3. The watchdog has a timer only while a flush runs, and for one check after that.

Example: the session timeout is 18 s. A follower becomes the leader with 500 MB unflushed, on a disk that writes 10 MB/s. Its
flush takes 50 s, but the device completes writes between any two checks, so nothing is reported. If the device stops after
10 s, the directory hangs at about 30 s.
"""

from __future__ import annotations

import math
from collections.abc import Callable

import trio

from pykbroker.base.machine.block_device import WriteCounter
from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.server.partitions.hang_checks import HangChecks

logger = get_logger(__name__)

MIN_BLIND_TIMEOUT_S = 60.0  # twice a producer's request timeout
MAX_FLUSH_S = 300.0  # enough for a segment of 1 GiB at 4 MB/s


class FlushWatchdog:
    """Watches the jobs and journal rounds of the log directory at `path`, while `run` runs.

    Args:
        on_hanging: Is called with `path` when a hang begins, and at each check until it ends.
    """

    def __init__(
        self,
        path: str,
        clock: Clock,
        session_timeout_ms: int,
        device_writes: WriteCounter | None,
        on_hanging: Callable[[str], None],
    ) -> None:
        self._path = path
        self._clock = clock
        self._device_writes = device_writes
        self._on_hanging = on_hanging
        self._timeout_s = session_timeout_ms / 1000
        if device_writes is None:
            self._timeout_s = max(self._timeout_s, MIN_BLIND_TIMEOUT_S)

        self._begun_count = 0
        self._began_ms: dict[int, int] = {}  # of the running flushes, by their numbers, oldest first
        self._hanging: set[int] = set()
        self._has_begun = trio.Event()

    @property
    def is_hanging(self) -> bool:
        return bool(self._hanging)

    @property
    def running_since_ms(self) -> int | None:
        """The monotonic time at which the oldest running flush began, if there is one."""
        return next(iter(self._began_ms.values()), None)

    def begin_flush(self) -> int:
        """Record that a flush is passed to a thread, and return its number for `end_flush`."""
        self._begun_count += 1
        self._began_ms[self._begun_count] = self._clock.monotonic_ms()
        self._has_begun.set()
        return self._begun_count

    def end_flush(self, number: int) -> None:
        del self._began_ms[number]
        if number in self._hanging:
            self._hanging.remove(number)
            if not self._hanging:
                logger.warning("The flushes that hung in log directory %s have ended", self._path)

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._has_begun.wait()
            await self._watch_oldest_flush()
            if not self._began_ms:
                self._has_begun = trio.Event()

    async def _watch_oldest_flush(self) -> None:
        """Return at the first check after that flush has ended, or after the hang that it has shown."""
        oldest = next(iter(self._began_ms), None)
        checks = HangChecks(self._timeout_s)
        max_flush_s = max(MAX_FLUSH_S, 2 * self._timeout_s)
        reason = f"a flush has been running for {max_flush_s:.0f} s"

        for _ in range(math.ceil(max_flush_s / checks.interval_s)):
            await trio.sleep(checks.interval_s)
            if oldest not in self._began_ms:
                return
            checks.record(self._read_progress())
            if checks.is_hanging:
                reason = f"its flushes have made no progress for {self._timeout_s:.0f} s"
                break

        logger.error(
            "Log directory %s hangs: %s. Other brokers take over its partitions where possible",
            self._path,
            reason,
        )
        self._hanging = set(self._began_ms)
        while self._hanging:
            self._on_hanging(self._path)
            await trio.sleep(checks.interval_s)

    def _read_progress(self) -> tuple[int, int | None]:
        ended_count = self._begun_count - len(self._began_ms)
        return ended_count, None if self._device_writes is None else self._device_writes.read()
