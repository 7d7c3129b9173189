"""Conversion of legacy message sets in Produce v0 to v2 and Fetch v0 to v3.

The error codes and their precedence are those of Apache Kafka 3.9.2, except where
docs/reference/all-differences.md says otherwise.
"""

from __future__ import annotations

import struct
from typing import Any
from zlib import crc32

import pytest
import trio

from pykbroker.log.batches.old_message_formats import convert_down
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.net.memory_budget import MemoryBudget
from tests.support.batches import records_in
from tests.support.clocks import CountingClock
from tests.support.handlers.handler_client import response_of
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, batch, topic
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.batch import CONTROL_BIT, TIMESTAMP_TYPE_BIT, TRANSACTIONAL_BIT, Codec, iterate_batches
from wire.records.compression import TooLarge
from wire.records.legacy import (
    Message,
    build_wrapper,
    decompress_wrapper,
    message_bounds,
    read_messages,
    write_message,
)
from wire.records.record import Record, build_batch

CODECS = [Codec.NONE, Codec.GZIP, Codec.SNAPPY, Codec.LZ4]


def message(
    value: bytes | None = b"v",
    *,
    magic: int = 1,
    key: bytes | None = b"k",
    timestamp: int = NOW_MS,
    attributes: int = 0,
) -> bytes:
    out = bytearray()
    write_message(out, magic, 0, timestamp, key, value, attributes)
    return bytes(out)


def wrapper(inner: bytes, codec: Codec = Codec.GZIP, magic: int = 1, attributes: int = 0) -> bytes:
    return build_wrapper(inner, codec, magic, 0, NOW_MS, attributes)


def produce(
    broker: StorageBroker, records: bytes | None, version: int = 2, acks: int = 1, index: int = 0
) -> Any:
    data = [PartitionProduceData(index=index, records=records)]
    request = ProduceRequest(
        acks=acks, timeout_ms=1000, topic_data=[TopicProduceData(name="t", partition_data=data)]
    )
    (each,) = trio.run(response_of, broker.client.send(version, request)).responses
    (row,) = each.partition_responses
    return row


def fetch(
    broker: StorageBroker, offset: int = 0, version: int = 2, limit: int = 1 << 20, total: int = 1 << 30
) -> Any:
    requested = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=limit)
    request = FetchRequest(max_bytes=total, topics=[FetchTopic(topic="t", partitions=[requested])])
    (each,) = trio.run(response_of, broker.client.send(version, request)).responses
    (row,) = each.partitions
    return row


def messages(row: Any) -> list[Message]:
    """Return the complete messages of a fetched partition, with compressed wrappers expanded."""
    found: list[Message] = []
    for each in read_messages(bytes(row.records)):
        found += decompress_wrapper(each) if each.codec else [each]
    return found


def offsets(row: Any) -> list[int]:
    assert row.error_code == 0
    return [each.offset for each in messages(row)]


def stored(broker: StorageBroker) -> list[Record]:
    return records_in(broker.partition().read(0, 1 << 20).records)


def append(broker: StorageBroker, records: bytes, origin: AppendOrigin = AppendOrigin.CLIENT) -> None:
    broker.partition().append_as_leader(records, origin, 1)


def test_converted_records_are_charged_at_once_and_end_when_the_memory_is_crowded(
    broker: StorageBroker,
) -> None:
    names = [f"t{number}" for number in range(8)]
    broker.set_topics(*map(topic, names))
    for name in names:
        broker.partition(name).append_as_leader(batch(bytes(600_000)), AppendOrigin.CLIENT, 1)
    requested = [FetchPartition(partition=0, partition_max_bytes=1 << 20)]
    request = FetchRequest(topics=[FetchTopic(topic=name, partitions=requested) for name in names])
    memory = broker.client.connection.memory

    def count_with_records() -> int:
        response = trio.run(response_of, broker.client.send(2, request))
        return sum(bool(each.partitions[0].records) for each in response.responses)

    assert count_with_records() == 8
    assert memory.budget.responses.total > 8 * 600_000
    memory.release_all()
    memory.budget = MemoryBudget(2 << 20, CountingClock())
    assert count_with_records() == 2


