"""A partition's leadership, high watermark and last stable offset, and the requests that wait for them."""

from __future__ import annotations

import math
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition_reads import READ_ALL, READ_COMMITTED, READ_UNCOMMITTED
from pykbroker.server.partitions.roles import Role
from pykbroker.server.partitions.waiters import (
    MAX_RUNNING_FETCHES,
    UNPARK_BATCH_SIZE,
    RequestWaiter,
    WakeupQueue,
)
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.storage_broker import (
    CLIENT,
    StorageBroker,
    append_batch,
    batch,
    raised_code,
    topic,
    values,
)
from wire.errors import ErrorCode
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker


@pytest.mark.parametrize(("leader_epoch", "is_known"), [(6, True), (7, False)])
def test_leader_of_consecutive_epochs_knows_its_committed_end(
    broker: StorageBroker, leader_epoch: int, is_known: bool
) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), leader_epoch=5))
    append_batch(broker.partition(), acks=1)
    broker.update_partitions("t", leader_epoch=leader_epoch)
    assert broker.partition().high_watermark == 0
    assert broker.partition().knows_committed_end is is_known


def test_older_leader_epoch_is_ignored(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", leader_epoch=5))
    broker.update_partitions("t", leader=1, leader_epoch=4)
    assert broker.partition().is_leader


def test_deposed_leader_ignores_a_delayed_leader_and_isr(broker: StorageBroker) -> None:
    """Otherwise it would commit records alone, based on an outdated ISR."""
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0, 1), leader_epoch=5))
    partition = broker.partition()
    partition.in_doubt = True
    partition.apply_metadata(PartitionImage(0, 1, 6, (1,), (0, 1)))
    partition.apply_leader_and_isr(PartitionImage(0, 0, 5, (0,), (0, 1)))
    assert not partition.is_leader
    partition.apply_leader_and_isr(PartitionImage(0, 0, 7, (0, 1), (0, 1)))
    assert partition.is_leader


def test_resigned_leader_is_reinstated_in_the_same_epoch_only_when_allowed(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), leader_epoch=5), topic("alone"))
    partition, alone = broker.partition(), broker.partition("alone")
    broker.replicas.resign_all()
    broker.update_partitions("t", partition_epoch=1)
    assert (partition.role, alone.role) == (Role.RESIGNED, Role.LEADER)
    broker.replicas.allow_leading()
    assert partition.role is Role.RESIGNED
    broker.update_partitions("t", partition_epoch=2)
    assert partition.role is Role.LEADER


def test_new_leader_epoch_is_recorded_before_its_first_record(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", leader_epoch=3))
    append_batch(broker.partition())
    broker.update_partitions("t", leader_epoch=7)
    assert broker.partition().epoch_end_offset(3) == (3, 1)
    assert broker.partition().epoch_end_offset(7) == (7, 1)


@pytest.mark.parametrize(
    ("epoch", "expected"),
    [(5, None), (-1, None), (4, ErrorCode.FENCED_LEADER_EPOCH), (6, ErrorCode.UNKNOWN_LEADER_EPOCH)],
)
def test_leader_epoch_of_a_client_is_checked(
    broker: StorageBroker, epoch: int, expected: ErrorCode | None
) -> None:
    broker.set_topics(topic("t", leader_epoch=5))
    if expected is None:
        broker.partition().check_leader(epoch)
    else:
        assert raised_code(broker.partition().check_leader, epoch) == expected


def test_min_insync_replicas_rejects_only_acks_all(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,), config={"min.insync.replicas": "2"}))
    partition = broker.partition()
    assert raised_code(partition.append_as_leader, batch(), CLIENT, -1) == ErrorCode.NOT_ENOUGH_REPLICAS
    assert append_batch(partition, acks=1) == 0


def test_under_min_isr_is_logged_once(broker: StorageBroker, caplog: pytest.LogCaptureFixture) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,), config={"min.insync.replicas": "2"}))
    for _ in range(3):
        assert (
            raised_code(broker.partition().append_as_leader, batch(), CLIENT, -1)
            == ErrorCode.NOT_ENOUGH_REPLICAS
        )
    (line,) = caplog.messages
    assert "Rejecting acks=all writes to t-0" in line
    assert "min.insync.replicas is 2" in line


def test_min_insync_replicas_is_capped_at_the_replica_count(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"min.insync.replicas": "3"}))
    assert append_batch(broker.partition()) == 0


