"""Splitting of a byte stream into Kafka messages while it is being forwarded.

The splitter buffers only the first bytes of a message. A caller that needs the message makes a `MessageCopy`. Each copy
has a size limit, and all copies share a `MemoryBudget`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from typing import NamedTuple

from wire.errors import FrameError
from wire.framing import LENGTH_BYTES, check_length

LONGEST = 2**31 - 1
COPIED_BYTES = 1024 * 1024
MEMORY_BUDGET_BYTES = 64 * 1024 * 1024  # The total for all copies that have not been freed.


class MessagePiece(NamedTuple):
    """A part of a message. The first chunk includes the length prefix; `size` is that of the message without the prefix."""

    data: bytes
    size: int
    is_first: bool
    is_last: bool


class Cutter:
    """Splits one direction of a connection into chunks that do not cross message boundaries.

    Args:
        prefix_bytes: The first chunk of a message has at least this many bytes after the length, unless the message is
            shorter.
        describe_foreign: Names the protocol that starts with the given four bytes, or returns "" if it could be
            Kafka's.
    """

    def __init__(self, prefix_bytes: int, describe_foreign: Callable[[bytes], str]) -> None:
        self._prefix_bytes = prefix_bytes
        self._describe_foreign = describe_foreign
        self._buffered = b""
        self._size = 0
        self._remaining = 0

    def cut(self, data: bytes) -> Iterator[MessagePiece]:
        """Yield the chunks of `data`. On an invalid length, raise FrameError and leave the rest for `take_buffered`."""
        data, self._buffered = self._buffered + data if self._buffered else data, b""
        at = 0
        while at < len(data):
            is_first = not self._remaining
            if is_first:
                start = data[at : at + LENGTH_BYTES]
                if len(start) == LENGTH_BYTES:
                    try:
                        self._size = check_length(start, LONGEST)
                        if foreign := self._describe_foreign(start):
                            raise FrameError(foreign, start)
                    except FrameError:
                        self._buffered = data[at:]
                        raise
                if len(start) < LENGTH_BYTES or len(data) - at < LENGTH_BYTES + min(
                    self._size, self._prefix_bytes
                ):
                    self._buffered = data[at:]
                    return
                self._remaining = LENGTH_BYTES + self._size
            chunk = data[at : at + self._remaining]
            at += len(chunk)
            self._remaining -= len(chunk)
            yield MessagePiece(chunk, self._size, is_first, not self._remaining)

    def rest(self) -> bytes:
        """Remove and return the bytes that have not been yielded."""
        rest, self._buffered = self._buffered, b""
        return rest


class Room:
    """A thread-safe limit on the total size of all message copies."""

    def __init__(self, limit: int = MEMORY_BUDGET_BYTES, largest: int = COPIED_BYTES) -> None:
        self.largest = largest
        self._remaining = limit
        self._lock = threading.Lock()

    def take(self, count: int) -> bool:
        with self._lock:
            if count > self._remaining:
                return False
            self._remaining -= count
            return True

    def give(self, count: int) -> None:
        with self._lock:
            self._remaining += count


class Copy:
    """A copy of a message without its length prefix. It holds only the start if the message exceeds a limit.

    Attributes:
        size: The size of the complete message.
        records, record_bytes: The records that the copy omits (outline.py).
        is_over_budget: Whether other copies had exhausted the memory budget.
    """

    def __init__(self, size: int, budget: Room) -> None:
        self.size = size
        self.records = self.record_bytes = 0
        self.lacks_room = False
        self._pieces: list[bytes] = []
        self._budget = budget
        self._taken = 0
        self._limit = budget.largest

    def add(self, chunk: MessagePiece) -> bytes:
        """Copy a chunk, and return the bytes to forward."""
        data = chunk.data[LENGTH_BYTES:] if chunk.is_first else chunk.data
        data = data[: max(self._limit - self._taken, 0)]
        if data and self._budget.take(len(data)):
            self._taken += len(data)
            self._pieces.append(data)
        elif data:
            self.lacks_room = True
            self._limit = self._taken  # Bytes after a gap could not be decoded.
        return chunk.data

    @property
    def data(self) -> bytes:
        if len(self._pieces) > 1:
            self._pieces = [b"".join(self._pieces)]
        return self._pieces[0] if self._pieces else b""

    @property
    def is_whole(self) -> bool:
        return self._taken == self.size

    def free(self) -> None:
        """Discard the bytes and return their memory to the budget."""
        self._budget.give(self._taken)
        self._taken = 0
        self._pieces = []
