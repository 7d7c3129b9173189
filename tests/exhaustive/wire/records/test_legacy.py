"""Message sets v0 and v1: compatibility with kafka-python and aiokafka, and detection of corruption."""

from __future__ import annotations

import struct
import tracemalloc
import warnings
from collections.abc import Iterable
from itertools import product
from zlib import crc32

import lz4.frame
import pytest
import xxhash
from aiokafka.record.legacy_records import LegacyRecordBatch as AioBatch
from aiokafka.record.legacy_records import LegacyRecordBatchBuilder as AioBuilder
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.wire.message_sets import read_all_messages
from wire.records.batch import CODEC_MASK, TIMESTAMP_TYPE_BIT, Codec, CorruptBatch, InvalidRecord
from wire.records.compression import TooLarge, compress
from wire.records.legacy import (
    Message,
    UnsupportedCodec,
    build_wrapper,
    message_bounds,
    read_messages,
    repair_lz4,
    verify_crc,
    with_legacy_lz4_checksum,
    write_message,
)
from wire.records.lz4_frames import xxh32

with warnings.catch_warnings(action="ignore"):
    from kafka.record.legacy_records import LegacyRecordBatch, LegacyRecordBatchBuilder

CODECS = [Codec.NONE, Codec.GZIP, Codec.SNAPPY, Codec.LZ4]
COMPRESSED = CODECS[1:]
MAGICS = [0, 1]

Entry = tuple[int, int, bytes | None, bytes | None]  # offset, timestamp, key, value
optional_bytes = st.none() | st.binary(max_size=200)
entries = st.lists(
    st.tuples(st.integers(0, 2**40), st.integers(0, 2**44), optional_bytes, optional_bytes),
    min_size=1,
    max_size=20,
).map(lambda listed: [(index + listed[0][0], *rest) for index, (_, *rest) in enumerate(listed)])

ENTRIES: list[Entry] = [(7, 1000, b"k", b"v" * 50), (8, 990, None, b"w"), (9, 1005, b"", None)]


def build_set(magic: int, listed: Iterable[Entry], codec: Codec = Codec.NONE, attributes: int = 0) -> bytes:
    """Return a message set as an old broker stores it. In a v1 wrapper the inner offsets are relative to the first."""
    out = bytearray()
    listed = list(listed)
    base = listed[0][0] if codec and magic else 0
    for offset, timestamp, key, value in listed:
        write_message(out, magic, offset - base, timestamp, key, value, attributes)
    if not codec:
        return bytes(out)
    newest = max(timestamp for _, timestamp, _, _ in listed)
    return build_wrapper(out, codec, magic, listed[-1][0], newest, attributes)


def as_messages(magic: int, listed: Iterable[Entry], attributes: int = 0) -> list[Message]:
    return [
        Message(offset, magic, attributes, timestamp if magic else -1, key, value)
        for offset, timestamp, key, value in listed
    ]


@settings(max_examples=60)
@given(st.sampled_from(MAGICS), st.sampled_from(CODECS), entries)
def test_message_set_round_trips(magic: int, codec: Codec, listed: list[Entry]) -> None:
    assert read_all_messages(build_set(magic, listed, codec)) == as_messages(magic, listed)


@settings(max_examples=60)
@given(st.sampled_from(MAGICS), st.sampled_from(CODECS), entries)
def test_kafka_python_reads_our_message_sets(magic: int, codec: Codec, listed: list[Entry]) -> None:
    data = build_set(magic, listed, codec)
    found = []
    for begin, end in message_bounds(data):
        batch = LegacyRecordBatch(data[begin:end], magic)
        assert batch.validate_crc()
        found += [(record.offset, record.timestamp, record.key, record.value) for record in batch]
    assert found == [(o, t if magic else None, k, v) for o, t, k, v in listed]


