"""The role of a node in a cluster that is configured as for KRaft (`process.roles`, `controller.quorum.*`).

The voters store the cluster metadata together, as a ZooKeeper ensemble (zk/ensemble), and all nodes reach it through the
controller listeners. The voters are those of `controller.quorum.voters`, or else all addresses of
`controller.quorum.bootstrap.servers`. A single voter needs no ensemble, and serves its embedded store.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from pykbroker.base.text.addresses import bracket_host, parse_host_port
from pykbroker.base.text.words import parse_list
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.image_variables import LOOPBACK
from pykbroker.config.listeners import (
    ListenerAddress,
    controller_names,
    controller_protocol,
    get_controller_listeners,
    parse_listeners,
)
from pykbroker.errors import ConfigError

VOTERS = "controller.quorum.voters"
SERVERS = "controller.quorum.bootstrap.servers"
ZOOKEEPER_TLS = "zookeeper.ssl.client.enable"
INITIAL_CONTROLLERS_FILE = "pykbroker.initial-controllers"
"""The file in a log directory where `kafka-storage format` stores `--initial-controllers`."""
MAX_DEFAULT_REPLICAS = 3
ELECTION_MS = 3_000  # The time to replace a lost quorum leader, after which all session timeouts restart.

IsLocal = Callable[[str, str], bool | None]
"""Given a listener's bind address and a host name, return whether connections to that host reach the listener.

The result is None if the name does not resolve. The function raises ValueError if the name also stands for other machines.
"""


class Voter(NamedTuple):
    """A voter. Its `node.id` is None if the settings give only its address."""

    id: int | None
    host: str
    port: int

    def __str__(self) -> str:
        return f"{bracket_host(self.host)}:{self.port}"

    @property
    def address(self) -> str:
        """HOST:PORT in a spelling that can be compared between nodes."""
        return str(self._replace(host=_normalized(self.host)))


class QuorumPlan(NamedTuple):
    """What a node does for the metadata quorum.

    Attributes:
        voters: All voters, in an order that is the same on every node.
        server_id: This node's position among them, counted from 1, or None if it is not a voter.
        listeners: The controller listeners that this node opens.
        outgoing: The name and security protocol of the listener through which nodes connect to voters.
        is_broker: False for a controller-only node.
        settings: The broker settings that follow from the plan.
        may_skip_listeners: The node can do without its controller listeners, because it is the only voter and only nodes on
            the same machine could use them.
        read_voters: Returns the voters that the settings have now, if the settings can change while the node runs.
    """

    voters: tuple[Voter, ...]
    server_id: int | None
    listeners: tuple[ListenerAddress, ...]
    outgoing: tuple[str, str]
    is_broker: bool
    settings: dict[str, str]
    may_skip_listeners: bool = False
    read_voters: Callable[[], Awaitable[tuple[Voter, ...]]] | None = None

    @property
    def is_ensemble_member(self) -> bool:
        return self.server_id is not None and len(self.voters) > 1


def plan_quorum_role(
    config: BrokerConfig, in_a_container: bool = False, is_local: IsLocal = lambda bound, host: None
) -> QuorumPlan | None:
    """Return the node's plan, or None if it has no part in a quorum. Raise ConfigError if the settings contradict."""
    if config.text("zookeeper.connect"):
        return None
    roles = config.listing("process.roles")
    listeners = get_controller_listeners(config)
    if config.listing(VOTERS):
        voters, own = _static_voters(config, roles)
    else:
        voters, own = _bootstrap_voters(config, roles, listeners, is_local)
    if not voters:
        return None
    # Some images set process.roles in a file of their own, so it can be missing from the variables.
    if own is not None and roles and "controller" not in roles:
        own = None
    is_broker = not roles or "broker" in roles
    outgoing = _outgoing_listener(config, listeners)
    if own is None:
        return QuorumPlan(voters, None, (), outgoing, is_broker, _client_settings(config, voters, outgoing))
    is_local_only = len(voters) == 1 and is_broker and own.host in LOOPBACK and not in_a_container
    if is_local_only:
        if not listeners:
            return None
        listeners = tuple(
            each._replace(host=own.host) if _is_wildcard(each.host) else each for each in listeners
        )
    listeners = listeners or (ListenerAddress(outgoing[0], "", own.port, outgoing[1]),)
    settings = _client_settings(config, voters, outgoing) if len(voters) > 1 else {}
    if is_broker and len(voters) > 1:
        for name in ("offsets.topic.replication.factor", "transaction.state.log.replication.factor"):
            if not config.is_set(name):
                settings[name] = str(min(MAX_DEFAULT_REPLICAS, len(voters)))
    return QuorumPlan(voters, voters.index(own) + 1, listeners, outgoing, is_broker, settings, is_local_only)


def parse_voters(setting: str, text: str) -> tuple[Voter, ...]:
    """Parse a list of ID@HOST:PORT, each with an optional :DIRECTORY_ID, and sort it by ID. Raise ConfigError."""
    voters = []
    for entry in parse_list(text):
        node_id, at, address = entry.partition("@")
        if address.rpartition("]")[2].count(":") == 2:
            address = address.rpartition(":")[0]
        try:
            if not at or not node_id.isdecimal():
                raise ValueError
            voters.append(Voter(int(node_id), *parse_host_port(address)))
        except ValueError:
            raise ConfigError(
                setting, text, f"{entry!r} is not ID@HOST:PORT, such as 0@kafka-0:9093"
            ) from None
    for what, values in (
        ("ID", [each.id for each in voters]),
        ("address", [_sort_key(each) for each in voters]),
    ):
        if len({*values}) < len(voters):
            raise ConfigError(setting, text, f"two voters have the same {what}")
    return tuple(sorted(voters))


