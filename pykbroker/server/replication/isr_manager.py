"""Shrinking and expanding the ISRs of the partitions that this broker leads.

All partitions are checked twice per `replica.lag.time.max.ms`, or earlier if a follower reaches that limit in between. A
partition is checked at once when a follower outside its ISR catches up or its eligible leader replicas delay a commit.
core/replication/in_sync_replicas.py makes the proposals, and they go to the controller in one AlterPartition request.

Invariants:

1. A proposal stays pending until the controller accepts or definitely rejects it. Without a response, or after an error
   that leaves the outcome open, it is sent again, because an earlier attempt may have been written. A leader that fell
   back to the old ISR could commit records that a member of the new one lacks.
2. A partition with a pending proposal makes no other.

An unreachable controller may stay silent for long, and writes with `acks=all` would wait for lost followers all that
time. So when its requests have failed for a few seconds, the leader writes smaller ISRs to ZooKeeper itself
(server/controller/direct_isr_updates.py). The proposal stays pending even then. It names the partition epoch that the
controller may still know, so a controller that has missed the leader's write tries to apply it, gets a version
conflict, and reads the state again.

If a follower and the leader cannot reach each other, but both keep their sessions, the controller removes neither. Writes
would wait for the whole lag time. The leader's own fetcher knows within seconds that the other broker is unreachable, so
`watch_unreachable` ends that time early. An operator who sets `replica.lag.time.max.ms` gets exactly that time instead.

Kafka counterparts: Partition.maybeShrinkIsr, Partition.handleAlterPartitionError, AlterPartitionManager.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import NamedTuple

import trio

from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.replication.in_sync_replicas import IsrProposal
from pykbroker.errors import ApiError
from pykbroker.server.partitions.follower_tracking import (
    drop_isr_proposal,
    expire_unreachable_followers,
    propose_isr,
)
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from zk.errors import ZkError

logger = get_logger(__name__)

RETRY_S = 0.2
MIN_CONTROLLER_TIMEOUT_S = 2.0  # This applies however short replica.lag.time.max.ms is.
MIN_CHECK_INTERVAL_S = 1.0  # Followers that reach their limits one after another share a check.
REJECTED_BACKOFF_S = 1.0  # The wait before a rejected proposal is made again.
# The controller will send the current state, and the proposal stays in force until then.
STALE_ERRORS = (ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.FENCED_LEADER_EPOCH)
# The controller has the same state as the leader, and has written nothing.
REJECTED_ERRORS = (ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED)


class PendingIsrChange(NamedTuple):
    """A partition's ISR proposal, with the leader epoch in which it was made."""

    partition: Partition
    leader_epoch: int
    proposal: IsrProposal


IsrChangeResult = PartitionImage | ErrorCode
SendProposals = Callable[[list[PendingIsrChange]], Awaitable[Mapping[Partition, IsrChangeResult]]]
Shrink = Callable[[list[Partition]], Awaitable[None]]


