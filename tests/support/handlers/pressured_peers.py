"""Peers of real connections that share a memory budget, on Trio's virtual time. Each request says how it is to be served."""

from __future__ import annotations

import struct

import trio

from pykbroker.server.net.connection import Connection
from tests.support.clocks import TrioClock
from tests.support.handlers.manual_poller import ManualPoller
from tests.support.handlers.memory_transport import MemoryTransport, frame

PRODUCE, FETCH, DESCRIBE = 0, 1, 15
HEAD = struct.Struct(">hhii")  # the API key, a version, the time to wait, and the size of the response
TICK_S = 0.1


def request(key, size, wait_ms=0, response_size=0):
    return frame(HEAD.pack(key, 12, wait_ms, response_size).ljust(size))


class PressuredPeer:
    """A client, its connection, and the service that counts its requests. A waiting FETCH can complete early."""

    def __init__(self, budget, nursery, capacity=1 << 30):
        self.transport, self.served, self.reasons = MemoryTransport(capacity), 0, []
        self.connection = Connection(
            self.transport, self, nursery.start_soon, "TEST", 1 << 30, TrioClock(), budget, ManualPoller()
        )
        self.connection.poller.reschedule = lambda _: nursery.start_soon(self._run_later)

    def push(self, data):
        self.transport.push(data)
        while self.connection.on_ready():
            pass

    async def call(self, data, bytes_per_s=1_000_000, responses=1):
        """Send requests and read their responses, both at the given rate. Sending pauses while the broker does not read."""
        step, received = int(bytes_per_s * TICK_S), b""
        while responses:
            assert not self.connection.closed, self.reasons
            self.transport.capacity = step
            count = 0 if self.transport.unread_bytes else step
            self.push(data[:count])
            data = data[count:]
            received += self.transport.take()
            while len(received) >= (size := 4 + int.from_bytes(received[:4])):
                received, responses = received[size:], responses - 1
            if responses:
                await trio.sleep(TICK_S)

    async def drip(self):
        while not self.connection.closed:
            self.push(b" ")
            await trio.sleep(TICK_S)

    async def _run_later(self):
        self.push(b"")

    def serve(self, connection, buffer, start, end):
        key, _, wait_ms, response_size = HEAD.unpack_from(buffer, start)
        self.served += 1
        response = [struct.pack(">i", response_size), bytes(response_size)]
        return self._respond_later(key, wait_ms, response) if wait_ms else response

    async def _respond_later(self, key, wait_ms, response):
        with trio.move_on_after(wait_ms / 1000) as scope:
            if key == FETCH:
                self.connection.when_evicted(scope.cancel)
            await trio.sleep_forever()
        return response

    def closed(self, connection, reason):
        self.reasons.append(reason)