async def test_high_watermark_waiters_are_woken_in_batches(broker: StorageBroker) -> None:
    """Each waiter has a response to send. Waiters that cancel or wait for a higher offset do not block the others."""
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0, 1)))
    partition = broker.partition()
    append_batch(partition)
    count, completed = 10 * UNPARK_BATCH_SIZE, 0

    async def wait(offset: int, limit_s: float = math.inf) -> None:
        nonlocal completed
        with trio.move_on_after(limit_s):
            await partition.wait_high_watermark(offset)
            completed += 1

    async with trio.open_nursery() as nursery:
        for number in range(count):
            nursery.start_soon(wait, 1)
            if number % 3 == 0:
                nursery.start_soon(wait, 1, 0)
                nursery.start_soon(wait, 2)
        await trio.testing.wait_all_tasks_blocked()
        with monitor_loop(lambda: completed) as monitor:
            record_follower_fetch(partition, 1, 1, 0, 1)
            await trio.testing.wait_all_tasks_blocked()
        assert completed == count
        assert monitor.max_per_iteration <= UNPARK_BATCH_SIZE
        append_batch(partition)
        record_follower_fetch(partition, 1, 2, 0, 1)
        await trio.testing.wait_all_tasks_blocked()
        assert completed == count + -(-count // 3)


def test_high_watermark_follows_the_log_end_of_a_sole_replica(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"a", b"b")
    assert broker.partition().high_watermark == broker.partition().last_stable_offset == 2


async def test_high_watermark_waits_while_another_replica_is_in_sync(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    partition = broker.partition()
    append_batch(partition, b"a")
    assert partition.high_watermark == 0
    assert partition.read(0, 1000).records == b""
    done = trio.Event()

    async def wait() -> None:
        await partition.wait_high_watermark(1)
        done.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked()
        assert not done.is_set()
        broker.update_partitions("t", isr=(0,), partition_epoch=1)
    assert values(partition.read(0, 1000).records) == [b"a"]


async def test_waiting_produce_fails_after_a_leader_change(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    partition = broker.partition()
    append_batch(partition)
    seen: list[ErrorCode] = []

    async def wait() -> None:
        try:
            await partition.wait_high_watermark(1)
        except ApiError as error:
            seen.append(error.code)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        await trio.testing.wait_all_tasks_blocked()
        broker.update_partitions("t", leader=1, leader_epoch=1)
    assert seen == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


async def test_fetch_waiter_wakes_only_when_min_bytes_are_available(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", 2))
    one, two = broker.partition("t", 0), broker.partition("t", 1)
    waiter = RequestWaiter([one, two], 2 * len(batch()), WakeupQueue())
    append_batch(one)
    with trio.move_on_after(1) as scope:
        await waiter.wait()
    assert scope.cancelled_caught
    append_batch(two)
    await waiter.wait()
    waiter.close()
    assert not any(one.waiters.fetches + two.waiters.fetches)


async def test_deleting_a_topic_wakes_its_waiters(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t"))
    waiter = RequestWaiter([broker.partition()], 1_000_000, WakeupQueue())
    broker.delete_topics("t")
    with trio.fail_after(1):
        await waiter.wait()
    waiter.close()


def test_the_high_watermark_follows_the_followers_fetches(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1, 2)))
    partition = broker.partition()
    for _ in range(3):
        append_batch(partition, b"v")
    assert partition.read(0, 1000).records == b""
    assert len(values(partition.read(0, 1000, READ_ALL).records)) == 3, "followers read uncommitted records"
    record_follower_fetch(partition, 1, 3, 0, 9)
    record_follower_fetch(partition, 2, 2, 0, 9)
    assert partition.high_watermark == 2
    assert raised_code(record_follower_fetch, partition, 5, 3, 0, 9) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def test_fetch_waiter_wakes_according_to_its_isolation_level(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    """A follower waits for the log end, a consumer for the high watermark, read_committed for the last stable offset."""
    broker.set_topics(topic("t", replicas=(0, 1)))
    partition = broker.partition()
    woken: list[int] = []

    async def wait(isolation: int) -> None:
        waiter = RequestWaiter([partition], 1, WakeupQueue(), isolation)
        await waiter.wait()
        waiter.close()
        woken.append(isolation)

    async with trio.open_nursery() as nursery:
        for isolation in (READ_UNCOMMITTED, READ_COMMITTED, READ_ALL):
            nursery.start_soon(wait, isolation)
        await trio.testing.wait_all_tasks_blocked()
        append_batch(partition, b"v")
        await trio.testing.wait_all_tasks_blocked()
        assert woken == [READ_ALL]
        record_follower_fetch(partition, 1, 1, 0, 9)
    assert sorted(woken) == [READ_UNCOMMITTED, READ_COMMITTED, READ_ALL]


def test_an_open_transaction_bounds_the_last_stable_offset(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    partition = broker.partition()
    append_batch(partition, b"before")
    transactional = batch(
        b"open", producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT
    )
    partition.append_as_leader(transactional, AppendOrigin.COORDINATOR)
    append_batch(partition, b"after")
    record_follower_fetch(partition, 1, 3, 0, 9)
    assert (partition.high_watermark, partition.last_stable_offset) == (3, 1)
    partition.append_as_leader(build_marker(EndMarker(True, 0), 7, 0, 0), AppendOrigin.COORDINATOR)
    assert partition.last_stable_offset == 1, "its marker is not committed yet"
    record_follower_fetch(partition, 1, 4, 0, 9)
    assert partition.last_stable_offset == 4


async def test_one_append_wakes_many_fetches_a_few_at_a_time(broker: StorageBroker) -> None:
    """Otherwise Trio would run all of them before any other task."""
    broker.set_topics(topic("t"))
    partition, wakeups = broker.partition(), WakeupQueue()
    waiters = [RequestWaiter([partition], 1, wakeups) for _ in range(100)]
    awake: list[RequestWaiter] = []
    max_woken = 0

    async def wait(waiter: RequestWaiter) -> None:
        nonlocal max_woken
        await waiter.wait()
        awake.append(waiter)
        max_woken = max(max_woken, len(awake) - seen)
        waiter.close()

    async with trio.open_nursery() as nursery:
        for waiter in waiters[10:]:
            nursery.start_soon(wait, waiter)
        await trio.testing.wait_all_tasks_blocked()
        partition.append_as_leader(batch(), AppendOrigin.CLIENT, 1)
        for waiter in waiters[:10]:
            waiter.close()  # Some cancel while they are awake or queued.
        while len(awake) < 90:
            seen = len(awake)
            await trio.lowlevel.checkpoint()
    assert set(awake) == set(waiters[10:])
    assert max_woken <= 2 * MAX_RUNNING_FETCHES  # one check can span two loop iterations
    assert wakeups.wake(RequestWaiter([partition], 1, wakeups))  # All slots are free again.
