"""A single broker commits records only when they are flushed, and shares each flush among the writes that wait."""

from __future__ import annotations

import errno
import gc
import tracemalloc
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from unittest.mock import Mock

import pytest
import trio

from pykbroker.api.producing.produce_pipeline import MAX_RESPONSES_AT_ONCE
from pykbroker.config.topic_settings import NEVER
from pykbroker.server.net import pipelining
from pykbroker.server.net.connection import Connection
from pykbroker.testing.simulated.disk import MemoryFile, failure
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.handlers.quota_requests import quota_entry
from tests.support.seeds import SEED
from tests.support.world.broker import create_broker
from tests.support.world.client import batch_of, connect, consume, fetch, new_topic, send_batch, topic_data
from wire.errors import ErrorCode
from wire.framing import FrameReader
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnTopic
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.describe_configs import DescribeConfigsResource
from wire.messages.join_group import JoinGroupRequestProtocol
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch

FLUSH_S = 0.5
PARTITIONS = 20


class SlowDiskBroker:
    """A broker with the topic "t", whose disk takes `flush_s` for each job."""

    def __init__(self, settings):
        self.settings = {"log.retention.ms": "-1", "transaction.state.log.num.partitions": "1", **settings}
        self.flush_s = 0.0
        self.world = MemoryWorld(SEED, work_s=lambda _host: self.flush_s)
        self.host = self.world.host("b0")

    @asynccontextmanager
    async def running(self):
        """Run the broker, and end with a power cut."""
        self.flush_s = 0.0
        self.broker = create_broker(self.host, self.settings)
        ready = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.broker.run, ready.set)
            await ready.wait()
            self.client = await self.connect()
            await self.client.request("CreateTopics", topics=[new_topic("t", PARTITIONS)])
            await trio.sleep(1)
            self.flush_s = FLUSH_S
            yield self
            self.host.crash()
            nursery.cancel_scope.cancel()

    async def connect(self):
        return await connect(self.world, "b0")

    @property
    def partition(self):
        return self.broker.replicas.partition("t", 0)

    @property
    def connection(self):
        (connection,) = self.broker.ports.listeners[0].connections
        return connection

    async def send(self, value, index=0, acks=-1, topic="t"):
        data = [topic_data(topic, batch_of(value), index)]
        await self.client.send("Produce", 9, acks=acks, timeout_ms=30_000, topic_data=data)

    async def receive(self):
        response = await self.client.receive("Produce", 9)
        return response.responses[0].partition_responses[0]

    async def list_offsets(self, timestamp=-1, version=5, indexes=(0,), **fields):
        rows = [ListOffsetsPartition(partition_index=index, timestamp=timestamp) for index in indexes]
        topics = [ListOffsetsTopic(name="t", partitions=rows)]
        response = await self.client.request("ListOffsets", version, replica_id=-1, topics=topics, **fields)
        return response.topics[0].partitions

    async def end_offset(self):
        (row,) = await self.list_offsets()
        assert row.error_code == 0
        return row.offset

    async def delete_records(self, offset, timeout_ms=30_000):
        rows = [DeleteRecordsPartition(partition_index=0, offset=offset)]
        topics = [DeleteRecordsTopic(name="t", partitions=rows)]
        response = await self.client.request("DeleteRecords", topics=topics, timeout_ms=timeout_ms)
        return response.topics[0].partitions[0]

    async def write_one_flushed_and_one_unflushed(self, flush_s):
        await send_batch(self.client, "t", batch_of(b"a"))
        self.flush_s = flush_s
        await send_batch(self.client, "t", batch_of(b"b"), acks=1)
        await trio.sleep(FLUSH_S / 10)  # The flush has begun, and other jobs are fast again.
        self.flush_s = 0.0


def run(scenario, settings=None):
    stage = SlowDiskBroker(settings or {})

    async def main():
        async with stage.running():
            with trio.fail_after(1000):
                await scenario(stage)

    stage.world.run(main)
    return stage


def values_after_power_cut(stage):
    async def main():
        async with stage.running():
            return await consume(stage.client, "t")

    return stage.world.run(main)


