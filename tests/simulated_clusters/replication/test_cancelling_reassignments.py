"""A cancelled or changed reassignment deletes the added replicas only if one that remains has all committed records."""

import pytest
import trio

from pykbroker.core.cluster.image import NO_LEADER
from pykbroker.server.controller.planned_changes import RESPONSE_TIMEOUT_S, RemainingReplicasSilent
from tests.support.seeds import seeded_random
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import reassign, state

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}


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
    assert await cluster.consume("t") == [b"a"]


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
    assert f"The replicas [{target}] may be the only ones with all records" in str(error)

    await cluster.start(target)
    assert await cluster.consume("t") == [b"a", b"b"]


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
    assert f"The replicas [{target}] may be the only ones with all records" in str(error)

    cluster.heal()
    await trio.sleep(60)
    assert await cluster.consume("t") == [b"a", b"b"]


@pytest.mark.parametrize("is_cancelled", [True, False], ids=["cancelled", "changed"])
@on_cluster(SETTINGS, brokers=5, delay_s=0.001, within_s=400)
async def test_added_replica_stays_while_the_original_ones_have_just_lost_power(cluster, is_cancelled):
    sources = cluster.others(cluster.controller)[:2]
    await with_target_in_sync(cluster, *sources)

    # A machine without power closes no connection, so these brokers stay registered.
    for each in sources:
        cluster.isolate(each)
    for each in sources:
        cluster.kill(each, disk=cluster.host(each).disk.after_crash())
    error = await reassign(cluster, None if is_cancelled else (cluster.controller,))
    await trio.sleep(40)
    cluster.heal()
    for each in sources:
        await cluster.start(each)

    assert await cluster.consume("t") == [b"a", b"b"]
    assert isinstance(error, RemainingReplicasSilent)


@pytest.mark.parametrize("position", [0, 1], ids=["leader", "follower"])
@on_cluster(SETTINGS, brokers=5, delay_s=0.001)
async def test_one_hanging_original_replica_does_not_prevent_a_cancellation(cluster, position):
    sources = tuple(cluster.others(cluster.controller)[:2])
    await with_target_in_sync(cluster, *sources)

    cluster.pause(sources[position])
    assert await reassign(cluster, None) is None

    assert sorted(state(cluster).replicas) == sorted(sources)
    cluster.resume(sources[position])
    assert await cluster.consume("t") == [b"a", b"b"]


@on_cluster(SETTINGS, brokers=5, delay_s=0.001)
async def test_cancellation_does_not_wait_for_a_hanging_added_replica(cluster):
    sources = tuple(cluster.others(cluster.controller)[:2])
    target = await with_target_in_sync(cluster, *sources)

    cluster.pause(target)
    # The time is virtual.
    with trio.fail_after(RESPONSE_TIMEOUT_S / 2):
        assert await reassign(cluster, None) is None
    cluster.resume(target)


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_cancellation_needs_no_response_if_no_added_replica_is_in_sync(cluster):
    *sources, target = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", *sources)
    for each in sources:
        cluster.block_link(each, target)
    assert await reassign(cluster, (target,)) is None

    for each in sources:
        cluster.isolate(each)
    assert await reassign(cluster, None) is None

    assert sorted(state(cluster).replicas) == sorted(sources)
