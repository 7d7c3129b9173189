"""A security setting is enforced, stops startup, or is named in a warning. It is never dropped silently."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from pykbroker.config import loading
from pykbroker.config.jaas import PLAIN_MODULE
from pykbroker.config.loading import NamedOptions, load
from pykbroker.errors import ConfigError
from pykbroker.testing import Broker
from tests.support.waiting import DEADLINE_S, eventually

JAAS = f'{PLAIN_MODULE} required user_alice="hunter2";'
MIXED = "listeners=PLAINTEXT://:1,SSL://:2,SASL_PLAINTEXT://:3"
ZOOKEEPER = "zookeeper.connect=zk:2181"


@pytest.mark.parametrize(
    ("setting", "context", "reason"),
    [
        ("listener.name.plaintext.ssl.client.auth=required", MIXED, "is PLAINTEXT, so it does not use TLS"),
        ("listener.name.sasl_plaintext.ssl.keystore.location=a", MIXED, "does not use TLS"),
        (f"listener.name.plaintext.plain.sasl.jaas.config={JAAS}", MIXED, "does not use SASL"),
        ("listener.name.ssl.sasl.enabled.mechanisms=PLAIN", MIXED, "is SSL, so it does not use SASL"),
        ("listener.name.controller.ssl.client.auth=required", MIXED, "is PLAINTEXT"),
        ("listener.name.ssl.plain.ssl.client.auth=required", MIXED, "no listener ssl.plain"),
        ("listener.name.ssl.authorizer.class.name=A", MIXED, "cannot be set for one listener"),
        ("listener.name.b.ssl.client.auth=required", "listener.security.protocol.map=B:SSL", "no listener b"),
        (f"sasl.jaas.config={JAAS}", "listeners=SSL://:1", "no listener uses SASL"),
        ("sasl.oauthbearer.jwks.endpoint.url=file:///keys", "listeners=SSL://:1", "no listener uses SASL"),
        ("ssl.keystore.location=a", "listeners=SASL_PLAINTEXT://:1", "no listener uses SSL"),
        ("ssl.client.auth=required", "pykbroker.metrics.listen=SSL://:1", "the metrics port"),
        ("zookeeper.ssl.truststore.location=a", ZOOKEEPER, "zookeeper.ssl.client.enable is false"),
        ("zookeeper.ssl.client.enable=true", MIXED, "zookeeper.connect is not set"),
        ("password.encoder.secret=hunter2", "num.partitions=1", "stored unencrypted"),
        ("control.plane.listener.name=SSL", MIXED, "listener PLAINTEXT (PLAINTEXT)"),
    ],
)
def test_setting_without_effect_gets_a_warning(setting: str, context: str, reason: str) -> None:
    [warning] = load(sets=[setting, context]).notes.warnings
    assert warning.startswith(f"{setting.partition('=')[0]} (from --set) has no effect: ")
    assert reason in warning
    assert "hunter2" not in warning


def test_enforced_settings_get_no_warning() -> None:
    sets = [
        MIXED,
        "listener.name.ssl.ssl.client.auth=required",
        "listener.name.plaintext.ssl.client.auth=none",
        f"listener.name.sasl_plaintext.plain.sasl.jaas.config={JAAS}",
        "pykbroker.metrics.listen=SSL://127.0.0.1:4",
        "listener.name.metrics.ssl.client.auth=required",
    ]
    assert load(sets=sets).notes.warnings == ()


def test_client_certificates_for_a_plaintext_metrics_port_stop_startup() -> None:
    with pytest.raises(ConfigError, match=r"listener\.name\.metrics"):
        load(sets=["pykbroker.metrics.listen=9308", "listener.name.metrics.ssl.client.auth=required"])


@pytest.mark.parametrize("variable", ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_TOOL_OPTIONS", "_JAVA_OPTIONS"])
def test_jaas_file_without_a_sasl_listener_gets_a_warning(variable: str, tmp_path: Path) -> None:
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {JAAS} }};")
    [warning] = load(
        environ={variable: f"-Djava.security.auth.login.config={tmp_path / 'jaas'}"}
    ).notes.warnings
    assert warning.startswith(f"sasl.jaas.config (from {variable}) has no effect")


@pytest.mark.parametrize(
    ("option", "sets", "fix"),
    [
        ("zookeeper.client.secure=true", [ZOOKEEPER], "zookeeper.ssl.client.enable=true"),
        ("jdk.tls.server.protocols=TLSv1.3", [MIXED], "ssl.enabled.protocols"),
        ("com.sun.net.ssl.checkRevocation=true", [MIXED], "revocation"),
        ("javax.net.ssl.trustStore=ca.jks", [MIXED, "ssl.client.auth=required"], "ssl.truststore.location"),
    ],
)
def test_jvm_option_that_kafka_would_enforce_stops_startup(option: str, sets: list[str], fix: str) -> None:
    environ = {"KAFKA_OPTS": f"-Xmx1g -D{option}"}
    with pytest.raises(ConfigError, match=f"-D{option}: .*{fix}.*from KAFKA_OPTS"):
        load(environ=environ, sets=sets)
    load(environ=environ)  # Kafka would ignore it here too.


def test_other_jvm_security_option_gets_a_warning() -> None:
    [warning] = load(environ={"KAFKA_OPTS": "-Djavax.net.ssl.keyStorePassword=hunter2 -Da=b"}).notes.warnings
    assert warning.startswith("-Djavax.net.ssl.keyStorePassword (from KAFKA_OPTS) has no effect")
    assert "hunter2" not in warning


def test_sasl_to_zookeeper_stops_startup(tmp_path: Path) -> None:
    (tmp_path / "jaas").write_text('Client { DigestLoginModule required username="a" password="b"; };')
    option = f"-Djava.security.auth.login.config={tmp_path / 'jaas'}"
    with pytest.raises(ConfigError, match="section Client asks for SASL to ZooKeeper"):
        load(environ={"KAFKA_OPTS": option}, sets=[ZOOKEEPER])
    load(environ={"KAFKA_OPTS": option})
    load(environ={"KAFKA_OPTS": f"{option} -Dzookeeper.sasl.client=false"}, sets=[ZOOKEEPER])


def test_listen_option_does_not_remove_security_silently() -> None:
    def warnings(listen: str, listeners: str) -> tuple[str, ...]:
        return load(environ={"KAFKA_LISTENERS": listeners}, options=NamedOptions(listen)).notes.warnings

    with pytest.raises(ConfigError, match=r"from KAFKA_LISTENERS.*give SASL_SSL://h:1, or PLAINTEXT://h:1"):
        warnings("h:1", "SASL_SSL://:2,CONTROLLER://:3")
    assert warnings("SASL_SSL://h:1", "SASL_SSL://:2") == warnings("h:1", "PLAINTEXT://:2") == ()
    for listen, listeners in (
        ("PLAINTEXT://h:1", "SSL://:2"),
        ("h:1", "PLAINTEXT://:2,SSL://:3"),
        ("h:1", "PLAINTEXT://:2,CONTROLLER://127.0.0.1:3"),
    ):
        assert warnings(listen, listeners) == (
            f"--listen {listen} replaces listeners={listeners} (from KAFKA_LISTENERS)",
        )


def test_variables_that_bitnamis_mounted_file_overrides_get_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").write_text("listeners=SASL_PLAINTEXT://:1")
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {JAAS} }};")
    monkeypatch.setattr(loading, "MOUNTED_FILES", (str(tmp_path / "file"),))
    option = f"-Djava.security.auth.login.config={tmp_path / 'jaas'}"
    loaded = load(environ={"KAFKA_CLIENT_USERS": "bob", "KAFKA_OPTS": option})
    assert loaded.notes.warnings[0].startswith("Ignoring KAFKA_CLIENT_USERS, as")
    assert loaded.config.text("sasl.jaas.config") == JAAS


def test_test_broker_warns_about_static_and_dynamic_settings(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logging.getLogger("pykbroker"), "propagate", True)
    name = "listener.name.plaintext.ssl.client.auth"
    with Broker({"sasl.enabled.mechanisms": "PLAIN"}) as broker:
        assert "sasl.enabled.mechanisms has no effect" in caplog.text
        admin = AdminClient(broker.client_settings())
        entry = ConfigEntry(name, "required", incremental_operation=AlterConfigOpType.SET)
        [done] = admin.incremental_alter_configs(
            [ConfigResource("broker", "0", incremental_configs=[entry])]
        ).values()
        done.result(DEADLINE_S)
        eventually(lambda: f"The dynamic setting {name} has no effect" in caplog.text)
