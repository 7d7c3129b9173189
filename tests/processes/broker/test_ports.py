"""One test for each row of the table of ports in security.md: who can connect by default, and the restriction."""

from __future__ import annotations

import os
import re
import socket
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from pykbroker.cli.admin.console import console
from pykbroker.cli.traffic import proxy_options
from pykbroker.config.jaas import PLAIN_MODULE
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import load
from pykbroker.errors import ExitCode
from pykbroker.testing import Broker, Cluster
from pykbroker.testing.control_port import control
from pykbroker.testing.security import certificates
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker_conformance.harness.process import free_port
from tests.support.machine.ipv6 import HAS_IPV6, accepts_ipv6
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import DEADLINE_S, eventually

Start = Callable[..., ServerProcess]
LOOPBACK = "127.0.0.1"
OTHER_INTERFACE = "127.0.0.2"  # A port that is bound to all interfaces accepts connections here too.
RUOK = b"ruok\r\n"  # A TLS server waits for five bytes before it rejects plain text.


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    started: list[ServerProcess] = []

    def start(*arguments: str, **more: Any) -> ServerProcess:
        started.append(ServerProcess(tmp_path / str(len(started)), *arguments, default_options=False, **more))
        return started[-1].start()

    yield start
    for process in started:
        process.kill()


def is_open(port: int, host: str = LOOPBACK) -> bool:
    with suppress(OSError), socket.create_connection((host, port), 5):
        return True
    return False


def is_loopback_only(port: int | None) -> bool:
    assert port
    return is_open(port) and not is_open(port, OTHER_INTERFACE)


def tls(with_certificate: bool) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=certificates().ca)
    if with_certificate:
        context.load_cert_chain(certificates().client)
    return context


def mutual_tls(listener: str) -> dict[str, str]:
    stores = {"ssl.keystore.location": certificates().broker, "ssl.truststore.location": certificates().ca}
    return stores | {f"listener.name.{listener}.ssl.client.auth": "required"}


def exchange(port: int, request: bytes, context: ssl.SSLContext | None = None) -> bytes:
    """Return the first bytes of the response, or nothing if the server closes the connection."""
    with (
        suppress(OSError),
        socket.create_connection((LOOPBACK, port), DEADLINE_S) as plain,
        plain if context is None else context.wrap_socket(plain, server_hostname=LOOPBACK) as stream,
    ):
        stream.sendall(request)
        return stream.recv(4096)
    return b""


def requires_certificate(port: int, request: bytes, expected: bytes) -> bool:
    results = [expected in exchange(port, request, context) for context in (None, tls(False), tls(True))]
    return results == [False, False, True]


def get(url: str, **headers: str) -> int | None:
    parts = urlsplit(url)
    arguments = LOOPBACK, parts.port
    connection = (
        HTTPSConnection(*arguments, context=tls(False))
        if parts.scheme == "https"
        else HTTPConnection(*arguments)
    )
    try:
        connection.request("GET", parts.path, headers=headers)
        return connection.getresponse().status
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()


def test_broker_listener(start: Start) -> None:
    assert [(each.host, each.port, each.protocol) for each in broker_listeners(load().config)] == [
        (LOOPBACK, 9092, "PLAINTEXT")
    ]
    port = start(f"--listen=SSL://{LOOPBACK}:0", settings=mutual_tls("ssl")).address[1]
    api_versions = bytes.fromhex("0000000a 0012 0000 12345678 ffff")
    assert is_loopback_only(port)
    assert requires_certificate(port, api_versions, bytes.fromhex("12345678"))


def test_controller_listener(start: Start) -> None:
    def controller(protocol: str, **more: str) -> int:
        port = free_port()
        settings = {
            "process.roles": "controller",
            "node.id": "1",
            "controller.quorum.voters": f"1@{LOOPBACK}:{port}",
            "listeners": f"CONTROLLER://{LOOPBACK}:{port}",
            "listener.security.protocol.map": f"CONTROLLER:{protocol}",
        }
        return start(settings=settings | more).address[1]

    port = controller("PLAINTEXT")
    assert is_loopback_only(port)
    assert exchange(port, b"ruok") == b"imok"
    assert requires_certificate(controller("SSL", **mutual_tls("controller")), RUOK, b"imok")


def test_controller_only_node_has_metrics_but_no_registry(start: Start) -> None:
    port = free_port()
    settings = {
        "process.roles": "controller",
        "node.id": "1",
        "controller.quorum.voters": f"1@{LOOPBACK}:{port}",
        "listeners": f"CONTROLLER://{LOOPBACK}:{port}",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT",
    }
    metrics_port = free_port()
    node = start(f"--metrics={metrics_port}", "--schema-registry=0", settings=settings)
    assert is_loopback_only(metrics_port)
    with closing(HTTPConnection(LOOPBACK, metrics_port)) as connection:
        for path, expected in [
            ("/health", b"is healthy"),
            ("/in-sync", b"is in sync"),
            ("/metrics", b"raftmetrics_current_leader 1\n"),
        ]:
            connection.request("GET", path)
            assert expected in connection.getresponse().read()
    assert "Ignoring --schema-registry" in node.err
    assert b"Mode: " in exchange(port, b"srvr")


