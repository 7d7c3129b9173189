"""In a planned leader change, the leader commits the writes that it has appended, and holds the new ones."""

from contextlib import asynccontextmanager
from itertools import count

import pytest
import trio

from pykbroker.log.batches.validate import SLOW_RECORD_COUNT
from pykbroker.server.partitions.yielding import HOLD_MS, MAX_AWAIT_MS, MAX_STALL_MS, RELEASE_MS
from tests.support.world.admin import TOPIC, alter_config, create_topic_on
from tests.support.world.client import batch_of, topic_data
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.slow_flushes import slow_down_flushes
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {
    "auto.leader.rebalance.enable": "false",
    "zookeeper.session.timeout.ms": "30000",
}
KEY = "t", 0
HOLD_S = HOLD_MS / 1000
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


def slow_replication(start, end):
    return 0.001 if "client" in (start, end) or "zk" in (start, end) else 0.02


def plain_batch(*values):
    return build_batch([Record(0, 0, None, value) for value in values])


def state_machine(cluster):
    return cluster.brokers[cluster.controller].controller.state_machine


def leader_of(cluster):
    return cluster.partition("t", known_by=cluster.controller).leader


def announce_change(partition):
    partition.yielding.announce(partition.leader_epoch, partition.clock.monotonic_ms())


async def with_other_preferred_leader(cluster):
    """Create a partition on all brokers but the controller, and return its leader, the preferred one and the rest."""
    leader, preferred, *rest = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader, preferred, *rest)
    await cluster.reassign("t", preferred, leader, *rest)
    await trio.sleep(1)
    return leader, preferred, *rest


async def send(client, batch, acks=-1):
    await client.send("Produce", 10, acks=acks, timeout_ms=60_000, topic_data=[topic_data("t", batch)])


async def receive(client):
    return (await client.receive("Produce", 10)).responses[0].partition_responses[0]


@asynccontextmanager
async def writing(cluster, broker_id, acks, interval_s=0.005):
    """Send writes without idempotence until one is rejected, and wait for no response. Yield the list of their rows."""
    rows = []

    async def keep_sending(client):
        for number in count():
            await send(client, plain_batch(b"%d" % number), acks)
            await trio.sleep(interval_s)

    async def write_until_rejected(client):
        async with trio.open_nursery() as sender:
            sender.start_soon(keep_sending, client)
            while not (rows and rows[-1].error_code):
                rows.append(await receive(client))
            sender.cancel_scope.cancel()

    async with await cluster.connect(broker_id) as client, trio.open_nursery() as nursery:
        nursery.start_soon(write_until_rejected, client)
        await trio.sleep(0.3)
        yield rows


async def assert_log_has_only_acknowledged(cluster, rows):
    await trio.sleep(3)
    assert [row.error_code for row in rows] == [0] * (len(rows) - 1) + [NOT_LEADER]
    assert await cluster.consume("t") == [b"%d" % number for number in range(len(rows) - 1)]


@pytest.mark.slower(
    keep=[
        "0-election-1",
        "0-reassignment--1",
        "0-shutdown-1",
        "0.8-election--1",
        "0.8-reassignment-1",
        "0.8-shutdown--1",
    ]
)
@pytest.mark.parametrize("acks", [1, -1])
@pytest.mark.parametrize("change", ["election", "reassignment", "shutdown"])
@pytest.mark.parametrize("flush_s", [0, 0.8])
@on_cluster(SETTINGS, delay=slow_replication)
async def test_first_rejected_write_is_not_stored_and_names_the_new_leader(
    cluster, monkeypatch, change, acks, flush_s
):
    leader, preferred = await with_other_preferred_leader(cluster)
    slow_down_flushes(monkeypatch, leader, flush_s)
    async with writing(cluster, leader, acks) as rows:
        if change == "election":
            assert await state_machine(cluster).elect([KEY]) == {KEY: None}
        elif change == "reassignment":
            await cluster.reassign("t", preferred)
        else:
            await cluster.stop(leader)

    assert rows[-1].current_leader.leader_id == preferred
    await assert_log_has_only_acknowledged(cluster, rows)