def limit_pipelining(monkeypatch, broker_requests, guaranteed_requests=0):
    monkeypatch.setattr(pipelining, "MAX_BROKER_BYTES", broker_requests * pipelining.MIN_REQUEST_BYTES)
    monkeypatch.setattr(pipelining, "GUARANTEED_BYTES", guaranteed_requests * pipelining.MIN_REQUEST_BYTES)


class Stopwatch:
    def __init__(self):
        self._began = trio.current_time()

    @property
    def flushes(self):
        """The virtual time since the start, in flushes."""
        return round((trio.current_time() - self._began) / FLUSH_S)


@pytest.mark.parametrize(
    ("settings", "survivors"),
    [
        ({}, [b"a"]),
        ({"log.flush.interval.ms": "3600000"}, [b"a"]),
        ({"log.flush.interval.messages": "2"}, []),
        ({"log.flush.interval.messages": str(NEVER)}, []),
    ],
)
def test_acknowledged_record_survives_a_power_cut_unless_flush_messages_is_set(settings, survivors):
    async def scenario(stage):
        assert (await send_batch(stage.client, "t", batch_of(b"a"))).error_code == 0

    assert values_after_power_cut(run(scenario, settings)) == survivors


def test_temporary_data_is_committed_without_a_flush():
    stage = SlowDiskBroker({})
    stage.host.world = replace(stage.host.world, is_temporary=True)

    async def main():
        async with stage.running():
            await send_batch(stage.client, "t", batch_of(b"a"))
            assert (stage.partition.high_watermark, stage.partition.log.flushed_offset) == (1, 0)

    stage.world.run(main)


def test_describe_configs_reports_the_default_of_kafka():
    async def scenario(stage):
        resource = DescribeConfigsResource(
            resource_type=2, resource_name="t", configuration_keys=["flush.messages"]
        )
        response = await stage.client.request("DescribeConfigs", resources=[resource])
        (entry,) = response.results[0].configs
        assert (entry.value, entry.config_source) == (str(NEVER), 5)

    run(scenario)


@pytest.mark.parametrize("acks", [0, 1])
def test_weaker_acks_do_not_wait_but_consumers_do(acks):
    async def scenario(stage):
        watch = Stopwatch()
        await stage.send(b"a", acks=acks)
        if acks:
            assert (await stage.receive()).error_code == 0
        assert not (await fetch(stage.client, "t")).records
        assert watch.flushes == 0
        assert (await fetch(stage.client, "t", max_wait_ms=60_000)).records
        assert watch.flushes == 1

    assert values_after_power_cut(run(scenario)) == [b"a"]


def test_client_finds_its_own_unflushed_writes():
    async def scenario(stage):
        await send_batch(stage.client, "t", batch_of(b"a"), acks=1)
        assert await stage.end_offset() == 1

        await send_batch(stage.client, "t", batch_of(b"b"), acks=1)
        assert (await stage.delete_records(2)).low_watermark == 2

    run(scenario)


@pytest.mark.parametrize(
    ("version", "timeout_ms", "wait_s"),
    [(0, 0, 5), (5, 0, 5), (10, 0, 2), (10, 20_000, 10), (10, 60_000, 15)],
)
def test_end_offset_of_a_hung_disk_is_a_retriable_error(version, timeout_ms, wait_s):
    async def scenario(stage):
        await stage.write_one_flushed_and_one_unflushed(flush_s=500)
        watch = Stopwatch()
        rows = await stage.list_offsets(version=version, indexes=(0, 1), timeout_ms=timeout_ms)
        assert [row.error_code for row in rows] == [ErrorCode.LEADER_NOT_AVAILABLE, 0]
        assert watch.flushes == wait_s / FLUSH_S

    run(scenario)


def test_search_on_a_hung_disk_finds_committed_records_and_never_reports_that_there_is_none():
    async def scenario(stage):
        await stage.write_one_flushed_and_one_unflushed(flush_s=500)
        (found,) = await stage.list_offsets(timestamp=0)
        assert (found.error_code, found.offset) == (0, 0)
        (missing,) = await stage.list_offsets(timestamp=2**62)
        assert missing.error_code == ErrorCode.OFFSET_NOT_AVAILABLE

    run(scenario)


