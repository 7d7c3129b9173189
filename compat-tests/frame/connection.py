"""A connection to a broker, for pipelined requests or raw bytes.

    connection = kafka.connection()
    connection.send(FetchRequest(...), 12)
    connection.send(MetadataRequest(), 9)
    response = connection.receive()  # Responses arrive in request order.

Every response is validated before a case sees it: the correlation ID must be that of the oldest outstanding
request, header and body must match the version's schema, no bytes may follow, and all common clients must be able
to read its records (strict/).
"""

from __future__ import annotations

import socket
import ssl
import time
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from pykbroker_conformance.frame.exchanges import Exchange, Trace
from pykbroker_conformance.frame.messages import frame, message_of, parse_response
from pykbroker_conformance.frame.strict.codecs import Unreadable
from pykbroker_conformance.frame.strict.responses import check_response
from wire.errors import WireError
from wire.schema import Message

RESPONSE_TIMEOUT_S = 15.0
MAX_RESPONSE_BYTES = 128 * 1024 * 1024


class NoResponse(AssertionError):
    """No complete response arrived in time."""


class Closed(AssertionError):
    """The broker closed the connection instead of responding."""


class InvalidResponse(AssertionError):
    """The response does not match its schema or its request, or has records that a common client cannot read."""


class Sent(NamedTuple):
    """An in-flight request."""

    correlation_id: int
    message: Message
    version: int
    exchange: Exchange


Connector = Callable[[tuple[str, int]], socket.socket]
"""A function that connects to an address, with TLS and SASL if required."""


