"""Find out which services form a cluster, by resolving the addresses in their settings to services."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from pykbroker.config.image_variables import LOOPBACK
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.planning.kafka import BrokerService, NodeAddress, node_addresses
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import errors_of_service

ZOOKEEPER_PORT = 2181
ZOOKEEPER_CONNECT = "zookeeper.connect"


class MissingService(ConfigError):
    """A service names a ZooKeeper server, a controller or a broker that is not among the started services."""


@dataclass
class ServiceCluster:
    """The nodes of one Kafka cluster. `ensemble` names one of its ZooKeeper services, if it has any."""

    nodes: list[BrokerService] = field(default_factory=list)
    ensemble: str | None = None
    chroot: str = ""


class Groups:
    """Disjoint sets of service names."""

    def __init__(self) -> None:
        self._parents: dict[str, str] = {}

    def root(self, name: str) -> str:
        while name in self._parents:
            name = self._parents[name]
        return name

    def join(self, names: Iterable[str]) -> None:
        roots = sorted({*map(self.root, names)})
        self._parents |= dict.fromkeys(roots[1:], roots[0]) if roots else {}


def find_service(address: NodeAddress, services: Sequence[Service]) -> Service | None:
    """Return the service with this host name, or else the one that publishes this port.

    The second rule covers addresses of the Docker host, such as host.docker.internal or the author's own IP address.
    """
    named = (each for each in services if address.host in each.hostnames)
    publishing = (
        each
        for each in services
        if each.uses_host_network or any(address.port in ports for ports in each.ports.values())
    )
    return next(named, None) or next(publishing, None)


def find_clusters(
    nodes: Sequence[BrokerService], zookeepers: Sequence[Service]
) -> tuple[list[ServiceCluster], Groups]:
    """Return the clusters, and the groups of services that share their metadata.

    Raises:
        StartError: The services do not form valid clusters.
    """
    groups = Groups()
    for server in zookeepers:
        members = " ".join(text for name, text in server.environment.items() if "SERVER" in name).lower()
        hosts = {
            each.rpartition("=")[2].partition(":")[0]
            for each in members.replace(";", " ").replace(",", " ").split()
        }
        groups.join([server.name, *(each.name for each in zookeepers if each.hostnames & hosts)])
    ensembles: dict[str, str] = {}
    for node in nodes:
        with errors_of_service(node.service.name):
            if servers := _zookeepers_of(node, zookeepers):
                groups.join([node.service.name, *servers])
                ensembles[node.service.name] = servers[0]
            groups.join([node.service.name, *_peers_of(node, nodes)])
    clusters: dict[tuple[str, str], ServiceCluster] = {}
    for node in nodes:
        ensemble = ensembles.get(node.service.name)
        _, slash, path = node.settings.get(ZOOKEEPER_CONNECT, "").partition("/")
        key = groups.root(ensemble or node.service.name), (slash + path).rstrip("/") if ensemble else ""
        clusters.setdefault(key, ServiceCluster([], ensemble, key[1])).nodes.append(node)
    return [*clusters.values()], groups


def _zookeepers_of(node: BrokerService, zookeepers: Sequence[Service]) -> list[str]:
    """Return the ZooKeeper services of a broker; none if it uses KRaft or runs ZooKeeper in its own container."""
    text = node.settings.get(ZOOKEEPER_CONNECT, "")
    addresses = node_addresses(text.partition("/")[0], ZOOKEEPER_PORT)
    found = [service.name for each in addresses if (service := find_service(each, zookeepers))]
    if not found and any(each.host not in (*LOOPBACK, "", *node.service.hostnames) for each in addresses):
        raise MissingService(ZOOKEEPER_CONNECT, text, _not_started("ZooKeeper"))
    return found


def _peers_of(node: BrokerService, nodes: Sequence[BrokerService]) -> list[str]:
    found = []
    for address in node.peers:
        named = [each for each in nodes if address.host in each.service.hostnames]
        numbered = [
            each for each in nodes if each.peers == node.peers and each.settings.get("node.id") == address.id
        ]
        found += [
            each.service.name
            for each in named or (numbered if len(node.peers) > 1 or is_broker_only(node) else [])
        ]
    if node.peers and not found and is_broker_only(node):
        raise MissingService(node.peers_key, node.settings.get(node.peers_key), _not_started("controller"))
    return found


def is_broker_only(node: BrokerService) -> bool:
    return node.config.listing("process.roles") == ["broker"]


def _not_started(kind: str) -> str:
    return (
        f"no {kind} service that is started has this address, and pykbroker connects to no other host; "
        "add the file that defines it with another --compose"
    )
