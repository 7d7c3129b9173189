"""Decides when disk work hangs: it has made no progress for a timeout.

The timeout is counted in checks, and not read from a clock. While the process or its event loop is paused, no progress
can be seen, so such a pause counts as only one check.
"""

from __future__ import annotations

CHECKS_PER_TIMEOUT = 8


class HangChecks:
    """The checks of one wait. The caller sleeps for `interval_s` before each.

    `progress` is any value that changes while the disk works.
    """

    def __init__(self, timeout_s: float, progress: object = None) -> None:
        self.interval_s = timeout_s / CHECKS_PER_TIMEOUT
        self._progress = progress
        self._idle_checks = 0

    def record(self, progress: object) -> None:
        self._idle_checks = self._idle_checks + 1 if progress == self._progress else 0
        self._progress = progress

    @property
    def is_hanging(self) -> bool:
        return self._idle_checks >= CHECKS_PER_TIMEOUT
