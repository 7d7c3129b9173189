"""A small HTTP server, built on the standard library, that serves JSON and a few files for a running program.

Each connection has its own thread, so the server still responds while the program's event loop is blocked. The number of
threads, their idle time and the size of a request are limited. A `WebHandler` subclass decides who may send which requests.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from http.client import LineTooLong
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BufferedIOBase
from socketserver import BaseServer
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from pykbroker.base.machine import system
from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.host_check import HostCheck
from pykbroker.base.web.lazy_port import LazyListener

if TYPE_CHECKING:
    from ssl import SSLContext

logger = get_logger(__name__)

MAX_BODY_BYTES = 1024 * 1024
MAX_HEADER_BYTES = 64 * 1024  # bytes of headers; the standard library allows a hundred times as many
MAX_CHUNK_LINE_BYTES = 1024
NOT_ASCII = re.compile(rb"[\x80-\xff]")
"""Matches the bytes of a path that the client did not percent-encode. The standard library would decode them as Latin-1."""
DECIMAL, HEXADECIMAL = "0123456789", "0123456789abcdef"
MAX_CONNECTIONS = 100
IDLE_TIMEOUT_S = 30.0
HANDSHAKE_TIMEOUT_S = 10.0


class HttpError(Exception):
    """Reject a request with an HTTP status and a message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class ServerTls(NamedTuple):
    """The TLS configuration of a port. `check_cipher` receives the negotiated cipher and raises OSError to reject it."""

    context: SSLContext
    check_cipher: Callable[[tuple[str, str, int] | None], None] = lambda cipher: None


class WebServer(ThreadingHTTPServer):
    """Serves a listener. At `max_connections`, a new connection replaces the one that has been idle the longest."""

    max_connections = MAX_CONNECTIONS
    tls: ServerTls | None = None
    host_check: HostCheck | None = None  # None if the port has authentication.

    def __init__(self, port: LazyListener, handler: type[WebHandler]) -> None:
        # TCPServer would open its own socket.
        BaseServer.__init__(self, port.sockets[0].getsockname(), handler)
        self._port = port
        self._connections: set[Any] = set()
        self._evicted: set[Any] = set()
        """Evicted connections whose threads still run. On Windows they run until the client closes or the timeout."""
        self.idle: dict[Any, bool] = {}
        """Connections that are waiting for a request or for the rest of one, oldest first."""

    def serve(self) -> None:
        """Serve until the port is closed. Unlike `serve_forever`, this does not poll."""
        while not self._port.is_closed:
            try:
                request, address = self.get_request()
            except OSError:
                continue
            try:
                self.process_request(request, address)
            except RuntimeError:  # The system cannot start another thread.
                self.handle_error(request, address)
                self.shutdown_request(request)

    def get_request(self) -> tuple[Any, Any]:
        connection, address = self._port.accept()
        if self.tls is not None:
            connection = self.tls.context.wrap_socket(
                connection, server_side=True, do_handshake_on_connect=False
            )
        return connection, address

    def finish_request(self, request: Any, client_address: Any) -> None:
        # The handshake runs in the connection's thread, so that a slow one delays no other client.
        if self.tls is not None:
            request.settimeout(HANDSHAKE_TIMEOUT_S)
            request.do_handshake()
            self.tls.check_cipher(request.cipher())
        super().finish_request(request, client_address)

    def process_request(self, request: Any, client_address: Any) -> None:
        if len(self._connections) < self.max_connections or self._evict_idle():
            self._connections.add(request)
            self.idle[request] = True
            try:
                DaemonThread(target=self.process_request_thread, args=(request, client_address)).start()
            except RuntimeError:  # the system cannot start another thread
                self._forget(request)
                raise
        else:
            self.shutdown_request(request)

    def _evict_idle(self) -> bool:
        """Close the oldest idle connection, so that unused or stalled connections cannot lock out new clients."""
        self._evicted = {each for each in self._evicted if each.fileno() >= 0}
        for connection in list(self.idle) if len(self._evicted) < self.max_connections else ():
            if self.idle.pop(connection, False):
                self._connections.discard(connection)
                self._evicted.add(connection)
                with suppress(OSError):  # SSLSocket.shutdown would switch the other thread to plaintext first
                    system.socket.SocketType.shutdown(connection, system.socket.SHUT_RDWR)
                return True
        return False

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._forget(request)

    def _forget(self, connection: Any) -> None:
        self.idle.pop(connection, None)
        self._connections.discard(connection)

    def handle_error(self, request: Any, client_address: Any) -> None:
        logger.debug("An HTTP connection failed", exc_info=True)


class HeaderReader:
    """Reads the header lines of a request, up to `MAX_HEADER_BYTES` in total."""

    def __init__(self, file: BufferedIOBase) -> None:
        self._file = file
        self._remaining = MAX_HEADER_BYTES

    def readline(self, limit: int) -> bytes:
        """Read one header line.

        Raises:
            LineTooLong: The headers exceed their size limit, which results in status 431.
        """
        line = self._file.readline(min(limit, self._remaining))
        self._remaining -= len(line)
        if not self._remaining:
            raise LineTooLong("head")
        return line


