"""The forwarding of one proxied connection, with one thread for both sockets.

The relay reads from one side only after the other side has accepted all earlier data. So a slow reader applies
backpressure to its peer, as it does without a proxy. The relay holds at most one chunk per direction, plus a response
whose addresses it rewrites.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from ssl import SSLWantReadError, SSLWantWriteError

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.readiness import POLLIN, POLLOUT, poll
from pykbroker.tools.traffic.conversation import Conversation, Timestamp

CHUNK_BYTES = 256 * 1024
EMPTY = memoryview(b"")


class NonBlockingSocket:
    """A non-blocking TCP or TLS socket."""

    def __init__(self, stream: socket.socket) -> None:
        stream.setblocking(False)
        self.stream = stream
        self.is_tls = hasattr(stream, "pending")
        self._would_block: tuple[type[OSError], ...] = (BlockingIOError,)
        if self.is_tls:
            self._would_block = SSLWantReadError, SSLWantWriteError

    def receive(self) -> bytes | None:
        """Return the available bytes, None if there are none yet, or b"" after the end of the stream or an error."""
        try:
            return self.stream.recv(CHUNK_BYTES)
        except self._would_block:
            return None
        except OSError:
            return b""

    def send(self, data: memoryview) -> int:
        """Return the number of bytes sent. Raise OSError if the peer has disconnected."""
        try:
            return self.stream.send(data)
        except self._would_block:
            return 0

    def has_buffered_data(self) -> bool:
        """Return whether the TLS layer holds decrypted bytes, which `poll` does not report."""
        return self.is_tls and self.stream.pending() > 0  # type: ignore[attr-defined]

    def shutdown_write(self) -> None:
        """Half-close the socket. This does nothing for TLS, which cannot be half-closed."""
        if not self.is_tls:
            with suppress(OSError):  # The peer may have disconnected.
                self.stream.shutdown(socket.SHUT_WR)


@dataclass
class Pipe:
    """One direction of a relay. `transform` maps received bytes to bytes to send, and gets b"" at the end of the stream."""

    source: NonBlockingSocket
    target: NonBlockingSocket
    transform: Callable[[bytes], bytes]
    unsent: memoryview = EMPTY
    is_eof: bool = False
    is_done: bool = False

    @property
    def is_blocked(self) -> bool:
        """Whether the target has yet to accept earlier data."""
        return len(self.unsent) > 0

    def pump(self) -> None:
        """Forward up to one chunk without blocking."""
        if not self.unsent and not self.is_eof:
            data = self.source.receive()
            if data is None:
                return
            self.is_eof = not data
            self.unsent = memoryview(self.transform(data))
        try:
            while self.unsent:
                sent = self.target.send(self.unsent)
                if not sent:
                    return
                self.unsent = self.unsent[sent:]
        except OSError:
            self.unsent = memoryview(b"")
            self.is_done = True
        if self.is_eof:
            self.target.shutdown_write()
            self.is_done = True


class Relay:
    """Forwards data between two connected sockets. The caller closes them."""

    def __init__(
        self, client: socket.socket, broker: socket.socket, conversation: Conversation, clock: Clock
    ) -> None:
        self._conversation = conversation
        self._clock = clock
        ends = NonBlockingSocket(client), NonBlockingSocket(broker)
        self._to_broker = Pipe(ends[0], ends[1], self._on_client_data)
        self._to_client = Pipe(ends[1], ends[0], self._on_broker_data)

    def run(self) -> None:
        """Forward data until the connection ends."""
        while not self._is_done():
            self._wait()
            for pipe in (self._to_broker, self._to_client):
                if not pipe.is_done:
                    pipe.pump()
        self._conversation.close()

    def _is_done(self) -> bool:
        if self._to_client.is_done:
            return True  # No further request can get a response.
        return (
            self._to_broker.is_done
            and self._to_broker.target.is_tls
            and not self._conversation.has_pending_requests
            and not self._to_client.is_blocked
        )

    def _wait(self) -> None:
        """Block until either pipe can make progress."""
        masks: dict[int, int] = {}
        timeout = None
        for pipe in (self._to_broker, self._to_client):
            if pipe.is_done:
                continue
            end, mask = (pipe.target, POLLOUT) if pipe.is_blocked else (pipe.source, POLLIN)
            masks[end.stream.fileno()] = masks.get(end.stream.fileno(), 0) | mask
            if mask == POLLIN and end.has_buffered_data():
                timeout = 0
        poller = poll()
        for fd, mask in masks.items():
            poller.register(fd, mask)
        poller.poll(timeout)

    def _now(self) -> Timestamp:
        return Timestamp(self._clock.now_ms(), self._clock.work_ns())

    def _on_client_data(self, data: bytes) -> bytes:
        self._conversation.feed_requests(data, self._now())
        return data

    def _on_broker_data(self, data: bytes) -> bytes:
        return (
            self._conversation.feed_responses(data, self._now())
            if data
            else self._conversation.flush_responses()
        )
