"""The registry's HTTP server. Each connection has its own thread, so a slow schema delays only the client that sent it.

A registry that is not the leader forwards a write request to the leader, with the same credentials, and relays the response.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from ssl import SSLContext
from string import punctuation
from threading import Lock
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import parse_qs, quote, unquote, urlsplit

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import HttpError, WebHandler, WebServer
from pykbroker.tools.registry.decisions.commands import Register
from pykbroker.tools.registry.decisions.registration import already_registered
from pykbroker.tools.registry.decisions.request_cache import request_cache
from pykbroker.tools.registry.errors import RegistryError, forwarding_failed, unknown_leader
from pykbroker.tools.registry.http.older_releases import as_in_release
from pykbroker.tools.registry.http.request import RestRequest, parse_body
from pykbroker.tools.registry.http.routes import WriteHandler, match_route
from pykbroker.tools.registry.names import DEFAULT_CONTEXT, parse_context
from pykbroker.tools.registry.store_writer import NotLeader

if TYPE_CHECKING:
    from pykbroker.tools.registry.components import Components, ServedRegistry
    from pykbroker.tools.registry.election import Identity

logger = get_logger(__name__)

RESPONSE_TYPES = (
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
)
FORWARD_HEADER = "X-Forward"
"""Marks a request that another registry has forwarded, as in Confluent's registry. It is not forwarded again."""
FORWARD_TIMEOUT_S = 10.0  # Longer than the leader needs, unless it hangs.
ELECTION_TIMEOUT_S = 10.0
WRITE_TIMEOUT_MS = 20_000
RETRY_BACKOFF_S = 0.2
LOAD_TIMEOUT_S = 30.0
MAX_SMALL_BODY_DIGITS = 5  # In Content-Length, so a small body has less than 100,000 bytes.
MAX_LARGE_BODIES = 50
MAX_BUFFERED_BYTES = 4 * 1024 * 1024


class RelayedResponse(NamedTuple):
    status: int
    data: bytes


class LeaderUnreachable(Exception):
    """The leader did not respond, and it is safe to send the request again."""


class RegistryServer(WebServer):
    max_connections = 1000
    request_queue_size = 1000

    def __init__(self, registry: ServedRegistry, port: LazyPort) -> None:
        self.registry = registry
        self._large_bodies: dict[Any, None] = {}  # The connections that are sending one, oldest first.
        self._lock = Lock()
        super().__init__(port, RegistryHandler)

    @contextmanager
    def reading_large_body(self, connection: Any) -> Iterator[None]:
        """Limit the memory that partly received bodies take. At the limit, close the oldest of their connections."""
        with self._lock:
            if len(self._large_bodies) >= MAX_LARGE_BODIES:
                oldest = next(iter(self._large_bodies))
                del self._large_bodies[oldest]
                # SSLSocket.shutdown would switch the other thread to plaintext first.
                with suppress(OSError):
                    system.socket.SocketType.shutdown(oldest, system.socket.SHUT_RDWR)
            self._large_bodies[connection] = None
        try:
            yield
        finally:
            with self._lock:
                self._large_bodies.pop(connection, None)


