"""The compression codecs of record batches, with a hard limit on the decompressed size.

A batch of 1 MiB can hold 32 GiB of zeros, and a frame can declare any size or none. So no size in the data is trusted: every
codec runs with an output limit, and only while there is input left.

The formats are Kafka's: gzip with its header; snappy in the framing of xerial's snappy-java, although raw blocks are read
too because librdkafka sends them; LZ4 frames with independent blocks, the only kind that Java reads; and zstd frames.
Concatenated gzip members, LZ4 frames and zstd frames are all read.

The libraries release the GIL while they decompress, but not while they assemble the output of one call. So each call
produces about 1 MB at most, or one LZ4 block of up to 4 MiB, and the pieces are joined without the GIL. Each library is
imported when a batch first needs it.
"""

from __future__ import annotations

import sys
import zlib
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import chain
from typing import Any, Protocol

from wire.records import lz4_frames
from wire.records.batch import Buffer, Codec, CorruptBatch, InvalidRecord

DEFAULT_LIMIT = 100 * 1024 * 1024  # the decompressed size of one batch's records
# The most that an uncompressed batch can hold, for readers that must not skip any record.
MAX_LIMIT = (1 << 31) - 1

NO_LIMIT = 1 << 62
NEXT_FRAME = b""  # gzip and zstd yield no other empty piece.

GZIP_WINDOW_BITS = 31  # the largest window, with the gzip header

XERIAL_MAGIC = b"\x82SNAPPY\x00"
XERIAL_HEADER = XERIAL_MAGIC + b"\x00\x00\x00\x01\x00\x00\x00\x01"  # version 1, compatible with 1
XERIAL_BLOCK = 32 * 1024  # snappy-java's block size: bytes before compression
SNAPPY_MAX_RATIO = 22  # the densest element copies 64 bytes for 3
MAX_FRAMES = 1000  # per batch; producers write one, and a megabyte could hold 100,000 empty ones
# The input is passed in growing chunks, because the libraries copy whatever follows the end of a frame. The output of a call
# is limited to OUTPUT_FACTOR times the chunk size.
FIRST_CHUNK_BYTES = 8 * 1024
MAX_CHUNK_BYTES = 1024 * 1024
OUTPUT_FACTOR = 8
ZSTD_WINDOW_LOG_MAX = 27  # 128 MiB, which level 22 needs; it is only address space until data fills it


class TooLarge(InvalidRecord):
    """The decompressed records exceed the limit."""

    def __init__(self, limit: int) -> None:
        super().__init__(f"the records decompress to more than {limit} bytes")
        self.limit = limit


class _Decompressor(Protocol):
    needs_input: bool

    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes | None: ...

    def decompress(self, data: Buffer, max_length: int) -> bytes: ...


def compress(codec: Codec, data: Buffer, level: int | None = None) -> bytes:
    """Compress `data` as Kafka does. `level` is on the codec's own scale, and None means Kafka's default."""
    if codec == Codec.NONE:
        return bytes(data)
    return _COMPRESS[codec](data, level)


def decompress(codec: Codec, data: Buffer, limit: int = DEFAULT_LIMIT) -> Buffer:
    """Decompress the records of a batch.

    Raises:
        TooLarge: The result would exceed `limit` bytes.
        CorruptBatch: The data is not valid for the codec.
    """
    if codec == Codec.NONE:
        return data
    pieces = list(_DECOMPRESS[codec](data, limit))
    return pieces[0] if len(pieces) == 1 else b"".join(pieces)


def decompress_pieces(codec: Codec, data: Buffer, limit: int | None, piece_limit: int) -> Iterator[bytes]:
    """Like `decompress` for a codec other than NONE, but yield the result in pieces.

    Each gzip member or zstd frame after the first is announced by NEXT_FRAME.

    Args:
        limit: For all pieces together, or None.
        piece_limit: For a snappy block, which is decompressed at once. Other pieces have at most MAX_CHUNK_BYTES,
            plus one block for LZ4.
    """
    limit = NO_LIMIT if limit is None else limit
    return (
        _snappy_decompress(data, limit, piece_limit)
        if codec == Codec.SNAPPY
        else _DECOMPRESS[codec](data, limit)
    )


def compress_pieces(codec: Codec, pieces: Iterable[Buffer], level: int | None = None) -> Iterator[bytes]:
    """Like `compress` for the concatenation of `pieces`, without having all of them in memory. The result is one frame."""
    rest = iter(pieces)
    first = next(rest, b"")
    second = next(rest, None)
    if second is None:
        return iter((compress(codec, first, level),))
    pieces = chain((first, second), rest)
    return map(bytes, pieces) if codec == Codec.NONE else _COMPRESS_PIECES[codec](pieces, level)


