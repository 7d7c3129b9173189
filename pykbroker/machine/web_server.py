"""A small HTTP server of the standard library, for what people and tests ask of a running program: JSON and a few files.

Its threads are few and have a time limit, so that it answers while the program's own loop stands still, and nobody can take
more than a little of the machine. What may come in, and what it is answered, is the business of who makes a handler of it.
"""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Mapping
from contextlib import suppress
from http.client import LineTooLong
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BufferedIOBase
from typing import Any, NoReturn

from pykbroker.machine.open_port import OpenPort
from pykbroker.machine.own_thread import OwnThread
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

MOST_BODY_BYTES = 1024 * 1024
LONGEST_HEAD = 64 * 1024  # bytes of headers; those of the standard library may have a hundred times as many
LONGEST_LINE = 1024  # between the chunks of a body
NOT_ASCII = re.compile(rb"[\x80-\xff]")
"""In a path that a client sends as it was typed. The standard library would take its bytes for letters of Latin-1."""
DECIMAL, HEXADECIMAL = "0123456789", "0123456789abcdef"
MOST_CONNECTIONS = 100
SILENCE_S = 30.0  # after which a connection is closed


class HttpRefusal(Exception):
    """status: of HTTP."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class WebServer(ThreadingHTTPServer):
    most_connections = MOST_CONNECTIONS

    def __init__(self, port: OpenPort, handler: type[WebHandler]) -> None:
        super().__init__((port.host, port.number), handler, bind_and_activate=False)
        self.socket.close()
        self.socket = port.listener
        self._port = port
        self._served: set[Any] = set()
        self._ended: set[Any] = set()
        """Their threads have yet to notice that. On Windows they do when the client closes, or after SILENCE_S."""
        self.idle: dict[Any, bool] = {}
        """Connections that wait for a request or the rest of one, the first since the longest time."""

    def answer_all(self) -> None:
        """Until the port is closed; without looking several times a second whether it is, as `serve_forever` does."""
        while not self._port.is_over:
            self.handle_request()

    def process_request(self, request: Any, client_address: Any) -> None:
        if len(self._served) < self.most_connections or self._end_idle():
            self._served.add(request)
            self.idle[request] = True
            try:
                OwnThread(target=self.process_request_thread, args=(request, client_address)).start()
            except RuntimeError:  # the system gives no more threads now
                self._forget(request)
                raise
        else:
            self.shutdown_request(request)

    def _end_idle(self) -> bool:
        """Clients keep connections that they may never use again, or begin what they never end, and others are to get in."""
        self._ended = {each for each in self._ended if each.fileno() >= 0}
        for connection in list(self.idle) if len(self._ended) < self.most_connections else ():
            if self.idle.pop(connection, False):
                self._served.discard(connection)
                self._ended.add(connection)
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
                return True
        return False

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._forget(request)

    def _forget(self, connection: Any) -> None:
        self.idle.pop(connection, None)
        self._served.discard(connection)

    def handle_error(self, request: Any, client_address: Any) -> None:
        logger.debug("a connection was lost", exc_info=True)


class Head:
    """The lines of a request before its body."""

    def __init__(self, file: BufferedIOBase) -> None:
        self._file = file
        self._left = LONGEST_HEAD

    def readline(self, most: int) -> bytes:
        """Raises: LineTooLong, which is answered with 431."""
        line = self._file.readline(min(most, self._left))
        self._left -= len(line)
        if not self._left:
            raise LineTooLong("head")
        return line


class WebHandler(BaseHTTPRequestHandler):
    """One connection."""

    protocol_version = "HTTP/1.1"
    server_version, sys_version = "pykbroker", ""
    timeout = SILENCE_S
    json_types: tuple[str, ...] = ("application/json",)
    """What a body may be declared as."""
    with_body: tuple[str, ...] = ("POST",)
    """Methods whose body is read; that of others is thrown away."""
    most_body_bytes = MOST_BODY_BYTES
    wbufsize = -1  # whole answers: a second piece would wait for 40 ms until the first is acknowledged
    server: WebServer
    raw_requestline: bytes

    def handle_one_request(self) -> None:
        self.server.idle[self.connection] = True
        super().handle_one_request()

    def parse_request(self) -> bool:
        """False also if the connection was ended meanwhile: what was cut off is not done."""
        self.raw_requestline = NOT_ASCII.sub(lambda found: b"%%%02X" % ord(found[0]), self.raw_requestline)
        whole, self.rfile = self.rfile, Head(self.rfile)  # type: ignore[assignment]
        try:
            return super().parse_request() and self.server.idle.pop(self.connection, False)
        finally:
            self.rfile = whole

    def json_body(self) -> Mapping[str, Any]:
        """Raises: HttpRefusal."""
        self.server.idle[self.connection] = True
        data = self._body()
        self.server.idle.pop(self.connection, None)
        if self.command not in self.with_body:
            return {}
        if self.headers.get_content_type() not in self.json_types:
            raise HttpRefusal(415, f"send Content-Type: {self.json_types[0]}")
        try:
            body = json.loads(data or b"{}", parse_constant=no_number)
        except (ValueError, RecursionError) as error:
            raise HttpRefusal(400, f"the body is not JSON: {error}") from None
        if not isinstance(body, dict):
            raise HttpRefusal(400, "the body is a JSON object")
        return body

    def _body(self) -> bytes:
        """Raises: HttpRefusal."""
        length, coding = self.headers.get("Content-Length"), self.headers.get("Transfer-Encoding")
        if coding is None:
            return self._read("0" if length is None else length, DECIMAL)
        if coding.lower() != "chunked" or length is not None:
            raise HttpRefusal(400, "send the body with its Content-Length, or in chunks")
        body = bytearray()
        while piece := self._read(self._line().partition(";")[0].strip(), HEXADECIMAL, len(body)):
            body += piece
            if self._line():
                raise HttpRefusal(400, "a chunk of the body is longer than it says")
        if self._line():
            raise HttpRefusal(400, "nothing may stand behind the last chunk")
        return bytes(body)

    def _read(self, size: str, digits: str, before: int = 0) -> bytes:
        """So many bytes, behind those that were read before. Raises: HttpRefusal."""
        if not size or size.lower().strip(digits):
            raise HttpRefusal(400, f"{size[:100]!r} is no length of a body")
        if len(size) > 9 or (count := int(size, len(digits))) > self.most_body_bytes - before:
            raise HttpRefusal(413, f"a body has {self.most_body_bytes} bytes at most")
        data = self.rfile.read(count)
        if len(data) < count:
            raise HttpRefusal(400, "the body ended too early")
        return data

    def _line(self) -> str:
        """One between chunks. Raises: HttpRefusal."""
        line = self.rfile.readline(LONGEST_LINE)
        if not line.endswith(b"\n"):
            raise HttpRefusal(400, "the body ended too early")
        return line.strip().decode("latin-1")

    def send_json(self, status: int, result: Any) -> None:
        self.send_data(status, self.json_types[0], json.dumps(result, default=self.plain).encode() + b"\n")

    def send_data(self, status: int, content_type: str, data: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(data)))
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data)

    def plain(self, value: Any) -> Any:
        """What JSON does not know, as something that it does."""
        return str(value)

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """What the parser of HTTP refuses."""
        self.close_connection = True
        self.send_json(int(code), {"error": message or "not HTTP as it is spoken here"})

    def log_message(self, format: str, *arguments: Any) -> None:
        logger.debug(format, *arguments)


def no_number(text: str) -> NoReturn:
    raise ValueError(f"{text} is not a number")
