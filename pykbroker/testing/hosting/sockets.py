"""A test broker's network, with the sockets of unpatched.py. Trio accepts only the class that `socket.socket` names now."""

from __future__ import annotations

import os
from typing import Any

import trio

from pykbroker.base.machine.network import SocketNetwork
from pykbroker.testing.unpatched import socket


class TrioSocket(trio.socket.SocketType):
    """The part of Trio's socket interface that `trio.SocketStream` and the broker use."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._sock = sock
        self._has_sent_eof = False

    @property
    def type(self) -> socket.SocketKind:
        return self._sock.type

    @property
    def did_shutdown_SHUT_WR(self) -> bool:
        return self._has_sent_eof

    def fileno(self) -> int:
        return self._sock.fileno()

    def detach(self) -> int:
        return self._sock.detach()

    def getpeername(self) -> Any:
        return self._sock.getpeername()

    def getsockname(self) -> Any:
        return self._sock.getsockname()

    def setsockopt(self, *arguments: Any) -> None:
        self._sock.setsockopt(*arguments)

    def shutdown(self, flag: int) -> None:
        self._sock.shutdown(flag)
        self._has_sent_eof |= flag != socket.SHUT_RD

    def close(self) -> None:
        if self._sock.fileno() >= 0:
            trio.lowlevel.notify_closing(self._sock)
            self._sock.close()

    async def wait_writable(self) -> None:
        await trio.lowlevel.wait_writable(self._sock)

    async def recv(self, size: int, flags: int = 0, /) -> bytes:
        await trio.lowlevel.checkpoint()
        while True:
            try:
                return self._sock.recv(size, flags)
            except BlockingIOError:
                await trio.lowlevel.wait_readable(self._sock)

    async def send(self, data: Any, flags: int = 0, /) -> int:
        await trio.lowlevel.checkpoint()
        while True:
            try:
                return self._sock.send(data, flags)
            except BlockingIOError:
                await self.wait_writable()


def socket_stream(sock: socket.socket) -> trio.SocketStream:
    """Return a stream that owns a connected socket."""
    return trio.SocketStream(TrioSocket(sock))


class UnpatchedNetwork(SocketNetwork):
    """The machine's network, whatever a test has patched."""

    sockets = socket

    def to_stream(self, sock: socket.socket) -> trio.SocketStream:
        return socket_stream(sock)


async def connect_ipv4(address: str, port: int) -> trio.SocketStream:
    """Connect to a numeric IPv4 address, or raise OSError."""
    raw = socket.socket()
    sock = TrioSocket(raw)
    try:
        try:
            raw.connect((address, port))
        except BlockingIOError:
            await sock.wait_writable()
        if code := raw.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
    except BaseException:
        sock.close()
        raise
    return trio.SocketStream(sock)
