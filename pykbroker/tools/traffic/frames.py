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

MAX_FRAME_BYTES = 2**31 - 1
MAX_COPY_BYTES = 1024 * 1024
MEMORY_BUDGET_BYTES = 64 * 1024 * 1024  # The total for all copies that have not been freed.


class MessageChunk(NamedTuple):
    """A part of a message. The first chunk includes the length prefix; `size` is that of the message without the prefix."""

    data: bytes
    size: int
    is_first: bool
    is_last: bool


class FrameSplitter:
    """Splits one direction of a connection into chunks that do not cross message boundaries.

    Args:
        prefix_bytes: The first chunk of a message has at least this many bytes after the length, unless
            the message is shorter.
        describe_foreign: Names the protocol that starts with the given four bytes, or returns "" if it could be Kafka's.
    """

    def __init__(self, prefix_bytes: int, describe_foreign: Callable[[bytes], str]) -> None:
        self._prefix_bytes = prefix_bytes
        self._describe_foreign = describe_foreign
        self._buffered = b""
        self._size = 0
        self._remaining = 0

    def split(self, data: bytes) -> Iterator[MessageChunk]:
        """Yield the chunks of `data`. On an invalid length, raise FrameError and leave the rest for `take_buffered`."""
        data, self._buffered = self._buffered + data if self._buffered else data, b""
        at = 0
        while at < len(data):
            is_first = not self._remaining
            if is_first:
                start = data[at : at + LENGTH_BYTES]
                if len(start) == LENGTH_BYTES:
                    try:
                        self._size = check_length(start, MAX_FRAME_BYTES)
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
            yield MessageChunk(chunk, self._size, is_first, not self._remaining)

    def take_buffered(self) -> bytes:
        """Remove and return the bytes that have not been yielded."""
        rest, self._buffered = self._buffered, b""
        return rest


class MemoryBudget:
    """A thread-safe limit on the total size of all message copies."""

    def __init__(self, limit: int = MEMORY_BUDGET_BYTES, max_copy_bytes: int = MAX_COPY_BYTES) -> None:
        self.max_copy_bytes = max_copy_bytes
        self._remaining = limit
        self._lock = threading.Lock()

    def try_acquire(self, count: int) -> bool:
        with self._lock:
            if count > self._remaining:
                return False
            self._remaining -= count
            return True

    def release(self, count: int) -> None:
        with self._lock:
            self._remaining += count


class MessageCopy:
    """A copy of a message without its length prefix. It holds only the start if the message exceeds a limit.

    Attributes:
        size: The size of the complete message.
        records, record_bytes: The records that the copy omits (outline.py).
        is_over_budget: Whether other copies had exhausted the memory budget.
    """

    def __init__(self, size: int, budget: MemoryBudget) -> None:
        self.size = size
        self.records = self.record_bytes = 0
        self.is_over_budget = False
        self._chunks: list[bytes] = []
        self._budget = budget
        self._acquired = 0
        self._limit = budget.max_copy_bytes

    def add(self, chunk: MessageChunk) -> bytes:
        """Copy a chunk, and return the bytes to forward."""
        data = chunk.data[LENGTH_BYTES:] if chunk.is_first else chunk.data
        data = data[: max(self._limit - self._acquired, 0)]
        if data and self._budget.try_acquire(len(data)):
            self._acquired += len(data)
            self._chunks.append(data)
        elif data:
            self.is_over_budget = True
            self._limit = self._acquired  # Bytes after a gap could not be decoded.
        return chunk.data

    @property
    def data(self) -> bytes:
        if len(self._chunks) > 1:
            self._chunks = [b"".join(self._chunks)]
        return self._chunks[0] if self._chunks else b""

    @property
    def is_complete(self) -> bool:
        return self._acquired == self.size

    def free(self) -> None:
        """Discard the bytes and return their memory to the budget."""
        self._budget.release(self._acquired)
        self._acquired = 0
        self._chunks = []
