"""max.decompressed.message.bytes limits what the broker decompresses, and bounds the memory that this takes."""

from __future__ import annotations

import gc
import tracemalloc
from collections.abc import Callable
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.dispatching.long_requests import MAX_PARALLEL_DECOMPRESSED_BYTES, RequestThreads
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic import resolve
from pykbroker.config.topic_settings import MAX_JAVA_ARRAY_BYTES
from pykbroker.errors import DecompressionLimitError
from pykbroker.log.batches import validate
from tests.support.batches import records_in
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, batch, keyed_batch, topic
from tests.support.log.compacting import compact
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import HEADER_SIZE, Codec, pack_header, read_header
from wire.records.legacy import build_wrapper, write_message
from wire.records.record import Record, build_batch

SETTING = "max.decompressed.message.bytes"
MIB = 1 << 20
VALIDATED = {"message.timestamp.before.max.ms": "1000000"}  # makes the broker summarize each batch


def produce(broker: StorageBroker, records: bytes, version: int = 9) -> Any:
    data = [TopicProduceData(name="t", partition_data=[PartitionProduceData(index=0, records=records)])]
    response = trio.run(lambda: broker.client.call("Produce", version, acks=1, topic_data=data))
    return response.responses[0].partition_responses[0]


def search_by_timestamp(broker: StorageBroker) -> int:
    topics = [ListOffsetsTopic(name="t", partitions=[ListOffsetsPartition(timestamp=NOW_MS)])]
    response = trio.run(lambda: broker.client.call("ListOffsets", 7, replica_id=-1, topics=topics))
    return int(response.topics[0].partitions[0].error_code)


def fetch_message_set(broker: StorageBroker) -> int:
    topics = [FetchTopic(topic="t", partitions=[FetchPartition(partition_max_bytes=MIB)])]
    response = trio.run(lambda: broker.client.call("Fetch", 3, max_bytes=MIB, topics=topics))
    return int(response.responses[0].partitions[0].error_code)


@pytest.fixture(scope="module")
def oversized() -> bytes:
    """A batch of 101 records of 1 MiB each."""
    return batch(*[bytes(MIB)] * 101, codec=Codec.LZ4)


@pytest.fixture(scope="module")
def large_record() -> bytes:
    return batch(bytes(101 * MIB), codec=Codec.LZ4)


def test_record_below_the_default_limit_is_accepted(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config=VALIDATED))
    assert produce(broker, batch(bytes(99 * MIB), codec=Codec.ZSTD)).error_code == 0


def test_batch_can_exceed_the_limit_and_takes_little_memory(broker: StorageBroker, oversized: bytes) -> None:
    broker.set_topics(topic("t", config=VALIDATED | {"compression.type": "zstd"}))
    tracemalloc.start()
    try:
        assert produce(broker, oversized).error_code == 0
        assert search_by_timestamp(broker) == 0
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 40 * MIB


def test_record_above_the_default_limit_is_rejected(broker: StorageBroker, large_record: bytes) -> None:
    broker.set_topics(topic("t", config=VALIDATED))
    row = produce(broker, large_record)
    assert row.error_code == ErrorCode.INVALID_RECORD
    assert row.error_message == f"a record decompresses to 105906185 bytes, but {SETTING} is 104857600"


def test_keys_of_a_batch_are_limited_in_a_compacted_topic(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"cleanup.policy": "compact"}))
    assert produce(broker, keyed_batch(*[bytes(MIB)] * 100, codec=Codec.ZSTD)).error_code == 0
    row = produce(broker, keyed_batch(*[bytes(MIB)] * 101, codec=Codec.ZSTD))
    assert (row.error_code, row.error_message[:21]) == (ErrorCode.INVALID_RECORD, "the keys of the batch")


@pytest.mark.parametrize("level", ["topic", "broker"])
def test_higher_setting_raises_the_limit(broker: StorageBroker, large_record: bytes, level: str) -> None:
    for mebibytes, expected in (101, ErrorCode.INVALID_RECORD), (102, ErrorCode.NONE):
        setting = {SETTING: str(mebibytes * MIB)}
        broker.set_topics(topic("t", config=setting if level == "topic" else {}))
        if level == "broker":
            broker.replicas.reconfigure(broker.config.with_dynamic(default=setting))
        assert produce(broker, large_record).error_code == expected


