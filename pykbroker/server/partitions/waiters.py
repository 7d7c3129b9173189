"""The tasks and requests that wait for a partition, and the order in which they are woken.

One append can end the wait of thousands of fetches. Trio runs all ready tasks before it polls the sockets again, so waking
them together would stop the broker for everyone else. A woken fetch therefore needs one of the broker's MAX_RUNNING_FETCHES
*turns* before it reads, and queues if none is free (`WakeupQueue`). Parked tasks likewise wake each other in a chain.

Each waiting fetch has a `RequestWaiter`, which is registered with its partitions and counts down the bytes that are missing:

    state       means                                          leaves it by
    WAITING     it waits for bytes or for a change             `wake` -> QUEUED
    QUEUED      it was woken, and waits for a turn             `resume` -> RUNNING
    RUNNING     it has a turn, and the fetch reads again       `rearm` -> WAITING, if there is still too little
    SUSPENDED   its fetch has responded, but it is still       `reuse` -> WAITING
                registered
    CLOSED      it is registered nowhere

`suspend` and `close` end a wait in any state. A Produce request waits for its acknowledgement in the same way, but it
counts no bytes and has a `WakeupQueue` of its own.

Invariants:

1. Exactly the RUNNING waiters hold turns, and leaving that state passes the turn on (`_end_turn`). A fetch must therefore
   not wait for a disk in that state, and a waiter that is never closed loses a turn permanently.
2. A waiter may count too many bytes, because the fetch has a limit per partition, but never too few. A needless wakeup
   costs one read, and a missed one would cost the whole `max_wait_ms`.
3. `wake` does nothing to a waiter that is QUEUED or RUNNING, because its fetch is about to read. So the caller of `rearm`
   must check afterwards whether a partition has changed since it was read.

Suspension. A consumer without a fetch session lists all of its partitions in every request. Registering a waiter with
1,000 partitions, and removing it again, costs more than responding from the cache. So the waiter stays registered between
two requests of one connection. That has a price, because every append still visits it. The waiter counts these useless
visits, and closes itself after more of them than it has partitions, when they have cost as much as registering again
would. A change of a partition's role closes it too, because the partition may have been deleted.

Example: 100 consumers wait for one byte of a partition, and a producer appends a batch. 16 waiters become RUNNING, and 84
stay QUEUED. Each fetch that has responded suspends its waiter, which makes the next one RUNNING. One of the consumers
reads three partitions, and then pauses. The fourth append to any of them closes its waiter, and its next fetch registers
a new one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from enum import Enum, auto
from typing import Final, Protocol

import trio

UNPARK_BATCH_SIZE = 50
MAX_RUNNING_FETCHES = 16
AWAITS_ACKS = 3  # In place of an isolation level, for the waiter of a Produce request.


class WaiterState(Enum):
    WAITING = auto()
    QUEUED = auto()
    RUNNING = auto()
    SUSPENDED = auto()
    CLOSED = auto()


# A global is faster to load than a member of an enum.
WAITING: Final = WaiterState.WAITING
QUEUED: Final = WaiterState.QUEUED
RUNNING: Final = WaiterState.RUNNING
SUSPENDED: Final = WaiterState.SUSPENDED
CLOSED: Final = WaiterState.CLOSED


class PartitionWaiters:
    """The tasks and fetches that wait for one partition.

    Attributes:
        parked: The tasks that wait for a change, such as a flush or a higher high watermark. Each one checks its own
            condition when it is woken.
        fetches: The waiting fetches, indexed by isolation level. The Produce requests at AWAITS_ACKS are woken like tasks.
    """

    __slots__ = ("fetches", "parked")

    def __init__(self) -> None:
        self.parked: trio.lowlevel.ParkingLot | None = None
        self.fetches: tuple[dict[RequestWaiter, None], ...] = ({}, {}, {}, {})

    async def park(self) -> None:
        """Wait for the next `unpark`."""
        if self.parked is None:
            self.parked = trio.lowlevel.ParkingLot()
        lot = self.parked
        try:
            await lot.park()
        finally:
            if lot is not self.parked:
                lot.unpark()  # `unpark` has detached this lot, and each of its tasks wakes the next.

    def unpark(self) -> None:
        """Wake the Produce requests, and all parked tasks: some of them now, and each of those wakes one more.

        Thousands may be parked, and Trio runs all ready tasks before it polls the sockets again.
        """
        if self.fetches[AWAITS_ACKS]:
            for waiter in tuple(self.fetches[AWAITS_ACKS]):
                waiter.wake()
        if self.parked:
            lot = self.parked
            self.parked = None
            lot.unpark(count=UNPARK_BATCH_SIZE)

    def wake_fetches(self) -> None:
        for waiters in self.fetches:
            for waiter in tuple(waiters):
                waiter.forbid_reuse()
                waiter.wake()

    def wake_all(self) -> None:
        self.unpark()
        self.wake_fetches()


class HasWaiters(Protocol):
    waiters: PartitionWaiters
    closed: bool


class WakeupQueue:
    """Limits how many woken requests of a broker run at a time, and queues the others in the order of their wakeups."""

    def __init__(self) -> None:
        self._running = 0
        self._queue: deque[RequestWaiter] = deque()

    def wake(self, waiter: RequestWaiter) -> bool:
        """Return True if the waiter may run now. Otherwise queue it for a later call of `RequestWaiter.resume`."""
        if self._running < MAX_RUNNING_FETCHES:
            self._running += 1
            return True
        self._queue.append(waiter)
        return False

    def release(self) -> None:
        """Pass the turn of a fetch that has finished reading to the next one in the queue."""
        while self._queue:
            if self._queue.popleft().resume():
                return
        self._running -= 1


class RequestWaiter:
    """A Fetch that waits for `missing_bytes` more bytes on any of its partitions, or a Produce that waits for a change.

    Always call `close` or `suspend`, or the partitions keep the waiter. Its turn ends `wait`, or calls `on_resume`
    if that is set.
    """

    __slots__ = (
        "_event",
        "_is_reusable",
        "_isolation",
        "_missing_bytes",
        "_partitions",
        "_spare_wakeups",
        "_state",
        "_wakeup_queue",
        "on_resume",
    )

    def __init__(
        self,
        partitions: Collection[HasWaiters],
        missing_bytes: int,
        wakeup_queue: WakeupQueue,
        isolation: int = 0,
        on_resume: Callable[[], None] | None = None,
    ) -> None:
        self.on_resume = on_resume
        self._event: trio.Event | None = None
        self._wakeup_queue = wakeup_queue
        self._state: WaiterState = WAITING
        self._missing_bytes = missing_bytes
        self._partitions = set(partitions)
        self._spare_wakeups = 0
        self._is_reusable = True
        self._isolation = isolation
        for partition in partitions:
            partition.waiters.fetches[isolation][self] = None

    def add(self, partition: HasWaiters) -> None:
        """Wait for one more partition, unless this waiter is closed."""
        if self._state is not CLOSED:
            self._partitions.add(partition)
            partition.waiters.fetches[self._isolation][self] = None

    def appended(self, count: int) -> None:
        """Record that `count` more bytes are readable."""
        self._missing_bytes -= count
        if self._missing_bytes <= 0:
            self.wake()

    def wake(self) -> None:
        """Make the fetch read again, because there is enough data or the partition has changed."""
        if self._state is WAITING:
            self._state = QUEUED
            if self._wakeup_queue.wake(self):
                self.resume()
        elif self._state is SUSPENDED:
            self._spare_wakeups -= 1
            if self._spare_wakeups < 0:
                self.close_if_suspended()

    def resume(self) -> bool:
        """Give this fetch its turn. Return False if it has been closed."""
        if self._state is not QUEUED:
            return False
        self._state = RUNNING
        if self.on_resume is not None:
            self.on_resume()
        elif self._event is not None:
            self._event.set()
        return True

    def _end_turn(self, state: WaiterState) -> None:
        was_running = self._state is RUNNING
        self._state = state
        if was_running:
            self._wakeup_queue.release()

    def has_closed_partition(self) -> bool:
        """Return whether the fetch must not wait again, because a replica that replaces a closed one would not wake it."""
        return any(partition.closed for partition in self._partitions)

    def rearm(self, missing_bytes: int) -> None:
        """Prepare to wait again."""
        self._end_turn(WAITING)
        self._missing_bytes = missing_bytes

    async def wait(self) -> None:
        if self._state is RUNNING:
            await trio.lowlevel.checkpoint()
        else:
            self._event = trio.Event()
            await self._event.wait()

    def suspend(self) -> None:
        """Stop waiting, but stay registered unless `forbid_reuse` was called."""
        if not self._is_reusable:
            self.close()
            return
        self._end_turn(SUSPENDED)
        self.on_resume = None
        self._spare_wakeups = len(self._partitions)

    def reuse(
        self,
        partitions: Collection[HasWaiters],
        missing_bytes: int,
        isolation: int,
        on_resume: Callable[[], None] | None,
    ) -> bool:
        """Wait again if this waiter is suspended on these partitions. Otherwise close it and return False."""
        if self._state is not SUSPENDED or isolation != self._isolation or partitions != self._partitions:
            self.close_if_suspended()
            return False
        self._state = WAITING
        self._missing_bytes = missing_bytes
        self.on_resume = on_resume
        return True

    def forbid_reuse(self) -> None:
        """Close this waiter as soon as no fetch uses it, because one of its partitions may have been deleted."""
        self._is_reusable = False
        self.close_if_suspended()

    def close_if_suspended(self) -> None:
        if self._state is SUSPENDED:
            self.close()

    def close(self) -> None:
        self._end_turn(CLOSED)
        for partition in self._partitions:
            partition.waiters.fetches[self._isolation].pop(self, None)
        # A connection or a fetch session may keep this waiter for longer than the topic or the other one exists.
        self._partitions.clear()
        self.on_resume = None
