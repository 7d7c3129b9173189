"""A request waits for a log that turns out at its first use to need recovery."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
import trio

from pykbroker.server.upkeep.log_recovery import LogRecovery
from tests.support.world.broker import broker_client
from tests.support.world.client import batch_of, consume, create_topic, fetch, produce, send_batch, topic_data
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.describe_producers import TopicRequest
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.offset_for_leader_epoch import OffsetForLeaderPartition, OffsetForLeaderTopic
from wire.records.record import Record, build_batch

RECOVERY_S = 1


@asynccontextmanager
async def restarted_without_indexes(world, monkeypatch, recovery_s=RECOVERY_S):
    """Yield a client of a broker on which t-0 has one record, and takes `recovery_s` to recover. t-1 is intact."""
    host = world.host("a")
    async with broker_client(host, UNLIMITED_RETENTION) as client:
        await create_topic(client, "t", 2)
        await produce(client, "t", b"old")
        await send_batch(client, "t", batch_of(b"other"), 1)
    for path in host.disk.contents():
        if "/t-0/" in path and path.endswith("index"):
            host.disk.unlink(path)
    work = LogRecovery._work

    async def work_slowly(self):
        await trio.sleep(recovery_s)
        await work(self)

    monkeypatch.setattr(LogRecovery, "_work", work_slowly)
    async with broker_client(host, UNLIMITED_RETENTION) as client:
        yield client


async def write(client):
    return await send_batch(client, "t", batch_of(b"new"))


async def write_after_another_partition(client):
    """The first request makes the connection's cache take the second."""
    await send_batch(client, "t", batch_of(b"new"), 1)
    return await write(client)


async def read(client):
    return await fetch(client, "t", max_wait_ms=10_000)


async def list_offsets(client):
    topics = [ListOffsetsTopic(name="t", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)])]
    return (await client.request("ListOffsets", 5, replica_id=-1, topics=topics)).topics[0].partitions[0]


async def find_epoch_end(client):
    topics = [
        OffsetForLeaderTopic(topic="t", partitions=[OffsetForLeaderPartition(partition=0, leader_epoch=0)])
    ]
    return (
        (await client.request("OffsetForLeaderEpoch", replica_id=-1, topics=topics)).topics[0].partitions[0]
    )


async def describe_producers(client):
    topics = [TopicRequest(name="t", partition_indexes=[0])]
    return (await client.request("DescribeProducers", topics=topics)).topics[0].partitions[0]


async def delete_records(client):
    topics = [DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=1)])]
    return (await client.request("DeleteRecords", topics=topics, timeout_ms=30_000)).topics[0].partitions[0]


@pytest.mark.parametrize(
    "send",
    [
        write,
        write_after_another_partition,
        read,
        list_offsets,
        find_epoch_end,
        describe_producers,
        delete_records,
    ],
)
@in_world(within_s=100)
async def test_first_request_waits_for_the_recovery(world, monkeypatch, send):
    async with restarted_without_indexes(world, monkeypatch) as client:
        began = trio.current_time()
        assert (await send(client)).error_code == ErrorCode.NONE
        assert RECOVERY_S <= trio.current_time() - began < RECOVERY_S + 1


@in_world(within_s=100)
async def test_long_recovery_delays_producers_and_consumers_only_once_and_briefly(world, monkeypatch):
    """Otherwise the producer would time out, and write the records of the other partitions again."""
    async with restarted_without_indexes(world, monkeypatch, recovery_s=60) as client:
        began = trio.current_time()
        data = [topic_data("t", batch_of(b"new"), index) for index in (0, 1)]
        for _ in range(10):
            response = await client.request("Produce", 9, acks=1, timeout_ms=30_000, topic_data=data)
            recovering, intact = (topic.partition_responses[0] for topic in response.responses)
            assert recovering.error_code == ErrorCode.KAFKA_STORAGE_ERROR
            assert recovering.error_message == "the log of t-0 is being recovered"
            assert intact.error_code == ErrorCode.NONE
        for send in (read, list_offsets, find_epoch_end):
            assert (await send(client)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
        assert 2 <= trio.current_time() - began < 3


@in_world(within_s=100)
async def test_admin_requests_wait_for_any_recovery_for_half_of_their_timeout(world, monkeypatch):
    async with restarted_without_indexes(world, monkeypatch, recovery_s=20) as client:
        began = trio.current_time()
        assert (await delete_records(client)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
        assert 15 <= trio.current_time() - began < 16
        assert (await describe_producers(client)).error_code == ErrorCode.NONE
        assert await consume(client, "t") == [b"old"]


@in_world(within_s=100)
async def test_recovery_counts_towards_the_wait_time_of_a_fetch(world, monkeypatch):
    async with restarted_without_indexes(world, monkeypatch) as client:
        began = trio.current_time()
        assert (await fetch(client, "t", 1, max_wait_ms=8000)).error_code == ErrorCode.NONE
        assert trio.current_time() - began == pytest.approx(8, abs=0.1)


@in_world(within_s=100)
async def test_idempotent_batch_does_not_overtake_one_that_was_rejected_during_the_recovery(
    world, monkeypatch
):
    async def send(sequence):
        records = [Record(0, 0, None, b"%d" % sequence)]
        batch = build_batch(records, producer_id=7, producer_epoch=0, base_sequence=sequence)
        return (await send_batch(client, "t", batch)).error_code

    async with restarted_without_indexes(world, monkeypatch, recovery_s=3) as client:
        assert await send(0) == ErrorCode.KAFKA_STORAGE_ERROR
        assert (await describe_producers(client)).error_code == ErrorCode.NONE  # The recovery has ended.
        assert await send(1) == ErrorCode.KAFKA_STORAGE_ERROR
        assert [await send(0), await send(1)] == [ErrorCode.NONE] * 2
        assert await consume(client, "t") == [b"old", b"0", b"1"]
