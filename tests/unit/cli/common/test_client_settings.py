"""The commands accept client settings in the spellings of several libraries and in environment files."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.setting_names import canonical_name, to_librdkafka
from pykbroker.tools.client.settings import ClientSettings
from tests.support.cli.fixtures import Run


@pytest.mark.parametrize(
    "name", ["sasl.mechanism", "sasl.mechanisms", "sasl_mechanism", "SASL.MECHANISM", "KAFKA_SASL_MECHANISM"]
)
def test_spellings_of_a_setting_have_one_canonical_name(name: str) -> None:
    assert canonical_name(name) == "sasl.mechanism"


@pytest.mark.parametrize(
    "text",
    [
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n",
        'export SECURITY_PROTOCOL=SASL_PLAINTEXT\nexport SASL_MECHANISM="PLAIN"\n'
        "export SASL_USERNAME=alice\nexport SASL_PASSWORD='secret'\n",
        "security_protocol=sasl_plaintext\nsasl_mechanism=PLAIN\nsasl_plain_username=alice\nsasl_plain_password=secret\n",
    ],
)
def test_credentials_are_accepted_in_the_format_of_each_client(
    text: str, run_plain: Run, tmp_path: Path
) -> None:
    with Broker(sasl="PLAIN", users={"alice": "secret"}) as broker:
        config_file = tmp_path / "client"
        config_file.write_text(f"{text}bootstrap_servers={broker.bootstrap_servers}\n")
        done = run_plain("topics", "--command-config", str(config_file))
        assert (done.code, "ignoring" in done.err) == (0, False)


def test_bootstrap_option_overrides_the_file_and_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYKBROKER_BOOTSTRAP_SERVER", "of.the.environment:1")
    named = ClientSettings({"metadata.broker.list": "of.the.file:1"})
    assert named.servers("of.the.option:1") == "of.the.option:1"
    assert named.servers(None) == "of.the.file:1"
    assert ClientSettings({}).servers(None) == "of.the.environment:1"
    monkeypatch.delenv("PYKBROKER_BOOTSTRAP_SERVER")
    assert ClientSettings({}).servers(None) == "127.0.0.1:9092"


def test_unknown_setting_is_reported_with_a_suggestion(run: Run, broker: Broker, tmp_path: Path) -> None:
    config_file = tmp_path / "client.properties"
    config_file.write_text("secruity.protocol=PLAINTEXT\nkey.deserializer=x\nlinger.ms=5\n")
    done = run("topics", "--command-config", str(config_file))
    expected = (
        "ignoring secruity.protocol, which is not a Kafka client setting; did you mean security.protocol?"
    )
    assert [line for line in done.err.splitlines() if "ignoring" in line] == [
        f"--command-config {config_file}: {expected}"
    ]


@pytest.mark.slower
def test_certificate_verification_can_be_disabled(run_plain: Run, tmp_path: Path) -> None:
    config_file = tmp_path / "client.properties"
    config_file.write_text("security.protocol=SSL\nenable.ssl.certificate.verification=false\n")
    with Broker(tls=True) as broker:
        address = broker.bootstrap_servers
        assert (
            run_plain("topics", "--bootstrap-server", address, "--command-config", str(config_file)).code == 0
        )


def test_java_settings_are_translated_for_librdkafka() -> None:
    given = {
        "fetch.max.wait.ms": "9",
        "buffer.memory": "33554432",
        "auto.offset.reset": "none",
        "partition.assignment.strategy": "org.apache.kafka.clients.consumer.RangeAssignor, cooperative-sticky",
        "key.serializer": "org.apache.kafka.common.serialization.StringSerializer",
        "linger.ms": "5",
    }
    assert to_librdkafka(given) == {
        "fetch.wait.max.ms": "9",
        "queue.buffering.max.kbytes": "32768",
        "auto.offset.reset": "error",
        "partition.assignment.strategy": "range,cooperative-sticky",
        "linger.ms": "5",
    }


def test_quotes_are_stripped_and_tilde_is_expanded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/a")
    given = {
        "security.protocol": '"SASL_SSL"',
        "ssl.truststore.location": "~/ca.pem",
        "sasl.username": "'alice'",
        "sasl.password": '"secret"',  # Quotes may be part of a password.
    }
    assert ClientSettings(given).values == {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.location": "/home/a/ca.pem",
        "sasl.username": "alice",
        "sasl.password": '"secret"',
    }
