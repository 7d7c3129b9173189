"""Measure a Produce request without its records, and without parsing it.

The parser does not touch records, but it creates an object for each partition, and 100 MB can name 12 million
partitions. So a large request is first scanned by skipping from one batch to the next.
"""

from __future__ import annotations

import struct

from pykbroker.machine.files import Buffer
from wire.errors import WireError
from wire.runtime import varint

FIRST_FLEXIBLE, FIRST_WITH_TRANSACTIONS, FIRST_WITH_IDS = 9, 3, 13
INT16, INT32 = struct.Struct(">h"), struct.Struct(">i")
ACKS_AND_TIMEOUT_BYTES, TOPIC_ID_BYTES, INDEX_BYTES = 6, 16, 4


class LimitExceeded(Exception):
    """The bytes counted so far exceed the limit."""


def size_without_records(buffer: Buffer, at: int, end: int, version: int, limit: int) -> int:
    """Return the size of the request body in `buffer[at:end]` without its records.

    Once the size exceeds `limit`, any larger number may be returned. The scan stops at malformed data, which the parser
    reports later.
    """
    flexible = version >= FIRST_FLEXIBLE
    records = 0

    def read_length(pos: int, classic: struct.Struct) -> tuple[int, int]:
        """Read a length prefix. Return the length (0 for null) and the position after the prefix."""
        if pos - at - records > limit:
            raise LimitExceeded
        if flexible:
            value, pos = varint(buffer, pos)
            return max(value - 1, 0), pos
        return max(int(classic.unpack_from(buffer, pos)[0]), 0), pos + classic.size

    def skip_tags(pos: int) -> int:
        if not flexible:
            return pos
        count, pos = varint(buffer, pos)
        for _ in range(count):
            _, pos = varint(buffer, pos)
            size, pos = varint(buffer, pos)
            pos += size
            if pos - at - records > limit:
                raise LimitExceeded
        return pos

    try:
        pos = at
        if version >= FIRST_WITH_TRANSACTIONS:
            size, pos = read_length(pos, INT16)
            pos += size
        topics, pos = read_length(pos + ACKS_AND_TIMEOUT_BYTES, INT32)
        for _ in range(topics):
            size, pos = (TOPIC_ID_BYTES, pos) if version >= FIRST_WITH_IDS else read_length(pos, INT16)
            partitions, pos = read_length(pos + size, INT32)
            for _ in range(partitions):
                size, pos = read_length(pos + INDEX_BYTES, INT32)
                records += size
                pos = skip_tags(pos + size)
            pos = skip_tags(pos)
        skip_tags(pos)
    except LimitExceeded:
        return limit + 1
    except (WireError, struct.error, IndexError):
        return min(end - at - records, limit)
    return end - at - records
