"""Tests of produced batch validation. The error codes are from Kafka 4.3.1 or its LogValidator."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from pykbroker.config.topic_settings import NEVER
from pykbroker.errors import ApiError, RecordValidationError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log
from tests.support.log.log_contents import log_summary
from wire.errors import ErrorCode
from wire.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    Codec,
    iterate_batches,
    pack_header,
    read_header,
    verify_crc,
)
from wire.records.compression import compress
from wire.records.record import Record, build_batch, read_records

NOW = 1_700_000_000_000
RECORDS = [Record(0, NOW + i, b"k", b"v" * 30) for i in range(5)]
VALID = build_batch(RECORDS)


def modified_batch(body: bytes | None = None, source: bytes = VALID, **fields: Any) -> bytes:
    """Return a batch with other header fields or another body, and a valid checksum."""
    data = source[61:] if body is None else body
    header = read_header(source)._replace(batch_length=49 + len(data), **fields)
    return pack_header(header, [data]) + data


def rejection_code(
    log: Log, records: bytes, now_ms: int = NOW, origin: AppendOrigin = AppendOrigin.CLIENT
) -> ErrorCode:
    before = log_summary(log)
    with pytest.raises(ApiError) as caught:
        log.append(records, 0, now_ms, origin)
    assert log_summary(log) == before
    assert caught.value.message
    return caught.value.code


def stored(log: Log) -> tuple[Any, list[Record]]:
    data = log.read(0, 1 << 20, 1 << 62)
    ((_, header),) = iterate_batches(data)
    verify_crc(data, header)
    return header, read_records(data)


@pytest.mark.parametrize(
    ("records", "code"),
    [
        (b"", ErrorCode.INVALID_RECORD),
        (VALID[:11], ErrorCode.INVALID_RECORD),
        (VALID[:-1], ErrorCode.INVALID_RECORD),
        (VALID + VALID, ErrorCode.INVALID_RECORD),
        (VALID[:16] + b"\3" + VALID[17:], ErrorCode.CORRUPT_MESSAGE),
        (VALID[:16] + b"\1" + VALID[17:], ErrorCode.CORRUPT_MESSAGE),
        (VALID[:8] + bytes(4) + VALID[12:], ErrorCode.CORRUPT_MESSAGE),
        (VALID[:8] + (40).to_bytes(4, "big") + VALID[12:], ErrorCode.CORRUPT_MESSAGE),
        (VALID[:-1] + b"?", ErrorCode.CORRUPT_MESSAGE),
        (VALID[:17] + bytes(4) + VALID[21:], ErrorCode.CORRUPT_MESSAGE),
        (VALID + b"\0\0\0\0\0\0\0\0\0\0\0\1", ErrorCode.CORRUPT_MESSAGE),
        (modified_batch(base_offset=3), ErrorCode.INVALID_RECORD),
        (modified_batch(count=0, last_offset_delta=-1), ErrorCode.INVALID_RECORD),
        (modified_batch(count=4), ErrorCode.INVALID_RECORD),
        (modified_batch(last_offset_delta=5), ErrorCode.INVALID_RECORD),
        (modified_batch(count=-5, last_offset_delta=-6), ErrorCode.INVALID_RECORD),
        (modified_batch(count=1000, last_offset_delta=999), ErrorCode.INVALID_RECORD),
        (modified_batch(attributes=CONTROL_BIT), ErrorCode.INVALID_RECORD),
        (modified_batch(producer_id=3, producer_epoch=0, base_sequence=-1), ErrorCode.INVALID_RECORD),
        (modified_batch(attributes=5), ErrorCode.UNSUPPORTED_COMPRESSION_TYPE),
        (modified_batch(b"\x7f" + VALID[62:]), ErrorCode.INVALID_RECORD),
    ],
)
def test_malformed_batch_is_rejected(
    disk: Any, open_log: Callable[..., Log], records: bytes, code: ErrorCode
) -> None:
    assert rejection_code(open_log(disk), records) is code


@pytest.mark.parametrize("count", [1, 2, 8, 9, 1000])
def test_wrong_record_count_is_rejected(disk: Any, open_log: Callable[..., Log], count: int) -> None:
    log = open_log(disk)
    batch = build_batch([RECORDS[0]] * (count + 1))
    assert (
        rejection_code(log, modified_batch(source=batch, count=count, last_offset_delta=count - 1))
        is ErrorCode.INVALID_RECORD
    )


def test_partial_batch_after_a_complete_one_is_dropped(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    assert log.append(VALID + VALID[:-1], 0, NOW).last_offset == 4
    assert log.size_bytes == len(VALID)
    assert log.append(memoryview(VALID + VALID[:5]), 0, NOW).last_offset == 9


@pytest.mark.parametrize("codec", list(Codec))
@pytest.mark.parametrize(
    "stated", [-1, 0, NOW - 1, NOW + 3, NOW + 100, NOW - 2 * 3_600_000, NOW + 2 * 3_600_000]
)
def test_wrong_max_timestamp_is_corrected(
    disk: Any, open_log: Callable[..., Log], codec: Codec, stated: int
) -> None:
    """Sarama before 1.45.1 sends -1, which would make retention delete fresh records."""
    log = open_log(disk, message_timestamp_after_max_ms=NEVER)
    source = build_batch(RECORDS, codec=codec, producer_id=5, producer_epoch=1, base_sequence=0)
    log.append(modified_batch(source=source, max_timestamp=stated), 2, NOW)
    header, records = stored(log)
    assert (header.max_timestamp, header.base_timestamp, header.codec) == (NOW + 4, NOW, codec)
    assert (header.producer_id, header.partition_leader_epoch) == (5, 2)
    assert [record.timestamp for record in records] == [record.timestamp for record in RECORDS]
    assert log.segments[0].largest_timestamp() == NOW + 4
    assert log.producers.entries[5].last_timestamp == NOW + 4


@pytest.mark.parametrize("codec", list(Codec))
def test_base_timestamp_may_differ_from_the_first_record(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    records = [Record(0, NOW + after, b"k", b"v") for after in (10, 7, 3)]
    batch = build_batch([Record(0, NOW + 20, b"k", b"v"), *records], codec=Codec.NONE)
    first = (len(batch) - 61) // 4
    body = bytearray(batch[61 + first :])
    for index in range(3):
        body[index * first + 3] = index << 1
    data = compress(codec, bytes(body))
    log = open_log(disk)
    log.append(
        modified_batch(data, batch, count=3, last_offset_delta=2, attributes=int(codec), max_timestamp=NOW),
        0,
        NOW,
    )
    header, read = stored(log)
    assert [record.timestamp for record in read] == [NOW + 10, NOW + 7, NOW + 3]
    assert header.max_timestamp == NOW + 10


def test_records_without_timestamps_are_accepted(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    batch = build_batch([Record(0, -1, b"k", b"v")] * 2, codec=Codec.LZ4)
    log.append(batch, 0, NOW)
    assert stored(log)[0].max_timestamp == -1


@pytest.mark.parametrize("codec", list(Codec))
def test_delete_horizon_attribute_from_a_client_is_cleared(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    """A delete horizon in the past would make compaction remove tombstones before consumers see them."""
    log = open_log(disk)
    source = build_batch(RECORDS, codec=codec)
    log.append(modified_batch(source=source, attributes=codec | DELETE_HORIZON_BIT), 0, NOW)
    header, records = stored(log)
    assert header.attributes == codec
    assert [record.timestamp for record in records] == [record.timestamp for record in RECORDS]


def test_overflowing_timestamp_is_rejected(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, message_timestamp_after_max_ms=NEVER)
    assert rejection_code(log, modified_batch(base_timestamp=(1 << 63) - 2)) is ErrorCode.INVALID_RECORD


def test_batch_size_is_limited_by_max_message_bytes_and_segment_bytes(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    assert (
        rejection_code(open_log(disk, max_message_bytes=len(VALID) - 1), VALID) is ErrorCode.MESSAGE_TOO_LARGE
    )
    log = open_log(disk, max_message_bytes=len(VALID), segment_bytes=len(VALID) - 1)
    assert rejection_code(log, VALID) is ErrorCode.RECORD_LIST_TOO_LARGE
    assert open_log(disk, max_message_bytes=len(VALID), segment_bytes=len(VALID)).append(VALID, 0, NOW)


def test_timestamp_too_far_in_the_future_is_rejected(disk: Any, open_log: Callable[..., Log]) -> None:
    """message.timestamp.after.max.ms is an hour by default (KIP-1030)."""
    log = open_log(disk)
    late = NOW + 4 - 3_600_000
    assert rejection_code(log, VALID, late - 1) is ErrorCode.INVALID_TIMESTAMP
    log.append(VALID, 0, late)


def test_too_old_timestamp_in_any_record_is_rejected(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, message_timestamp_before_max_ms=1000)
    log.append(VALID, 0, NOW + 1000)
    assert rejection_code(log, VALID, NOW + 1001) is ErrorCode.INVALID_TIMESTAMP
    middle = build_batch([RECORDS[0], RECORDS[0]._replace(timestamp=NOW - 5000), RECORDS[0]])
    assert rejection_code(log, middle) is ErrorCode.INVALID_TIMESTAMP
    log.append(build_batch([Record(0, -1, None, b"")]), 0, NOW)


@pytest.mark.parametrize("codec", list(Codec))
def test_compacted_topic_rejects_records_without_a_key(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    log = open_log(disk, cleanup_policy=("compact",))
    log.append(build_batch(RECORDS, codec=codec), 0, NOW)
    keyless = build_batch([*RECORDS, Record(0, NOW, None, b"x")], codec=codec)
    assert rejection_code(log, keyless) is ErrorCode.INVALID_RECORD
    marker = build_batch([Record(0, NOW, None, b"x")], attributes=CONTROL_BIT)
    log.append(marker, 0, NOW, AppendOrigin.COORDINATOR)


@pytest.mark.parametrize("codec", list(Codec))
def test_compacted_topic_validates_compressed_records(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    log = open_log(disk, cleanup_policy=("compact",))
    batch = build_batch(RECORDS, codec=codec)
    wrong = modified_batch(source=batch, count=6, last_offset_delta=5)
    assert rejection_code(log, wrong) is ErrorCode.INVALID_RECORD
    if codec is not Codec.NONE:
        assert rejection_code(log, modified_batch(b"\x7f" + batch[62:], batch)) is ErrorCode.CORRUPT_MESSAGE


@pytest.mark.parametrize("codec", list(Codec)[1:])
def test_compressed_records_are_validated_unless_that_is_disabled(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    batch = build_batch(RECORDS, codec=codec)
    wrong = modified_batch(source=batch, count=6, last_offset_delta=5)
    assert open_log(disk, validate_all_records=False).append(wrong, 0, NOW).last_offset == 5
    strict = open_log(type(disk)())
    assert rejection_code(strict, wrong) is ErrorCode.INVALID_RECORD
    assert rejection_code(strict, modified_batch(b"\x7f" + batch[62:], batch)) is ErrorCode.CORRUPT_MESSAGE
    assert strict.append(batch, 0, NOW).last_offset == 4


@pytest.mark.parametrize("codec", list(Codec)[1:])
def test_compressed_batch_with_an_impossible_record_count_is_rejected(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    batch = build_batch(RECORDS, codec=codec)
    inflated = modified_batch(source=batch, count=(1 << 31) - 1, last_offset_delta=(1 << 31) - 2)
    for validates_all in False, True:
        log = open_log(type(disk)(), validate_all_records=validates_all)
        assert rejection_code(log, inflated) is ErrorCode.INVALID_RECORD
    many = [Record(0, NOW, None, b"")] * 5000
    assert open_log(disk).append(build_batch(many, codec=codec), 0, NOW).last_offset == 4999


@pytest.mark.parametrize("codec", list(Codec))
def test_decompressed_record_size_is_limited(disk: Any, open_log: Callable[..., Log], codec: Codec) -> None:
    """This is max.decompressed.message.bytes of Kafka 4.4. Only max.message.bytes limits uncompressed records."""
    log = open_log(disk, max_decompressed_message_bytes=1000)
    small, large = (Record(0, NOW, None, b"v" * size, ()) for size in (900, 1000))
    assert log.append(build_batch([small, small], codec=codec), 0, NOW).last_offset == 1
    batch = build_batch([small, large], codec=codec)
    if codec is Codec.NONE:
        assert log.append(batch, 0, NOW).last_offset == 3
    else:
        assert rejection_code(log, batch) is ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("codec", list(Codec))
def test_log_append_time_replaces_the_record_timestamps(
    disk: Any, open_log: Callable[..., Log], codec: Codec
) -> None:
    log = open_log(disk, message_timestamp_type="LogAppendTime")
    batch = build_batch(RECORDS, codec=codec, producer_id=5, producer_epoch=1, base_sequence=0)
    appended = log.append(batch, 3, NOW + 777)
    assert appended.log_append_time_ms == NOW + 777
    header, records = stored(log)
    assert header.is_log_append_time
    assert (header.max_timestamp, header.partition_leader_epoch, header.producer_id) == (NOW + 777, 3, 5)
    assert [record.timestamp for record in records] == [NOW + 777] * 5
    assert [record.value for record in records] == [record.value for record in RECORDS]
    assert rejection_code(log, modified_batch(attributes=TIMESTAMP_TYPE_BIT)) is ErrorCode.INVALID_TIMESTAMP
    assert log.append(batch, 3, NOW).duplicate


def test_log_append_time_attribute_from_a_client_is_cleared(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    assert log.append(modified_batch(attributes=TIMESTAMP_TYPE_BIT), 0, NOW).log_append_time_ms == -1
    header, records = stored(log)
    assert not header.is_log_append_time
    assert [record.timestamp for record in records] == [record.timestamp for record in RECORDS]


@pytest.mark.parametrize("source", list(Codec))
@pytest.mark.parametrize("topic_codec", ["uncompressed", "gzip", "snappy", "lz4", "zstd"])
def test_batch_is_recompressed_with_the_topic_codec(
    disk: Any, open_log: Callable[..., Log], source: Codec, topic_codec: str
) -> None:
    log = open_log(disk, compression_type=topic_codec)
    batch = build_batch(RECORDS, codec=source, producer_id=5, producer_epoch=1, base_sequence=9)
    log.append(batch, 2, NOW)
    header, records = stored(log)
    assert header.codec.name.lower() == topic_codec.replace("uncompressed", "none")
    assert (header.producer_id, header.base_sequence, header.partition_leader_epoch) == (5, 9, 2)
    assert records == [record._replace(offset=i) for i, record in enumerate(RECORDS)]
    log.abandon()
    log = open_log(disk, compression_type=topic_codec)
    assert (log.log_end_offset, log.truncated_bytes) == (5, 0)


def test_batch_that_is_too_large_after_recompression_is_rejected(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, compression_type="uncompressed", max_message_bytes=2000)
    bomb = build_batch([Record(0, NOW, b"k", bytes(5000))], codec=Codec.ZSTD)
    assert rejection_code(log, bomb) is ErrorCode.MESSAGE_TOO_LARGE


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.LZ4])
def test_wrong_offset_deltas_are_corrected(disk: Any, open_log: Callable[..., Log], codec: Codec) -> None:
    """Some old clients number their records wrongly. Kafka rewrites such batches if they are compressed."""
    plain = bytearray(VALID)
    record_size = (len(VALID) - 61) // 5
    plain[61 + record_size + 3] = 8
    packed = compress(codec, bytes(plain[61:]))
    batch = modified_batch(packed, attributes=int(codec))
    assert [record.offset for record in read_records(batch)] == [0, 4, 2, 3, 4]
    for policy in "compact", "delete":
        log = open_log(type(disk)(), cleanup_policy=(policy,))
        log.append(batch, 0, NOW)
        assert [record.offset for record in stored(log)[1]] == [0, 1, 2, 3, 4]


def test_coordinator_can_append_control_batches_without_sequences(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    batch = modified_batch(
        attributes=CONTROL_BIT | TRANSACTIONAL_BIT, producer_id=3, producer_epoch=0, base_sequence=-1
    )
    assert log.append(batch, 0, NOW, AppendOrigin.COORDINATOR).last_offset == 4


def test_updated_settings_apply_to_the_next_append(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    log.append(VALID, 0, NOW)
    log.update_settings(replace(log.settings, max_message_bytes=100))
    assert rejection_code(log, VALID) is ErrorCode.MESSAGE_TOO_LARGE
    log.update_settings(replace(log.settings, max_message_bytes=1000, segment_bytes=len(VALID)))
    log.append(VALID, 0, NOW)
    assert len(log.segments) == 2


def test_record_errors_list_each_index_and_invalid_timestamp_takes_precedence(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, cleanup_policy=("compact",), message_timestamp_after_max_ms=1000)
    records = [RECORDS[0], Record(0, NOW, None, b"v"), Record(0, NOW + 9000, b"k", b"v")]
    with pytest.raises(RecordValidationError) as caught:
        log.append(build_batch(records), 0, NOW)
    assert caught.value.code is ErrorCode.INVALID_TIMESTAMP
    assert [index for index, _ in caught.value.records] == [1, 2]


def test_out_of_range_max_timestamp_is_corrected_if_the_records_are_valid(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, message_timestamp_after_max_ms=1000)
    log.append(modified_batch(max_timestamp=NOW + 9000), 0, NOW)
    header, records = stored(log)
    assert header.max_timestamp == max(record.timestamp for record in records)
