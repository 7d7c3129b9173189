"""The non-blocking byte stream under a connection. Kafka counterpart: TransportLayer.

Sockets, in-memory connections and TLS all implement `Transport`, and tests/support/machine/transport_conformance.py
checks each of them. No method waits. The poller (poller.py) waits for readiness and then calls the connection.

The buffers of a small response are joined, because copying a few KiB is cheaper than a long iovec. Larger ones go to
`sendmsg` unchanged, so record data is never copied on its way out.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Protocol

SEND_BLOCKED_CALLBACKS: dict[int, Callable[[], None]] = {}
"""Callbacks for a full send buffer, by descriptor. A poller without epoll must know when to wait for writability."""

Buffer = bytes | bytearray | memoryview
BUFFERS = (bytes, bytearray, memoryview)

MAX_JOINED_BYTES = 32 * 1024  # Measured: joining is faster up to about this size, and sendmsg above it.
IOV_MAX = 1024  # Linux's limit of buffers per sendmsg.


SENDFILE_UNSUPPORTED = errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP
"""The errors by which a file system reports that it does not support sendfile."""


class FileRegion(Protocol):
    """Bytes that stay in their file until they are sent. Bytes that were read but could not be sent are read again."""

    def __len__(self) -> int: ...

    def read(self, count: int) -> bytes:
        """Return the first `count` bytes, or raise OSError."""

    def after(self, count: int) -> FileRegion:
        """Return the region without its first `count` bytes."""

    def file_position(self) -> tuple[int, int] | None:
        """Return the file descriptor and the position for sendfile, or None if the file has no descriptor."""

    def report_failure(self, error: OSError) -> object:
        """Report that the bytes were not sent because reading them from the disk failed."""


Part = Buffer | FileRegion
"""A part of a response."""


class Transport(Protocol):
    """A non-blocking byte stream to one peer. All methods raise OSError if the peer has disconnected."""

    peer_host: str
    peer_port: int
    local_host: str
    local_port: int

    def receive(self, limit: int) -> bytes | None:
        """Return up to `limit` bytes, b"" at the end of the stream, or None if no data is available yet."""

    def receive_into(self, target: memoryview) -> int | None:
        """Read into `target`. Return the count, 0 at the end of the stream, or None if no data is available yet."""

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        """Send as much of `buffers` as fits, and return the count, which can be 0. `size` is their total length."""

    def send_stored(self, stored: FileRegion, count: int) -> int:
        """Send as much of the first `count` bytes as fits, and return the count. An OSError can also come from the file."""

    def fileno(self) -> int:
        """Return the descriptor for the poller."""

    def close(self) -> None: ...


IPV4_MAPPED_PREFIX = "::ffff:"


def unmap_ipv4(host: str) -> str:
    """Convert an IPv4-mapped IPv6 address to plain IPv4, the form that ACLs and connection limits use."""
    return host.removeprefix(IPV4_MAPPED_PREFIX) if "." in host else host


class SocketTransport:
    """A `Transport` over a connected TCP socket. `host_alias` replaces the host of both ends."""

    __slots__ = ("_sock", "local_host", "local_port", "peer_host", "peer_port")

    def __init__(self, sock: socket.socket, host_alias: str | None = None) -> None:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._sock = sock
        peer, self.peer_port = sock.getpeername()[:2]
        local, self.local_port = sock.getsockname()[:2]
        self.peer_host = host_alias or unmap_ipv4(peer)
        self.local_host = host_alias or unmap_ipv4(local)

    def receive(self, limit: int) -> bytes | None:
        try:
            return self._sock.recv(limit)
        except BlockingIOError:
            return None

    def receive_into(self, target: memoryview) -> int | None:
        try:
            return self._sock.recv_into(target)
        except BlockingIOError:
            return None

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        try:
            if len(buffers) == 1:
                return self._sock.send(buffers[0])
            if size <= MAX_JOINED_BYTES or sys.platform == "win32":
                return self._sock.send(b"".join(buffers))
            return self._sock.sendmsg(buffers[:IOV_MAX])
        except BlockingIOError:
            return self._report_send_blocked()

    def send_stored(self, stored: FileRegion, count: int) -> int:
        place = stored.file_position()
        if place is None or sys.platform == "win32":
            return self.send([stored.read(count)], count)
        try:
            sent = os.sendfile(self._sock.fileno(), *place, count)
        except BlockingIOError:
            return self._report_send_blocked()
        except OSError as error:
            if error.errno not in SENDFILE_UNSUPPORTED:
                raise
            return self.send([stored.read(count)], count)
        if not sent:
            raise OSError(errno.EIO, "the file ended before all requested bytes were sent")
        return sent

    def _report_send_blocked(self) -> int:
        if (callback := SEND_BLOCKED_CALLBACKS.get(self._sock.fileno())) is not None:
            callback()
        return 0

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        shutdown_socket(self._sock)


def shutdown_socket(sock: socket.socket) -> None:
    """Close a socket's connection even if a forked process, such as a program under test, shares the socket."""
    with suppress(OSError):  # It is no longer connected.
        sock.shutdown(socket.SHUT_RDWR)
    sock.close()


def skip_bytes(parts: Sequence[Part], count: int) -> list[Part]:
    """Return the parts without their first `count` bytes. No data is copied."""
    for i, part in enumerate(parts):
        if count < len(part):
            if not count:
                return list(parts[i:])
            rest = memoryview(part)[count:] if isinstance(part, BUFFERS) else part.after(count)
            return [rest, *parts[i + 1 :]]
        count -= len(part)
    return []


def first_bytes(parts: Sequence[Part], max_bytes: int) -> tuple[list[Buffer], int]:
    """Return up to `max_bytes` from the start of the parts, and their total length.

    File regions are read. But the result ends before a later one that is longer than `max_bytes`, because
    `Transport.send_stored` can send that without a copy.
    """
    buffers: list[Buffer] = []
    size = 0
    for part in parts:
        if size and len(part) > max_bytes and not isinstance(part, BUFFERS):
            break
        count = min(len(part), max_bytes - size)
        if not isinstance(part, BUFFERS):
            buffers.append(part.read(count))
        else:
            buffers.append(part if count == len(part) else memoryview(part)[:count])
        size += count
        if size == max_bytes:
            break
    return buffers, size


DISCONNECT_ERRORS = (
    errno.ECONNRESET,
    errno.ECONNABORTED,  # Windows reports a reset like this after a send.
    errno.EPIPE,
    errno.ESHUTDOWN,
    errno.ETIMEDOUT,
    errno.ENOTCONN,
    errno.EBADF,
)


def is_disconnect(error: OSError) -> bool:
    """Return whether the error only means that the peer disconnected, which is not worth a log line."""
    return error.errno in DISCONNECT_ERRORS
