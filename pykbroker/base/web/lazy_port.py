"""A port that listens immediately, but whose server is imported and created only at the first connection."""

from __future__ import annotations

import selectors
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Self

from pykbroker.base.machine import system
from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.machine.localhost import (
    is_localhost,
    listen_on_localhost,
)
from pykbroker.base.text.addresses import bracket_host

LOOPBACK = "127.0.0.1"
LOOPBACK_NAMES = (LOOPBACK, "localhost")
WAKEUP_TIMEOUT_S = 10.0

# Unlike epoll and kqueue, these need no file descriptor.
Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class LazyListener:
    """Owns the listening sockets of one port until `close`.

    When the first connection arrives, `serve` is called in a thread named `name`. It must accept connections until
    `is_closed` is set.
    """

    def __init__(
        self, sockets: Sequence[system.socket.socket], serve: Callable[[Self], object], name: str
    ) -> None:
        self.sockets = [*sockets]
        for sock in sockets:
            sock.setblocking(False)
        self.is_closed = False
        self._thread = DaemonThread(target=self._wait_for_connection, args=(serve,), name=name)
        self._thread.start()

    def _wait_for_connection(self, serve: Callable[[Self], object]) -> None:
        self._wait_readable()
        if not self.is_closed:
            serve(self)

    def _wait_readable(self) -> system.socket.socket:
        # The sockets take turns, so that the clients of one cannot starve those of the other.
        self.sockets.reverse()
        with Selector() as selector:
            for index, sock in enumerate(self.sockets):
                selector.register(sock, selectors.EVENT_READ, index)
            first_ready: int = min((key.data for key, _ in selector.select()), default=0)
        return self.sockets[first_ready]

    def accept(self) -> tuple[system.socket.socket, Any]:
        """Wait for a client, and return its connection and address. Raise OSError, for example if it has already left."""
        connection, address = self._wait_readable().accept()
        # On macOS and Windows, it has inherited the non-blocking mode.
        connection.settimeout(system.socket.getdefaulttimeout())
        return connection, address

    def _connect(self) -> None:
        """Open a connection to the socket, and close it again.

        Raises:
            OSError: The connection failed.
        """
        raise NotImplementedError

    def close(self) -> None:
        self.is_closed = True
        with suppress(OSError):  # A connection wakes the thread.
            self._connect()
        self._thread.join()
        for sock in self.sockets:
            with suppress(OSError):  # A forked process shares the socket and would keep the port open.
                sock.shutdown(socket.SHUT_RDWR)
            sock.close()


class LazyPort(LazyListener):
    """A TCP port. Port 0 picks a free one. The constructor raises OSError if it cannot bind."""

    def __init__(self, host: str, port: int, serve: Callable[[LazyPort], object], name: str) -> None:
        if is_localhost(host):
            sockets = listen_on_localhost(port)
        else:
            candidates = system.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            family, *_, address = min(candidates, key=lambda each: each[0] != socket.AF_INET)
            is_dual_stack = host == "::" and system.socket.has_dualstack_ipv6()
            sockets = [system.socket.create_server(address[:2], family=family, dualstack_ipv6=is_dual_stack)]
        self.host: str
        self.number: int
        self.host, self.number = sockets[0].getsockname()[:2]
        super().__init__(sockets, serve, name)

    @property
    def url(self) -> str:
        """The URL at which this machine reaches the port."""
        return f"http://{bracket_host(self._connect_host)}:{self.number}"

    @property
    def _connect_host(self) -> str:
        return {"0.0.0.0": LOOPBACK, "::": "::1"}.get(self.host, self.host)

    def _connect(self) -> None:
        system.socket.create_connection((self._connect_host, self.number), WAKEUP_TIMEOUT_S).close()