def test_zookeeper_listen(start: Start) -> None:
    port = free_port()
    broker = start(
        f"--listen=SSL://{LOOPBACK}:0", f"--zookeeper-listen={LOOPBACK}:{port}", settings=mutual_tls("ssl")
    )
    assert is_loopback_only(port)
    assert exchange(port, b"ruok") == b"imok"
    assert f"--zookeeper-listen {LOOPBACK}:{port} has no authentication" in broker.err


def test_zookeeper_client_port(start: Start) -> None:
    options = f"--tls-certificate={certificates().broker}", f"--tls-client-ca={certificates().ca}"
    environ = {"ZOO_SERVERS": f"server.1={LOOPBACK}:1:2;{LOOPBACK}:0", "ZOO_4LW_COMMANDS_WHITELIST": "ruok"}
    port = start("--data-dir=data", *options, command="zookeeper", environ=environ).address[1]
    assert is_loopback_only(port)
    assert requires_certificate(port, RUOK, b"imok")
    assert b"not in the whitelist" in exchange(port, b"cons", tls(True))


def test_zookeeper_quorum_and_election_ports(start: Start) -> None:
    ports = [[free_port() for _ in range(3)] for _ in range(2)]
    lines = [f"server.{n}={LOOPBACK}:{a}:{b};{LOOPBACK}:{c}" for n, (a, b, c) in enumerate(ports, 1)]
    environ = {"ZOO_SERVERS": " ".join(lines), "ZOO_DATA_DIR": "data", "ZOO_DATA_LOG_DIR": "log"}
    start(command="zookeeper", environ=environ | {"ZOO_MY_ID": "1"})
    second = start(
        f"--tls-certificate={certificates().broker}",
        command="zookeeper",
        environ=environ | {"ZOO_MY_ID": "2"},
    )
    eventually(lambda: b"Mode: follower" in exchange(ports[0][2], b"srvr"))
    assert all(is_loopback_only(port) for own in ports for port in own)
    assert "TLS applies only to the client port" in second.err
    assert (second.work_dir / "data" / "myid").read_text() == "2\n"


