"""Replication throttling (KIP-73).

A topic lists its throttled replicas. A broker has three rates: for sending as a leader, for fetching as a follower, and
for log directory moves. Copied bytes are a debt that is paid off at the rate, and a replica outside the ISR gets no
data while there is a debt. An ISR member is never throttled, because it would drop out of the ISR. Unlike in Kafka, its
bytes do not count either: producers could otherwise use up the rate, and run up a debt that stops every copy for minutes.
Up to one idle second is credited, so that followers reach the rate even though they fetch only at intervals.

Kafka counterparts: ReplicationQuotaManager, ReplicaManager.shouldLeaderThrottle,
RemoteLeaderEndPoint.shouldFollowerThrottle.
"""

from __future__ import annotations

from collections.abc import Container

EVERY_REPLICA = "*"
UNLIMITED_RATE = (1 << 63) - 1
MAX_CREDIT_S = 1.0


class ReplicationThrottle:
    """Limits copying to `rate` bytes per second. The rate may change at any time, and times are monotonic."""

    __slots__ = ("_at_ms", "_debt", "rate")

    def __init__(self, rate: int = UNLIMITED_RATE) -> None:
        self.rate = rate
        self._debt = 0.0  # In bytes. A negative debt is credit.
        self._at_ms = 0

    def record(self, count: int, now_ms: int) -> None:
        """Record that `count` bytes were copied."""
        if self.rate < UNLIMITED_RATE:
            self._pay(now_ms)
            self._debt += count

    def wait_ms(self, now_ms: int) -> float:
        """Return how long to wait before copying more, or 0."""
        if self.rate >= UNLIMITED_RATE:
            self._debt = 0.0
        if self._debt <= 0:
            return 0.0
        self._pay(now_ms)
        if self._debt <= 0:
            return 0.0
        return 1000 * self._debt / self.rate if self.rate else float("inf")

    def _pay(self, now_ms: int) -> None:
        paid = self.rate * (now_ms - self._at_ms) / 1000
        self._debt = max(self._debt - paid, -MAX_CREDIT_S * self.rate)
        self._at_ms = now_ms


class Throttles:
    """A broker's throttles for sending to followers, fetching from leaders, and moving logs between directories."""

    def __init__(self) -> None:
        self.sending = ReplicationThrottle()
        self.fetching = ReplicationThrottle()
        self.moving = ReplicationThrottle()


def is_throttled_replica(throttled: Container[str], index: int, broker_id: int) -> bool:
    """Return whether a `*.replication.throttled.replicas` list of `partition:broker` entries includes this replica."""
    return EVERY_REPLICA in throttled or f"{index}:{broker_id}" in throttled
