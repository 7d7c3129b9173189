"""A port of localhost has a socket for each loopback address."""

import errno
import socket
from contextlib import ExitStack, closing

import pytest
import trio
import trio.testing

from pykbroker.base.machine.localhost import bind_localhost, logger
from pykbroker.base.machine.network import SocketNetwork, reserve_ports
from tests.support.machine.ipv6 import accepts_ipv6, needs_ipv6
from zk.server import address_of

pytestmark = needs_ipv6


@pytest.fixture
def warnings(monkeypatch):
    found = []
    monkeypatch.setattr(logger, "warning", lambda text, *values: found.append(text % values))
    return found


@pytest.mark.parametrize(
    ("errors", "hosts", "warning_count"),
    [
        ({}, ["127.0.0.1", "::1"], 0),
        ({"::1": [errno.EAFNOSUPPORT]}, ["127.0.0.1"], 0),
        ({"::1": [errno.EADDRNOTAVAIL]}, ["127.0.0.1"], 0),
        ({"127.0.0.1": [errno.EADDRNOTAVAIL]}, ["::1"], 0),
        ({"::1": [errno.EADDRINUSE] * 3}, ["127.0.0.1", "::1"], 0),
        ({"::1": [errno.EADDRINUSE] * 100}, ["127.0.0.1"], 1),
    ],
)
def test_free_port_has_the_available_addresses(warnings, errors, hosts, warning_count):
    remaining = {host: iter(codes) for host, codes in errors.items()}
    opened = []

    def bind(family, address, port):
        if address in remaining and (code := next(remaining[address], None)):
            raise OSError(code, "injected")
        opened.append(stack.enter_context(socket.create_server((address, port), family=family)))
        return opened[-1]

    with ExitStack() as stack:
        sockets = bind_localhost(bind, 0)
        port = sockets[0].getsockname()[1]
        assert [sock.getsockname()[:2] for sock in sockets] == [(host, port) for host in hosts]
        assert [sock for sock in opened if sock.fileno() >= 0] == sockets
    assert len(warnings) == warning_count


def test_fixed_port_in_use_is_an_error_on_ipv4_and_a_warning_on_ipv6(warnings):
    network = SocketNetwork()
    with closing(network.listen("127.0.0.1", 0)) as other:
        port = other.port
        with pytest.raises(OSError, match=r"use|10048|10013"):
            network.listen("localhost", port)
    with closing(network.listen("::1", port)), closing(network.listen("localhost", port)) as ours:
        assert (ours.host, len(ours.filenos())) == ("127.0.0.1", 1)
    assert f"port {port} on [::1]" in warnings[0]


def test_reserved_port_is_held_on_ipv6_and_refuses_connections():
    with closing(SocketNetwork().listen("localhost", 0)) as listening:
        port = listening.port
    with reserve_ports([port]), socket.socket(socket.AF_INET6) as other:
        assert not accepts_ipv6(port)
        with pytest.raises(OSError, match=r"use|10048|10013"):
            other.bind(("::1", port))


@pytest.mark.parametrize(("host", "peer"), [("localhost", "127.0.0.1"), ("::1", "::1")])
def test_stream_of_an_ipv6_client_counts_as_ipv4_only_on_localhost(host, peer):
    network = SocketNetwork()

    async def accept(listening):
        stream = await listening.accept()
        assert address_of(stream).rpartition(":")[0] == peer
        with closing(network.to_transport(stream)) as transport:
            assert (transport.peer_host, transport.local_host) == (peer, peer)

    async def main():
        async with network.listen(host, 0) as listening, trio.open_nursery() as nursery:
            nursery.start_soon(accept, listening)
            await trio.testing.wait_all_tasks_blocked()
            async with await network.open_stream("::1", listening.port) as client:
                assert await client.receive_some() == b""

    trio.run(main)