class Connection:
    """A blocking connection. If `connector` is given, it opens the socket and `tls` is ignored.

    `guard` sees each request before it is sent, and may raise an exception instead.
    """

    def __init__(
        self,
        address: tuple[str, int],
        trace: Trace,
        default_version: Callable[[Message], int],
        *,
        tls: ssl.SSLContext | None = None,
        connector: Connector | None = None,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        guard: Callable[[Any], None] = lambda request: None,
    ) -> None:
        self._guard = guard
        if connector is None:
            sock = socket.create_connection(address, timeout=timeout_s)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._sock = sock if tls is None else tls.wrap_socket(sock, server_hostname=address[0])
        else:
            self._sock = connector(address)
            self._sock.settimeout(timeout_s)
        self._trace = trace
        self._default_version = default_version
        self._timeout_s = timeout_s
        self._buffer = bytearray()
        self._waiting: deque[Sent] = deque()
        self._last_id = 0
        self.peer = f"{address[0]}:{address[1]} from port {self._sock.getsockname()[1]}"

    @property
    def waiting(self) -> int:
        """The number of outstanding requests."""
        return len(self._waiting)

    def request(
        self,
        request: Any,
        version: int | None = None,
        *,
        timeout_s: float | None = None,
        correlation_id: int | None = None,
        client_id: str | None = "conformance",
    ) -> Any:
        """Send a request and return its response. No other request may be outstanding."""
        assert not self._waiting, "request() with outstanding requests: use send() and receive()"
        self.send(request, version, correlation_id=correlation_id, client_id=client_id)
        return self.receive(timeout_s=timeout_s)

    def send(
        self,
        request: Any,
        version: int | None = None,
        *,
        correlation_id: int | None = None,
        client_id: str | None = "conformance",
        expects_response: bool = True,
        header_tags: bytes = b"",
        trailing: bytes = b"",
    ) -> Sent:
        """Send a request without waiting. Pass `expects_response=False` for acks=0; `frame` describes the other options."""
        self._guard(request)
        message = message_of(request)
        version = self._default_version(message) if version is None else version
        if correlation_id is None:
            self._last_id += 1
            correlation_id = self._last_id
        data = frame(request, version, correlation_id, client_id, header_tags=header_tags, trailing=trailing)
        exchange = Exchange(self.peer, self._trace.now_s(), data, request, version)
        if not expects_response:
            exchange.note = "no response is expected"
        sent = Sent(correlation_id, message, version, self._trace.add(exchange))
        if expects_response:
            self._waiting.append(sent)
        self._sock.sendall(data)
        return sent

    def receive(self, *, timeout_s: float | None = None, as_version: int | None = None) -> Any:
        """Return the response to the oldest outstanding request, or raise NoResponse, Closed or InvalidResponse.

        `as_version` overrides the response's version: ApiVersions rejects an unknown version with a v0 response.
        """
        assert self._waiting, "no request is outstanding"
        sent = self._waiting[0]
        exchange = sent.exchange
        exchange.note_callers()
        version = sent.version if as_version is None else as_version
        try:
            data = self.receive_frame(timeout_s=timeout_s)
        except (NoResponse, Closed) as error:
            exchange.note = str(error)
            raise
        self._waiting.popleft()
        exchange.received = data
        exchange.answered_at_s = self._trace.now_s()
        try:
            correlation_id, exchange.response = parse_response(sent.message, version, data)
            exchange.version = version
            assert correlation_id == sent.correlation_id, (
                f"expected correlation ID {sent.correlation_id}, got {correlation_id}"
            )
            check_response(sent.message.key, version, exchange.response, self._trace)
        except (WireError, AssertionError, Unreadable) as error:
            exchange.note = f"invalid response to {sent.message.name} v{version}: {error}"
            raise InvalidResponse(exchange.note) from None
        return exchange.response

    def send_raw(self, data: bytes) -> None:
        """Send bytes as they are, without adding a length prefix."""
        self._trace.add(Exchange(self.peer, self._trace.now_s(), data, note="raw bytes"))
        self._sock.sendall(data)

    def receive_bytes(self, count: int) -> bytes:
        self._fill(count, time.monotonic() + self._timeout_s)
        data = bytes(self._buffer[:count])
        del self._buffer[:count]
        return data

    def receive_frame(self, *, timeout_s: float | None = None) -> bytes:
        """Return the next frame, unparsed and without its length prefix."""
        deadline = time.monotonic() + (self._timeout_s if timeout_s is None else timeout_s)
        self._fill(4, deadline)
        size = int.from_bytes(self._buffer[:4], "big", signed=True)
        if not 4 <= size <= MAX_RESPONSE_BYTES:
            raise InvalidResponse(f"invalid response size: {size} bytes")
        self._fill(4 + size, deadline)
        data = bytes(self._buffer[4 : 4 + size])
        del self._buffer[: 4 + size]
        return data

    def _fill(self, size: int, deadline: float) -> None:
        while len(self._buffer) < size:
            if not self._read_more(deadline - time.monotonic()):
                progress = f" after {len(self._buffer)} of {size} bytes" if self._buffer else ""
                raise NoResponse(f"timed out waiting for a response{progress}")

    def _read_more(self, timeout_s: float) -> bool:
        """Read into the buffer, and return False on timeout."""
        self._sock.settimeout(max(timeout_s, 0.001))
        try:
            data = self._sock.recv(65536)
        except TimeoutError:
            return False
        except OSError as error:
            raise Closed(f"the broker closed the connection ({error})") from None
        finally:
            self._sock.settimeout(self._timeout_s)
        if not data:
            raise Closed("the broker closed the connection")
        self._buffer += data
        return True

    def wait_closed(self, timeout_s: float = 10.0) -> bool:
        """Return whether the broker closes the connection in time without sending anything more."""
        try:
            self._read_more(timeout_s)
        except Closed:
            return not self._buffer
        return False

    def silent(self, for_s: float) -> bool:
        """Return whether the connection stays open and receives nothing for this long."""
        try:
            return not self._buffer and not self._read_more(for_s)
        except Closed:
            return False

    def half_close(self) -> None:
        self._sock.shutdown(socket.SHUT_WR)

    def reset(self) -> None:
        """Close the connection with a TCP reset."""
        self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        self.close()

    def close(self) -> None:
        self._sock.close()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()
