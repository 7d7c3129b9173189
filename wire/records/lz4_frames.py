"""The LZ4 frame format, on top of cramjam. Kafka counterparts: Lz4BlockInputStream and Lz4BlockOutputStream.

    frame:  header, blocks, end mark, [content checksum]
    header: magic, flags, block size code, [content size], [dictionary ID], header checksum
    block:  size, data, [block checksum]

cramjam decompresses only whole frames, which can expand 255-fold. So a large frame is split into *runs* of blocks, and each
run is decompressed as a frame of its own. The content checksum of such a frame is not verified. Kafka never verifies it,
and the batch's CRC covers the same data.

cramjam's own frames have block checksums, which Kafka's lack. So it compresses only the blocks.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from struct import Struct

from wire.records.batch import Buffer, CorruptBatch

MAGIC = b"\x04\x22\x4d\x18"
FLAGS_AT = 4
BLOCK_SIZE_AT = 5
CONTENT_SIZE_AT = 6

INDEPENDENT_BLOCKS = 0x20
BLOCK_CHECKSUMS = 0x10
CONTENT_SIZE = 0x08
CONTENT_CHECKSUM = 0x04
DICTIONARY = 0x01

UINT32 = Struct("<I")
UNCOMPRESSED = 1 << 31  # a flag in a block's size
END_MARK = bytes(4)
SKIPPABLE_MAGICS = range(0x184D2A50, 0x184D2A60)

KAFKA_HEADER = MAGIC + b"\x60\x40\x82"  # independent blocks of 64 KiB, and no optional field
BLOCK_BYTES = 64 * 1024
MAX_RATIO = 255  # each byte of a match length adds at most this much output
WINDOW_BYTES = 64 * 1024  # how far back a linked block can refer
# In Kafka, the default level selects the fast compressor, and every other level selects the high-compression one.
DEFAULT_LEVEL = 9
MIN_HIGH_LEVEL = 3  # the lowest level of the library's high-compression mode
MIN_CRAMJAM_FOR_LEVELS = (2, 15)  # Earlier versions always use the fast compressor for a block.


def compress_pieces(pieces: Iterable[Buffer], level: int | None) -> Iterator[bytes]:
    """Yield the parts of one frame that holds all `pieces`."""
    yield KAFKA_HEADER
    for piece in pieces:
        view = memoryview(piece)
        for start in range(0, len(view), BLOCK_BYTES):
            yield _compress_block(view[start : start + BLOCK_BYTES], level)
    yield END_MARK


def is_level_ignored(level: int) -> bool:
    """Return whether the installed cramjam would use the fast compressor, although `level` selects the other."""
    if not _is_high_level(level):
        return False
    import cramjam  # noqa: PLC0415

    major, minor, *_ = cramjam.__version__.split(".")
    return (int(major), int(minor)) < MIN_CRAMJAM_FOR_LEVELS


def _is_high_level(level: int | None) -> bool:
    return level is not None and level != DEFAULT_LEVEL and level >= MIN_HIGH_LEVEL


def _compress_block(data: memoryview, level: int | None) -> bytes:
    import cramjam  # noqa: PLC0415

    if _is_high_level(level):
        block = cramjam.lz4.compress_block(data, mode="high_compression", compression=level, store_size=False)
    else:
        block = cramjam.lz4.compress_block(data, store_size=False)
    if len(block) >= len(data):
        return _uncompressed_block(data)
    return UINT32.pack(len(block)) + bytes(block)


def _uncompressed_block(data: Buffer) -> bytes:
    return UINT32.pack(len(data) | UNCOMPRESSED) + data


def decompress_single_block(data: Buffer) -> bytes | None:
    """Return the content of a frame with Kafka's header and one compressed block, or None for any other data.

    Most batches are such a frame. A small one takes several times as long in `FrameReader`.
    """
    import cramjam  # noqa: PLC0415

    block_at = len(KAFKA_HEADER) + UINT32.size
    size = len(data) - block_at - len(END_MARK)
    if not 0 < size <= BLOCK_BYTES:
        return None
    end = block_at + size
    if data[:block_at] != KAFKA_HEADER + UINT32.pack(size) or data[end:] != END_MARK:
        return None
    output = bytearray(BLOCK_BYTES)
    # Without this prefix, cramjam would also accept a block that has a size prefix of its own.
    block = UINT32.pack(BLOCK_BYTES) + data[block_at:end]
    try:
        content_size = cramjam.lz4.decompress_block_into(block, output)
    except cramjam.DecompressionError as error:
        raise CorruptBatch(f"lz4: {error}") from None
    return bytes(memoryview(output)[:content_size])


class FrameReader:
    """Reads consecutive frames.

    Args:
        run_bytes: A run ends with the block that could take its output to this size. A block holds at most 4 MiB.

    Attributes:
        position: The number of bytes that have been read.
    """

    def __init__(self, data: Buffer, run_bytes: int) -> None:
        self._data = memoryview(data)
        self._run_bytes = run_bytes
        self.position = 0

    def read_frame(self) -> Iterator[bytes]:
        """Yield the content of the next frame, one run at a time. Raise CorruptBatch if it is invalid."""
        start = self.position
        if self._peek_uint32() in SKIPPABLE_MAGICS:
            self._take(len(MAGIC))
            self._take(UINT32.size + self._peek_uint32())
            return
        header = self._take(header_size(self._data[start:]))
        trailer_size = len(END_MARK) + (UINT32.size if header[FLAGS_AT] & CONTENT_CHECKSUM else 0)
        blocks = self._take_run(header)
        if self._peek_uint32():
            yield from self._read_runs(header, blocks)
            self._take(trailer_size)
        else:
            self._take(trailer_size)
            yield _decompress_frame(self._data[start : self.position])

    def _read_runs(self, header: memoryview, blocks: list[memoryview]) -> Iterator[bytes]:
        """Yield the content of `blocks`, which are a frame's first run, and of its other runs."""
        if header[-1] != header_checksum(header[FLAGS_AT:-1]):
            raise CorruptBatch("lz4: the header checksum is wrong")
        flags = header[FLAGS_AT]
        window = b""
        size = 0
        while blocks:
            content = _decompress_run(header, blocks, window)
            if not flags & INDEPENDENT_BLOCKS:
                window = (window + content)[-WINDOW_BYTES:]
            size += len(content)
            yield content
            blocks = self._take_run(header)
        if flags & CONTENT_SIZE:
            declared = int.from_bytes(header[CONTENT_SIZE_AT : CONTENT_SIZE_AT + 8], "little")
            # 0 means that the size is unknown.
            if declared not in (0, size):
                raise CorruptBatch(f"lz4: the frame declares {declared} bytes, but holds {size}")

    def _take_run(self, header: memoryview) -> list[memoryview]:
        """Return the next blocks, with their sizes and checksums. The list is empty at the end mark."""
        max_block_bytes = 256 * 4 ** (header[BLOCK_SIZE_AT] >> 4)
        overhead = 2 * UINT32.size if header[FLAGS_AT] & BLOCK_CHECKSUMS else UINT32.size
        blocks = []
        max_output = 0
        while max_output < self._run_bytes and (size := self._peek_uint32()):
            block = self._take((size & ~UNCOMPRESSED) + overhead)
            if len(block) - overhead > max_block_bytes:
                raise CorruptBatch(f"lz4: a block exceeds the frame's limit of {max_block_bytes} bytes")
            blocks.append(block)
            max_output += min(max_block_bytes, MAX_RATIO * len(block))
        return blocks

    def _peek_uint32(self) -> int:
        """Return the next number. If it is truncated, the `_take` that follows fails."""
        return int.from_bytes(self._data[self.position : self.position + UINT32.size], "little")

    def _take(self, size: int) -> memoryview:
        taken = self._data[self.position : self.position + size]
        if len(taken) < size:
            raise CorruptBatch("lz4: the data is truncated")
        self.position += size
        return taken


