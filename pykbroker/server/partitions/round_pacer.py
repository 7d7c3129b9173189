"""Decides whether the journal pauses before its next round.

On a fast disk, a round takes a fraction of a millisecond. Steady traffic would then cause a round for almost every request,
and each costs two disk writes and a whole block. Starting at most one round per ROUND_INTERVAL_NS gathers several requests.

But writers that wait for their responses send nothing more during a pause, so it only delays them. The two cases look
alike until a pause was tried: it was *useful* if a log still joined in its second half. The pacer keeps pausing while most
pauses are useful. Otherwise it tries again once in PROBE_ROUNDS, and only if a log had to wait for a running round, which
never happens to a lone writer.
"""

from __future__ import annotations

ROUND_INTERVAL_NS = 2_500_000
MIN_PAUSE_NS = 400_000
MAX_CREDIT = 8
PROBE_ROUNDS = 128


class RoundPacer:
    """The pauses of one journal. Times are monotonic nanoseconds.

    Attributes:
        joined_ns: When a log last began to wait for a round.
        has_overlap: A log has had to wait for a running round since the last pause.
    """

    def __init__(self) -> None:
        self.joined_ns = 0
        self.has_overlap = False
        self._round_began_ns = 0
        self._pause_middle_ns = 0
        self._credit = 0  # how many useless pauses are still allowed
        self._rounds_since_pause = PROBE_ROUNDS

    def begin_pause(self, now_ns: int) -> int:
        """Return how long to pause before the next round. Unless that is 0, `end_pause` must follow."""
        is_probe_due = self.has_overlap and self._rounds_since_pause >= PROBE_ROUNDS
        pause_ns = self._round_began_ns + ROUND_INTERVAL_NS - now_ns
        has_just_paused = self._rounds_since_pause == 0
        if pause_ns < MIN_PAUSE_NS or has_just_paused or not (self._credit or is_probe_due):
            return 0
        self._pause_middle_ns = now_ns + pause_ns // 2
        return pause_ns

    def end_pause(self) -> None:
        self.has_overlap = False
        self._rounds_since_pause = 0
        if self.joined_ns >= self._pause_middle_ns:
            self._credit = min(self._credit + 1, MAX_CREDIT)
        else:
            self._credit = max(self._credit - 1, 0)

    def begin_round(self, now_ns: int) -> None:
        self._round_began_ns = now_ns
        self._rounds_since_pause += 1
