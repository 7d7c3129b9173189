"""`produce` and `consume` pass the SASL settings and key stores of Java clients on to librdkafka."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.tools.client import connection
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.librdkafka import security_settings
from pykbroker.tools.client.settings import ClientSettings
from tests.support.cli.fixtures import Run
from wire.messages.metadata import MetadataRequest


@pytest.mark.slower(keep=["PLAIN-java", "PLAIN-kafka-python", "SCRAM-SHA-512-confluent-kafka"])
@pytest.mark.parametrize("library", ["java", "confluent-kafka", "kafka-python"])
@pytest.mark.parametrize("sasl", ["PLAIN", "SCRAM-SHA-512"])
def test_records_are_sent_and_read_with_sasl_over_tls(
    sasl: str, library: str, run_plain: Run, tmp_path: Path
) -> None:
    own = tmp_path / "client.properties"
    with Broker(sasl=sasl, tls=True, users={"alice": 'se"cr\\et'}) as broker:
        settings = broker.client_settings(library)
        own.write_text("".join(f"{name}={value}\n".replace("\\", "\\\\") for name, value in settings.items()))
        assert run_plain("produce", "orders", "a", "--command-config", str(own)).code == 0
        read = ["kafka-console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "1"]
        done = run_plain(*read, "--group", "readers", "--consumer.config", str(own))
        assert (done.code, done.out) == (0, "a\n")


@pytest.mark.parametrize("kind", ["PKCS12", "PEM"])
def test_java_key_stores_are_accepted(kind: str, run_plain: Run, tmp_path: Path) -> None:
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

    with Broker(tls=True) as broker:
        settings = broker.client_settings("java")
        if kind == "PKCS12":
            certificate = x509.load_pem_x509_certificate(
                Path(settings["ssl.truststore.location"]).read_bytes()
            )
            trusted = [pkcs12.PKCS12Certificate(certificate, b"ca")]
            store = pkcs12.serialize_java_truststore(trusted, BestAvailableEncryption(b"changeit"))
            (tmp_path / "truststore.jks").write_bytes(store)
            settings |= {
                "ssl.truststore.location": tmp_path / "truststore.jks",
                "ssl.truststore.password": "changeit",
            }
            settings["ssl.truststore.type"] = "JKS"
        properties = [
            word for name, value in settings.items() for word in ("--producer-property", f"{name}={value}")
        ]
        broker.create_topic("orders")
        done = run_plain("kafka-console-producer", "--topic", "orders", *properties, stdin=b"a\n")
        assert (done.code, done.err) == (0, "")
        assert len(broker.records("orders")) == 1


def test_records_are_sent_and_read_with_unsigned_tokens(run_plain: Run, tmp_path: Path) -> None:
    own = tmp_path / "client.properties"
    with Broker(sasl="OAUTHBEARER") as broker:
        own.write_text("".join(f"{name}={value}\n" for name, value in broker.client_settings("java").items()))
        assert run_plain("produce", "orders", "a", "--command-config", str(own)).code == 0
        done = run_plain("consume", "orders", "--max-messages=1", "--command-config", str(own))
        assert (done.code, done.out) == (0, "a\n")


def test_command_replaces_its_connection_before_the_session_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    class StoppedClock(SystemClock):
        elapsed_ms = 0

        def monotonic_ms(self) -> int:
            return StoppedClock.elapsed_ms

    def connect_and_count(host, port):
        opened_at_ms.append(StoppedClock.elapsed_ms)
        return connect(host, port)

    monkeypatch.setattr(connection, "SystemClock", StoppedClock)
    opened_at_ms = []
    with Broker({"connections.max.reauth.ms": 600_000}, sasl="PLAIN") as broker:
        settings = ClientSettings(broker.client_settings("java"))
        connect = connection.make_connector(settings)
        with Cluster.bootstrap(broker.bootstrap_servers, settings, connect=connect_and_count) as cluster:
            for elapsed_ms in range(0, 700_000, 50_000):
                StoppedClock.elapsed_ms = elapsed_ms
                assert cluster.send(MetadataRequest(topics=[])).brokers
    assert opened_at_ms == [0, 300_000, 600_000]


def test_missing_token_is_reported_before_librdkafka_starts(tmp_path: Path) -> None:
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.token.endpoint.url": (tmp_path / "missing.jwt").as_uri(),
    }
    with pytest.raises(CommandError, match=r"failed to get a token from .*missing\.jwt"):
        security_settings(ClientSettings(settings))