def test_requests_for_committed_offsets_do_not_wait_for_a_flush():
    async def scenario(stage):
        await stage.write_one_flushed_and_one_unflushed(flush_s=500)
        watch = Stopwatch()
        (earliest,) = await stage.list_offsets(timestamp=-2)
        assert (earliest.error_code, earliest.offset) == (0, 0)
        assert (await stage.delete_records(3)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        assert (await stage.delete_records(1)).low_watermark == 1
        assert watch.flushes == 0

    run(scenario)


def test_later_writes_do_not_prolong_the_wait_for_the_end_offset():
    async def scenario(stage):
        writer = await stage.connect()

        async def keep_writing():
            while True:
                await send_batch(writer, "t", batch_of(b"a"), acks=1)
                await trio.sleep(FLUSH_S / 5)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_writing)
            await trio.sleep(FLUSH_S * 1.5)
            acknowledged = stage.partition.log_end_offset
            assert acknowledged <= await stage.end_offset() < stage.partition.log_end_offset
            nursery.cancel_scope.cancel()

    run(scenario)


@pytest.mark.parametrize("offset", [-1, 2])
@pytest.mark.parametrize(
    ("flush_s", "error", "log_start"), [(10, 0, 2), (500, ErrorCode.LEADER_NOT_AVAILABLE, 1)]
)
def test_delete_records_succeeds_only_if_it_has_deleted_the_unflushed_records(
    offset, flush_s, error, log_start
):
    async def scenario(stage):
        await stage.write_one_flushed_and_one_unflushed(flush_s)
        assert (await stage.delete_records(offset)).error_code == error
        assert stage.partition.log_start_offset == log_start

    run(scenario)


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
def test_committed_records_can_be_read_and_deleted_after_a_failed_flush(monkeypatch, code):
    async def scenario(stage):
        await send_batch(stage.client, "t", batch_of(b"a"))
        monkeypatch.setattr(MemoryFile, "fsync", Mock(side_effect=failure(code)))
        await send_batch(stage.client, "t", batch_of(b"b"), acks=1)
        await trio.sleep(FLUSH_S * 1.5)

        watch = Stopwatch()
        (row,) = await stage.list_offsets()
        assert row.error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert (await fetch(stage.client, "t")).records
        assert (await stage.delete_records(-1)).error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert (stage.partition.log_start_offset, watch.flushes) == (1, 0)

    run(scenario)


def test_member_keeps_its_session_although_its_heartbeat_follows_a_slow_commit_on_its_connection():
    async def scenario(stage):
        client = stage.client
        await client.request("FindCoordinator", 3, key="g")
        await trio.sleep(10)
        joined = await client.request(
            "JoinGroup",
            3,
            group_id="g",
            session_timeout_ms=10_000,
            rebalance_timeout_ms=10_000,
            protocol_type="other",
            protocols=[JoinGroupRequestProtocol(name="range", metadata=b"")],
        )
        member = {"group_id": "g", "member_id": joined.member_id}
        await client.request("SyncGroup", 3, generation_id=joined.generation_id, **member)

        stage.flush_s = 23
        rows = [OffsetCommitRequestPartition(partition_index=0, committed_offset=1)]
        topics = [OffsetCommitRequestTopic(name="t", partitions=rows)]
        for _ in range(2):
            await client.send(
                "OffsetCommit", 7, generation_id_or_member_epoch=joined.generation_id, topics=topics, **member
            )
        await client.send("Heartbeat", 3, generation_id=joined.generation_id, **member)
        for _ in range(2):
            assert (await client.receive("OffsetCommit", 7)).topics[0].partitions[0].error_code == 0
        assert (await client.receive("Heartbeat", 3)).error_code == 0

    run(scenario, {"offsets.topic.num.partitions": "1"})


def test_timeout_does_not_limit_the_flush():
    async def scenario(stage):
        stage.flush_s = 25
        assert (await send_batch(stage.client, "t", batch_of(b"a"), timeout_ms=0)).error_code == 0

    run(scenario)


