"""A minimal HTTP server, built on h11, for GET and HEAD requests from monitoring tools.

Everything that a peer can make it hold or wait for is bounded: the size of the headers, the idle time between requests,
the time to read a response, and the number of connections.
"""

from __future__ import annotations

import zlib
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple

import h11
import trio

from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.program_log import get_logger

if TYPE_CHECKING:
    from pykbroker.server.net.listener_tls import ListenerTls

logger = get_logger(__name__)

MAX_HEADER_BYTES = 16 * 1024
RECEIVE_BYTES = 4 * 1024
HANDSHAKE_TIMEOUT_S = 10.0
IDLE_TIMEOUT_S = 120.0  # Prometheus keeps its connection open between scrapes.
SEND_TIMEOUT_S = 60.0  # The time that a peer has to read a response.
MAX_CONNECTIONS = 32
ACCEPT_PAUSE_S = 0.1  # The pause after the process runs out of file descriptors.
TEXT = "text/plain; charset=utf-8"
GZIP = 16  # This flag in zlib's wbits adds the gzip header and trailer.


class HttpRequest(NamedTuple):
    """A request, with header names in lower case."""

    path: str
    headers: Mapping[str, str]


class HttpResponse(NamedTuple):
    """A response. The body's `chunks` can be generated while it is sent. `encoding` is the Content-Encoding."""

    status: int
    chunks: Iterable[bytes]
    content_type: str = TEXT
    encoding: str | None = None


RequestHandler = Callable[[HttpRequest], Awaitable[HttpResponse]]


def accepts_gzip(accept_encoding: str) -> bool:
    for each in accept_encoding.lower().split(","):
        name, *parameters = (part.strip() for part in each.split(";"))
        if name in ("gzip", "*"):
            return not any(part.startswith("q=") and not part[2:].strip("0.") for part in parameters)
    return False


def gzip_chunks(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Compress each chunk as it arrives, so that the sender can still yield to other tasks between chunks."""
    compressor = zlib.compressobj(zlib.Z_BEST_SPEED, wbits=zlib.MAX_WBITS | GZIP)
    for chunk in chunks:
        yield compressor.compress(chunk) + compressor.flush(zlib.Z_SYNC_FLUSH)
    yield compressor.flush()


def text_response(status: int, text: str) -> HttpResponse:
    """Return a response with one line of plain text."""
    return HttpResponse(status, (f"{text}\n".encode(),))


async def serve(port: ListeningSocket, handler: RequestHandler, tls: ListenerTls | None = None) -> None:
    """Serve requests until cancelled, and then close the port.

    At the connection limit, a new connection evicts the most idle one, because a supervisor would kill the broker if
    its liveness probe could not connect.
    """
    connections: dict[HttpConnection, None] = {}  # In order of arrival.
    async with port, trio.open_nursery() as nursery:
        while True:
            try:
                stream = await port.accept()
            except OSError as error:
                logger.warning("Cannot accept a connection on the metrics port: %s", error.strerror)
                await trio.sleep(ACCEPT_PAUSE_S)
                continue
            if len(connections) >= MAX_CONNECTIONS:
                most_idle = min(connections, key=HttpConnection.eviction_key)
                most_idle.scope.cancel()
                del connections[most_idle]
            connection = HttpConnection(stream, handler, tls)
            connections[connection] = None
            nursery.start_soon(serve_connection, connection, connections)


async def serve_connection(connection: HttpConnection, connections: dict[HttpConnection, None]) -> None:
    """Serve one connection. Any error closes only that connection."""
    try:
        with connection.scope:
            await connection.run()
    except (OSError, trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError):
        logger.debug("Lost a connection to the metrics port", exc_info=True)
    except Exception:
        logger.exception("Closing a connection to the metrics port after an unexpected error")
    finally:
        connections.pop(connection, None)


class HttpConnection:
    """One connection, whose requests are handled in order."""

    def __init__(self, stream: trio.abc.Stream, handler: RequestHandler, tls: ListenerTls | None) -> None:
        self._tls = tls
        self._stream = stream
        self._handler = handler
        self._http = h11.Connection(h11.SERVER, MAX_HEADER_BYTES)
        self._active_at = trio.current_time()
        self.scope = trio.CancelScope()

    def eviction_key(self) -> tuple[bool, float]:
        """Return a sort key that puts idle connections first, and among equals the one that has been inactive longest."""
        return self._http.their_state is not h11.IDLE, self._active_at

    async def run(self) -> None:
        async with self._stream:
            if self._tls is not None:
                await self._start_tls(self._tls)
            await self._serve_requests()

    async def _start_tls(self, tls: ListenerTls) -> None:
        secured = trio.SSLStream(self._stream, tls.context, server_side=True, https_compatible=True)
        with trio.fail_after(HANDSHAKE_TIMEOUT_S):
            await secured.do_handshake()
        tls.check_suite(secured.cipher())
        self._stream = secured

    async def _serve_requests(self) -> None:
        while True:
            try:
                event = await self._next_event()
                if not isinstance(event, h11.Request):
                    return  # The peer closed the connection.
                response = await self._handle(event)
                has_body = not isinstance(self._http.next_event(), h11.EndOfMessage)
            except h11.RemoteProtocolError as error:
                if self._http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
                    await self._send(text_response(error.error_status_hint, str(error)), is_last=True)
                return
            if has_body:
                await self._send(text_response(413, "requests must not have a body"), is_last=True)
                return
            await self._send(response, without_body=event.method == b"HEAD")
            if self._http.our_state is not h11.DONE:
                return
            self._http.start_next_cycle()

    async def _next_event(self) -> object:
        """Return the next h11 event, or raise trio.TooSlowError after IDLE_TIMEOUT_S."""
        with trio.fail_after(IDLE_TIMEOUT_S):
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(bytes(await self._stream.receive_some(RECEIVE_BYTES)))
        self._active_at = trio.current_time()
        return event

    async def _handle(self, request: h11.Request) -> HttpResponse:
        if request.method not in (b"GET", b"HEAD"):
            return text_response(405, "only GET and HEAD are allowed")
        headers = {name.decode("ascii"): value.decode("latin-1") for name, value in request.headers}
        path = request.target.decode("ascii").partition("?")[0]
        return await self._handler(HttpRequest(path, headers))

    async def _send(self, response: HttpResponse, is_last: bool = False, without_body: bool = False) -> None:
        headers = [("Content-Type", response.content_type), ("Cache-Control", "no-store")]
        if response.encoding is not None:
            headers.append(("Content-Encoding", response.encoding))
        if isinstance(response.chunks, tuple):
            headers.append(("Content-Length", str(sum(map(len, response.chunks)))))
        if is_last:
            headers.append(("Connection", "close"))
        reason = HTTPStatus(response.status).phrase
        with trio.fail_after(SEND_TIMEOUT_S):
            await self._write(h11.Response(status_code=response.status, reason=reason, headers=headers))
            for chunk in () if without_body else response.chunks:
                await self._write(h11.Data(data=chunk))
            await self._write(h11.EndOfMessage())

    async def _write(self, event: h11.Event) -> None:
        data = self._http.send(event)
        if data:
            await self._stream.send_all(data)
            self._active_at = trio.current_time()
