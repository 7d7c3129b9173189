"""LZ4 frames, compared with the lz4 package."""

from itertools import product

import lz4.block
import lz4.frame
import pytest

from tests.support.seeds import seeded_random
from wire.records.batch import Codec, CorruptBatch
from wire.records.compression import (
    MAX_CHUNK_BYTES,
    TooLarge,
    compress,
    compress_pieces,
    decompress,
    decompress_pieces,
)
from wire.records.legacy import repair_lz4
from wire.records.lz4_frames import BLOCK_BYTES, END_MARK, KAFKA_HEADER

OPTIONS = "block_linked", "block_checksum", "content_checksum", "store_size"
LARGE = seeded_random(0).randbytes(50_000) * 50


def pieces_of(frame):
    return list(decompress_pieces(Codec.LZ4, frame, None, 0))


@pytest.mark.parametrize("values", list(product((False, True), repeat=len(OPTIONS))))
def test_large_frame_of_any_kind_is_read_in_bounded_pieces(values):
    frame = lz4.frame.compress(LARGE, **dict(zip(OPTIONS, values, strict=True)))
    pieces = pieces_of(frame + compress(Codec.LZ4, b"next"))
    assert b"".join(pieces) == LARGE + b"next"
    assert max(map(len, pieces)) <= MAX_CHUNK_BYTES + BLOCK_BYTES
    for missing in (1, 4, 9):
        with pytest.raises(CorruptBatch, match="truncated"):
            pieces_of(frame[:-missing])


def test_largest_blocks_are_read_one_at_a_time():
    frame = lz4.frame.compress(bytes(9 << 20), block_size=lz4.frame.BLOCKSIZE_MAX4MB, block_linked=False)
    assert [len(piece) >> 20 for piece in pieces_of(frame)] == [4, 4, 1]


def test_reader_of_many_tiny_blocks_can_be_cancelled():
    pieces = pieces_of(KAFKA_HEADER + b"\x01\0\0\x80x" * 5000 + END_MARK)
    assert b"".join(pieces) == b"x" * 5000
    assert max(map(len, pieces)) < 1000


@pytest.mark.parametrize("size", [100, len(LARGE)])
def test_wrong_header_checksum_block_checksum_or_size_is_rejected(size):
    def flipped(at):
        frame = bytearray(lz4.frame.compress(LARGE[:size], block_linked=False, block_checksum=True))
        frame[at] ^= 1
        return frame

    for frame in (flipped(14), flipped(-5), repair_lz4(flipped(6))):
        with pytest.raises(CorruptBatch):
            decompress(Codec.LZ4, frame)


def test_skippable_frame_is_skipped():
    assert decompress(Codec.LZ4, b"\x50\x2a\x4d\x18\x02\0\0\0no" + compress(Codec.LZ4, b"yes")) == b"yes"


def test_written_frame_has_no_optional_field():
    pieces = [seeded_random(1).randbytes(70_000), b"", bytes(70_000)]
    frame = b"".join(compress_pieces(Codec.LZ4, pieces))
    assert lz4.frame.decompress(frame) == b"".join(pieces)
    assert frame[:7] == lz4.frame.compress(b"", block_linked=False, store_size=False)[:7]


def test_single_block_has_an_exact_limit():
    frame = compress(Codec.LZ4, bytes(1000))
    assert decompress(Codec.LZ4, frame, 1000) == bytes(1000)
    with pytest.raises(TooLarge):
        decompress(Codec.LZ4, frame, 999)


@pytest.mark.parametrize(("size", "has_prefix"), [(100, True), (BLOCK_BYTES + 1, False)])
def test_single_block_that_clients_cannot_read_is_rejected(size, has_prefix):
    block = lz4.block.compress(bytes(size), store_size=has_prefix)
    with pytest.raises(CorruptBatch):
        decompress(Codec.LZ4, KAFKA_HEADER + len(block).to_bytes(4, "little") + block + END_MARK)
