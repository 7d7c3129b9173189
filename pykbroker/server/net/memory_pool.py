"""A limit on the memory that connections hold for one purpose. Kafka counterpart: MemoryPool.

A holder that needs more memory than the pool can spare waits for it. The *main part* of the pool serves the smallest need
first, and the *reserve* serves the holder that has waited longest. Either order alone would let slow uploads of one size
delay all requests of another. These invariants hold:

1. Bounded: `acquire` grants memory only from a part that is below its limit.
2. Smaller requests pass larger ones: a crowded main part grants memory only to a holder that can finish with half of what
   is free. So uploads of any one size leave room for requests of half that size.
3. No deadlock and no starvation: a holder in the reserve has all that it needs, and stays there until it has released
   everything. Until it is full, the reserve accepts a holder of any size, so only the last one can exceed it.
4. Only a stalled holder is evicted, and only while another one needs memory (stalls.py).

A waiting holder cannot show whether its peer has stalled. So it is granted all that it needs to finish, up to half of what
is free. Otherwise the memory would be spread thinly over many holders that all wait again.
"""

from __future__ import annotations

import bisect
import itertools
from collections import OrderedDict
from typing import NamedTuple, Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.server.net.stalls import CHECK_INTERVAL_S, StallTimeout, has_overslept

logger = get_logger(__name__)

RESERVE_SHARE = 1 / 4  # of the limit
CROWDED_SHARE = 3 / 4  # of the main part
LOGGED_WAIT_MS = 2_000
LOG_INTERVAL_MS = 60_000


class Holder(Protocol):
    """The part of a connection that a pool uses."""

    def resume(self) -> None:
        """Continue soon, because the pool has granted the memory that this holder was waiting for."""

    def stalled_ms(self, now_ms: int) -> float:
        """Return for how long the broker has been waiting for the peer."""

    def evict(self, reason: str) -> None:
        """Release the memory, now or very soon."""


class Waiter(NamedTuple):
    """A call of `acquire` that has to wait. Waiters sort in the order in which the main part serves them.

    Attributes:
        need: The further bytes with which the holder can finish.
        number: The order of arrival.
        size: The bytes that the holder must have in all for its next step.
    """

    need: int
    number: int
    size: int
    since_ms: int
    holder: Holder


