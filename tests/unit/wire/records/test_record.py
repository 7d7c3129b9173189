"""The records inside a batch: round trips, batches of other writers, and detection of corruption."""

from __future__ import annotations

import pytest
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from hypothesis import given, settings
from hypothesis import strategies as st

from wire.records.batch import Codec, CorruptBatch, InvalidRecord, read_header
from wire.records.parsing import summarize_records, validate_records
from wire.records.record import (
    Record,
    build_batch,
    decompress_records,
    read_records,
    read_varint,
    write_varint,
)

optional_bytes = st.none() | st.binary(max_size=200)
headers = st.lists(st.tuples(st.text(max_size=20), optional_bytes), max_size=3).map(tuple)
timestamps = st.integers(min_value=0, max_value=2**44)
records = st.builds(Record, st.just(0), timestamps, optional_bytes, optional_bytes, headers)


@given(st.integers(min_value=-(2**63), max_value=2**63 - 1))
def test_varints_round_trip(value: int) -> None:
    out = bytearray()
    write_varint(out, value)
    assert len(out) <= 10
    assert read_varint(bytes(out), 0, len(out)) == (value, len(out))
    with pytest.raises(InvalidRecord):
        read_varint(bytes(out), 0, len(out) - 1)


def test_varint_longer_than_ten_bytes_is_rejected() -> None:
    with pytest.raises(InvalidRecord, match="ten bytes"):
        read_varint(b"\xff" * 20, 0, 20)


@pytest.mark.slower
@settings(max_examples=60)
@given(st.lists(records, min_size=1, max_size=30), st.sampled_from(list(Codec)), st.integers(0, 2**40))
def test_records_round_trip_in_every_codec(listed: list[Record], codec: Codec, base_offset: int) -> None:
    batch = build_batch(listed, base_offset=base_offset, codec=codec)
    expected = [record._replace(offset=base_offset + i) for i, record in enumerate(listed)]
    assert read_records(batch) == expected
    assert read_records(memoryview(b"ab" + batch + b"cd"), pos=2) == expected
    header = read_header(batch)
    walk = summarize_records(decompress_records(batch, header), header)
    assert walk.has_consecutive_offsets
    assert walk.null_keys == sum(record.key is None for record in listed)
    assert walk.max_timestamp == max(record.timestamp for record in listed) == header.max_timestamp
    assert walk.min_timestamp == min(record.timestamp for record in listed)


@pytest.mark.parametrize("codec", list(Codec))
def test_batches_of_aiokafka_are_read(codec: Codec) -> None:
    builder = DefaultRecordBatchBuilder(2, codec, 0, -1, -1, -1, 100_000)
    for i in range(100):
        builder.append(i, 1000 + i, b"k%d" % i, b"v" * i, [("h", b"1")])
    batch = bytes(builder.build())
    assert read_header(batch).codec is codec
    assert read_records(batch) == [
        Record(i, 1000 + i, b"k%d" % i, b"v" * i, (("h", b"1"),)) for i in range(100)
    ]


def test_log_append_time_replaces_every_record_timestamp() -> None:
    batch = build_batch([Record(0, 1, b"a", b"b"), Record(0, 2, b"a", b"b")], log_append_time_ms=77)
    assert [record.timestamp for record in read_records(batch)] == [77, 77]


def test_header_key_with_invalid_utf8_round_trips() -> None:
    batch = build_batch([Record(0, 1, None, b"v", ((b"\xff\xfe".decode("utf-8", "surrogateescape"), b"1"),))])
    assert read_records(build_batch(read_records(batch))) == read_records(batch)
    assert b"\xff\xfe" in batch


SAMPLE = build_batch([Record(0, 5 + i, b"key", b"v" * 70, (("h", b"x"),)) for i in range(3)])


def damaged(edit: bytes, at: int) -> bytes:
    return SAMPLE[:at] + edit + SAMPLE[at + len(edit) :]


def check_both_parsers_reject(batch: bytes, **header_changes: int) -> None:
    """Check that `read_records` and `summarize_records` both reject a batch."""
    header = read_header(batch)._replace(**header_changes)
    with pytest.raises(InvalidRecord):
        read_records(batch, header)
    with pytest.raises(InvalidRecord):
        summarize_records(decompress_records(batch, header), header)


@pytest.mark.parametrize("count", [0, 1, 2, 4, 1000, -1, 2**31 - 1])
def test_wrong_record_count_is_rejected(count: int) -> None:
    check_both_parsers_reject(SAMPLE, count=count)


