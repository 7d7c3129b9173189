"""Map the container ports and the advertised addresses of a service to loopback."""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.text.addresses import is_loopback
from pykbroker.config.image_variables import LOOPBACK
from pykbroker.config.inter_broker import inter_broker_listener
from pykbroker.config.listeners import ListenerAddress, advertised_listeners, broker_listeners
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.planning.clusters import ZOOKEEPER_CONNECT
from pykbroker.testing.docker.containers.planning.kafka import BrokerService
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import (
    DOCKER_HOSTS,
    HOST,
    BrokerSpec,
    Forward,
    loopback_settings,
)


class ServicePorts:
    """The ports at which one service listens.

    Attributes:
        container_ports: The container port of each broker listener by its name, and of "zookeeper" and "registry".
        forwards: The further host ports of a container port that is published more than once.
        hosts: The host names by which other brokers must reach it.
    """

    def __init__(self, service: Service) -> None:
        self.service = service
        self.container_ports: dict[str, int] = {}
        self.forwards: list[Forward] = []
        self.hosts: list[str] = []

    def open(self, name: str, container_port: int, preferred: int | None = None) -> int | None:
        """Return the host port to bind for a container port: 0 for a free one, or None if it is not published."""
        self.container_ports[name] = container_port
        ports = self.service.host_ports(container_port)
        if not ports:
            return None
        chosen = preferred if preferred is not None and preferred in ports else max(ports, key=bool)
        self.forwards += [
            Forward(self.service.name, port, chosen) for port in ports if port not in (chosen, 0)
        ]
        return chosen

    def closed(self) -> list[int]:
        """Return the published host ports at which nothing listens."""
        opened = self.container_ports.values()
        return [
            port for own, ports in self.service.ports.items() if own not in opened for port in ports if port
        ]


def loopback_broker(node: BrokerService, ports: ServicePorts, is_alone: bool) -> BrokerSpec:
    """Describe a broker whose listeners are on loopback, with the best one for clients first.

    Raises:
        ConfigError: The settings are invalid, or ask for TLS to ZooKeeper.
    """
    config = node.config
    if config.boolean("zookeeper.ssl.client.enable"):
        raise ConfigError(
            "zookeeper.ssl.client.enable", "true", "TLS to ZooKeeper is not supported with --compose"
        )
    advertised = {each.name: each for each in advertised_listeners(config) or ()}
    listeners = broker_listeners(config)
    bound, hosts, ranks, proxy_ports = [], {}, {}, {}
    for listener in listeners:
        public = advertised.get(listener.name, listener)
        port = ports.open(
            listener.name, _container_port(node.service, listener, public, listeners), public.port
        )
        host = HOST if public.host == HOST else "localhost"
        if not is_alone and _is_name_verified(node, listener, public):
            host = public.host
            ports.hosts.append(host.lower())
        if _is_other_port(node.service, public, listeners):
            if node.service.may_have_proxy(public.port):
                proxy_ports[listener.name] = public.port
            elif port is not None:
                node.service.report.warn(
                    "advertised.listeners",
                    f"advertising the published port in place of {public}, so clients bypass any proxy there",
                )
        bound.append(listener._replace(port=port or 0))
        hosts[listener.name] = host
        is_secured = listener.protocol != "PLAINTEXT"
        ranks[listener.name] = (port is None, host not in LOOPBACK, public.host not in LOOPBACK, is_secured)
    bound.sort(key=lambda each: ranks[each.name])
    settings = node.settings | loopback_settings(bound, hosts, proxy_ports)
    settings.pop(ZOOKEEPER_CONNECT, None)
    is_published = any(node.service.host_ports(ports.container_ports[each.name]) for each in listeners)
    addresses = {
        each.name: _container_address(
            node.service, advertised.get(each.name, each), ports.container_ports[each.name]
        )
        for each in listeners
        if each.name not in proxy_ports
    }
    return BrokerSpec(node.service.name, settings, is_published=is_published, container_addresses=addresses)


def _container_address(service: Service, public: ListenerAddress, container_port: int) -> tuple[str, int]:
    """Return the address at which other containers reach a listener. Another host's, such as a proxy's, is kept."""
    host = public.host.lower()
    if is_loopback(host) or host in ("", "0.0.0.0", "::", *DOCKER_HOSTS):
        return service.name, container_port
    return public.host, container_port if host in service.hostnames else public.port


def _is_other_port(service: Service, public: ListenerAddress, listeners: Sequence[ListenerAddress]) -> bool:
    """Return whether an advertised address is a port of this machine that does not belong to the service."""
    own = {
        0,
        *(each.port for each in listeners),
        *(port for ports in service.ports.values() for port in ports),
    }
    return public.host in LOOPBACK and public.port not in own


def _is_name_verified(node: BrokerService, listener: ListenerAddress, public: ListenerAddress) -> bool:
    """Return whether the other brokers check this listener's certificate against a name of the service."""
    return (
        listener.protocol.endswith("SSL")
        and bool(node.config.text("ssl.endpoint.identification.algorithm"))
        and listener.name == inter_broker_listener(node.config).listener
        and public.host.lower() in node.service.hostnames
    )


def _container_port(
    service: Service, listener: ListenerAddress, public: ListenerAddress, listeners: Sequence[ListenerAddress]
) -> int:
    """Return the listener's port, unless the file publishes its advertised port from a port that no listener has.

    That happens where an image has its own default for `listeners`.
    """
    if not service.host_ports(listener.port):
        for port, published in service.ports.items():
            if public.port in published and port not in [each.port for each in listeners]:
                return port
    return listener.port
