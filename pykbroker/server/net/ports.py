"""A broker's listeners, which are bound first and accept connections only once the broker is ready.

A port that is in use therefore fails startup before any data is touched, and an early client waits in the kernel's
backlog instead of being refused. Kafka counterpart: SocketServer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.machine.network import ListeningSocket, Network
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import ListenerAddress, advertised_listeners, broker_listeners
from pykbroker.config.loading import connection_overrides
from pykbroker.core.cluster.image import Endpoint
from pykbroker.server.net.binding import bind
from pykbroker.server.net.listener import Listener, ListenerLimits
from pykbroker.server.net.memory_budget import MemoryBudget

if TYPE_CHECKING:
    import trio

    from pykbroker.base.machine.clock import Clock
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.threads import Threads
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.net.connection import Service
    from pykbroker.server.net.handshakes import TlsProvider

WILDCARDS = ("", "0.0.0.0", "::")

BoundSockets = Sequence[tuple[ListenerAddress, ListeningSocket]]


class Ports:
    """The bound sockets of a broker.

    Attributes:
        listeners: Empty until `serve` is called.
        endpoints: The addresses for the broker's registration.
        are_advertised: The endpoints come from `advertised.listeners`, not from the bound addresses.
    """

    def __init__(self, network: Network, config: BrokerConfig, has_default_host: bool = False) -> None:
        """Bind all listeners, or none and raise StartError.

        Args:
            has_default_host: The first listener's host in `listeners` is pykbroker's choice, not the user's. Like the
                default listener, it then also accepts connections to ::1.
        """
        has_default_host = has_default_host or not config.is_set("listeners")
        self.sockets: list[tuple[ListenerAddress, ListeningSocket]] = []
        self.listeners: list[Listener] = []
        try:
            for index, address in enumerate(broker_listeners(config)):
                sock = bind(network, address, config, on_localhost=has_default_host and index == 0)
                self.sockets.append((address, sock))
        except BaseException:
            self.close()
            raise
        advertised = advertised_listeners(config)
        self.are_advertised = advertised is not None
        self.endpoints = endpoints_of(self.sockets, advertised, network.host_name)

    def serve(
        self,
        nursery: trio.Nursery,
        service: Service,
        poller: Poller,
        config: BrokerConfig,
        clock: Clock,
        threads: Threads,
        sasl: Callable[[str], Service | None],
        tls: Mapping[str, TlsProvider],
    ) -> None:
        """Accept clients until the nursery is cancelled. `sasl` and `tls` give the `Listener` arguments by listener name."""
        budget = MemoryBudget(memory_limit(config), clock)
        nursery.start_soon(budget.run)
        for address, sock in self.sockets:
            listener = Listener(
                address.name,
                sock,
                service,
                poller,
                limits_of(config, address.name),
                clock,
                budget,
                sasl=sasl(address.name),
                tls=tls.get(address.name),
                threads=threads,
                host_name=address.host if is_host_name(address.host) else None,
            )
            self.listeners.append(listener)
            nursery.start_soon(listener.run)

    def reconfigure(self, config: BrokerConfig) -> None:
        for listener in self.listeners:
            listener.limits = limits_of(config, listener.name)

    @property
    def has_pipelined_requests(self) -> bool:
        """Whether a connection still owes the response to a pipelined request."""
        return any(
            connection.is_pipelining for listener in self.listeners for connection in listener.connections
        )

    @property
    def has_unread_input(self) -> bool:
        """Whether a peer may have sent something that its connection has not read."""
        return any(
            connection.has_unread_input for listener in self.listeners for connection in listener.connections
        )

    def stop_reading(self) -> None:
        """Start no further request on the open connections."""
        for listener in self.listeners:
            for connection in listener.connections:
                connection.stop_reading()

    def close(self) -> None:
        for _, sock in self.sockets:
            sock.close()


def limits_of(config: BrokerConfig, listener: str) -> ListenerLimits:
    return ListenerLimits(
        max_frame_bytes=config.integer("socket.request.max.bytes"),
        max_connections=ListenerSettings(config, listener).integer("max.connections"),
        max_connections_per_ip=config.integer("max.connections.per.ip"),
        max_idle_ms=config.integer("connections.max.idle.ms"),
        per_ip_overrides=connection_overrides(config),
    )


def memory_limit(config: BrokerConfig) -> int:
    """Return the memory limit for all connections, or -1 for none."""
    limit = config.integer("queued.max.request.bytes")
    return -1 if limit <= 0 else limit


def is_host_name(host: str) -> bool:
    """Return whether `host` is a name rather than an IP address. All brokers advertise a name, and certificates have it."""
    return ":" not in host and any(map(str.isalpha, host))


def endpoints_of(
    sockets: BoundSockets, advertised: Sequence[ListenerAddress] | None, host_name: str
) -> tuple[Endpoint, ...]:
    """Return the advertised addresses, or else the bound ones. As in Kafka, port 0 stands for the bound port."""
    if advertised is not None:
        bound = {address.name: sock.port for address, sock in sockets}
        return tuple(
            Endpoint(each.name, each.host or host_name, each.port or bound[each.name], each.protocol)
            for each in advertised
        )
    return tuple(
        Endpoint(
            address.name,
            host_name if address.host in WILDCARDS else address.host,
            sock.port,
            address.protocol,
        )
        for address, sock in sockets
    )
