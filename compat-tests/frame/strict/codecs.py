"""Decompression that checks the framing and headers of each codec. Each error names a client that would fail."""

from __future__ import annotations

import sys
import zlib

import cramjam

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

NONE, GZIP, SNAPPY, LZ4, ZSTD = range(5)
NAMES = ("uncompressed", "gzip", "snappy", "lz4", "zstd")

SNAPPY_MAGIC = b"\x82SNAPPY\0"
SNAPPY_VERSIONS = b"\0\0\0\1\0\0\0\1"  # The format's version, and the oldest one that can read it.
LZ4_MAGIC = b"\x04\x22\x4d\x18"
INDEPENDENT_BLOCKS = 0x20
BLOCK_CHECKSUMS = 0x10
CONTENT_SIZE = 0x08
CONTENT_CHECKSUM = 0x04
RESERVED = 0x03
STORED_BLOCK = 1 << 31


class Unreadable(Exception):
    """A common client cannot read these bytes, or would lose some of their records."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Unreadable(problem)


def decompress(codec: int, data: bytes, magic: int) -> bytes:
    """Return the records of a batch or wrapper message in format `magic`, or raise Unreadable."""
    require(codec <= (ZSTD if magic >= 2 else LZ4), f"message format v{magic} has no codec {codec}")
    try:
        if codec == GZIP:
            return _gzip(data)
        if codec == SNAPPY:
            return _snappy(data)
        if codec == LZ4:
            return _lz4(data, magic)
        return _zstd(data) if codec == ZSTD else data
    except (zlib.error, cramjam.DecompressionError, zstd.ZstdError) as error:
        raise Unreadable(f"{NAMES[codec]}: {error}") from None


def _gzip(data: bytes) -> bytes:
    decompressor = zlib.decompressobj(zlib.MAX_WBITS | 16)  # Only librdkafka also accepts a zlib header.
    records = decompressor.decompress(data)
    require(decompressor.eof, "gzip: the stream is truncated")
    require(not decompressor.unused_data, "gzip: data follows the first member, where librdkafka stops")
    return records


def _snappy(data: bytes) -> bytes:
    if not data.startswith(SNAPPY_MAGIC):
        return bytes(cramjam.snappy.decompress_raw(data))
    versions = data[8:16]
    require(
        versions == SNAPPY_VERSIONS,
        f"snappy: the header's version fields are {versions.hex()}, but kafka-python 2 needs {SNAPPY_VERSIONS.hex()}",
    )
    blocks = []
    at = 16
    while at < len(data):
        end = at + 4 + int.from_bytes(data[at : at + 4], "big")
        require(end <= len(data), "snappy: a block is truncated")
        blocks.append(bytes(cramjam.snappy.decompress_raw(data[at + 4 : end])))
        at = end
    return b"".join(blocks)


def _lz4(data: bytes, magic: int) -> bytes:
    """Read the blocks one by one, as Java does. The library then checks what the other clients check with it."""
    require(data.startswith(LZ4_MAGIC) and len(data) >= 7, "lz4: the data does not start with a frame header")
    flags, descriptor = data[4:6]
    require(flags >> 6 == 1 and not flags & RESERVED, f"lz4: Java rejects the frame flags {flags:#04x}")
    require(flags & INDEPENDENT_BLOCKS, "lz4: the blocks are linked, but Java reads only independent ones")
    require(descriptor in (0x40, 0x50, 0x60, 0x70), f"lz4: invalid block descriptor {descriptor:#04x}")
    max_bytes = 1 << (8 + (descriptor >> 3))
    blocks = []
    at = 15 if flags & CONTENT_SIZE else 7
    while header := int.from_bytes(data[at : at + 4], "little"):
        size = header & ~STORED_BLOCK
        block = data[at + 4 : at + 4 + size]
        require(size <= max_bytes, f"lz4: a block has {size} bytes, but the frame allows {max_bytes}")
        require(len(block) == size, "lz4: a block is truncated")
        blocks.append(block if header & STORED_BLOCK else _lz4_block(block, max_bytes))
        at += 4 + size + (4 if flags & BLOCK_CHECKSUMS else 0)
    at += 8 if flags & CONTENT_CHECKSUM else 4
    require(at <= len(data), "lz4: the frame has no end mark")
    require(at == len(data), "lz4: data follows the first frame, where Java stops")
    if magic > 0:  # Clients ignore the header checksum of format v0, which Kafka 0.9 got wrong (KIP-57).
        cramjam.lz4.decompress(data)
    return b"".join(blocks)


def _lz4_block(block: bytes, max_bytes: int) -> bytes:
    output = bytearray(max_bytes)
    # Without this prefix, cramjam would also accept a block that has a size prefix of its own.
    size = cramjam.lz4.decompress_block_into(max_bytes.to_bytes(4, "little") + block, output)
    return bytes(output[:size])


def _zstd(data: bytes) -> bytes:
    decompressor = zstd.ZstdDecompressor()  # It has the window limit of Java's streaming reader, 128 MiB.
    records: bytes = decompressor.decompress(data)
    require(decompressor.eof, "zstd: the frame is truncated")
    require(not decompressor.unused_data, "zstd: data follows the first frame, where kafka-python 2 stops")
    return records
