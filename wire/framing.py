"""Framing: each request and response is preceded by its length, an int32.

The length is validated before its frame is awaited. The buffer holds only bytes that have arrived, so announcing a large
frame allocates nothing. Other protocols are recognized by their first four bytes. Kafka counterpart: NetworkReceive.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator

from wire.errors import FrameError

LENGTH_BYTES = 4
LENGTH = struct.Struct(">i")

_FOREIGN_PROTOCOLS = (
    (
        (b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"PATC", b"CONN", b"TRAC", b"PRI "),
        "it is HTTP, not a Kafka request",
    ),
    ((b"SSH-",), "it is SSH, not a Kafka request"),
    (
        (b"\x16\x03\x00", b"\x16\x03\x01", b"\x16\x03\x02", b"\x16\x03\x03"),
        "it is TLS, but this listener is not encrypted; connect to an SSL listener, or set"
        " security.protocol=PLAINTEXT or SASL_PLAINTEXT",
    ),
)


def describe_foreign_protocol(first: bytes) -> str:
    """Return a message such as "it is HTTP, not a Kafka request" for a stream's first four bytes, or ""."""
    for prefixes, description in _FOREIGN_PROTOCOLS:
        if bytes(first).startswith(prefixes):
            return description
    return ""


def check_length(first: bytes, limit: int, limit_name: str = "the limit") -> int:
    """Decode a length prefix. Raises FrameError if it is negative or above the limit."""
    length = int.from_bytes(first, "big", signed=True)
    if 0 <= length <= limit:
        return length
    reason = "is negative" if length < 0 else f"is above {limit_name} of {limit}"
    foreign = describe_foreign_protocol(first)
    raise FrameError(foreign or f"a frame length of {length} {reason}", bytes(first))


class FrameReader:
    """Splits a byte stream into frames of at most `limit` bytes.

        reader.feed(data)
        for frame in reader: ...

    After a FrameError, every further iteration raises it again.
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._data: bytes | bytearray = b""  # Becomes a bytearray only when chunks must be joined.
        self._pos = 0  # The position of the next length prefix.

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        if self._pos == len(self._data):
            self._data = bytes(data)
            self._pos = 0
            return
        if isinstance(self._data, bytes):
            self._data, self._pos = bytearray(memoryview(self._data)[self._pos :]), 0
        elif self._pos:
            del self._data[: self._pos]
            self._pos = 0
        self._data += data

    def split(self, data: bytes) -> Iterable[bytes]:
        """Feed `data` and return the complete frames, with a fast path for exactly one frame."""
        size = len(data) - LENGTH_BYTES
        if self._pos == len(self._data) and 0 <= size <= self.limit and LENGTH.unpack_from(data)[0] == size:
            return (data[LENGTH_BYTES:],)
        self.feed(data)
        return self

    def __iter__(self) -> Iterator[bytes]:
        """Yield the complete frames, without their length prefixes."""
        while len(self._data) - self._pos >= LENGTH_BYTES:
            body = self._pos + LENGTH_BYTES
            (length,) = LENGTH.unpack_from(self._data, self._pos)
            if not 0 <= length <= self.limit:
                check_length(bytes(self._data[self._pos : body]), self.limit)
            end = body + length
            if end > len(self._data):
                return
            self._pos = end
            yield bytes(self._data[body:end])

    @property
    def pending(self) -> int:
        """The number of buffered bytes that have not been yielded."""
        return len(self._data) - self._pos


def frame(buffers: list[bytes]) -> bytes:
    """Join the buffers and prepend their length."""
    body = b"".join(buffers)
    return len(body).to_bytes(LENGTH_BYTES, "big") + body
