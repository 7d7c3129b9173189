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

from collections.abc import Callable, Iterable, Iterator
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


def decompress_into(data: memoryview, output: memoryview, max_blocks: int) -> int | None:
    """Decompress one frame into `output`, and return the size of its content. This is faster than `FrameReader`.

    Return None if the content does not fit, the frame has more than `max_blocks` blocks, or `is_one_plain_frame` is false.
    Invalid data gives None too, and `FrameReader` then reports the error.
    """
    import cramjam  # noqa: PLC0415

    try:
        if data[: len(KAFKA_HEADER)] == KAFKA_HEADER:
            return _decompress_kafka_blocks(cramjam.lz4.decompress_block_into, data, output, max_blocks)
        if is_one_plain_frame(data, max_blocks):
            return cramjam.lz4.decompress_into(data, output)
    except cramjam.DecompressionError:
        return None
    return None


def _decompress_kafka_blocks(
    decompress_block: Callable[[bytes, memoryview], int],
    data: memoryview,
    output: memoryview,
    max_blocks: int,
) -> int | None:
    """Like `decompress_into` for a frame with Kafka's header. It has no checksums, so it needs no frame decoder."""
    last_position = len(data) - len(END_MARK)
    position = len(KAFKA_HEADER)
    filled = 0
    for _ in range(max_blocks):
        if position >= last_position:
            break
        (flagged_size,) = UINT32.unpack_from(data, position)
        size = flagged_size & ~UNCOMPRESSED
        start = position + UINT32.size
        position = start + size
        if not 0 < size <= BLOCK_BYTES or position > last_position:
            return None
        free = output[filled : filled + BLOCK_BYTES]
        if not flagged_size & UNCOMPRESSED:
            # Without this prefix, cramjam would also accept a block that has a size prefix of its own.
            filled += decompress_block(UINT32.pack(len(free)) + data[start:position], free)
        elif size <= len(free):
            free[:size] = data[start:position]
            filled += size
        else:
            return None
    return filled if data[position:] == END_MARK else None


def is_one_plain_frame(data: memoryview, max_blocks: int) -> bool:
    """Return whether `data` is a single frame without a dictionary. Java's consumer reads nothing else."""
    if len(data) <= FLAGS_AT or data[:FLAGS_AT] != MAGIC or data[FLAGS_AT] & DICTIONARY:
        return False
    flags = data[FLAGS_AT]
    overhead = 2 * UINT32.size if flags & BLOCK_CHECKSUMS else UINT32.size
    trailer_size = len(END_MARK) + (UINT32.size if flags & CONTENT_CHECKSUM else 0)
    last_position = len(data) - trailer_size
    position = header_size(data)
    for _ in range(max_blocks + 1):
        if position > last_position:
            return False
        (flagged_size,) = UINT32.unpack_from(data, position)
        if not flagged_size:
            return position == last_position
        position += (flagged_size & ~UNCOMPRESSED) + overhead
    return False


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
