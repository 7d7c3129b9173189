"""A reassignment, a preferred election and a controlled shutdown lose no record that was acknowledged with acks=1."""

from contextlib import asynccontextmanager, suppress
from itertools import count

import pytest
import trio

from pykbroker.api.handlers import update_metadata
from pykbroker.errors import ApiError
from pykbroker.server.controller.planned_changes import RESPONSE_TIMEOUT_S
from pykbroker.server.partitions.yielding import HOLD_MS, MAX_STALL_MS, MAX_YIELD_MS, detect_stall
from tests.support.world.admin import create_topic_on
from tests.support.world.client import batch_of, topic_data
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.slow_flushes import slow_down_flushes
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {
    "min.insync.replicas": "2",
    "auto.leader.rebalance.enable": "false",
    "zookeeper.session.timeout.ms": "30000",
}
REBALANCING = {"auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": "1"}
KEY = "t", 0
SILENT_LEADER = "although it does not respond"


def slow_replication(start, end):
    """Clients are much closer than the brokers, so a leader always has records that its followers lack."""
    return 0.001 if "client" in (start, end) or "zk" in (start, end) else 0.02


async def write(cluster, leader, value=b"v", acks=1):
    row = await cluster.send_batch(leader, "t", build_batch([Record(0, 0, None, value)]), acks=acks)
    return row.error_code


def announce_change(partition):
    partition.yielding.announce(partition.leader_epoch, partition.clock.monotonic_ms())


def leader_of(cluster):
    return cluster.partition("t", known_by=cluster.controller).leader


async def elect(cluster):
    return (await cluster.brokers[cluster.controller].controller.elect_leaders([KEY]))[KEY]


@asynccontextmanager
async def losing_nothing(cluster):
    """Write with acks=1 meanwhile, and check that the log then has exactly the acknowledged records."""
    acknowledged = []
    is_done = trio.Event()

    async def keep_writing():
        for number in count():
            if is_done.is_set():
                return
            with suppress(OSError, trio.BrokenResourceError):
                if not await write(cluster, leader_of(cluster), b"%d" % number):
                    acknowledged.append(b"%d" % number)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_writing)
        await trio.sleep(0.2)
        yield
        await trio.sleep(0.2)
        is_done.set()
    await trio.sleep(3)
    assert await cluster.consume("t") == acknowledged


async def with_other_preferred_leader(cluster, is_controller=False):
    """Create a partition whose leader is not the preferred one, and return both."""
    others = cluster.others(cluster.controller)
    leader = cluster.controller if is_controller else others[0]
    preferred = others[1]
    await create_topic_on(cluster, "t", leader, preferred)
    await cluster.reassign("t", preferred, leader)
    await trio.sleep(1)
    return leader, preferred


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("replicas", [1, 2])
@on_cluster(SETTINGS, delay=slow_replication)
async def test_reassignments_lose_and_duplicate_nothing(cluster, replicas):
    await create_topic_on(cluster, "t", *range(replicas))
    async with losing_nothing(cluster):
        for first in (1, 2, 0):
            target = [(first + each) % 3 for each in range(replicas)]
            await cluster.reassign("t", *target)
            await cluster.wait_until(lambda target=target: list(cluster.partition("t").replicas) == target)


@on_cluster(SETTINGS, delay=slow_replication)
async def test_reassignment_that_only_removes_the_leader_loses_nothing(cluster):
    leader, other = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader, other)
    async with losing_nothing(cluster):
        await cluster.reassign("t", other)
        await cluster.wait_until(lambda: leader_of(cluster) == other)


@on_cluster(SETTINGS, brokers=4, delay=slow_replication)
async def test_cancellation_that_removes_the_leader_loses_nothing(cluster):
    first, added, hung = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", first)
    cluster.pause(hung)
    await cluster.reassign("t", added, hung)
    await cluster.wait_until(lambda: added in cluster.partition("t", known_by=cluster.controller).isr)
    assert await elect(cluster) is None
    async with losing_nothing(cluster):
        await cluster.brokers[cluster.controller].controller.state_machine.reassign({KEY: None})
        assert leader_of(cluster) == first
    cluster.resume(hung)


@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(SETTINGS, delay=slow_replication)
async def test_preferred_election_loses_nothing(cluster, is_controller):
    _, preferred = await with_other_preferred_leader(cluster, is_controller)
    async with losing_nothing(cluster):
        assert await elect(cluster) is None
    assert leader_of(cluster) == preferred


@on_cluster(SETTINGS | REBALANCING, delay=slow_replication)
async def test_automatic_rebalance_loses_nothing(cluster):
    _, preferred = await with_other_preferred_leader(cluster)
    async with losing_nothing(cluster):
        assert leader_of(cluster) != preferred
        await cluster.wait_until(lambda: leader_of(cluster) == preferred)


