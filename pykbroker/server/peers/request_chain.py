"""A request loop without a task switch: each response directly triggers the next request.

A follower fetches again as soon as it has appended a response, thousands of times a second. Waking a task for each
response would cost as much as the work itself (docs/decisions/0005-one-poller.md). So the client side works like the
server side: the poller passes complete frames to a callback, and sends what the callback returns. The task that started
the loop sleeps until the callback has no more requests or the connection fails.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Generic

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Buffer, Transport
from pykbroker.server.net.connection import Connection, ProtocolError, ResponseFrame
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.server.peers.identity_check import ExpectedBroker
from pykbroker.server.peers.peer import PeerRequest, Unreachable
from pykbroker.server.peers.sasl_session import SaslSession, SessionTransport
from wire.client_protocol import ClientProtocol, Request, Response
from wire.errors import WireError

REQUEST_TIMEOUT_S = 30.0
UNBOUNDED = -1
MAX_RESPONSE_BYTES = 2**31 - 1  # A follower must be able to fetch any batch that its leader has accepted.

ConnectTransport = Callable[[str, int], Awaitable[Transport]]
"""The signature of `Network.connect_transport`."""

NextRequest = Callable[[Response], Request | None]
"""Takes a response and returns the next request, or None to end the loop."""


class RequestChain(Generic[Request, Response]):
    """Requests of one API to one broker, one at a time. The connection is opened on demand, and again after a failure.

    `client_id` identifies this broker in the peer's logs and quotas.
    """

    def __init__(
        self,
        connect_transport: ConnectTransport,
        poller: Poller,
        clock: Clock,
        host: str,
        port: int,
        client_id: str,
        api: PeerRequest[Request, Response],
        expected: ExpectedBroker | None = None,
    ) -> None:
        self._expected = expected
        self._unverified: ExpectedBroker | None = None  # Set until a new connection has passed the check.
        self._connect_transport = connect_transport
        self._poller = poller
        self._clock = clock
        self._host = host
        self._port = port
        self._client_id = client_id
        self._api = api
        self._connection: Connection | None = None
        self._protocol: ClientProtocol  # the state of the current connection
        self._next_request: NextRequest[Response, Request] = lambda response: None
        self._finished = trio.Event()
        self._failure: str | None = None
        self._session: SaslSession | None = None  # The connection's session, if that expires.
        self._unsent: Request | None = None  # The request that starts or continues the loop.

    async def run(self, request: Request, next_request: NextRequest[Response, Request]) -> None:
        """Send `request`, and pass every response to `next_request` until that returns None.

        Raise Unreachable if the connection fails. Cancellation closes the connection.
        """
        self._next_request = next_request
        self._unsent = request
        try:
            while self._unsent is not None:
                request, self._unsent = self._unsent, None
                if self._session is not None and self._session.needs_renewal():
                    self.close()
                self._finished = trio.Event()
                self._failure = None
                connection = self._connection or await self._connect()
                if self._unverified is None:
                    connection.reply(self._encode(request))
                else:
                    self._unsent = request
                    connection.reply([self._unverified.request(self._client_id)])
                await self._wait_finished(connection)
        except OSError as error:
            self.close()
            raise Unreachable(f"{self._host}:{self._port}: {error}") from error
        except BaseException:
            self.close()
            raise

    async def _wait_finished(self, connection: Connection) -> None:
        """Wait until the loop ends. Raise Unreachable if it fails, or makes no progress for a whole timeout."""
        last_progress = None
        while last_progress != self._progress(connection):
            last_progress = self._progress(connection)
            with trio.move_on_after(REQUEST_TIMEOUT_S):
                await self._finished.wait()
                if self._failure is not None:
                    raise Unreachable(self._failure)
                return
        raise Unreachable(f"no response within {REQUEST_TIMEOUT_S:g} s")

    def _progress(self, connection: Connection) -> tuple[int, int]:
        """Return a value that changes with each request, and while a response arrives over a slow link."""
        return self._protocol.last_correlation_id, connection.incomplete_frame_bytes

    async def _connect(self) -> Connection:
        with trio.move_on_after(REQUEST_TIMEOUT_S) as scope:
            transport = await self._connect_transport(self._host, self._port)
        if scope.cancelled_caught:
            raise Unreachable(f"could not connect within {REQUEST_TIMEOUT_S:g} s")
        self._protocol = ClientProtocol(self._client_id, MAX_RESPONSE_BYTES)
        self._unverified = self._expected
        self._session = transport.session if isinstance(transport, SessionTransport) else None
        connection = self._connection = Connection(
            transport,
            self,
            no_tasks,
            "",
            MAX_RESPONSE_BYTES,
            self._clock,
            MemoryBudget(UNBOUNDED, self._clock),
            self._poller,
            limit_name="the limit",
            on_close=self._on_close,
        )
        self._poller.add(transport.fileno(), connection.on_ready)
        return connection

    def _on_close(self, connection: Connection) -> None:
        self._poller.remove(connection.transport.fileno())
        self._connection = None

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()

    def _encode(self, request: Request) -> ResponseFrame:
        return [self._protocol.encode_request(self._api.request, self._api.version, request)]

    # The `Service` interface, which the connection calls.

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> ResponseFrame | None:
        """Process a response, and return the next request. Raise ProtocolError if the response is invalid."""
        if self._unverified is not None:
            try:
                self._unverified.check(buffer[start:end])
            except OSError as error:
                raise ProtocolError(str(error)) from None
            self._unverified = None
            self._finished.set()
            return None
        try:
            response = self._protocol.decode_response(
                buffer, start, end, self._api.response, self._api.version
            )
        except (WireError, UnicodeDecodeError, IndexError) as error:
            raise ProtocolError(f"invalid Kafka response: {error}") from None
        connection.record_replicated(end - start)
        request = self._next_request(response)
        if request is None or (self._session is not None and self._session.needs_renewal()):
            self._unsent = request
            self._finished.set()
            return None
        return self._encode(request)

    def closed(self, connection: Connection, reason: str | None) -> None:
        if not self._finished.is_set():
            self._failure = reason or "the connection was closed"
            self._finished.set()


def no_tasks(*_: object) -> None:
    raise AssertionError("a request chain never starts a task")