@pytest.mark.parametrize("acks", [1, -1])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_no_write_fails_while_the_successor_pauses(cluster, acks):
    leader, preferred = await with_other_preferred_leader(cluster)
    async with writing(cluster, leader, acks) as rows, trio.open_nursery() as nursery:
        cluster.pause(preferred)
        await trio.sleep(0.1)
        nursery.start_soon(state_machine(cluster).elect, [KEY])
        await trio.sleep(2)
        assert not any(row.error_code for row in rows)
        cluster.resume(preferred)

    assert rows[-1].current_leader.leader_id == preferred
    await assert_log_has_only_acknowledged(cluster, rows)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_repeated_announcements_delay_a_connection_for_only_one_hold(cluster):
    leader, _ = await with_other_preferred_leader(cluster)
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    values = [b"%d" % number for number in range(20)]

    async def keep_announcing():
        while True:
            announce_change(partition)
            await trio.sleep(0.001)

    async with await cluster.connect(leader) as client, trio.open_nursery() as nursery:
        nursery.start_soon(keep_announcing)
        for value in values:
            await send(client, plain_batch(value), acks=1)
        await client.send("ApiVersions", 0)

        await trio.sleep(HOLD_S - 0.1)
        assert partition.log_end_offset == 0
        with trio.fail_after(RELEASE_MS / 1000):
            assert [(await receive(client)).base_offset for _ in values] == list(range(len(values)))
            await client.receive("ApiVersions", 0)
        nursery.cancel_scope.cancel()

    assert partition.high_watermark == len(values)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_hold_spares_other_connections_consumers_and_acks_0(cluster):
    leader, preferred = await with_other_preferred_leader(cluster)
    await create_topic_on(cluster, "other", leader, preferred)
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    announce_change(partition)

    async with await cluster.connect(leader) as held, await cluster.connect(leader) as client:
        await send(held, plain_batch(b"held"))
        with trio.fail_after(HOLD_S / 2):
            await cluster.produce("other", b"v")
            await send(client, plain_batch(b"sent"), acks=0)
            await cluster.wait_until(lambda: partition.high_watermark == 1)
            assert await cluster.consume("t") == [b"sent"]
        assert (await receive(held)).base_offset == 1


@on_cluster(SETTINGS, delay_s=0.001)
async def test_batch_is_held_if_the_change_is_announced_during_its_validation(cluster, monkeypatch):
    leader, _ = await with_other_preferred_leader(cluster)
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    validate = type(partition.log).validate_in_thread

    def announce_and_validate(*arguments, **options):
        announce_change(partition)
        return validate(*arguments, **options)

    monkeypatch.setattr(type(partition.log), "validate_in_thread", announce_and_validate)
    async with await cluster.connect(leader) as client:
        await send(client, plain_batch(*[b"v"] * (SLOW_RECORD_COUNT + 1)))
        await trio.sleep(1)
        assert partition.log_end_offset == 0
        assert await state_machine(cluster).elect([KEY]) == {KEY: None}
        assert (await receive(client)).error_code == NOT_LEADER


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_committed_write_is_acknowledged_after_the_change_and_a_truncation(cluster):
    """Its response waits for an earlier one on its connection."""
    leader, preferred, hung = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader, preferred)
    await cluster.reassign("t", preferred, leader)
    await create_topic_on(cluster, "slow", leader, hung)
    await cluster.produce("slow", b"first")
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    cluster.pause(hung)

    async with await cluster.connect(leader) as client:
        data = [topic_data("slow", batch_of(b"v")), topic_data("t", plain_batch(b"committed"))]
        await client.send("Produce", 10, acks=-1, timeout_ms=60_000, topic_data=data)
        await cluster.wait_until(lambda: partition.high_watermark == 1)
        cluster.block_link(leader, preferred)
        async with await cluster.connect(leader) as other:
            await send(other, plain_batch(b"truncated"), acks=0)
        await trio.sleep(1)
        assert await state_machine(cluster).elect([KEY]) == {KEY: None}
        await trio.sleep(1)
        cluster.heal()
        await cluster.produce("t", b"new")
        await cluster.wait_until(lambda: partition.log.truncations > 0)
        cluster.resume(hung)

        response = await client.receive("Produce", 10)
    assert [topic.partition_responses[0].error_code for topic in response.responses] == [0, 0]


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_change_is_refused_while_a_hung_follower_keeps_a_write_waiting(cluster):
    leader, _, hung = await with_other_preferred_leader(cluster)
    cluster.pause(hung)
    async with await cluster.connect(leader) as client, trio.open_nursery() as nursery:
        await send(client, plain_batch(b"waits"))
        await trio.sleep(0.1)
        nursery.start_soon(state_machine(cluster).elect, [KEY])

        # The leader stops yielding, so acks=1 does not wait for that follower.
        await trio.sleep(MAX_STALL_MS / 1000 + 1)
        with trio.fail_after(0.5):
            assert not (await cluster.send_batch(leader, "t", plain_batch(b"next"), acks=1)).error_code
        assert leader_of(cluster) == leader

        cluster.resume(hung)
        assert not (await receive(client)).error_code


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_change_does_not_wait_for_an_idempotent_write(cluster):
    _, preferred, hung = await with_other_preferred_leader(cluster)
    cluster.pause(hung)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.produce, "t", b"once")
        await trio.sleep(0.1)
        assert await state_machine(cluster).elect([KEY]) == {KEY: None}
        assert leader_of(cluster) == preferred
        cluster.resume(hung)

    assert await cluster.consume("t") == [b"once"]


