"""The replacement for Ryuk, the container that cleans up after a test process of Testcontainers.

A test process connects, sends one filter per line, and keeps the connection open. Some time after the last connection has
closed, whatever matches one of the filters is removed.
"""

from __future__ import annotations

import re
import selectors
import socket
import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, cast
from urllib.parse import parse_qs

from pykbroker.base.machine.localhost import (
    listen_on_localhost,
)
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.programs import Endpoint
from pykbroker.testing.docker.containers.spec import HOST
from pykbroker.testing.docker.engine.filters import UNITS_S, Filters, matches
from pykbroker.testing.docker.engine.process import Process

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.container import Container

PORT = 8080
CONNECTION_TIMEOUT_S, RECONNECTION_TIMEOUT_S = 60.0, 10.0  # Ryuk's defaults
MAX_LINE_BYTES = 64 * 1024
MAX_FILTERS = MAX_CONNECTIONS = 1000


class ReaperProcess(Process):
    def __init__(self, container: Container) -> None:
        super().__init__(container)
        self._filters: dict[bytes, Filters] = {}
        self._received: dict[socket.socket, bytes] = {}  # each connection's incomplete line
        self._port = 0

    def endpoints(self) -> list[Endpoint]:
        return (
            [Endpoint(self.container.hostnames, PORT, "other", self._port, None, True)] if self._port else []
        )

    def interrupt(self) -> None:
        with suppress(OSError):
            if self._port:
                socket.create_connection((HOST, self._port), timeout=1).close()

    def main(self) -> int | None:
        ports = self.container.ports
        ports.prepare_listening()
        with ExitStack() as stack:
            port = ports.by_container_port.get(PORT, [0])[0]
            listeners = [stack.enter_context(sock) for sock in listen_on_localhost(port)]
            self._port = listeners[0].getsockname()[1]
            self.container.output.print(f"pykbroker replaces Ryuk on port {PORT}. Started!")
            self.settle()
            try:
                self._serve(listeners)
            finally:
                self._port = 0
                for connection in self._received:
                    connection.close()
        if self.stopping.is_set():
            return None
        self._reap()
        return 0

    def _serve(self, listeners: list[socket.socket]) -> None:
        """Collect filters until no client has been connected for the timeout."""
        deadline = time.monotonic() + self._timeout_s("RYUK_CONNECTION_TIMEOUT", CONNECTION_TIMEOUT_S)
        with selectors.DefaultSelector() as selector:
            for listener in listeners:
                selector.register(listener, selectors.EVENT_READ)
            while not self.stopping.is_set() and (self._received or time.monotonic() < deadline):
                for key, _ in selector.select(None if self._received else deadline - time.monotonic()):
                    sock = cast(socket.socket, key.fileobj)
                    if sock in listeners:
                        self._accept(sock, selector)
                    elif not self._read(sock):
                        selector.unregister(sock)
                        del self._received[sock]
                        sock.close()
                        if self._filters:  # A connection without filters only probed the port.
                            timeout_s = self._timeout_s("RYUK_RECONNECTION_TIMEOUT", RECONNECTION_TIMEOUT_S)
                            deadline = time.monotonic() + timeout_s

    def _accept(self, listener: socket.socket, selector: selectors.BaseSelector) -> None:
        with suppress(ConnectionError):
            connection = listener.accept()[0]
            if len(self._received) >= MAX_CONNECTIONS:
                connection.close()
                return
            connection.setblocking(False)
            self._received[connection] = b""
            selector.register(connection, selectors.EVENT_READ)

    def _read(self, connection: socket.socket) -> bool:
        """Acknowledge the complete lines of a connection, and return whether it stays open."""
        try:
            data = connection.recv(MAX_LINE_BYTES)
            *lines, self._received[connection] = (self._received[connection] + data).split(b"\n")
            for line in lines:
                filters = parse_qs(line.decode(errors="replace").strip())
                if {*filters} != {"label"} or len(self._filters) >= MAX_FILTERS:
                    return False
                self._filters[line] = filters
                connection.sendall(b"ACK\n")
        except OSError:
            return False
        return bool(data) and len(self._received[connection]) < MAX_LINE_BYTES

    def _timeout_s(self, variable: str, default: float) -> float:
        """Read a duration such as 1m30s."""
        parts = re.findall(
            r"(\d{1,6}(?:\.\d+)?)(ms|s|m|h)", self.container.config.environment.get(variable, "")
        )
        return min(86400, sum(float(number) * UNITS_S[unit] for number, unit in parts)) if parts else default

    def _is_selected(self, labels: Mapping[str, str]) -> bool:
        return any(matches(each, labels) for each in self._filters.values())

    def _reap(self) -> None:
        engine = self.container.engine
        for container in reversed(engine.all_containers()):
            is_reaper = isinstance(container.process, ReaperProcess)
            if not is_reaper and self._is_selected(container.config.labels):
                container.remove(force=True, removes_volumes=True)
        for network in [*engine.networks.values()]:
            with suppress(HttpError):  # It is in use.
                if self._is_selected(network.labels):
                    engine.remove_network(network)
        for volume in [*engine.volumes.values()]:
            with suppress(HttpError):
                if self._is_selected(volume.labels):
                    engine.remove_volume(volume)
        for filters in self._filters.values():
            engine.on_reap(filters["label"])
