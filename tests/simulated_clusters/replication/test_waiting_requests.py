"""Events other than appends and fetches that end the wait of a Produce or a Fetch request."""

from __future__ import annotations

import trio

from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.fetch import FetchPartition, FetchTopic


@on_cluster(UNLIMITED_RETENTION | {"replica.lag.time.max.ms": "2000"}, delay_s=0.001)
async def test_produce_completes_when_a_follower_outside_the_isr_stays_silent(cluster: Cluster) -> None:
    await cluster.create_topic("t", settings={"min.insync.replicas": "1"})
    leader = await cluster.move_leader_off_controller("t")
    (follower,) = set(cluster.others(leader)) - {cluster.controller}
    await cluster.reassign("t", leader, follower)
    await cluster.wait_until(lambda: cluster.isr("t") == {leader, follower})
    cluster.block_link(leader, follower)
    await cluster.produce("t", b"one")
    # One fetch arrives. The follower keeps up, but the controller rejects its broker epoch.
    partition = cluster.brokers[leader].replicas.partition("t", 0)
    record_follower_fetch(partition, follower, offset=1, log_start_offset=0, broker_epoch=1)
    row = await cluster.send_batch(leader, "t", batch_of(b"two"), timeout_ms=20_000)
    assert row.error_code == ErrorCode.NONE


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_waiting_produce_flushes_when_flush_messages_is_set(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    leader = await cluster.leader("t")
    await cluster.produce("t", b"one")
    follower = cluster.others(leader)[0]
    cluster.pause(follower)

    async def require_flushes() -> None:
        await trio.sleep(1)
        cluster.brokers[leader].replicas.settings.configure("t", {"flush.messages": "1"})
        cluster.resume(follower)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(require_flushes)
        with trio.fail_after(10):
            row = await cluster.send_batch(leader, "t", batch_of(b"two"), timeout_ms=20_000)
    assert row.error_code == ErrorCode.NONE


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_fetch_from_a_follower_fails_when_its_offset_is_deleted(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one", b"two")
    leader = await cluster.leader("t")
    await trio.sleep(10)

    async def delete() -> None:
        await trio.sleep(1)
        topic = DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=2)])
        await cluster.request(leader, "DeleteRecords", topics=[topic], timeout_ms=10_000)

    partition = FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
    limits = {"min_bytes": 1 << 20, "max_bytes": 1 << 20, "max_wait_ms": 60_000}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(delete)
        with trio.fail_after(30):
            topics = [FetchTopic(topic="t", partitions=[partition])]
            response = await cluster.request(cluster.others(leader)[0], "Fetch", 11, topics=topics, **limits)
    assert response.responses[0].partitions[0].error_code == ErrorCode.OFFSET_OUT_OF_RANGE
