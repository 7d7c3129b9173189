"""The network interface and its implementation with sockets.

`SocketNetwork` is the default; pykbroker.testing has an in-memory network with delays and partitions. A connection can
be used in two ways. The broker's listeners use a non-blocking `Transport` that a `Poller` watches, which is fast for
many clients with small requests (docs/decisions/0005-one-poller.md). Other code uses a Trio stream.
"""

from __future__ import annotations

import errno
import socket
import sys
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from itertools import cycle, islice
from typing import Protocol

import trio

from pykbroker.base.machine import system, tcp_options
from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS, max_open_files
from pykbroker.base.machine.localhost import IPV4_LOOPBACK, IPV6_LOOPBACK, bind_localhost, is_localhost
from pykbroker.base.machine.poller import EpollPoller, Poller
from pykbroker.base.machine.resolver import Resolver, first_connection
from pykbroker.base.machine.transport import SocketTransport, Transport, shutdown_socket

# Errors that fail an accept. Any other error concerns one client that disconnected before it was accepted.
FATAL_ACCEPT_ERRORS = (*OUT_OF_DESCRIPTORS, errno.ENOBUFS, errno.ENOMEM, errno.EBADF, errno.EINVAL)

# Allows binding a port right after it was closed. Windows always does, and its SO_REUSEADDR would take over a port in
# use.
REBIND_OPTION: int = getattr(socket, "SO_EXCLUSIVEADDRUSE", socket.SO_REUSEADDR)
CAN_BIND_RESERVED_PORT = sys.platform == "linux"
"""Whether a port can be bound while another socket that does not listen holds it."""

# Slow lookups must not occupy the worker threads that write to the disk.
LOOKUP_THREADS = trio.lowlevel.RunVar[trio.CapacityLimiter]("lookup threads")
MAX_LOOKUP_THREADS = 32


def max_socket_descriptor() -> int:
    """Return the descriptor number from which connections are rejected. The system always assigns the lowest free one.

    Logs may keep half of the last quarter open (log/segments/file_pool.py). The rest is for the metadata
    store and short-lived files.
    """
    return max_open_files() * 3 // 4


class ListeningSocket(trio.abc.Listener[trio.abc.Stream]):
    """A listening port. Clients wait in its backlog until they are accepted.

    `host` and `port` are the bound address, so a requested port of 0 is replaced by the actual one.
    """

    host: str
    port: int

    @abstractmethod
    def accept_nowait(self) -> Transport | None:
        """Return the next connection, or None if none is waiting. Raise OSError, for example when out of descriptors."""

    @abstractmethod
    def fileno(self) -> int:
        """Return the descriptor for the poller, or -1 after `close`."""

    def filenos(self) -> list[int]:
        """Return all descriptors that the poller must watch. A port of `localhost` can have two."""
        return [self.fileno()]

    @abstractmethod
    def close(self) -> None:
        """Stop listening. Accepted connections stay open, and a second call does nothing."""

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()


class Network(Protocol):
    """One host's view of the network. Failures are raised as OSError."""

    @property
    def host_name(self) -> str:
        """The name at which other hosts reach this one."""

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
        dual_stack: bool = False,
    ) -> ListeningSocket:
        """Bind a port without blocking. Port 0 picks a free one, and the host "" or "0.0.0.0" means all IPv4 addresses.

        With `dual_stack`, it also means all IPv6 addresses, if the machine has IPv6. The buffer sizes apply to each
        accepted connection; -1 lets the system tune them. The host "localhost" means both loopback addresses.
        """

    @property
    def resolver(self) -> Resolver:
        """The known addresses of other hosts."""

    async def lookup(self, host: str) -> list[str]:
        """Ask the name server for a host's addresses. `lookup_in_time` adds a timeout."""

    async def connect_to(self, addresses: Sequence[str], port: int) -> trio.abc.Stream:
        """Open a connection to one of the addresses from `lookup`."""

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Open a connection as a Trio stream, with the addresses of `resolver`. The caller sets the deadline."""

    async def connect_transport(self, host: str, port: int) -> Transport:
        """Open a connection as a `Transport`, for use with a poller."""

    def detect_dead_peer(self, stream: trio.abc.Stream) -> None:
        """Make a stream of this network fail when the peer's host has been unreachable for `tcp_options.DEAD_PEER_S`."""

    def to_transport(self, stream: trio.abc.Stream) -> Transport:
        """Convert a stream of this network into a `Transport`, for use with a poller."""

    def new_poller(self, clock: Clock) -> Poller:
        """Create a poller for this network's listening sockets and transports. `clock` measures its time slices."""

    def translated_address(self, local_host: str, broker_id: int, listener: str) -> tuple[str, int] | None:
        """Return a listener's address for clients that connect to `local_host`, if it is not the advertised one."""


