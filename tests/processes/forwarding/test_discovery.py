"""Finding and checking the engine of --forward-to."""

import hashlib
import json
from pathlib import Path

import pytest
from docker import DockerClient

from pykbroker.errors import StartError
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding.discovery import DEFAULT_ENDPOINT, check_engine, find_endpoint
from tests.support.run.forwarding import replace_route


@pytest.fixture
def config(tmp_path: Path) -> dict[str, str]:
    (tmp_path / "config.json").write_text('{"currentContext": "current"}')
    for name in "current", "other":
        folder = tmp_path / "contexts" / "meta" / hashlib.sha256(name.encode()).hexdigest()
        folder.mkdir(parents=True)
        (folder / "meta.json").write_text(json.dumps({"Endpoints": {"docker": {"Host": f"unix:///{name}"}}}))
    return {"DOCKER_CONFIG": str(tmp_path)}


@pytest.mark.parametrize(
    ("given", "environ", "expected"),
    [
        ("", {}, "unix:///current"),
        ("", {"DOCKER_CONTEXT": "other"}, "unix:///other"),
        ("", {"DOCKER_CONTEXT": "default"}, DEFAULT_ENDPOINT),
        ("", {"DOCKER_CONTEXT": "other", "DOCKER_HOST": "localhost"}, "tcp://localhost:2375"),
        ("/given", {"DOCKER_HOST": "unix:///host"}, "unix:///given"),
    ],
)
def test_endpoint_is_found_like_the_docker_cli(
    config: dict, given: str, environ: dict, expected: str
) -> None:
    assert find_endpoint(given, config | environ) == expected


@pytest.mark.parametrize(
    ("given", "environ", "message"),
    [
        ("tcp://localhost:99999", {}, "expected unix://PATH"),
        ("mvn", {}, "put -- before the command"),
        ("ssh://user:secret@engine.invalid", {}, "ssh://engine.invalid: a remote engine is not supported"),
        ("", {"DOCKER_HOST": "tcp://engine.invalid:2375"}, "a remote engine is not supported"),
        ("", {"DOCKER_HOST": "tcp://localhost:2376", "DOCKER_TLS_VERIFY": "1"}, "TLS to the engine"),
        ("", {"DOCKER_CONTEXT": "missing"}, "no Docker context 'missing'"),
    ],
)
def test_unsupported_endpoint_is_rejected(config: dict, given: str, environ: dict, message: str) -> None:
    with pytest.raises(StartError, match=message):
        find_endpoint(given, config | environ)


def test_missing_engine_is_reported(upstream: Session) -> None:
    with pytest.raises(StartError, match=r"cannot reach the Docker engine at .*: No such file"):
        check_engine(upstream.variables["DOCKER_HOST"] + "2")


@pytest.mark.parametrize(
    ("version", "message"),
    [
        ({"ApiVersion": "1.9", "Os": "linux"}, "too old"),
        ({"ApiVersion": "1.45", "Os": "windows"}, "switch it to Linux containers"),
        ([], "does not respond like a Docker engine"),
    ],
)
def test_unusable_engine_is_reported(upstream: Session, version: object, message: str) -> None:
    replace_route(upstream, "/version", lambda request: version)
    with pytest.raises(StartError, match=message):
        check_engine(upstream.variables["DOCKER_HOST"])


def test_running_in_a_container_of_the_engine_is_reported(
    upstream: Session, direct: DockerClient, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    own = direct.containers.create("redis")
    monkeypatch.setattr("socket.gethostname", lambda: own.short_id)
    check_engine(upstream.variables["DOCKER_HOST"])
    assert "start it with --network host" in caplog.text
