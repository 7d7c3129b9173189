"""The compression codecs: round trips, other writers' frames, and size limits that do not trust a frame's header."""

from __future__ import annotations

import sys
import tracemalloc
import zlib

import cramjam
import lz4.frame
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wire.records.batch import Codec, CorruptBatch
from wire.records.compression import MAX_FRAMES, XERIAL_HEADER, TooLarge, compress, decompress

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

COMPRESSED = [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD]
LEVELS = {Codec.GZIP: (1, 9), Codec.LZ4: (1, 12), Codec.ZSTD: (1, 19), Codec.SNAPPY: ()}
TEXT = b"a line of text that repeats itself; " * 5000


@settings(max_examples=40)
@given(st.sampled_from(COMPRESSED), st.binary(max_size=5000), st.integers(1, 40))
def test_every_codec_round_trips(codec: Codec, data: bytes, times: int) -> None:
    data = data * times
    packed = compress(codec, memoryview(data))
    assert decompress(codec, memoryview(packed), len(data)) == data


@pytest.mark.parametrize("codec", COMPRESSED)
def test_decompression_limit_is_exact(codec: Codec) -> None:
    packed = compress(codec, TEXT)
    assert decompress(codec, packed, len(TEXT)) == TEXT
    with pytest.raises(TooLarge):
        decompress(codec, packed, len(TEXT) - 1)


@pytest.mark.parametrize("codec", COMPRESSED)
def test_low_and_high_compression_levels_round_trip(codec: Codec) -> None:
    for level in LEVELS[codec]:
        assert decompress(codec, compress(codec, TEXT, level)) == TEXT


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("codec", COMPRESSED)
def test_decompression_bomb_is_stopped_at_the_limit(codec: Codec) -> None:
    """64 MiB of zeros compress by a factor of up to 32,000. See CVE-2023-34455."""
    bomb = bytes(compress(codec, bytes(64 * 1024 * 1024)))
    tracemalloc.start()
    try:
        with pytest.raises(TooLarge):
            decompress(codec, bomb, 1024 * 1024)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8 * 1024 * 1024


def test_limit_applies_to_a_zstd_frame_that_declares_its_size() -> None:
    """The `max_output_size` of the zstandard package is ignored for such frames."""
    frame = zstd.compress(bytes(64 * 1024 * 1024))
    assert zstd.get_frame_info(frame).decompressed_size == 64 * 1024 * 1024
    with pytest.raises(TooLarge):
        decompress(Codec.ZSTD, frame, 1024)


def test_zstd_frame_without_a_size_is_read() -> None:
    packer = zstd.ZstdCompressor()
    frame = packer.compress(TEXT) + packer.flush()
    assert zstd.get_frame_info(frame).decompressed_size is None
    assert decompress(Codec.ZSTD, frame) == TEXT


def test_lz4_frame_with_size_and_checksums_is_read() -> None:
    frame = lz4.frame.compress(TEXT, store_size=True, content_checksum=True, block_checksum=True)
    assert decompress(Codec.LZ4, frame) == TEXT
    with pytest.raises(TooLarge):
        decompress(Codec.LZ4, frame, 1000)


def test_lz4_level_9_is_the_fast_compressor() -> None:
    """Level 9 is Kafka's default (KIP-390). Level 9 of the LZ4 library would be twelve times slower."""
    text = b" ".join(b"%d" % (i * i % 997) for i in range(5000))
    assert compress(Codec.LZ4, text) == compress(Codec.LZ4, text, 9) == compress(Codec.LZ4, text, 0)
    assert len(compress(Codec.LZ4, text, 8)) < len(compress(Codec.LZ4, text))


def test_lz4_blocks_are_independent_as_java_requires() -> None:
    assert lz4.frame.get_frame_info(compress(Codec.LZ4, TEXT))["block_linked"] is False


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.LZ4, Codec.ZSTD])
def test_concatenated_frames_are_all_decompressed(codec: Codec) -> None:
    two = compress(codec, TEXT) + compress(codec, b"more")
    assert decompress(codec, two) == TEXT + b"more"
    with pytest.raises(TooLarge):
        decompress(codec, two, len(TEXT) + 3)


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.LZ4, Codec.ZSTD])
def test_number_of_frames_in_a_batch_is_limited(codec: Codec) -> None:
    """Each frame's decompressor gets all the remaining input, so the cost is quadratic in the number of frames."""
    most = compress(codec, b"") * (MAX_FRAMES - 1) + compress(codec, TEXT)
    assert decompress(codec, most) == TEXT
    with pytest.raises(CorruptBatch, match="frames"):
        decompress(codec, most + compress(codec, b""))


def test_snappy_is_written_with_framing_and_also_read_without() -> None:
    """Java uses the xerial framing, and other clients send raw blocks."""
    assert compress(Codec.SNAPPY, TEXT).startswith(XERIAL_HEADER)
    assert decompress(Codec.SNAPPY, bytes(cramjam.snappy.compress_raw(TEXT))) == TEXT


def test_snappy_block_with_an_impossible_declared_size_is_rejected() -> None:
    block = b"\xff\xff\xff\x07" + b"\0" * 60  # The varint is about 16 million.
    with pytest.raises(CorruptBatch, match="cannot hold"):
        decompress(Codec.SNAPPY, block)
    with pytest.raises(TooLarge):
        decompress(Codec.SNAPPY, block, 1000)
    with pytest.raises(CorruptBatch):
        decompress(Codec.SNAPPY, b"\xff\xff\xff\xff\xff\xff")
    with pytest.raises(CorruptBatch):
        decompress(Codec.SNAPPY, XERIAL_HEADER + b"\x7f\xff\xff\xff" + b"abc")


@pytest.mark.parametrize("codec", COMPRESSED)
def test_truncated_input_never_yields_the_whole_content(codec: Codec) -> None:
    packed = compress(codec, TEXT[:2000])
    whole = decompress(codec, packed)
    for cut in range(len(packed)):
        try:
            # Snappy cannot detect a truncation between blocks.
            assert len(decompress(codec, packed[:cut])) < len(whole)
        except CorruptBatch:
            continue


@given(st.sampled_from(COMPRESSED), st.binary(max_size=200))
def test_garbage_raises_only_corrupt_batch_or_too_large(codec: Codec, data: bytes) -> None:
    try:
        decompress(codec, data, 100_000)
    except (CorruptBatch, TooLarge):
        return


def test_gzip_output_is_readable_by_zlib() -> None:
    assert zlib.decompress(compress(Codec.GZIP, TEXT), 31) == TEXT