class SocketNetwork:
    """`Network` implemented with the machine's sockets."""

    sockets = socket

    def to_stream(self, sock: socket.socket) -> trio.SocketStream:
        """Return a stream that owns a connected socket of the module `sockets`."""
        return trio.SocketStream(trio.socket.from_stdlib_socket(sock))

    @property
    def host_name(self) -> str:
        return self.sockets.gethostname()

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
        dual_stack: bool = False,
    ) -> ListeningSocket:
        def bind(family: socket.AddressFamily, address: str, port: int) -> socket.socket:
            sock: socket.socket = self.sockets.socket(family, socket.SOCK_STREAM)
            try:
                sock.setsockopt(socket.SOL_SOCKET, REBIND_OPTION, 1)
                if family == socket.AF_INET6:
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, address != "::")
                # Accepted sockets inherit the following options.
                tcp_options.enable_keepalive(sock)
                if send_buffer_bytes > 0:
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, send_buffer_bytes)
                else:
                    tcp_options.limit_unsent_bytes(sock)
                if receive_buffer_bytes > 0:
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
                sock.bind((address, port))
                sock.listen(backlog)
                sock.setblocking(False)
            except BaseException:
                sock.close()
                raise
            return sock

        if is_localhost(host):
            return BoundSocket(bind_localhost(bind, port), self.to_stream)
        family, host = resolve_bind_address(host)
        if dual_stack and host in ("", "0.0.0.0") and self.sockets.has_dualstack_ipv6():
            bound = BoundSocket([bind(socket.AF_INET6, "::", port)], self.to_stream)
            # Local clients derive their address from this one, and ::1 may be disabled.
            bound.host = "0.0.0.0"
            return bound
        return BoundSocket([bind(family, host, port)], self.to_stream)

    @cached_property
    def resolver(self) -> Resolver:
        return Resolver(self)

    async def lookup(self, host: str) -> list[str]:
        limiter = LOOKUP_THREADS.get(trio.CapacityLimiter(MAX_LOOKUP_THREADS))
        LOOKUP_THREADS.set(limiter)
        return await trio.to_thread.run_sync(numeric_addresses, host, abandon_on_cancel=True, limiter=limiter)

    async def connect_to(self, addresses: Sequence[str], port: int) -> trio.abc.Stream:
        stream = await first_connection([partial(self.open_stream, each, port) for each in addresses])
        assert isinstance(stream, trio.SocketStream)
        tcp_options.enable_keepalive(stream)
        return stream

    async def open_stream(self, address: str, port: int) -> trio.abc.Stream:
        """Connect to one numeric address."""
        return await trio.open_tcp_stream(address, port)

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        return await self.resolver.connect(host, port)

    async def connect_transport(self, host: str, port: int) -> Transport:
        return self.to_transport(await self.connect(host, port))

    def detect_dead_peer(self, stream: trio.abc.Stream) -> None:
        assert isinstance(stream, trio.SocketStream)
        tcp_options.detect_dead_peer(stream)

    def to_transport(self, stream: trio.abc.Stream) -> Transport:
        assert isinstance(stream, trio.SocketStream)
        sock = self.sockets.socket(fileno=stream.socket.detach())
        try:
            return SocketTransport(sock, getattr(stream, "host_alias", None))
        except OSError:  # The peer has already disconnected.
            sock.close()
            raise

    def new_poller(self, clock: Clock) -> Poller:
        if sys.platform == "linux":
            return EpollPoller(clock)
        from pykbroker.base.machine.task_poller import TaskPoller  # noqa: PLC0415

        return TaskPoller()

    def translated_address(self, local_host: str, broker_id: int, listener: str) -> tuple[str, int] | None:
        return None