@settings(max_examples=60)
@given(st.sampled_from(MAGICS), st.sampled_from(CODECS), entries)
def test_message_sets_of_kafka_python_are_read(magic: int, codec: Codec, listed: list[Entry]) -> None:
    """A producer numbers its messages from 0."""
    builder = LegacyRecordBatchBuilder(magic, codec, 1 << 20)
    counted = [(index, *rest) for index, (_, *rest) in enumerate(listed)]
    for entry in counted:
        assert builder.append(*entry)
    assert read_all_messages(bytes(builder.build())) == as_messages(magic, counted)


@pytest.mark.parametrize(
    ("magic", "codec"), [each for each in product(MAGICS, CODECS) if each != (0, Codec.LZ4)]
)
def test_aiokafka_agrees_in_both_directions(magic: int, codec: Codec) -> None:
    """aiokafka does not support LZ4 in v0."""
    builder = AioBuilder(magic, codec, 1 << 20)
    listed = [(index, 1000 + index, b"k%d" % index, b"v" * index) for index in range(100)]
    for offset, timestamp, key, value in listed:
        builder.append(offset, timestamp=timestamp, key=key, value=value)
    assert read_all_messages(bytes(builder.build())) == as_messages(magic, listed)
    data = build_set(magic, ENTRIES, codec)
    found = [
        (record.offset, record.timestamp if magic else 0, record.key, record.value)
        for begin, end in message_bounds(data)
        for record in AioBatch(data[begin:end], magic)
    ]
    assert found == [(o, t if magic else 0, k, v) for o, t, k, v in ENTRIES]


@pytest.mark.parametrize("codec", COMPRESSED)
def test_log_append_time_of_a_wrapper_applies_to_all_inner_messages(codec: Codec) -> None:
    inner = build_set(1, [(0, 5, b"k", b"a"), (1, 6, b"k", b"b")])
    wrapper = build_wrapper(inner, codec, 1, 11, 777, TIMESTAMP_TYPE_BIT)
    assert [(m.offset, m.timestamp) for m in read_all_messages(wrapper)] == [(10, 777), (11, 777)]
    assert [r.timestamp for r in LegacyRecordBatch(wrapper, 1)] == [777, 777]


def test_v1_inner_offsets_are_relative_to_the_wrapper_offset() -> None:
    # As after compaction: a gap, and no offset 0.
    inner = build_set(1, [(3, 5, b"k", b"a"), (7, 6, b"k", b"b")])
    for offset, expected in ((107, [103, 107]), (7, [3, 7]), (0, [3, 7])):
        wrapper = build_wrapper(inner, Codec.GZIP, 1, offset, 6)
        assert [message.offset for message in read_all_messages(wrapper)] == expected
    with pytest.raises(InvalidRecord, match="offset 6 around a message with offset 7"):
        read_all_messages(build_wrapper(inner, Codec.GZIP, 1, 6, 6))


@pytest.mark.parametrize("magic", MAGICS)
def test_incomplete_last_message_is_skipped(magic: int) -> None:
    """An old fetch response can end at any byte."""
    data = build_set(magic, ENTRIES)
    whole = len(build_set(magic, ENTRIES[:2]))
    for cut in range(whole, len(data)):
        assert read_all_messages(data[:cut]) == as_messages(magic, ENTRIES[:2])
    for codec in COMPRESSED:
        assert read_all_messages(build_wrapper(data[:-1], codec, magic, 8, 5)) == as_messages(
            magic, ENTRIES[:2]
        )


@pytest.mark.parametrize("magic", MAGICS)
def test_any_corrupt_byte_is_detected(magic: int) -> None:
    data = build_set(magic, ENTRIES[:1])
    for at in range(12, len(data)):
        damaged = bytearray(data)
        damaged[at] ^= 0x41
        with pytest.raises((CorruptBatch, InvalidRecord)):
            list(read_messages(bytes(damaged)))
    with pytest.raises(CorruptBatch, match="stored crc"):
        verify_crc(data[:-1] + b"?", 0, len(data))
    (message,) = read_messages(data[:-1] + b"?", verify=False)
    assert message.value == b"v" * 49 + b"?"


