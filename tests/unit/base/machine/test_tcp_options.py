"""Both ends of a connection get their TCP options. tests/deployment/routed.py tests the effect on a dead connection."""

from __future__ import annotations

import socket
import ssl
import sys

import pytest
import trio

from pykbroker.base.machine.network import SocketNetwork
from pykbroker.base.machine.tcp_options import (
    DEAD_PEER_S,
    KEEPALIVE_IDLE_S,
    LINUX_TCP_NOTSENT_LOWAT,
    MAX_UNSENT_BYTES,
)
from pykbroker.server.peers.dead_connections import MonitoredNetwork, has_ended


async def test_both_ends_have_their_options(monkeypatch):
    unsent_option = getattr(socket, "TCP_NOTSENT_LOWAT", LINUX_TCP_NOTSENT_LOWAT)
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)  # Some builds of Python lack the name.
    network = SocketNetwork()
    async with (
        network.listen("127.0.0.1", 0) as listener,
        await MonitoredNetwork(network).connect("127.0.0.1", listener.port) as client,
    ):
        await trio.lowlevel.wait_readable(listener.fileno())
        with listener.accept_nowait()._sock as accepted:
            assert client.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            if sys.platform == "linux":
                assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == DEAD_PEER_S * 1000
                assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
                assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == KEEPALIVE_IDLE_S
                assert accepted.getsockopt(socket.IPPROTO_TCP, unsent_option) == MAX_UNSENT_BYTES
                assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 0


@pytest.mark.parametrize("uses_tls", [False, True])
async def test_close_by_the_peer_is_seen_without_a_read(uses_tls):
    network = SocketNetwork()
    async with (
        network.listen("127.0.0.1", 0) as listener,
        await network.connect("127.0.0.1", listener.port) as client,
    ):
        stream = client
        if uses_tls:
            stream = trio.SSLStream(client, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), server_hostname="peer")
        async with await listener.accept():
            assert not has_ended(stream)
        await trio.lowlevel.wait_readable(client.socket)
        assert has_ended(stream)