@pytest.mark.parametrize("at", [61, 63, 65, 66, 70])
@pytest.mark.parametrize(
    "byte", [b"\x00", b"\x03", b"\x05", b"\x7f", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"]
)
def test_both_parsers_agree_on_corrupt_lengths(at: int, byte: bytes) -> None:
    batch = damaged(byte, at)
    header = read_header(batch)
    outcomes = []
    for attempt in (
        lambda: read_records(batch, header),
        lambda: summarize_records(decompress_records(batch, header), header),
    ):
        try:
            attempt()
            outcomes.append(True)
        except InvalidRecord:
            outcomes.append(False)
    assert outcomes[0] == outcomes[1]
    if at == 61:
        assert outcomes == [False, False]


@given(st.binary(max_size=300), st.integers(-5, 40))
def test_garbage_raises_nothing_but_invalid_record(body: bytes, count: int) -> None:
    header = read_header(SAMPLE)._replace(count=count, batch_length=49 + len(body))
    batch = SAMPLE[:61] + body
    for attempt in (
        lambda: read_records(batch, header),
        lambda: summarize_records(decompress_records(batch, header), header),
    ):
        try:
            attempt()
        except InvalidRecord:
            continue


def make_records(count: int, spread_ms: int = 1, **what: object) -> list[Record]:
    return [Record(0, 1000 + i * spread_ms, b"k%d" % i, b"v" * i)._replace(**what) for i in range(count)]


@pytest.mark.parametrize(
    "records",
    [
        make_records(1),
        make_records(300),  # Value lengths and offset deltas of one and two bytes.
        make_records(3, 9000),  # Timestamp deltas of three bytes.
        make_records(2, value=b"v" * 20_000),
        make_records(2, key=b"k" * 200),
        make_records(2, key=b"k" * 20_000, value=None),
        make_records(20, key=None, value=None),
        make_records(70, headers=(("name", b"value"), ("", None))),
        make_records(
            700, headers=(("name", b"value"), ("", None))
        ),  # Long enough for the extension to yield the GIL.
        [*make_records(400), *make_records(2, value=b"v" * 150_000), *make_records(400)],
    ],
)
def test_validation_accepts_complete_records_only_with_the_exact_count(records: list[Record]) -> None:
    data = memoryview(build_batch(records))[61:]
    assert validate_records(data, len(records)) == records[-1].timestamp - 1000
    for count in (len(records) - 1, len(records) + 1, 1 << 30):
        with pytest.raises(InvalidRecord):
            validate_records(data, count)
    for cut in (data[:-1], bytes(data) + b"\0"):
        with pytest.raises(InvalidRecord):
            validate_records(cut, len(records))


def test_non_consecutive_offset_deltas_are_reported() -> None:
    header = read_header(SAMPLE)
    data = bytearray(SAMPLE[61:])
    # The offset delta follows the length (2 bytes), the attributes and the timestamp delta.
    assert data[4] == 0
    data[4] = 2
    assert not summarize_records(bytes(data), header).has_consecutive_offsets


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_impossible_record_count_is_rejected_before_allocating(codec: Codec) -> None:
    batch = build_batch([Record(0, 1, None, b"x")], codec=codec)
    with pytest.raises(InvalidRecord, match="cannot hold"):
        decompress_records(batch, read_header(batch)._replace(count=2**31 - 1))


def test_unknown_codec_and_corrupt_data_raise_different_errors() -> None:
    batch = build_batch([Record(0, 1, None, b"x" * 100)], codec=Codec.GZIP)
    with pytest.raises(InvalidRecord):
        read_records(batch, read_header(batch)._replace(attributes=5))
    with pytest.raises(CorruptBatch):
        read_records(batch[:70] + b"\0\0\0\0" + batch[74:])


@pytest.mark.parametrize("content", [b"", b"\x00", b"data"])
@pytest.mark.parametrize(
    "kind", [bytearray, memoryview, type("Falsy", (bytes,), {"__bool__": lambda _: False})]
)
def test_any_buffer_is_encoded_like_bytes(kind: type, content: bytes) -> None:
    """The truth value of a buffer need not depend on its length. That of a NumPy array does not."""
    expected = build_batch([Record(0, 0, content, content)])
    assert build_batch([Record(0, 0, kind(content), kind(content))]) == expected
