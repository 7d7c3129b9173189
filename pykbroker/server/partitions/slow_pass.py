"""The slow pass over the idle partitions of a fetch session, on a leader or a follower.

Both sides rely on being notified when a partition changes. The pass looks at each one anyway, so that a missed notification
causes only a delay. Each request takes the slice that has become due since the last one, so the cost depends on the time,
and not on the number of requests or partitions.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Generic, TypeVar

from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

T = TypeVar("T")

SLICE_INTERVAL_MS = 100
MS_PER_PARTITION = 2
MAX_SLICE_SIZE = 1000  # Checking this many takes about a millisecond.


class SlowPass(Generic[T]):
    """The progress of the pass."""

    __slots__ = ("_remaining", "_sliced_ms")

    def __init__(self, now_ms: int) -> None:
        self._remaining: list[T] = []
        self._sliced_ms = now_ms

    def next_slice(self, keys: Iterable[T], now_ms: int) -> Sequence[T]:
        """Return the keys to check now. Some may have left `keys` since the pass began."""
        elapsed_ms = now_ms - self._sliced_ms
        if elapsed_ms < SLICE_INTERVAL_MS:
            return ()
        self._sliced_ms = now_ms
        if not self._remaining:
            self._remaining = list(keys)
        count = min(elapsed_ms // MS_PER_PARTITION, MAX_SLICE_SIZE)
        due = self._remaining[-count:]
        del self._remaining[-count:]
        return due

    @staticmethod
    def report_missed_change(partition: object) -> None:
        logger.error(
            "A fetch session missed a change of %s, so it was delayed; please report this bug", partition
        )
