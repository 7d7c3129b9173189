"""The network of a stack's brokers, and the relay for further published ports."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.machine.transport import Transport
from pykbroker.config.dynamic import IN_PROCESS_STORE_HOST
from pykbroker.testing.broker import HOST
from pykbroker.testing.hosting.launcher import StoreNetwork

if TYPE_CHECKING:
    from pykbroker.testing.hosting.metadata_store import MetadataStore

CONTAINER_NETWORK = "container network"
"""The local host of a connection that comes from a real container."""
ContainerAddresses = dict[int, Mapping[str, tuple[str, int]]]
"""The `container_addresses` of a cluster's brokers, by broker ID."""


class ContainerClients:
    """Recognizes the connections that this process opens on behalf of real containers."""

    def __init__(self) -> None:
        self._by_address: dict[tuple[str, int], tuple[socket.socket, str]] = {}

    def add(self, connection: socket.socket, client_host: str) -> None:
        """Register a bound socket before it connects."""
        self._by_address[connection.getsockname()] = connection, client_host

    def mark(self, accepted: Transport) -> None:
        """If a connection was registered, let the broker see the container as its client."""
        connection, host = self._by_address.pop((accepted.peer_host, accepted.peer_port), (None, ""))
        if connection is not None and connection.fileno() >= 0:  # Otherwise another socket has its port now.
            accepted.local_host = CONTAINER_NETWORK
            accepted.peer_host = host


class MarkingSocket(ListeningSocket):
    """A listening socket that marks the connections of real containers."""

    def __init__(self, bound: ListeningSocket, clients: ContainerClients) -> None:
        self._bound = bound
        self._clients = clients
        self.host = bound.host
        self.port = bound.port

    def accept_nowait(self) -> Transport | None:
        if (accepted := self._bound.accept_nowait()) is not None:
            self._clients.mark(accepted)
        return accepted

    async def accept(self) -> trio.abc.Stream:
        return await self._bound.accept()

    def fileno(self) -> int:
        return self._bound.fileno()

    def filenos(self) -> list[int]:
        return self._bound.filenos()

    def close(self) -> None:
        self._bound.close()

    async def aclose(self) -> None:
        await self._bound.aclose()


class LoopbackNetwork(StoreNetwork):
    """Binds every port to loopback, whatever the settings say.

    Args:
        hosts: The names that resolve to loopback. Any other host is unreachable, and is not even looked up, because a
            compose file may name other people's machines. None allows all hosts.
        store: What IN_PROCESS_STORE_HOST leads to.
    """

    def __init__(
        self,
        hosts: Collection[str] | None,
        store: MetadataStore | None,
        clients: ContainerClients,
        addresses: ContainerAddresses,
    ) -> None:
        super().__init__(store)
        self._hosts = hosts
        self._clients = clients
        self._addresses = addresses

    def listen(self, host: str, port: int, **options: Any) -> ListeningSocket:
        return MarkingSocket(super().listen(LOCALHOST, port, **options), self._clients)

    def translated_address(self, local_host: str, broker_id: int, listener: str) -> tuple[str, int] | None:
        return self._addresses.get(broker_id, {}).get(listener) if local_host == CONTAINER_NETWORK else None

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        is_store = host == IN_PROCESS_STORE_HOST and self.store is not None
        address = host if is_store else self._resolve(host)
        return await super().connect(address, port)

    async def connect_transport(self, host: str, port: int) -> Transport:
        return await super().connect_transport(self._resolve(host), port)

    async def lookup(self, host: str) -> list[str]:
        return await super().lookup(host) if self._hosts is None else [self._resolve(host)]

    async def open_stream(self, address: str, port: int) -> trio.abc.Stream:
        return await super().open_stream(self._resolve(address), port)

    def _resolve(self, host: str) -> str:
        if self._hosts is None:
            return host
        if host.lower() not in (*self._hosts, HOST, "localhost"):
            raise OSError(errno.EHOSTUNREACH, f"{host} is not among the services that pykbroker started")
        return HOST


class Relay:
    """Relays each connection of a listening socket to another port on loopback."""

    def __init__(self, socket: ListeningSocket, target: int) -> None:
        self._socket = socket
        self._target = target
        self.scope = trio.CancelScope()

    async def run(self, ready: Callable[[], None]) -> None:
        with self.scope:
            ready()
            await trio.serve_listeners(self._relay, [self._socket])

    async def _relay(self, client: trio.abc.Stream) -> None:
        async def copy(source: trio.abc.Stream, sink: trio.abc.Stream) -> None:
            with suppress(trio.BrokenResourceError):
                async for data in source:
                    await sink.send_all(data)
            nursery.cancel_scope.cancel()

        try:
            server = await trio.open_tcp_stream(HOST, self._target)
        except OSError:
            return
        async with server, trio.open_nursery() as nursery:
            nursery.start_soon(copy, client, server)
            nursery.start_soon(copy, server, client)