def test_lower_setting_limits_each_record_but_not_the_batch(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={SETTING: "1000"}))
    assert produce(broker, batch(*[bytes(900)] * 10, codec=Codec.GZIP)).error_code == 0
    row = produce(broker, batch(bytes(1000), codec=Codec.GZIP))
    assert row.error_code == ErrorCode.INVALID_RECORD
    assert row.error_message.endswith(f"but {SETTING} is 1000")


def test_only_an_explicit_limit_overrides_disabled_validation() -> None:
    disabled = {"pykbroker.validate.all.records": "false"}
    default, limited = BrokerConfig(disabled), BrokerConfig(disabled | {SETTING: "1000"})
    assert not resolve(default, {}).validate_all_records
    assert resolve(default, {SETTING: "1000"}).validate_all_records
    assert resolve(limited, {}).validate_all_records
    assert not resolve(limited, {SETTING: str(MAX_JAVA_ARRAY_BYTES)}).validate_all_records


def test_legacy_wrapper_follows_the_setting(broker: StorageBroker) -> None:
    inner = bytearray()
    write_message(inner, 1, 0, NOW_MS, None, bytes(101 * MIB), 0)
    wrapper = build_wrapper(inner, Codec.LZ4, 1, 0, NOW_MS, 0)
    broker.set_topics(topic("t"))
    assert produce(broker, wrapper, version=2).error_code == ErrorCode.INVALID_RECORD
    broker.set_topics(topic("t", config={SETTING: str(102 * MIB)}))
    assert produce(broker, wrapper, version=2).error_code == 0


@pytest.mark.parametrize(
    ("read", "error"),
    [(search_by_timestamp, ErrorCode.CORRUPT_MESSAGE), (fetch_message_set, ErrorCode.MESSAGE_TOO_LARGE)],
)
def test_reading_a_stored_batch_follows_the_setting(
    broker: StorageBroker, large_record: bytes, read: Callable[[StorageBroker], int], error: ErrorCode
) -> None:
    broker.set_topics(topic("t", config={SETTING: str(102 * MIB)}))
    assert produce(broker, large_record).error_code == 0
    broker.set_topics(topic("t"))
    assert read(broker) == error
    broker.set_topics(topic("t", config={SETTING: str(102 * MIB)}))
    assert read(broker) == 0


def test_compaction_reads_a_stored_batch_above_the_limit(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={SETTING: str(102 * MIB)}))
    large = build_batch([Record(0, NOW_MS, b"k", bytes(101 * MIB))], codec=Codec.ZSTD)
    assert [produce(broker, each).error_code for each in (large, keyed_batch(b"k"))] == [0, 0]
    broker.set_topics(topic("t", config={"cleanup.policy": "compact"}))
    partition = broker.partition()
    partition.log.roll_segment(2, NOW_MS)
    assert compact(partition.log, NOW_MS)
    assert [record.offset for record in records_in(partition.read(0, MIB).records)] == [1]


def test_rejected_batch_is_freed_without_a_garbage_collection(
    broker: StorageBroker, large_record: bytes
) -> None:
    broker.set_topics(topic("t", config=VALIDATED))
    too_old = [batch(bytes(size * MIB), timestamp=1, codec=Codec.ZSTD) for size in (7, 20)]
    gc.disable()
    tracemalloc.start()
    try:
        codes = [produce(broker, each).error_code for each in (large_record, *too_old)]
        retained, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        gc.enable()
    assert codes == [ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP, ErrorCode.INVALID_TIMESTAMP]
    assert retained < 5 * MIB


class HeldThreads:
    """Runs work inline, but delays work with a high limit until `release` is set."""

    def __init__(self) -> None:
        self.release = trio.Event()
        self.started = 0

    async def run(self, work: Callable[..., int], *arguments: Any, limiter: object) -> int:
        if arguments[-1] > MAX_PARALLEL_DECOMPRESSED_BYTES:
            self.started += 1
            await self.release.wait()
        return work(*arguments)