@pytest.mark.parametrize("partition_count", [1, PARTITIONS])
def test_pipelined_requests_share_a_flush_and_keep_their_order(partition_count):
    async def scenario(stage):
        watch = Stopwatch()
        for number in range(100):
            await stage.send(b"%d" % number, number % partition_count)
        rows = [await stage.receive() for _ in range(100)]
        expected = [(0, *reversed(divmod(number, partition_count))) for number in range(100)]
        assert [(row.error_code, row.index, row.base_offset) for row in rows] == expected
        assert watch.flushes <= 2

    run(scenario)


def test_size_of_the_records_does_not_limit_pipelining():
    async def scenario(stage):
        watch = Stopwatch()
        for size in (5_000, 100_000):
            for _ in range(20):
                await stage.send(bytes(size))
        assert [(await stage.receive()).base_offset for _ in range(40)] == [*range(40)]
        assert watch.flushes <= 2

    run(scenario)


def test_records_are_readable_as_soon_as_a_killed_broker_is_ready():
    stage = SlowDiskBroker({"log.flush.interval.messages": str(NEVER)})

    async def main():
        async with stage.running():
            await send_batch(stage.client, "t", batch_of(b"a"))
            stage.host.kill()
            broker = create_broker(stage.host, {"log.retention.ms": "-1"})
            ready = trio.Event()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(broker.run, ready.set)
                await ready.wait()
                assert (await fetch(await stage.connect(), "t")).high_watermark == 1
                nursery.cancel_scope.cancel()

    stage.world.run(main)


def test_flush_delays_no_other_connection():
    async def scenario(stage):
        other = await stage.connect()
        watch = Stopwatch()
        await stage.send(b"a")
        await other.request("Metadata", topics=None)
        await fetch(other, "t")
        assert watch.flushes == 0

    run(scenario)


def test_immediate_response_waits_for_the_earlier_ones():
    async def scenario(stage):
        await stage.send(b"a")
        await stage.send(b"b", topic="unknown")
        await stage.send(b"c", acks=1)
        await stage.send(b"d")
        rows = [await stage.receive() for _ in range(4)]
        assert [row.error_code for row in rows] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 0, 0]
        assert [row.base_offset for row in rows] == [0, -1, 1, 2]

    run(scenario)


def test_pipelined_requests_keep_their_versions():
    async def scenario(stage):
        versions = [9, 9, 9, 3, 3, 3, 9]
        for version in versions:
            data = [topic_data("t", batch_of(b"a"))]
            await stage.client.send("Produce", version, acks=-1, timeout_ms=30_000, topic_data=data)
        responses = [await stage.client.receive("Produce", version) for version in versions]
        assert [each.responses[0].partition_responses[0].base_offset for each in responses] == [*range(7)]

    run(scenario)


def test_quota_counts_each_pipelined_request_and_throttles_only_the_one_that_exceeds_it():
    async def scenario(stage):
        entry = quota_entry({"client-id": "test"}, producer_byte_rate=1000.0)
        await stage.client.request("AlterClientQuotas", entries=[entry])
        await trio.sleep(10)
        for value in (b"a", b"b", bytes(20_000), b"c"):
            await stage.send(value)
        responses = [await stage.client.receive("Produce", 9) for _ in range(3)]
        assert [each.throttle_time_ms > 0 for each in responses] == [False, False, True]
        assert stage.partition.log_end_offset == 3, "the fourth request waits for the throttle time"
        assert (await stage.receive()).base_offset == 3

    run(scenario)


def test_other_request_starts_after_the_pipelined_ones():
    async def scenario(stage):
        await stage.send(b"a")
        await stage.client.send("DeleteTopics", 5, topic_names=["t"], timeout_ms=30_000)
        assert (await stage.receive()).error_code == 0
        assert (await stage.client.receive("DeleteTopics", 5)).responses[0].error_code == 0

    run(scenario)


@pytest.mark.parametrize("ending", ["failed acks=0", "invalid frame", "EOF"])
def test_connection_closes_only_after_the_pipelined_responses(ending):
    async def scenario(stage):
        await stage.send(b"a")
        await stage.send(b"b")
        if ending == "failed acks=0":
            await stage.send(b"c", acks=0, topic="unknown")
        elif ending == "invalid frame":
            await stage.client._stream.send_all(b"\x7f\xff\xff\xff\0\0")
        else:
            await trio.sleep(FLUSH_S / 2)
            stage.connection.transport.end()
        assert [(await stage.receive()).base_offset for _ in range(2)] == [0, 1]
        with pytest.raises(trio.BrokenResourceError):
            await stage.receive()

    run(scenario)


