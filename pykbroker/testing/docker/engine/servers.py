"""Plan the servers of a container against those that already run, and start them in the stack."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listeners import broker_listeners, controller_names
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.planning.clusters import MissingService
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.planning.server import Server
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.programs import Endpoint
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import (
    ClusterSpec,
    RegistrySpec,
    StackSpec,
    StoreSpec,
    errors_of_service,
)
from pykbroker.testing.docker.engine.redpanda_admin import open_port
from pykbroker.testing.docker.engine.volumes import locate
from pykbroker.testing.docker.stack.broker import StackBroker
from pykbroker.testing.docker.stack.running import Stack

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.container import Container
    from pykbroker.testing.hosting.metadata_store import MetadataStore
    from pykbroker.testing.simulated.disk import MemoryDisk

logger = get_logger("pykbroker.testing.docker")

SHUTDOWN_TIMEOUT_S = 10.0  # Docker kills a container that takes longer to stop.


@dataclass
class ServerData:
    """What a broker or a ZooKeeper server has stored, in its container or in a volume.

    Attributes:
        owner: The service of the stack that keeps its metadata store running while no server uses it.
        store_key: That store's key in the stack.
        disk: The logs of its broker.
        log_dirs: Where they are on that disk. A later container may mount the volume elsewhere.
    """

    owner: str
    store_key: Hashable = None
    disk: MemoryDisk | None = None
    log_dirs: str | None = None


@dataclass(eq=False)
class RunningServers:
    """The servers of one container.

    Attributes:
        planned: The container in `plan`.
        store_key: The key of the metadata store that they use; a registry has that of its brokers.
        ports: For each open container port, the kind of server and its port on this machine.
        resume: Ends their freeze; None while they respond.
    """

    container: Container
    plan: Plan
    planned: Server
    data: ServerData
    store_key: Hashable = None
    store: MetadataStore | None = None
    chroot: str = ""
    broker: StackBroker | None = None
    ports: dict[int, tuple[str, int]] = field(default_factory=dict)
    registry_brokers: Sequence[StackBroker] = ()
    resume: Callable[[], None] | None = None

    @property
    def name(self) -> str:
        return self.planned.service.name

    @property
    def registry_name(self) -> str:
        """The service of its registry in the stack. It is a separate one, so that it can stop before the broker."""
        return f"{self.name} (registry)" if self.broker else self.name

    def pause(self) -> Callable[[], None]:
        """Stop responding until the returned function is called."""
        undo = [self.registry_brokers[0].faults.registry_hangs().remove] if self.registry_brokers else []
        undo += [self.broker.pause()] if self.broker else []

        def resume() -> None:
            for each in reversed(undo):
                each()

        return resume


class SharedServers:
    """The servers of all containers. Containers that share a network are in the same `Plan`.

    Args:
        sets: NAME=VALUE settings that override those of every broker.

    Attributes:
        start_count: How many containers have started their servers.
        has_real_clients: Whether the containers of a real engine can connect to the servers.
    """

    def __init__(self, stack: Stack, sets: Sequence[str]) -> None:
        self.stack = stack
        self._sets = sets
        self._running: tuple[RunningServers, ...] = ()
        self._lock = threading.Lock()  # held while a broker starts, so that the plans list only what runs
        self.start_count = 0
        self.has_real_clients = False

    def start(self, container: Container, service: Service, command: StartCommand) -> RunningServers:
        """Start the servers of a container, and return when they are ready.

        Raises:
            MissingService: They need another container, which does not run.
            StartError: They cannot start. Nothing is left running.
        """
        servers = None
        try:
            with self._lock:
                plan = self._plan_for(container)
                spec = plan.add(service, command)
                planned = plan.servers[service.name]
                servers = RunningServers(container, plan, planned, self._data_of(container, planned))
                container.ports.prepare_listening()
                self._start_node(servers, spec)
                self._running += (servers,)
            for cluster in spec.clusters:
                for registry in cluster.registries:
                    self._start_registry(servers, registry, cluster)
            self._open_admin_ports(servers)
            for port in service.ports:  # The image would serve them, for example with JMX.
                servers.ports.setdefault(port, ("other", 0))
            for forward in spec.forwards:
                self.stack.add_relay(forward)
        except BaseException:
            if servers is not None:
                self.stop(servers, is_clean=False, keeps_data=True)
            raise
        with container.engine.changed:
            self.start_count += 1
            container.engine.changed.notify_all()
        return servers

    def _data_of(self, container: Container, planned: Server) -> ServerData:
        """Return the data in the volume that has the server's data directory, or else the container's own."""
        for directory in planned.data_directories:
            if found := locate(f"{directory}/", container.volumes):
                volume, path = found
                data = volume.data.setdefault(path, ServerData(f"data in {volume.name}{path}"))
                if user := next((each.name for each in self._running if each.data is data), None):
                    logger.warning(
                        "%s: not storing its data in the volume %s, because %s uses the same directory",
                        container.name,
                        volume.name,
                        user,
                    )
                    break
                return data
        return container.data

    def peers(self, container: Container) -> list[Container]:
        """Return the other running containers of a container's cluster."""
        keys = [each.store_key for each in self._running if each.container is container and each.store]
        return [
            each.container
            for each in self._running
            if each.store_key in keys and each.container is not container
        ]

    def set_frozen(self, servers: RunningServers, is_frozen: bool) -> None:
        """Let servers stop responding with their connections open, or respond again."""
        if is_frozen == (servers.resume is not None):
            return
        resume, servers.resume = servers.resume, servers.pause() if is_frozen else None
        if resume is not None:
            resume()
        self._update_store(servers)

    def _update_store(self, servers: RunningServers) -> None:
        """Brokers reach the store of a ZooKeeper ensemble while one of its containers responds."""
        if servers.store is not None and servers.planned.role is Role.ZOOKEEPER:
            zookeepers = (each for each in self._running if each.planned.role is Role.ZOOKEEPER)
            servers.store.set_reachable(
                any(each.store is servers.store and not each.resume for each in zookeepers)
            )

    def _plan_for(self, container: Container) -> Plan:
        neighbours = (
            each for each in reversed(self._running) if container.shares_network_with(each.container)
        )
        return next((each.plan for each in neighbours), None) or Plan([], self._sets)

    def _store_key(self, spec: StoreSpec | None) -> Hashable:
        """Return the key of the store that a running container has for this spec, or None."""
        return next((each.store_key for each in self._running if spec and each.planned.store is spec), None)

    def _start_node(self, servers: RunningServers, spec: StackSpec) -> None:
        """Start a container's ZooKeeper, controller or broker."""
        planned, data, name = servers.planned, servers.data, servers.name
        if planned.store is None:
            return
        words = planned.store.four_letter_words
        # After a restart, the plan may have a new spec for the store that still holds the container's metadata.
        servers.store_key = self._store_key(planned.store) or data.store_key or object()
        servers.store = self.stack.use_store(name, servers.store_key, words)
        if data.store_key is not servers.store_key:
            self.stack.remove(data.owner)
            self.stack.use_store(data.owner, servers.store_key)
            data.store_key = servers.store_key
        ports = self.stack.add_zookeeper(name, servers.store_key, planned.store.ports.get(name, []), words)
        if (port := planned.ports.container_ports.get("zookeeper")) is not None:
            servers.ports[port] = "zookeeper", next(iter(ports), 0)
        elif planned.has_embedded_zookeeper or planned.role is Role.ZOOKEEPER:
            servers.ports[planned.zookeeper_port] = "zookeeper", 0  # It has no socket on this machine.
        if planned.role is Role.ZOOKEEPER:
            servers.store.set_reachable(True)
        if self.stack.hosts is not None:
            self.stack.hosts.update(spec.hosts or ())
        for cluster in spec.clusters:
            self._start_broker(servers, cluster)
        if planned.node is not None:
            # The metadata store stands for a controller, although no client can reach it.
            for port in _controller_ports(planned.node.config):
                servers.ports.setdefault(port, ("other", 0))

    def _start_broker(self, servers: RunningServers, cluster: ClusterSpec) -> None:
        (spec,), data = cluster.brokers, servers.data
        listeners = [
            each._replace(port=each.port or servers.container.ports.of_listeners.get(each.name, 0))
            for each in broker_listeners(BrokerConfig(spec.settings))
        ]
        spec = replace(spec, settings=spec.settings | {"listeners": ",".join(map(str, listeners))})
        if data.log_dirs and data.disk is not None:
            spec.settings["log.dirs"] = data.log_dirs
        data.log_dirs = spec.settings.get("log.dirs")
        others = self._brokers(servers.store_key, cluster.chroot)
        # A broker that joins may need the credentials to authenticate to the others. Formatting happens only once.
        credentials = spec.scram if data.disk is None else ()
        for credential in credentials if others else ():
            others[0].add_scram_credential(credential)
        servers.chroot = cluster.chroot
        broker = servers.broker = self.stack.add_broker(
            spec, servers.store_key, cluster.chroot, disk=data.disk
        )
        for credential in () if others else credentials:
            broker.add_scram_credential(credential)
        for each in (*others, broker):
            each.wait_for_brokers(len(others) + 1)
        for listener in broker.listeners:
            servers.container.ports.of_listeners[listener.name] = listener.port
            servers.ports[servers.planned.ports.container_ports[listener.name]] = "kafka", listener.port

    def _brokers(self, store_key: Hashable, chroot: str | None = None) -> list[StackBroker]:
        """Return the brokers of a cluster that respond."""
        return [
            each.broker
            for each in self._running
            if each.broker and each.store_key is store_key and chroot in (None, each.chroot)
            if each.broker.is_running and each.resume is None
        ]

    def _start_registry(self, servers: RunningServers, spec: RegistrySpec, cluster: ClusterSpec) -> None:
        store_key = self._store_key(cluster.store)
        brokers = [servers.broker] if servers.broker else self._brokers(store_key, cluster.chroot)
        if not brokers:
            raise MissingService(
                "kafkastore.bootstrap.servers", spec.settings.kafkastore.servers, "no broker responds"
            )
        # Unless it is built into a single broker, another registry may start later, so there is an election.
        node = servers.planned.node
        urls = self.stack.add_registry(
            replace(spec, name=servers.registry_name), brokers, is_alone=node is not None and not node.peers
        )
        servers.registry_brokers = brokers
        own_ports = servers.planned.ports.container_ports
        for port, url in zip(
            (port for key, port in own_ports.items() if key.startswith("registry")), urls, strict=True
        ):
            servers.ports[port] = "registry", int(url.rpartition(":")[2])

    def _open_admin_ports(self, servers: RunningServers) -> None:
        node = servers.planned.node
        for name, spec in node.http_ports.items() if node else ():
            for port in servers.planned.service.host_ports(spec.port) if name != "registry" else ():
                with errors_of_service(servers.name):
                    opened = open_port(
                        port,
                        spec,
                        servers.broker if name == "admin" else None,
                        servers.container.report_unmet,
                    )
                self.stack.own(servers.name, opened.close)
                servers.ports[spec.port] = "other", port

    def endpoints(self, servers: RunningServers) -> list[Endpoint]:
        broker = servers.broker or next(iter(self._brokers(servers.store_key)), None)
        return [
            Endpoint(servers.container.hostnames, container_port, kind, port, broker, True)
            for container_port, (kind, port) in [*servers.ports.items()]
        ]

    def stop(self, servers: RunningServers, is_clean: bool, keeps_data: bool) -> None:
        """Shut the servers of a container down, or crash them. Raises whatever ended its broker earlier."""
        container, broker = servers.container, servers.broker
        try:
            with self._lock:
                servers.plan.remove(servers.name)
                self._running = tuple(each for each in self._running if each is not servers)
            if broker is not None:
                self.stack.remove(servers.registry_name)
            if broker is not None and keeps_data:
                if is_clean and servers.store and servers.store.is_reachable:
                    broker.shut_down(SHUTDOWN_TIMEOUT_S)
                servers.data.disk = broker.take_disk()
        finally:
            self.stack.remove(servers.name)
        if servers.store is None:
            return
        if broker is not None:  # The other brokers need not wait for a session timeout.
            broker.expire_session()
            container.ports.keep(container.ports.of_listeners.values())
        self._update_store(servers)

    def discard(self, data: ServerData) -> None:
        """Delete the data of a stopped container, or of a volume."""
        self.stack.remove(data.owner)
        data.store_key = data.disk = data.log_dirs = None


def _controller_ports(config: BrokerConfig) -> list[int]:
    listeners = (each.partition("://") for each in config.listing("listeners"))
    ports = (
        address.rpartition(":")[2]
        for name, _, address in listeners
        if name.upper() in controller_names(config)
    )
    return [int(each) for each in ports if each.isdecimal()]
