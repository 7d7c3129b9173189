"""A client for another broker: one connection, opened on demand, with one request in flight.

Any failure closes the connection, and the next request opens a new one. So does a request that finds the connection closed
or long idle. A request is sent only once: the peer may have processed a failed one, and only the caller knows whether it
is safe to retry.

Responses are limited in size like client requests, because anything could be listening at the address by now.
Kafka counterpart: BrokerBlockingSender.
"""

from __future__ import annotations

from typing import Generic, NamedTuple, Protocol

import trio

from pykbroker.server.peers.dead_connections import has_ended
from pykbroker.server.peers.identity_check import ExpectedBroker
from pykbroker.server.peers.sasl_session import SessionStream
from wire.client_protocol import ClientProtocol, Request, Response
from wire.errors import WireError

MAX_RESPONSE_BYTES = 128 * 1024 * 1024  # A Fetch response has up to 10 MiB plus one batch.
# After this time, the peer may be about to close the connection, or a proxy may have lost its other half.
MAX_IDLE_S = 60.0
RECEIVE_BYTES = 256 * 1024  # per read; smaller and larger sizes measured slower for fetches


class Unreachable(OSError):
    """The request could not be sent, or the peer's response was missing or invalid."""


class PeerRequest(NamedTuple, Generic[Request, Response]):
    """An API and the version that brokers use among themselves."""

    request: type[Request]
    response: type[Response]
    version: int


class Connect(Protocol):
    """The signature of `Network.connect`."""

    async def __call__(self, host: str, port: int, /) -> trio.abc.Stream: ...


class Peer(trio.abc.AsyncResource):
    """A connection to another broker. `client_id` identifies this broker in the peer's logs and quotas."""

    def __init__(
        self, connect: Connect, host: str, port: int, client_id: str, expected: ExpectedBroker | None = None
    ) -> None:
        self.expected = expected
        self.host = host
        self.port = port
        self._connect = connect
        self.client_id = client_id
        self._stream: trio.abc.Stream | None = None
        self._protocol: ClientProtocol  # the state of the current connection
        self._responded_at = 0.0
        self._lock = trio.Lock()

    @property
    def is_connected(self) -> bool:
        return self._stream is not None

    async def request(
        self, api: PeerRequest[Request, Response], request: Request, timeout_s: float = 30.0
    ) -> Response:
        """Send a request and return the response, or raise Unreachable."""
        async with self._lock:
            try:
                with trio.fail_after(timeout_s):
                    if self._stream is not None and not self._is_reusable(self._stream):
                        await self.aclose()
                    if self._stream is None:
                        self._stream = await self._connect(self.host, self.port)
                        self._protocol = ClientProtocol(self.client_id, MAX_RESPONSE_BYTES)
                        if self.expected is not None:
                            await self.expected.verify(self._stream, self.client_id)
                    return await self._exchange(self._stream, api, request)
            except trio.TooSlowError as error:
                await self.aclose()
                raise Unreachable(f"{self.host}:{self.port}: no response within {timeout_s:g} s") from error
            except (OSError, trio.BrokenResourceError, trio.ClosedResourceError) as error:
                await self.aclose()
                reason = str(error).removeprefix(f"{self.host}:{self.port}: ") or "the connection was closed"
                raise Unreachable(f"{self.host}:{self.port}: {reason}") from error
            except WireError as error:
                await self.aclose()
                raise Unreachable(
                    f"{self.host}:{self.port} sent an invalid Kafka response: {error}"
                ) from error
            except BaseException:
                with trio.CancelScope(shield=True):
                    await self.aclose()
                raise

    def _is_reusable(self, stream: trio.abc.Stream) -> bool:
        if isinstance(stream, SessionStream) and stream.session.needs_renewal():
            return False
        idle_s = trio.current_time() - self._responded_at
        return idle_s < MAX_IDLE_S and not has_ended(stream)

    async def _exchange(
        self, stream: trio.abc.Stream, api: PeerRequest[Request, Response], request: Request
    ) -> Response:
        await stream.send_all(self._protocol.encode_request(api.request, api.version, request))
        while data := await stream.receive_some(RECEIVE_BYTES):
            if (response := self._protocol.receive_response(data, api.response, api.version)) is not None:
                self._responded_at = trio.current_time()
                return response
        raise Unreachable("the connection was closed")

    async def aclose(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)
