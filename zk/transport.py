"""The non-blocking transports of server connections: receive, send, close, and a callback for readiness.

`PolledTransport` is a socket that one poller watches together with all others, so a request needs no task switch.
`StreamTransport` wraps any Trio stream, such as TLS or an in-memory stream, with one task that reads and one that writes.

`Socket`, `Port` and `Poller` are the parts of the network interfaces in pykbroker/base/machine that this package uses.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Protocol

import trio

RECEIVE_BYTES = 64 * 1024
CLOSE_LINGER_S = 2.0  # The time that a client has to read the remaining data after `close`.

OnReady = Callable[[bool], bool]
"""Called when a transport may be readable or writable; the argument is True once the peer has ended its stream.

It returns True if work remains for a later turn.
"""


class Socket(Protocol):
    """A connected non-blocking socket. Its methods raise OSError when the peer is gone."""

    peer_host: str
    peer_port: int

    def receive(self, limit: int) -> bytes | None:
        """Return up to `limit` bytes, b"" at the end of the stream, or None if no data is available."""

    def send(self, buffers: Sequence[bytes | memoryview], size: int) -> int:
        """Return how many of the `size` bytes were sent, which is 0 if the buffer is full."""

    def fileno(self) -> int: ...

    def close(self) -> None: ...


class Port(Protocol):
    """A listening socket."""

    def accept_nowait(self) -> Socket | None:
        """Return the next connection, or None if there is none. Raise OSError if file descriptors have run out."""

    def fileno(self) -> int: ...


class Poller(Protocol):
    """An edge-triggered poller for sockets."""

    def add(self, fd: int, on_ready: OnReady) -> None: ...

    def remove(self, fd: int) -> None: ...

    def reschedule(self, fd: int) -> None: ...


class Transport(Protocol):
    """A connection's transport. `receive` and `send` behave as in `Socket`."""

    address: str  # The client's HOST:PORT.

    def receive(self, limit: int) -> bytes | None: ...

    def send(self, buffers: Sequence[bytes | memoryview], size: int) -> int: ...

    def reschedule(self) -> None:
        """Schedule another call of `on_ready`."""

    def close(self) -> None:
        """Close the transport. Data that was sent is still delivered if the client reads it."""


class PolledTransport:
    """A transport over a socket that a poller watches."""

    __slots__ = ("_poller", "_socket", "address", "receive", "send")

    def __init__(self, socket: Socket, poller: Poller) -> None:
        self.address = f"{socket.peer_host}:{socket.peer_port}"
        self.receive = socket.receive
        self.send = socket.send
        self._socket = socket
        self._poller = poller

    def watch(self, on_ready: OnReady) -> None:
        self._poller.add(self._socket.fileno(), on_ready)

    def reschedule(self) -> None:
        self._poller.reschedule(self._socket.fileno())

    def close(self) -> None:
        self._poller.remove(self._socket.fileno())
        self._socket.close()


class StreamTransport:
    """A transport over a Trio stream. It works only while `run` is running."""

    def __init__(self, stream: trio.abc.Stream, address: str) -> None:
        self.address = address
        self._stream = stream
        self._received: bytes | None = None
        self._consumed = trio.Event()
        self._outgoing = b""
        self._write_requested = trio.Event()  # Set when there is data to write, or on `close`.
        self._closed = False
        self._on_ready: OnReady = lambda ended: False
        self._nursery: trio.Nursery | None = None  # The nursery of `run`.

    async def run(self, on_ready: OnReady) -> None:
        """Move data until the transport is closed. The caller must then close the stream."""
        self._on_ready = on_ready
        async with trio.open_nursery() as self._nursery:
            self._nursery.start_soon(self._write, self._nursery.cancel_scope)
            await self._read()

    async def _read(self) -> None:
        while self._received != b"":
            self._consumed = trio.Event()
            try:
                self._received = bytes(await self._stream.receive_some(RECEIVE_BYTES))
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                self._received = b""
            await self._notify()
            await self._consumed.wait()

    async def _notify(self) -> None:
        while not self._closed and self._on_ready(self._received == b""):
            await trio.lowlevel.checkpoint()

    async def _write(self, scope: trio.CancelScope) -> None:
        while self._outgoing or not self._closed:
            await self._write_requested.wait()
            self._write_requested = trio.Event()
            if self._outgoing:
                with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                    await self._stream.send_all(self._outgoing)
                self._outgoing = b""
                await self._notify()
        scope.cancel()

    def receive(self, limit: int) -> bytes | None:
        received = self._received
        if received:
            self._received = None
        if received is not None:
            self._consumed.set()
        return received

    def send(self, buffers: Sequence[bytes | memoryview], size: int) -> int:
        if self._outgoing:
            return 0
        self._outgoing = b"".join(buffers)
        self._write_requested.set()
        return size

    def reschedule(self) -> None:
        if self._nursery is not None:
            self._nursery.start_soon(self._notify)

    def close(self) -> None:
        self._closed = True
        self._write_requested.set()
        if self._nursery is not None:
            self._nursery.cancel_scope.deadline = trio.current_time() + CLOSE_LINGER_S
