"""A leader that reaches the metadata store but not the controller can still shrink its ISR."""

from __future__ import annotations

from itertools import count

import pytest
import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.admin import create_topic_led_by
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world, on_cluster
from wire.messages.metadata import MetadataRequestTopic

SETTINGS = {"replica.lag.time.max.ms": "8000", "auto.leader.rebalance.enable": "false"}
MAX_OUTAGE_S = 16  # The follower has to time out first, and then the request to the controller.


async def led_by_another(cluster: Cluster) -> tuple[str, int, int, int]:
    """Create a topic that the controller does not lead. Return it, its leader, the controller and the third broker."""
    controller = cluster.controller
    topic = await create_topic_led_by(cluster, *cluster.others(controller))
    leader = await cluster.leader(topic)
    await cluster.produce(topic, b"before")
    return topic, leader, controller, 3 - leader - controller


@pytest.mark.parametrize("blocked", ["both", "to the controller", "from the controller"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_writes_continue_without_the_controller(cluster: Cluster, blocked: str) -> None:
    topic, leader, controller, third = await led_by_another(cluster)
    # Block the link between the leader and the controller, in one or both directions.
    ends = [leader, controller]
    if blocked == "from the controller":
        ends.reverse()
    cluster.block_link(*ends, one_way=blocked != "both")
    # The leader removes the controller's replica from the ISR.
    with trio.fail_after(MAX_OUTAGE_S):
        await cluster.produce(topic, b"during")
    others = [cluster.brokers[each].metadata for each in (controller, third)]
    await cluster.wait_until(
        lambda: all(set(each.image.topics[topic].partitions[0].isr) == {leader, third} for each in others),
        1,
    )
    # All replicas rejoin, and all ISR change notifications are consumed.
    cluster.heal()
    await cluster.wait_until_in_sync(topic)
    assert await cluster.consume(topic) == [b"before", b"during"]
    names, _ = await cluster.brokers[controller].store.children("/isr_change_notification")
    assert names == []


@on_cluster(SETTINGS, delay_s=0.001)
async def test_leader_without_peers_shrinks_the_isr_to_itself(cluster: Cluster) -> None:
    """The controller then knows that no other replica may lead."""
    topic, leader, controller, third = await led_by_another(cluster)
    cluster.block_link(leader, controller)
    cluster.block_link(leader, third)
    with trio.fail_after(MAX_OUTAGE_S):
        await cluster.produce(topic, b"during")
    # When the leader dies, the partition goes offline.
    cluster.kill(leader)
    await trio.sleep(20)
    states = [broker.metadata.image.topics[topic].partitions[0] for broker in cluster.brokers.values()]
    assert [(each.leader, each.isr) for each in states] == [(-1, (leader,))] * 2
    # It returns with all records.
    cluster.heal()
    await cluster.start(leader)
    await cluster.wait_until_in_sync(topic)
    assert await cluster.consume(topic) == [b"before", b"during"]


@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, delay_s=0.001)
async def test_leader_does_not_shrink_the_isr_below_min_isr_by_itself(cluster: Cluster) -> None:
    """Such an ISR could commit nothing, and no replica could replace the leader."""
    topic, leader, controller, third = await led_by_another(cluster)
    cluster.block_link(leader, controller)
    cluster.block_link(leader, third)
    await trio.sleep(60)
    # When the leader dies, another replica takes over.
    cluster.kill(leader)
    assert await cluster.leader(topic) in (controller, third)
    assert await cluster.consume(topic) == [b"before"]


@in_world(delay_s=0.001)
async def test_isr_recovers_with_a_controller_that_ignores_isr_notifications(
    world: MemoryWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A controller of an older release learns of the changes from the leader's next AlterPartition request."""

    async def ignore_notifications(*_: object) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(
        "pykbroker.server.controller.controller.handle_isr_notifications", ignore_notifications
    )
    async with Cluster.running(world, **SETTINGS) as cluster:
        topic, leader, controller, third = await led_by_another(cluster)
        # The leader removes the controller's replica from the ISR.
        cluster.block_link(leader, controller)
        with trio.fail_after(MAX_OUTAGE_S):
            await cluster.produce(topic, b"during")
        known = cluster.partition(topic, known_by=controller)
        assert set(known.isr) == {0, 1, 2}, "the controller must not know of the change yet"
        # It removes the second follower while its first request is still pending.
        cluster.block_link(leader, third)
        with trio.fail_after(MAX_OUTAGE_S):
            await cluster.produce(topic, b"alone")
        # The controller learns of both changes, and the followers rejoin.
        cluster.heal()
        (replica,) = (each for each in cluster.brokers[leader].replicas if each.topic == topic)
        await cluster.wait_until(lambda: set(replica.isr) == {0, 1, 2} == cluster.isr(topic), 20)
        state = cluster.partition(topic, known_by=controller)
        assert replica.followers is not None
        assert state.partition_epoch == replica.followers.partition_epoch > 2


@pytest.mark.parametrize("at_once", [True, False])
@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, delay_s=0.001)
async def test_leadership_moves_if_the_leader_cannot_reach_min_isr(cluster: Cluster, at_once: bool) -> None:
    """Too few replicas remain on the leader's side of the network partition."""
    topic, leader, controller, third = await led_by_another(cluster)
    # The leader loses one follower, and then the other.
    cluster.block_link(leader, controller)
    if not at_once:
        with trio.fail_after(MAX_OUTAGE_S):
            await cluster.produce(topic, b"with two")
    cluster.block_link(leader, third)
    # Writes resume on another leader.
    with trio.fail_after(MAX_OUTAGE_S + 9):
        await cluster.produce(topic, b"during")
    # The old leader learns that it was replaced.
    (replica,) = (each for each in cluster.brokers[leader].replicas if each.topic == topic)
    await cluster.wait_until(lambda: not replica.is_leader, 5)
    response = await cluster.request(leader, "Metadata", topics=[MetadataRequestTopic(name=topic)])
    (row,) = response.topics[0].partitions
    assert row.leader_id in (controller, third), "clients must be sent to the new leader"
    # All replicas rejoin, and all ISR change notifications are consumed.
    cluster.heal()
    await cluster.wait_until_in_sync(topic)
    assert await cluster.consume(topic) == [b"before", *([] if at_once else [b"with two"]), b"during"]
    names, _ = await cluster.brokers[controller].store.children("/isr_change_notification")
    assert names == []


@pytest.mark.parametrize("brokers", [3, 5])
@in_world(delay_s=0.001)
async def test_controller_without_peers_resigns(world: MemoryWorld, brokers: int) -> None:
    """Otherwise its own partitions could never get another leader."""
    async with Cluster.running(world, brokers, **SETTINGS, **{"min.insync.replicas": "2"}) as cluster:
        controller = cluster.controller
        # Create topics until the controller leads two.
        led: list[str] = []
        for topic in map("t{}".format, count()):
            await cluster.create_topic(topic)
            led += [topic] * (await cluster.leader(topic) == controller)
            if len(led) == 2:
                break
        await cluster.produce(led[0], b"before")
        for other in {*cluster.brokers} - {controller}:
            cluster.block_link(controller, other)
        # Writes resume with another leader and another controller.
        with trio.fail_after(MAX_OUTAGE_S + 9):
            await cluster.produce(led[0], b"during")
        await cluster.wait_until(
            lambda: len({each.metadata.image.controller_id for each in cluster.brokers.values()}) == 1
        )
        after = cluster.controller
        assert after != controller
        # The new controller stays after the network heals.
        cluster.heal()
        await cluster.wait_until(lambda: len(cluster.isr(led[0])) == 3)
        assert await cluster.consume(led[0]) == [b"before", b"during"]
        assert cluster.controller == after, "the controller changed twice"


@pytest.mark.parametrize("brokers", [2, 3])
@in_world(delay_s=0.001)
async def test_fully_partitioned_cluster_does_not_keep_changing_controllers(
    world: MemoryWorld, brokers: int
) -> None:
    async with Cluster.running(world, brokers) as cluster:
        for one in cluster.brokers:
            for other in range(one):
                cluster.block_link(one, other)
        epochs = [cluster.brokers[0].metadata.image.controller_epoch]
        for _ in range(300):
            await trio.sleep(1)
            epochs.append(cluster.brokers[0].metadata.image.controller_epoch)
        assert epochs[-1] - epochs[0] <= {2: 0, 3: 300 / 60 * 3}[brokers]
        # The controller works after the network heals.
        cluster.heal()
        await cluster.create_topic("t", replicas=brokers)
        await cluster.produce("t", b"after")


@pytest.mark.parametrize("phase_s", [1, 6, 11])
@on_cluster(delay_s=0.001)
async def test_writes_wait_only_for_the_lag_time_and_one_failed_request(
    cluster: Cluster, phase_s: int
) -> None:
    """The wait does not depend on when the periodic check of the ISRs is due."""
    topic, leader, controller, _ = await led_by_another(cluster)
    await trio.sleep(phase_s)
    await cluster.produce(topic, b"last")
    cluster.block_link(leader, controller)
    with trio.fail_after(36):
        await cluster.produce(topic, b"during")
