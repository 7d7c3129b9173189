"""Requests to another broker: one connection, made when it is needed, and one request at a time.

A request that fails in whatever way ends the connection, and the next one makes another: nobody can say what the other side
made of it. So whoever asks must be able to ask again. Answers are bounded like requests of clients are: the peer may be
anybody by now.
"""

from __future__ import annotations

from typing import Generic, NamedTuple, Protocol

import trio

from wire.client_side import ClientSide, Request, Response
from wire.errors import WireError

LARGEST_ANSWER = 128 * 1024 * 1024  # bytes; a fetch answers 10 MiB and one batch
PIECE_BYTES = 256 * 1024  # of one read; smaller and larger ones measured slower for a fetch


class Unreachable(OSError):
    """The peer could not be asked, or its answer makes no sense."""


class PeerRequest(NamedTuple, Generic[Request, Response]):
    """A request in the version in which brokers send it to each other."""

    request: type[Request]
    response: type[Response]
    version: int


class Connect(Protocol):
    """Network.connect."""

    async def __call__(self, host: str, port: int, /) -> trio.abc.Stream: ...


class Peer(trio.abc.AsyncResource):
    """client_id: by which the other broker's log and quotas know this one."""

    def __init__(self, connect: Connect, host: str, port: int, client_id: str) -> None:
        self.host, self.port = host, port
        self._connect = connect
        self.client_id = client_id
        self._stream: trio.abc.Stream | None = None
        self._side: ClientSide  # of the connection that there is
        self._turn = trio.Lock()

    async def ask(
        self, api: PeerRequest[Request, Response], request: Request, timeout_s: float = 30.0
    ) -> Response:
        """The response. Raises: Unreachable."""
        async with self._turn:
            try:
                with trio.fail_after(timeout_s):
                    if self._stream is None:
                        self._stream = await self._connect(self.host, self.port)
                        self._side = ClientSide(self.client_id, LARGEST_ANSWER)
                    return await self._exchange(self._stream, api, request)
            except trio.TooSlowError as error:
                await self.aclose()
                raise Unreachable(f"{self.host}:{self.port}: no response within {timeout_s:g} s") from error
            except (OSError, trio.BrokenResourceError, trio.ClosedResourceError) as error:
                await self.aclose()
                reason = str(error) or "the connection was closed"
                raise Unreachable(f"{self.host}:{self.port}: {reason}") from error
            except WireError as error:
                await self.aclose()
                raise Unreachable(f"{self.host}:{self.port} does not speak as a broker: {error}") from error
            except BaseException:
                with trio.CancelScope(shield=True):
                    await self.aclose()
                raise

    async def _exchange(
        self, stream: trio.abc.Stream, api: PeerRequest[Request, Response], request: Request
    ) -> Response:
        await stream.send_all(self._side.ask(api.request, api.version, request))
        while data := await stream.receive_some(PIECE_BYTES):
            if (answer := self._side.hear(data, api.response, api.version)) is not None:
                return answer
        raise Unreachable("the connection was closed")

    async def aclose(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)
