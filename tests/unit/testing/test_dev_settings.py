"""`pykbroker dev` with the variables of a compose file."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from pykbroker.cli.testing.dev import open_console
from pykbroker.config.image_variables import ENTRY_POINT
from pykbroker.errors import ConfigError
from pykbroker.testing import Broker
from pykbroker.testing.control_port.dev import DevPlan, interactive_defaults, settings_of

SEVERAL = {
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9093,2@kafka-2:9093",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
}


@pytest.mark.parametrize("node", ["1", "2"])
def test_multi_node_quorum_is_rejected(monkeypatch: pytest.MonkeyPatch, node: str) -> None:
    for name, value in (SEVERAL | {"KAFKA_NODE_ID": node}).items():
        monkeypatch.setenv(name, value)
    with pytest.raises(ConfigError, match="`pykbroker serve` makes one cluster"):
        settings_of(DevPlan(0, None))


def test_single_voter_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in (
        SEVERAL | {"KAFKA_NODE_ID": "1", "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9093"}
    ).items():
        monkeypatch.setenv(name, value)
    assert settings_of(DevPlan(0, None))["broker.id"] == "1"


def test_authorizer_settings_are_kept() -> None:
    """They are not in the table of broker settings."""
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    sets = [f"authorizer.class.name={authorizer}", "super.users=User:ANONYMOUS"]
    assert settings_of(DevPlan(0, None, sets))["super.users"] == "User:ANONYMOUS"


def test_port_option_keeps_the_security_of_the_listeners(tmp_path: Path) -> None:
    (tmp_path / "server.properties").write_text("listeners=SASL_PLAINTEXT://:9093,PLAINTEXT://localhost:9094")
    (tmp_path / "kafka.env").write_text("KAFKA_NUM_PARTITIONS=3")
    plan = DevPlan(
        0, None, config=str(tmp_path / "server.properties"), env_files=[str(tmp_path / "kafka.env")]
    )
    assert settings_of(plan) == {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://localhost:9094",
        "num.partitions": "3",
    }


def test_registry_is_rejected_if_it_cannot_authenticate() -> None:
    with pytest.raises(ConfigError, match="--schema-registry needs the first listener to be PLAINTEXT"):
        settings_of(DevPlan(0, None, ["listeners=SASL_PLAINTEXT://:0"], schema_registry="0"))


@pytest.mark.parametrize("sasl", [None, "PLAIN"])
def test_console_of_a_secured_broker_requires_a_token(
    sasl: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    def entrance(*_: object, requires_token: bool) -> SimpleNamespace:
        return SimpleNamespace(url="with token" if requires_token else "open")

    monkeypatch.setattr("pykbroker.cli.testing.dev.ConsoleListener", entrance)
    with Broker(sasl=sasl) as broker:
        assert open_console("0", broker, None, access=None) == ("with token" if sasl else "open")


def test_disconnected_members_expire_early_only_in_a_plain_dev(monkeypatch: pytest.MonkeyPatch) -> None:
    plain = DevPlan(0, None)
    assert interactive_defaults(plain, {}) == {"pykbroker.group.expire.disconnected.members": "true"}
    assert interactive_defaults(DevPlan(0, control="9090"), {}) == {}
    assert interactive_defaults(plain, {"pykbroker.emulate": "3.9"}) == {}
    assert interactive_defaults(plain, {"pykbroker.races": "true"}) == {}
    monkeypatch.setenv(ENTRY_POINT, "1")
    assert interactive_defaults(plain, {}) == {}