@pytest.mark.parametrize("codec", COMPRESSED)
def test_corruption_inside_a_wrapper_is_detected(codec: Codec) -> None:
    inner = build_set(1, ENTRIES)
    with pytest.raises(CorruptBatch, match="stored crc"):
        read_all_messages(build_wrapper(inner[:-2] + b"!!", codec, 1, 9, 5))
    with pytest.raises(CorruptBatch):
        read_all_messages(build_set(1, [(0, 0, None, b"no " + codec.name.encode())], attributes=codec))


def framed(body: bytes, size: int | None = None) -> bytes:
    """Return a message with a valid checksum. `body` starts at the magic byte."""
    return struct.pack(">qiI", 0, len(body) + 4 if size is None else size, crc32(body)) + body


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (framed(b"\0" * 30, size=13), CorruptBatch),
        (framed(b"\0" * 30, size=-1), CorruptBatch),
        (framed(b"\3" + b"\0" * 30), CorruptBatch),
        (framed(b"\xff" + b"\0" * 30), CorruptBatch),
        (framed(b"\2" + b"\0" * 60), InvalidRecord),
        (framed(b"\1" + b"\0" * 12), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, -2, 0)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, 1, 0)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, 2**31 - 1, 0)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, -1, -2)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, -1, 1)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, -1, 2**31 - 1)), InvalidRecord),
        (framed(struct.pack(">bbii", 0, 0, -1, 0) + b"rest"), InvalidRecord),
    ],
)
def test_inconsistent_sizes_are_rejected(data: bytes, error: type[Exception]) -> None:
    with pytest.raises(error):
        list(read_messages(data))


@settings(max_examples=200)
@given(st.binary(max_size=200), st.sampled_from(MAGICS))
def test_garbage_raises_only_record_errors(body: bytes, magic: int) -> None:
    for data in (body, framed(bytes([magic, 0]) + body), framed(bytes([magic]) + body)):
        try:
            read_all_messages(data, 10_000)
        except (CorruptBatch, InvalidRecord):
            continue


@pytest.mark.parametrize("magic", MAGICS)
def test_nested_mixed_and_empty_wrappers_are_rejected(magic: int) -> None:
    wrapper = build_set(magic, ENTRIES, Codec.GZIP)
    with pytest.raises(InvalidRecord, match="inside a compressed message"):
        read_all_messages(build_wrapper(wrapper, Codec.GZIP, magic, 9, 0))
    with pytest.raises(InvalidRecord, match="in a wrapper of"):
        read_all_messages(build_wrapper(build_set(1 - magic, ENTRIES), Codec.GZIP, magic, 9, 0))
    with pytest.raises(InvalidRecord, match="no messages inside"):
        read_all_messages(build_wrapper(b"", Codec.GZIP, magic, 9, 0))
    with pytest.raises(InvalidRecord, match="without a value"):
        read_all_messages(build_set(magic, [(0, 0, None, None)], attributes=Codec.GZIP))


@pytest.mark.parametrize("codec", [4, 5, 7])
def test_zstd_and_unknown_codecs_are_rejected(codec: int) -> None:
    with pytest.raises(UnsupportedCodec):
        read_all_messages(build_set(1, ENTRIES[:1], attributes=codec))


@pytest.mark.parametrize("magic", MAGICS)
@pytest.mark.parametrize("codec", COMPRESSED)
def test_decompression_bomb_is_stopped_at_the_limit(magic: int, codec: Codec) -> None:
    bomb = build_set(magic, [(0, 0, None, bytes(32 << 20))], codec)
    tracemalloc.start()
    try:
        with pytest.raises(TooLarge):
            read_all_messages(bomb, 1 << 20)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8 << 20


def lz4_wrapper(frame: bytes) -> bytes:
    return build_set(0, [(0, 0, None, frame)], attributes=Codec.LZ4)