class MemoryPool:
    """The bytes that holders use for one purpose. `run` must be running if the limit is finite.

    Args:
        purpose: What the memory holds, and which setting limits it, for log lines.
        adds_reserve: The main part gets all of `limit`, and the reserve is added to it.

    Attributes:
        limit: The size of both parts together.
        is_crowded: Holders may have to wait, so callers should avoid allocating what they can do without.
    """

    def __init__(self, purpose: str, limit: float, clock: Clock, adds_reserve: bool = False) -> None:
        self.limit = limit * (1 + RESERVE_SHARE) if adds_reserve else limit
        self.is_crowded = False
        self._purpose = purpose
        self._main_limit = limit if adds_reserve else limit * (1 - RESERVE_SHARE)
        self._main_bytes = 0
        self._crowded_bytes = self._main_limit * CROWDED_SHARE
        self._reserve_limit = limit * RESERVE_SHARE
        self._reserve_bytes = 0
        self._now_ms = clock.monotonic_ms
        self._held: dict[Holder, int] = {}
        self._in_reserve: set[Holder] = set()
        self._waiters: OrderedDict[Holder, Waiter] = OrderedDict()  # in order of arrival
        self._by_need: list[Waiter] = []  # the same, sorted
        self._numbers = itertools.count()
        self._is_exceeded = False  # A holder took memory while the pool was full, and it still is.
        self._has_pressure = trio.Event()
        self._timeout = StallTimeout()
        self._logged_ms: int | None = None

    @property
    def total(self) -> int:
        """The bytes that count towards the limit. A holder that exceeds the reserve only fills it."""
        return self._main_bytes + int(min(self._reserve_bytes, self._reserve_limit))

    def held_by(self, holder: Holder) -> int:
        return self._held.get(holder, 0)

    def try_acquire(self, holder: Holder, size: int, final_size: int) -> bool:
        """Let `holder` have `size` bytes in all, if the pool has room. It needs `final_size` bytes to finish."""
        held = self._held.get(holder, 0)
        if size > held:
            if holder not in self._in_reserve and not self._has_room(final_size - held):
                return False
            self._set(holder, size)
        return True

    def acquire(self, holder: Holder, size: int, final_size: int) -> bool:
        """Like `try_acquire`, but a holder that gets False waits, and has at least `size` bytes when it is resumed."""
        if self.try_acquire(holder, size, final_size):
            return True
        if not self._waiters and not self._is_reserve_full:
            self._move_to_reserve(holder, final_size)
            return True
        need = final_size - self.held_by(holder)
        waiter = Waiter(need, next(self._numbers), size, self._now_ms(), holder)
        self._waiters[holder] = waiter
        bisect.insort(self._by_need, waiter)
        self._has_pressure.set()
        return False

    def hold(self, holder: Holder, size: int) -> None:
        """Record that `holder` has `size` bytes now. This never waits, because they are already allocated."""
        if size < self._held.get(holder, 0):
            self._set(holder, size)
            self._grant()
        elif size:
            if self.is_crowded and self.total >= self.limit:
                self._is_exceeded = self._is_exceeded or holder not in self._held
                self._has_pressure.set()
            self._set(holder, size)

    def forget(self, holder: Holder) -> None:
        """Release the memory of a closed connection, and remove it from the queue."""
        waiter = self._waiters.get(holder)
        if waiter is not None:
            self._dequeue(waiter)
        self._set(holder, 0)
        self._grant()

    @property
    def _half_of_free(self) -> float:
        return (self._main_limit - self._main_bytes) / 2

    def _has_room(self, need: int) -> bool:
        return not self.is_crowded or need <= self._half_of_free

    def _set(self, holder: Holder, size: int) -> None:
        before = self._held.pop(holder, 0)
        if size:
            self._held[holder] = size
        if holder in self._in_reserve:
            self._reserve_bytes += size - before
            if not size:
                self._in_reserve.remove(holder)
        else:
            self._main_bytes += size - before
            self.is_crowded = self._main_bytes >= self._crowded_bytes

    @property
    def _is_reserve_full(self) -> bool:
        return bool(self._in_reserve) and self._reserve_bytes >= self._reserve_limit

    def _move_to_reserve(self, holder: Holder, size: int) -> None:
        self._set(holder, 0)
        self._in_reserve.add(holder)
        self._set(holder, size)

    def _dequeue(self, waiter: Waiter) -> None:
        del self._waiters[waiter.holder]
        del self._by_need[bisect.bisect_left(self._by_need, waiter)]

    def _grant(self) -> None:
        """Resume the waiters for which there is room."""
        while self._waiters and not self._is_reserve_full:
            oldest = next(iter(self._waiters.values()))
            final_size = self.held_by(oldest.holder) + oldest.need
            self._dequeue(oldest)
            self._move_to_reserve(oldest.holder, final_size)
            oldest.holder.resume()
        while self._by_need and self._has_room(self._by_need[0].need):
            waiter = self._by_need[0]
            self._dequeue(waiter)
            more = int(min(waiter.need, self._half_of_free))
            self._set(waiter.holder, max(waiter.size, self.held_by(waiter.holder) + more))
            waiter.holder.resume()
        self._is_exceeded = self._is_exceeded and self.total >= self.limit

    @property
    def _is_needed(self) -> bool:
        return bool(self._waiters) or self._is_exceeded

    async def run(self) -> None:
        """Evict stalled holders while others need memory, until cancelled."""
        while True:
            if not self._is_needed:
                self._has_pressure = trio.Event()
                await self._has_pressure.wait()
            before_ms = self._now_ms()
            await trio.sleep(CHECK_INTERVAL_S)
            if not has_overslept(self._now_ms() - before_ms):
                self._evict_stalled()
                self._log_waiting()

    def _evict_stalled(self) -> None:
        now_ms = self._now_ms()
        timeout_ms = self._timeout.current_ms(now_ms)
        stalled = [each for each in self._held if each.stalled_ms(now_ms) >= timeout_ms]
        for holder in sorted(stalled, key=lambda each: -each.stalled_ms(now_ms)):
            if not self._is_needed:
                return
            self._timeout.record_close(now_ms)
            holder.evict(
                f"it made no progress for {timeout_ms} ms, and other clients need its memory for {self._purpose}"
            )

    def _log_waiting(self) -> None:
        if not self._waiters:
            return
        now_ms = self._now_ms()
        waited_ms = now_ms - next(iter(self._waiters.values())).since_ms
        has_logged_recently = self._logged_ms is not None and now_ms - self._logged_ms < LOG_INTERVAL_MS
        if waited_ms >= LOGGED_WAIT_MS and not has_logged_recently:
            self._logged_ms = now_ms
            logger.warning(
                "%d connections have waited up to %d ms for memory, because %d bytes are in use for %s",
                len(self._waiters),
                waited_ms,
                sum(self._held.values()),
                self._purpose,
            )
