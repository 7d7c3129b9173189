"""A removed replica is deleted even without a StopReplica request, but never because of stale metadata."""

from __future__ import annotations

import pytest
import trio

from pykbroker.api.handlers import update_metadata as handler
from pykbroker.server.peers.control_requests import update_metadata
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster


def has_log(cluster: Cluster, broker_id: int, topic: str) -> bool:
    disk = cluster.host(broker_id).disk
    return any(name == f"{topic}-0" for name, _ in disk.listdir("/data/log"))


@pytest.mark.parametrize("next_controller", ["the former replica", "another broker"])
@on_cluster(brokers=4, delay_s=0.001)
async def test_next_controller_deletes_the_removed_replica(cluster: Cluster, next_controller: str) -> None:
    controller = cluster.controller
    former, *others = cluster.others(controller)
    await cluster.create_topic("t", replicas=2)
    # The replica to be removed is a follower, and the controller cannot reach it.
    await cluster.reassign("t", others[0])
    await cluster.wait_until(lambda: cluster.isr("t") == {others[0]})
    await cluster.reassign("t", others[0], former)
    await cluster.wait_until(lambda: cluster.isr("t") == {former, others[0]})
    await cluster.produce("t", b"before")
    cluster.block_link(controller, former)
    # Only the other brokers learn of the reassignment.
    await cluster.reassign("t", *others)
    await cluster.wait_until(lambda: set(cluster.partition("t", known_by=others[0]).replicas) == {*others})
    assert has_log(cluster, former, "t")
    # Replace the controller.
    if next_controller == "the former replica":
        for other in others:  # These brokers notice the election later.
            cluster.block_link("zk", other)
    cluster.kill(controller)
    await cluster.wait_until(
        lambda: cluster.brokers[former].metadata.image.controller_id not in (controller, -1)
    )
    cluster.heal()
    await cluster.wait_until(lambda: not has_log(cluster, former, "t"), 90)
    assert await cluster.consume("t") == [b"before"]


@on_cluster(delay_s=0.001)
async def test_replica_of_a_cancelled_reassignment_is_deleted_on_a_broker_that_was_starting(
    cluster: Cluster,
) -> None:
    controller = cluster.controller
    other, starting = cluster.others(controller)
    await cluster.create_topic("t", replicas=2)
    await cluster.reassign("t", controller, other)
    await cluster.wait_until(lambda: cluster.isr("t") == {controller, other})
    await cluster.produce("t", b"before")
    await cluster.stop(starting)
    await cluster.wait_until(lambda: starting not in cluster.brokers[controller].metadata.image.brokers)
    for each in controller, other:
        cluster.block_link(each, starting)
    # The controller retries its first requests, and the broker loads a later state from the metadata store.
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.start, starting)
        while starting not in cluster.brokers[controller].metadata.image.brokers:  # noqa: ASYNC110
            await trio.sleep(0.0005)
        cluster.pause(starting)
        state_machine = cluster.brokers[controller].controller.state_machine
        await state_machine.reassign({("t", 0): (controller, other, starting)})
        cluster.resume(starting)
        await cluster.wait_until(lambda: has_log(cluster, starting, "t"))
        await state_machine.reassign({("t", 0): None})
        cluster.heal()
    await cluster.wait_until(lambda: not has_log(cluster, starting, "t"))
    assert await cluster.consume("t") == [b"before"]


async def send_removal(cluster: Cluster, broker_id: int, leader_epoch: int) -> None:
    """Send a broker an UpdateMetadata request in which only the others have a replica of "t"."""
    old = cluster.brokers[cluster.controller].metadata.image
    topic, others = old.topics["t"], tuple(cluster.others(broker_id))
    state = topic.partitions[0]._replace(
        leader=others[0], replicas=others, isr=others, leader_epoch=leader_epoch
    )
    header = {
        "controller_id": old.controller_id,
        "controller_epoch": old.controller_epoch,
        "broker_epoch": old.brokers[broker_id].epoch,
    }
    request = update_metadata(header, old, old.with_topics([topic._replace(partitions=(state,))]))
    response = await cluster.request(broker_id, "UpdateMetadata", **header, topic_states=request.topic_states)
    assert response.error_code == 0


@pytest.mark.parametrize("epochs_ahead", [-1, 0, 1])
@on_cluster(delay_s=0.001)
async def test_replica_that_the_store_assigns_here_is_kept(cluster: Cluster, epochs_ahead: int) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"before")
    broker_id = cluster.others(cluster.controller)[0]
    await send_removal(cluster, broker_id, cluster.partition("t").leader_epoch + epochs_ahead)
    assert cluster.brokers[broker_id].replicas.partition("t", 0).log_end_offset == 1


@on_cluster(delay_s=0.001)
async def test_replica_that_is_assigned_again_while_the_store_is_read_is_kept(
    cluster: Cluster, monkeypatch
) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"before")
    broker_id = cluster.others(cluster.controller)[0]
    replica = cluster.brokers[broker_id].replicas.partition("t", 0)

    async def agree_and_assign_again(_ctx, _to_delete):
        replica.leader_epoch += 2
        return set()

    monkeypatch.setattr(handler, "logs_to_keep", agree_and_assign_again)
    epoch = replica.leader_epoch
    await send_removal(cluster, broker_id, epoch + 1)
    assert replica.leader_epoch == epoch + 2
    assert has_log(cluster, broker_id, "t")
