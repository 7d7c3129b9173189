"""Detecting that this broker may have been replaced as a leader. partitions/roles.py defines the roles and "in doubt".

When a broker's ZooKeeper session expires, other replicas are elected to lead its partitions. The broker learns this
from the controller, or from ZooKeeper when it reconnects. An isolated broker learns nothing, so it follows these rules:

1. Its leaders are in doubt as soon as the session may have expired, going by the timeout that the server granted. With
   crash detection (cluster/crash_detection.py), that is as soon as the connection is lost. From then on they acknowledge
   only committed records, which any newly elected leader has too.
2. A leader in doubt keeps leading for as long as its followers fetch, because a replica that follows it follows no
   other leader. This is how a cluster survives the loss of all of ZooKeeper.
3. When an in-sync follower stops fetching, the leader is suspended: it rejects clients so that they can find the new
   leader (api/metadata/stranded_clients.py). It still serves followers, and it resumes when all of them fetch again.
   Eligible leader replicas do not count, so that the last running broker stays readable. It commits nothing without them.
4. If the session turns out to have survived, no other leader was elected, and the doubt ends.
5. After an expiry, the doubt ends for each partition when a controller that knows the new session names the leader. If
   no other leader was elected, the leader epoch stays the same and clients notice nothing.

Kafka's brokers keep leading in all of these cases, and acknowledge records that are then lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.roles import Role
from zk.data import KeeperState
from zk.store import Store

logger = get_logger(__name__)

CHECK_INTERVAL_S = 1.0


class LeadershipMonitor:
    """Applies these rules to the broker's open partitions. A live follower fetches more often than `follower_timeout_ms`."""

    def __init__(
        self,
        store: Store,
        partitions: Callable[[], Iterable[Partition]],
        clock: Clock,
        follower_timeout_ms: int,
    ) -> None:
        self._store = store
        self._partitions = partitions
        self._clock = clock
        self._follower_timeout_ms = follower_timeout_ms
        self._state_change = trio.Event()
        self._has_expired = False  # A session has expired, and some partitions may still be in doubt.
        self._silent: set[Partition] = set()  # The partitions that had a silent follower at the last check.
        store.listen(self._state_changed)

    def _state_changed(self, state: KeeperState) -> None:
        if state is KeeperState.EXPIRED:
            self._has_expired = True
            self._put_all_in_doubt()
        self._state_change.set()

    def _replicated_leaders(self) -> Iterable[Partition]:
        """Return the partitions that this broker leads and that another broker could lead."""
        return [each for each in self._partitions() if each.followers is not None]

    def _put_all_in_doubt(self) -> None:
        """Put all leaders in doubt, and complete the waiting follower fetches, so that live followers show up soon."""
        for partition in self._replicated_leaders():
            partition.doubt_leadership()
            for waiter in tuple(partition.waiters.fetches[READ_ALL]):
                waiter.wake()

    async def run(self) -> None:
        # A session may have expired during startup, before this monitor existed.
        if self._store.state is KeeperState.EXPIRED or any(
            each.in_doubt for each in self._replicated_leaders()
        ):
            self._has_expired = True
        while True:
            self._state_change = trio.Event()
            connected = self._store.state is KeeperState.SYNC_CONNECTED
            if connected and not self._has_expired:
                for partition in self._replicated_leaders():
                    if partition.in_doubt:
                        partition.confirm_leadership()
                self._silent.clear()
                await self._state_change.wait()
                continue
            if not connected:
                with trio.move_on_at(self._store.lives_until):
                    await self._state_change.wait()
            if not self._state_change.is_set():
                self._check(connected)
                with trio.move_on_after(CHECK_INTERVAL_S):
                    await self._state_change.wait()

    def _check(self, connected: bool) -> None:
        """Suspend and resume leaders. `connected` means that a new session exists, so rule 5 is ending the doubts."""
        if not connected:
            self._put_all_in_doubt()  # This includes partitions that were opened since the last check.
        in_doubt = [each for each in self._replicated_leaders() if each.in_doubt]
        if connected and not in_doubt:
            self._has_expired = False
        since_ms = self._clock.monotonic_ms() - self._follower_timeout_ms
        silent = {
            each
            for each in in_doubt
            if each.followers is not None
            and each.followers.has_silent_follower(since_ms, counts_eligible=False)
        }
        # Suspending takes two checks in a row. If this process was paused, the followers have fetched by the second one.
        to_suspend = [each for each in in_doubt if each in silent and each in self._silent and each.is_leader]
        to_resume = [each for each in in_doubt if each.role is Role.SUSPENDED and each not in silent]
        self._silent = silent
        for partition in to_suspend:
            partition.suspend()
        for partition in to_resume:
            partition.resume()
        if to_suspend:
            logger.warning(
                "Suspending leadership of %d partitions because others may lead them: the session with the metadata"
                " store may have expired, and followers have stopped fetching",
                len(to_suspend),
            )
        if to_resume:
            logger.info(
                "Resuming leadership of %d partitions: their followers are fetching again", len(to_resume)
            )
