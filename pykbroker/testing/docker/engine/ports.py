"""The ports of this machine that a container publishes."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from pykbroker.base.machine.localhost import (
    LOCALHOST,
    bind_localhost,
)
from pykbroker.base.machine.network import CAN_BIND_RESERVED_PORT
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import HttpError
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.testing.docker.containers.spec import HOST

REQUEST_TIMEOUT_S = 1.0


class PublishedPorts:
    """Chooses host ports before a server listens there, because clients put them into the server's start script.

    A chosen port stays with its container until that is removed. A bound socket that does not listen reserves it, so
    that the system cannot give it to another socket, while connections to it are refused.

    Attributes:
        by_container_port: The host ports, once the container has been started.
        of_listeners: The port of each listener of its broker. Clients know even those that are not published.
    """

    def __init__(self, bindings: Mapping[int, list[int]]) -> None:
        self._bindings = bindings
        self._reserved: dict[int, list[socket.socket]] = {}
        self.by_container_port: dict[int, list[int]] = {}
        self.of_listeners: dict[str, int] = {}

    def publish(self, in_use: Collection[int]) -> None:
        """Choose the free ports, and check the fixed ones.

        Args:
            in_use: The ports of other containers.

        Raises:
            HttpError: A port is already allocated.
        """
        for port in (port for ports in (self.by_container_port or self._bindings).values() for port in ports):
            if port in in_use:
                raise HttpError(500, f"Bind for {HOST}:{port} failed: port is already allocated")
            if port and port not in self._reserved:
                for sock in _bind(port):
                    sock.close()
        self.by_container_port = self.by_container_port or {
            container: [port or self._reserve(0) for port in ports]
            for container, ports in self._bindings.items()
        }

    def keep(self, ports: Iterable[int]) -> None:
        """Reserve the ports that the system chose for a server that has stopped, so that it gets them again."""
        fixed = {port for each in self._bindings.values() for port in each}
        for port in {*ports} - fixed:
            with suppress(HttpError):
                self._reserve(port)

    def _reserve(self, port: int) -> int:
        if port not in self._reserved:
            sockets = _bind(port)
            port = sockets[0].getsockname()[1]
            self._reserved[port] = sockets
        return port

    def prepare_listening(self) -> None:
        """Let the container's servers bind the ports."""
        if not CAN_BIND_RESERVED_PORT:
            self.close()

    @contextmanager
    def accepting(self) -> Iterator[None]:
        """Accept connections without a server, as Docker's proxy does. They are reset at the end of the block.

        Some releases of Testcontainers for Go upload the start script only after they could connect.
        """
        self.prepare_listening()
        with ExitStack() as sockets:
            for port in (port for ports in self.by_container_port.values() for port in ports):
                with suppress(HttpError, OSError):  # the server's start reports a port that is in use
                    bound = [sockets.enter_context(sock) for sock in _bind(port)]
                    for sock in bound:
                        sock.listen()
            yield

    @contextmanager
    def closing_connections(
        self, served: Collection[int] = (), on_request: Callable[[int], object] = lambda port: None
    ) -> Iterator[None]:
        """Accept and close connections to the container ports that are not `served`, as Docker's proxy does.

        `on_request` is called with the container port if a client sends data, which a port probe does not.
        """
        self.prepare_listening()
        with ExitStack() as opened:
            for own in self.by_container_port.keys() - served:
                for port in self.by_container_port[own]:
                    serve = partial(_close_connections, partial(on_request, own))
                    with suppress(OSError):  # Another program has taken the port since `publish`.
                        opened.callback(LazyPort(LOCALHOST, port, serve, f"port {port}").close)
            yield

    def close(self) -> None:
        while self._reserved:
            for sock in self._reserved.popitem()[1]:
                sock.close()


def _close_connections(on_request: Callable[[], object], port: LazyPort) -> None:
    while not port.is_closed:
        with suppress(OSError), port.accept()[0] as connection:
            connection.settimeout(REQUEST_TIMEOUT_S)
            if connection.recv(1):
                on_request()


def _bind(port: int) -> list[socket.socket]:
    try:
        return bind_localhost(_bind_address, port, warns=False)  # The server warns when it listens.
    except OSError as error:
        raise HttpError(500, f"cannot publish port {port}: {explain_bind_error(error, port)}") from None


def _bind_address(family: socket.AddressFamily, address: str, port: int) -> socket.socket:
    sock = socket.socket(family)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        sock.bind((address, port))
    except OSError:
        sock.close()
        raise
    return sock
