"""When a connection may be closed because others need its memory, its handshake slot or its connection slot.

Under pressure, clients wait. The broker closes a connection only if it is *stalled*, which means that the broker has been
waiting for its peer for the stall timeout, and another client needs what it holds. Time in which the peer waits for the
broker does not count.

A fixed timeout would let a long queue of stalled peers keep others waiting for that long again and again. So the timeout
is halved after each round of closing, and restored once no connection had to be closed for a while.
"""

from __future__ import annotations

STALL_MS = 5_000
MIN_STALL_MS = 500  # A client on the other side of the world responds within 300 ms.
RESTORE_MS = 2 * STALL_MS
CHECK_INTERVAL_S = 0.125  # while clients wait


class StallTimeout:
    """The stall timeout of one resource."""

    def __init__(self) -> None:
        self._timeout_ms = STALL_MS
        self._halved_ms: int | None = None

    def current_ms(self, now_ms: int) -> int:
        if self._halved_ms is not None and now_ms - self._halved_ms > RESTORE_MS:
            self._timeout_ms = STALL_MS
            self._halved_ms = None
        return self._timeout_ms

    def record_close(self, now_ms: int) -> None:
        """Record that a stalled connection was closed. All closes within one timeout are one round."""
        if self._halved_ms is None or now_ms - self._halved_ms >= self._timeout_ms:
            self._timeout_ms = max(MIN_STALL_MS, self._timeout_ms // 2)
            self._halved_ms = now_ms


def has_overslept(slept_ms: int) -> bool:
    """Return whether a check is so late that the broker itself has stalled, and must first read what has arrived."""
    return slept_ms > MIN_STALL_MS
