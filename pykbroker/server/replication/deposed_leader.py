"""A leader that nobody tells that it is one no longer.

Theory of operation. When a broker's session with ZooKeeper ends, others are elected to lead what it led. It is told so by
the controller, if that reaches it, and by ZooKeeper, as soon as it has a connection again. One that is cut off from all
hears nothing. So it is in doubt as soon as its session may be over, by the timeout that the server has granted: from then on
it acknowledges only what is committed (roles.py), and whoever was elected has that too.

It leads on for as long as it takes while its followers fetch, for whoever follows it follows nobody else. A cluster outlives
the loss of all of ZooKeeper so. When somebody who may have been elected fetches no longer, it stands down: it sends its
clients away, who may find the one that leads now. It serves its followers on, and when all are there again it leads on.

The doubt ends when the session turns out to have lasted, since nobody was elected then. After a session that was lost it
ends when a controller that knows of the next one says who leads: for each partition on its own, and in the same leader epoch
if nobody else was elected, so that clients notice nothing.

Kafka's brokers go on in all these cases, and acknowledge records that get lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import trio

from pykbroker.machine.clock import Clock
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.roles import Role
from zk.data import KeeperState
from zk.store import Store

logger = get_logger(__name__)

LOOKS_EACH_S = 1.0


class DeposedLeader:
    """partitions: all that this broker holds and that are awake. silence_ms: a follower that lives fetches more often."""

    def __init__(
        self, store: Store, partitions: Callable[[], Iterable[Partition]], clock: Clock, silence_ms: int
    ) -> None:
        self._store = store
        self._partitions = partitions
        self._clock = clock
        self._silence_ms = silence_ms
        self._news = trio.Event()
        self._was_lost = False  # a session, and not all partitions have been heard of since
        self._left: set[Partition] = set()  # by a follower, at the last look
        store.listen(self._state_changed)

    def _state_changed(self, state: KeeperState) -> None:
        if state is KeeperState.EXPIRED:
            self._was_lost = True
            self._doubt_all()
        self._news.set()

    def _led(self) -> Iterable[Partition]:
        """Those that others could lead."""
        return [each for each in self._partitions() if each.followers is not None]

    def _doubt_all(self) -> None:
        """Followers whose fetches may wait for long are to ask again soon, so that it shows who is there."""
        for partition in self._led():
            partition.in_doubt = True
            for waiter in tuple(partition.waiters.fetches[READ_ALL]):
                waiter.wake()

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            self._news = trio.Event()
            connected = self._store.state is KeeperState.SYNC_CONNECTED
            if connected and not self._was_lost:
                for partition in self._led():
                    if partition.in_doubt:
                        partition.trust()
                self._left.clear()
                await self._news.wait()
                continue
            if not connected:
                with trio.move_on_at(self._store.lives_until):
                    await self._news.wait()
            if not self._news.is_set():
                self._look(connected)
                with trio.move_on_after(LOOKS_EACH_S):
                    await self._news.wait()

    def _look(self, connected: bool) -> None:
        """connected: by a new session, so that partitions are heard of one after the other."""
        if not connected:
            self._doubt_all()  # also what was opened since
        in_doubt = [each for each in self._led() if each.in_doubt]
        if connected and not in_doubt:
            self._was_lost = False
        since_ms = self._clock.monotonic_ms() - self._silence_ms
        left = {each for each in in_doubt if each.followers is not None and each.followers.is_left(since_ms)}
        # It may have been this process that stood still: then they are heard by the next look.
        lost = [each for each in in_doubt if each in left and each in self._left and each.is_leader]
        found = [each for each in in_doubt if each.role is Role.SUSPENDED and each not in left]
        self._left = left
        for partition in lost:
            partition.stand_down()
        for partition in found:
            partition.lead_on()
        if lost:
            logger.warning("others may lead %d partitions now: this broker sends clients away", len(lost))
        if found:
            logger.info("%d partitions are led on: their followers are there again", len(found))