@on_cluster(SETTINGS | {"replica.fetch.max.bytes": "1000"}, delay=slow_replication)
@pytest.mark.parametrize("change", ["election", "reassignment", "shutdown"])
async def test_change_waits_for_a_successor_with_a_backlog(cluster, change):
    """The successor needs a fetch for each record, and so more than a second for all."""
    leader, preferred = await with_other_preferred_leader(cluster)
    values = [b"%1000d" % number for number in range(45)]
    for value in values:
        assert not await write(cluster, leader, value)

    if change == "election":
        assert await elect(cluster) is None
    elif change == "reassignment":
        await cluster.reassign("t", preferred)
    else:
        await cluster.stop(leader)
    await cluster.wait_until(lambda: leader_of(cluster) == preferred)
    await trio.sleep(1)
    assert cluster.brokers[preferred].replicas.partition(*KEY).log_end_offset == len(values)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_hung_successor_without_the_records_is_not_elected(cluster):
    leader, preferred = await with_other_preferred_leader(cluster)
    cluster.pause(preferred)
    assert not await write(cluster, leader)
    outcome = await cluster.brokers[cluster.controller].controller.state_machine.elect([KEY])
    assert outcome[KEY].code == ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    assert leader_of(cluster) == leader

    cluster.resume(preferred)
    assert await elect(cluster) is None
    await trio.sleep(1)
    assert await cluster.consume("t") == [b"v"]