def _decompress_run(header: memoryview, blocks: list[memoryview], window: bytes) -> bytes:
    """Decompress some blocks of a frame. `window` is the preceding content, if the blocks are linked."""
    flags = header[FLAGS_AT] & ~(CONTENT_SIZE | CONTENT_CHECKSUM | DICTIONARY)
    if window and flags & BLOCK_CHECKSUMS:
        # The window's block has no checksum, and a frame cannot mix both kinds.
        flags &= ~BLOCK_CHECKSUMS
        blocks = [block[: -UINT32.size] for block in blocks]
    descriptor = bytes((flags, header[BLOCK_SIZE_AT]))
    prefix = MAGIC + descriptor + header_checksum(descriptor).to_bytes()
    if window:
        prefix += _uncompressed_block(window)
    content = _decompress_frame(b"".join([prefix, *blocks, END_MARK]))
    return content[len(window) :]


def _decompress_frame(frame: Buffer) -> bytes:
    import cramjam  # noqa: PLC0415

    try:
        return bytes(cramjam.lz4.decompress(frame))
    except cramjam.DecompressionError as error:
        raise CorruptBatch(f"lz4: {str(error).removeprefix('lz4: ')}") from None


def header_size(frame: Buffer) -> int:
    """Return the size of a frame's header, whose last byte is its checksum. Raise CorruptBatch if it is no frame."""
    if len(frame) <= FLAGS_AT or frame[:FLAGS_AT] != MAGIC:
        raise CorruptBatch("lz4: the data does not start with a frame header")
    size = len(KAFKA_HEADER)
    if frame[FLAGS_AT] & CONTENT_SIZE:
        size += 8
    if frame[FLAGS_AT] & DICTIONARY:
        size += 4
    return size


def header_checksum(covered: Buffer) -> int:
    return xxh32(covered) >> 8 & 0xFF


def xxh32(data: Buffer) -> int:
    """Return the XXH32 hash with seed 0 of fewer than 16 bytes, which is enough for a frame header."""
    assert len(data) < 16
    mask = 0xFFFF_FFFF
    state = 374761393 + len(data)
    words = len(data) & ~3
    for pos in range(0, words, 4):
        state = state + int.from_bytes(data[pos : pos + 4], "little") * 3266489917 & mask
        state = (state << 17 | state >> 15) * 668265263 & mask
    for byte in data[words:]:
        state = state + byte * 374761393 & mask
        state = (state << 11 | state >> 21) * 2654435761 & mask
    state = (state ^ state >> 15) * 2246822519 & mask
    state = (state ^ state >> 13) * 3266489917 & mask
    return state ^ state >> 16
