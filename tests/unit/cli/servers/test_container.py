"""The entry point of the container image. tests/deployment/image.py runs the image itself."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pykbroker.cli.servers.container import DEV, DEV_OPTIONS, container_arguments
from pykbroker.cli.servers.serve import serve
from pykbroker.cli.testing.dev import dev
from pykbroker.config import image_variables
from pykbroker.config.loading import load
from pykbroker.testing.control_port import dev as running
from pykbroker.testing.control_port.dev import DevPlan, data_paths, settings_of


@pytest.fixture(autouse=True)
def empty_container(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide this machine's variables and directories."""
    monkeypatch.setattr(os, "environ", {"container": "docker"})
    monkeypatch.setattr(image_variables, "VOLUMES", {})
    monkeypatch.setattr(image_variables, "OWN_IMAGE_VOLUMES", {})


@pytest.mark.parametrize(
    ("given", "arguments"),
    [
        ([], [*DEV]),
        (["--set", "num.partitions=3"], [*DEV, "--set", "num.partitions=3"]),
        (["pykbroker", "serve", "--data-dir", "/data"], ["serve", "--data-dir", "/data"]),
        (["serve"], ["serve"]),
        (["kafka-topics.sh", "--list"], ["kafka-topics.sh", "--list"]),
    ],
)
def test_entry_point_arguments(given: list[str], arguments: list[str]) -> None:
    assert container_arguments(given) == arguments


def test_registry_variables_select_the_registry(monkeypatch: pytest.MonkeyPatch) -> None:
    assert container_arguments(["confluent-run"]) == ["serve"]
    monkeypatch.setenv("SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS", "kafka:9092")
    assert container_arguments([]) == container_arguments(["confluent-run"]) == ["registry"]
    monkeypatch.setenv("KAFKA_LISTENERS", "PLAINTEXT://:9092")  # an env_file that both services share
    assert container_arguments([]) == [*DEV]


@pytest.mark.parametrize("variable", ["ZOOKEEPER_CLIENT_PORT", "ZOO_MY_ID", "ALLOW_ANONYMOUS_LOGIN"])
def test_zookeeper_variables_select_zookeeper(variable: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(variable, "1")
    assert container_arguments([]) == container_arguments(["confluent-run"]) == ["zookeeper"]
    monkeypatch.setenv("KAFKA_CFG_ZOOKEEPER_CONNECT", "zookeeper:2181")
    assert container_arguments([]) == [*DEV]


def test_control_port_leaves_loopback_only_when_it_is_configured_to() -> None:
    def control(*given: str) -> str:
        command, *arguments = container_arguments(given)
        assert command == dev.name
        return dev.make_context(command, arguments).params["control"]

    assert control() == "127.0.0.1:9090"
    assert control("--control", "0.0.0.0:9090") == "0.0.0.0:9090"


@pytest.mark.parametrize("variable", ["KAFKA_LOG_DIRS", "KAFKA_LOG_DIR", "KAFKA_CFG_LOG_DIRS"])
def test_log_directory_selects_a_persistent_broker(variable: str) -> None:
    os.environ[variable] = "/data"
    assert container_arguments([]) == ["serve"]
    assert container_arguments(["--emulate", "3.9"]) == ["serve", "--emulate", "3.9"]


@pytest.mark.parametrize("volumes", ["VOLUMES", "OWN_IMAGE_VOLUMES"])
def test_volume_is_used_without_any_variable(volumes: str, tmp_path: Path) -> None:
    getattr(image_variables, volumes)[str(tmp_path)] = str(tmp_path / "data")
    assert load(environ=os.environ).paths.log_dirs != (str(tmp_path / "data"),)
    assert container_arguments([]) == ["serve"]
    assert load(environ=os.environ).paths.log_dirs == (str(tmp_path / "data"),)


def test_option_of_dev_keeps_the_data_where_serve_has_it(caplog: pytest.LogCaptureFixture) -> None:
    os.environ["KAFKA_LOG_DIRS"] = "/data"
    assert container_arguments(["--control=9191"]) == [*DEV, "--control=9191"]
    settings_of(DevPlan(None, "9191"))
    assert data_paths(DevPlan(None, "9191")) == load(environ=os.environ).paths
    assert "Ignoring" not in caplog.text


def test_container_without_a_volume_keeps_its_data(monkeypatch, tmp_path, caplog) -> None:
    container_arguments([])
    monkeypatch.setattr(running, "CONTAINER_DATA_DIR", str(tmp_path / "data"))
    assert data_paths(DevPlan(None, None)).log_dirs == (str(tmp_path / "data" / "log"),)

    monkeypatch.setattr(running, "CONTAINER_DATA_DIR", f"{__file__}/data")
    assert data_paths(DevPlan(None, None)) is None
    assert "Keeping the data in memory" in caplog.text


def test_command_dev_keeps_the_data_in_memory_with_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    os.environ["KAFKA_LOG_DIRS"] = "/data"
    container_arguments(["pykbroker", "dev"])
    settings_of(DevPlan(None, None))
    assert data_paths(DevPlan(None, None)) is None
    assert "Ignoring log.dirs=/data (from KAFKA_LOG_DIRS)" in caplog.text


def test_dev_options_are_those_that_serve_lacks() -> None:
    of_dev, of_serve = ({name for each in command.params for name in each.opts} for command in (dev, serve))
    assert set(DEV_OPTIONS) == of_dev - of_serve


@pytest.mark.parametrize(
    ("sets", "listeners", "advertised"),
    [
        ([], "PLAINTEXT://:9092", "PLAINTEXT://localhost:9092"),
        (["advertised.listeners=PLAINTEXT://kafka:9092"], "PLAINTEXT://:9092", "PLAINTEXT://kafka:9092"),
        (["listeners=PLAINTEXT://:19092"], "PLAINTEXT://:19092", None),
    ],
)
@pytest.mark.parametrize("command", [[], ["pykbroker", "serve"]])
def test_broker_serves_a_published_port(command, sets, listeners, advertised) -> None:
    container_arguments(command)
    given = load(None, os.environ, sets).config.given
    assert (given["listeners"], given.get("advertised.listeners")) == (listeners, advertised)


@pytest.mark.parametrize("plan", [DevPlan(9093, None), DevPlan(None, None, kerberos="tester")])
def test_option_that_chooses_the_listener_replaces_the_default(plan: DevPlan) -> None:
    container_arguments([])
    assert settings_of(plan) == {}
