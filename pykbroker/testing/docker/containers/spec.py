"""The description of a stack, and how the command-line options of `pykbroker run` become one."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.base.text.addresses import MAX_PORT
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listeners import ListenerAddress, advertised_listeners, broker_listeners
from pykbroker.errors import ConfigError, StartError
from pykbroker.tools.registry.settings import CommandLine, RegistrySettings, read_settings

HOST = "127.0.0.1"
"""Where all servers of a stack listen."""
DOCKER_HOSTS = frozenset(("host.docker.internal", "host.testcontainers.internal"))
"""The names of this machine in a container."""
MAX_REPLICAS = 3
INTERNAL_REPLICATION = "offsets.topic.replication.factor", "transaction.state.log.replication.factor"


class ScramCredential(NamedTuple):
    user: str
    mechanism: str
    password: str


@dataclass
class BrokerSpec:
    """One broker.

    Attributes:
        name: The compose service, or "broker-N". It is empty for a broker that is alone.
        settings: Its settings. Clients are given the first of its listeners.
        is_published: Whether that listener is meant for clients on this machine.
        scram: Credentials to create as soon as it runs.
        container_addresses: By listener name, the host and port that it advertises to real containers.
    """

    name: str
    settings: dict[str, str]
    is_published: bool = True
    scram: Sequence[ScramCredential] = ()
    container_addresses: Mapping[str, tuple[str, int]] = field(default_factory=dict)


@dataclass
class StoreSpec:
    """An in-memory metadata store.

    Attributes:
        ports: For each ZooKeeper service, the ports at which ZooKeeper clients reach the store.
        four_letter_words: The commands that these ports allow; None allows all.
    """

    ports: dict[str, list[int]] = field(default_factory=dict)
    four_letter_words: frozenset[str] | None = None


@dataclass
class RegistrySpec:
    """One schema registry.

    Attributes:
        name: The compose service; empty for `--schema-registry`.
        listener: The name of the brokers' listener that it connects to.
        settings: Its settings, with listeners on loopback. The brokers' address in them is replaced.
        starts_on_first_use: It creates its topic at its first request, as Redpanda's does.
        accepts_scram_users: It requires the name and password of one of the brokers' SCRAM users, as Redpanda's can.
    """

    name: str
    listener: str
    settings: RegistrySettings
    starts_on_first_use: bool = False
    accepts_scram_users: bool = False


@dataclass
class ClusterSpec:
    """Brokers that share their metadata. Without a `store` there is one broker, or the settings name a ZooKeeper."""

    brokers: list[BrokerSpec]
    store: StoreSpec | None = None
    chroot: str = ""
    registries: list[RegistrySpec] = field(default_factory=list)

    def add_registry(self, port: int) -> None:
        """Add the registry of `--schema-registry`.

        Raises:
            ConfigError: The registry cannot use any of the broker's listeners.
        """
        settings = self.brokers[0].settings
        for listener in broker_listeners(BrokerConfig(settings)):
            if listener.protocol == "PLAINTEXT":
                self.registries.append(
                    RegistrySpec("", listener.name, read_settings({}, CommandLine(port=port)))
                )
                return
        fix = "--schema-registry needs a PLAINTEXT listener; add one, or start `pykbroker registry` with credentials"
        raise ConfigError("listeners", settings["listeners"], fix)


class Forward(NamedTuple):
    """A second host port of a container port: connections to `port` are relayed to `target`."""

    service: str
    port: int
    target: int


@dataclass
class StackSpec:
    """Everything to start.

    Attributes:
        clusters: The first one is the one whose address is exported.
        stores: All stores, including those that no cluster uses.
        hosts: The names that resolve to loopback. The brokers can connect to no other host. None lifts this restriction.
    """

    clusters: list[ClusterSpec]
    stores: list[StoreSpec] = field(default_factory=list)
    forwards: list[Forward] = field(default_factory=list)
    hosts: Collection[str] | None = None


@contextmanager
def errors_of_service(name: str) -> Iterator[None]:
    """Prefix the message of a StartError with the name of the service that it concerns."""
    try:
        yield
    except StartError as error:
        if name:
            error.args = (f"{name}: {error}",)
        raise


def loopback_settings(
    listeners: Sequence[ListenerAddress],
    advertised_hosts: Mapping[str, str],
    proxy_ports: Mapping[str, int] = {},
) -> dict[str, str]:
    """Return the settings that bind `listeners` to loopback and advertise the ports that they get.

    advertised_hosts: by listener name; the default is 127.0.0.1.
    proxy_ports: by listener name, the port to advertise instead.
    """
    advertised = (
        each._replace(host=advertised_hosts.get(each.name, HOST), port=proxy_ports.get(each.name, 0))
        for each in listeners
    )
    return {
        "listeners": ",".join(str(each._replace(host=HOST)) for each in listeners),
        "advertised.listeners": ",".join(map(str, advertised)),
    }


def spec_of_options(settings: Mapping[str, str], count: int, port: int | None) -> StackSpec:
    """Describe a cluster of `count` brokers with the same settings.

    Args:
        port: The port of the first broker's first listener; the other brokers take the following ports. With None,
            the first broker uses the ports in `listeners`, if that is set, and all other ports are free ones.

    Raises:
        ConfigError: A setting is invalid, or the ports would be out of range.
    """
    config = BrokerConfig(settings)
    listeners = (
        broker_listeners(config) if config.is_set("listeners") else [ListenerAddress("PLAINTEXT", HOST, 0)]
    )
    if port and port + count - 1 > MAX_PORT:
        raise ConfigError("--port", port, f"{count} brokers would need ports above {MAX_PORT}")
    # A certificate for tests is usually issued for "localhost".
    hosts = {each.name: "localhost" for each in listeners if each.protocol.endswith("SSL")}
    hosts |= {
        each.name: each.host
        for each in advertised_listeners(config) or ()
        if each.host in (HOST, "localhost")
    }
    defaults = {}
    if count > 1:
        defaults = dict.fromkeys(
            ("default.replication.factor", *INTERNAL_REPLICATION), str(min(count, MAX_REPLICAS))
        )
    brokers = []
    for index in range(count):
        own = [each if index == 0 else each._replace(port=0) for each in listeners]
        if port is not None:
            own[0] = own[0]._replace(port=port and port + index)
        ids = dict.fromkeys(("broker.id", "node.id"), str(config.integer("broker.id") + index))
        name = f"broker-{ids['broker.id']}" if count > 1 else ""
        brokers.append(BrokerSpec(name, {**defaults, **settings, **ids, **loopback_settings(own, hosts)}))
    if count == 1 or config.text("zookeeper.connect"):
        return StackSpec([ClusterSpec(brokers)])
    store = StoreSpec()
    return StackSpec([ClusterSpec(brokers, store)], [store])
