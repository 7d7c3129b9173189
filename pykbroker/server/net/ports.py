"""The ports of a broker: bound first of all, told to the cluster, and served once the broker is ready.

So a busy port ends the start before anything is touched, and a client that comes early waits in the kernel's queue instead
of being refused.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import ListenerAddress
from pykbroker.config.loading import advertised_of, connection_overrides, listeners_of
from pykbroker.core.cluster.image import Endpoint
from pykbroker.machine.network import ListeningSocket, Network
from pykbroker.server.net.binding import bind
from pykbroker.server.net.listener import Listener, ListenerLimits
from pykbroker.server.net.memory_budget import Budget

if TYPE_CHECKING:
    import trio

    from pykbroker.config.broker import BrokerConfig
    from pykbroker.machine.clock import Clock
    from pykbroker.machine.poller import Poller
    from pykbroker.machine.threads import Threads
    from pykbroker.server.net.connection import Service
    from pykbroker.server.net.handshakes import Identification

WILDCARDS = ("", "0.0.0.0", "::")

BoundSockets = Sequence[tuple[ListenerAddress, ListeningSocket]]


class Ports:
    """sockets: each with the address that it was bound for. listeners: of these, from `serve` on. endpoints: what the
    registration says. are_advertised: by advertised.listeners, and not as they are bound.
    """

    def __init__(self, network: Network, config: BrokerConfig) -> None:
        """Binds them all. Raises: StartError, and none is held."""
        self.sockets: list[tuple[ListenerAddress, ListeningSocket]] = []
        self.listeners: list[Listener] = []
        try:
            for address in listeners_of(config):
                self.sockets.append((address, bind(network, address, config)))
        except BaseException:
            self.close()
            raise
        advertised = advertised_of(config)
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
        login: Callable[[str], Service | None],
        tls: Mapping[str, Identification],
    ) -> None:
        """Accept clients until the nursery is cancelled. login, tls: as a Listener has them, by its name."""
        budget = Budget(most_bytes_held(config), clock)
        for address, sock in self.sockets:
            listener = Listener(
                address.name,
                sock,
                service,
                poller,
                limits_of(config, address.name),
                clock,
                budget,
                login=login(address.name),
                tls=tls.get(address.name),
                threads=threads,
                host_name=address.host if is_name(address.host) else None,
            )
            self.listeners.append(listener)
            nursery.start_soon(listener.run)

    def reconfigure(self, config: BrokerConfig) -> None:
        for listener in self.listeners:
            listener.limits = limits_of(config, listener.name)

    def close(self) -> None:
        for _, sock in self.sockets:
            sock.close()


def limits_of(config: BrokerConfig, listener: str) -> ListenerLimits:
    """What a listener grants by these settings."""
    return ListenerLimits(
        max_frame_bytes=config.integer("socket.request.max.bytes"),
        max_connections=ListenerSettings(config, listener).integer("max.connections"),
        max_connections_per_ip=config.integer("max.connections.per.ip"),
        max_idle_ms=config.integer("connections.max.idle.ms"),
        per_ip_overrides=connection_overrides(config),
    )


def most_bytes_held(config: BrokerConfig) -> int:
    """By all connections together; -1: no bound. One request of the longest kind has room in any case."""
    most = config.integer("queued.max.request.bytes")
    return -1 if most <= 0 else max(most, config.integer("socket.request.max.bytes"))


def is_name(host: str) -> bool:
    """And no address. Clients are told it by all brokers alike, and certificates have it."""
    return ":" not in host and any(map(str.isalpha, host))


def endpoints_of(
    sockets: BoundSockets, advertised: Sequence[ListenerAddress] | None, host_name: str
) -> tuple[Endpoint, ...]:
    """The advertised addresses, or else those listened on. As in Kafka, port 0 stands for the bound port."""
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
