"""Validation and conversion keep no object for each record or header, because a small batch can hold millions."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import RecordValidationError
from pykbroker.log.batches.old_message_formats import convert_down
from pykbroker.log.batches.validate import (
    CLIENT,
    MAX_RECORD_ERRORS,
    ValidationRules,
    header_of,
    validate_batch,
)
from pykbroker.server.sharing.dead_letters import MAX_BATCH_BYTES, decode_contents
from wire.errors import ErrorCode
from wire.records.batch import TIMESTAMP_TYPE_BIT, Codec, pack_header, read_header
from wire.records.compression import compress
from wire.records.record import Record, build_batch, read_records, write_record

NOW_MS = 1_700_000_000_000
COUNT = 50_000
COMPACTED = ValidationRules(TopicSettings(cleanup_policy=("compact",)))


@contextmanager
def at_most_bytes(limit: int) -> Iterator[None]:
    tracemalloc.start()
    try:
        yield
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak <= limit


def test_invalid_records_are_counted_without_keeping_them() -> None:
    batch = build_batch([Record(0, NOW_MS, None, b"")] * COUNT, codec=Codec.GZIP)
    with at_most_bytes(50 * COUNT), pytest.raises(RecordValidationError, match=f"rejected {COUNT}") as caught:
        validate_batch(batch, header_of(batch), COMPACTED, CLIENT, NOW_MS)
    assert len(caught.value.records) == MAX_RECORD_ERRORS


def test_invalid_timestamp_is_found_in_a_batch_that_claims_log_append_time() -> None:
    batch = build_batch([Record(0, 2 * NOW_MS, b"k", b"")], log_append_time_ms=NOW_MS)
    assert read_header(batch).attributes & TIMESTAMP_TYPE_BIT
    with pytest.raises(RecordValidationError) as caught:
        validate_batch(batch, header_of(batch), COMPACTED, CLIENT, NOW_MS)
    assert caught.value.code is ErrorCode.INVALID_TIMESTAMP


def test_offsets_are_corrected_without_keeping_the_records() -> None:
    record = bytearray()
    write_record(record, 0, 3, b"k", b"v", [("h", None)])
    body = compress(Codec.GZIP, record * COUNT)
    header = read_header(build_batch([Record(0, NOW_MS, b"k", b"v")], codec=Codec.GZIP))
    header = header._replace(batch_length=49 + len(body), count=COUNT, last_offset_delta=COUNT - 1)
    batch = pack_header(header, [body]) + body
    with at_most_bytes(60 * COUNT):
        header, _, tail = validate_batch(batch, header_of(batch), COMPACTED, CLIENT, NOW_MS)
    stored = read_records(bytes(16) + b"".join(tail), header)
    assert stored == [Record(offset, NOW_MS + 3, b"k", b"v", (("h", None),)) for offset in range(COUNT)]


def test_down_conversion_and_dead_letters_do_not_decode_headers() -> None:
    batch = build_batch([Record(0, NOW_MS, b"k", b"v", [("", None)] * COUNT)], codec=Codec.GZIP)
    with at_most_bytes(20 * COUNT):
        assert convert_down(batch, 1, 0, 10_000)[1] == 1
        assert decode_contents(batch, 0, 0) == {0: (b"k", b"v")}


def test_dead_letter_contents_stop_after_a_large_batch() -> None:
    large = [Record(0, NOW_MS, None, bytes(MAX_BATCH_BYTES))]
    data = b"".join(build_batch(large, base_offset=offset, codec=Codec.GZIP) for offset in range(3))
    contents = decode_contents(data, 0, 2)
    assert ([*contents], contents.end_offset) == ([0], 1)
