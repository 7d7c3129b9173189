"""A reassignment deletes replicas only when a remaining one has flushed all committed records."""

import pytest
import trio

from pykbroker.api.handlers import update_metadata
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import NO_LEADER
from pykbroker.server.controller.planned_changes import RESPONSE_TIMEOUT_S, SuccessorLags
from pykbroker.server.partitions.remaining_replica import FLUSH_TIMEOUT_S
from tests.support.world.admin import TOPIC, alter_config, create_topic_on, elect_leader
from tests.support.world.cluster import UNLIMITED_RETENTION, host_name
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import KEY, assert_readable, reassign, state
from tests.support.world.slow_flushes import slow_down_flushes
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
FIRST_SEGMENT = "/data/log/t-0/00000000000000000000.log"


async def cut_power(cluster, broker_id):
    cluster.kill(broker_id)
    cluster.host(broker_id).crash()
    await cluster.start(broker_id)


async def wait_for_replicas(cluster, *replicas):
    await cluster.wait_until(lambda: state(cluster).replicas == replicas)


async def with_two_records(cluster, survivor_role):
    """Create a partition with two replicas, and return the one that will remain and the other."""
    leader, follower = cluster.others(cluster.controller)
    if survivor_role == "controller":
        follower = cluster.controller
    await create_topic_on(cluster, "t", leader, follower)
    await cluster.produce("t", b"a", b"b")
    return (leader, follower) if survivor_role == "leader" else (follower, leader)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("role", ["leader", "follower", "controller"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_power_cut_after_the_reassignment_loses_nothing(cluster, monkeypatch, role):
    survivor, _ = await with_two_records(cluster, role)
    slow_down_flushes(monkeypatch, survivor)

    assert await reassign(cluster, (survivor,)) is None
    await wait_for_replicas(cluster, survivor)
    monkeypatch.undo()
    await cut_power(cluster, survivor)

    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


@pytest.mark.parametrize("role", ["leader", "follower"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_power_cut_while_the_controller_waits_loses_nothing(cluster, monkeypatch, role):
    survivor, _ = await with_two_records(cluster, role)
    slow_down_flushes(monkeypatch, survivor)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reassign, cluster, (survivor,))
        await trio.sleep(0.25)
        monkeypatch.undo()
        await cut_power(cluster, survivor)

    await wait_for_replicas(cluster, survivor)
    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


@pytest.mark.parametrize("fault", ["removed broker hangs", "removed broker dies", "controller changes"])
@pytest.mark.parametrize("role", ["leader", "follower"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_reassignment_waits_for_the_flush_and_completes_despite_a_fault(
    cluster, monkeypatch, role, fault
):
    survivor, removed = await with_two_records(cluster, role)
    slow_down_flushes(monkeypatch, survivor)
    if fault == "removed broker hangs":
        cluster.pause(removed)
    elif fault == "removed broker dies":
        cluster.kill(removed)

    assert await reassign(cluster, (survivor,)) is None
    if fault == "controller changes":
        await cluster.elect_controller(removed)
    await wait_for_replicas(cluster, survivor)

    assert cluster.brokers[survivor].replicas.partition(*KEY).log.flushed_offset == 2
    if fault == "removed broker hangs":
        cluster.resume(removed)


@pytest.mark.parametrize("role", ["leader", "follower"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_steady_writes_continue_and_do_not_prevent_the_completion(cluster, monkeypatch, role):
    survivor, _ = await with_two_records(cluster, role)
    slow_down_flushes(monkeypatch, survivor, seconds=2)
    results = []

    async def keep_writing():
        while True:
            batch = build_batch([Record(0, 0, None, b"v")])
            results.append((await cluster.send_batch(state(cluster).leader, "t", batch, acks=1)).error_code)
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_writing)
        assert await reassign(cluster, (survivor,)) is None
        await wait_for_replicas(cluster, survivor)
        nursery.cancel_scope.cancel()

    assert results[:15] == [0] * 15


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("role", ["leader", "follower", "controller"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_slow_flush_does_not_keep_blocking_the_controller(cluster, monkeypatch, role):
    survivor, removed = await with_two_records(cluster, role)
    slow_down_flushes(monkeypatch, survivor)
    await cluster.send_batch(state(cluster).leader, "t", build_batch([Record(0, 0, None, b"c")]), acks=1)
    assert await reassign(cluster, (survivor,)) is None

    # Each of these requests tries to complete the reassignment. The time is virtual.
    for _ in range(10):
        with trio.fail_after(FLUSH_TIMEOUT_S / 2):
            assert await reassign(cluster, (survivor,)) is None
        await trio.sleep(0.2)

    assert state(cluster).removing == (removed,)
    await wait_for_replicas(cluster, survivor)


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_cancellation_waits_for_the_flush_of_the_original_replica(cluster, monkeypatch):
    original, added, hung = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", original)
    cluster.pause(hung)
    assert await reassign(cluster, (added, hung)) is None
    await cluster.wait_until(lambda: added in state(cluster).isr)
    assert await elect_leader(cluster, "t", False) == 0
    assert state(cluster).leader == added
    await cluster.produce("t", b"a", b"b")
    slow_down_flushes(monkeypatch, original)

    assert isinstance(await reassign(cluster, None), SuccessorLags)
    assert await reassign(cluster, None) is None
    monkeypatch.undo()
    cluster.resume(hung)
    await cut_power(cluster, original)

    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_new_replica_flushes_if_the_other_target_replica_is_down(cluster, monkeypatch):
    old, new, down = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", old, down)
    await cluster.stop(down)
    await cluster.produce("t", b"a", b"b")
    slow_down_flushes(monkeypatch, new)

    assert await reassign(cluster, (new, down)) is None
    await wait_for_replicas(cluster, new, down)
    monkeypatch.undo()
    await cut_power(cluster, new)
    await cluster.start(down)

    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


@pytest.mark.parametrize("former_leader", ["leads", "follows", "has left the ISR"])
@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_only_flushed_copy_is_not_deleted_although_two_replicas_remain(
    cluster, monkeypatch, former_leader
):
    removed, *remaining = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", removed, *remaining)
    await cluster.produce("t", b"a", b"b")
    for each in remaining:
        slow_down_flushes(monkeypatch, each)
    if former_leader != "leads":
        await cluster.stop(removed)
    if former_leader == "follows":
        await cluster.start(removed)
        await cluster.wait_until(lambda: removed in state(cluster).isr)

    assert await reassign(cluster, tuple(remaining)) is None
    await wait_for_replicas(cluster, *remaining)
    monkeypatch.undo()
    for each in remaining:
        cluster.kill(each)
        cluster.host(each).crash()
    await cluster.start(*remaining)

    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_reassignment_makes_no_follower_flush_if_the_leader_remains(cluster):
    await create_topic_on(cluster, "t", 0, 1, 2)
    await cluster.produce("t", b"a", b"b")

    assert await reassign(cluster, (0, 1)) is None

    assert state(cluster).replicas == (0, 1)
    assert [cluster.brokers[each].replicas.partition(*KEY).log.flushed_offset for each in (0, 1)] == [2, 0]


@pytest.mark.parametrize("interval", [1000, NEVER])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_explicit_flush_messages_replaces_the_wait(cluster, interval):
    survivor, _ = await with_two_records(cluster, "follower")
    assert not await alter_config(cluster, survivor, TOPIC, "t", "flush.messages", str(interval))
    await trio.sleep(1)

    assert await reassign(cluster, (survivor,)) is None

    assert state(cluster).replicas == (survivor,)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_broker_that_ignores_the_announcement_does_not_block_the_reassignment(cluster, monkeypatch):
    """Apache Kafka and pykbroker 1.8.0 skip the tagged field."""
    survivor, _ = await with_two_records(cluster, "follower")
    slow_down_flushes(monkeypatch, survivor)
    monkeypatch.setattr(update_metadata, "tagged_changes", lambda _: [])

    assert await reassign(cluster, (survivor,)) is None

    assert state(cluster).replicas == (survivor,)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_replica_that_is_far_from_the_controller_gets_the_time_to_confirm(cluster):
    survivor, _ = await with_two_records(cluster, "leader")
    slow_link = host_name(cluster.controller), host_name(survivor)
    cluster.world.network.delay = lambda *link: RESPONSE_TIMEOUT_S + 0.1 if link == slow_link else 0.001

    assert await reassign(cluster, (survivor,)) is None

    await wait_for_replicas(cluster, survivor)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_unclean_election_completes_the_move_from_a_lost_broker(cluster):
    lost, target = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", lost)
    cluster.kill(lost)
    await trio.sleep(30)
    assert await reassign(cluster, (target,)) is None
    await trio.sleep(10)

    assert await elect_leader(cluster, "t", True) == 0

    await wait_for_replicas(cluster, target)


@on_cluster(SETTINGS, brokers=5, delay_s=0.001, within_s=900)
async def test_flushed_replica_is_not_deleted_when_an_added_one_wins_a_log_comparison(cluster, monkeypatch):
    controller = cluster.controller
    flushed, *staying, added = cluster.others(controller)
    originals = flushed, *staying
    await create_topic_on(cluster, "t", *originals)
    await cluster.produce("t", b"a")
    await cluster.brokers[flushed].replicas.partition(*KEY).flush()
    assert await reassign(cluster, (added, *staying)) is None

    # The original replicas lose power when the added one has the record, but has not joined the ISR yet.
    added_disk = cluster.host(added).disk
    await cluster.wait_until(lambda: bool(added_disk.contents().get(FIRST_SEGMENT)), interval_s=0.0002)
    for each in originals:
        cluster.isolate(each)
    for each in originals:
        cluster.kill(each)
        cluster.host(each).crash()
    await trio.sleep(40)
    cluster.heal()
    if cluster.controller != controller:
        await cluster.elect_controller(controller)

    # The added replica wins, and loses power before its flush has ended or a follower has caught up.
    slow_down_flushes(monkeypatch, added)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.start, *originals)
        await cluster.wait_until(lambda: state(cluster).leader != NO_LEADER, interval_s=0.001)
        assert state(cluster).leader == added
        for each in originals:
            cluster.block_link(each, added)
        await trio.sleep(1)
        monkeypatch.undo()
        await cut_power(cluster, added)
    cluster.heal()

    await wait_for_replicas(cluster, added, *staying)
    await assert_readable(cluster, b"a")
