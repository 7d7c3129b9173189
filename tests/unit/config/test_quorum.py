"""KRaft settings for several nodes lead to one cluster, or to an error that says what is missing."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.assembly.quorum_plan import plan_metadata_ports
from pykbroker.base.machine import network
from pykbroker.config.kraft_quorum import INITIAL_CONTROLLERS_FILE, SERVERS, QuorumPlan, plan_quorum_role
from pykbroker.config.loading import LoadedSettings, load
from pykbroker.config.metadata_exposure import exposure_warnings
from pykbroker.errors import ConfigError, ExitCode, StartError

VOTERS = "1@kafka-1:9093,0@kafka-0:9093,2@kafka-2:9093"
ALL = "kafka-0:9093,kafka-1:9093,kafka-2:9093"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def settings(
    node: int, roles: str = "broker,controller", voters: str = VOTERS, **more: str
) -> LoadedSettings:
    listeners = "CONTROLLER://:9193" if roles == "controller" else "PLAINTEXT://:9092,CONTROLLER://:9193"
    given = {
        "node.id": str(node),
        "process.roles": roles,
        "listeners": listeners if roles != "broker" else "PLAINTEXT://:9092",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": voters,
    } | more
    return load(sets=[f"{name}={value}" for name, value in given.items() if value])


def plan(
    node: int, roles: str = "broker,controller", voters: str = VOTERS, own_host: str = "", **more: str
) -> QuorumPlan:
    """Plan the quorum on a machine to which only the name `own_host` resolves."""
    found = plan_quorum_role(
        settings(node, roles, voters, **more).config, False, lambda bound, host: host == own_host
    )
    assert found is not None
    return found


def listeners(found: QuorumPlan) -> list[str]:
    return [f"{each} {each.protocol}" for each in found.listeners]


@pytest.mark.parametrize("voters", [VOTERS, VOTERS.replace(":9093", ":9093:JEXY6aqzQY-32P5TStzaFg")])
@pytest.mark.parametrize("node", range(3))
def test_each_voter_knows_its_position_among_all(node: int, voters: str) -> None:
    found = plan(node, voters=voters)
    assert (found.server_id, found.is_ensemble_member) == (node + 1, True)
    assert [each.id for each in found.voters] == [0, 1, 2]
    assert (listeners(found), found.settings["zookeeper.connect"]) == (["CONTROLLER://:9193 PLAINTEXT"], ALL)
    assert found.settings["offsets.topic.replication.factor"] == "3"


@pytest.mark.parametrize(
    ("given", "timeout_ms"),
    [
        ({}, "6000"),
        ({"broker.session.timeout.ms": "1500"}, "750"),
        ({"zookeeper.session.timeout.ms": "7000"}, "7000"),
    ],
)
def test_session_timeout_leaves_time_for_an_election(given: dict[str, str], timeout_ms: str) -> None:
    assert plan(0, **given).settings["zookeeper.session.timeout.ms"] == timeout_ms


def test_broker_only_node_connects_to_the_voters() -> None:
    found = plan(7, "broker", **{"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL"})
    assert (found.settings["zookeeper.connect"], found.outgoing) == (ALL, ("CONTROLLER", "SASL_SSL"))
    assert (found.is_broker, found.server_id, found.listeners) == (True, None, ())


def test_controller_only_node_may_have_the_settings_of_the_brokers() -> None:
    """Kafka's own example of separate controllers uses one environment for all services."""
    shared = {"inter.broker.listener.name": "PLAINTEXT", "advertised.listeners": "PLAINTEXT://kafka-1:9092"}
    found = plan(2, "controller", **shared)
    assert (found.is_broker, found.server_id) == (False, 3)


@pytest.mark.parametrize(("node", "server_id"), [(0, 1), (1, 2), (7, None)])
def test_roles_follow_from_the_voters_if_they_are_not_set(node: int, server_id: int | None) -> None:
    found = plan(node, roles="")
    assert (found.is_broker, found.server_id, found.settings["zookeeper.connect"]) == (True, server_id, ALL)


def test_all_controller_listeners_are_opened_and_the_first_is_used_for_peers() -> None:
    more = {
        "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093,SECURE://:9094",
        "controller.listener.names": "SECURE,CONTROLLER",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURE:SSL",
    }
    found = plan(0, **more)
    assert listeners(found) == ["CONTROLLER://:9093 PLAINTEXT", "SECURE://:9094 SSL"]
    assert found.outgoing == ("SECURE", "SSL")


def test_only_voter_at_a_loopback_address_listens_on_loopback() -> None:
    found = plan(1, voters="1@localhost:9093")
    assert (listeners(found), found.may_skip_listeners) == (["CONTROLLER://localhost:9193 PLAINTEXT"], True)
    assert found.settings == {}
    assert (
        plan_quorum_role(settings(1, voters="1@localhost:9093", listeners="PLAINTEXT://:9092").config) is None
    )