def has_linked_lz4_blocks(data: Buffer) -> bool:
    """Return whether `data` is an LZ4 frame whose blocks may refer to earlier ones, which Java cannot read."""
    at = lz4_frames.FLAGS_AT
    return len(data) > at and not data[at] & lz4_frames.INDEPENDENT_BLOCKS and data[:at] == lz4_frames.MAGIC


def has_unusual_snappy_header(data: Buffer) -> bool:
    """Return whether `data` has the header of snappy-java with other version numbers, which kafka-python cannot read."""
    return data[: len(XERIAL_MAGIC)] == XERIAL_MAGIC and data[: len(XERIAL_HEADER)] != XERIAL_HEADER


# gzip


def _gzip_compress(data: Buffer, level: int | None) -> bytes:
    return b"".join(_gzip_compress_pieces((data,), level))


def _gzip_compress_pieces(pieces: Iterable[Buffer], level: int | None) -> Iterator[bytes]:
    compressor = zlib.compressobj(-1 if level is None else level, zlib.DEFLATED, GZIP_WINDOW_BITS)
    yield from map(compressor.compress, pieces)
    yield compressor.flush()


@cache
def zlib_ng_module() -> Any:
    from zlib_ng import zlib_ng  # noqa: PLC0415

    return zlib_ng


class _GzipDecompressor:
    """Adapt zlib-ng's decompressor to the interface of the other libraries."""

    def __init__(self) -> None:
        self._decompressor = zlib_ng_module().decompressobj(GZIP_WINDOW_BITS)
        self.needs_input = True

    @property
    def eof(self) -> bool:
        return bool(self._decompressor.eof)

    @property
    def unused_data(self) -> bytes:
        return bytes(self._decompressor.unused_data)

    def decompress(self, data: Buffer, max_length: int) -> bytes:
        piece: bytes = self._decompressor.decompress(data or self._decompressor.unconsumed_tail, max_length)
        self.needs_input = len(piece) < max_length
        return piece


def _gzip_decompress(data: Buffer, limit: int) -> Iterator[bytes]:
    return _decompress_frames(_GzipDecompressor, data, limit, "gzip", (zlib_ng_module().error,))


# snappy


def _snappy_compress(data: Buffer, level: int | None) -> bytes:
    return b"".join(_snappy_compress_pieces((data,), level))


def _snappy_compress_pieces(pieces: Iterable[Buffer], level: int | None) -> Iterator[bytes]:
    import cramjam  # noqa: PLC0415

    yield XERIAL_HEADER
    for piece in pieces:
        view = memoryview(piece)
        for start in range(0, len(view), XERIAL_BLOCK):
            block = bytes(cramjam.snappy.compress_raw(view[start : start + XERIAL_BLOCK]))
            yield len(block).to_bytes(4, "big") + block


def _snappy_decompress(data: Buffer, limit: int, block_limit: int = NO_LIMIT) -> Iterator[bytes]:
    view = memoryview(data)
    if bytes(view[: len(XERIAL_MAGIC)]) != XERIAL_MAGIC:
        yield _snappy_block(view, min(limit, block_limit), min(limit, block_limit))
        return
    remaining = limit
    pos = len(XERIAL_HEADER)
    if len(view) < pos:
        raise CorruptBatch("snappy: the stream header is truncated")
    while pos < len(view):
        size = int.from_bytes(view[pos : pos + 4], "big")
        pos += 4
        if size > len(view) - pos:
            raise CorruptBatch("snappy: a block is truncated")
        block = _snappy_block(view[pos : pos + size], min(remaining, block_limit), min(limit, block_limit))
        yield block
        remaining -= len(block)
        pos += size


