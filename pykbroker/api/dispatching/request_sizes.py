"""Measure a request without its payloads, and without parsing it.

A payload is a field of bytes, such as the records of Produce or an assignment of SyncGroup. The parser creates one object
for it, however large it is. But it also creates one for each partition or member, and 100 MB can name 12 million
partitions. So a large request is first scanned. The scan follows the message's declaration, allocates nothing, and stops
at the limit.
"""

from __future__ import annotations

import struct
from typing import Any

from pykbroker.base.machine.files import Buffer
from wire.errors import WireError
from wire.resolve import List, Nullable, Number, Sized, Struct
from wire.runtime import varint
from wire.schema import Message

APIS_WITH_PAYLOADS = ("Produce", "SyncGroup")
"""The APIs whose payloads do not count towards the size of a request."""


class LimitExceeded(Exception):
    """The bytes counted so far exceed the limit."""


def size_without_payloads(
    message: Message, version: int, buffer: Buffer, at: int, end: int, limit: int
) -> int:
    """Measure the message in `buffer[at:end]`.

    Once the size exceeds the limit, any larger number may be returned. The scan stops at malformed data, which the
    parser reports later.
    """
    scanner = Scanner(buffer, at, end, limit)
    try:
        scanner.skip(message.shape(version))
    except LimitExceeded:
        return limit + 1
    except (WireError, struct.error, IndexError):
        return min(end - at - scanner.payload_bytes, limit)
    return end - at - scanner.payload_bytes


class Scanner:
    """A position in a message, and the size of the payloads before it."""

    def __init__(self, buffer: Buffer, at: int, end: int, limit: int) -> None:
        self.payload_bytes = 0
        self._buffer = buffer
        self._position = at
        self._start = at
        self._end = end
        self._limit = limit

    def skip(self, shape: Any) -> None:
        """Move past a value of this shape (wire/resolve.py)."""
        match shape:
            case Number():
                self._position += shape.size
            case Sized():
                size = self._length(shape)
                self._position += size
                if not shape.is_text:
                    self.payload_bytes += size
            case Struct():
                for _, field_shape in shape.fields:
                    self.skip(field_shape)
                if shape.tagged is not None:
                    self._skip_tagged_fields()
            case List():
                self._skip_elements(shape)
            case Nullable():
                is_null = self._number(Number("b")) < 0
                if not is_null:
                    self.skip(shape.struct)
            case _:
                raise TypeError(f"cannot scan {shape!r}")

    def _skip_elements(self, shape: List) -> None:
        count = self._length(shape)
        if count > self._end - self._position:
            raise WireError("an array has more elements than bytes")
        for _ in range(count):
            self.skip(shape.element)
            self._check_limit()

    def _skip_tagged_fields(self) -> None:
        """Move past the tagged fields. They count in full, because the parser keeps the unknown ones."""
        for _ in range(self._varint()):
            self._varint()  # the tag
            size = self._varint()
            self._position += size
            self._check_limit()

    def _length(self, shape: Sized | List) -> int:
        """Read a length prefix. The length of null is 0."""
        self._check_limit()
        length = self._varint() - 1 if shape.compact else self._number(shape.length)
        return max(length, 0)

    def _number(self, shape: Number) -> int:
        (value,) = struct.unpack_from(f">{shape.letter}", self._buffer, self._position)
        self._position += shape.size
        return int(value)

    def _varint(self) -> int:
        value, self._position = varint(self._buffer, self._position)
        return value

    def _check_limit(self) -> None:
        if self._position - self._start - self.payload_bytes > self._limit:
            raise LimitExceeded
