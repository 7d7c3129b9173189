"""Passwords and keys never appear in the debug log, in responses or in startup errors."""

from __future__ import annotations

import subprocess
import sys
from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key, pkcs12
from cryptography.x509 import load_pem_x509_certificate

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.support.processes.process import ENVIRON, ServerProcess
from tests.support.waiting import DEADLINE_S, eventually

SECRETS = {
    "store": "planted-store-password",
    "plain": "planted-plain-password",
    "first": "planted-first-password",
    "token": "planted-token-secret",
    "later": "planted-later-password",
    "typo": "planted-mistyped-password",
    "dynamic": "planted-dynamic-password",
}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def settings(folder: Path) -> dict[str, str]:
    made = create_certificates(str(folder / "tls"))
    pem = Path(made.broker).read_bytes()
    store = pkcs12.serialize_key_and_certificates(
        b"broker",
        load_pem_private_key(pem, None),  # an EC key
        load_pem_x509_certificate(pem),
        None,
        BestAvailableEncryption(SECRETS["store"].encode()),
    )
    (folder / "broker.p12").write_bytes(store)
    return {
        "listeners": "SASL_SSL://localhost:0",
        "ssl.keystore.type": "PKCS12",
        "ssl.keystore.location": str(folder / "broker.p12"),
        "ssl.keystore.password": SECRETS["store"],
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{PLAIN} user_admin="{SECRETS["plain"]}";',
        "pykbroker.create.users": f'alice="{SECRETS["first"]}"',
        "delegation.token.secret.key": SECRETS["token"],
    }


def saved(folder: Path, values: dict[str, str]) -> Path:
    """Write the settings to a server.properties file, and return its path."""
    file = folder / "server.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in values.items()))
    return file


def secrets_in(said: str) -> list[str]:
    """Return the names of the secrets that appear in the text, literally or in Base64."""
    return [
        name
        for name, secret in SECRETS.items()
        if secret in said or b64encode(secret.encode()).decode().rstrip("=") in said
    ]


def client(folder: Path, broker: ServerProcess, user: str, password: str, mechanism: str) -> AdminClient:
    login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(folder / "tls/ca.pem")}
    return AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0, **tls, **login})


def response_or_error(future: Any) -> str:
    """Return the response or the error."""
    try:
        return repr(future.result(DEADLINE_S))
    except KafkaException as error:
        return str(error)


def test_running_broker_reveals_no_secret(tmp_path: Path) -> None:
    file = saved(tmp_path, settings(tmp_path))
    broker = ServerProcess(
        tmp_path, "--config", str(file), "--log-level", "debug", default_options=False, environ=ENVIRON
    ).start()
    try:
        admin = client(tmp_path, broker, "admin", SECRETS["plain"], "PLAIN")
        resource = ConfigResource(ConfigResource.Type.BROKER, "0")
        [described] = admin.describe_configs([resource]).values()
        responses = [
            f"{name}={entry.value} {[each.value for each in entry.synonyms.values()]}"
            for name, entry in described.result(DEADLINE_S).items()
        ]
        assert len(responses) > 200
        for value in (f'{PLAIN} user_admin="{SECRETS["dynamic"]}" broken"', SECRETS["dynamic"]):
            name = "listener.name.sasl_ssl.plain.sasl.jaas.config"
            entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            changed = ConfigResource(ConfigResource.Type.BROKER, "0", incremental_configs=[entry])
            responses += map(response_or_error, admin.incremental_alter_configs([changed]).values())
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        wanted = UserScramCredentialUpsertion("bob", info, SECRETS["later"].encode())
        responses += map(response_or_error, admin.alter_user_scram_credentials([wanted]).values())
        client(tmp_path, broker, "bob", SECRETS["later"], "SCRAM-SHA-256").list_topics(timeout=DEADLINE_S)
        for mechanism in ("PLAIN", "SCRAM-SHA-256"):
            wrong = client(tmp_path, broker, "alice", SECRETS["typo"], mechanism)
            with pytest.raises(KafkaException) as refused:
                wrong.list_topics(timeout=3)
            responses.append(str(refused.value))
        # The last client keeps connecting after its request has timed out.
        eventually(lambda: "authentication as 'alice' failed" in broker.err)
    finally:
        broker.stop()
    assert secrets_in("\n".join([broker.out, broker.err, *responses])) == []


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", f'{PLAIN} user_admin="{SECRETS["plain"]}'),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", SECRETS["plain"]),
        ("pykbroker.create.users", SECRETS["first"]),
        ("ssl.keystore.password", SECRETS["typo"]),
        ("ssl.keystore.key", SECRETS["store"]),
        ("ssl.truststore.certificates", SECRETS["store"]),
    ],
)
def test_startup_error_reveals_no_secret(tmp_path: Path, name: str, value: str) -> None:
    file = saved(tmp_path, settings(tmp_path) | {name: value})
    command = [sys.executable, "-m", "pykbroker", "serve", "--config", str(file), "--log-level", "debug"]
    done = subprocess.run(
        command, cwd=tmp_path, env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S
    )
    assert done.returncode == 78, done.stderr
    assert done.stderr.splitlines()[-1].startswith("pykbroker: ")
    assert secrets_in(done.stdout + done.stderr) == []
