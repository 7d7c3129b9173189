"""Checks the Network contract, for both the socket and the in-memory implementation."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest
import trio
import trio.testing

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.network import ListeningSocket, Network
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Transport
from tests.support.waiting import DEADLINE_S

HOST = "127.0.0.1"


async def check_network(network: Network) -> None:
    """Run all checks on a network whose host is reachable as HOST."""
    await _check_listening(network)
    await _check_streams(network)
    await _check_large_message(network)
    await _check_polled_transports(network)
    await _check_full_transport(network)


async def _check_listening(network: Network) -> None:
    first = network.listen(HOST, 0)
    assert first.host == HOST
    assert first.port > 0
    with pytest.raises(OSError, match="in use") as caught:
        network.listen(HOST, first.port)
    assert caught.value.errno == errno.EADDRINUSE
    assert first.accept_nowait() is None
    first.close()
    first.close()
    assert first.fileno() == -1
    with pytest.raises(OSError):  # noqa: PT011 - Trio's message differs from the system's
        await network.connect(HOST, first.port)
    network.listen(HOST, first.port).close()
    assert network.host_name


async def _check_streams(network: Network) -> None:
    async with network.listen(HOST, 0) as listening:
        client = await network.connect(HOST, listening.port)  # The connection waits in the backlog.
        server = await listening.accept()
        await client.send_all(b"asked")
        assert await server.receive_some(3) == b"ask"
        assert await server.receive_some(100) == b"ed"
        await server.send_all(b"answered")
        await server.aclose()
        assert await _receive_all(client) == b"answered"
        await client.aclose()
        with pytest.raises(trio.ClosedResourceError):
            await client.send_all(b"x")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_expect_closed, listening)
            await trio.testing.wait_all_tasks_blocked()
            await listening.aclose()


async def _expect_closed(listening: ListeningSocket) -> None:
    with pytest.raises(trio.ClosedResourceError):
        await listening.accept()


async def _receive_all(stream: trio.abc.Stream) -> bytes:
    found = b""
    while data := await stream.receive_some(65536):
        found += data
    return found


async def _check_large_message(network: Network) -> None:
    """A message larger than the buffers blocks the sender until the receiver reads."""
    message = bytes(range(256)) * 64 * 1024
    listening = network.listen(HOST, 0)
    client = await network.connect(HOST, listening.port)
    server = await listening.accept()

    async def send() -> None:
        await client.send_all(message)
        await client.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        await trio.testing.wait_all_tasks_blocked()
        assert await _receive_all(server) == message
    await server.aclose()
    listening.close()


class ReadyCallback:
    """A poller callback on which a task can wait."""

    def __init__(self) -> None:
        self._event = trio.Event()
        self.ended = False

    def __call__(self, ended: bool = False) -> bool:
        self.ended = self.ended or ended
        self._event.set()
        return False

    async def until(self, found: Callable[[], object]) -> None:
        """Wait until `found` returns true, checking it after each callback as a connection does."""
        with trio.fail_after(DEADLINE_S):
            while not found():
                await self._event.wait()
                self._event = trio.Event()


async def _accept(listening: ListeningSocket, poller: Poller) -> Transport:
    """Accept the next connection when the running poller reports it."""
    incoming, accepted = ReadyCallback(), []

    def accept() -> bool:
        accepted.append(listening.accept_nowait())
        return accepted[-1] is not None

    poller.add(listening.fileno(), incoming)
    await incoming.until(accept)
    poller.remove(listening.fileno())
    transport = accepted[-1]
    assert transport is not None
    return transport


async def _check_polled_transports(network: Network) -> None:
    """The poller reports a new connection, incoming data and the end of the stream."""
    poller, listening = network.new_poller(SystemClock()), network.listen(HOST, 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        client = await network.connect(HOST, listening.port)
        server, ready, received = await _accept(listening, poller), ReadyCallback(), bytearray()
        assert server.peer_host == server.local_host == HOST
        assert server.local_port == listening.port
        assert server.peer_port not in (0, listening.port)
        poller.add(server.fileno(), ready)

        def receive() -> bool:
            received.extend(server.receive(100) or b"")
            return received == b"twice"

        await client.send_all(b"twi")
        await client.send_all(b"ce")
        await ready.until(receive)
        assert server.receive(100) is None
        assert server.send([b"ans", b"wer"], 6) == 6
        assert await client.receive_some(100) == b"answer"
        other = await network.connect_transport(HOST, listening.port)
        await _check_client_transport(poller, other, await _accept(listening, poller))
        await client.aclose()
        await ready.until(lambda: ready.ended)
        assert server.receive(100) == b""
        poller.remove(server.fileno())
        server.close()
        listening.close()
        nursery.cancel_scope.cancel()


async def _check_client_transport(poller: Poller, client: Transport, server: Transport) -> None:
    """The connecting side can use a transport too."""
    assert (client.peer_host, client.peer_port) == (server.local_host, server.local_port)
    ready = ReadyCallback()
    poller.add(client.fileno(), ready)
    assert server.send([b"hello"], 5) == 5
    await ready.until(lambda: client.receive(100) == b"hello")
    poller.remove(client.fileno())
    client.close()
    server.close()


async def _check_full_transport(network: Network) -> None:
    """A transport accepts only what fits, and the poller reports when it is writable again."""
    poller, listening, piece, sent = (
        network.new_poller(SystemClock()),
        network.listen(HOST, 0),
        bytes(1024 * 1024),
        0,
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        client = await network.connect(HOST, listening.port)
        server, ready = await _accept(listening, poller), ReadyCallback()
        poller.add(server.fileno(), ready)
        while count := server.send([piece], len(piece)):
            sent += count
        assert sent < 64 * len(piece)
        received = 0
        while received < sent:
            received += len(await client.receive_some(len(piece)))
        await ready.until(lambda: server.send([b"more"], 4) == 4)
        assert await client.receive_some(100) == b"more"
        poller.remove(server.fileno())
        server.close()
        await client.aclose()
        listening.close()
        nursery.cancel_scope.cancel()
