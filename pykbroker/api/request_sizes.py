"""Measure a Produce request without its records, or a SyncGroup request without its assignments, and without parsing it.

The parser creates one object for such a field, however large it is. But it also creates one for each partition or member,
and 100 MB can name 12 million partitions. So a large request is first scanned by skipping from one such field to the
next.
"""

from __future__ import annotations

import struct
from collections.abc import Callable

from pykbroker.machine.files import Buffer
from wire.errors import WireError
from wire.runtime import varint

FIRST_FLEXIBLE, FIRST_WITH_TRANSACTIONS, FIRST_WITH_IDS = 9, 3, 13  # of Produce
FIRST_FLEXIBLE_SYNC, FIRST_WITH_INSTANCE_ID, FIRST_WITH_PROTOCOL = 4, 3, 5  # of SyncGroup
INT16 = struct.Struct(">h")
INT32 = struct.Struct(">i")
ACKS_AND_TIMEOUT_BYTES = 6
TOPIC_ID_BYTES = 16
INDEX_BYTES = 4
GENERATION_BYTES = 4


class LimitExceeded(Exception):
    """The bytes counted so far exceed the limit."""


class Scanner:
    """A position in a request body, which counts the bytes that it passes unless they are `skip_payload`'s."""

    def __init__(self, buffer: Buffer, at: int, is_flexible: bool, limit: int) -> None:
        self.position = self._start = at
        self._payload = 0
        self._buffer = buffer
        self._is_flexible = is_flexible
        self._limit = limit

    def measure(self, walk: Callable[[], None], end: int) -> int:
        """Return the size without the payloads that `walk` skips.

        Once the size exceeds the limit, any larger number may be returned. The scan stops at malformed data, which the
        parser reports later.
        """
        try:
            walk()
        except LimitExceeded:
            return self._limit + 1
        except (WireError, struct.error, IndexError):
            return min(end - self._start - self._payload, self._limit)
        return end - self._start - self._payload

    def length(self, classic: struct.Struct = INT32) -> int:
        """Read a length prefix, which is 0 for null."""
        self._check_limit()
        if self._is_flexible:
            return max(self._varint() - 1, 0)
        self.position += classic.size
        return max(int(classic.unpack_from(self._buffer, self.position - classic.size)[0]), 0)

    def skip_string(self) -> None:
        size = self.length(INT16)
        self.position += size

    def skip_payload(self) -> None:
        size = self.length()
        self.position += size
        self._payload += size

    def skip_tags(self) -> None:
        for _ in range(self._varint() if self._is_flexible else 0):
            self._varint()
            size = self._varint()
            self.position += size
            self._check_limit()

    def _varint(self) -> int:
        value, self.position = varint(self._buffer, self.position)
        return value

    def _check_limit(self) -> None:
        if self.position - self._start - self._payload > self._limit:
            raise LimitExceeded


def size_without_records(buffer: Buffer, at: int, end: int, version: int, limit: int) -> int:
    """Measure the Produce request body in `buffer[at:end]`, as `Scanner.measure` does."""
    scanner = Scanner(buffer, at, version >= FIRST_FLEXIBLE, limit)

    def walk() -> None:
        if version >= FIRST_WITH_TRANSACTIONS:
            scanner.skip_string()
        scanner.position += ACKS_AND_TIMEOUT_BYTES
        for _ in range(scanner.length()):
            if version >= FIRST_WITH_IDS:
                scanner.position += TOPIC_ID_BYTES
            else:
                scanner.skip_string()
            for _ in range(scanner.length()):
                scanner.position += INDEX_BYTES
                scanner.skip_payload()
                scanner.skip_tags()
            scanner.skip_tags()
        scanner.skip_tags()

    return scanner.measure(walk, end)


def size_without_assignments(buffer: Buffer, at: int, end: int, version: int, limit: int) -> int:
    """Measure the SyncGroup request body in `buffer[at:end]`, as `Scanner.measure` does."""
    scanner = Scanner(buffer, at, version >= FIRST_FLEXIBLE_SYNC, limit)

    def walk() -> None:
        scanner.skip_string()
        scanner.position += GENERATION_BYTES
        for _ in range(1 + (version >= FIRST_WITH_INSTANCE_ID) + 2 * (version >= FIRST_WITH_PROTOCOL)):
            scanner.skip_string()
        for _ in range(scanner.length()):
            scanner.skip_string()
            scanner.skip_payload()
            scanner.skip_tags()
        scanner.skip_tags()

    return scanner.measure(walk, end)


SIZE_SCANS = {"Produce": size_without_records, "SyncGroup": size_without_assignments}
