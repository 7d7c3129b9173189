"""Check that no request keeps waiting although its condition holds.

Such a request would time out, and a client that retries would hide that. The check runs when no task can, so a request
that has not been woken by then has missed its wakeup. It therefore needs no timeout to expire, and a paused broker
causes no false alarm.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from types import FrameType
from typing import Any
from unittest.mock import patch

from trio.lowlevel import Task, current_task

from pykbroker.core.fetch_sessions import FetchSessionCache
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_COMMITTED
from pykbroker.server.partitions.waiters import AWAITS_ACKS, WAITING, PartitionWaiters, RequestWaiter
from tests.programs.simulation.run_context import InvariantViolation
from tests.support.world.cluster import Cluster
from tests.support.world.offset_invariants import stable_offset

Variables = Mapping[str, Any]


def is_deleted(partition: Partition, variables: Variables) -> bool:
    if not partition.is_leader or partition.followers is None:
        return True
    offset = variables["offset"]
    return partition.followers.low_watermark(offset, variables["live"]()) >= offset


def is_committed(partition: Partition, variables: Variables) -> bool:
    return not partition.is_leader or partition.high_watermark >= variables["offset"]


def is_flushed(partition: Partition, variables: Variables) -> bool:
    return not partition.is_leader or partition.log.flushed_offset >= variables["offset"]


CONDITIONS: dict[str, Callable[[Partition, Variables], bool]] = {
    "wait_low_watermark": is_deleted,
    "Partition.wait_high_watermark": is_committed,
    "Partition.wait_flushed": is_flushed,
    "wait_while_held": lambda partition, _: partition.yielding.leader_epoch == NO_EPOCH,
    "Shard._load": lambda partition, _: partition.is_leader,
}
"""When each caller of `PartitionWaiters.park` must stop waiting, given its local variables."""


@contextmanager
def checking_wakeups(cluster: Cluster) -> Iterator[None]:
    """Add the check to the cluster's monitor."""
    check = WakeupCheck(cluster)
    cluster.monitor.checks.append(check)
    with ExitStack() as stack:
        for name in "__init__", "rearm", "reuse":
            stack.enter_context(
                patch.object(RequestWaiter, name, check.recording(getattr(RequestWaiter, name)))
            )
        stack.enter_context(
            patch.object(PartitionWaiters, "park", check.recording_caller(PartitionWaiters.park))
        )
        yield


class WakeupCheck:
    """Checks the parked tasks of all partitions, and the waiters of Fetch, ShareFetch and Produce requests."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        # For each waiter, the readable end offset and the leadership of its partitions when it began to wait.
        self._waiting: dict[RequestWaiter, list[tuple[Partition, int, bool]]] = {}
        self._callers: dict[Task, FrameType] = {}  # The frame from which each parked task has called `park`.

    def recording_caller(self, park: Callable[[PartitionWaiters], Awaitable[None]]) -> Callable[..., Any]:
        """Wrap `PartitionWaiters.park`. A task's own list of frames ends at a `DelayedOperation`."""

        async def wrapper(waiters: PartitionWaiters) -> None:
            task = current_task()
            self._callers[task] = sys._getframe(1)
            try:
                await park(waiters)
            finally:
                del self._callers[task]

        return wrapper

    def recording(self, method: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a method with which a `RequestWaiter` begins to wait."""

        def wrapper(waiter: RequestWaiter, *arguments: Any, **options: Any) -> Any:
            result = method(waiter, *arguments, **options)
            self._waiting.pop(waiter, None)
            if waiter._missing_bytes <= 1:
                self._waiting[waiter] = [
                    (each, readable_end(each, waiter._isolation), each.is_leader)
                    for each in (*waiter._partitions, *self._idle_partitions_of(waiter))
                ]
            return result

        return wrapper

    def _idle_partitions_of(self, waiter: RequestWaiter) -> Iterator[Partition]:
        for broker in self._cluster.alive.values():
            for session in broker.fetches.sessions._sessions.values():
                if session.idle is not None and session.idle.waiter is waiter:
                    yield from (each.partition for each in session.idle.partitions.values())

    def __call__(self, _changed: Sequence[Partition]) -> None:
        for broker in self._cluster.alive.values():
            check_idle_partitions(broker.fetches.sessions)
            for partition in broker.replicas:
                check_flush_is_coming(partition)
                if partition.waiters.parked:
                    for task in partition.waiters.parked._parked:
                        check_parked(partition, self._callers[task])
        self._waiting = {waiter: seen for waiter, seen in self._waiting.items() if waiter._state == WAITING}
        for waiter, seen in self._waiting.items():
            for partition, end, was_leader in seen:
                if was_leader and not partition.is_leader:
                    raise missed_wakeup(partition, "a request, although the broker no longer leads")
                if readable_end(partition, waiter._isolation) > end:
                    raise missed_wakeup(partition, f"a request for offset {end}, which is readable")


def check_idle_partitions(sessions: FetchSessionCache) -> None:
    """Check at once what the slow pass would find only if no other change came first."""
    for session in sessions._sessions.values():
        if session.idle is None:
            continue
        for requested, idle in session.idle.partitions.items():
            if not session.idle.is_unchanged(requested, idle.partition):
                raise missed_wakeup(idle.partition, "a fetch session in which it is idle")


def check_flush_is_coming(partition: Partition) -> None:
    """Check that a flush that is due does not depend on a further write."""
    status = partition.flush_status
    is_coming = status.is_requested or partition.options.flusher.is_flushing(partition.log)
    is_retried = status.error is not None
    if partition.needs_flush and partition.is_leader and not (is_coming or is_retried):
        raise missed_wakeup(partition, "the flusher")


def check_parked(partition: Partition, caller: FrameType) -> None:
    name = caller.f_code.co_qualname
    if CONDITIONS[name](partition, caller.f_locals):
        raise missed_wakeup(partition, f"{name}, whose condition holds")


def readable_end(partition: Partition, isolation: int) -> int:
    if isolation == READ_COMMITTED:
        return stable_offset(partition)
    if isolation == AWAITS_ACKS:
        return partition.high_watermark
    return partition.readable_end_offset(isolation)


def missed_wakeup(partition: Partition, waiter: str) -> InvariantViolation:
    return InvariantViolation(
        f"missed wakeup on {partition} of broker {partition.broker_id}: nothing woke {waiter}"
    )
