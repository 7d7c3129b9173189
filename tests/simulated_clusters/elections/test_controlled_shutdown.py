"""Controlled shutdown: the controller's response, and its effect on producers and leadership."""

from __future__ import annotations

from unittest.mock import AsyncMock

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.admin import create_topic_on, create_topic_where
from tests.support.world.client import new_topic
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world, on_cluster
from wire.errors import ErrorCode


@in_world(delay_s=0.001)
async def test_follower_shutdown_does_not_delay_writes(world: MemoryWorld) -> None:
    latencies: list[float] = []

    async def write(cluster: Cluster) -> None:
        while True:
            started_at = trio.current_time()
            await cluster.produce("t", b"v")
            latencies.append(trio.current_time() - started_at)
            await trio.sleep(0.01)

    async with Cluster.running(world, 2) as cluster, trio.open_nursery() as nursery:
        await cluster.create_topic("t", replicas=2)
        nursery.start_soon(write, cluster)
        for _ in range(4):
            await cluster.wait_until(lambda: cluster.isr("t") == {0, 1})
            follower = 1 - await cluster.leader("t")
            await cluster.stop(follower)
            await trio.sleep(0.2)
            await cluster.start(follower)
        nursery.cancel_scope.cancel()
    assert max(latencies) < 1


@on_cluster()
async def test_controlled_shutdown_lists_only_remaining_partitions_with_other_replicas(
    cluster: Cluster,
) -> None:
    """A Kafka broker retries for 15 s while partitions remain, and a single replica can never be moved."""
    controller = cluster.controller
    stopping, other = cluster.others(controller)
    # One topic has a single replica, and the other topic's second replica is dead.
    await create_topic_on(cluster, "alone", stopping)
    await create_topic_on(cluster, "shared", stopping, other)
    cluster.kill(other)
    await cluster.wait_until(lambda: cluster.isr("shared") == {stopping}, 30)
    # Request the shutdown with an older, the current and a newer broker epoch.
    registered = cluster.brokers[stopping].registration.current
    assert registered is not None
    results: dict[int, tuple[ErrorCode, list[str]]] = {}
    for epoch in (-1, 0, 1):  # A newer epoch means that the controller has not seen the new registration yet.
        response = await cluster.request(
            controller,
            "ControlledShutdown",
            3,
            broker_id=stopping,
            broker_epoch=registered.epoch + epoch,
        )
        remaining = [each.topic_name for each in response.remaining_partitions]
        results[epoch] = ErrorCode(response.error_code), remaining
    assert results == {
        -1: (ErrorCode.STALE_BROKER_EPOCH, []),
        0: (ErrorCode.NONE, ["shared"]),
        1: (ErrorCode.NONE, ["shared"]),
    }


@on_cluster(settings={"controlled.shutdown.enable": "false"})
async def test_disabled_controlled_shutdown_moves_leadership_only_after_the_stop(cluster: Cluster) -> None:
    stopping, other = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", stopping, other)
    replication = cluster.brokers[stopping].replication
    assert replication is not None
    await replication.controlled_shutdown()
    assert cluster.partition("t", known_by=cluster.controller).leader == stopping
    await cluster.stop(stopping)
    await cluster.wait_until(lambda: cluster.partition("t").leader == other)


@on_cluster(delay_s=0.02)
async def test_election_does_not_wait_for_a_backlog_of_topic_creations(cluster: Cluster) -> None:
    topic = await create_topic_where(cluster, lambda state: state.leader != cluster.controller)
    leader, configs = cluster.partition(topic).leader, cluster.brokers[cluster.controller].controller.configs
    # Each request reads the settings of three brokers under the lock.
    configs._read = AsyncMock(wraps=configs._read)

    async def create(number: int) -> None:
        await cluster.request_controller(
            "CreateTopics", topics=[new_topic(f"new-{number}", 1, 9)], timeout_ms=60_000
        )

    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(create, number)
        await cluster.wait_until(lambda: configs._read.call_count > 0)
        nursery.start_soon(cluster.stop, leader)
        await cluster.wait_until(lambda: cluster.partition(topic).leader != leader)
        assert configs._read.call_count < 3 * 50