@pytest.mark.parametrize("acks", [1, -1])
@on_cluster(SETTINGS, delay_s=0.001, within_s=400)
async def test_reassignment_completes_although_each_commit_outlasts_a_hold(cluster, monkeypatch, acks):
    leader, preferred = await with_other_preferred_leader(cluster)
    slow_down_flushes(monkeypatch, leader, HOLD_S + 2)
    async with writing(cluster, leader, acks, interval_s=0.2) as rows:
        await cluster.reassign("t", preferred)
        with trio.fail_after(MAX_AWAIT_MS / 1000 + 30):
            while leader_of(cluster) == leader:  # noqa: ASYNC110
                await trio.sleep(0.5)

    await trio.sleep(3)
    acknowledged = [b"%d" % number for number in range(len(rows) - 1)]
    assert (await cluster.consume("t"))[: len(acknowledged)] == acknowledged


@on_cluster(SETTINGS, delay_s=0.001, within_s=400)
async def test_later_election_succeeds_although_each_commit_outlasts_a_hold(cluster, monkeypatch):
    leader, _ = await with_other_preferred_leader(cluster)
    slow_down_flushes(monkeypatch, leader, HOLD_S + 1)
    async with writing(cluster, leader, acks=-1, interval_s=0.2):
        assert (await state_machine(cluster).elect([KEY]))[KEY] is not None
        await trio.sleep(MAX_AWAIT_MS / 1000)
        assert await state_machine(cluster).elect([KEY]) == {KEY: None}


@pytest.mark.parametrize("circumstance", ["follower pauses", "a hold has just ended", "new leader epoch"])
@on_cluster(SETTINGS, brokers=4, delay=slow_replication)
async def test_shutdown_duplicates_nothing(cluster, circumstance):
    leader, preferred, third = await with_other_preferred_leader(cluster)
    async with writing(cluster, leader, acks=-1) as rows, trio.open_nursery() as nursery:
        if circumstance == "a hold has just ended":
            announce_change(cluster.brokers[leader].replicas.partition(*KEY))
            await trio.sleep(HOLD_S + 0.1)
            await cluster.stop(leader)
        else:
            cluster.pause(third)
            await trio.sleep(0.1)
            nursery.start_soon(cluster.stop, leader)
            await trio.sleep(0.2)
            if circumstance == "new leader epoch":
                nursery.start_soon(cluster.reassign, "t", preferred, third, leader)
            await trio.sleep(0.8)
            cluster.resume(third)

    await assert_log_has_only_acknowledged(cluster, rows)


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_committed_write_is_acknowledged_after_the_isr_has_become_too_small(cluster):
    leader, follower, hung = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader, follower)
    assert not await alter_config(cluster, leader, TOPIC, "t", "min.insync.replicas", "2")
    await create_topic_on(cluster, "slow", leader, hung)
    await cluster.produce("slow", b"first")
    partition = cluster.brokers[leader].replicas.partition(*KEY)
    cluster.pause(hung)

    async with await cluster.connect(leader) as client:
        data = [topic_data("slow", batch_of(b"v")), topic_data("t", plain_batch(b"committed"))]
        await client.send("Produce", 10, acks=-1, timeout_ms=60_000, topic_data=data)
        await cluster.wait_until(lambda: partition.high_watermark == 1)
        await cluster.stop(follower)
        await cluster.wait_until(lambda: partition.is_under_min_isr)
        cluster.resume(hung)

        response = await client.receive("Produce", 10)
    assert [topic.partition_responses[0].error_code for topic in response.responses] == [0, 0]
