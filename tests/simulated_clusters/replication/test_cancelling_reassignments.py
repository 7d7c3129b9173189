"""A cancelled or changed reassignment deletes the added replicas only if one that remains has all committed records."""

import errno

import pytest
import trio

from pykbroker.core.cluster.image import NO_LEADER
from pykbroker.server.cluster.liveness_check import MAX_RESPONSE_S, PROBE_TIMEOUT_S
from tests.support.seeds import seeded_random
from tests.support.world.admin import create_topic_on, elect_leader
from tests.support.world.cluster import NO_FLUSHES, UNLIMITED_RETENTION, host_name
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import KEY, assert_readable, reassign, state

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
REFUSAL = "may be the only ones with all records"


def cut_power(cluster, *brokers):
    """A machine without power closes no connection, so these brokers stay registered until their sessions expire."""
    for each in brokers:
        cluster.isolate(each)
    for each in brokers:
        cluster.kill(each)
        cluster.host(each).crash()


async def with_target_in_sync(cluster, *sources):
    """Start a move whose first target has both records and whose second one lags. Return the first."""
    target, lagging = (each for each in cluster.others(cluster.controller) if each not in sources)
    await create_topic_on(cluster, "t", *sources)
    await cluster.produce("t", b"a")
    for each in (*sources, target):
        cluster.block_link(each, lagging)
    assert await reassign(cluster, (target, lagging)) is None
    await cluster.wait_until(lambda: target in state(cluster).isr)
    await cluster.produce("t", b"b")
    return target


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("is_cancelled", [True, False], ids=["cancelled", "changed"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_only_replica_leads_again_after_its_move_is_taken_back(cluster, is_cancelled):
    source, target = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", source)
    await cluster.produce("t", b"a")
    await cluster.stop(source)
    await cluster.wait_until(lambda: state(cluster).leader == NO_LEADER)
    assert await reassign(cluster, (target,)) is None

    # The partition now waits for a comparison with the log of the target.
    await cluster.stop(target)
    await cluster.start(source)
    await trio.sleep(30)
    assert state(cluster).leader == NO_LEADER

    assert await reassign(cluster, None if is_cancelled else (source,)) is None
    await cluster.wait_until(lambda: state(cluster).leader == source)
    await assert_readable(cluster, b"a")


@on_cluster(SETTINGS, brokers=4, delay_s=0.001, within_s=400)
async def test_cancellation_keeps_the_offline_replica_that_has_all_records(cluster):
    source = cluster.others(cluster.controller)[0]
    target = await with_target_in_sync(cluster, source)

    cluster.kill(target)
    cluster.kill(source, rng=seeded_random(0))
    await trio.sleep(40)
    await cluster.start(source)
    await trio.sleep(30)
    error = await reassign(cluster, None)
    assert REFUSAL in str(error)

    await cluster.start(target)
    await assert_readable(cluster, b"a", b"b")


@on_cluster(SETTINGS, brokers=4, delay_s=0.001, within_s=400)
async def test_cancellation_does_not_elect_a_replica_that_has_lost_power(cluster):
    source = cluster.others(cluster.controller)[0]
    target = await with_target_in_sync(cluster, source)

    # The target does not respond to the controller, so the source stays in the ISR.
    cluster.block_link(target, cluster.controller)
    cluster.block_link(target, source)
    cluster.kill(source, rng=seeded_random(0))
    await trio.sleep(40)
    await cluster.start(source)
    await trio.sleep(5)
    error = await reassign(cluster, None)
    assert REFUSAL in str(error)

    cluster.heal()
    await trio.sleep(60)
    await assert_readable(cluster, b"a", b"b")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("is_cancelled", [True, False], ids=["cancelled", "changed"])
@on_cluster(SETTINGS, brokers=5, delay_s=0.001, within_s=400)
async def test_added_replica_stays_while_the_original_ones_have_just_lost_power(cluster, is_cancelled):
    sources = cluster.others(cluster.controller)[:2]
    await with_target_in_sync(cluster, *sources)

    cut_power(cluster, *sources)
    error = await reassign(cluster, None if is_cancelled else (cluster.controller,))
    await trio.sleep(40)
    cluster.heal()
    for each in sources:
        await cluster.start(each)

    await assert_readable(cluster, b"a", b"b")
    assert REFUSAL in str(error)


@pytest.mark.parametrize("position", [0, 1], ids=["leader", "follower"])
@on_cluster(SETTINGS, brokers=5, delay_s=0.001)
async def test_one_hanging_original_replica_does_not_prevent_a_cancellation(cluster, position):
    sources = tuple(cluster.others(cluster.controller)[:2])
    await with_target_in_sync(cluster, *sources)

    cluster.pause(sources[position])
    # The time is virtual.
    with trio.fail_after(PROBE_TIMEOUT_S / 2):
        assert await reassign(cluster, None) is None

    assert sorted(state(cluster).replicas) == sorted(sources)
    cluster.resume(sources[position])
    await assert_readable(cluster, b"a", b"b")


@on_cluster(SETTINGS, brokers=5, delay_s=0.001)
async def test_cancellation_does_not_wait_for_a_hanging_added_replica(cluster):
    sources = tuple(cluster.others(cluster.controller)[:2])
    target = await with_target_in_sync(cluster, *sources)

    cluster.pause(target)
    # The time is virtual.
    with trio.fail_after(PROBE_TIMEOUT_S / 2):
        assert await reassign(cluster, None) is None
    cluster.resume(target)


@pytest.mark.parametrize("moment", ["at once", "offline", "awaiting the comparison"])
@on_cluster(SETTINGS | NO_FLUSHES | {"min.insync.replicas": "2"}, brokers=5, delay_s=0.001, within_s=600)
async def test_added_replica_outside_the_isr_stays_if_it_may_have_the_only_copy(cluster, moment):
    sources = cluster.others(cluster.controller)[:2]
    target = await with_target_in_sync(cluster, *sources)
    await cluster.stop(target)
    await cluster.produce("t", b"releases the target, and is lost in the power cut")
    assert target not in state(cluster).candidates

    cut_power(cluster, *sources)
    if moment == "at once":
        error = await reassign(cluster, None)
    await trio.sleep(40)
    if moment == "offline":
        error = await reassign(cluster, None)
    cluster.heal()
    await cluster.start(*sources)
    await trio.sleep(30)
    if moment == "awaiting the comparison":
        error = await reassign(cluster, None)
    await cluster.start(target)

    await assert_readable(cluster, b"a", b"b")
    assert REFUSAL in str(error)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_only_candidate_need_not_respond_after_its_session_has_ended(cluster):
    source, target = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", source)
    cluster.block_link(source, target)
    assert await reassign(cluster, (target,)) is None

    cluster.isolate(source)
    await cluster.wait_until(lambda: state(cluster).leader == NO_LEADER)
    assert await reassign(cluster, None) is None

    assert state(cluster).replicas == (source,)


def files_of_topic(cluster, broker_id):
    return {path: data for path, data in cluster.host(broker_id).disk.contents().items() if "/t-0" in path}


@pytest.mark.parametrize("is_on_controller", [True, False], ids=["on the controller", "on another broker"])
@on_cluster(SETTINGS | {"replica.fetch.max.bytes": "1"}, delay_s=0.01, within_s=400)
async def test_cancellation_without_a_leader_keeps_the_copy_as_a_stray_log(cluster, is_on_controller):
    source, other = cluster.others(cluster.controller)
    target = cluster.controller if is_on_controller else other
    await create_topic_on(cluster, "t", source)
    for _ in range(50):  # Each takes a fetch of its own, so the source dies before the target is in sync.
        await cluster.produce("t", b"the record")
    assert await reassign(cluster, (target,)) is None
    await cluster.wait_until(lambda: b"the record" in b"".join(files_of_topic(cluster, target).values()))
    cluster.kill(source)
    await cluster.wait_until(lambda: state(cluster).leader == NO_LEADER)

    assert await reassign(cluster, None) is None
    await trio.sleep(120)
    files = files_of_topic(cluster, target)
    assert all("-stray/" in path for path in files)
    assert b"the record" in b"".join(files.values())


@on_cluster(SETTINGS, brokers=4, delay_s=0.001, within_s=400)
async def test_cancellation_with_a_leader_leaves_no_stray_log(cluster):
    target = await with_target_in_sync(cluster, cluster.others(cluster.controller)[0])
    assert await reassign(cluster, None) is None
    await cluster.wait_until(lambda: not files_of_topic(cluster, target))


@on_cluster(SETTINGS, brokers=4, delay_s=0.001, within_s=400)
async def test_original_replica_with_a_failed_disk_does_not_allow_a_cancellation(cluster):
    source = cluster.others(cluster.controller)[0]
    target = await with_target_in_sync(cluster, source)
    await trio.sleep(5)

    # The target does not respond to the controller, so the source stays in the ISR.
    cluster.block_link(target, cluster.controller)
    cluster.brokers[source].replicas.partition(*KEY).log.fail(OSError(errno.EIO, "Input/output error"))
    assert await reassign(cluster, None) is not None
    assert target in state(cluster).replicas


@on_cluster(SETTINGS | {"zookeeper.session.timeout.ms": "18000"}, brokers=5, delay_s=0.001)
async def test_original_replicas_far_from_the_controller_get_the_time_to_respond(cluster):
    sources = cluster.others(cluster.controller)[:2]
    await with_target_in_sync(cluster, *sources)
    slow_links = {frozenset((host_name(cluster.controller), host_name(each))) for each in sources}
    cluster.world.network.delay = lambda *link: 1.0 if frozenset(link) in slow_links else 0.001

    assert await reassign(cluster, None) is None


@on_cluster(SETTINGS, brokers=5, delay_s=0.001)
async def test_wait_for_hanging_replicas_does_not_block_the_controller(cluster):
    sources = cluster.others(cluster.controller)[:2]
    await with_target_in_sync(cluster, *sources)
    for each in sources:
        cluster.isolate(each)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reassign, cluster, None)
        await trio.sleep(0.1)
        with trio.fail_after(PROBE_TIMEOUT_S / 2):
            await cluster.brokers[cluster.controller].controller.state_machine.elect([])


@on_cluster(SETTINGS | {"zookeeper.session.timeout.ms": "18000"}, brokers=7, delay_s=0.001, within_s=400)
async def test_response_does_not_count_after_the_wait_for_another_partition(cluster):
    first, second, target, lagging, hanging, added = cluster.others(cluster.controller)
    controller = cluster.brokers[cluster.controller].controller
    await create_topic_on(cluster, "t", first, second)
    await create_topic_on(cluster, "u", hanging)
    for each in (first, second, target, hanging, added):
        cluster.block_link(each, lagging)
    await controller.reassign({KEY: (target, lagging), ("u", 0): (added, lagging)})
    await cluster.wait_until(lambda: target in state(cluster).isr)
    await cluster.wait_until(lambda: added in cluster.partition("u", known_by=cluster.controller).isr)
    await cluster.produce("t", b"a")
    cluster.isolate(hanging)

    async def cut_power_soon():
        await trio.sleep(1)
        cut_power(cluster, first, second)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(cut_power_soon)
        outcome = await controller.state_machine.reassign({KEY: None, ("u", 0): None})

    assert REFUSAL in str(outcome[KEY])
    await cluster.wait_until(lambda: state(cluster).leader == target)
    await assert_readable(cluster, b"a")


@on_cluster(SETTINGS | {"zookeeper.session.timeout.ms": "18000"}, brokers=5, delay_s=0.001)
async def test_refusal_is_not_retried(cluster):
    """A second wait would bring the request close to a client's timeout. The time is virtual."""
    sources = cluster.others(cluster.controller)[:2]
    await with_target_in_sync(cluster, *sources)
    for each in sources:
        cluster.pause(each)

    with trio.fail_after(2 * MAX_RESPONSE_S - 1):
        outcome = await cluster.brokers[cluster.controller].controller.reassign({KEY: None})

    assert REFUSAL in str(outcome[KEY])
    for each in sources:
        cluster.resume(each)


@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, brokers=6, delay_s=0.001, within_s=400)
async def test_partition_recovers_after_the_loss_of_its_original_and_added_brokers(cluster):
    *sources, added, first, second = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", *sources)
    for each in sources:
        cluster.block_link(each, added)
    assert await reassign(cluster, (added,)) is None
    cut_power(cluster, *sources, added)
    await trio.sleep(60)
    assert REFUSAL in str(await reassign(cluster, (first, second)))

    assert await reassign(cluster, (added, first, second)) is None
    assert await elect_leader(cluster, "t", True) == 0
    await cluster.wait_until(lambda: len(state(cluster).isr) == 2)
    assert await reassign(cluster, (first, second)) is None

    await cluster.wait_until(lambda: state(cluster).replicas == (first, second))
    await cluster.produce("t", b"a")
    await assert_readable(cluster, b"a")