@pytest.mark.parametrize("max_pipelined", [0, 3, 256])
def test_shutdown_acknowledges_every_record_that_it_keeps(monkeypatch, max_pipelined):
    limit_pipelining(monkeypatch, 2 * max_pipelined)

    async def scenario(stage):
        partition = stage.partition
        acknowledged = []
        for _ in range(50):
            await stage.send(b"a")
        await trio.sleep(FLUSH_S / 2)
        stage.broker.stop()
        with suppress(trio.BrokenResourceError):
            while True:
                acknowledged.append((await stage.receive()).base_offset)
        assert acknowledged
        assert acknowledged == [*range(partition.log_end_offset)]

    run(scenario)


def test_shutdown_waits_for_responses_that_leave_long_after_their_flush(monkeypatch):
    send_pipelined = Connection.send_pipelined

    async def send_late(*arguments):
        await trio.sleep(FLUSH_S)
        send_pipelined(*arguments)

    monkeypatch.setattr(Connection, "send_pipelined", lambda *each: each[0].spawn(send_late, *each))

    async def scenario(stage):
        await stage.send(b"a")
        await trio.sleep(FLUSH_S / 2)
        stage.flush_s = 0.0
        stage.broker.stop()
        assert (await stage.receive()).error_code == 0

    run(scenario)


