"""The registry as a process: `pykbroker registry`, and `--schema-registry` of `serve` and `cluster`."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pykbroker.base.processes.interpreter import PythonCommand
from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.testing import Broker
from pykbroker.tools.registry.registry_process import RegistryProcess
from pykbroker_conformance.harness.process import free_port
from tests.support.registry.rest_client import register, send
from tests.support.waiting import DEADLINE_S

SCHEMA = {"schema": '"int"'}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


@contextmanager
def running(*arguments: str, **variables: str) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-m", "pykbroker", *arguments]
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, env=os.environ | variables, stdout=pipe, stderr=pipe, text=True
    ) as process:
        try:
            yield process
        finally:
            process.terminate()
            print(*process.communicate(timeout=DEADLINE_S))  # pytest shows the log if the test fails.


def ready_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    assert process.stderr is not None
    line = process.stdout.readline()
    assert line, process.stderr.read()
    return line


def serve(folder: Path, port: int, settings: dict[str, str]) -> list[str]:
    sets = [f"--set={name}={value}" for name, value in settings.items()]
    return ["serve", f"--data-dir={folder / 'data'}", f"--schema-registry={port}", *sets]


def basic(credentials: str) -> str:
    return f"Basic {b64encode(credentials.encode()).decode()}"


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("command", ["serve", "cluster"])
def test_registry_listens_when_the_broker_is_ready_and_exits_with_it(command: str, tmp_path: Path) -> None:
    port = free_port()
    options = [f"--listen=127.0.0.1:{free_port()}", f"--data-dir={tmp_path}", f"--schema-registry={port}"]
    with running(command, *(["1"] if command == "cluster" else []), *options) as process:
        assert " ready on " in ready_line(process)
        assert register(f"http://127.0.0.1:{port}", "orders", '"int"') == 1
        if command == "serve":
            assert ready_line(process) == f"The schema registry is at http://127.0.0.1:{port}\n"
            process.kill()  # The registry shares its stderr, so `communicate` waits for both.
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


def test_registry_ignores_the_advertised_address_of_its_own_broker(tmp_path: Path) -> None:
    port = free_port()
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{free_port()}",
    }
    with running(*serve(tmp_path, port, settings)) as process:
        ready_line(process)
        assert register(f"http://127.0.0.1:{port}", "orders", '"int"') == 1


def test_registry_uses_the_certificate_and_users_of_a_secured_broker(tmp_path: Path) -> None:
    port, certificates = free_port(), create_certificates(str(tmp_path / "tls"))
    settings = {
        "listeners": f"SASL_SSL://127.0.0.1:{free_port()}",
        "ssl.keystore.location": certificates.broker,
        "ssl.truststore.location": certificates.ca,
        "listener.name.sasl_ssl.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{PLAIN} user_app="one" user_admin="two";',
        "pykbroker.create.users": 'alice="three"',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }
    url, path = f"http://127.0.0.1:{port}", "/subjects/orders/versions"
    with running(*serve(tmp_path, port, settings)) as process:
        ready_line(process)
        assert send(url, "POST", path, SCHEMA)[0] == 401
        assert send(url, "POST", path, SCHEMA, Authorization=basic("app:two"))[0] == 401
        assert send(url, "POST", path, SCHEMA, Authorization=basic("app:one"))[0] == 200
        assert send(url, "GET", path, Authorization=basic("alice:three")) == (200, [1])


def test_cluster_with_sasl_needs_client_settings_for_its_registry(tmp_path: Path) -> None:
    port, client = free_port(), tmp_path / "client.properties"
    client.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=app\nsasl.password=one\n"
    )
    jaas = f'{PLAIN} username="app" password="one" user_app="one";'
    arguments = (
        *("cluster", "1", "--listen=SASL_PLAINTEXT://127.0.0.1:0", f"--data-dir={tmp_path / 'data'}"),
        *(f"--schema-registry={port}", "--set=sasl.enabled.mechanisms=PLAIN"),
        *(
            "--set=security.inter.broker.protocol=SASL_PLAINTEXT",
            "--set=sasl.mechanism.inter.broker.protocol=PLAIN",
        ),
        f"--set=listener.name.sasl_plaintext.plain.sasl.jaas.config={jaas}",
    )
    with running(*arguments) as process:
        assert process.wait(DEADLINE_S) == 78
        assert process.stderr is not None
        assert process.stderr.read().endswith("set PYKBROKER_COMMAND_CONFIG=FILE\n")
    assert not (tmp_path / "data").exists()
    url, path = f"http://127.0.0.1:{port}", "/subjects/orders/versions"
    with running(*arguments, PYKBROKER_COMMAND_CONFIG=str(client)) as process:
        ready_line(process)
        assert send(url, "POST", path, SCHEMA)[0] == 401
        assert send(url, "POST", path, SCHEMA, Authorization=basic("app:one"))[0] == 200


def test_registry_error_stops_the_broker_before_it_starts(tmp_path: Path) -> None:
    arguments = serve(tmp_path, free_port(), {"listeners": f"PLAINTEXT://127.0.0.1:{free_port()}"})
    with running(*arguments, SCHEMA_REGISTRY_AUTHENTICATION_METHOD="BASIC") as process:
        assert process.wait(DEADLINE_S) == 78
        assert process.stderr is not None
        assert process.stderr.readlines()[-1].startswith(
            "pykbroker: SCHEMA_REGISTRY_AUTHENTICATION_METHOD=BASIC: "
        )
    assert not (tmp_path / "data").exists()


def test_registry_waits_for_a_broker_that_starts_later() -> None:
    port = free_port()
    with running("registry", "--port=0", f"--bootstrap-server=127.0.0.1:{port}") as process:
        assert process.stderr is not None
        assert "Waiting up to 40 s for a broker" in process.stderr.readline()
        with Broker(port=port):
            assert register(ready_line(process).split()[-1], "orders", '"int"') == 1


def test_registry_gives_up_after_the_timeout() -> None:
    arguments = "registry", "--port=0", f"--bootstrap-server=127.0.0.1:{free_port()}"
    with running(*arguments, SCHEMA_REGISTRY_CUB_KAFKA_TIMEOUT="0") as process:
        assert process.wait(DEADLINE_S) == 69


@pytest.mark.skipif(
    sys.platform == "win32", reason="Windows has no signals and no named pipes in the file system"
)
def test_killed_registry_is_restarted(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    os.mkfifo(pids)
    program = (
        'import os, sys; print(\'{"urls": ["http://127.0.0.1:1"]}\', flush=True);'
        "open(sys.argv[1], 'w').write(str(os.getpid())); sys.stdin.read()"
    )
    child = RegistryProcess(PythonCommand([sys.executable, "-c", program, str(pids)], dict(os.environ)), {})
    child.start()
    os.kill(int(pids.read_text()), signal.SIGKILL)
    second = int(pids.read_text())
    child.stop()
    with pytest.raises(ProcessLookupError):
        os.kill(second, 0)
