"""The clock for time-based retention, which guards against a wrong system time.

A clock can be far ahead after a virtual machine resumes or an operator sets it. The broker would then delete all
records of the partitions that it leads. If the metadata store runs on another machine, the earlier of the two clocks
counts. A broker with an embedded store instead ignores a forward jump for an hour, so that an operator can correct it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from pykbroker.base.machine.clock import MIN_JUMP_MS, Clock, ClockJumpDetector
from pykbroker.base.program_log import get_logger
from zk.errors import ZkError

logger = get_logger(__name__)

COMPARE_TIMEOUT_S = 10.0
RETRY_S = 0.5

ServerTime = Callable[[], Awaitable[int | None]]
"""Returns the metadata store's time in ms, or None if it uses this broker's clock. It may raise ZkError."""


class RetentionClock:
    """The broker's clock minus `ahead_ms`, which is 0 unless the clock is far ahead."""

    def __init__(
        self, clock: Clock, server_time: ServerTime | None, jumps: ClockJumpDetector | None = None
    ) -> None:
        self._clock = clock
        self._jumps = jumps or ClockJumpDetector(clock)
        self._server_time = server_time
        self.ahead_ms = 0

    def now_ms(self) -> int:
        return self._clock.now_ms() - self.ahead_ms

    async def compare(self, is_quiet: bool = False) -> None:
        """Update `ahead_ms` before a deletion. After a timeout the last value stays, because the disk must not fill up.

        With `is_quiet`, a difference to the metadata store is not logged.
        """
        if self._server_time is None:
            return self._check_for_jump()
        with trio.move_on_after(COMPARE_TIMEOUT_S):
            while True:
                try:
                    server_ms = await self._server_time()
                    break
                except ZkError:  # a resumed machine has lost its session, and may have a wrong clock
                    await trio.sleep(RETRY_S)
            if server_ms is None:
                return self._check_for_jump()
            ahead_ms = self._clock.now_ms() - server_ms
            self.ahead_ms = ahead_ms if ahead_ms >= MIN_JUMP_MS else 0
            if is_quiet:
                return
            if self.ahead_ms:
                logger.warning(
                    "This broker's clock is %d minutes ahead of the metadata store's, so time-based retention uses"
                    " the store's clock. Correct the clock that is wrong",
                    self.ahead_ms // 60_000,
                )
            elif ahead_ms <= -MIN_JUMP_MS:
                logger.warning(
                    "This broker's clock is %d minutes behind the metadata store's. Correct the clock that is wrong:"
                    " records more than log.message.timestamp.after.max.ms ahead of this broker's are rejected"
                    " (INVALID_TIMESTAMP)",
                    -ahead_ms // 60_000,
                )

    def _check_for_jump(self) -> None:
        before_ms, self.ahead_ms = self.ahead_ms, self._jumps.jump_ms()
        if self.ahead_ms and not before_ms:
            logger.warning(
                "This machine's clock was set forward by %d minutes. Records that expire because of this will be deleted"
                " in an hour; if the clock is wrong, correct it before then",
                self.ahead_ms // 60_000,
            )
