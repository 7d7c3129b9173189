"""Turn services into the description of a stack.

Planning has three steps: read each service, find the clusters that the services form, and give each cluster its metadata
store, its brokers and its registries.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.images.recognition import role_of
from pykbroker.testing.docker.containers.planning.cluster_spec import describe_cluster
from pykbroker.testing.docker.containers.planning.clusters import (
    Groups,
    ServiceCluster,
    find_clusters,
)
from pykbroker.testing.docker.containers.planning.kafka import read_kafka
from pykbroker.testing.docker.containers.planning.mounts import report_unread_mounts
from pykbroker.testing.docker.containers.planning.redpanda import read_redpanda
from pykbroker.testing.docker.containers.planning.registry import find_cluster, read_registry
from pykbroker.testing.docker.containers.planning.selection import (
    check_server,
    in_dependency_order,
    is_helper,
    warn_if_possible_broker,
)
from pykbroker.testing.docker.containers.planning.server import Server
from pykbroker.testing.docker.containers.planning.setup_commands import uses_kafka_tools
from pykbroker.testing.docker.containers.planning.start_command import StartCommand, interpret
from pykbroker.testing.docker.containers.planning.zookeeper import read_zookeeper
from pykbroker.testing.docker.containers.report import Report
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import (
    ClusterSpec,
    RegistrySpec,
    StackSpec,
    StoreSpec,
    errors_of_service,
)


class Plan:
    """The stack for some services. Further services can be added later.

    Args:
        services: All services of a compose file. Pass none if they arrive one by one.
        sets: NAME=VALUE settings that override those of every broker.

    Attributes:
        spec: The stack for `services`.
        servers: The services that the stack replaces, by name.
        commands: The servers and the helpers in dependency order, with their start commands.
        late_registries: The registries that `spec` lacks, because setup commands may have to create their user or ACLs.

    Raises:
        StartError: A service cannot be honoured.
    """

    def __init__(self, services: Sequence[Service], sets: Sequence[str] = ()) -> None:
        self._sets = sets
        self._can_grow = not services
        self.servers: dict[str, Server] = {}
        self.commands: list[tuple[Service, StartCommand]] = []
        for service in services:
            self._read(service, None)
        order = [each.name for each in in_dependency_order(services)]
        self.commands.sort(key=lambda each: order.index(each[0].name))
        self.spec = self._describe([*self.servers.values()])
        self.late_registries: list[tuple[ClusterSpec, RegistrySpec]] = []
        self._prepare_for_setup_commands()

    def _prepare_for_setup_commands(self) -> None:
        if len(self.spec.clusters) == 1:
            # Its brokers may need the credentials that a helper writes to ZooKeeper.
            first = self.spec.clusters[0].brokers[0]
            helpers = [command for service, command in self.commands if service.name not in self.servers]
            first.scram = [*first.scram, *(each for command in helpers for each in command.scram)]
        if any(command.has_setup or service.hooks for service, command in self.commands):
            for cluster in self.spec.clusters:
                late = [each for each in cluster.registries if _needs_permission(each, cluster)]
                cluster.registries = [each for each in cluster.registries if each not in late]
                self.late_registries += [(cluster, each) for each in late]

    def add(self, service: Service, command: StartCommand | None = None) -> StackSpec:
        """Plan one more service against those that were added before, and return only its parts.

        Services that share their metadata get the same StoreSpec object. A helper has no parts.

        Args:
            command: The result of `interpret(service)`, if the caller already has it.

        Raises:
            MissingService: The service needs another one that has not been added. The plan is unchanged.
            StartError: The service cannot be honoured. The plan is unchanged.
        """
        try:
            self._read(service, command)
            return self._describe([each for each in self.servers.values() if each.service is service])
        except StartError:
            self.remove(service.name)
            raise

    def remove(self, name: str) -> None:
        """Forget a service, if it was added."""
        self.servers.pop(name, None)
        self.commands = [each for each in self.commands if each[0].name != name]

    @property
    def container_ports(self) -> dict[str, dict[str, int]]:
        """The container ports of each server, by the name of the listener or by "zookeeper" and "registry"."""
        return {name: each.ports.container_ports for name, each in self.servers.items()}

    @property
    def closed_ports(self) -> list[str]:
        """SERVICE:PORT for each published port of a server at which nothing listens, such as a JMX port."""
        return [f"{name}:{port}" for name, each in self.servers.items() for port in each.ports.closed()]

    def _read(self, service: Service, command: StartCommand | None) -> None:
        role = role_of(service)
        if role is None:
            warn_if_possible_broker(service)
            if uses_kafka_tools(service):
                service.report = Report()  # only its commands matter
                self.commands.append((service, interpret(service)))
            return
        with errors_of_service(service.name):
            command = command or interpret(service)
            role = Role.ZOOKEEPER if command.is_zookeeper else role
            self.commands.append((service, command))
            if is_helper(service, role, command) and not service.report.errors:
                return
            check_server(service, role, command)
            server = self.servers[service.name] = Server(service, role, command)
            if role in (Role.KAFKA, Role.REDPANDA):
                server.node = (read_kafka if role is Role.KAFKA else read_redpanda)(
                    service, command, self._sets
                )
                server.node.log_notes()

    def _describe(self, new: Sequence[Server]) -> StackSpec:
        """Return the parts of the `new` servers."""
        clusters, groups = find_clusters(
            [each.node for each in self.servers.values() if each.node], self._zookeepers()
        )
        for server in new:
            with errors_of_service(server.service.name):
                if server.role is Role.ZOOKEEPER:
                    self._open_zookeeper(server, self._join_store(server, groups))
                elif server.node and self._needs_store(server, groups):
                    self._join_store(server, groups)
        specs = [describe_cluster(each, self.servers, new, self._can_grow) for each in clusters]
        for server in new:
            if server.role is Role.REGISTRY:
                with errors_of_service(server.service.name):
                    cluster, registry = self._registry(server, clusters, groups)
                specs[clusters.index(cluster)].registries.append(registry)
        for server in new:
            with errors_of_service(server.service.name):
                report_unread_mounts(server.service)
                server.service.report.flush(server.service.name)
        specs = [each for each in specs if each.brokers or each.registries]
        specs.sort(key=lambda each: not any(broker.is_published for broker in each.brokers))
        return StackSpec(
            specs,
            stores=[*{id(each.store): each.store for each in new if each.store}.values()],
            forwards=[forward for each in new for forward in each.ports.forwards],
            hosts=[host for each in new for host in each.ports.hosts],
        )

    def _zookeepers(self) -> list[Service]:
        return [each.service for each in self.servers.values() if each.role is Role.ZOOKEEPER]

    def _group(self, server: Server, groups: Groups) -> list[Server]:
        """Return the servers that share their metadata with a server, including itself."""
        root = groups.root(server.service.name)
        return [each for name, each in self.servers.items() if groups.root(name) == root]

    def _needs_store(self, server: Server, groups: Groups) -> bool:
        """A broker that stays alone keeps its own metadata, and starts faster. Controllers do not run."""
        return self._can_grow or sum(not each.is_controller for each in self._group(server, groups)) > 1

    def _join_store(self, server: Server, groups: Groups) -> StoreSpec:
        stores = [each.store for each in self._group(server, groups) if each.store]
        server.store = stores[0] if stores else StoreSpec()
        return server.store

    def _open_zookeeper(self, server: Server, store: StoreSpec) -> None:
        service = server.service
        settings = read_zookeeper(service, server.command)
        store.ports[service.name] = []
        if settings.security_key is not None:
            if service.ports:
                service.report.warn(
                    settings.security_key,
                    "not enforced, so the ports stay closed and only the brokers can connect",
                )
        elif (
            port := server.ports.open("zookeeper", settings.client_port)
        ) is not None or service.has_real_clients:
            store.ports[service.name] = [port or 0]
            if (words := settings.four_letter_words) is not None:
                store.four_letter_words = words & (store.four_letter_words or words)

    def _registry(
        self, server: Server, clusters: Sequence[ServiceCluster], groups: Groups
    ) -> tuple[ServiceCluster, RegistrySpec]:
        service = server.service
        settings = read_registry(service, server.command)
        cluster, listener = find_cluster(service, settings, clusters, self._zookeepers(), groups)
        listeners = tuple(
            each._replace(host=LOCALHOST, port=server.ports.open(f"registry{index or ''}", each.port) or 0)
            for index, each in enumerate(settings.listeners)
        )
        return cluster, RegistrySpec(service.name, listener, settings._replace(listeners=listeners))


def _needs_permission(registry: RegistrySpec, cluster: ClusterSpec) -> bool:
    has_authorizer = bool(cluster.brokers[0].settings.get("authorizer.class.name"))
    uses_sasl = registry.settings.kafkastore.client.protocol.startswith("SASL")
    return (has_authorizer or uses_sasl) and not registry.starts_on_first_use
