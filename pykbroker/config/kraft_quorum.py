"""Several nodes of KRaft (process.roles, controller.quorum.voters) as one cluster.

Brokers that belong together share their znodes. The nodes that name each other as voters keep them together, as an ensemble
(zk/ensemble), and everybody finds them where the controllers listen. All come to the same answer, since all have the same
list. One controller alone does not know of the brokers beside it, and serves its own znodes at that place.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.image_variables import LOOPBACK
from pykbroker.config.listeners import parse_listeners
from pykbroker.config.loading import controller_names
from pykbroker.errors import ConfigError
from pykbroker.text.addresses import address_of, addresses_of, bracketed

VOTERS = "controller.quorum.voters"
SERVERS = "controller.quorum.bootstrap.servers"
MOST_REPLICAS = 3
ELECTION_MS = 3_000  # after which a new leader of the ensemble counts the time of all sessions anew


class Voter(NamedTuple):
    id: int
    host: str
    port: int


class Seat(NamedTuple):
    """A voter among several, as a member of their ensemble. number: of this one, from 1 on, in the order of the ids."""

    number: int
    voters: Sequence[Voter]


class QuorumPlace(NamedTuple):
    """Where the znodes of a node are. settings: what follows from it. listen: HOST:PORT where it serves them to others.
    is_broker: False for a controller alone. seat: None where a node keeps them alone, or not at all.
    """

    settings: dict[str, str]
    listen: str | None = None
    is_broker: bool = True
    seat: Seat | None = None


def place_of(config: BrokerConfig, in_a_container: bool = False) -> QuorumPlace | None:
    """None: the settings name no other node. Raises: ConfigError."""
    if config.text("zookeeper.connect"):
        return None
    roles = config.listing("process.roles")
    voters, mine = _quorum_of(config, roles)
    if not voters:
        return None
    roles = roles or (["broker", "controller"] if mine in [each.id for each in voters] else ["broker"])
    voters = sorted(voters)
    if "controller" not in roles:
        return QuorumPlace(_joining(config, voters))
    number = next((number for number, each in enumerate(voters, 1) if each.id == mine), None)
    is_alone = number is not None and len(voters) == 1
    settings = {} if is_alone else _joining(config, voters)
    listen = None if number is None else _own_address(config, voters[number - 1])
    seat = None if number is None or is_alone else Seat(number, voters)
    if "broker" not in roles:
        return QuorumPlace(settings, listen, is_broker=False, seat=seat)
    if is_alone and voters[0].host in LOOPBACK and not in_a_container:
        return None  # brokers elsewhere could not come to it
    replicas = str(min(MOST_REPLICAS, len(voters)))
    for name in ("offsets.topic.replication.factor", "transaction.state.log.replication.factor"):
        if not config.is_set(name):
            settings[name] = replicas
    return QuorumPlace(settings, listen, seat=seat)


def _quorum_of(config: BrokerConfig, roles: Sequence[str]) -> tuple[list[Voter], int]:
    """The controllers, and which of them this node is (another number: none). Raises: ConfigError.

    Some images have process.roles in a file of their own, beside the variables: then there may be none here.
    """
    voters = _voters_of(config)
    if not voters:
        return _quorum_by_addresses(config, roles)
    mine = config.integer("broker.id")
    if not roles and not config.is_set("broker.id"):
        if len(voters) > 1:
            raise ConfigError(VOTERS, config.value(VOTERS), "which of them is this one? give node.id")
        return [], mine
    if "controller" in roles and mine not in [each.id for each in voters]:
        known = ", ".join(str(each.id) for each in voters)
        raise ConfigError(VOTERS, config.value(VOTERS), f"node.id is {mine}, and the voters are {known}")
    return voters, mine


def _voters_of(config: BrokerConfig) -> list[Voter]:
    """Raises: ConfigError."""
    found = []
    for each in config.listing("controller.quorum.voters"):
        number, at, place = each.partition("@")
        try:
            if not at or not number.isdecimal():
                raise ValueError
            found.append(Voter(int(number), *address_of(place)))
        except ValueError:
            fix = f"{each!r} is not ID@HOST:PORT, such as 0@kafka-0:9093"
            raise ConfigError(VOTERS, config.value(VOTERS), fix) from None
    for kind, all_of_them in ("id", [each.id for each in found]), ("address", [each[1:] for each in found]):
        if len({*all_of_them}) < len(found):
            raise ConfigError(VOTERS, config.value(VOTERS), f"two voters have the same {kind}")
    return found


def _quorum_by_addresses(config: BrokerConfig, roles: Sequence[str]) -> tuple[list[Voter], int]:
    """As Kafka 4 has it: addresses without numbers. A controller finds itself by the address that it tells the others.

    Raises: ConfigError.
    """
    given = config.value(SERVERS)
    try:
        addresses = addresses_of(given) if given else []
    except ValueError as error:
        raise ConfigError(SERVERS, given, str(error)) from None
    voters = [Voter(number, *address) for number, address in enumerate(sorted(addresses))]
    if "controller" not in roles:
        return voters if roles else [], -1
    names = controller_names(config)
    told = config.value("advertised.listeners")
    own = [(each.host, each.port) for each in parse_listeners("", told) if each.name in names] if told else []
    if not own and len(voters) > 1:
        fix = "which of them is this one? give its address in advertised.listeners, as in CONTROLLER://kafka-0:9093"
        raise ConfigError(SERVERS, config.value(SERVERS), fix)
    return voters, next((each.id for each in voters if not own or (each.host, each.port) in own), -1)


def _joining(config: BrokerConfig, voters: Sequence[Voter]) -> dict[str, str]:
    timeout_ms = config.integer("zookeeper.session.timeout.ms")
    if not config.is_set("zookeeper.session.timeout.ms"):
        longest_ms = config.integer("broker.session.timeout.ms")
        timeout_ms = max(longest_ms - ELECTION_MS, longest_ms // 2)
    return {
        "zookeeper.connect": ",".join(f"{bracketed(each.host)}:{each.port}" for each in voters),
        "zookeeper.session.timeout.ms": str(timeout_ms),
    }


def _own_address(config: BrokerConfig, me: Voter) -> str:
    """Where the controller would listen."""
    names = controller_names(config)
    for each in parse_listeners("listeners", config.value("listeners") or ""):
        if each.name in names:
            return f"{bracketed(each.host or '0.0.0.0')}:{each.port}"
    return f"0.0.0.0:{me.port}"
