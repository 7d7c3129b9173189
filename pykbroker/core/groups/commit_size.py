"""Computes the batch size of an offset commit without encoding it.

A commit may have thousands of offsets, and their records differ in size only by their strings.
"""

from __future__ import annotations

from functools import cache

from pykbroker.core.groups.records import OFFSET_VALUE_VERSION, OffsetRecord, StoredOffset, encode_offset
from wire.records.batch import HEADER_SIZE
from wire.records.record import record_size

ONE_BYTE_LENGTH = 127  # A compact string that is shorter has a length prefix of one byte.


class CommitSize:
    """The running size in bytes of the batch for one commit."""

    def __init__(self, group_id: str, has_expiry: bool, version: int = OFFSET_VALUE_VERSION) -> None:
        self._key, self._value = fixed_sizes(has_expiry, version)
        self._key += utf8_length(group_id)
        self._is_flexible = not has_expiry and version == OFFSET_VALUE_VERSION
        self._count = 0
        self._last: tuple[str, str, int] | None = None  # What determined the size of the last record.
        self._last_size = 0
        self.total = HEADER_SIZE

    def add(self, topic: str, metadata: str) -> None:
        shape = topic, metadata, self._count.bit_length()
        if shape != self._last:
            self._last_size = self._record_size(topic, metadata)
            self._last = shape
        self.total += self._last_size
        self._count += 1

    def _record_size(self, topic: str, metadata: str) -> int:
        length = utf8_length(metadata)
        if length >= ONE_BYTE_LENGTH and self._is_flexible:
            length += ((length + 1).bit_length() - 1) // 7  # The length is a varint, with 7 bits per byte.
        return record_size(self._count, self._key + utf8_length(topic), self._value + length)


@cache
def fixed_sizes(has_expiry: bool, version: int) -> tuple[int, int]:
    """Return the key and value sizes of an offset record whose strings are empty."""
    stored = StoredOffset(0, 0, "", 0, 0 if has_expiry else -1, topic_id=b"\xff" * 16)
    key, value = encode_offset(OffsetRecord("", "", 0, stored), version)
    return len(key), len(value or b"")


def utf8_length(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode())
