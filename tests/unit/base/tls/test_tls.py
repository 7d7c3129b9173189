"""Tests that TlsTransport meets the Transport contract on a slow or congested network."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Any

import pytest
import trio
import trustme

from pykbroker.base.tls.transport import MAX_ENCRYPT_BYTES, TlsTransport, handshake
from pykbroker.server.net.connection import Connection
from pykbroker.server.net.frame_receiver import RECEIVE_BYTES
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.network import MemoryNetwork
from pykbroker.testing.simulated.sockets import WINDOW_BYTES, MemoryStream
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.memory_transport import EchoService, frame
from tests.support.machine.transport_conformance import InMemory, check_transport

AUTHORITY = trustme.CA(key_type=trustme.KeyType.ECDSA)
SERVER = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
AUTHORITY.issue_cert("broker", key_type=trustme.KeyType.ECDSA).configure_cert(SERVER)
CLIENT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
AUTHORITY.configure_trust(CLIENT)


async def pair(network: MemoryNetwork, nursery: trio.Nursery) -> tuple[TlsTransport, TlsTransport]:
    """Return the broker's and the client's end of a new TLS connection."""
    broker, client = network.host("broker"), network.host("client")
    poller = broker.new_poller(VirtualClock())
    nursery.start_soon(poller.run)
    async with broker.listen("", 0) as listening:
        near = await client.connect_transport("broker", listening.port)
        far = await listening.accept()
    assert isinstance(far, MemoryStream)
    found: dict[str, TlsTransport] = {}

    async def run_handshake(side: str, *arguments: Any, **options: Any) -> None:
        found[side] = await handshake(*arguments, poller, InlineThreads().run, **options)

    async with trio.open_nursery() as both:
        both.start_soon(lambda: run_handshake("client", near, CLIENT, server_name="broker"))
        both.start_soon(run_handshake, "broker", far.transport, SERVER)
    return found["broker"], found["client"]


def run(check: Callable[[TlsTransport, TlsTransport], None], network: MemoryNetwork | None = None) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            broker, client = await pair(network or MemoryNetwork(), nursery)
            assert client.receive(1) is None  # This consumes the session tickets that follow the handshake.
            check(broker, client)
            nursery.cancel_scope.cancel()

    trio.run(main, clock=VirtualClock().for_trio)


def receive_all(transport: TlsTransport) -> bytes:
    """Return all data that has arrived."""
    pieces = []
    while piece := transport.receive(1 << 20):
        pieces.append(piece)
    return b"".join(pieces)


def test_tls_transport_meets_the_contract() -> None:
    def check(broker: TlsTransport, client: TlsTransport) -> None:
        def send(data: bytes) -> None:
            assert client.send([data], len(data)) == len(data)

        check_transport(lambda: (broker, send, lambda count: client.receive(count) or b""))
        assert client.receive(1) == b"", "the close is reported as end of stream"

    run(check)


def test_short_read_means_that_no_data_is_buffered() -> None:
    """A TLS record has at most 16 KiB. After a short read, the poller does not call the reader again."""

    def check(broker: TlsTransport, client: TlsTransport) -> None:
        data = bytes(range(250)) * 600
        assert client.send([data], len(data)) == MAX_ENCRYPT_BYTES
        first = broker.receive(RECEIVE_BYTES)
        assert first == data[:RECEIVE_BYTES]
        assert broker.receive(RECEIVE_BYTES) == data[RECEIVE_BYTES:MAX_ENCRYPT_BYTES]
        assert broker.receive(RECEIVE_BYTES) is None
        assert (
            client.send([data[MAX_ENCRYPT_BYTES:]], len(data) - MAX_ENCRYPT_BYTES)
            == len(data) - MAX_ENCRYPT_BYTES
        )
        client.close()
        rest = broker.receive(RECEIVE_BYTES)
        assert rest == data[MAX_ENCRYPT_BYTES:]
        assert broker.receive(RECEIVE_BYTES) == b""

    run(check)


def test_data_beyond_the_send_window_is_delivered_exactly_once() -> None:
    def check(broker: TlsTransport, client: TlsTransport) -> None:
        data = bytes(range(256)) * 4 * 1024
        left, received = memoryview(data), b""
        blocked = 0
        while left:
            sent = broker.send([left], len(left))
            left = left[sent:]
            if not sent:
                blocked += 1
                received += receive_all(client)
        assert blocked >= len(data) // WINDOW_BYTES
        assert received + receive_all(client) == data
        stored, received = InMemory(data), b""
        while stored:
            if not (sent := broker.send_stored(stored, len(stored))):
                received += receive_all(client)
            stored = stored.after(sent)
        assert received + receive_all(client) == data

    run(check)


@pytest.mark.parametrize("delay", [None, lambda start, end: 0.05])
def test_connection_echoes_requests_of_all_sizes_over_tls(delay: Callable[[str, str], float] | None) -> None:
    """Some requests and responses are larger than the network's window."""

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            clock, network = VirtualClock(), MemoryNetwork(delay)
            broker, client = await pair(network, nursery)
            poller = network.host("broker").new_poller(clock)
            nursery.start_soon(poller.run)
            service = EchoService()
            connection = Connection(
                broker, service, nursery.start_soon, "TEST", 1 << 30, clock, MemoryBudget(-1, clock), poller
            )
            poller.add(broker.fileno(), connection.on_ready)
            bodies = [bytes([size % 251]) * size for size in (0, 1, 16_384, 70_000, 1_000_000, 3, 300_000)]
            left, received = memoryview(b"".join(map(frame, bodies))), b""
            expected = bytes(left)
            while len(received) < len(expected):
                if left:
                    left = left[client.send([left], len(left)) :]
                received += receive_all(client)
                await trio.sleep(0.01)
            assert received == expected
            nursery.cancel_scope.cancel()

    trio.run(main, clock=VirtualClock().for_trio)


def test_close_without_close_notify_is_end_of_stream() -> None:
    def check(broker: TlsTransport, client: TlsTransport) -> None:
        client.send([b"last words"], 10)
        client._underlying.close()
        assert broker.receive(100) == b"last words"
        assert broker.receive(100) == b""

    run(check)
