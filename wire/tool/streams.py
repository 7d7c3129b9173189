"""Split a captured connection into frames, and pair requests with responses by correlation ID.

If a correlation ID is reused, its responses are matched in order.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from wire.catalog import apis
from wire.errors import FrameError
from wire.framing import LENGTH_BYTES, check_length
from wire.tool.decoding import Decoded, decode_request, decode_response

MAX_FRAME_BYTES = 2**31 - 1


class Frame(NamedTuple):
    """A frame including its length prefix, and its position in the stream."""

    at: int
    data: bytes

    @property
    def correlation_id(self) -> int:
        """The correlation ID, if the frame is a response."""
        return int.from_bytes(self.data[LENGTH_BYTES : LENGTH_BYTES + 4], "big", signed=True)


class Exchange(NamedTuple):
    """A request and its response, if that was captured."""

    request_at: int
    request: Decoded
    response_at: int
    response: Decoded | None


def frames(data: bytes) -> Iterator[Frame]:
    """Yield the frames. After an invalid length or a truncated frame, the rest of the stream is the last frame."""
    pos = 0
    while pos < len(data):
        end = len(data)
        if end - pos >= LENGTH_BYTES:
            try:
                end = pos + LENGTH_BYTES + check_length(data[pos : pos + LENGTH_BYTES], MAX_FRAME_BYTES)
            except FrameError:
                end = len(data)
        yield Frame(pos, data[pos:end])
        pos = end


class ResponseIndex:
    """The responses of a connection, by correlation ID."""

    def __init__(self, data: bytes) -> None:
        self.waiting: dict[int, deque[Frame]] = {}
        for frame in frames(data):
            self.waiting.setdefault(frame.correlation_id, deque()).append(frame)

    def take(self, request: Decoded) -> tuple[int, Decoded | None]:
        """Remove the response to a request, and return its position and contents."""
        key, version, correlation_id = (request.value(name) for name in _HEADER_FIELDS)
        waiting = self.waiting.get(correlation_id) if isinstance(correlation_id, int) else None
        if not waiting or not isinstance(key, int) or not isinstance(version, int):
            return -1, None
        frame = waiting.popleft()
        message = apis()[key][1]
        return frame.at, decode_response(frame.data, message, min(version, message.versions.last), True)

    def unmatched(self) -> list[Frame]:
        """Return the unmatched responses in stream order."""
        return sorted(frame for waiting in self.waiting.values() for frame in waiting)


_HEADER_FIELDS = ("request_api_key", "request_api_version", "correlation_id")


def exchanges(requests: bytes, replies: ResponseIndex | None) -> Iterator[Exchange]:
    for frame in frames(requests):
        request = decode_request(frame.data, True)
        yield Exchange(frame.at, request, *(replies.take(request) if replies else (-1, None)))
