"""The ISR manager: no response from the controller leaves a follower out of the ISR permanently."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.follower_tracking import (
    drop_isr_proposal,
    forget_dead_follower,
    propose_isr,
    record_follower_fetch,
)
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.replication.isr_manager import (
    REJECTED_BACKOFF_S,
    IsrChangeResult,
    IsrManager,
    PendingIsrChange,
)
from tests.support.clocks import TrioClock
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from wire.errors import ErrorCode


async def no_direct_update(_: list[Partition]) -> None:
    """Do nothing, because these tests have no metadata store."""


@pytest.mark.parametrize(
    "error", [ErrorCode.NOT_CONTROLLER, ErrorCode.INELIGIBLE_REPLICA, ApiError(ErrorCode.NOT_CONTROLLER)]
)
async def test_caught_up_follower_joins_the_isr_after_any_error(
    tmp_path: Path, autojump_clock: Any, error: Any
) -> None:
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,)))
    partition = broker.partition()
    proposed: list[tuple[int, ...]] = []
    done = trio.Event()

    async def alter_partition(changes: list[PendingIsrChange]) -> Mapping[Partition, IsrChangeResult]:
        (change,) = changes
        proposed.append(change.proposal.isr)
        if len(proposed) == 1:
            if isinstance(error, ApiError):
                raise error
            return {partition: error}
        done.set()
        image = broker.metadata.image.partition("t", 0)
        assert image is not None
        return {partition: image._replace(isr=change.proposal.isr, partition_epoch=1)}

    manager = IsrManager(lambda: [partition], lambda: (0, 1), alter_partition, no_direct_update, 1_000)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(manager.run)
            assert record_follower_fetch(partition, 1, 0, 0, 9)
            manager.schedule_check(partition)
            await done.wait()
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
    assert proposed == [(0, 1), (0, 1)]
    assert partition.isr == (0, 1)
    broker.log_dirs.abandon()


@pytest.mark.parametrize("has_joining_follower", [False, True])
@pytest.mark.parametrize("error", [ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED])
async def test_rejected_proposal_is_repeated_after_the_backoff_while_a_record_waits_for_an_eligible_replica(
    tmp_path, autojump_clock, error, has_joining_follower
):
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", replicas=(0, 1, 2), isr=(0,)))
    partition, times, done = broker.partition(), [], trio.Event()
    partition.apply_leader_and_isr(broker.metadata.image.partition("t", 0)._replace(eligible=(2,)))

    async def alter_partition(_):
        times.append(trio.current_time())
        if len(times) == 2:
            done.set()
        await trio.lowlevel.checkpoint()
        return {partition: error}

    manager = IsrManager(lambda: [partition], lambda: (0, 1), alter_partition, no_direct_update, 30_000)
    broker.replicas.check_isr = manager.schedule_check
    if has_joining_follower:
        record_follower_fetch(partition, 1, 0, 0, 9)
    partition.append_as_leader(batch(b"waits"), AppendOrigin.CLIENT)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        await done.wait()
        nursery.cancel_scope.cancel()
    assert times[1] - times[0] == pytest.approx(REJECTED_BACKOFF_S)
    broker.log_dirs.abandon()


async def test_suspended_leader_resends_its_proposal(tmp_path: Path, autojump_clock: Any) -> None:
    """It resumes in the same epoch, and cannot propose anything else while that proposal is pending."""
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,)))
    partition = broker.partition()
    proposed: list[tuple[int, ...]] = []
    done = trio.Event()

    async def alter_partition(changes: list[PendingIsrChange]) -> Mapping[Partition, IsrChangeResult]:
        proposed.extend(change.proposal.isr for change in changes)
        if len(proposed) == 1:
            partition.suspend()
        else:
            partition.resume()
            done.set()
        return {}

    manager = IsrManager(lambda: [partition], lambda: (0, 1), alter_partition, no_direct_update, 1_000)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(manager.run)
            assert record_follower_fetch(partition, 1, 0, 0, 9)
            manager.schedule_check(partition)
            await done.wait()
            nursery.cancel_scope.cancel()
    assert proposed == [(0, 1), (0, 1)]
    broker.log_dirs.abandon()


async def test_proposal_stays_in_force_until_its_outcome_is_known(
    tmp_path: Path, autojump_clock: Any
) -> None:
    """After UNKNOWN_SERVER_ERROR the follower may be in the ISR and could be elected. Other partitions continue."""
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,)), topic("other", replicas=(0, 1), isr=(0,)))
    partition, other = broker.partition("t"), broker.partition("other")
    proposed: list[tuple[str, int]] = []
    enough = trio.Event()

    async def alter_partition(changes: list[PendingIsrChange]) -> Mapping[Partition, IsrChangeResult]:
        proposed.extend((each.partition.topic, each.proposal.partition_epoch) for each in changes)
        if len(changes) == 1:
            manager.schedule_check(other)
        if len(proposed) > 5:
            enough.set()
        return {each.partition: ErrorCode.UNKNOWN_SERVER_ERROR for each in changes}

    manager = IsrManager(lambda: [partition], lambda: (0, 1), alter_partition, no_direct_update, 30_000)
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(manager.run)
            assert record_follower_fetch(partition, 1, 0, 0, 9)
            assert record_follower_fetch(other, 1, 0, 0, 9)
            manager.schedule_check(partition)
            await enough.wait()
            partition.append_as_leader(batch(b"v"), AppendOrigin.CLIENT, required_acks=-1)
            assert partition.high_watermark == 0, "the follower lacks it"
            nursery.cancel_scope.cancel()
    assert proposed[:5] == [("t", 0), ("t", 0), ("other", 0), ("t", 0), ("other", 0)]
    broker.log_dirs.abandon()


async def test_lagging_follower_is_removed_while_others_catch_up(tmp_path: Path, autojump_clock: Any) -> None:
    broker = StorageBroker(tmp_path, {"replica.lag.time.max.ms": "1000"}, clock=TrioClock())
    broker.set_topics(topic("slow", replicas=(0, 1)), topic("busy", replicas=(0, 1)))
    slow, busy = broker.partition("slow"), broker.partition("busy")
    slow.append_as_leader(batch(b"v"), AppendOrigin.CLIENT, required_acks=1)
    done = trio.Event()

    async def alter_partition(changes: list[PendingIsrChange]) -> Mapping[Partition, IsrChangeResult]:
        if any(change.partition is slow and change.proposal.isr == (0,) for change in changes):
            done.set()
        return {change.partition: ErrorCode.INELIGIBLE_REPLICA for change in changes}

    async def keep_catching_up() -> None:
        while True:
            manager.schedule_check(busy)
            await trio.sleep(0.1)

    manager = IsrManager(lambda: [slow, busy], lambda: (0, 1), alter_partition, no_direct_update, 1_000)
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(manager.run)
            nursery.start_soon(keep_catching_up)
            await done.wait()
            nursery.cancel_scope.cancel()
    broker.log_dirs.abandon()


@pytest.mark.parametrize("cause", ["rejected", "died"])
async def test_high_watermark_advances_when_an_awaited_follower_is_gone(tmp_path: Path, cause: str) -> None:
    """The leader is then the only replica, so no follower fetch would advance it."""
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,)))
    partition = broker.partition()
    assert record_follower_fetch(partition, 1, 0, 0, 9)
    if cause == "rejected":
        assert propose_isr(partition, (0, 1)) is not None
    partition.append_as_leader(batch(b"v"), AppendOrigin.CLIENT, required_acks=-1)
    assert partition.high_watermark == 0
    forget_dead_follower(partition, 1)
    if cause == "rejected":
        assert partition.high_watermark == 0
        drop_isr_proposal(partition)
    assert partition.high_watermark == 1
    broker.log_dirs.abandon()