# Produce


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize("magic", [0, 1])
def test_message_set_becomes_one_batch(broker: StorageBroker, version: int, codec: Codec, magic: int) -> None:
    broker.set_topics(topic("t"))
    append(broker, batch())
    records = message(b"a", magic=magic) + message(None, key=None, magic=magic)
    result = produce(broker, wrapper(records, codec, magic) if codec else records, version)
    assert (result.error_code, result.base_offset, result.log_append_time_ms) == (0, 1, -1)
    data = broker.partition().read(1, 10_000).records
    ((_, header),) = iterate_batches(data)
    assert (header.codec, header.count, header.producer_id) == (codec, 2, -1)
    time = NOW_MS if magic else -1
    assert stored(broker)[1:] == [Record(1, time, b"k", b"a"), Record(2, time, None, None)]


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("codec", list(Codec))
def test_record_batch_is_accepted_in_old_versions(broker: StorageBroker, version: int, codec: Codec) -> None:
    """Even with zstd, which Kafka checks only from v3 on."""
    broker.set_topics(topic("t"))
    assert produce(broker, batch(codec=codec), version).error_code == 0


@pytest.mark.parametrize("version", [3, 6, 7, 12])
@pytest.mark.parametrize("records", [message(magic=0), message(), wrapper(message())])
def test_message_set_is_rejected_from_version_3(broker: StorageBroker, version: int, records: bytes) -> None:
    broker.set_topics(topic("t"))
    result = produce(broker, records, version)
    assert result.error_code == ErrorCode.INVALID_RECORD
    if version >= 8:
        assert "takes record batches of format v2" in result.error_message
    assert broker.partition().log_end_offset == 0


def corrupt(records: bytes) -> bytes:
    return records[:-1] + bytes([records[-1] ^ 1])


def with_crc(body: bytes, size: int | None = None) -> bytes:
    return struct.pack(">qiI", 0, len(body) + 4 if size is None else size, crc32(body)) + body


INVALID = {
    "nothing": b"",
    "less than a message": message()[:-1],
    "v0 and v1": message(magic=0) + message(),
    "a wrapper that is not alone": message() + wrapper(message()),
    "two wrappers": wrapper(message()) * 2,
    "a batch after a message": message() + batch(),
    "a message after a batch": batch() + message(),
    "two batches": batch() * 2,
    "zstd": message(attributes=Codec.ZSTD),
    "an unknown codec": message(attributes=5),
    "a wrapper in a wrapper": wrapper(wrapper(message())),
    "an empty wrapper": wrapper(b""),
    "a wrapper with a null value": message(None, attributes=Codec.GZIP),
    "another format in the wrapper": wrapper(message(magic=0)),
    "a negative timestamp": message(timestamp=-2),
    "a key longer than the message": with_crc(struct.pack(">bbii", 0, 0, 100, 0)),
}

CORRUPT = {
    "crc": corrupt(message()),
    "crc of a wrapper": corrupt(wrapper(message())),
    "crc inside a wrapper": wrapper(corrupt(message())),
    "a size below the minimum": with_crc(bytes(30), size=13),
    "a negative size": with_crc(bytes(30), size=-1),
    "an unknown magic": with_crc(b"\3" + bytes(30)),
    "both formats, then crc": message(magic=0) + message() + corrupt(message()),
    "invalid gzip": message(b"nope", attributes=Codec.GZIP),
    "invalid snappy": message(b"nope" * 10, attributes=Codec.SNAPPY),
    "invalid lz4": message(b"nope" * 10, attributes=Codec.LZ4),
}


@pytest.mark.parametrize("case", INVALID)
def test_inconsistent_message_set_returns_invalid_record(broker: StorageBroker, case: str) -> None:
    broker.set_topics(topic("t"))
    assert produce(broker, INVALID[case]).error_code == ErrorCode.INVALID_RECORD
    assert broker.partition().log_end_offset == 0


