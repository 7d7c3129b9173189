"""Fetches that wait for more to read, and in which order they go on."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Protocol

import trio

from pykbroker.server.partitions.partition_reads import READ_ALL

UNPARKED_AT_ONCE = 50
AWAKE_AT_ONCE = 16
ASLEEP, IN_LINE, AWAKE, OVER = range(4)


class PartitionWaiters:
    """All that waits for one partition.

    Attributes:
        parked: The tasks that wait for a change, such as a flush or a higher high watermark. Each one checks its own
            condition when it is woken.
        fetches: The waiting fetches, indexed by isolation level.
    """

    __slots__ = ("fetches", "parked")

    def __init__(self) -> None:
        self.parked: trio.lowlevel.ParkingLot | None = None
        self.fetches: tuple[dict[FetchWaiter, None], ...] = ({}, {}, {})

    async def park(self) -> None:
        """Wait for the next `unpark`."""
        if self.parked is None:
            self.parked = trio.lowlevel.ParkingLot()
        lot = self.parked
        try:
            await lot.park()
        finally:
            if lot is not self.parked:
                lot.unpark()

    def unpark(self) -> None:
        """Wake all parked tasks: some of them now, and each of those wakes one more.

        Thousands may be parked, and Trio runs all ready tasks before it polls the sockets again.
        """
        if self.parked:
            lot, self.parked = self.parked, None
            lot.unpark(count=UNPARKED_AT_ONCE)

    def wake_fetches(self) -> None:
        for waiters in self.fetches:
            for waiter in tuple(waiters):
                waiter.wake()

    def wake_committed(self, include_followers: bool) -> None:
        """Wake all that waits for a higher high watermark."""
        self.unpark()
        for waiters in self.fetches[: None if include_followers else READ_ALL]:
            for waiter in tuple(waiters):
                waiter.wake()

    def wake_all(self) -> None:
        self.unpark()
        self.wake_fetches()


class HasWaiters(Protocol):
    waiters: PartitionWaiters


class Awakening:
    """The fetches of a broker that are to read again: AWAKE_AT_ONCE of them do, the others stand in line.

    One append may end the wait of thousands. Trio runs all tasks that are ready before it looks at anything else, so they
    are woken a few at a time: whoever has read lets the next one go on, in the next round of the loop.
    """

    def __init__(self) -> None:
        self._awake = 0
        self._line: deque[FetchWaiter] = deque()

    def wake(self, waiter: FetchWaiter) -> bool:
        """Whether it may go on now; else `FetchWaiter.go_on` is called later."""
        if self._awake < AWAKE_AT_ONCE:
            self._awake += 1
            return True
        self._line.append(waiter)
        return False

    def has_read(self) -> None:
        """One that was awake waits again, or is over."""
        while self._line:
            if self._line.popleft().go_on():
                return
        self._awake -= 1


class FetchWaiter:
    """One fetch that waits for bytes on some partitions: one event for all, set when reading again may be worth it.

    Appends count down the bytes that are missing. They may count too much (a partition gives no more than the reader's limit
    for it), never too little: who is woken reads again and waits once more if that was not enough. Always `close` it, or the
    partitions keep it. (Kafka: DelayedFetch)

    missing_bytes: how much has to become readable before it is worth to read again. isolation: of the fetch, which says what
    bounds it.
    """

    __slots__ = ("_awakening", "_event", "_isolation", "_missing_bytes", "_partitions", "_state")

    def __init__(
        self,
        partitions: Sequence[HasWaiters],
        missing_bytes: int,
        awakening: Awakening,
        isolation: int = 0,
    ) -> None:
        self._event = trio.Event()
        self._awakening = awakening
        self._state = ASLEEP
        self._missing_bytes = missing_bytes
        self._partitions = partitions
        self._isolation = isolation
        for partition in partitions:
            partition.waiters.fetches[isolation][self] = None

    def appended(self, count: int) -> None:
        """`count` more bytes can be read."""
        self._missing_bytes -= count
        if self._missing_bytes <= 0:
            self.wake()

    def wake(self) -> None:
        """Read again: there is enough, or something else changed."""
        if self._state == ASLEEP:
            self._state = IN_LINE
            if self._awakening.wake(self):
                self.go_on()

    def go_on(self) -> bool:
        """It is this one's turn; False if it is over."""
        if self._state != IN_LINE:
            return False
        self._state = AWAKE
        self._event.set()
        return True

    def _sleep(self, state: int) -> None:
        before, self._state = self._state, state
        if before == AWAKE:
            self._awakening.has_read()

    def rearm(self, missing_bytes: int) -> None:
        """Wait once more."""
        self._sleep(ASLEEP)
        self._event = trio.Event()
        self._missing_bytes = missing_bytes

    async def wait(self) -> None:
        await self._event.wait()

    def close(self) -> None:
        self._sleep(OVER)
        for partition in self._partitions:
            partition.waiters.fetches[self._isolation].pop(self, None)
