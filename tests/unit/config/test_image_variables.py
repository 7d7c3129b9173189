"""The environment variables of Kafka's images that do not map directly to one setting."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.cli.servers.serve import log_loopback_hint
from pykbroker.config import image_variables, loading
from pykbroker.config.image_variables import default_listeners
from pykbroker.config.loading import load
from pykbroker.errors import ConfigError, StartError


@pytest.fixture(autouse=True)
def no_container(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide the container in which the tests themselves may run."""
    monkeypatch.setattr(image_variables, "is_running_in_container", lambda environ: "container" in environ)
    monkeypatch.setattr(
        "pykbroker.cli.servers.serve.is_running_in_container", lambda environ: "container" in environ
    )


def given(**environ: str) -> dict[str, str]:
    return dict(load(environ=environ).config.given)


def test_listeners_are_derived_from_advertised_listeners() -> None:
    """Confluent's examples set only the advertised listeners."""
    advertised = "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092"
    found = given(
        KAFKA_ADVERTISED_LISTENERS=advertised,
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        KAFKA_INTER_BROKER_LISTENER_NAME="PLAINTEXT",
        container="podman",
    )
    assert found["listeners"] == "PLAINTEXT://:29092,PLAINTEXT_HOST://:9092"


def test_localhost_listener_binds_loopback_outside_a_container() -> None:
    advertised = "A://broker:1,B://localhost:2"
    assert default_listeners(advertised, in_container=False) == "A://:1,B://localhost:2"


def test_container_without_listeners_binds_all_interfaces() -> None:
    """Bitnami's example has only these two variables."""
    bitnami = {"ALLOW_PLAINTEXT_LISTENER": "yes", "KAFKA_CFG_ZOOKEEPER_CONNECT": "zookeeper:2181"}
    assert given(**bitnami, container="docker")["listeners"] == "PLAINTEXT://:9092"
    assert default_listeners(None, in_container=False) is None


def test_wurstmeister_host_and_port_variables_set_the_listeners() -> None:
    found = given(KAFKA_ADVERTISED_HOST_NAME="192.168.99.100", KAFKA_PORT="9094", container="x")
    assert found["advertised.listeners"] == "PLAINTEXT://192.168.99.100:9094"
    assert found["listeners"] == "PLAINTEXT://:9094"


def test_kubernetes_kafka_port_is_ignored() -> None:
    assert given(KAFKA_PORT="tcp://10.0.0.1:9092", KAFKA_SERVICE_HOST="10.0.0.1") == {}


@pytest.mark.parametrize("text", ["orders:3:1,events:1:1:compact", "orders:3:1\n  events:1:1:compact\n"])
def test_create_topics_accepts_commas_and_newlines(text: str) -> None:
    assert given(KAFKA_CREATE_TOPICS=text) == {"pykbroker.create.topics": "orders:3:1,events:1:1:compact"}


def test_topic_without_partitions_error_names_the_variable() -> None:
    with pytest.raises(ConfigError, match="KAFKA_CREATE_TOPICS=orders: "):
        given(KAFKA_CREATE_TOPICS="orders")


def test_container_without_listeners_logs_a_hint_about_loopback(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    monkeypatch.setenv("container", "docker")
    log_loopback_hint(has_listeners=True)
    assert caplog.messages == []
    log_loopback_hint(has_listeners=False)
    assert "--listen 0.0.0.0:9092" in caplog.text


def test_value_can_come_from_a_file(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text("rack-1\n")
    assert given(KAFKA_BROKER_RACK_FILE=str(file)) == {"broker.rack": "rack-1"}
    with pytest.raises(StartError, match="KAFKA_BROKER_RACK_FILE"):
        given(KAFKA_BROKER_RACK_FILE=str(tmp_path / "missing"))


@pytest.mark.parametrize("host", ["${HOST_IP}", "$HOST_IP", "_{HOSTNAME_COMMAND}", "<your-ip>"])
def test_unexpanded_placeholder_is_rejected_as_a_host(host: str) -> None:
    with pytest.raises(ConfigError, match="contains an unexpanded placeholder"):
        given(KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{host}:9092")


def test_all_unsupported_security_settings_are_reported_together() -> None:
    with pytest.raises(
        ConfigError, match=r"KAFKA_PRINCIPAL_BUILDER_CLASS requires .* KAFKA_SECURITY_PROVIDERS"
    ) as caught:
        given(
            KAFKA_DELEGATION_TOKEN_SECRET_KEY="hunter2",
            KAFKA_SECURITY_PROVIDERS="x",
            KAFKA_PRINCIPAL_BUILDER_CLASS="x",
        )
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("index", [0, 1])
def test_mounted_server_properties_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, index: int
) -> None:
    """Apache's image lets the variables override the file, and Bitnami's image ignores them."""
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=2\nbroker.rack=left\n")
    mounted = ["/nowhere", "/nowhere"]
    mounted[index] = str(file)
    monkeypatch.setattr(loading, "MOUNTED_FILES", tuple(mounted))
    found = given(KAFKA_NUM_PARTITIONS="3")
    assert (found["num.partitions"], found["broker.rack"]) == (("3", "2")[index], "left")
    assert "num.partitions" not in load().config.given  # Without KAFKA_* variables the file is not read.


def test_logs_default_to_the_image_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_variables, "VOLUMES", {"/nowhere": "/no", str(tmp_path): f"{tmp_path}/data"})
    assert given(KAFKA_NUM_PARTITIONS="3", container="x")["log.dirs"] == f"{tmp_path}/data"
    assert given(KAFKA_LOG_DIRS="/logs", container="x")["log.dirs"] == "/logs"
    assert "log.dirs" not in given(KAFKA_NUM_PARTITIONS="3")


def test_id_command_variable_is_rejected() -> None:
    environ = {"KAFKA_NODE_ID_COMMAND": "hostname | cut -d- -f2"}
    with pytest.raises(ConfigError, match=r"KAFKA_NODE_ID_COMMAND=.* set KAFKA_NODE_ID"):
        given(**environ)
    assert given(**environ, KAFKA_CFG_NODE_ID="3")["node.id"] == "3"


@pytest.mark.parametrize("variable", ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"])
def test_each_cluster_id_variable_is_accepted_and_validated(variable: str) -> None:
    assert given(KAFKA_NUM_PARTITIONS="3", **{variable: "4L6g"})["pykbroker.cluster.id"] == "4L6g"
    with pytest.raises(ConfigError, match=f"letters.*{variable}"):
        given(KAFKA_NUM_PARTITIONS="3", **{variable: "a b"})


def test_initial_controllers_are_the_voters_unless_those_are_given() -> None:
    initial = {"KAFKA_INITIAL_CONTROLLERS": "0@kafka-0:9093:MvDxzVmcRsaTz33bUuRU6A"}
    assert given(**initial)["controller.quorum.voters"] == initial["KAFKA_INITIAL_CONTROLLERS"]
    assert given(**initial, KAFKA_CFG_CONTROLLER_QUORUM_VOTERS="1@a:1")["controller.quorum.voters"] == "1@a:1"