@pytest.mark.parametrize("case", CORRUPT)
def test_damaged_message_set_returns_corrupt_message(broker: StorageBroker, case: str) -> None:
    broker.set_topics(topic("t"))
    assert produce(broker, CORRUPT[case]).error_code == ErrorCode.CORRUPT_MESSAGE
    assert broker.partition().log_end_offset == 0


def test_incomplete_last_message_is_dropped(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert produce(broker, message(b"a") + message(b"b")[:-1]).error_code == 0
    assert [record.value for record in stored(broker)] == [b"a"]


@pytest.mark.parametrize(
    "records",
    [
        message(b"x" * 1000),
        corrupt(message(b"x" * 1000)),
        message(b"x" * 300) * 4,
        message(b"x" * 930, magic=0),  # 957 bytes as a message, but more than 1,000 as a batch
    ],
    ids=["one message", "and corrupt", "all together, as a batch", "as a batch"],
)
def test_oversized_message_set_returns_message_too_large(broker: StorageBroker, records: bytes) -> None:
    broker.set_topics(topic("t", config={"max.message.bytes": "1000"}))
    assert produce(broker, records).error_code == ErrorCode.MESSAGE_TOO_LARGE
    assert broker.partition().log_end_offset == 0


def test_decompression_bomb_is_rejected(broker: StorageBroker) -> None:
    """The message has 100 KB and decompresses to more than 100 MiB."""
    broker.set_topics(topic("t"))
    bomb = wrapper(message(bytes(100 << 20)))
    assert len(bomb) < 200_000
    assert produce(broker, bomb).error_code == ErrorCode.INVALID_RECORD
    with pytest.raises(TooLarge):
        list(decompress_wrapper(next(read_messages(bomb))))


def test_request_errors_take_precedence_over_record_errors(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,), config={"min.insync.replicas": "2"}))
    bad = corrupt(message())
    assert produce(broker, bad, acks=2).error_code == ErrorCode.INVALID_REQUIRED_ACKS
    assert produce(broker, bad, index=7).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert produce(broker, bad, acks=-1).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert produce(broker, bad).error_code == ErrorCode.CORRUPT_MESSAGE


@pytest.mark.parametrize("magic", [0, 1])
def test_log_append_time_topic_overwrites_timestamps(broker: StorageBroker, magic: int) -> None:
    broker.set_topics(topic("t", config={"message.timestamp.type": "LogAppendTime"}))
    for version in (0, 1, 2):
        result = produce(broker, message(magic=magic, timestamp=5), version)
        assert result.log_append_time_ms == (NOW_MS if version == 2 else -1)
    assert produce(broker, wrapper(message(magic=magic), magic=magic)).error_code == 0
    assert [record.timestamp for record in stored(broker)] == [NOW_MS] * 4


def test_producers_log_append_time_flag_is_cleared_or_rejected(broker: StorageBroker) -> None:
    """A CreateTime topic clears the flag, and a LogAppendTime topic rejects the message."""
    broker.set_topics(topic("t"))
    for records in (
        message(timestamp=NOW_MS - 1, attributes=TIMESTAMP_TYPE_BIT),
        wrapper(message(timestamp=NOW_MS - 1), attributes=TIMESTAMP_TYPE_BIT),
    ):
        assert produce(broker, records).error_code == 0
    assert [record.timestamp for record in stored(broker)] == [NOW_MS - 1, NOW_MS]
    data = broker.partition().read(0, 10_000).records
    assert not any(header.is_log_append_time for _, header in iterate_batches(data))
    broker.set_topics(topic("t", config={"message.timestamp.type": "LogAppendTime"}))
    assert produce(broker, message(attributes=TIMESTAMP_TYPE_BIT)).error_code == ErrorCode.INVALID_TIMESTAMP


@pytest.mark.parametrize("codec", ["uncompressed", "gzip", "snappy", "lz4", "zstd"])
def test_message_set_is_recompressed_with_the_topics_codec(broker: StorageBroker, codec: str) -> None:
    broker.set_topics(topic("t", config={"compression.type": codec}))
    assert produce(broker, message(magic=0) * 3, 0).error_code == 0
    assert produce(broker, wrapper(message(), Codec.SNAPPY)).base_offset == 3
    data = broker.partition().read(0, 10_000).records
    expected = Codec.NONE if codec == "uncompressed" else Codec[codec.upper()]
    assert [header.codec for _, header in iterate_batches(data)] == [expected] * 2


