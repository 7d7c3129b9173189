"""Describe the brokers of one cluster: their IDs, replication defaults, credentials and built-in services."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import count

from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.planning.clusters import (
    ServiceCluster,
    is_broker_only,
)
from pykbroker.testing.docker.containers.planning.kafka import BrokerService
from pykbroker.testing.docker.containers.planning.loopback import loopback_broker
from pykbroker.testing.docker.containers.planning.registry import builtin_registry
from pykbroker.testing.docker.containers.planning.server import Server
from pykbroker.testing.docker.containers.spec import (
    INTERNAL_REPLICATION,
    MAX_REPLICAS,
    BrokerSpec,
    ClusterSpec,
    RegistrySpec,
    StoreSpec,
    errors_of_service,
)

FIRST_GENERATED_ID = 1001  # as in ZooKeeper mode


def describe_cluster(
    cluster: ServiceCluster, servers: Mapping[str, Server], new: Collection[Server], can_grow: bool
) -> ClusterSpec:
    """Describe those brokers of a cluster that are among the `new` servers.

    Args:
        servers: All servers of the plan, by name.
        can_grow: Whether more brokers may be added later.

    Raises:
        StartError: A broker cannot be honoured.
    """
    members = [(servers[node.service.name], node) for node in cluster.nodes]
    brokers = [(server, node) for server, node in members if not server.is_controller]
    spec = ClusterSpec([], None, cluster.chroot)
    for server, node in brokers:
        if server in new:
            with errors_of_service(server.service.name):
                _open_embedded_zookeeper(server, node, cluster)
                server.node_id = _node_id(node, cluster, servers)
                voters = len(node.peers) if can_grow and not is_broker_only(node) else 0
                spec.brokers.append(_broker(server, node, broker_count=max(len(brokers), voters)))
                spec.registries += _builtin_registry(server, node)
        spec.store = spec.store or server.store
    if spec.brokers:  # Credentials that a controller's storage is formatted with belong to the cluster.
        is_first = len(spec.brokers) == len(brokers)
        spec.brokers[0].scram = [
            each for server, node in members if is_first or server in new for each in node.scram
        ]
    return spec


def _open_embedded_zookeeper(server: Server, node: BrokerService, cluster: ServiceCluster) -> None:
    """Some images run ZooKeeper in the broker's container."""
    if not cluster.ensemble and not node.peers and server.zookeeper_port in node.service.ports:
        server.store = server.store or StoreSpec()
        server.store.ports[node.service.name] = [server.ports.open("zookeeper", server.zookeeper_port) or 0]


def _node_id(node: BrokerService, cluster: ServiceCluster, servers: Mapping[str, Server]) -> str:
    """Return the broker's configured ID, or generate one.

    Raises:
        ConfigError: Another broker has the same ID.
    """
    owners = {servers[each.service.name].node_id: each.service.name for each in cluster.nodes}
    if given := node.settings.get("broker.id"):
        if given in owners:
            raise ConfigError("broker.id", given, f"{owners[given]} has the same ID")
        return given
    used = {*owners, *(each.settings.get("broker.id") for each in cluster.nodes)}
    first = FIRST_GENERATED_ID if cluster.ensemble else 0 if node.peers_key == "--seeds" else 1
    return next(str(each) for each in count(first) if str(each) not in used)


def _broker(server: Server, node: BrokerService, broker_count: int) -> BrokerSpec:
    if node.sets_zookeeper_acls and server.store and any(server.store.ports.values()):
        fix = "pykbroker cannot enforce ACLs at ZooKeeper's published port; remove one of the two"
        raise ConfigError("zookeeper.set.acl", "true", fix)
    broker = loopback_broker(node, server.ports, is_alone=broker_count == 1)
    # A single broker needs no value, and without one it warns that the image's default would fail.
    replicas = dict.fromkeys(
        INTERNAL_REPLICATION if broker_count > 1 else (), str(min(broker_count, MAX_REPLICAS))
    )
    ids = dict.fromkeys(("broker.id", "node.id"), str(server.node_id))
    broker.settings = replicas | broker.settings | ids
    return broker


def _builtin_registry(server: Server, node: BrokerService) -> list[RegistrySpec]:
    if node.registry_port is None:
        return []
    return [builtin_registry(node, server.ports.open("registry", node.registry_port) or 0)]
