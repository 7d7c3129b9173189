"""Acknowledged records survive a power cut of the whole cluster if flush.messages is 1."""

from __future__ import annotations

import pytest
import trio

from pykbroker.server.partitions.log_flusher import LogFlusher
from tests.support.seeds import seeded_random
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic

SETTINGS = UNLIMITED_RETENTION | {"log.flush.interval.messages": "1"}


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(6))
@on_cluster(SETTINGS, delay_s=0.001)
async def test_acknowledged_records_survive_a_power_cut_of_all_brokers(cluster: Cluster, seed: int) -> None:
    rng = seeded_random(seed)
    await cluster.create_topic("t")
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce("t", value)
    # All brokers lose power, and restart in random order.
    order = rng.sample(sorted(cluster.brokers), 3)
    for each in order:
        cluster.kill(each, rng)
    for each in order:
        await cluster.start(each)
    assert await cluster.consume("t") == values


@on_cluster(SETTINGS | {"default.replication.factor": "1"}, brokers=1)
async def test_only_replica_reports_no_lower_end_before_its_first_flush(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", b"a", b"b")
    cluster.kill(0)
    disk_is_ready, run_job = trio.Event(), LogFlusher._run_in_task

    async def slow_flush(*arguments: object) -> None:
        await disk_is_ready.wait()
        await run_job(*arguments)

    async def ends() -> list[tuple[int, int]]:
        """Return the error code and the end offset of ListOffsets and of Fetch."""
        latest = ListOffsetsTopic(
            name="t", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)]
        )
        (listed,) = (
            (await cluster.request(0, "ListOffsets", replica_id=-1, topics=[latest])).topics[0].partitions
        )
        first = FetchTopic(topic="t", partitions=[FetchPartition(partition=0, partition_max_bytes=1000)])
        (fetched,) = (await cluster.request(0, "Fetch", 11, topics=[first])).responses[0].partitions
        return [(listed.error_code, listed.offset), (fetched.error_code, fetched.high_watermark)]

    monkeypatch.setattr(LogFlusher, "_run_in_task", slow_flush)
    await cluster.start(0)
    await cluster.leader("t")
    assert await ends() == [(ErrorCode.OFFSET_NOT_AVAILABLE, -1), (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]

    async def finish_flush_later() -> None:
        await trio.sleep(1)
        disk_is_ready.set()

    async with trio.open_nursery() as nursery:  # A fetch that may wait gets the records instead of the error.
        nursery.start_soon(finish_flush_later)
        topics = [FetchTopic(topic="t", partitions=[FetchPartition(partition=0, partition_max_bytes=1000)])]
        with trio.fail_after(5):
            response = await cluster.request(0, "Fetch", 11, max_wait_ms=30_000, min_bytes=1, topics=topics)
        assert response.responses[0].partitions[0].records
    assert await ends() == [(0, 2), (0, 2)]