class RegistryHandler(WebHandler):
    server: RegistryServer
    json_types = (*RESPONSE_TYPES, "application/octet-stream")
    methods_with_body = ("POST", "PUT")
    max_body_bytes = 2 * 1024 * 1024  # A schema of the maximum size, with a backslash before every character.

    def do_GET(self) -> None:
        try:
            with request_cache():
                status, response = 200, self._handle()
        except HttpError as error:
            status, response = error.status, {"error_code": error.status, "message": str(error)}
        except RegistryError as error:
            status, response = error.status, {"error_code": error.code, "message": str(error)}
        except (ConnectionError, TimeoutError):  # The client stopped sending its body.
            self.close_connection = True
            return
        except Exception as error:
            logger.exception("Unexpected error in %s %.200s", self.command, self.path)
            status, response = 500, {"error_code": 500, "message": f"Internal server error: {error!r:.500}"}
        self._respond(status, response)

    do_POST = do_PUT = do_DELETE = do_HEAD = do_GET

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        self.close_connection = True
        self.send_json(int(code), {"error_code": int(code), "message": message or "Malformed HTTP request"})

    def _respond(self, status: int, response: Any) -> None:
        if isinstance(response, RelayedResponse):
            status, response = response
        if response is None or status == 204:
            self.send_response(204)
            self.end_headers()
            return
        length, buffered = 0, []
        for piece in encode(response):
            length += len(piece)
            if length <= MAX_BUFFERED_BYTES:
                buffered.append(piece)
        self.send_response(status)
        self.send_header("Content-Type", negotiate(self.headers.get("Accept", "")))
        self.send_header("Content-Length", str(length))
        if status == 401:
            self.send_header("WWW-Authenticate", 'Basic realm="pykbroker"')
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        # A list of schemas can have a gigabyte, so it is encoded twice and not kept.
        if self.command != "HEAD":
            self.wfile.writelines([b"".join(buffered)] if length <= MAX_BUFFERED_BYTES else encode(response))

    def _read_body(self) -> bytes:
        self.server.idle[self.connection] = True
        length = self.headers.get("Content-Length", "")
        if "Transfer-Encoding" not in self.headers and len(length) <= MAX_SMALL_BODY_DIGITS:
            data = self._body()
        else:
            with self.server.reading_large_body(self.connection):
                data = self._body()
        self.server.idle.pop(self.connection, None)
        if self.command not in self.methods_with_body:
            return b""
        if "Content-Type" in self.headers and self.headers.get_content_type() not in self.json_types:
            raise HttpError(415, f"Unsupported media type; send Content-Type: {RESPONSE_TYPES[0]}")
        return data

    def _handle(self) -> Any:
        self.close_connection = True  # Until the whole request has been read.
        self.check_host()
        if "Origin" in self.headers:
            raise HttpError(403, "Requests from web pages (with an Origin header) are not allowed")
        registry = self.server.registry
        registry.authenticate(self.headers.get("Authorization"))
        data = self._read_body()
        self.close_connection = self.headers.get("Connection", "").lower() == "close"
        try:
            url = urlsplit(self.path)
            segments = [unquote(segment, errors="strict") for segment in url.path.split("/") if segment]
            query = parse_qs(url.query, keep_blank_values=True, max_num_fields=100, errors="strict")
        except ValueError as error:
            raise HttpError(400, f"Invalid URL; it must be percent-encoded UTF-8: {error}") from None
        route = match_route(segments)
        if route is None:
            raise HttpError(404, f"Unknown path {url.path[:200]}")
        handler = route.handlers.get("GET" if self.command == "HEAD" else self.command)
        if handler is None:
            raise HttpError(405, f"Method not allowed; this path supports {', '.join(route.handlers)}")
        body = parse_body(data)
        registry.before_request(self.command, url.path)
        try:
            context = DEFAULT_CONTEXT if route.context is None else parse_context(route.context)
        except ValueError as error:
            raise HttpError(400, str(error)) from None
        parts = registry.ready(LOAD_TIMEOUT_S)
        client = self.headers.get("Confluent-Client-Version", "")
        request = RestRequest(
            parts.follower.subjects, route.path_params, context, query, body, client, registry.cluster_ids
        )
        response = (
            self._write(handler, request, data, parts)
            if isinstance(handler, WriteHandler)
            else handler(request)
        )
        return as_in_release(registry.release, handler, request, response) if registry.release else response

    def _write(self, handler: WriteHandler, request: RestRequest, data: bytes, parts: Components) -> Any:
        command = handler.command(request)
        if isinstance(command, Register) and (existing := already_registered(request.subjects, command)):
            return handler.response(request, existing)
        clock = SystemClock()
        deadline_ms = clock.monotonic_ms() + WRITE_TIMEOUT_MS
        while True:
            parts.election.wait(ELECTION_TIMEOUT_S)
            leader = parts.election.leader
            try:
                if parts.election.is_leader:
                    return handler.response(request, parts.writer.execute(command))
                if leader is None or FORWARD_HEADER in self.headers:
                    raise unknown_leader()
                return self._forward(leader, data, is_idempotent=isinstance(command, Register))
            except (NotLeader, LeaderUnreachable) as error:  # Another registry is about to become the leader.
                if clock.monotonic_ms() > deadline_ms:
                    raise unknown_leader() from error
                parts.follower.sleep(RETRY_BACKOFF_S)

    def _forward(self, leader: Identity, data: bytes, is_idempotent: bool) -> RelayedResponse:
        headers = {"Content-Type": RESPONSE_TYPES[0], FORWARD_HEADER: "true"}
        if "Authorization" in self.headers:
            headers["Authorization"] = self.headers["Authorization"]
        connection = connect_to(leader, self.server.registry.forwarding_tls)
        may_have_arrived = False
        try:
            connection.connect()
            may_have_arrived = True
            connection.request(self.command, quote(self.path, safe=punctuation), data or None, headers)
            response = connection.getresponse()
            return RelayedResponse(response.status, response.read())
        except (OSError, HTTPException) as error:
            if is_idempotent or not may_have_arrived:
                raise LeaderUnreachable from error
            raise forwarding_failed(leader.url, str(error) or type(error).__name__) from None
        finally:
            connection.close()


def connect_to(leader: Identity, tls: SSLContext | None) -> HTTPConnection:
    if leader.scheme == "https":
        return HTTPSConnection(leader.host, leader.port, timeout=FORWARD_TIMEOUT_S, context=tls)
    return HTTPConnection(leader.host, leader.port, timeout=FORWARD_TIMEOUT_S)


def encode(response: Any) -> Iterator[bytes]:
    """Yield a response body. A list of objects is encoded one at a time, because the JSON encoder holds the GIL."""
    if isinstance(response, bytes | str):
        yield response if isinstance(response, bytes) else response.encode(errors="replace")
    elif isinstance(response, list) and response and isinstance(response[0], dict):
        for index, item in enumerate(response):
            yield (b", " if index else b"[") + json.dumps(item).encode()
        yield b"]\n"
    else:
        yield json.dumps(response).encode() + b"\n"


def negotiate(accept: str) -> str:
    """Return the response type that an Accept header prefers, or the default type if it names none of them."""
    weights = {}
    for entry in accept.lower().replace(" ", "").split(","):
        media_type, _, parameters = entry.partition(";")
        with suppress(ValueError):
            weights[media_type] = float(parameters.partition("q=")[2].partition(";")[0] or 1)
    return max(RESPONSE_TYPES, key=lambda media_type: weights.get(media_type, 0))