class WebHandler(BaseHTTPRequestHandler):
    """Handles the requests of one connection."""

    protocol_version = "HTTP/1.1"
    server_version, sys_version = "pykbroker", ""
    timeout = IDLE_TIMEOUT_S
    json_types: tuple[str, ...] = ("application/json",)
    """The accepted content types of a request. Responses use the first."""
    methods_with_body: tuple[str, ...] = ("POST",)
    """The methods whose body is parsed. The body of other requests is discarded."""
    max_body_bytes = MAX_BODY_BYTES
    wbufsize = -1  # buffer each response: a second write would wait 40 ms for the delayed ACK of the first
    server: WebServer
    raw_requestline: bytes

    def handle_one_request(self) -> None:
        self.server.idle[self.connection] = True
        super().handle_one_request()

    def parse_request(self) -> bool:
        """Parse the headers. Return False for an evicted connection, so that a truncated request is not executed."""
        self.raw_requestline = NOT_ASCII.sub(lambda match: b"%%%02X" % ord(match[0]), self.raw_requestline)
        stream, self.rfile = self.rfile, HeaderReader(self.rfile)  # type: ignore[assignment]
        try:
            return super().parse_request() and self.server.idle.pop(self.connection, False)
        finally:
            self.rfile = stream

    def handle_expect_100(self) -> bool:
        super().handle_expect_100()
        self.wfile.flush()  # the client waits for this response before it sends the body
        return True

    def check_host(self) -> None:
        """Raise HttpError if the request may come from a web page that has pointed its host name to this port."""
        check = self.server.host_check
        if check is None or self.server.tls is not None:
            return
        if reason := check.rejection(self.headers):
            raise HttpError(403, reason)

    def json_body(self) -> Mapping[str, Any]:
        """Read the body as a JSON object.

        Raises:
            HttpError: The content type is wrong, or the body is not a JSON object.
        """
        self.server.idle[self.connection] = True
        data = self._body()
        self.server.idle.pop(self.connection, None)
        if self.command not in self.methods_with_body:
            return {}
        if self.headers.get_content_type() not in self.json_types:
            raise HttpError(415, f"send Content-Type: {self.json_types[0]}")
        return self.parse_json(data)

    def parse_json(self, data: bytes) -> Mapping[str, Any]:
        """Parse a body that is empty or a JSON object.

        Raises:
            HttpError: The body is not a JSON object.
        """
        try:
            body = json.loads(data or b"{}", parse_constant=reject_constant)
        except (ValueError, RecursionError) as error:
            raise HttpError(400, f"the body is not JSON: {error}") from None
        if not isinstance(body, dict):
            raise HttpError(400, "the body must be a JSON object")
        return body

    def _body(self) -> bytes:
        """Read a body with a Content-Length, or a chunked one.

        Raises:
            HttpError: The body is malformed, incomplete or too large.
        """
        length, coding = self.headers.get("Content-Length"), self.headers.get("Transfer-Encoding")
        if coding is None:
            return self._read("0" if length is None else length, DECIMAL)
        if coding.lower() != "chunked" or length is not None:
            raise HttpError(400, "send the body with its Content-Length, or in chunks")
        body = bytearray()
        while piece := self._read(self._line().partition(";")[0].strip(), HEXADECIMAL, len(body)):
            body += piece
            if self._line():
                raise HttpError(400, "a chunk of the body is longer than its declared size")
        if self._line():
            raise HttpError(400, "trailers after the last chunk are not supported")
        return bytes(body)

    def _read(self, size: str, digits: str, before: int = 0) -> bytes:
        """Read the next `size` bytes, after `before` bytes. `size` is written in `digits`.

        Raises:
            HttpError: The size is invalid or too large, or the body ended too early.
        """
        if not size or size.lower().strip(digits):
            raise HttpError(400, f"{size[:100]!r} is not a valid body length")
        if len(size) > 9 or (count := int(size, len(digits))) > self.max_body_bytes - before:
            raise HttpError(413, f"the body exceeds the limit of {self.max_body_bytes} bytes")
        data = self.rfile.read(count)
        if len(data) < count:
            raise HttpError(400, "the body ended too early")
        return data

    def _line(self) -> str:
        """Read a line between two chunks.

        Raises:
            HttpError: The body ended too early.
        """
        line = self.rfile.readline(MAX_CHUNK_LINE_BYTES)
        if not line.endswith(b"\n"):
            raise HttpError(400, "the body ended too early")
        return line.strip().decode("latin-1")

    def send_json(self, status: int, result: Any) -> None:
        self.send_data(
            status, self.json_types[0], json.dumps(result, default=self.json_default).encode() + b"\n"
        )

    def send_data(self, status: int, content_type: str, data: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(data)))
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data)

    def json_default(self, value: Any) -> Any:
        """Convert a value that `json.dumps` cannot serialize."""
        return str(value)

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Report an error of the HTTP parser as JSON."""
        self.close_connection = True
        self.send_json(int(code), {"error": message or "malformed HTTP request"})

    def log_message(self, format: str, *arguments: Any) -> None:
        logger.debug(format, *arguments)


def reject_constant(text: str) -> NoReturn:
    raise ValueError(f"{text} is not a number")
