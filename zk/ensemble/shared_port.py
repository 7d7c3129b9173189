"""One port for elections, followers and clients. The first four bytes of a connection select its handler.

ff ff ff ff     the version of an election greeting (election_links.py)
00 00 00 0b     the type of a follower's first packet (leader.py)
anything else   the length of a client's ConnectRequest, which is larger, or a four-letter command
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence

import trio

from zk.ensemble import packets
from zk.ensemble.packets import PacketType
from zk.jute import INT
from zk.transport import Socket

logger = logging.getLogger(__name__)

FIRST_BYTES_TIMEOUT_S = 10.0
GREETING = packets.pack_greeting(0, "")[: INT.size]
FOLLOWER = INT.pack(PacketType.FOLLOWER_INFO)


class PeekedStream(trio.abc.Stream):
    """A stream that returns the bytes already read from it before any others."""

    def __init__(self, stream: trio.abc.Stream, first: bytes) -> None:
        self.transport_stream = stream
        self.closed = trio.Event()
        self._first = first

    def for_poller(self, socket_of: Callable[[trio.abc.Stream], Socket]) -> PeekedSocket:
        """Convert the stream for use with a poller, given the conversion of the underlying stream."""
        return PeekedSocket(socket_of(self.transport_stream), self._first)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self.transport_stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self.transport_stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        if self._first:
            first, self._first = self._first, b""
            return first
        return await self.transport_stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        self.closed.set()
        await self.transport_stream.aclose()


class PeekedSocket:
    """The counterpart of `PeekedStream` for a poller."""

    def __init__(self, socket: Socket, first: bytes) -> None:
        self.peer_host = socket.peer_host
        self.peer_port = socket.peer_port
        self.send = socket.send
        self.fileno = socket.fileno
        self.close = socket.close
        self._socket = socket
        self._first = first

    def receive(self, limit: int) -> bytes | None:
        if not self._first:
            return self._socket.receive(limit)
        first, self._first = self._first, b""
        return first + (self._socket.receive(limit - len(first)) or b"")


class SubListener(trio.abc.Listener[trio.abc.Stream]):
    """The connections of one kind. Closing it does nothing, so that successive servers can accept from it."""

    def __init__(self) -> None:
        self._sender, self._receiver = trio.open_memory_channel[trio.abc.Stream](0)

    async def offer(self, stream: PeekedStream) -> None:
        """Hand a stream to the next `accept`, and wait until it is closed."""
        await self._sender.send(stream)
        await stream.closed.wait()

    async def accept(self) -> trio.abc.Stream:
        return await self._receiver.receive()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


class SharedPort:
    """Distribute the connections of one or more ports among the listeners `election`, `quorum` and `clients`.

    Args:
        commands: Four-letter commands that go to the listener `commands` instead. They then get a response even while the
            server synchronizes with its leader, and accepts no clients.
    """

    def __init__(
        self, ports: Sequence[trio.abc.Listener[trio.abc.Stream]], commands: Iterable[bytes] = ()
    ) -> None:
        self._ports = list(ports)
        self.election = SubListener()
        self.quorum = SubListener()
        self.clients = SubListener()
        self.commands = SubListener()
        self._routes = {
            GREETING: self.election,
            FOLLOWER: self.quorum,
            **dict.fromkeys(commands, self.commands),
        }

    async def run(self) -> None:
        """Accept connections until cancelled."""
        await trio.serve_listeners(self._dispatch, self._ports)

    async def _dispatch(self, stream: trio.abc.Stream) -> None:
        first = b""
        try:
            with trio.fail_after(FIRST_BYTES_TIMEOUT_S):
                while len(first) < INT.size:
                    piece = await stream.receive_some(INT.size - len(first))
                    if not piece:
                        return
                    first += piece
        except (trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError):
            return
        except Exception:
            logger.exception("Closing a new connection after an internal error")
            return
        await self._routes.get(first, self.clients).offer(PeekedStream(stream, first))