def test_limit_applies_to_an_lz4_frame_with_a_false_or_missing_size() -> None:
    """The checksum of the frame's header is recomputed, so only the size is wrong."""
    inner = build_set(0, [(0, 0, None, bytes(1 << 20))])
    honest = bytearray(lz4.frame.compress(inner, store_size=True, block_linked=False))
    for stated in (0, 1, 100, 1 << 62, (1 << 64) - 1):
        honest[6:14] = stated.to_bytes(8, "little")
        for frame in (with_legacy_lz4_checksum(honest), repair_lz4(honest)):
            with pytest.raises((TooLarge, CorruptBatch)):
                read_all_messages(lz4_wrapper(frame), 10_000)
    without = lz4.frame.compress(inner, store_size=False, block_linked=False)
    with pytest.raises(TooLarge):
        read_all_messages(lz4_wrapper(without), 10_000)
    assert len(read_all_messages(lz4_wrapper(without), len(inner))) == 1


def test_gzip_trailer_with_a_false_size_is_corrupt() -> None:
    packed = bytearray(compress(Codec.GZIP, build_set(0, ENTRIES)))
    packed[-4:] = (1).to_bytes(4, "little")
    with pytest.raises(CorruptBatch):
        read_all_messages(build_set(0, [(0, 0, None, bytes(packed))], attributes=Codec.GZIP))


# -- LZ4 in v0


def test_lz4_header_checksum_is_deliberately_wrong_in_v0_and_correct_in_v1() -> None:
    """The v0 header checksum also covers the magic number (KAFKA-3160)."""
    (old,), (new,) = (list(read_messages(build_set(magic, ENTRIES, Codec.LZ4))) for magic in MAGICS)
    assert old.value is not None
    assert new.value is not None
    assert old.value[6] == xxhash.xxh32(old.value[:6]).intdigest() >> 8 & 0xFF
    assert new.value[6] == xxhash.xxh32(new.value[4:6]).intdigest() >> 8 & 0xFF
    assert repair_lz4(old.value) == lz4.frame.compress(
        lz4.frame.decompress(repair_lz4(old.value)),
        compression_level=0,
        block_size=4,
        block_linked=False,
        store_size=False,
    )
    with pytest.raises(RuntimeError):
        lz4.frame.decompress(old.value)


@pytest.mark.parametrize("store_size", [False, True])
def test_v0_lz4_is_read_with_either_header_checksum(store_size: bool) -> None:
    """Some old producers followed the LZ4 specification."""
    right = lz4.frame.compress(build_set(0, ENTRIES), store_size=store_size)
    wrong = with_legacy_lz4_checksum(right)
    assert wrong != right
    assert repair_lz4(wrong) == right
    for frame in (right, wrong):
        assert read_all_messages(lz4_wrapper(frame)) == as_messages(0, ENTRIES)


def test_invalid_lz4_headers_are_rejected() -> None:
    for frame in (
        b"",
        b"\x04\x22",
        b"\x04\x22\x4d\x18\x40\x40",
        b"\x04\x22\x4d\x18\x68\x40" + bytes(7),
        b"\0" * 20,
    ):
        with pytest.raises(CorruptBatch):
            read_all_messages(lz4_wrapper(frame))
    with pytest.raises(CorruptBatch, match="dictionary"):
        read_all_messages(lz4_wrapper(b"\x04\x22\x4d\x18\x41\x40" + bytes(20)))


@given(st.binary(max_size=15))
def test_xxh32_matches_the_xxhash_library(data: bytes) -> None:
    assert xxh32(data) == xxhash.xxh32(data).intdigest()


def test_v0_attributes_keep_only_the_codec() -> None:
    (message,) = read_messages(build_set(0, ENTRIES[:1], attributes=TIMESTAMP_TYPE_BIT | Codec.SNAPPY))
    assert message.attributes == message.attributes & CODEC_MASK == Codec.SNAPPY