def test_only_voter_serves_its_embedded_store() -> None:
    voter, broker = plan(1, voters="1@kafka-1:9093"), plan(2, "broker", voters="1@kafka-1:9093")
    assert (listeners(voter), voter.is_ensemble_member) == (["CONTROLLER://:9193 PLAINTEXT"], False)
    assert "zookeeper.connect" not in voter.settings
    assert broker.settings["zookeeper.connect"] == "kafka-1:9093"


@pytest.mark.parametrize("roles", ["broker,controller", "controller", ""])
@pytest.mark.parametrize(
    ("own_host", "more"),
    [
        ("", {"advertised.listeners": "PLAINTEXT://public:9092,CONTROLLER://kafka-1:9093"}),
        ("", {"advertised.listeners": "PLAINTEXT://public:9092,CONTROLLER://KAFKA-1.:9093"}),
        ("", {"advertised.listeners": "PLAINTEXT://kafka-1:9092"}),
        ("", {"listeners": "PLAINTEXT://:9092,CONTROLLER://kafka-1:9093"}),
        ("kafka-1", {}),
        ("kafka-1", {"advertised.listeners": "PLAINTEXT://localhost:9092,CONTROLLER://10.0.0.7:9093"}),
    ],
)
def test_controller_finds_itself_among_the_bootstrap_servers(
    roles: str, own_host: str, more: dict[str, str]
) -> None:
    given = {
        SERVERS: "kafka-2:9093,CONTROLLER://kafka-1:9093,kafka-0:9093",
        "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    }
    found = plan(5, roles, "", own_host, **given | more)
    assert (found.server_id, found.settings["zookeeper.connect"]) == (2, ALL)


def test_spellings_of_loopback_give_the_same_order() -> None:
    for servers in (
        "localhost:9193,127.0.0.1:9293",
        "127.0.0.1:9193,localhost:9293",
        "[::1]:9193,localhost:9293",
    ):
        assert (
            plan(
                5,
                voters="",
                **{SERVERS: servers, "listeners": "PLAINTEXT://:9092,CONTROLLER://localhost:9193"},
            ).server_id
            == 1
        )


@pytest.mark.parametrize("servers", ["kafka-1:9193", "localhost:9093"])
def test_controller_that_is_not_a_bootstrap_server_joins_and_never_runs_alone(servers: str) -> None:
    found = plan(2, voters="", own_host="localhost", **{SERVERS: servers})
    assert (found.server_id, found.listeners, found.settings["zookeeper.connect"]) == (None, (), servers)


def test_initial_controllers_of_a_formatted_directory_are_the_voters(tmp_path: Path) -> None:
    (tmp_path / INITIAL_CONTROLLERS_FILE).write_text(VOTERS.replace(":9093", ":9093:JEXY6aqzQY-32P5TStzaFg"))
    loaded = settings(1, voters="", **{SERVERS: "127.0.0.1:9193", "log.dirs": str(tmp_path)})
    found, _ = plan_metadata_ports(loaded.config, loaded.paths, None)
    assert (found.server_id, found.settings["zookeeper.connect"]) == (2, ALL)


@pytest.mark.parametrize(
    ("bound", "addresses", "expected"),
    [
        ("", ["127.0.0.1"], True),
        ("", ["127.0.0.1", "2001:db8::1"], True),
        ("", ["192.0.2.1"], False),
        ("127.0.0.2", ["127.0.0.1"], False),
        ("", [], None),
    ],
)
def test_host_names_are_compared_by_address(
    monkeypatch: pytest.MonkeyPatch, bound: str, addresses: list[str], expected: bool | None
) -> None:
    monkeypatch.setattr(network, "_addresses_of", lambda host: set(addresses) if host == "name" else {host})
    monkeypatch.setattr(network, "_is_own_address", lambda address: address.startswith("127."))
    assert network.reaches_listener(bound, "name") is expected


def test_name_that_resolves_to_several_machines_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    """A Kubernetes headless service would otherwise make each pod a separate cluster."""
    monkeypatch.setattr(network, "_addresses_of", lambda host: {"127.0.0.1", "192.0.2.1"})
    monkeypatch.setattr(network, "_is_own_address", lambda address: address.startswith("127."))
    with pytest.raises(ConfigError, match="resolves to this machine and to others"):
        plan_quorum_role(
            settings(1, voters="", **{SERVERS: "kafka:9193"}).config, True, network.reaches_listener
        )


@pytest.mark.parametrize(
    ("node", "voters", "more"),
    [
        (9, VOTERS, {}),
        (0, "0@kafka-0:9093,2@kafka-1:9093,2@kafka-2:9093", {}),
        (0, "0@kafka-0:9093,1@kafka-1:9093,2@KAFKA-1:9093", {}),
        (0, "kafka-0:9093,kafka-1:9093", {}),
        (-1, VOTERS, {"process.roles": ""}),
        (0, "", {SERVERS: "kafka-0"}),
    ],
)
def test_contradictory_settings_are_rejected(node: int, voters: str, more: dict[str, str]) -> None:
    with pytest.raises(ConfigError, match=r"controller\.quorum"):
        plan(node, voters=voters, **more)


SSL_CONTROLLER = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"}


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({}, None),
        (AUTHORIZER | {"super.users": "User:ANONYMOUS"}, "is PLAINTEXT"),
        (AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}, "is PLAINTEXT"),
        ({"listener.security.protocol.map": "PLAINTEXT:SSL"}, "is PLAINTEXT"),
        ({"sasl.mechanism.controller.protocol": "PLAIN"}, "is PLAINTEXT"),
        ({"listener.name.controller.ssl.client.auth": "required"}, "is PLAINTEXT"),
        (SSL_CONTROLLER, "does not require a client certificate"),
        (
            SSL_CONTROLLER | AUTHORIZER | {"super.users": "User:ANONYMOUS"},
            "does not require a client certificate",
        ),
        (SSL_CONTROLLER | AUTHORIZER, None),
        (SSL_CONTROLLER | {"ssl.client.auth": "required"}, None),
    ],
)
def test_one_warning_says_that_a_controller_listener_exposes_a_secured_cluster(
    more: dict[str, str], expected: str | None
) -> None:
    warnings = list(exposure_warnings(settings(0, **more).config, plan(0, **more).listeners, None))
    assert [str(expected) in each and "SCRAM credentials and ACLs" in each for each in warnings] == [
        True
    ] * bool(expected)