def numeric_addresses(host: str) -> list[str]:
    """Return a host's addresses in the system's order of preference. This blocks."""
    found = [each[4] for each in system.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    # A link-local IPv6 address needs its interface, which is the fourth field.
    return [*dict.fromkeys(f"{each[0]}%{each[3]}" if any(each[3:]) else str(each[0]) for each in found)]  # type: ignore[misc]


def resolve_bind_address(host: str) -> tuple[socket.AddressFamily, str]:
    """Resolve a host name to an address to bind, preferring IPv4."""
    if ":" in host:
        return socket.AF_INET6, host
    if not host or host.replace(".", "").isdigit():
        return socket.AF_INET, host
    candidates = system.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    family, *_, address = min(candidates, key=lambda each: each[0] != socket.AF_INET)
    return family, str(address[0])


def reaches_listener(bound_host: str, host: str) -> bool | None:
    """Return whether a connection to `host` arrives at a socket of this machine that is bound to `bound_host`.

    The result is None if `host` does not resolve.

    Raises:
        ValueError: The name resolves to this machine and to others.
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
        return set(numeric_addresses(host))
    except (OSError, UnicodeError):
        return set()


def _is_own_address(address: str) -> bool:
    try:
        with system.socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


class BoundSocket(ListeningSocket):
    """A non-blocking listening TCP socket, or the two sockets of a port of `localhost`.

    With two sockets, both ends of each IPv6 connection count as 127.0.0.1. A stream has that address as `host_alias`.
    """

    def __init__(
        self, sockets: Sequence[socket.socket], to_stream: Callable[[socket.socket], trio.SocketStream]
    ) -> None:
        self._sockets = sockets
        self._turns = cycle(sockets)
        self._to_stream = to_stream
        self._waiting: socket.socket | None = None
        self.host, self.port = sockets[0].getsockname()[:2]

    def _host_alias(self, accepted: socket.socket) -> str | None:
        return None if accepted.family == self._sockets[0].family else self.host

    def accept_nowait(self) -> Transport | None:
        while (sock := self._accept()) is not None:
            try:
                return SocketTransport(sock, self._host_alias(sock))
            except OSError:  # The peer has already disconnected.
                sock.close()
        return None

    async def accept(self) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        while (sock := self._accept()) is None:
            await self._wait_readable()
        host_alias = self._host_alias(sock)
        stream = self._to_stream(sock)
        stream.host_alias = host_alias  # type: ignore[attr-defined]  # Trio forbids a subclass.
        return stream

    async def _wait_readable(self) -> None:
        async def wait(sock: socket.socket) -> None:
            # It is raised below, outside of an exception group.
            with suppress(trio.ClosedResourceError):
                if sock.fileno() >= 0:
                    await trio.lowlevel.wait_readable(sock)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for sock in self._sockets:
                nursery.start_soon(wait, sock)
        if self.fileno() < 0:
            raise trio.ClosedResourceError("the listening socket was closed")

    def _accept(self) -> socket.socket | None:
        """Return the next connection. If its descriptor is a reserved one, it waits here until a lower one is free."""
        sock: socket.socket | None
        if self._waiting is not None:
            sock = self._waiting.dup()
            self._waiting.close()
            self._waiting = None
        elif (sock := self._accept_any()) is None:
            return None
        if sock.fileno() < max_socket_descriptor():
            return sock
        self._waiting = sock
        raise OSError(errno.EMFILE, "the remaining file descriptors are reserved for the broker's files")

    def _accept_any(self) -> socket.socket | None:
        # The sockets take turns, so that the clients of one cannot starve those of the other.
        for listener in islice(self._turns, len(self._sockets)):
            if (sock := self._accept_from(listener)) is not None:
                return sock
        return None

    def _accept_from(self, listener: socket.socket) -> socket.socket | None:
        while True:
            try:
                return listener.accept()[0]
            except BlockingIOError:
                return None
            except OSError as error:
                if error.errno in FATAL_ACCEPT_ERRORS:
                    raise

    def fileno(self) -> int:
        return self._sockets[0].fileno()

    def filenos(self) -> list[int]:
        return [sock.fileno() for sock in self._sockets]

    def close(self) -> None:
        if self._waiting is not None:
            shutdown_socket(self._waiting)
            self._waiting = None
        for sock in self._sockets:
            shutdown_socket(sock)

    async def aclose(self) -> None:
        for sock in self._sockets:
            if sock.fileno() >= 0:
                trio.lowlevel.notify_closing(sock)  # Wakes a waiting `accept`.
        await super().aclose()


@contextmanager
def reserve_ports(ports: Iterable[int]) -> Iterator[Callable[[], None]]:
    """Reserve ports while their broker is down.

    They refuse connections, and can be bound after the yielded function is called.

    Otherwise the system could assign such a port to another socket, even as the source port of a client that keeps
    reconnecting, which would then connect to itself.
    """
    with ExitStack() as stack:
        for port in ports:
            for family, address in (socket.AF_INET, IPV4_LOOPBACK), (socket.AF_INET6, IPV6_LOOPBACK):
                with suppress(OSError):
                    sock = stack.enter_context(system.socket.socket(family))
                    sock.setsockopt(socket.SOL_SOCKET, REBIND_OPTION, 1)
                    sock.bind((address, port))
        yield (lambda: None) if CAN_BIND_RESERVED_PORT else stack.close
