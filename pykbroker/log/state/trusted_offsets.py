"""The records of a log that were written or verified so recently that a read need not verify them.

Such records are still in the page cache, where a disk cannot change them. Trust ends after `TRUST_MS`.

Appends record nothing here. Instead, a read takes a *sample* of the log end offset and the time: whatever follows that
offset is written later. The previous sample stays in use, so that a consumer a little before the log end is covered too.

Example: a consumer reads at 0 s, when the log ends at 100, and at 5 s, when it ends at 180. Until 10 s, the records from
100 on are trusted. A read at 10 s takes the next sample, and trusts those from 180 on.
"""

from __future__ import annotations

TRUST_MS = 10_000
SAMPLE_INTERVAL_MS = TRUST_MS // 2
NEVER = -(2**62)


class TrustedOffsets:
    """What one log may return without verification. All times are monotonic."""

    __slots__ = ("_sample_ms", "_sample_offset", "_verified", "_verified_ms", "_written_from", "_written_ms")

    def __init__(self) -> None:
        self._sample_offset = 0
        self._sample_ms = NEVER
        self._written_from = 0
        self._written_ms = NEVER
        self._verified = range(0)
        self._verified_ms = NEVER

    def is_just_written(self, offset: int, log_end_offset: int, now_ms: int) -> bool:
        """Return whether the records from `offset` on were just written, and take a sample if one is due."""
        if now_ms - self._sample_ms >= SAMPLE_INTERVAL_MS:
            self._written_from = self._sample_offset
            self._written_ms = self._sample_ms
            self._sample_offset = log_end_offset
            self._sample_ms = now_ms
        if offset >= self._sample_offset:
            return True
        return offset >= self._written_from and now_ms - self._written_ms < TRUST_MS

    def is_just_verified(self, offsets: range, now_ms: int) -> bool:
        is_covered = offsets.start in self._verified and offsets.start < offsets.stop <= self._verified.stop
        return is_covered and now_ms - self._verified_ms < TRUST_MS

    def add_verified(self, offsets: range, now_ms: int) -> None:
        """Extend the one verified range if `offsets` continue it, and otherwise replace it."""
        verified = self._verified
        if verified.start <= offsets.start <= verified.stop and now_ms - self._verified_ms < TRUST_MS:
            self._verified = range(verified.start, max(verified.stop, offsets.stop))
        else:
            self._verified = offsets
            self._verified_ms = now_ms
