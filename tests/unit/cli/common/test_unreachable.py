"""When a command cannot connect to a broker, its error names the cause and the fix."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from tests.support.cli.fixtures import Run
from wire.messages.metadata import MetadataRequest


@pytest.fixture(scope="module")
def secured() -> Iterator[Broker]:
    with Broker(sasl="SCRAM-SHA-256", tls=True) as broker:
        yield broker


def settings_file(folder: Path, **settings: str) -> str:
    """Write a file for --command-config, and return its path."""
    path = folder / "client.properties"
    path.write_text("".join(f"{name.replace('_', '.')}={value}\n" for name, value in settings.items()))
    return str(path)


def valid_settings_file(folder: Path, broker: Broker) -> str:
    """Write the settings with which stock clients connect to this broker."""
    path = folder / "librdkafka.properties"
    config_file = broker.client_settings()
    path.write_text(
        "".join(f"{name}={value}\n" for name, value in config_file.items() if name != "bootstrap.servers")
    )
    return str(path)


def test_refused_connection_is_reported_with_a_fix(run_plain: Run) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))  # The port is reserved, but refuses connections.
        where = f"127.0.0.1:{unused.getsockname()[1]}"
        done = run_plain("topics", "--bootstrap-server", where)
    fix = "start a broker with `pykbroker serve`, or give a broker's address: --bootstrap-server HOST:PORT"
    assert (done.code, done.err) == (69, f"pykbroker: {where}: connection refused; {fix}\n")


def test_next_bootstrap_address_is_tried(run_plain: Run, broker: Broker) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        where = f"127.0.0.1:{unused.getsockname()[1]},{broker.bootstrap_servers}"
        assert run_plain("topics", "--bootstrap-server", where).code == 0


def test_address_without_a_port_is_rejected(run_plain: Run) -> None:
    done = run_plain("topics", "--bootstrap-server", "localhost")
    assert (
        done.err
        == "pykbroker: --bootstrap-server=localhost: not HOST:PORT; give for example 127.0.0.1:9092\n"
    )


def test_http_server_is_recognized(run_plain: Run) -> None:
    def respond() -> None:
        client, _ = server.accept()
        with client:
            client.recv(1000)
            client.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as server:
        responder = threading.Thread(target=respond)
        responder.start()
        done = run_plain("topics", "--bootstrap-server", f"127.0.0.1:{server.getsockname()[1]}")
        responder.join()
    assert "this is an HTTP server, not a broker" in done.err


def test_tls_port_is_recognized_by_a_plaintext_client(run_plain: Run, secured: Broker) -> None:
    done = run_plain("topics", "--bootstrap-server", secured.bootstrap_servers)
    assert "uses TLS" in done.err
    assert "--command-config FILE with security.protocol=SSL" in done.err


def test_plaintext_port_is_recognized_by_a_tls_client(run: Run, tmp_path: Path) -> None:
    done = run("topics", "--command-config", settings_file(tmp_path, security_protocol="SSL"))
    assert "if this port does not use TLS, the client settings need security.protocol=PLAINTEXT" in done.err
    assert "_ssl.c" not in done.err


@pytest.mark.slower
@pytest.mark.parametrize("certificate", ["missing", "untrusted"])
def test_rejected_client_certificate_is_explained(run_plain: Run, tmp_path: Path, certificate: str) -> None:
    trusted, other = (create_certificates(str(tmp_path / name)) for name in ("trusted", "other"))
    client = {"security_protocol": "SSL", "ssl_truststore_location": Path(trusted.ca).as_posix()}
    if certificate == "untrusted":
        client["ssl_keystore_location"] = Path(other.client).as_posix()
    mutual_tls = {
        "listeners": "SSL://127.0.0.1:0",
        "ssl.keystore.location": trusted.broker,
        "ssl.truststore.location": trusted.ca,
        "ssl.client.auth": "required",
    }
    with Broker(mutual_tls) as broker:
        where = "--bootstrap-server", broker.bootstrap_servers
        done = run_plain(
            "produce", "orders", "x", *where, "--command-config", settings_file(tmp_path, **client)
        )
    assert "ssl.keystore.location" in done.err
    assert "PLAINTEXT" not in done.err
    assert "_ssl.c" not in done.err


def test_untrusted_broker_certificate_is_explained(run_plain: Run, secured: Broker, tmp_path: Path) -> None:
    config_file = settings_file(tmp_path, security_protocol="SSL")
    done = run_plain(
        "topics", "--bootstrap-server", secured.bootstrap_servers, "--command-config", config_file
    )
    assert "its certificate was rejected" in done.err
    assert "ssl.truststore.location" in done.err


def test_wrong_credentials_are_reported(run_plain: Run, secured: Broker, tmp_path: Path) -> None:
    config_file = Path(valid_settings_file(tmp_path, secured))
    command = (
        "topics",
        "--bootstrap-server",
        secured.bootstrap_servers,
        "--command-config",
        str(config_file),
    )
    assert run_plain(*command).code == 0
    text = config_file.read_text()
    password = text.partition("sasl.password=")[2].partition("\n")[0]
    config_file.write_text(text.replace(password, "wrong"))
    done = run_plain(*command)
    assert done.err.endswith(": authentication failed: the user or the password is wrong\n")
    assert "wrong" not in done.err.replace("is wrong", "")


def test_missing_sasl_settings_are_suggested(run_plain: Run, tmp_path: Path) -> None:
    with Broker(sasl="PLAIN") as broker:
        done = run_plain("topics", "--bootstrap-server", broker.bootstrap_servers)
    assert "--command-config FILE with security.protocol=SASL_PLAINTEXT" in done.err


def test_idle_connection_is_reopened(monkeypatch: pytest.MonkeyPatch) -> None:
    """The broker has closed the connection, for example while the command waited at a prompt."""
    monkeypatch.setattr("pykbroker.tools.client.connection.MAX_IDLE_MS", -1)
    with (
        Broker() as broker,
        Cluster.bootstrap(broker.bootstrap_servers, None) as cluster,
    ):
        assert cluster.nodes() == [0]
        broker.faults.disconnect()
        assert cluster.metadata(MetadataRequest(topics=[])).brokers


def test_requests_work_after_ctrl_c(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    """A consumer leaves its group on Ctrl-C, and must not mistake the interrupted request's response for the new one."""

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr("wire.client_protocol.ClientProtocol.receive_response", interrupt)
            with pytest.raises(KeyboardInterrupt):
                cluster.nodes()
        assert cluster.nodes() == [0]
