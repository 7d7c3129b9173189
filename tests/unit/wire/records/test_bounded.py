"""Bounded decompression returns what the general one does, or gives up."""

from __future__ import annotations

import gzip
import zlib

import cramjam
import lz4.frame
import pytest

from tests.support.seeds import seeded_random
from wire.records import bounded, lz4_frames
from wire.records.batch import Codec, CorruptBatch
from wire.records.bounded import MAX_BLOCKS, MAX_BYTES, STEP_BYTES, decompress_bounded
from wire.records.compression import XERIAL_HEADER, compress, compress_pieces, decompress


def lz4_writer(**options):
    return Codec.LZ4, lambda data: lz4.frame.compress(data, block_linked=False, **options)


WRITERS = {
    **{
        codec.name: (codec, lambda data, codec=codec: compress(codec, data))
        for codec in Codec
        if codec != Codec.NONE
    },
    "raw snappy": (Codec.SNAPPY, lambda data: bytes(cramjam.snappy.compress_raw(data))),
    "zstd without a size": (Codec.ZSTD, lambda data: b"".join(compress_pieces(Codec.ZSTD, [data, b""]))),
    "LZ4 with a size": lz4_writer(store_size=True),
    "LZ4 with checksums": lz4_writer(content_checksum=True, block_checksum=True),
    "LZ4 with large blocks": lz4_writer(block_size=lz4.frame.BLOCKSIZE_MAX4MB),
}


def attempt(codec, data):
    return decompress_bounded(codec, memoryview(data))


@pytest.mark.parametrize("writer", WRITERS)
@pytest.mark.parametrize("repeats", [1, 50])
def test_output_is_limited_to_max_bytes(writer: str, repeats: int) -> None:
    codec, write = WRITERS[writer]
    rng = seeded_random(1)
    data = b"".join(rng.randbytes(1000 // repeats) * repeats for _ in range(1100))
    for size in 1, 1000, 70_000, MAX_BYTES:
        assert attempt(codec, write(data[:size])) == data[:size]
    assert attempt(codec, write(data[: MAX_BYTES + 1])) is None


def test_gzip_with_a_false_size_is_limited_too() -> None:
    assert attempt(Codec.GZIP, gzip.compress(bytes(MAX_BYTES + 1))[:-4] + bytes(4)) is None


@pytest.mark.parametrize("writer", WRITERS)
def test_damaged_data_is_accepted_only_if_the_general_decompression_agrees(writer: str) -> None:
    codec, write = WRITERS[writer]
    rng = seeded_random(2)
    valid = write(b"".join(b"order %d" % rng.randrange(50) for _ in range(30)))
    for size in range(len(valid)):
        assert attempt(codec, valid[:size]) is None
    for suffix in b"\0", bytes(4), valid:
        assert attempt(codec, valid + suffix) is None
    for position in range(len(valid)):
        damaged = bytearray(valid)
        damaged[position] ^= 1 << rng.randrange(8)
        result = attempt(codec, damaged)
        assert result is None or result == decompress(codec, damaged)


def test_second_frame_at_the_start_of_a_step_is_noticed() -> None:
    overhead = len(gzip.compress(b"x", 0)) - 1
    first = gzip.compress(bytes(STEP_BYTES - overhead), 0)
    assert len(first) == STEP_BYTES
    assert attempt(Codec.GZIP, first) is not None
    assert attempt(Codec.GZIP, first + first) is None


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("1f8b08200000000000036300008def02d201000000", "unknown header flags"),
        ("1f8b080000000000000305c0010900000080a0feafd6008def02d201000000", "invalid literal/lengths set"),
    ],
)
def test_gzip_that_the_zlib_of_consumers_rejects_is_rejected(data: str, message: str) -> None:
    """isal accepts both. The second has an incomplete Huffman code."""
    member = bytes.fromhex(data)
    with pytest.raises(zlib.error, match=message):
        zlib.decompress(member, 31)
    assert attempt(Codec.GZIP, member) is None
    with pytest.raises(CorruptBatch, match=message):
        decompress(Codec.GZIP, member)


@pytest.mark.parametrize(
    ("codec", "head", "block", "tail"),
    [
        (Codec.SNAPPY, XERIAL_HEADER, b"\0\0\0\3\1\0x", b""),
        (Codec.LZ4, lz4_frames.KAFKA_HEADER, b"\1\0\0\x80x", lz4_frames.END_MARK),
        (Codec.LZ4, lz4_frames.MAGIC + b"\x60\x70\x73", b"\1\0\0\x80x", lz4_frames.END_MARK),
    ],
)
def test_number_of_blocks_is_limited(codec: Codec, head: bytes, block: bytes, tail: bytes) -> None:
    assert attempt(codec, head + block * MAX_BLOCKS + tail) == b"x" * MAX_BLOCKS
    assert attempt(codec, head + block * (MAX_BLOCKS + 1) + tail) is None


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.ZSTD])
def test_cpu_time_is_checked_after_each_step(monkeypatch: pytest.MonkeyPatch, codec: Codec) -> None:
    data = compress(codec, seeded_random(3).randbytes(10 * STEP_BYTES))
    seconds = iter(range(100))
    monkeypatch.setattr(bounded, "MAX_CPU_S", 2.5)
    assert decompress_bounded(codec, memoryview(data), seconds.__next__) is None
    assert next(seconds) == 4


def test_result_survives_the_next_call() -> None:
    first = attempt(Codec.LZ4, compress(Codec.LZ4, b"first"))
    assert attempt(Codec.LZ4, compress(Codec.LZ4, b"other")) == b"other"
    assert first == b"first"
