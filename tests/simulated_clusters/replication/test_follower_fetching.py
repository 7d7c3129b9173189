"""Consumers that read from a replica in their own rack (KIP-392)."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest
import trio

from pykbroker.core.replication.nearest_replica import RACK_AWARE
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic

SETTINGS = {"replica.selector.class": RACK_AWARE, "broker.rack": "rack{id}"}


async def fetch(cluster: Cluster, broker_id: int, offset: int, version: int = 11, **fields: Any) -> Any:
    """Fetch t-0 from this broker, and return the partition's response."""
    requested = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
    topics = [FetchTopic(topic="t", partitions=[requested])]
    response = await cluster.request(
        broker_id, "Fetch", version, topics=topics, max_bytes=1 << 20, **({"max_wait_ms": 0} | fields)
    )
    return response.responses[0].partitions[0]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_consumer_is_redirected_to_the_replica_in_its_rack(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    follower = (leader + 1) % 3
    # The leader redirects a consumer in a follower's rack.
    row = await fetch(cluster, leader, 0, rack_id=f"rack{follower}")
    assert (row.preferred_read_replica, bytes(row.records or b"")) == (follower, b"")
    # It serves all other consumers itself.
    for rack in ("", f"rack{leader}", "elsewhere"):
        row = await fetch(cluster, leader, 0, rack_id=rack)
        assert row.preferred_read_replica == -1
        assert row.records, "the leader must return the records"
    # The follower serves the consumer in its rack.
    await cluster.wait_until(lambda: cluster.brokers[follower].replicas.partition("t", 0).high_watermark == 1)
    row = await fetch(cluster, follower, 0, rack_id=f"rack{follower}")
    assert row.records
    assert row.preferred_read_replica == -1


@on_cluster(SETTINGS, delay_s=0.001)
async def test_fetch_waiting_on_a_follower_completes_promptly(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    follower = (await cluster.leader("t") + 1) % 3
    rows: list[Any] = []

    async def wait() -> None:
        rows.append(await fetch(cluster, follower, 0, max_wait_ms=30_000, min_bytes=1))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        await trio.sleep(5)
        started_at = trio.current_time()
        await cluster.produce("t", b"one")
    assert trio.current_time() - started_at < 0.1
    assert rows[0].records


@on_cluster()
async def test_follower_returns_offset_not_available_beyond_its_log_end(cluster: Cluster) -> None:
    """The consumer then retries on the leader instead of resetting its offset."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    follower = (leader + 1) % 3
    assert (await fetch(cluster, follower, 7)).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    assert (await fetch(cluster, leader, 7)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    old = await fetch(cluster, follower, 0, version=10)
    assert old.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER, (
        "before KIP-392, only the leader serves consumers"
    )


@pytest.mark.parametrize("event", ["reassignment", "restart"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_idle_session_is_redirected_once_its_rack_has_an_in_sync_replica(
    cluster: Cluster, event: str
) -> None:
    await cluster.create_topic("t", 1, 2 if event == "reassignment" else 3)
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    replicas = cluster.partition("t").replicas
    if event == "reassignment":
        (nearest,) = {0, 1, 2} - set(replicas)
    else:
        nearest = (leader + 1) % 3
        await cluster.stop(nearest)
        await cluster.wait_until(lambda: nearest not in cluster.brokers[leader].metadata.image.brokers)
    send = partial(cluster.request, leader, "Fetch", 11, rack_id=f"rack{nearest}")
    requested = FetchPartition(partition=0, fetch_offset=1, partition_max_bytes=1000)
    opened = await send(session_epoch=0, topics=[FetchTopic(topic="t", partitions=[requested])])
    session_id = opened.session_id
    assert not (await send(session_id=session_id, session_epoch=1)).responses
    assert not cluster.brokers[leader].fetches.sessions._sessions[session_id].active

    if event == "reassignment":
        await cluster.reassign("t", *replicas, nearest)
    else:
        await cluster.start(nearest)
    await cluster.wait_until(lambda: nearest in cluster.isr("t"))
    await trio.sleep(10)
    (topic,) = (await send(session_id=session_id, session_epoch=2)).responses
    assert topic.partitions[0].preferred_read_replica == nearest
