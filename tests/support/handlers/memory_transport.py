"""An in-memory transport, an echo service, and a peer that drives a real `Connection` over them."""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Sequence
from typing import Any

from pykbroker.base.machine.transport import Buffer, FileRegion
from pykbroker.server.net.connection import Connection, ProtocolError
from pykbroker.server.net.memory_budget import MemoryBudget
from tests.support.clocks import SteppingClock
from tests.support.handlers.manual_poller import ManualPoller


class MemoryTransport:
    """The broker's end of an in-memory connection.

    The test is the peer: it sends with `push` and receives with `take`. `capacity` is the number of bytes that the
    transport still accepts from the broker.
    """

    def __init__(self, capacity: int = 1 << 30) -> None:
        self.peer_host, self.peer_port = "peer", 1
        self.local_host, self.local_port = "local", 2
        self.capacity = capacity
        self.closed = False
        self.ended = False
        self.largest_target = 0
        self._inbox = bytearray()
        self._outbox = bytearray()

    def push(self, data: bytes) -> None:
        self._inbox += data

    @property
    def unread_bytes(self) -> int:
        return len(self._inbox)

    def end(self) -> None:
        self.ended = True

    def take(self) -> bytes:
        out = bytes(self._outbox)
        self._outbox.clear()
        return out

    def receive(self, limit: int) -> bytes | None:
        if not self._inbox:
            return b"" if self.ended else None
        data = bytes(self._inbox[:limit])
        del self._inbox[: len(data)]
        return data

    def receive_into(self, target: memoryview) -> int | None:
        self.largest_target = max(self.largest_target, len(target))
        if not self._inbox:
            return 0 if self.ended else None
        count = min(len(target), len(self._inbox))
        target[:count] = self._inbox[:count]
        del self._inbox[:count]
        return count

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        assert size == sum(map(len, buffers))
        data = b"".join(buffers)[: self.capacity]
        self.capacity -= len(data)
        self._outbox += data
        return len(data)

    def send_stored(self, stored: FileRegion, count: int) -> int:
        return self.send([stored.read(count)], count)

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        self.closed = True


class EchoService:
    """A service that echoes each frame.

    The frame b"bad" raises a ProtocolError, b"mute" has no response, and one that starts with b"wait" is parked.
    """

    def __init__(self) -> None:
        self.reasons: list[str | None] = []
        self.served: list[bytes] = []

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> Any:
        body = bytes(buffer[start:end])
        self.served.append(body)
        if body == b"bad":
            raise ProtocolError("a bad request")
        if body == b"mute":
            return None
        if body.startswith(b"wait"):
            return self._later(body)
        return [struct.pack(">i", len(body)), body]

    async def _later(self, body: bytes) -> list[Buffer]:
        return [struct.pack(">i", len(body)), body]

    def closed(self, connection: Connection, reason: str | None) -> None:
        self.reasons.append(reason)


def frame(body: bytes) -> bytes:
    return struct.pack(">i", len(body)) + body


class MemoryPeer:
    """The client of a `Connection` to an `EchoService`. The test decides when parked requests complete."""

    def __init__(
        self, limit: int = 100 * 1024 * 1024, capacity: int = 1 << 30, budget: MemoryBudget | None = None
    ) -> None:
        self.transport = MemoryTransport(capacity)
        self.service = EchoService()
        self.clock = SteppingClock()
        self.budget = budget or MemoryBudget(-1, self.clock)
        self.parked: list[tuple[Any, Any]] = []
        self.connection = Connection(
            self.transport,
            self.service,
            lambda step, waiting: self.parked.append((step, waiting)),
            "TEST",
            limit,
            self.clock,
            self.budget,
            ManualPoller(),
        )

    def send(self, data: bytes) -> bytes:
        """Send bytes, run the connection until it has nothing to do, and return the bytes that it sent back."""
        self.transport.push(data)
        while self.connection.on_ready():
            pass
        return self.transport.take()

    def finish_parked(self) -> bytes:
        """Complete the oldest parked request, and return the bytes that the connection sent."""
        step, waiting = self.parked.pop(0)
        with contextlib.suppress(StopIteration):
            step(waiting).send(None)
        return self.transport.take()