class IsrManager:
    """Sends ISR proposals to the controller and applies the results.

    Args:
        partitions: Returns the open partitions.
        live: Returns the brokers that may join an ISR.
        send: Sends proposals to the controller. It may raise ApiError or OSError.
        shrink: Writes smaller ISRs without the controller. It may raise ZkError.
    """

    def __init__(
        self,
        partitions: Callable[[], Iterable[Partition]],
        live: Callable[[], Iterable[int]],
        send: SendProposals,
        shrink: Shrink,
        lag_ms: int,
    ) -> None:
        self._partitions = partitions
        self._live = live
        self._send = send
        self._shrink = shrink
        self._lag_s = lag_ms / 1000
        self.controller_timeout_s = max(self._lag_s / 4, MIN_CONTROLLER_TIMEOUT_S)
        # A request to an unreachable controller fails before its timeout.
        self._max_silence_s = min(self.controller_timeout_s, DEAD_PEER_S)
        # When the controller fell silent, or the time of the last direct write.
        self._silent_since = math.inf
        self._scheduled: dict[Partition, None] = {}  # Ordered, so that a simulation is reproducible.
        self._wakeup = trio.Event()
        self._next_check = 0.0  # The time of the next check of all partitions.

    def schedule_check(self, partition: Partition) -> None:
        """Check the partition's ISR as soon as possible."""
        self._scheduled[partition] = None
        self._wakeup.set()

    async def run(self) -> None:
        pending: list[PendingIsrChange] = []
        while True:
            if not pending:
                with trio.move_on_at(self._next_check):
                    await self._wakeup.wait()
            waiting = {each.partition for each in pending}
            due = [each for each in self._due() if each not in waiting]
            proposals = [*pending, *self._collect_proposals(due)]
            began = trio.current_time()
            pending = await self._submit(proposals) if proposals else []
            if pending:
                self._silent_since = min(self._silent_since, began)
                if trio.current_time() >= self._silent_since + self._max_silence_s:
                    await self._shrink_directly([each.partition for each in pending])
                    self._silent_since = trio.current_time()
                await trio.sleep(RETRY_S)
            else:
                self._silent_since = math.inf

    async def watch_unreachable(self, unreachable: Callable[[], list[int]]) -> None:
        """Until cancelled, remove silent followers from the ISRs while their brokers are `unreachable`."""
        while True:
            await trio.sleep(MIN_CHECK_INTERVAL_S)
            broker_ids = unreachable()
            if not broker_ids:
                continue
            expired = [each for each in self._partitions() if expire_unreachable_followers(each, broker_ids)]
            if expired:
                logger.warning(
                    "Shrinking the ISRs of %d partitions before replica.lag.time.max.ms is over: brokers %s are"
                    " unreachable, and have stopped fetching",
                    len(expired),
                    broker_ids,
                )
            for partition in expired:
                self.schedule_check(partition)

    async def _shrink_directly(self, partitions: list[Partition]) -> None:
        try:
            with trio.move_on_after(self.controller_timeout_s):
                await self._shrink(partitions)
        except ZkError as error:
            logger.debug("Cannot write %d ISRs without the controller: %s", len(partitions), error)

    def _due(self) -> Iterable[Partition]:
        """Return the partitions to check now."""
        is_periodic = trio.current_time() >= self._next_check
        if is_periodic:
            # A silent follower outside the ISR stops delaying the high watermark without any event.
            for partition in list(self._partitions()):
                partition.recheck_high_watermark()
        self._wakeup = trio.Event()
        scheduled, self._scheduled = self._scheduled, {}
        if not is_periodic:
            return scheduled
        partitions = list(self._partitions())
        self._next_check = trio.current_time() + self._check_interval_s(partitions)
        return partitions

    def _check_interval_s(self, partitions: Iterable[Partition]) -> float:
        interval_s = self._lag_s / 2
        for partition in partitions:
            if partition.followers is not None and partition.high_watermark < partition.log_end_offset:
                now_ms = partition.clock.monotonic_ms()
                shrink_s = partition.followers.ms_until_shrink(partition.log_end_offset, now_ms) / 1000
                interval_s = min(interval_s, max(shrink_s, MIN_CHECK_INTERVAL_S))
        return interval_s

    def _collect_proposals(self, partitions: Iterable[Partition]) -> list[PendingIsrChange]:
        live = frozenset(self._live())
        proposals = []
        for partition in partitions:
            proposal = propose_isr(partition, live)
            if proposal is not None:
                proposals.append(PendingIsrChange(partition, partition.leader_epoch, proposal))
        return proposals

    async def _submit(self, proposals: list[PendingIsrChange]) -> list[PendingIsrChange]:
        """Send proposals and apply the results. Return those that have to be sent again."""
        try:
            results = await self._send(proposals)
        except (ApiError, OSError) as error:
            logger.debug("Cannot send %d ISR changes to the controller: %s", len(proposals), error)
            results = {}
        unresolved = []
        for pending in proposals:
            partition = pending.partition
            # A suspended leader is not skipped. It may resume in the same epoch, and its proposal is then still in force.
            if partition.followers is None or partition.leader_epoch != pending.leader_epoch:
                continue
            result = results.get(partition)
            if isinstance(result, PartitionImage):
                partition.apply_leader_and_isr(result)
                self.schedule_check(partition)  # More followers may have caught up in the meantime.
            elif result in REJECTED_ERRORS:
                was_scheduled = partition in self._scheduled
                drop_isr_proposal(partition)
                # Dropping the proposal may schedule a check, which would repeat it without the backoff.
                if not was_scheduled:
                    self._scheduled.pop(partition, None)
                self._next_check = min(self._next_check, trio.current_time() + REJECTED_BACKOFF_S)
            elif result in STALE_ERRORS:
                # If this broker has written the ISR itself, a new proposal may be due.
                self.schedule_check(partition)
            else:
                unresolved.append(pending)
        return unresolved