@pytest.mark.parametrize("change", ["election", "reassignment"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_stalled_successor_does_not_block_writes(cluster, change):
    """The controller reaches the successor, so it repeats its request."""
    leader, preferred = await with_other_preferred_leader(cluster)
    state_machine = cluster.brokers[cluster.controller].controller.state_machine
    cluster.block_link(leader, preferred)
    assert not await write(cluster, leader)
    async with trio.open_nursery() as nursery:
        if change == "election":
            nursery.start_soon(state_machine.elect, [KEY])
        else:
            nursery.start_soon(state_machine.reassign, {KEY: (preferred,)})
        await trio.sleep(MAX_STALL_MS / 1000 + 1.5)
        with trio.fail_after(6):
            for _ in range(50):
                assert not await write(cluster, leader)
                await trio.sleep(0.1)

    cluster.heal()
    if change == "election":
        await cluster.wait_until(
            lambda: cluster.brokers[leader].replicas.partition(*KEY).high_watermark == 51
        )
        assert await elect(cluster) is None
    await cluster.wait_until(lambda: leader_of(cluster) == preferred)
    await trio.sleep(1)
    assert await cluster.consume("t") == [b"v"] * 51


@on_cluster(SETTINGS, delay_s=0.001)
async def test_successor_that_is_slower_than_the_stall_limit_takes_over(cluster, monkeypatch):
    old, new = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", old)
    slow_down_flushes(monkeypatch, new, MAX_STALL_MS / 1000 + 1)
    acknowledged = [b"first"]
    assert not await write(cluster, old, b"first")
    await cluster.brokers[cluster.controller].controller.state_machine.reassign({KEY: (new,)})
    with trio.fail_after(40):
        while leader_of(cluster) == old:
            value = b"%d" % len(acknowledged)
            if not await write(cluster, old, value):
                acknowledged.append(value)
            await trio.sleep(0.1)

    await trio.sleep(15)
    assert await cluster.consume("t") == acknowledged


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_each_successor_has_its_own_stall_limit(cluster):
    leader, *successors = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader, *successors)
    partition = cluster.brokers[leader].replicas.partition(*KEY)

    async def stall_both():
        await cluster.produce("t", b"v")
        for successor in successors:
            cluster.block_link(leader, successor)
        assert not await write(cluster, leader)
        await trio.sleep(MAX_STALL_MS / 1000 + 1)
        stalled = [detect_stall(partition, successor) for successor in successors]
        cluster.heal()
        return stalled

    assert await stall_both() == [True, True]
    assert await stall_both() == [False, False]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_waiting_write_succeeds_when_the_yield_has_expired(cluster):
    """The write is never committed, and no later write ends the yield."""
    leader, preferred = await with_other_preferred_leader(cluster)
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    cluster.block_link(leader, preferred)
    announce_change(partition)
    assert not await write(cluster, leader)
    assert partition.high_watermark == 0


@pytest.mark.parametrize("change", ["election", "reassignment"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_hung_leader_does_not_block_the_change(cluster, change, caplog):
    leader, preferred = await with_other_preferred_leader(cluster)
    state_machine = cluster.brokers[cluster.controller].controller.state_machine
    cluster.pause(leader)
    began = trio.current_time()
    if change == "election":
        await state_machine.elect([KEY])
    else:
        await state_machine.reassign({KEY: (preferred,)})
    assert leader_of(cluster) == preferred
    assert trio.current_time() - began < 2 * RESPONSE_TIMEOUT_S
    assert SILENT_LEADER in caplog.text
    cluster.resume(leader)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_leader_that_ignores_the_request_is_replaced_at_once(cluster, monkeypatch, caplog):
    """Apache Kafka and pykbroker 1.8.0 skip the tagged field."""
    _, preferred = await with_other_preferred_leader(cluster)
    monkeypatch.setattr(update_metadata, "tagged_changes", lambda _: [])
    began = trio.current_time()
    assert await elect(cluster) is None
    assert leader_of(cluster) == preferred
    assert trio.current_time() - began < 0.1
    assert SILENT_LEADER not in caplog.text


@on_cluster(SETTINGS, delay=slow_replication)
async def test_leader_resumes_if_the_change_fails(cluster, monkeypatch):
    leader, _ = await with_other_preferred_leader(cluster)
    partition = cluster.brokers[leader].replicas.partition(*KEY)

    async def fail(_image):
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR)

    with monkeypatch.context() as patch:
        patch.setattr(cluster.brokers[cluster.controller].controller.state_machine, "_commit", fail)
        with pytest.raises(ApiError):
            await elect(cluster)
    with trio.fail_after(HOLD_MS / 1000 + 0.2):
        assert not await write(cluster, leader, acks=-1)
    assert await cluster.consume("t") == [b"v"]

    assert not await write(cluster, leader)
    assert partition.high_watermark == partition.log_end_offset == 2

    await trio.sleep(MAX_YIELD_MS / 1000)
    assert not await write(cluster, leader)
    assert partition.high_watermark < partition.log_end_offset


@on_cluster(SETTINGS, delay=slow_replication)
async def test_slow_write_of_the_change_loses_nothing(cluster, monkeypatch):
    leader, preferred = await with_other_preferred_leader(cluster)
    state_machine = cluster.brokers[cluster.controller].controller.state_machine
    commit = state_machine._commit
    acknowledged = []

    async def commit_after_a_write(image):
        await trio.sleep(2 * HOLD_MS / 1000)
        assert not await write(cluster, leader)
        acknowledged.append(cluster.brokers[preferred].replicas.partition(*KEY).log_end_offset)
        await commit(image)

    monkeypatch.setattr(state_machine, "_commit", commit_after_a_write)
    assert await elect(cluster) is None
    assert acknowledged == [1]


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_truncated_write_fails_while_its_request_waits_for_another_partition(cluster, monkeypatch):
    """The request examines t only after the former leader has fetched another record at the same offset."""
    leader, preferred = await with_other_preferred_leader(cluster)
    hung = cluster.others(cluster.controller)[2]
    await create_topic_on(cluster, "slow", leader, hung)
    await cluster.produce("slow", b"first")
    replicas = cluster.brokers[leader].replicas
    partition = replicas.partition(*KEY)
    slow = replicas.partition("slow", 0)
    cluster.block_link(leader, preferred)
    cluster.pause(hung)
    announce_change(slow)

    async def write_to_both():
        data = [topic_data(topic, batch_of(b"old")) for topic in ("slow", "t")]
        response = await cluster.request(leader, "Produce", 9, acks=1, timeout_ms=30_000, topic_data=data)
        errors = {each.name: each.partition_responses[0].error_code for each in response.responses}
        assert errors == {"slow": ErrorCode.NONE, "t": ErrorCode.NOT_LEADER_OR_FOLLOWER}

    state_machine = cluster.brokers[cluster.controller].controller.state_machine
    commit = state_machine._commit

    async def commit_after_the_append(image):
        monkeypatch.undo()
        await trio.sleep(HOLD_MS / 1000)
        nursery.start_soon(write_to_both)
        await cluster.wait_until(lambda: partition.log_end_offset == 1)
        await commit(image)

    async with trio.open_nursery() as nursery:
        monkeypatch.setattr(state_machine, "_commit", commit_after_the_append)
        assert await elect(cluster) is None
        cluster.heal()
        await cluster.produce("t", b"new")
        await cluster.wait_until(lambda: partition.high_watermark == 1)
        assert await cluster.consume("t") == [b"new"]
        cluster.resume(hung)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_former_leader_accepts_writes_at_once_when_it_leads_again(cluster):
    leader, preferred = await with_other_preferred_leader(cluster)
    await elect(cluster)
    await cluster.reassign("t", leader, preferred)
    await elect(cluster)
    assert not await write(cluster, leader)
