"""Clients are unaffected when all brokers lose the metadata store for longer than the session timeout."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from pykbroker.testing.simulated.client import Client
from tests.support.world.client import batch_of, send_batch
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from zk.data import KeeperState

PAUSE_S = 0.1  # The time between two requests of a client.


async def write(cluster: Cluster, broker_id: int, index: int, acks: int) -> ErrorCode:
    async with await cluster.connect(broker_id) as client:
        return await write_with(client, index, acks)


async def write_with(client: Client, index: int, acks: int) -> ErrorCode:
    partition = await send_batch(client, "t", batch_of(b"v"), index, acks=acks, timeout_ms=10_000)
    return ErrorCode(partition.error_code)


@asynccontextmanager
async def observe_clients(cluster: Cluster, partitions: int) -> AsyncIterator[set[Any]]:
    """Produce and request metadata continuously, and collect every error and every change of brokers or leaders."""
    anomalies: set[Any] = set()
    state = cluster.brokers[0].metadata.image.topics["t"].partitions

    async def writer(index: int, acks: int) -> None:
        async with await cluster.connect(state[index].leader) as client:
            while True:
                code = await write_with(client, index, acks)
                if code:
                    anomalies.add((code, index, acks))
                await trio.sleep(PAUSE_S)

    async def poll_metadata(broker_id: int) -> None:
        async with await cluster.connect(broker_id) as client:
            while True:
                response = await client.request("Metadata", topics=None)
                broker_ids = {each.node_id for each in response.brokers}
                if broker_ids != {*cluster.brokers}:
                    anomalies.add(("brokers", broker_id, tuple(broker_ids)))
                for each in response.topics[0].partitions:
                    original = state[each.partition_index]
                    if (each.leader_id, each.leader_epoch) != (original.leader, original.leader_epoch):
                        anomalies.add(
                            ("leader", broker_id, each.partition_index, each.leader_id, each.leader_epoch)
                        )
                await trio.sleep(PAUSE_S)

    async with trio.open_nursery() as nursery:
        for index in range(partitions):
            for acks in (1, -1):
                nursery.start_soon(writer, index, acks)
        for broker_id in cluster.brokers:
            nursery.start_soon(poll_metadata, broker_id)
        yield anomalies
        nursery.cancel_scope.cancel()


@pytest.mark.slower
@on_cluster(delay_s=0.001)
async def test_clients_are_unaffected_when_all_sessions_expire(cluster: Cluster) -> None:
    await cluster.create_topic("t", 3)
    await cluster.wait_until(lambda: len({str(each) for each in cluster.describe("t").values()}) == 1)
    # All sessions expire twice while the clients are active.
    async with observe_clients(cluster, 3) as anomalies:
        for _ in range(2):
            sessions = {each.store.session_id for each in cluster.brokers.values()}
            cluster.isolate_store()
            await trio.sleep(12)
            cluster.heal()
            await trio.sleep(12)
            assert sessions.isdisjoint({each.store.session_id for each in cluster.brokers.values()})
            assert not anomalies


@on_cluster(delay_s=0.001)
async def test_broker_that_died_during_a_store_outage_is_replaced(cluster: Cluster) -> None:
    await cluster.create_topic("t", 3)
    cluster.isolate_store()
    await trio.sleep(12)
    cluster.kill(1)
    # The other brokers take over its partitions.
    cluster.heal()
    await cluster.wait_until(
        lambda: all(1 not in each.metadata.image.brokers for each in cluster.brokers.values()), 15
    )
    for index in range(3):
        assert await write(cluster, await cluster.leader("t", index), index, -1) == ErrorCode.NONE


@on_cluster(delay_s=0.001)
async def test_leaders_accept_writes_after_a_follower_was_suspended_during_an_outage(
    cluster: Cluster,
) -> None:
    await cluster.create_topic("t", 3)
    cluster.isolate_store()
    await trio.sleep(12)
    cluster.pause(1)
    await trio.sleep(8)
    cluster.resume(1)
    await trio.sleep(3)
    for index, each in enumerate(cluster.brokers[0].metadata.image.topics["t"].partitions):
        assert await write(cluster, each.leader, index, -1) == ErrorCode.NONE


@on_cluster(brokers=1)
async def test_broker_shuts_down_while_it_waits_for_a_new_session(cluster: Cluster) -> None:

    def expired(state: KeeperState) -> None:
        if state is KeeperState.EXPIRED:  # Prevent a new session.
            cluster.isolate_store()

    # The session expires, and the broker cannot get another.
    cluster.brokers[0].store.listen(expired)
    cluster.isolate_store()
    await trio.sleep(20)
    cluster.heal()
    await trio.sleep(5)
    with trio.fail_after(30):
        await cluster.stop(0)
