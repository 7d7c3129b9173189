"""DeleteRecords completes when all replicas have advanced their log start offset."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic


async def delete_before(cluster: Cluster, offset: int, timeout_ms: int) -> Any:
    topic = DeleteRecordsTopic(
        name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=offset)]
    )
    response = await cluster.request(
        await cluster.leader("t"), "DeleteRecords", topics=[topic], timeout_ms=timeout_ms
    )
    return response.topics[0].partitions[0]


@on_cluster(delay_s=0.001)
async def test_delete_records_waits_for_all_replicas(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one", b"two")
    await cluster.produce("t", b"three")
    row = await delete_before(cluster, 2, 10_000)
    assert (row.error_code, row.low_watermark) == (0, 2)
    assert {each.replicas.partition("t", 0).log_start_offset for each in cluster.brokers.values()} == {2}
    # Without its followers, the leader times out.
    leader = await cluster.leader("t")
    for other in range(3):
        if other != leader:
            cluster.block_link(leader, other)
    row = await delete_before(cluster, 3, 1_000)
    assert row.error_code == ErrorCode.REQUEST_TIMED_OUT


@on_cluster(delay_s=0.001)
async def test_delete_records_wakes_waiting_follower_fetches(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one", b"two")
    await trio.sleep(20)
    started_at = trio.current_time()
    assert (await delete_before(cluster, 1, 10_000)).low_watermark == 1
    assert trio.current_time() - started_at < 0.1


@pytest.mark.parametrize("offset", [1, 3])
@on_cluster(UNLIMITED_RETENTION)
async def test_empty_replica_copies_a_partly_deleted_batch(cluster: Cluster, offset: int) -> None:
    """The batch cannot be split, so the replica stores all of it and adopts the leader's log start offset."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"0", b"1")
    await cluster.produce("t", b"2", b"3", b"4")
    assert (await delete_before(cluster, offset, 10_000)).error_code == 0
    # A follower loses its disk and replicates the log again.
    new = (await cluster.leader("t") + 1) % 3
    cluster.kill(new, disk=MemoryDisk())
    await cluster.wait_until(lambda: new not in cluster.isr("t"))
    await cluster.start(new)
    await cluster.wait_until_in_sync("t")
    log = cluster.brokers[new].replicas.partition("t", 0).log
    assert (log.log_start_offset, log.log_end_offset) == (offset, 5)
    # It has all remaining records.
    for other in {0, 1, 2} - {new}:
        await cluster.stop(other)
    assert await cluster.consume("t", offset) == [str(number).encode() for number in range(offset, 5)]


async def create_with_two_replicas(cluster: Cluster) -> tuple[int, int]:
    """Create "t" with two records, and return its leader and its follower. Neither is the controller."""
    await cluster.create_topic("t", replicas=2, settings={"min.insync.replicas": "1"})
    await cluster.reassign("t", *cluster.others(cluster.controller))
    await cluster.wait_until(lambda: cluster.isr("t") == {*cluster.others(cluster.controller)})
    await cluster.produce("t", b"one", b"two")
    leader = await cluster.leader("t")
    (follower,) = cluster.isr("t") - {leader}
    return leader, follower


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_delete_records_completes_when_a_stopped_replica_is_released(cluster: Cluster) -> None:
    _, follower = await create_with_two_replicas(cluster)
    await cluster.stop(follower)
    await trio.sleep(5)
    row = await delete_before(cluster, 1, 10_000)
    assert (row.error_code, row.low_watermark) == (0, 1)


@on_cluster(UNLIMITED_RETENTION | {"replica.lag.time.max.ms": "2000"}, delay_s=0.001)
async def test_delete_records_completes_when_a_replica_outside_the_isr_dies(cluster: Cluster) -> None:
    leader, follower = await create_with_two_replicas(cluster)
    cluster.block_link(leader, follower)
    await cluster.produce("t", b"three")

    async def kill_follower() -> None:
        await trio.sleep(1)
        cluster.kill(follower)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(kill_follower)
        row = await delete_before(cluster, 1, 20_000)
    assert (row.error_code, row.low_watermark) == (0, 1)


@pytest.mark.parametrize("is_recreated", [False, True])
@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_wait_for_a_flush_does_not_delete_newer_records(cluster, is_recreated):
    for topic in "tu":
        await cluster.create_topic(topic, replicas=1)
        await cluster.produce(topic, b"old")
    replicas = cluster.brokers[0].replicas
    everything = [DeleteRecordsPartition(partition_index=0, offset=-1)]
    topics = [DeleteRecordsTopic(name=topic, partitions=everything) for topic in "tu"]

    async with trio.open_nursery() as nursery:
        with replicas.flusher.paused(replicas.partition("u", 0)):
            await cluster.send_batch(0, "u", batch_of(b"late"), acks=1)
            nursery.start_soon(partial(cluster.request, 0, "DeleteRecords", timeout_ms=30_000, topics=topics))
            await trio.sleep(1)
            if is_recreated:
                await cluster.delete_topic("t")
                await trio.sleep(1)
                await cluster.create_topic("t", replicas=1)
            offset = await cluster.produce("t", b"new")
    assert replicas.partition("t", 0).log_start_offset == offset


@pytest.mark.parametrize(("offset", "error"), [(-1, ErrorCode.NONE), (1, ErrorCode.OFFSET_OUT_OF_RANGE)])
@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_wait_for_a_flush_does_not_change_the_result_of_an_unused_partition(cluster, offset, error):
    for topic in "tu":
        await cluster.create_topic(topic, replicas=1)
    await cluster.produce("u", b"old")
    replicas = cluster.brokers[0].replicas
    topics = [
        DeleteRecordsTopic(name=name, partitions=[DeleteRecordsPartition(partition_index=0, offset=before)])
        for name, before in (("t", offset), ("u", -1))
    ]

    async def write_during_the_wait(task_status):
        with replicas.flusher.paused(replicas.partition("u", 0)):
            await cluster.send_batch(0, "u", batch_of(b"late"), acks=1)
            task_status.started()
            await trio.sleep(1)
            await cluster.produce("t", b"new")

    async with trio.open_nursery() as nursery:
        await nursery.start(write_during_the_wait)
        response = await cluster.request(0, "DeleteRecords", timeout_ms=30_000, topics=topics)
    assert [topic.partitions[0].error_code for topic in response.topics] == [error, 0]
    assert replicas.partition("t", 0).log_start_offset == 0