def _snappy_block(block: memoryview, remaining: int, limit: int) -> bytes:
    """Decompress a raw block, after checking its declared size against the limit and snappy's maximum ratio."""
    import cramjam  # noqa: PLC0415

    declared = _snappy_declared_size(block)
    if declared > remaining:
        raise TooLarge(limit)
    if declared > len(block) * SNAPPY_MAX_RATIO:
        raise CorruptBatch(f"snappy: {len(block)} bytes cannot hold {declared}")
    try:
        return bytes(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as error:
        raise CorruptBatch(f"snappy: {error}") from None


def _snappy_declared_size(block: memoryview) -> int:
    size = 0
    for index, byte in enumerate(block[:5]):
        size |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return size
    raise CorruptBatch("snappy: a block has no valid size")


# lz4


def _lz4_compress(data: Buffer, level: int | None) -> bytes:
    return b"".join(lz4_frames.compress_pieces((data,), level))


def _lz4_decompress(data: Buffer, limit: int) -> Iterator[bytes]:
    if len(data) <= lz4_frames.BLOCK_BYTES:  # Most batches have one block.
        output = memoryview(bytearray(lz4_frames.BLOCK_BYTES))
        size = lz4_frames.decompress_into(memoryview(data), output, max_blocks=1)
        if size is not None and size <= limit:
            yield bytes(output[:size])
            return
    reader = lz4_frames.FrameReader(data, run_bytes=min(max(limit, lz4_frames.BLOCK_BYTES), MAX_CHUNK_BYTES))
    remaining = limit
    for _ in range(MAX_FRAMES):
        for piece in reader.read_frame():
            remaining -= len(piece)
            if remaining < 0:
                raise TooLarge(limit)
            yield piece
        if reader.position == len(data):
            return
    raise CorruptBatch(f"lz4: more than {MAX_FRAMES} frames")


# zstd


@cache
def zstd_module() -> Any:
    if sys.version_info >= (3, 14):
        from compression import zstd  # noqa: PLC0415
    else:
        from backports import zstd  # noqa: PLC0415
    return zstd


def _zstd_compress(data: Buffer, level: int | None) -> bytes:
    compressed: bytes = zstd_module().compress(data, 3 if level is None else level)
    return compressed


def _zstd_compress_pieces(pieces: Iterable[Buffer], level: int | None) -> Iterator[bytes]:
    compressor = zstd_module().ZstdCompressor(3 if level is None else level)
    yield from map(compressor.compress, pieces)
    yield compressor.flush()


def _zstd_decompress(data: Buffer, limit: int) -> Iterator[bytes]:
    zstd = zstd_module()
    options = {zstd.DecompressionParameter.window_log_max: ZSTD_WINDOW_LOG_MAX}
    return _decompress_frames(
        lambda: zstd.ZstdDecompressor(options=options), data, limit, "zstd", (zstd.ZstdError,)
    )


# shared


def _decompress_frames(
    new_decompressor: Callable[[], _Decompressor],
    data: Buffer,
    limit: int,
    name: str,
    errors: tuple[type[Exception], ...],
) -> Iterator[bytes]:
    """Decompress all frames in `data`. The library enforces `max_length`, whatever size a frame declares."""
    remaining = limit
    frames = 0
    view = memoryview(data)
    at = 0
    while at < len(view):
        frames += 1
        if frames > MAX_FRAMES:
            raise CorruptBatch(f"{name}: more than {MAX_FRAMES} frames")
        if frames > 1:
            yield NEXT_FRAME
        decompressor = new_decompressor()
        chunk_bytes = FIRST_CHUNK_BYTES
        while not decompressor.eof:
            chunk = view[at : at + chunk_bytes] if decompressor.needs_input else view[:0]
            if decompressor.needs_input and not chunk:
                raise CorruptBatch(f"{name}: the data is truncated")
            at += len(chunk)
            max_length = min(OUTPUT_FACTOR * chunk_bytes, MAX_CHUNK_BYTES, remaining + 1)
            try:
                piece = decompressor.decompress(chunk, max_length=max_length)
            except errors as error:
                raise CorruptBatch(f"{name}: {error}") from None
            remaining -= len(piece)
            if remaining < 0:
                raise TooLarge(limit)
            if piece:
                yield piece
            chunk_bytes = min(4 * chunk_bytes, MAX_CHUNK_BYTES)
        at -= len(decompressor.unused_data or b"")
    if not frames:
        raise CorruptBatch(f"{name}: no data")


_COMPRESS: dict[Codec, Callable[[Buffer, int | None], bytes]] = {
    Codec.GZIP: _gzip_compress,
    Codec.SNAPPY: _snappy_compress,
    Codec.LZ4: _lz4_compress,
    Codec.ZSTD: _zstd_compress,
}
_COMPRESS_PIECES: dict[Codec, Callable[[Iterable[Buffer], int | None], Iterator[bytes]]] = {
    Codec.GZIP: _gzip_compress_pieces,
    Codec.SNAPPY: _snappy_compress_pieces,
    Codec.LZ4: lz4_frames.compress_pieces,
    Codec.ZSTD: _zstd_compress_pieces,
}
_DECOMPRESS: dict[Codec, Callable[[Buffer, int], Iterator[bytes]]] = {
    Codec.GZIP: _gzip_decompress,
    Codec.SNAPPY: _snappy_decompress,
    Codec.LZ4: _lz4_decompress,
    Codec.ZSTD: _zstd_decompress,
}
