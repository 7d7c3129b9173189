"""The network as the broker knows it: listen, connect, and be told who is ready.

The machine's own (`SocketNetwork`) is the default; pykbroker.testing has one in memory, with delays and cuts. There
are two ways to use a connection. The broker's own listeners take it as a `Transport` that never waits and is watched
by a `Poller`: that is what many clients with small requests need (docs/decisions/0005-one-poller.md). Everybody else
takes it as a Trio stream.
"""

from __future__ import annotations

import errno
import socket
import sys
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Protocol

import trio

from pykbroker.machine.clock import Clock
from pykbroker.machine.files import OUT_OF_DESCRIPTORS, most_open_files
from pykbroker.machine.poller import Poller, new_poller
from pykbroker.machine.transport import SocketTransport, Transport, end

# What ends an accept; any other error belongs to one client, that was gone before it was taken.
NOT_THE_CLIENT = (*OUT_OF_DESCRIPTORS, errno.ENOBUFS, errno.ENOMEM, errno.EBADF, errno.EINVAL)

# A port that was left may be listened on at once. On Windows that is always so, and SO_REUSEADDR takes one that is in use.
BOUND_AGAIN: int = getattr(socket, "SO_EXCLUSIVEADDRUSE", socket.SO_REUSEADDR)


def most_descriptors() -> int:
    """Connections get those below: the system always hands out the lowest that is free.

    Of the last quarter, logs may keep half (log/file_pool.py). The rest is for the store, and for what is open for a moment.
    """
    return most_open_files() * 3 // 4


class ListeningSocket(trio.abc.Listener[trio.abc.Stream]):
    """A port that is listened on. Clients that come before anybody accepts wait in its queue.

    host, port: as bound; a port of 0 has become the one that was picked.
    """

    host: str
    port: int

    @abstractmethod
    def accept_nowait(self) -> Transport | None:
        """The next connection; None if nobody waits. Raises: OSError, OUT_OF_DESCRIPTORS among others."""

    @abstractmethod
    def fileno(self) -> int:
        """What the poller watches; -1 after `close`."""

    @abstractmethod
    def close(self) -> None:
        """Closing twice does nothing. Connections that were accepted go on."""

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()


class Network(Protocol):
    """What one host sees of the network."""

    @property
    def host_name(self) -> str:
        """By which name others reach this host."""

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
    ) -> ListeningSocket:
        """Binds at once and waits for nothing. port 0 picks one; host "" or "0.0.0.0" takes all addresses.

        The two buffers are those of each connection; -1 leaves the system's choice. Raises: OSError.
        """

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Deadlines belong to the caller. Raises: OSError."""

    async def reach(self, host: str, port: int) -> Transport:
        """As `connect`, for who leaves the waiting to a poller."""

    def for_poller(self, stream: trio.abc.Stream) -> Transport:
        """The connection of a stream of this network, for who leaves the waiting to a poller. Raises: OSError."""

    def new_poller(self, clock: Clock) -> Poller:
        """Watches listening sockets and transports of this network. clock: by it turns are measured."""


class SocketNetwork:
    """The machine's network."""

    @property
    def host_name(self) -> str:
        return socket.gethostname()

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
    ) -> ListeningSocket:
        family, host = resolved(host)
        sock = socket.socket(family, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, BOUND_AGAIN, 1)
            if family == socket.AF_INET6 and host != "::":
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            if send_buffer_bytes > 0:  # what is accepted inherits both
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, send_buffer_bytes)
            if receive_buffer_bytes > 0:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
            sock.bind((host, port))
            sock.listen(backlog)
            sock.setblocking(False)
            return BoundSocket(sock)
        except BaseException:
            sock.close()
            raise

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        return await trio.open_tcp_stream(host, port)

    async def reach(self, host: str, port: int) -> Transport:
        return self.for_poller(await trio.open_tcp_stream(host, port))

    def for_poller(self, stream: trio.abc.Stream) -> Transport:
        assert isinstance(stream, trio.SocketStream)
        sock = socket.socket(fileno=stream.socket.detach())
        try:
            return SocketTransport(sock)
        except OSError:  # gone already
            sock.close()
            raise

    def new_poller(self, clock: Clock) -> Poller:
        return new_poller(clock)


def resolved(host: str) -> tuple[socket.AddressFamily, str]:
    """The address that a name stands for on this machine: IPv4 if it has both. Raises: OSError."""
    if ":" in host:
        return socket.AF_INET6, host
    if not host or host.replace(".", "").isdigit():
        return socket.AF_INET, host
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    family, *_, address = min(found, key=lambda each: each[0] != socket.AF_INET)
    return family, str(address[0])


def reaches_listener(bound_host: str, host: str) -> bool | None:
    """Return whether a connection to `host` arrives at a socket of this machine that is bound to `bound_host`.

    The result is None if `host` does not resolve.

    Raises:
        ValueError: The name stands for this machine and for others.
    """
    addresses = _addresses_of(host)
    if not addresses:
        return None
    if bound_host not in ("", "0.0.0.0", "::"):
        own = addresses & _addresses_of(bound_host)
    else:
        own = set(filter(_is_own_address, addresses))
    # One machine can have an address of each family, and need not listen on both.
    if {":" in each for each in own} & {":" in each for each in addresses - own}:
        raise ValueError(
            f"{host} resolves to this machine and to others; list the address of each controller"
        )
    return bool(own)


def _addresses_of(host: str) -> set[str]:
    try:
        return {str(each[4][0]) for each in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)}
    except (OSError, UnicodeError):
        return set()


def _is_own_address(address: str) -> bool:
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


class BoundSocket(ListeningSocket):
    """A listening TCP socket, non-blocking."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self.host, self.port = sock.getsockname()[:2]

    def accept_nowait(self) -> Transport | None:
        while (sock := self._accept()) is not None:
            try:
                return SocketTransport(sock)
            except OSError:  # gone already
                sock.close()
        return None

    async def accept(self) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        while (sock := self._accept()) is None:
            await trio.lowlevel.wait_readable(self._sock)
        return trio.SocketStream(trio.socket.from_stdlib_socket(sock))

    def _accept(self) -> socket.socket | None:
        while True:
            try:
                sock = self._sock.accept()[0]
            except BlockingIOError:
                return None
            except OSError as error:
                if error.errno in NOT_THE_CLIENT:
                    raise
            else:
                if sock.fileno() < most_descriptors():
                    return sock
                sock.close()
                raise OSError(errno.EMFILE, "the other file descriptors are kept for the broker's own files")

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        end(self._sock)

    async def aclose(self) -> None:
        if self._sock.fileno() >= 0:
            trio.lowlevel.notify_closing(self._sock)  # ends an `accept` that waits
        await super().aclose()


@contextmanager
def held(ports: Iterable[int]) -> Iterator[Callable[[], None]]:
    """Nobody is given these ports meanwhile, also no client as its own: one that tries again and again would reach itself.
    They refuse connections, and can be listened on behind a call of what this gives.
    """
    with ExitStack() as stack:
        for port in ports:
            sock = stack.enter_context(socket.socket())
            sock.setsockopt(socket.SOL_SOCKET, BOUND_AGAIN, 1)
            with suppress(OSError):
                sock.bind(("127.0.0.1", port))
        yield stack.close if sys.platform == "win32" else lambda: None