def test_compacted_topic_rejects_messages_without_keys(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"cleanup.policy": "compact"}))
    for records in (message(key=None), wrapper(message() + message(key=None))):
        assert produce(broker, records).error_code == ErrorCode.INVALID_RECORD
    assert produce(broker, message()).error_code == 0


# Fetch

HEADERS = (("h", b"x"),)
RECORDS = [Record(0, NOW_MS + i, b"k%d" % i, b"v" * 50, HEADERS) for i in range(4)]


@pytest.mark.parametrize("version", [0, 1, 2, 3])
@pytest.mark.parametrize("codec", CODECS)
def test_batch_becomes_a_message_set(broker: StorageBroker, version: int, codec: Codec) -> None:
    """Format v0 has no timestamps, and neither legacy format has headers."""
    broker.set_topics(topic("t"))
    append(broker, build_batch(RECORDS, codec=codec))
    append(broker, build_batch(RECORDS, codec=codec))
    result = fetch(broker, 4, version)
    assert (result.error_code, result.high_watermark) == (0, 8)
    magic = 0 if version < 2 else 1
    assert messages(result) == [
        Message(4 + i, magic, 0, record.timestamp if magic else -1, record.key, record.value)
        for i, record in enumerate(RECORDS)
    ]
    assert len(list(message_bounds(bytes(result.records)))) == (1 if codec else 4)
    assert offsets(fetch(broker, 0, version)) == list(range(8))
    assert offsets(fetch(broker, 5, version)) == ([4, 5, 6, 7] if codec else [5, 6, 7])
    assert offsets(fetch(broker, 8, version)) == []


@pytest.mark.parametrize("version", [0, 2, 3])
def test_offset_out_of_range_returns_no_high_watermark(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    result = fetch(broker, 1, version)
    assert (result.error_code, result.high_watermark) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)


def test_log_append_time_is_returned_from_version_2(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"message.timestamp.type": "LogAppendTime"}))
    append(broker, batch(timestamp=5))
    append(broker, batch(timestamp=5, codec=Codec.GZIP))
    for version in (2, 3):
        found = messages(fetch(broker, 0, version))
        assert [(each.timestamp, each.attributes) for each in found] == [(NOW_MS, TIMESTAMP_TYPE_BIT)] * 2
    assert [(each.timestamp, each.attributes) for each in messages(fetch(broker, 0, 1))] == [(-1, 0)] * 2


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_message_set_is_truncated_at_the_limit_before_version_3(
    broker: StorageBroker, version: int, codec: Codec
) -> None:
    """If the stored batch exceeds the limit, the partial message shows the consumer that it needs a larger one."""
    broker.set_topics(topic("t"))
    data = build_batch(RECORDS, codec=codec)
    append(broker, data)
    whole = bytes(fetch(broker, 0, version).records)
    for limit in (0, 1, 12, 100, len(data) - 1):
        assert bytes(fetch(broker, 0, version, limit).records) == whole[:limit]
    assert bytes(fetch(broker, 0, version, len(data)).records) == whole
    assert bytes(fetch(broker, 0, version, 1 << 20, total=10).records) == whole, (
        "max_bytes applies only from v3"
    )


