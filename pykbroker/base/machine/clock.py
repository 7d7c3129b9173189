"""The only module that reads the system's time and random source. All other code receives a `Clock` as an argument.

A simulation passes its own clock, which makes an entire cluster reproducible from one seed.
"""

from __future__ import annotations

import os
from typing import Protocol

from pykbroker.base.machine import system


class Clock(Protocol):
    """A source of time and randomness."""

    def now_ms(self) -> int:
        """Return the wall-clock time in milliseconds since the Unix epoch, as stored in records and znodes."""

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds, for timeouts."""

    def work_ns(self) -> int:
        """Return monotonic nanoseconds, for measuring how long work on the event loop takes."""

    def random_bytes(self, count: int) -> bytes:
        """Return `count` unpredictable bytes."""


class SystemClock:
    """The machine's clock and random source."""

    def now_ms(self) -> int:
        return system.wall_clock_ns() // 1_000_000

    def monotonic_ms(self) -> int:
        return system.time.monotonic_ns() // 1_000_000

    def work_ns(self) -> int:
        return system.time.perf_counter_ns()

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)


MIN_JUMP_MS = 10 * 60 * 1000
"""A smaller forward step of the wall clock counts as an ordinary correction."""


class ClockJumpDetector:
    """Detects that the wall clock was recently set far forward.

    Either the old or the new time may be wrong: a resumed machine can have any time. So data that has expired only by
    the new time is kept for a grace period, in which an operator can notice the jump.
    """

    GRACE_PERIOD_MS = 60 * 60 * 1000

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        # Wall clock minus monotonic clock, as last trusted.
        self._trusted_offset_ms = clock.now_ms() - clock.monotonic_ms()
        self._detected_ms: int | None = None  # When the jump was detected.

    def jump_ms(self) -> int:
        """Return the size of the jump, or 0 if there was none or its grace period has passed."""
        now_ms = self._clock.monotonic_ms()
        offset_ms = self._clock.now_ms() - now_ms
        ahead_ms = offset_ms - self._trusted_offset_ms
        if self._detected_ms is None and ahead_ms >= MIN_JUMP_MS:
            self._detected_ms = now_ms
        if (
            ahead_ms >= MIN_JUMP_MS
            and self._detected_ms is not None
            and now_ms - self._detected_ms < self.GRACE_PERIOD_MS
        ):
            return ahead_ms
        self._trusted_offset_ms, self._detected_ms = offset_ms, None
        return 0


def random_uuid(clock: Clock) -> bytes:
    """Return a random version 4 UUID as 16 bytes. Kafka counterpart: Uuid.randomUuid.

    Its text form never starts with "-", which command-line tools would parse as an option.
    """
    while True:
        raw = bytearray(clock.random_bytes(16))
        raw[6] = raw[6] & 0x0F | 0x40
        raw[8] = raw[8] & 0x3F | 0x80
        if raw[0] >> 2 != 62:  # 62 is "-" in URL-safe Base64.
            return bytes(raw)
