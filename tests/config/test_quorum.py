"""Settings of several KRaft nodes lead to one cluster, or say what is missing."""

from __future__ import annotations

import pytest

from pykbroker.config.kraft_quorum import QuorumPlace, place_of
from pykbroker.config.loading import load
from pykbroker.errors import ConfigError

VOTERS = "1@kafka-1:9093,0@kafka-0:9093,2@kafka-2:9093"


def place(
    node: int, roles: str = "broker,controller", voters: str = VOTERS, **more: str
) -> QuorumPlace | None:
    listeners = "CONTROLLER://:9193" if roles == "controller" else "PLAINTEXT://:9092,CONTROLLER://:9193"
    given = {
        "node.id": str(node),
        "process.roles": roles,
        "listeners": listeners if roles != "broker" else "PLAINTEXT://:9092",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": voters,
    } | more
    return place_of(load(sets=[f"{name}={value}" for name, value in given.items() if value]).config)


ALL = "kafka-0:9093,kafka-1:9093,kafka-2:9093"


def test_each_voter_has_a_seat_and_knows_all() -> None:
    for node in range(3):
        found = place(node)
        assert found is not None
        assert found.seat is not None
        assert found.seat.number == node + 1
        assert [each.host for each in found.seat.voters] == ["kafka-0", "kafka-1", "kafka-2"]
        assert (found.listen, found.settings["zookeeper.connect"]) == ("0.0.0.0:9193", ALL)
        assert found.settings["offsets.topic.replication.factor"] == "3"


@pytest.mark.parametrize(
    ("given", "timeout_ms"),
    [
        ({}, "6000"),
        ({"broker.session.timeout.ms": "1500"}, "750"),
        ({"zookeeper.session.timeout.ms": "7000"}, "7000"),
    ],
)
def test_a_session_ends_in_time_also_after_an_election(given: dict[str, str], timeout_ms: str) -> None:
    found = place(0, **given)
    assert found is not None
    assert found.settings["zookeeper.session.timeout.ms"] == timeout_ms


def test_a_broker_beside_controllers_joins_them() -> None:
    found = place(7, "broker")
    assert found is not None
    assert found.settings["zookeeper.connect"] == ALL
    assert found.is_broker
    assert found.seat is None


def test_controllers_alone() -> None:
    first, second = place(0, "controller"), place(2, "controller")
    assert first is not None
    assert second is not None
    for each in (first, second):
        assert (each.is_broker, each.listen) == (False, "0.0.0.0:9193")
        assert each.seat is not None


def test_a_controller_may_be_given_the_settings_of_the_brokers() -> None:
    """One environment for all services, as Kafka's own example of separate controllers has it."""
    shared = {"inter.broker.listener.name": "PLAINTEXT", "advertised.listeners": "PLAINTEXT://kafka-1:9092"}
    found = place(0, "controller", **shared)
    assert found is not None
    assert not found.is_broker


@pytest.mark.parametrize(("node", "listen"), [(0, "0.0.0.0:9193"), (1, "0.0.0.0:9193"), (7, None)])
def test_the_voters_tell_the_roles_that_an_image_keeps_for_itself(node: int, listen: str | None) -> None:
    found = place(node, roles="")
    assert found is not None
    assert (found.is_broker, found.listen) == (True, listen)
    assert found.settings["zookeeper.connect"] == ALL


def test_a_node_alone_needs_nobody() -> None:
    assert place(1, voters="1@localhost:9093") is None


def test_one_controller_serves_the_brokers_that_it_does_not_know() -> None:
    alone, joining = place(1, voters="1@kafka-1:9093"), place(2, "broker", voters="1@kafka-1:9093")
    assert alone is not None
    assert joining is not None
    assert (alone.listen, alone.seat) == ("0.0.0.0:9193", None)
    assert joining.settings["zookeeper.connect"] == "kafka-1:9093"


@pytest.mark.parametrize("roles", ["broker,controller", "controller"])
def test_controllers_that_are_named_by_address_alone(roles: str) -> None:
    """As Kafka 4 has it."""
    servers = {"controller.quorum.bootstrap.servers": "kafka-2:9093,kafka-1:9093"}
    first, second = (
        place(
            0,
            roles,
            "",
            **servers,
            **{"advertised.listeners": f"PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093"},
        )
        for host in ("kafka-1", "kafka-2")
    )
    broker = place(9, "broker", "", **servers)
    assert first is not None
    assert second is not None
    assert broker is not None
    assert first.seat is not None
    assert second.seat is not None
    assert (first.seat.number, second.seat.number) == (1, 2)
    for each in (first, second, broker):
        assert each.settings["zookeeper.connect"] == "kafka-1:9093,kafka-2:9093"


def test_one_controller_and_one_broker_of_this_machine() -> None:
    """The files that come with Kafka 4."""
    servers = {"controller.quorum.bootstrap.servers": "localhost:9093"}
    controller = place(
        1, "controller", "", **servers, **{"advertised.listeners": "CONTROLLER://localhost:9093"}
    )
    broker = place(2, "broker", "", **servers)
    assert controller is not None
    assert broker is not None
    assert (controller.listen, controller.is_broker) == ("0.0.0.0:9193", False)
    assert broker.settings["zookeeper.connect"] == "localhost:9093"


@pytest.mark.parametrize(
    ("node", "voters", "more"),
    [
        (9, VOTERS, {}),
        (0, "0@kafka-0:9093,2@kafka-1:9093,2@kafka-2:9093", {}),
        (0, "0@kafka-0:9093,1@kafka-1:9093,2@kafka-1:9093", {}),
        (0, "kafka-0:9093,kafka-1:9093", {}),
        (-1, VOTERS, {"process.roles": ""}),  # which of them it is
        (0, "", {"controller.quorum.bootstrap.servers": "kafka-0:9093,kafka-1:9093"}),
    ],
)
def test_what_does_not_say_who_is_who(node: int, voters: str, more: dict[str, str]) -> None:
    with pytest.raises(ConfigError, match=r"controller\.quorum"):
        place(node, voters=voters, **more)
