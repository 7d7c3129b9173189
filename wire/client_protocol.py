"""The client side of a connection, without I/O.

    stream.sendall(protocol.encode_request(MetadataRequest, 12, MetadataRequest(topics=None)))
    while (response := protocol.receive_response(stream.recv(65536), MetadataResponse, 12)) is None: ...

Responses arrive in request order; a Produce request with acks=0 gets none. After an error, the connection is unusable.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from wire.errors import WireError
from wire.framing import LENGTH_BYTES, check_length, frame
from wire.headers import build_request_header, parse_response_header

if TYPE_CHECKING:
    from wire.schema import Buffer
    from wire.typed import TypedMessage

Request = TypeVar("Request", bound="TypedMessage")
Response = TypeVar("Response", bound="TypedMessage")

MAX_CORRELATION_ID = 0x7FFF_FFFF


class ClientProtocol:
    """Encodes requests, decodes responses and checks their correlation IDs."""

    def __init__(self, client_id: str, max_response_bytes: int) -> None:
        self._client_id = client_id
        self._max_response_bytes = max_response_bytes
        self.last_correlation_id = self._last_response_id = 0
        self._pieces: list[bytes | bytearray] = []  # Joined once, when the response is complete.
        self._missing = 0  # The number of bytes known to be missing.

    def encode_request(self, message_type: type[Request], version: int, request: Request) -> bytes:
        """Return the frame to send."""
        self.last_correlation_id = self.last_correlation_id + 1 & MAX_CORRELATION_ID
        header = build_request_header(
            message_type.key or 0, version, self.last_correlation_id, self._client_id
        )
        return frame([header, *message_type.build(version, request)])

    def receive_response(
        self, data: bytes | bytearray, message_type: type[Response], version: int
    ) -> Response | None:
        """Buffer `data`, and return the next response if it is complete. Raises WireError for a malformed one."""
        self._pieces.append(data)
        self._missing -= len(data)
        if self._missing > 0:
            return None
        data = b"".join(self._pieces)
        end = LENGTH_BYTES
        if len(data) >= LENGTH_BYTES:
            end += check_length(data[:LENGTH_BYTES], self._max_response_bytes)
        self._missing = end - len(data)
        if self._missing > 0:
            self._pieces = [data]
            return None
        self._pieces = [data[end:]] if self._missing else []
        return self.decode_response(data, LENGTH_BYTES, end, message_type, version)

    def decode_response(
        self, data: Buffer, start: int, end: int, message_type: type[Response], version: int
    ) -> Response:
        """Decode the response in `data[start:end]`, which excludes the length prefix."""
        correlation_id, start = parse_response_header(message_type.key or 0, version, data, start)
        if (
            not 0
            < (correlation_id - self._last_response_id & MAX_CORRELATION_ID)
            <= (self.last_correlation_id - self._last_response_id & MAX_CORRELATION_ID)
        ):
            raise WireError(
                f"unexpected correlation ID {correlation_id}; the last request had {self.last_correlation_id}"
            )
        self._last_response_id = correlation_id
        return message_type.parser(version)(data, start, end)[0]
