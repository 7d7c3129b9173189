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

from collections.abc import Callable
from typing import Any

from wire.records import lz4_frames
from wire.records.batch import Codec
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

_GZIP = int(Codec.GZIP)
_LZ4 = int(Codec.LZ4)
_ZSTD = int(Codec.ZSTD)

CpuClock = Callable[[], float]  # the calling thread's CPU time in seconds

# Output buffers for snappy and LZ4. Clearing a new one would take longer than decompressing most batches. A call takes its
# buffer out of the list, because the brokers of a test run in several threads.
_free_outputs: list[memoryview] = []


def decompress_bounded(codec: int, data: memoryview, cpu_clock: CpuClock | None = None) -> bytes | None:
    """Return the decompressed records, or None if they are not ordinary. MAX_CPU_S applies only with a `cpu_clock`."""
    if codec == _GZIP:
        return _gzip(data, cpu_clock)
    if codec == _ZSTD:
        return _zstd(data, cpu_clock)
    try:
        output = _free_outputs.pop()
    except IndexError:
        output = memoryview(bytearray(MAX_BYTES))
    size = (
        lz4_frames.decompress_into(data, output, MAX_BLOCKS) if codec == _LZ4 else _snappy_into(data, output)
    )
    records = None if size is None else output[:size].tobytes()
    _free_outputs.append(output)
    return records


def _gzip(data: memoryview, cpu_clock: CpuClock | None) -> bytes | None:
    # The trailer declares the size. It is not trusted, but saves an attempt that would fail.
    if int.from_bytes(data[-4:], "little") > MAX_BYTES:
        return None
    zlib_ng = zlib_ng_module()
    try:
        return _read_frame(zlib_ng.decompressobj(GZIP_WINDOW_BITS), data, cpu_clock)
    except zlib_ng.error:
        return None


def _zstd(data: memoryview, cpu_clock: CpuClock | None) -> bytes | None:
    zstd = zstd_module()
    try:
        return _read_frame(zstd.ZstdDecompressor(), data, cpu_clock)
    except zstd.ZstdError:
        return None


def _read_frame(decompressor: Any, data: memoryview, cpu_clock: CpuClock | None) -> bytes | None:
    """Return the content of `data` if that is exactly one frame within the limits."""
    size = len(data)
    deadline_s = cpu_clock() + MAX_CPU_S if cpu_clock is not None and size > STEP_BYTES else 0.0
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
        if decompressor.eof or (cpu_clock is not None and cpu_clock() > deadline_s):
            return None


def _snappy_into(data: memoryview, output: memoryview) -> int | None:
    import cramjam  # noqa: PLC0415

    position = len(XERIAL_HEADER)
    filled = 0
    try:
        if data[:position] != XERIAL_HEADER:
            return cramjam.snappy.decompress_raw_into(data, output)
        for _ in range(MAX_BLOCKS):
            start = position + 4
            position = start + int.from_bytes(data[position:start], "big")
            if position > len(data):
                return None
            filled += cramjam.snappy.decompress_raw_into(data[start:position], output[filled:])
            if position == len(data):
                return filled
    except cramjam.DecompressionError:
        return None
    return None
