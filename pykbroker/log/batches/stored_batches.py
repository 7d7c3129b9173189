"""The verification of batches that were read from a log."""

from __future__ import annotations

from struct import Struct

from wire.records import batch as batches
from wire.records.batch import ATTRIBUTES_OFFSET, HEADER_SIZE, LOG_OVERHEAD, MAGIC_V2

# Fields of the batch header: base_offset, batch_length, magic, crc, attributes, last_offset_delta
FIELDS = Struct(">qi4xbIhi")


def first_damaged_offset(records: bytes, offset: int) -> int | None:
    """Return the offset from which the result of a read at `offset` is damaged, or None if all of it is valid.

    A coordinator verifies up to millions of batches when it loads, so this unpacks only the fields that it needs.
    """
    view = memoryview(records)
    size = len(records)
    position = 0
    min_base_offset = 0  # The first batch may start before `offset`.
    previous_start = offset
    while position < size:
        if size - position < HEADER_SIZE:
            return offset
        base_offset, length, magic, crc, attributes, last_delta = FIELDS.unpack_from(records, position)
        end = position + LOG_OVERHEAD + length
        is_complete = magic == MAGIC_V2 and position + HEADER_SIZE <= end <= size
        if not is_complete or batches.crc32c(view[position + ATTRIBUTES_OFFSET : end]) != crc:
            return offset
        position = end
        if attributes & batches.CONTROL_BIT and attributes & batches.CODEC_MASK:
            continue  # Version 0.1.0 left such a transaction marker after a failed append, and reused its offset.
        if base_offset < min_base_offset:
            return previous_start  # The checksum does not cover the offset, so either batch may be the damaged one.
        previous_start = offset
        offset = base_offset + last_delta + 1
        min_base_offset = offset
    return None
