"""HTTP on the engine's Unix socket: routing, errors, and Docker's ways of streaming a response."""

from __future__ import annotations

import re
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.client import LineTooLong
from io import BytesIO
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar, cast
from urllib.parse import parse_qsl, unquote, urlencode

from pykbroker.base.machine.unix_sockets import connect_to_file, listen_privately, wait_until_read
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.lazy_port import LazyListener
from pykbroker.base.web.web_server import HttpError, WebHandler, WebServer
from pykbroker.testing.docker.engine.filters import Filters, parse_filters
from pykbroker.testing.docker.engine.http_head import MAX_HEAD_BYTES, parse_headers, read_head
from pykbroker.testing.docker.engine.images import UnknownImage
from pykbroker.testing.docker.engine.uploads import MAX_ARCHIVE_BYTES

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.engine import Engine

logger = get_logger("pykbroker.testing.docker")

API_VERSION, MIN_API_VERSION = "1.47", "1.24"
HEADERS = {"Api-Version": API_VERSION, "Ostype": "linux", "Builder-Version": "1"}
"""With version 1 of the builder, `docker build` sends a plain request, whose rejection it shows."""
VERSION_PREFIX = re.compile(r"^/v\d[0-9A-Za-z.-]*(?=/)")
"""As wide as Podman's, so that no spelling of a version gets a request past its route."""
METHODS = "GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS"
MAX_CONNECTIONS = 1000
DISCONNECT_POLL_S = 0.5
LINGER_S = 30.0

Route = Callable[..., object]
"""route(request, *parts of the path) returns the JSON of a 200 response, or None after it has responded itself."""
R = TypeVar("R", bound=Route)


class RouteTable:
    def __init__(self) -> None:
        self._routes: list[tuple[str, re.Pattern[str], Route]] = []

    def route(self, methods: str, path: str) -> Callable[[R], R]:
        """Register a route. In `path`, {} stands for an ID or a name, and {/} for an image name, which may have slashes."""

        def register(function: R) -> R:
            pattern = re.compile(path.replace("{}", "/?([^/]+)").replace("{/}", "(.+)") + "/?")
            self._routes.extend((method, pattern, function) for method in methods.split())
            return function

        return register

    def find(self, request: Request) -> tuple[Route, tuple[str, ...]] | None:
        """Return the first route that matches, and the variable parts of the path."""
        for method, pattern, function in self._routes:
            if method == request.command and (found := pattern.fullmatch(request.resource)):
                return function, found.groups()
        return None


ROUTES = RouteTable()
route = ROUTES.route


class SocketFile(LazyListener):
    """A Unix socket to which only this user can connect. The constructor raises OSError.

    Attributes:
        dispatch: Handles a request whose body has not been read, and returns what a route returns.
    """

    def __init__(self, path: str, engine: Engine) -> None:
        self.path = path
        self.dispatch: Callable[[Request], object] = Request.serve
        listener = listen_privately(path, MAX_CONNECTIONS)
        super().__init__([listener], lambda _: EngineServer(self, engine).serve(), "pykbroker docker")

    def _connect(self) -> None:
        connect_to_file(self.path, timeout_s=None).close()


class EngineServer(WebServer):
    max_connections = MAX_CONNECTIONS

    def __init__(self, file: SocketFile, engine: Engine) -> None:
        super().__init__(file, Request)
        self.file, self.engine = file, engine


