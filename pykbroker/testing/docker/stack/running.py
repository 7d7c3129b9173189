"""Start and stop the services of a `StackSpec`."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.text.words import parse_list
from pykbroker.config.broker import BrokerConfig
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.controller.startup_topics import require_enough_brokers
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.testing.broker import HOST, MAX_RACE_HITS
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.docker.containers.spec import (
    BrokerSpec,
    ClusterSpec,
    Forward,
    RegistrySpec,
    StackSpec,
    errors_of_service,
)
from pykbroker.testing.docker.stack.activity import Activity
from pykbroker.testing.docker.stack.broker import StackBroker
from pykbroker.testing.docker.stack.network import (
    ContainerAddresses,
    ContainerClients,
    LoopbackNetwork,
    Relay,
)
from pykbroker.testing.docker.stack.registry import start_registry
from pykbroker.testing.hosting.launcher import Launcher
from pykbroker.testing.hosting.loop import LoopThread
from pykbroker.testing.hosting.sockets import UnpatchedNetwork

if TYPE_CHECKING:
    from pykbroker.races.catalog import RaceHit
    from pykbroker.testing.hosting.metadata_store import MetadataStore
    from pykbroker.testing.simulated.disk import MemoryDisk


CREATE_TOPICS = "pykbroker.create.topics"
STORE_NAME = "cluster-metadata"  # It is in the folder of the first service that uses the store.


class Stack:
    """The running services. The constructor returns when all of them are ready.

    Further services can be added and removed later. Services that name the same `store` key share their metadata.

    Args:
        data_dir: The folder in which each service has a folder for its data. By default, the data is in memory.

    Attributes:
        brokers: By name; the first one belongs to the exported cluster.
        bootstrap_servers: The client addresses of the first cluster; empty if the stack has no broker.
        registry_urls: By service name.
        addresses: Pairs of a service name and an address at which it listens.
        hosts: The further names that the brokers resolve to loopback; see `LoopbackNetwork`.

    Raises:
        StartError: A service could not start. Nothing is left running.
    """

    def __init__(self, spec: StackSpec, data_dir: str | None = None) -> None:
        self.data_dir = data_dir
        self.brokers: dict[str, StackBroker] = {}
        self.registry_urls: dict[str, str] = {}
        self.addresses: list[tuple[str, str]] = []
        self.activity = Activity()
        # Those of the brokers that have stopped.
        self.race_hits: deque[RaceHit] = deque(maxlen=MAX_RACE_HITS)
        self.hosts = None if spec.hosts is None else {*spec.hosts}
        self.container_clients = ContainerClients()
        self._container_addresses: dict[Hashable, ContainerAddresses] = {}  # by cluster
        self._launcher = Launcher()
        try:
            for store in spec.stores:
                for name, ports in store.ports.items():
                    self.add_zookeeper(name, id(store), ports, store.four_letter_words)
            for cluster in spec.clusters:
                self._add_cluster(cluster)
            for forward in spec.forwards:
                self.add_relay(forward)
        except BaseException:
            self.stop()
            raise
        first = spec.clusters[0].brokers if spec.clusters else []
        exported = [each for each in first if each.is_published] or first
        self.bootstrap_servers = ",".join(self.brokers[each.name].client_address for each in exported)

    def _add_cluster(self, spec: ClusterSpec) -> None:
        store = None if spec.store is None else id(spec.store)
        topics = ",".join(filter(None, (each.settings.get(CREATE_TOPICS) for each in spec.brokers)))
        distinct_topics = ",".join(dict.fromkeys(topics.split(",")))
        has_external_store = store is None and any(
            each.settings.get("zookeeper.connect") for each in spec.brokers
        )
        if not has_external_store:
            require_enough_brokers(parse_list(topics), len(spec.brokers))

        brokers = []
        for broker_spec in spec.brokers:
            overrides = {}
            if topics:
                # A topic can be created only when there are enough brokers for its replicas.
                is_last = broker_spec is spec.brokers[-1]
                overrides[CREATE_TOPICS] = distinct_topics if is_last else ""
            brokers.append(self.add_broker(broker_spec, store, spec.chroot, overrides))
            if len(brokers) == 1:  # It is the controller, and the others may need these credentials to join.
                for credential in (credential for other in spec.brokers for credential in other.scram):
                    brokers[0].add_scram_credential(credential)
        for broker in brokers:
            broker.wait_for_brokers(len(brokers))
        if len(brokers) > 1:
            with errors_of_service(spec.brokers[0].name):
                brokers[0].check_peers()
        for registry in spec.registries:
            self.add_registry(registry, brokers, is_alone=len(spec.registries) == 1)

    def use_store(self, service: str, store: Hashable, words: frozenset[str] | None = None) -> MetadataStore:
        """Keep a metadata store, which allows the four-letter `words`, running until this service is removed."""
        directory = self._directory_of(service)
        return self._launcher.store(service, store, words, directory and os.path.join(directory, STORE_NAME))

    def _directory_of(self, service: str) -> str | None:
        return self.data_dir and os.path.join(self.data_dir, service)

    def add_zookeeper(
        self, service: str, store: Hashable, ports: Sequence[int], words: frozenset[str] | None = None
    ) -> list[int]:
        """Let ZooKeeper clients reach a metadata store at `ports`, and return them as bound.

        Raises:
            StartError: The store cannot start, or a port cannot be bound.
        """
        with self._launcher.adding(service):
            running = self.use_store(service, store, words)
            sockets = [self._listen(service, port) for port in ports]
            for socket in sockets:
                self._launcher.own(service, running.listen(socket))
        return [socket.port for socket in sockets]

    def add_broker(
        self,
        spec: BrokerSpec,
        store: Hashable | None,
        chroot: str = "",
        overrides: Mapping[str, str] = {},
        disk: MemoryDisk | None = None,
    ) -> StackBroker:
        """Start a broker, without the credentials of its spec. With no `store`, its settings decide.

        Raises:
            StartError: The broker cannot start.
        """
        name = spec.name
        with self._launcher.adding(name), errors_of_service(name):
            addresses = self._container_addresses.setdefault((store, chroot), {})
            if spec.container_addresses:
                broker_id = BrokerConfig(spec.settings).integer("broker.id")
                addresses[broker_id] = spec.container_addresses
            running = None if store is None else self.use_store(name, store)
            network = LoopbackNetwork(self.hosts, running, self.container_clients, addresses)
            settings = {**spec.settings, **overrides}
            if store is not None:
                settings.pop("zookeeper.connect", None)
            broker = StackBroker(
                settings, network, chroot, disk, name=name or None, data_dir=self._directory_of(name)
            )
        broker.requests.on_evict = self.activity.add
        self._launcher.own(name, broker.requests.clear)  # This completes `activity`.
        self._launcher.own(name, lambda: self.race_hits.extend(broker.race_hits))
        self._launcher.own(name, broker.discard if self.data_dir is None else broker.stop)
        self.brokers[name] = broker
        self.addresses += [(name or "broker", str(listener)) for listener in broker.listeners]
        return broker

    def add_registry(self, spec: RegistrySpec, brokers: Sequence[StackBroker], is_alone: bool) -> list[str]:
        """Start a schema registry, and return its URLs.

        Raises:
            StartError: The registry cannot start, or did not become ready.
        """
        with errors_of_service(spec.name):
            registry = start_registry(spec, brokers, is_alone, self.activity)
        self._launcher.own(spec.name, registry.close)
        brokers[0].attach_registry(registry)
        self.registry_urls[spec.name] = registry.url
        self.addresses += [(spec.name or "schema registry", url) for url in registry.urls]
        return [*registry.urls]

    def add_relay(self, forward: Forward) -> None:
        """Open a further port of a service.

        Raises:
            StartError: The port cannot be bound.
        """
        relay = Relay(self._listen(forward.service, forward.port), forward.target)
        loop = LoopThread(relay.run, VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None))
        self._launcher.own(forward.service, partial(loop.stop, relay.scope.cancel))

    def _listen(self, service: str, port: int) -> ListeningSocket:
        try:
            socket = UnpatchedNetwork().listen(LOCALHOST, port)
        except OSError as error:
            raise StartError(
                f"{service}: ports: {explain_bind_error(error, port)}", ExitCode.UNAVAILABLE
            ) from error
        self._launcher.own(service, socket.close)
        self.addresses.append((service, f"{HOST}:{socket.port}"))
        return socket

    def forget_activity(self) -> None:
        """Discard the requests so far, so that `activity` does not count the setup commands as clients."""
        for broker in self.brokers.values():
            broker.requests.clear()
        self.activity.clear()

    def own(self, service: str, stop: Callable[[], object]) -> None:
        """Call `stop` when the service is removed."""
        self._launcher.own(service, stop)

    def remove(self, service: str) -> None:
        """Stop a service and discard its data. Raises whatever ended its broker earlier."""
        self.brokers.pop(service, None)
        self.registry_urls.pop(service, None)
        self.addresses[:] = [(name, address) for name, address in self.addresses if name != service]
        self._launcher.remove(service)

    def stop(self) -> None:
        """Stop everything and complete `activity`. Raises whatever ended a broker earlier."""
        self._launcher.stop()
