"""Tests of the socket and in-memory networks, including simulated delays, partitions and crashes."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.base.machine.network import Network, SocketNetwork
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.network import MemoryNetwork
from pykbroker.testing.simulated.sockets import MemoryStream
from tests.support.machine.network_conformance import check_network
from tests.support.machine.transport_conformance import check_transport


@pytest.mark.slower
def test_socket_network_meets_the_contract() -> None:
    trio.run(check_network, SocketNetwork())


@pytest.mark.slower
@pytest.mark.parametrize("delay", [None, lambda start, end: 0.05])
def test_memory_network_meets_the_contract(delay: Callable[[str, str], float] | None) -> None:
    network = MemoryNetwork(delay)
    trio.run(check_network, network.host("a"), clock=VirtualClock().for_trio)
    assert not network.sources


async def pair(one: Network, other: Network) -> tuple[MemoryStream, MemoryStream]:
    """Return both ends of a connection from `one` to `other`."""
    async with other.listen("", 0) as listening:
        near = await one.connect(other.host_name, listening.port)
        far = await listening.accept()
    assert isinstance(near, MemoryStream)
    assert isinstance(far, MemoryStream)
    return near, far


def run(main: Callable[..., Any], *hosts: Network) -> None:
    """Run `main` on a virtual clock."""
    trio.run(main, *hosts, clock=VirtualClock().for_trio)


def test_memory_stream_meets_trios_stream_contract() -> None:
    network = MemoryNetwork()

    async def clogged() -> tuple[MemoryStream, MemoryStream]:
        near, far = await pair(network.host("a"), network.host("b"))
        for stream in (near, far):
            while stream.transport.send([bytes(65536)], 65536):
                pass
        return near, far

    async def main() -> None:
        await trio.testing.check_two_way_stream(lambda: pair(network.host("a"), network.host("b")), clogged)

    run(main)


def test_memory_transport_meets_the_contract() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        near, far = await pair(network.host("a"), network.host("b"))
        peer = far.transport

        def send(data: bytes) -> None:
            assert peer.send([data], len(data)) == len(data)

        check_transport(lambda: (near.transport, send, lambda count: peer.receive(count) or b""))
        await far.aclose()

    run(main)


def test_delayed_data_arrives_in_order() -> None:
    delays = iter([1.0, 1.0, 5.0, 0.5, 0.1, 0.1])

    async def main() -> None:
        network = MemoryNetwork(lambda start, end: next(delays))
        near, far = await pair(network.host("a"), network.host("b"))
        assert trio.current_time() == pytest.approx(2.0)  # one round trip
        await near.send_all(b"slow")
        await near.send_all(b"quick")
        assert await far.receive_some(4) == b"slow"
        assert trio.current_time() == pytest.approx(7.0)
        assert await far.receive_some() == b"quick"
        assert trio.current_time() == pytest.approx(7.0)

    run(main)


@pytest.mark.slower
def test_partition_blocks_data_and_connections_until_it_heals() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        near, far = await pair(network.host("a"), network.host("b"))
        network.cut("a", "b")
        await near.send_all(b"lost?")
        with trio.move_on_after(3600) as waited:
            await far.receive_some()
        assert waited.cancelled_caught
        with pytest.raises(TimeoutError, match="could not connect"):
            await pair(network.host("a"), network.host("b"))
        third, _ = await pair(network.host("a"), network.host("c"))
        await third.send_all(b"others are not cut off")
        network.heal()
        assert await far.receive_some() == b"lost?"

    run(main)


def test_one_way_partition_blocks_only_one_direction() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        near, far = await pair(network.host("a"), network.host("b"))
        network.cut("a", "b", one_way=True)
        await near.send_all(b"waits")
        await far.send_all(b"comes")
        assert await near.receive_some() == b"comes"
        assert far.transport.receive(10) is None

    run(main)


def test_stall_delays_only_one_direction_of_one_connection() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        near, far = await pair(network.host("a"), network.host("b"))
        near.transport.stall(40)
        await near.send_all(b"late")
        other, end = await pair(network.host("a"), network.host("b"))
        await other.send_all(b"in time")
        await far.send_all(b"the other way")
        assert await end.receive_some() == b"in time"
        assert await near.receive_some() == b"the other way"
        assert trio.current_time() < 1
        assert await far.receive_some() == b"late"
        assert trio.current_time() == pytest.approx(40)

    run(main)


def test_crashed_host_resets_its_connections_and_refuses_new_ones() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        a, b = network.host("a"), network.host("b")
        near, far = await pair(a, b)
        listening = b.listen("b", 9092)
        await near.send_all(b"unread")
        b.crash()
        with pytest.raises(trio.BrokenResourceError):
            await near.receive_some()
        with pytest.raises(trio.ClosedResourceError):
            await far.receive_some()
        with pytest.raises(trio.ClosedResourceError):
            await listening.accept()
        with pytest.raises(ConnectionRefusedError):
            await a.connect("b", 9092)
        with pytest.raises(OSError, match="Network is down"):
            b.listen("b", 9092)
        with pytest.raises(OSError, match="Network is down"):
            await b.connect("a", 1)
        network.host("b").listen("b", 9092)
        await a.connect("b", 9092)

    run(main)


def test_data_sent_before_a_crash_is_still_delivered() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        near, far = await pair(network.host("a"), network.host("b"))
        near.transport.stall(5)
        await near.send_all(b"last words")
        network.host("a").crash()
        assert await far.receive_some() == b"last words"
        assert await far.receive_some() == b""

    run(main)


def test_foreign_unknown_and_loopback_addresses_behave_as_on_a_real_host() -> None:
    async def main() -> None:
        network = MemoryNetwork()
        a, b = network.host("a"), network.host("b")
        with pytest.raises(OSError, match="address") as caught:
            a.listen("b", 0)
        assert caught.value.errno == errno.EADDRNOTAVAIL
        with pytest.raises(socket.gaierror):
            await a.connect("nobody", 1)
        local = a.listen("127.0.0.1", 0)
        await a.connect("localhost", local.port)
        with pytest.raises(ConnectionRefusedError):
            await b.connect("a", local.port)

    run(main)