class Request(WebHandler):
    """The current request of a connection. `resource` is its decoded path, without the version and the query."""

    timeout = None  # type: ignore[assignment]  # The Java client fails if a connection in its pool was closed.
    max_body_bytes = MAX_ARCHIVE_BYTES
    server: EngineServer

    @property
    def engine(self) -> Engine:
        return self.server.engine

    def handle_one_request(self) -> None:
        self._has_responded = False
        self.extra_headers: dict[str, str] = {}
        self._read_body: bytes | None = None
        self.requestline = self.request_version = self.command = ""
        self.close_connection = self.server.idle[self.connection] = True
        try:
            head = read_head(self.rfile)
        except LineTooLong:
            self.send_error(431, f"the request line and the headers exceed {MAX_HEAD_BYTES} bytes")
        else:
            if head and self._parse_head(head):
                if self.command in METHODS:
                    self.handle_request()
                else:
                    self.send_error(501, f"Unsupported method ({self.command!r})")
        self.wfile.flush()

    def _parse_head(self, head: list[bytes]) -> bool:
        """Like `parse_request`, which gets only the headers that it acts on."""
        self.raw_requestline, *lines = head
        own = b"".join(each for each in lines if each.lower().startswith((b"connection:", b"expect:")))
        stream, self.rfile = self.rfile, BytesIO(own)
        try:
            is_valid = self.parse_request()
        finally:
            self.rfile = stream
        self.headers = parse_headers(lines)
        return is_valid

    def handle_request(self) -> None:
        self.path = re.sub(r"^\w+://[^/]*", "", self.path)  # The engines accept a whole URL too.
        path, _, query = self.path.partition("?")
        self.resource = VERSION_PREFIX.sub("", unquote(path))
        self.query = dict(parse_qsl(query))
        self._is_last = self.close_connection
        has_body = "Transfer-Encoding" in self.headers or self.headers.get("Content-Length", "0") != "0"
        if has_body:
            self.close_connection = True  # until the body has been read
        try:
            if (result := self.server.file.dispatch(self)) is not None:
                self.send_json(200, result)
            # A relayed request does not wait here, because the relay has already shut down its input.
            if has_body and self._read_body is None:
                self._discard_input()
        except HttpError as error:
            if error.status == 501 or (isinstance(error, UnknownImage) and self.command == "POST"):
                self.engine.unmet.add(str(error))
            self._fail(error.status, str(error))
        except ConnectionError:
            self.close_connection = True
        except Exception as error:
            logger.exception("Failed to handle the Docker request %s %s", self.command, self.resource)
            self._fail(500, f"pykbroker failed to handle this request: {error!r}")

    def serve(self) -> object:
        """Handle the request in pykbroker's own engine.

        Raises:
            HttpError: The request is unsupported, or has failed.
        """
        self.body()
        if (found := ROUTES.find(self)) is None:
            raise HttpError(
                501,
                f"pykbroker is not Docker, and does not support {self.command} {self.resource}; "
                "see `pykbroker manual docker`",
            )
        function, parts = found
        return function(self, *parts)

    def body(self) -> bytes:
        """Return the body, which the first call reads.

        Raises:
            HttpError: The body is malformed, incomplete or too large.
        """
        if self._read_body is None:
            self._read_body = self._body()
            self.close_connection = self._is_last
        return self._read_body

    def target_with(self, **parameters: str) -> str:
        """Return the request target with some parameters replaced."""
        path, _, query = self.path.partition("?")
        kept = (each for each in parse_qsl(query, keep_blank_values=True) if each[0] not in parameters)
        return f"{path}?{urlencode([*kept, *parameters.items()])}"

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Log the request without its query, in which the arguments of a build can hold secrets."""
        self.log_message("%s %s", self.requestline.partition("?")[0], code)

    def json(self) -> Mapping[str, Any]:
        """Return the body, without its null members.

        Raises:
            HttpError: The body is not a JSON object.
        """
        body = self.parse_json(b"" if self.body().strip() == b"null" else self.body())
        return {name: value for name, value in body.items() if value is not None}

    @property
    def api_version(self) -> tuple[int, ...]:
        found = VERSION_PREFIX.match(self.path)
        return tuple(map(int, re.findall("[0-9]{1,9}", found[0] if found else API_VERSION)))

    def flag(self, name: str) -> bool:
        return self.query.get(name, "").lower() not in ("", "0", "no", "false", "none")

    def number(self, name: str) -> float | None:
        """Return a numeric parameter, or None if it is missing.

        Raises:
            HttpError: The value is not a number.
        """
        text = self.query.get(name, "all")
        if text != "all" and not re.fullmatch(r"-?\d{1,18}(\.\d+)?", text, re.ASCII):
            raise HttpError(400, f"the parameter {name} must be a number, not {text!r}")
        return None if text == "all" else float(text)

    def filters(self, supported: str) -> Filters:
        """Return the filters. `supported` has their names, apart from "label".

        Raises:
            HttpError: There is another one. To ignore it could make a client remove the wrong containers.
        """
        filters = parse_filters(self.query.get("filters", ""))
        if unknown := {*filters} - {"label", *supported.split()}:
            raise HttpError(400, f"pykbroker does not support the filter {min(unknown)!r} in this request")
        return filters

    def wait_for(self, condition: Callable[[], object]) -> bool:
        """Wait for a state of the engine. Return False if the client closes the connection or the engine stops first."""
        with self.engine.changed:
            while not self.engine.changed.wait_for(condition, DISCONNECT_POLL_S):
                if self.engine.is_closed or self.is_abandoned():
                    return False
        return True

    def is_abandoned(self) -> bool:
        """Return whether the client has closed the connection. One that has only ended its input still reads."""
        try:
            self.connection.send(b"")
        except OSError:
            return True
        return False

    def send_response(self, code: int, message: str | None = None) -> None:
        self._has_responded = True
        super().send_response(code, message)
        for name, value in (HEADERS | self.extra_headers).items():
            self.send_header(name, value)

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Report an error of the HTTP parser."""
        self.close_connection = True
        self._fail(int(code), message or "malformed HTTP request")

    def _fail(self, status: int, message: str) -> None:
        if self._has_responded:
            self.close_connection = True
        else:
            self.send_json(status, {"message": message})
            if self.close_connection:
                self._discard_input()

    def _discard_input(self) -> None:
        """Read until the client closes. One that still sends its body would otherwise never read the response."""
        deadline = time.monotonic() + LINGER_S
        self.server.idle[self.connection] = True  # A new connection may evict it.
        with suppress(OSError):
            self.wfile.flush()
            self.connection.shutdown(socket.SHUT_WR)
            while (remaining_s := deadline - time.monotonic()) > 0:
                self.connection.settimeout(remaining_s)
                if not self.connection.recv(65536):
                    return

    def send_status(self, status: int = 204) -> None:
        """Respond without a body."""
        self.send_response(status)
        if status not in (204, 304):
            self.send_header("Content-Length", "0")
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()

    def send_chunks(self, content_type: str, chunks: Iterable[bytes]) -> None:
        """Send the headers at once, and then each chunk as soon as it exists."""
        with self.chunked(content_type) as send:
            for chunk in chunks:
                send(chunk)

    @contextmanager
    def chunked(self, content_type: str) -> Iterator[Callable[[bytes], None]]:
        """Send the headers at once, and yield `send(chunk)` for any thread."""
        lock = threading.Lock()

        def send(chunk: bytes) -> None:
            if chunk:
                with lock:
                    self.connection.sendall(b"%x\r\n%b\r\n" % (len(chunk), chunk))

        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Transfer-Encoding", "chunked")
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.flush()
        yield send
        self.connection.sendall(b"0\r\n\r\n")

    def send_data(self, status: int, content_type: str, data: bytes) -> None:
        super().send_data(status, content_type, b"" if self.command == "HEAD" else data)

    @property
    def input(self) -> BinaryIO:
        """What the client sends after `take_over`."""
        return cast(BinaryIO, self.rfile)

    @contextmanager
    def take_over(self, is_terminal: bool) -> Iterator[Callable[[int, bytes], None]]:
        """Use the rest of the connection for a program's input and output. Yield `write(stream, data)` for any thread."""
        self.close_connection = True
        lock = threading.Lock()

        def write(stream: int, data: bytes) -> None:
            with lock, suppress(OSError):  # As in Docker, the program continues if the client has gone.
                if data:
                    self.connection.sendall(frame(stream, data, is_terminal))

        with suppress(OSError):
            if "Upgrade" in self.headers:
                self.send_response(101, "UPGRADED")
                self.send_header("Connection", "Upgrade")
                self.send_header("Upgrade", "tcp")
            else:
                self.send_response(200)
            self.send_header("Content-Type", stream_type(is_terminal))
            self.end_headers()
            self.wfile.flush()
            # Docker's Python client loses output that comes with the headers.
            wait_until_read(self.connection)
        try:
            yield write
        finally:
            with suppress(OSError):  # This also wakes a thread that still waits for input.
                self.connection.shutdown(socket.SHUT_RDWR)


def stream_type(is_terminal: bool) -> str:
    return f"application/vnd.docker.{'raw' if is_terminal else 'multiplexed'}-stream"


def frame(stream: int, data: bytes, is_terminal: bool) -> bytes:
    """Encode output. A terminal has one stream; otherwise each piece has a header that names its stream."""
    return data.replace(b"\n", b"\r\n") if is_terminal else struct.pack(">BxxxI", stream, len(data)) + data