def test_batch_that_grows_in_conversion_is_complete_before_version_3(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    small = build_batch([Record(0, NOW_MS, None, b"x")] * 50)
    append(broker, small)
    append(broker, small)
    result = fetch(broker, 0, 2, len(small))
    assert len(result.records) > 2 * len(small)
    assert offsets(result) == list(range(50))
    assert len(fetch(broker, 0, 2, 2000).records) == 2000


def test_first_batch_is_always_complete_in_version_3(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    for _ in range(3):
        append(broker, build_batch(RECORDS))
    for limit, total in ((0, 1000), (1000, 0), (1, 1), (300, 300)):
        assert offsets(fetch(broker, 0, 3, limit, total)) == [0, 1, 2, 3]
    assert offsets(fetch(broker, 0, 3, 10_000, 10_000)) == list(range(12))


def test_conversion_per_response_is_bounded(broker: StorageBroker) -> None:
    """Conversion delays other requests, and the consumer can fetch the rest later."""
    broker.set_topics(topic("t"))
    for _ in range(6):
        append(broker, batch(b"x" * 300_000))
    assert offsets(fetch(broker, 0, 3, 50 << 20)) == [0, 1, 2]
    assert offsets(fetch(broker, 0, 0, 50 << 20)) == [0, 1, 2]
    for _ in range(3):
        append(broker, batch(*[b""] * 6000, codec=Codec.GZIP))
    assert len(offsets(fetch(broker, 6, 3, 50 << 20))) == 12_000


@pytest.mark.parametrize("version", [0, 3])
def test_zstd_batch_ends_the_response_or_fails_it_if_first(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    for codec in (Codec.NONE, Codec.ZSTD, Codec.GZIP):
        append(broker, batch(codec=codec))
    assert offsets(fetch(broker, 0, version)) == [0]
    result = fetch(broker, 1, version)
    assert (result.error_code, result.high_watermark) == (ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, -1)
    assert offsets(fetch(broker, 2, version)) == [2]


def test_zstd_topic_is_rejected_regardless_of_its_contents(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"compression.type": "zstd"}))
    for offset in (0, 99):
        assert fetch(broker, offset, 3).error_code == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE


@pytest.mark.parametrize("version", [0, 2, 3])
@pytest.mark.parametrize("limit", [1 << 20, 100])
def test_control_batches_are_skipped(broker: StorageBroker, version: int, limit: int) -> None:
    broker.set_topics(topic("t"))
    control = build_batch(
        RECORDS[:1], attributes=CONTROL_BIT | TRANSACTIONAL_BIT, producer_id=1, producer_epoch=0
    )
    for _ in range(5):
        append(broker, control, AppendOrigin.COORDINATOR)
    assert offsets(fetch(broker, 0, version, limit)) == []
    append(broker, batch())
    assert offsets(fetch(broker, 0, version, limit)) == [5]


def test_downconversion_can_be_turned_off(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"message.downconversion.enable": "false"}))
    append(broker, batch())
    for version in range(4):
        for offset in (0, 1, 99):
            assert fetch(broker, offset, version).error_code == ErrorCode.UNSUPPORTED_VERSION
    assert fetch(broker, 0, 4).error_code == 0
    assert produce(broker, message()).error_code == 0


def test_batch_that_decompresses_beyond_the_limit_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"max.decompressed.message.bytes": str(102 << 20)}))
    append(broker, batch(bytes(101 << 20), codec=Codec.GZIP))
    broker.set_topics(topic("t"))
    assert fetch(broker, 0, 3).error_code == ErrorCode.MESSAGE_TOO_LARGE


def test_records_above_the_high_watermark_are_not_returned(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    append(broker, batch())
    for version in range(4):
        assert (fetch(broker, 0, version).high_watermark, offsets(fetch(broker, 0, version))) == (0, [])


def test_batches_are_converted_in_a_worker_thread(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_loop = []

    def convert(*arguments: Any) -> tuple[list[bytes], int]:
        on_loop.append(trio.lowlevel.in_trio_run())
        return convert_down(*arguments)

    monkeypatch.setattr("pykbroker.api.fetching.message_sets.convert_down", convert)
    broker.set_topics(topic("t"))
    append(broker, build_batch([Record(0, NOW_MS, None, b"v")]))
    assert (offsets(fetch(broker)), on_loop) == ([0], [False])


def test_oversized_batch_is_rejected_without_being_converted(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pykbroker.config.topic_settings.DEFAULT_DECOMPRESSED_BYTES", 2000)
    broker.set_topics(topic("t", config={"max.decompressed.message.bytes": "2000"}))
    append(broker, batch(bytes(2000)))
    monkeypatch.setattr("pykbroker.api.fetching.message_sets.convert_down", None)
    assert fetch(broker, 0, 3).error_code == ErrorCode.MESSAGE_TOO_LARGE
