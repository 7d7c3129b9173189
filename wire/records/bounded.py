"""Decompress the records of an ordinary batch in a bounded time, so that an event loop can do it.

A worker thread costs more CPU time than most batches do, and so does reading them as a stream (slices.py). But a batch can
take any time, and its size does not tell how long. So `decompress_bounded` tries, and gives up at one of three limits:

- The output exceeds MAX_BYTES, which holds a full batch of librdkafka's default size.
- A snappy or LZ4 batch has more than MAX_BLOCKS blocks, each of which takes a Python call.
- A gzip or zstd batch has taken MAX_CPU_S. Each of its blocks can make the library build new decoding tables, so a megabyte
  of tiny blocks takes far longer than its output suggests. Deflate's blocks cannot be counted without decoding them.

It also gives up on anything but one valid frame. The caller then uses compression.py, which returns the same records for
all data that this module accepts, and reports the errors. So the limits decide only where a batch is decompressed.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import cache
from time import thread_time
from typing import Any

from wire.records import lz4_frames
from wire.records.batch import Buffer, Codec
from wire.records.compression import (
    GZIP_WINDOW_BITS,
    XERIAL_HEADER,
    zlib_ng_module,
    zstd_module,
)

MAX_BYTES = 1024 * 1024
MAX_BLOCKS = 256  # The blocks of the usual clients have 32 KiB or more.
MAX_CPU_S = 0.005
STEP_BYTES = 16 * 1024  # the input between two checks of the CPU time


class _Scratch(threading.local):
    """The output buffer of snappy and LZ4. Clearing a new one would take longer than decompressing most batches."""

    def __init__(self) -> None:
        self.output = memoryview(bytearray(MAX_BYTES))


@cache
def _scratch() -> _Scratch:
    return _Scratch()


def decompress_bounded(codec: int, data: memoryview) -> Buffer | None:
    """Return the decompressed records, or None if they are not ordinary. This thread's next call overwrites them."""
    return _DECOMPRESS[codec](data)


def _gzip(data: memoryview) -> Buffer | None:
    # The trailer declares the size. It is not trusted, but saves an attempt that would fail.
    if int.from_bytes(data[-4:], "little") > MAX_BYTES:
        return None
    zlib_ng = zlib_ng_module()
    try:
        return _read_frame(zlib_ng.decompressobj(GZIP_WINDOW_BITS), data)
    except zlib_ng.error:
        return None


def _zstd(data: memoryview) -> Buffer | None:
    zstd = zstd_module()
    try:
        return _read_frame(zstd.ZstdDecompressor(), data)
    except zstd.ZstdError:
        return None


def _read_frame(decompressor: Any, data: memoryview) -> bytes | None:
    """Return the content of `data` if that is exactly one frame within the limits."""
    size = len(data)
    deadline_s = thread_time() + MAX_CPU_S if size > STEP_BYTES else 0.0
    pieces = []
    remaining = MAX_BYTES
    position = 0
    while True:
        piece = decompressor.decompress(data[position : position + STEP_BYTES], remaining + 1)
        pieces.append(piece)
        remaining -= len(piece)
        position += STEP_BYTES
        if remaining < 0:
            return None
        if position >= size:
            return b"".join(pieces) if decompressor.eof and not decompressor.unused_data else None
        if decompressor.eof or thread_time() > deadline_s:
            return None


def _snappy(data: memoryview) -> Buffer | None:
    import cramjam  # noqa: PLC0415

    output = _scratch().output
    position = len(XERIAL_HEADER)
    filled = 0
    try:
        if data[:position] != XERIAL_HEADER:
            return output[: cramjam.snappy.decompress_raw_into(data, output)]
        for _ in range(MAX_BLOCKS):
            start = position + 4
            position = start + int.from_bytes(data[position:start], "big")
            if position > len(data):
                return None
            filled += cramjam.snappy.decompress_raw_into(data[start:position], output[filled:])
            if position == len(data):
                return output[:filled]
    except cramjam.DecompressionError:
        return None
    return None


def _lz4(data: memoryview) -> Buffer | None:
    output = _scratch().output
    size = lz4_frames.decompress_into(data, output, MAX_BLOCKS)
    return None if size is None else output[:size]


_DECOMPRESS: dict[int, Callable[[memoryview], Buffer | None]] = {
    Codec.GZIP: _gzip,
    Codec.SNAPPY: _snappy,
    Codec.LZ4: _lz4,
    Codec.ZSTD: _zstd,
}