def test_zookeeper_with_client_certificates_needs_a_confirmation_of_open_peer_ports(
    start: Start, tmp_path: Path
) -> None:
    options = f"--tls-certificate={certificates().broker}", f"--tls-client-ca={certificates().ca}"
    lines = [f"server.{n}={LOOPBACK}:{free_port()}:{free_port()};{LOOPBACK}:{free_port()}" for n in (1, 2)]
    environ = {"ZOO_SERVERS": " ".join(lines), "ZOO_DATA_DIR": "data", "ZOO_MY_ID": "1"}
    refused = subprocess.run(
        [sys.executable, "-m", "pykbroker", "zookeeper", *options],
        cwd=tmp_path,
        env=os.environ | environ,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert refused.returncode == ExitCode.CONFIG
    assert "quorum and election ports have no authentication" in refused.stderr

    confirmed = start(*options, command="zookeeper", environ=environ | {"ZOO_CFG_EXTRA": "sslQuorum=false"})
    assert is_loopback_only(confirmed.address[1])


def test_metadata_server_of_cluster_with_sasl(start: Start, tmp_path: Path) -> None:
    jaas = tmp_path / "jaas"
    jaas.write_text(f'KafkaServer {{ {PLAIN_MODULE} required username="a" password="b" user_a="b"; }};')
    # Neither is meant for the cluster's own metadata server.
    environ = {"KAFKA_OPTS": f"-Djava.security.auth.login.config={jaas}", "ZOO_ENABLE_AUTH": "yes"}
    settings = {"sasl.enabled.mechanisms": "PLAIN"}
    cluster = start(
        "1",
        f"--listen=SASL_PLAINTEXT://{LOOPBACK}:0",
        "--log-level=info",
        command="cluster",
        settings=settings,
        environ=environ,
    )
    assert "WARNING" not in cluster.err
    found = re.search(rf"The metadata quorum is at {LOOPBACK}:(\d+)", cluster.err)
    assert found
    assert is_loopback_only(int(found[1]))
    assert b"Mode: " not in exchange(int(found[1]), b"srvr")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("emulate", [[], ["--emulate=2.8"]])
def test_metadata_server_of_cluster_with_an_authorizer(tmp_path: Path, emulate: list[str]) -> None:
    """The data also survives the change from one kind of server to the other."""
    authorizer = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    for run, settings in enumerate([{}, authorizer, {}]):
        cluster = ServerProcess(
            tmp_path, "1", "--log-level=info", *emulate, command="cluster", settings=settings
        )
        try:
            with SocketClient(cluster.start().address) as client:
                topics = client.call("Metadata", 9, topics=None).topics
                assert sorted(each.name for each in topics) == [f"t{each}" for each in range(run)]
                client.create_topic(f"t{run}")
            if settings:
                assert "WARNING" not in cluster.err
                found = re.search(rf"The metadata quorum is at {LOOPBACK}:(\d+)", cluster.err)
                assert found
                assert is_loopback_only(int(found[1]))
                assert b"Mode: " not in exchange(int(found[1]), b"srvr")
            assert cluster.stop() == 0
        finally:
            cluster.kill()
    assert not (cluster.data_dir / "log").exists()


def test_schema_registry(start: Start) -> None:
    port = free_port()
    start(f"--listen={LOOPBACK}:{free_port()}", f"--schema-registry={port}")
    assert is_loopback_only(port)
    assert get(f"http://{LOOPBACK}:{port}/subjects") == 200
    with Broker(sasl="PLAIN") as broker:
        assert get(f"{broker.schema_registry_url}/subjects") == 401


def test_console() -> None:
    assert {each.name: each.default for each in console.params}["host"] == "localhost"

    def no_backend() -> Any:
        raise AssertionError("the request was not rejected")

    with ConsoleListener(no_backend, 0) as site:
        assert is_loopback_only(site.port.number)
        assert accepts_ipv6(site.port.number) == HAS_IPV6
        assert site.token is None
    with ConsoleListener(no_backend, 0, requires_token=True) as site:
        assert get(f"{site.port.url}/api/topics") == 401


def test_metrics(start: Start) -> None:
    plain, secured = free_port(), free_port()
    start(f"--listen={LOOPBACK}:0", f"--metrics={plain}")
    start(f"--listen={LOOPBACK}:0", f"--metrics=SSL://{secured}", settings=mutual_tls("metrics"))
    assert is_loopback_only(plain)
    assert get(f"http://{LOOPBACK}:{plain}/live") == 200
    assert requires_certificate(secured, b"GET /live HTTP/1.1\r\nHost: a\r\n\r\n", b" 200 ")


def test_control_port(monkeypatch: pytest.MonkeyPatch) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(control.logger, "warning", lambda text, *_: warnings.append(text))
    with Broker(sasl="PLAIN") as broker:
        with control.ControlPort(broker) as port:
            assert is_loopback_only(port.port)
            assert (get(f"{port.url}/topics"), get(f"{port.url}/topics", Origin="http://a")) == (200, 403)
        assert not warnings
        monkeypatch.setattr(control, "is_loopback", lambda host: False)
        control.ControlPort(broker).close()
    assert "has no authentication" in warnings[0]


def test_tap_and_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from pykbroker.cli.traffic.tap import View
    from pykbroker.tools.traffic.viewer import Viewer

    assert proxy_options.DEFAULT_LISTEN == "127.0.0.1:19092"
    monkeypatch.setattr(sys, "setswitchinterval", lambda seconds: None)
    monkeypatch.setattr(proxy_options, "is_loopback", lambda host: False)
    file = tmp_path / "client.properties"
    with Broker(sasl="PLAIN") as broker:
        file.write_text(
            "".join(f"{name}={value}\n" for name, value in broker.client_settings("java").items())
        )
        options = proxy_options.ProxyOptions(
            upstream=broker.bootstrap_servers, listen=":0", upstream_config=str(file)
        )
        with (
            proxy_options.running_tap(options, Viewer(View())) as tap,
            SocketClient((LOOPBACK, tap.port)) as client,
        ):
            assert is_loopback_only(tap.port)
            assert accepts_ipv6(tap.port) == HAS_IPV6
            assert client.metadata().brokers  # without credentials of its own
    assert f"uses the credentials in {file}" in capsys.readouterr().err


def test_run_and_test_brokers(start: Start) -> None:
    port = start(command="run", settings={"listeners": "PLAINTEXT://0.0.0.0:0"}).address[1]
    assert is_loopback_only(port)
    assert accepts_ipv6(port) == HAS_IPV6
    with Cluster(2, sasl="PLAIN") as cluster:
        listeners = [each for broker in cluster.brokers for each in broker.listeners]
        assert {each.protocol for each in listeners} == {"SASL_PLAINTEXT", "PLAINTEXT"}
        assert all(is_loopback_only(each.port) for each in listeners)
        assert {accepts_ipv6(broker.listeners[0].port) for broker in cluster.brokers} == {HAS_IPV6}
