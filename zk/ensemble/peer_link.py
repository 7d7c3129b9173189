"""One end of the connection between a leader and a follower. A poller drives it, so a write costs no task switch.

Incoming packets are handled one by one. Outgoing data is queued, and sent in one call on the link's next turn.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress

import trio

from zk.database import RunBlocking
from zk.ensemble.packets import SHUTDOWN, Packet, PacketReader, PacketType, ProtocolError, pack
from zk.transport import RECEIVE_BYTES, PolledTransport

MAX_UNSENT_BYTES = 128 * 1024 * 1024  # The limit for a peer that does not read, in addition to a snapshot.
JOINED_BYTES = 64 * 1024
MAX_SEND_BYTES = 1024 * 1024

Data = bytes | Callable[[], bytes]
"""Bytes, or a function that produces them in a worker thread."""

SHUTDOWN_PING = Packet(PacketType.PING, 0, b"").with_attribute(SHUTDOWN, "true")


class PeerClosed(ProtocolError):
    """The peer has closed the connection."""


class PeerShutdown(ProtocolError):
    """The peer has announced that it is shutting down."""


class PeerLink:
    """A connection that carries QuorumPackets.

    Args:
        on_packet: Handles each packet or snapshot. An exception closes the link.
        is_paused: Returns whether packets must wait. Call `resume` when they no longer must.
        after_turn: Called after each turn, which is the time to start one flush for everything that the turn has logged.
    """

    def __init__(
        self,
        transport: PolledTransport,
        on_packet: Callable[[Packet | bytes], None],
        is_paused: Callable[[], bool],
        after_turn: Callable[[], None],
    ) -> None:
        self._heard_at = trio.current_time()
        self._transport = transport
        self._on_packet = on_packet
        self._is_paused = is_paused
        self._after_turn = after_turn
        self._reader = PacketReader()
        self._unsent: deque[Data | memoryview] = deque()
        self._unsent_bytes = 0
        self._max_unsent_bytes = MAX_UNSENT_BYTES
        self._wakeup = trio.Event()  # Set when there is data to produce, or the link is closed.
        self._is_closed = False
        # The poller reports the end of the stream once, even if its data takes several turns.
        self._has_ended = False
        self._error: Exception | None = None
        transport.watch(self._on_ready)

    async def run(self, run_blocking: RunBlocking) -> None:
        """Produce deferred data until the link is closed, and then raise the error that closed it, if any."""
        while not self._is_closed:
            await self._wakeup.wait()
            self._wakeup = trio.Event()
            if self._unsent and callable(produce := self._unsent[0]):
                produced: list[bytes] = []
                await run_blocking(lambda: produced.append(produce()))  # noqa: B023 - it is awaited here
                self._unsent[0] = produced[0]
                self._unsent_bytes += len(produced[0])
                # A large snapshot does not mean that the peer is slow.
                self._max_unsent_bytes += len(produced[0])
                self.resume()
        if self._error is not None:
            raise self._error

    def send(self, data: Data) -> None:
        if not self._unsent:
            self.resume()
        self._unsent.append(data)
        if isinstance(data, bytes):
            self._unsent_bytes += len(data)
            if self._unsent_bytes > self._max_unsent_bytes:
                self.close(ProtocolError("it has stopped reading"))

    def announce_shutdown(self) -> None:
        """Send SHUTDOWN_PING at once, if the connection has room for it."""
        self.send(pack(SHUTDOWN_PING))
        with suppress(OSError):
            self._flush()

    def heard_at(self) -> float:
        """Return when the peer last sent something. Time during which this side is paused does not count as silence."""
        if self._is_paused():
            self._heard_at = trio.current_time()
        return self._heard_at

    def resume(self) -> None:
        """Schedule a turn."""
        if not self._is_closed:
            self._transport.reschedule()

    def close(self, error: Exception | None = None) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._error = error
            self._transport.close()
            self._wakeup.set()

    def _on_ready(self, ended: bool) -> bool:
        self._has_ended = self._has_ended or ended
        try:
            has_more = self._receive(self._has_ended)
            has_more = self._flush() or has_more
            self._after_turn()
        except Exception as error:  # `run` raises it
            self.close(error)
            return False
        return has_more and not self._is_closed

    def _receive(self, ended: bool) -> bool:
        """Handle incoming packets, and return whether more may be waiting for another turn."""
        data = b""  # Packets that were left during a pause come first.
        while not self._is_paused():
            for packet in self._reader.feed(data):
                if packet == SHUTDOWN_PING:
                    raise PeerShutdown
                self._on_packet(packet)
                if self._is_closed or self._is_paused():
                    return False
            if len(data) == RECEIVE_BYTES:
                return True
            if data and not ended:
                return False  # After a short read the poller reports new data again.
            received = self._transport.receive(RECEIVE_BYTES)
            if received is None:
                return False
            if not received:
                raise PeerClosed("it closed the connection")
            data = received
            self._heard_at = trio.current_time()
        return False

    def _flush(self) -> bool:
        """Send queued data, and return whether more is waiting for another turn."""
        if not self._unsent or self._is_closed:
            return False
        if callable(self._unsent[0]):
            self._wakeup.set()
            return False
        data = self._next_data()
        count = self._transport.send([data[:MAX_SEND_BYTES]], min(len(data), MAX_SEND_BYTES))
        self._unsent_bytes -= count
        if count < len(data):
            self._unsent.appendleft(data[count:])
        # Try again after a partial send: some pollers report free space only after a send has found none.
        return count > 0 and bool(self._unsent)

    def _next_data(self) -> memoryview:
        """Dequeue the next data to send. Small pieces are joined, and a snapshot is never copied."""
        pieces: list[bytes | memoryview] = []
        size = 0
        while self._unsent and size < JOINED_BYTES and not callable(piece := self._unsent[0]):
            pieces.append(piece)
            size += len(piece)
            self._unsent.popleft()
        return memoryview(pieces[0] if len(pieces) == 1 else b"".join(pieces))