def test_thousands_of_requests_share_a_flush_and_are_answered_in_several_turns(monkeypatch):
    sent_counts = []
    send_pipelined = Connection.send_pipelined

    def count_responses(connection, parts, *rest):
        sent_counts.append(len([*FrameReader(1000).split(b"".join(parts))]))
        send_pipelined(connection, parts, *rest)

    monkeypatch.setattr(Connection, "send_pipelined", count_responses)

    async def scenario(stage):
        watch = Stopwatch()
        for number in range(3000):
            await stage.send(b"a", number % PARTITIONS)
        offsets = [(await stage.receive()).base_offset for _ in range(3000)]
        assert offsets == [number // PARTITIONS for number in range(3000)]
        assert watch.flushes <= 2
        assert max(sent_counts) == MAX_RESPONSES_AT_ONCE

    run(scenario)


@pytest.mark.parametrize(("guaranteed", "shares"), [(0, [8, 4, 2, 1, 0]), (3, [8, 4, 3, 3, 3])])
def test_busy_connection_leaves_others_their_share_of_the_limit(monkeypatch, guaranteed, shares):
    limit_pipelining(monkeypatch, 16, guaranteed)

    async def scenario(stage):
        for index in range(5):
            stage.client = await stage.connect()
            for _ in range(20):
                await stage.send(b"a", index)
            await trio.sleep(FLUSH_S / 10)
        appended = [stage.broker.replicas.partition("t", index).log_end_offset for index in range(5)]
        assert appended == [share + 1 for share in shares], "the last request of each mutes its connection"

    run(scenario)


def test_pipelined_requests_take_at_most_30_times_their_charge_until_their_connection_closes():
    async def scenario(stage):
        await send_batch(stage.client, "t", batch_of(b"a"))
        stage.flush_s = 500
        connection = stage.connection
        tracemalloc.start()
        try:
            for _ in range(1000):
                await stage.send(b"a")
            await trio.sleep(1)
            gc.collect()
            held_bytes, _ = tracemalloc.get_traced_memory()
            assert held_bytes < 30 * connection.memory.budget.pipelined_bytes

            connection.close()
            gc.collect()
            left_bytes, _ = tracemalloc.get_traced_memory()
            assert left_bytes < held_bytes / 3
        finally:
            tracemalloc.stop()

    run(scenario)


def test_pipelined_requests_are_limited(monkeypatch):
    limit_pipelining(monkeypatch, 2 * 3)

    async def scenario(stage):
        for _ in range(20):
            await stage.send(b"a")
        await trio.sleep(FLUSH_S / 2)
        assert stage.partition.log_end_offset == 4, "three are pipelined, and the fourth mutes the connection"
        assert [(await stage.receive()).base_offset for _ in range(20)] == [*range(20)]

    run(scenario)


def test_closed_connection_returns_its_share_of_the_limit():
    async def scenario(stage):
        await stage.send(b"a")
        await trio.sleep(FLUSH_S / 2)
        connection = stage.connection
        assert connection.memory.budget.pipelined_bytes > 0
        connection.close()
        assert connection.memory.budget.pipelined_bytes == 0
        await trio.sleep(FLUSH_S)
        assert (connection.memory.budget.pipelined_bytes, stage.partition.high_watermark) == (0, 1)

    run(scenario)


def test_failed_fsync_fails_all_writes_that_shared_it_and_is_not_repeated(monkeypatch):
    async def scenario(stage):
        await send_batch(stage.client, "t", batch_of(b"a"))
        segment = stage.partition.log.segments.active.handle.open()
        fsync = Mock(side_effect=[failure(errno.EIO), None])
        real_fsync = MemoryFile.fsync
        monkeypatch.setattr(
            MemoryFile, "fsync", lambda file: fsync() if file is segment else real_fsync(file)
        )
        for _ in range(3):
            await stage.send(b"b")
        assert [(await stage.receive()).error_code for _ in range(3)] == [ErrorCode.KAFKA_STORAGE_ERROR] * 3
        await trio.sleep(100)
        assert (fsync.call_count, stage.partition.high_watermark) == (1, 1)

    run(scenario)


def test_retry_of_a_stored_batch_does_not_clear_a_failed_flush(monkeypatch, caplog):
    async def scenario(stage):
        monkeypatch.setattr(MemoryFile, "fsync", Mock(side_effect=failure(errno.EIO)))
        batch = build_batch([Record(0, 0, None, b"a", ())], producer_id=7, producer_epoch=0, base_sequence=0)
        for _ in range(3):
            assert (await send_batch(stage.client, "t", batch)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
            assert stage.partition.faults.write_failed
        assert "succeed again" not in caplog.text

    run(scenario)


def test_records_are_committed_although_a_full_disk_rejects_the_other_files():
    async def scenario(stage):
        await send_batch(stage.client, "t", batch_of(b"a"))
        log = stage.partition.log
        log.assign_epoch(stage.partition.leader_epoch + 1)  # The next flush has to write this.
        stage.host.disk.capacity = stage.host.disk.used_bytes + len(batch_of(b"b"))
        stage.partition.leader_epoch += 1
        assert (await send_batch(stage.client, "t", batch_of(b"b"))).error_code == 0
        assert (log.recovery_point, log.flushed_offset) == (1, 2)
        stage.host.disk.capacity = None

    assert values_after_power_cut(run(scenario)) == [b"a", b"b"]


def test_next_transaction_waits_for_the_flush_of_the_markers():
    async def scenario(stage):
        client = stage.client
        await client.request("FindCoordinator", 3, key="x", key_type=1)
        await trio.sleep(10)
        init = await client.request("InitProducerId", 4, transactional_id="x", transaction_timeout_ms=60_000)
        producer = {"producer_id": init.producer_id, "producer_epoch": init.producer_epoch}

        for sequence in range(3):
            added = await client.request(
                "AddPartitionsToTxn",
                3,
                v3_and_below_transactional_id="x",
                v3_and_below_producer_id=init.producer_id,
                v3_and_below_producer_epoch=init.producer_epoch,
                v3_and_below_topics=[AddPartitionsToTxnTopic(name="t", partitions=[0])],
            )
            assert added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == 0
            batch = build_batch(
                [Record(0, 0, None, b"a", ())],
                base_sequence=sequence,
                attributes=TRANSACTIONAL_BIT,
                **producer,
            )
            data = [topic_data("t", batch)]
            await client.request(
                "Produce", 9, transactional_id="x", acks=-1, timeout_ms=1000, topic_data=data
            )
            ended = await client.request("EndTxn", 3, transactional_id="x", committed=True, **producer)
            assert ended.error_code == 0
        assert await stage.end_offset() == 6

    run(scenario)