def _static_voters(config: BrokerConfig, roles: Sequence[str]) -> tuple[tuple[Voter, ...], Voter | None]:
    """Return the voters of controller.quorum.voters, and this node among them."""
    text = config.value(VOTERS) or ""
    voters = parse_voters(VOTERS, text)
    if not roles and not config.is_set("broker.id"):
        if len(voters) > 1:
            raise ConfigError(VOTERS, text, "this node does not know which voter it is; set node.id")
        return (), None
    node_id = config.integer("broker.id")
    own = next((each for each in voters if each.id == node_id), None)
    if own is None and "controller" in roles:
        known = ", ".join(str(each.id) for each in voters)
        raise ConfigError(VOTERS, text, f"this controller has node.id={node_id}, but the voters are {known}")
    return voters, own


def _bootstrap_voters(
    config: BrokerConfig, roles: Sequence[str], listeners: Sequence[ListenerAddress], is_local: IsLocal
) -> tuple[tuple[Voter, ...], Voter | None]:
    """Return the voters of controller.quorum.bootstrap.servers, and this node among them."""
    text = config.value(SERVERS) or ""
    try:
        # Kafka allows a listener name before each address.
        found = [
            Voter(None, *parse_host_port(each.rpartition("://")[2])) for each in parse_list(text, ",; \t")
        ]
        voters = tuple(sorted({_sort_key(each): each for each in found}.values(), key=_sort_key))
        own = [] if roles == ["broker"] else _find_own(config, voters, listeners, is_local)
    except ValueError as error:
        raise ConfigError(SERVERS, text, str(error)) from None
    if len(own) > 1:
        fix = "list each controller once, and set its address in advertised.listeners, such as CONTROLLER://kafka-0:9093"
        raise ConfigError(SERVERS, text, f"{own[0]} and {own[1]} both seem to be this node; {fix}")
    return voters, next(iter(own), None)


def _find_own(
    config: BrokerConfig, voters: Sequence[Voter], listeners: Sequence[ListenerAddress], is_local: IsLocal
) -> list[Voter]:
    """Return the voters whose addresses lead to this node: by name if possible, and otherwise by resolving them."""
    advertised = config.value("advertised.listeners")
    published = parse_listeners("advertised.listeners", advertised) if advertised else ()
    own = [*(each for each in published if each.name in controller_names(config)), *listeners]
    exact = [voter for voter in voters if _sort_key(voter) in map(_sort_key, own)]
    if exact:
        return exact
    candidates = [voter for voter in voters if not own or voter.port in (each.port for each in own)]
    own_hosts = {_normalized(each.host) for each in published} - {_normalized(LOOPBACK[0])}
    by_name = [voter for voter in candidates if _normalized(voter.host) in own_hosts]
    bound = listeners[0].host if listeners else ""
    return by_name or [voter for voter in candidates if is_local(bound, voter.host)]


def _normalized(host: str) -> str:
    host = host.lower().removesuffix(".")
    return "127.0.0.1" if host in LOOPBACK else host


def _sort_key(address: Voter | ListenerAddress) -> tuple[str, int]:
    return _normalized(address.host), address.port


def _is_wildcard(host: str) -> bool:
    return host in ("", "0.0.0.0", "::")


def _outgoing_listener(config: BrokerConfig, listeners: Sequence[ListenerAddress]) -> tuple[str, str]:
    """Return the name and protocol of the first of controller.listener.names, which Kafka uses to reach voters."""
    name = (config.listing("controller.listener.names") or ["CONTROLLER"])[0].upper()
    if listeners and name not in (each.name for each in listeners):
        name = listeners[0].name
    return name, controller_protocol(config, name)


def _client_settings(
    config: BrokerConfig, voters: Sequence[Voter], outgoing: tuple[str, str]
) -> dict[str, str]:
    """Return the settings with which a broker keeps its metadata on the voters.

    The controller listener secures that connection, so the ZooKeeper client must not add TLS of its own.
    """
    settings = {"zookeeper.connect": ",".join(map(str, voters))}
    if config.boolean(ZOOKEEPER_TLS):
        listener, protocol = outgoing
        if not protocol.endswith("SSL"):
            fix = (
                f"the controller listener's protocol decides how nodes reach the quorum, and {listener} is {protocol};"
                f" remove this setting, or map {listener} to SSL or SASL_SSL in listener.security.protocol.map"
            )
            raise ConfigError(ZOOKEEPER_TLS, "true", fix)
        settings[ZOOKEEPER_TLS] = "false"
    timeout_ms = config.integer("zookeeper.session.timeout.ms")
    if not config.is_set("zookeeper.session.timeout.ms"):
        limit_ms = config.integer("broker.session.timeout.ms")
        timeout_ms = max(limit_ms - ELECTION_MS, limit_ms // 2)
    return settings | {"zookeeper.session.timeout.ms": str(timeout_ms)}
