"""The relay applies backpressure, and supports half-closed connections."""

from __future__ import annotations

import socket
import threading

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.traffic.relay import NonBlockingSocket, Pipe, Relay
from tests.support.traffic.sample_messages import ConversationDriver, request, response
from wire.messages.metadata import MetadataRequest, MetadataResponse


class SlowSocket(NonBlockingSocket):
    """A socket with endless input, which accepts only `takes` bytes of output."""

    def __init__(self, takes: int = 0) -> None:
        self.takes = takes
        self.given = 0

    def receive(self) -> bytes:
        self.given += 1000
        return bytes(1000)

    def send(self, data: memoryview) -> int:
        taken = min(len(data), self.takes)
        self.takes -= taken
        return taken


def test_slow_reader_slows_its_peer() -> None:
    source, target = SlowSocket(), SlowSocket(takes=1500)
    pipe = Pipe(source, target, bytes)
    for _ in range(10):
        pipe.pump()
    assert (source.given, pipe.is_blocked) == (2000, True), (
        "nothing more may be read until the pending bytes are sent"
    )
    target.takes = 500
    pipe.pump()
    assert (source.given, pipe.is_blocked) == (2000, False)


def test_half_closed_client_gets_its_response() -> None:
    """`nc -q1` half-closes like this."""
    client, near_client = socket.socketpair()
    broker, near_broker = socket.socketpair()
    driver = ConversationDriver()
    sent, received = request(MetadataRequest, 12, 1), response(MetadataResponse, 12, 1)
    with client, near_client, broker, near_broker:
        relay = Relay(near_client, near_broker, driver.conversation, SystemClock())
        thread = threading.Thread(target=relay.run)
        thread.start()
        client.sendall(sent)
        client.shutdown(socket.SHUT_WR)
        assert broker.makefile("rb").read() == sent, "the broker must see the end of the stream"
        broker.sendall(received)
        broker.shutdown(socket.SHUT_WR)
        assert client.makefile("rb").read() == received
        thread.join()
    assert [each.key for each in driver.exchanges] == [3]