def test_large_decompressions_run_one_at_a_time_and_do_not_delay_small_ones() -> None:
    held: Any = HeldThreads()
    threads, finished = RequestThreads(held), []

    async def decompress(size: int) -> None:
        def work(limit: int) -> int:
            if size > limit:
                raise DecompressionLimitError(ErrorCode.INVALID_RECORD, limit)
            return size

        finished.append(await threads.run_decompression(work, 100 * MIB))

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(decompress, 9 * MIB)
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(decompress, 8 * MIB)
            await trio.testing.wait_all_tasks_blocked()
            assert (held.started, finished) == (1, [8 * MIB])
            held.release.set()

    trio.run(main)
    assert finished == [8 * MIB, 9 * MIB, 9 * MIB, 9 * MIB]


def test_batch_with_too_many_records_is_not_decompressed(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config=VALIDATED))
    valid = batch(b"a", codec=Codec.ZSTD)
    count = validate.SMALL_BATCH_MAX_RECORDS + 1
    header = read_header(valid)._replace(count=count, last_offset_delta=count - 1)
    body = valid[HEADER_SIZE:]
    row = produce(broker, bytes(pack_header(header, [body])) + body)
    assert row.error_code == ErrorCode.INVALID_RECORD
    assert "1000000 records" in row.error_message


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_decompressed_size_of_a_whole_batch_is_limited(broker: StorageBroker, monkeypatch, codec) -> None:
    monkeypatch.setattr(validate, "MAX_BATCH_BYTES", 12 * MIB)
    broker.set_topics(topic("t", config=VALIDATED))
    assert produce(broker, batch(*[bytes(MIB)] * 11, codec=codec)).error_code == 0
    row = produce(broker, batch(*[bytes(MIB)] * 13, codec=codec))
    assert row.error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert "send smaller batches" in row.error_message


def test_small_batch_may_not_decompress_to_much_more_than_one_large_record(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config=VALIDATED))
    assert produce(broker, batch(*[bytes(MIB)] * 100, codec=Codec.ZSTD)).error_code == 0
    row = produce(broker, batch(*[bytes(MIB)] * 120, codec=Codec.ZSTD))
    assert row.error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert produce(broker, batch(*[bytes(MIB)] * 120, codec=Codec.GZIP)).error_code == 0


def test_best_compression_of_consecutive_records_stays_within_the_limit_per_byte(broker, monkeypatch) -> None:
    monkeypatch.setattr(validate, "SMALL_BATCH_MAX_RECORDS", 1000)
    broker.set_topics(topic("t", config=VALIDATED))
    assert produce(broker, batch(*[b""] * 200_000, codec=Codec.ZSTD)).error_code == 0


def legacy_wrapper(count: int) -> bytes:
    messages = bytearray()
    for offset in range(count):
        write_message(messages, 1, offset, NOW_MS, None, b"a")
    return build_wrapper(messages, Codec.GZIP, 1, count - 1, NOW_MS)


@pytest.mark.parametrize("version", [2, 9])
def test_validation_ends_when_its_request_is_cancelled(broker: StorageBroker, monkeypatch, version) -> None:
    """Shutdown cancels the request. Here that happens when the worker thread begins."""
    broker.set_topics(topic("t", config=VALIDATED))
    records = legacy_wrapper(20_000) if version == 2 else batch(bytes(MIB), codec=Codec.ZSTD)
    data = [TopicProduceData(name="t", partition_data=[PartitionProduceData(index=0, records=records)])]
    scope = trio.CancelScope()
    finished = []

    def cancel_and_validate(*arguments):
        trio.from_thread.run_sync(scope.cancel)
        return validate.validate_batch(*arguments)

    async def main() -> None:
        with scope:
            await broker.client.call("Produce", version, acks=1, topic_data=data)

    monkeypatch.setattr("pykbroker.log.log.validate_batch", cancel_and_validate)
    monkeypatch.setattr(validate, "summarize_records", lambda *_: finished.append("validation"))
    monkeypatch.setattr("wire.records.convert.compress", lambda *_: finished.append("conversion"))
    trio.run(main)
    assert scope.cancelled_caught
    assert finished == []