def test_zookeeper_listen_in_a_secured_broker_gets_a_warning() -> None:
    assert not list(exposure_warnings(load().config, (), "127.0.0.1:2181"))
    (warning,) = exposure_warnings(settings(0, **AUTHORIZER).config, (), "127.0.0.1:2181")
    assert warning.startswith("--zookeeper-listen 127.0.0.1:2181 has no authentication")


SECOND_LISTENER = {
    "listeners": "PLAINTEXT://:9092,SECURE://:9094,CONTROLLER://:9093",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURE:SSL,CONTROLLER:PLAINTEXT",
    "controller.listener.names": "SECURE,CONTROLLER",
}
STANDALONE = {"listeners": "PLAINTEXT://:9092", "roles": "", "voters": ""}


@pytest.mark.parametrize(
    ("more", "zookeeper_listen"),
    [
        ({}, None),
        ({"roles": "controller"}, None),
        ({"voters": "0@localhost:9193"}, None),
        ({"listeners": "PLAINTEXT://:9092"}, None),
        (SECOND_LISTENER, None),
        (STANDALONE, "127.0.0.1:2181"),
    ],
    ids=["voter", "controller", "only voter", "implied listener", "second listener", "zookeeper-listen"],
)
def test_open_metadata_port_needs_an_authorizer_that_allows_anonymous_clients(more, zookeeper_listen) -> None:
    def start(authorizer: dict[str, str]) -> None:
        loaded = settings(0, **more, **AUTHORIZER, **authorizer)
        plan_metadata_ports(loaded.config, loaded.paths, zookeeper_listen)

    with pytest.raises(StartError, match=r"would bypass the authorizer.*User:ANONYMOUS") as raised:
        start({"super.users": "User:admin"})
    assert raised.value.exit_code == ExitCode.CONFIG
    start({"super.users": "User:admin;User:ANONYMOUS"})
    start({"allow.everyone.if.no.acl.found": "true"})


@pytest.mark.parametrize(
    ("node", "more"),
    [
        (0, SSL_CONTROLLER),
        (7, SSL_CONTROLLER | {"roles": "broker"}),
        (7, {"roles": "broker", "super.users": "User:ANONYMOUS"}),
    ],
)
def test_node_with_an_authorizer_that_no_metadata_port_bypasses_starts(node, more) -> None:
    loaded = settings(node, **AUTHORIZER | more)
    found, _ = plan_metadata_ports(loaded.config, loaded.paths, None)
    assert found is not None


def test_broker_refuses_controllers_whose_listener_bypasses_its_authorizer() -> None:
    loaded = settings(7, roles="broker", **AUTHORIZER)
    with pytest.raises(
        StartError, match="CONTROLLER is PLAINTEXT, so it would bypass this broker's authorizer"
    ):
        plan_metadata_ports(loaded.config, loaded.paths, None)


def test_ssl_client_auth_for_the_controller_listener_is_not_reported_as_unused() -> None:
    assert not settings(0, **SSL_CONTROLLER, **{"ssl.client.auth": "required"}).notes.warnings


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SASL_PLAINTEXT"])
@pytest.mark.parametrize(("node", "roles"), [(0, "broker,controller"), (0, "controller"), (7, "broker")])
def test_zookeeper_tls_is_rejected_if_the_controller_listener_has_no_tls(
    node: int, roles: str, protocol: str
) -> None:
    more = {"zookeeper.ssl.client.enable": "true", "listener.security.protocol.map": f"CONTROLLER:{protocol}"}
    with pytest.raises(
        ConfigError, match=f"controller listener's protocol decides .* CONTROLLER is {protocol};"
    ):
        plan(node, roles, **more)
