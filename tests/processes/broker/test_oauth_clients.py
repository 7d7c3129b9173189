"""Client libraries authenticate with OAUTHBEARER tokens of an identity provider whose keys are in a file."""

from __future__ import annotations

import json
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
import trustme
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from pykbroker.config.jaas import OAUTH_MODULE
from pykbroker.testing.broker import Broker
from tests.support.identity_provider import AUDIENCE, ISSUER, IdentityProvider
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_MS, DEADLINE_S, eventually

IGNORE_KAFKA_PYTHON_WARNINGS = pytest.mark.filterwarnings("ignore:.*_text is deprecated:DeprecationWarning")


@pytest.fixture(scope="module")
def provider() -> IdentityProvider:
    return IdentityProvider(time.time)


@pytest.fixture(scope="module")
def broker(provider: IdentityProvider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    keys: Path = tmp_path_factory.mktemp("idp") / "jwks.json"
    keys.write_bytes(provider.keys)
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
    }
    with Broker(settings) as made:
        yield made


def confluent_settings(broker: Broker, token: Callable[[], str], **others: Any) -> dict[str, Any]:
    return {
        "bootstrap.servers": broker.bootstrap_servers,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": lambda _config: (token(), time.time() + 300),
        **{name.replace("_", "."): value for name, value in others.items()},
    }


def kafka_python_settings(broker: Broker, token: Callable[[], str], **extensions: str) -> dict[str, Any]:
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):
        def token(self) -> str:
            return token()

        def extensions(self) -> dict[str, str]:
            return extensions

    return {
        "bootstrap_servers": broker.bootstrap_servers,
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": "OAUTHBEARER",
        "sasl_oauth_token_provider": Tokens(),
    }


def test_confluent_kafka_authenticates_with_a_token(broker: Broker, provider: IdentityProvider) -> None:
    producer = Producer(confluent_settings(broker, lambda: provider.token("alice")))
    producer.produce("of-confluent", b"hello")
    assert producer.flush(DEADLINE_S) == 0
    reading = confluent_settings(
        broker, lambda: provider.token("bob"), group_id="g", auto_offset_reset="earliest"
    )
    consumer = Consumer(reading)
    consumer.subscribe(["of-confluent"])
    record = consumer.poll(DEADLINE_S)
    assert record is not None
    assert record.value() == b"hello"
    consumer.close()


@IGNORE_KAFKA_PYTHON_WARNINGS
def test_kafka_python_authenticates_with_a_token(broker: Broker, provider: IdentityProvider) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    producer = KafkaProducer(**kafka_python_settings(broker, lambda: provider.token("alice"), traceId="1"))
    producer.send("of-kafka-python", b"hello").get(DEADLINE_S)
    producer.close()
    consumer = KafkaConsumer(
        "of-kafka-python",
        group_id="of-kafka-python",
        auto_offset_reset="earliest",
        consumer_timeout_ms=DEADLINE_MS,
        **kafka_python_settings(broker, lambda: provider.token("bob")),
    )
    assert next(consumer).value == b"hello"
    consumer.close()


def test_expired_token_is_rejected(broker: Broker, provider: IdentityProvider) -> None:
    def expired() -> str:
        return provider.token("alice", exp=int(time.time()) - 60)

    errors: list[str] = []
    settings = confluent_settings(broker, expired) | {"error_cb": lambda error: errors.append(str(error))}
    client = AdminClient(settings)
    with pytest.raises(KafkaException):
        client.list_topics(timeout=5)

    def has_reported_the_cause() -> bool:
        client.poll(0)
        return any("invalid_token" in each or "expired" in each for each in errors)

    eventually(has_reported_the_cause, what=lambda: f"an error about the token in {errors}")


def test_command_authenticates_with_a_token_file(
    broker: Broker, provider: IdentityProvider, tmp_path: Path
) -> None:
    """Another program is expected to refresh the file."""
    (tmp_path / "token.jwt").write_text(provider.token("alice"))
    settings = tmp_path / "client.properties"
    settings.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
        f"sasl.oauthbearer.token.endpoint.url={(tmp_path / 'token.jwt').as_uri()}\n"
    )
    command = [*PYKBROKER, "topic", "create", "of-a-command"]
    where = ["--bootstrap-server", broker.bootstrap_servers, "--command-config", str(settings)]
    done = subprocess.run([*command, *where], env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (done.returncode, done.stdout) == (0, "Created topic of-a-command.\n"), done.stderr
    produce = [*command[:3], "produce", "of-a-command", "a"]
    done = subprocess.run([*produce, *where], env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (done.returncode, done.stderr) == (0, "1 record written to of-a-command\n")
    (tmp_path / "token.jwt").write_text(provider.token("alice", aud="billing"))
    done = subprocess.run([*command, *where], env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S)
    assert done.returncode == 69
    assert "audience" in done.stderr


@contextmanager
def token_endpoint(provider: IdentityProvider, authority: trustme.CA) -> Iterator[str]:
    """Serve tokens over HTTPS, and yield the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            body = json.dumps({"access_token": provider.token("alice")}).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}/token"
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    ("trust", "output"),
    [
        ("https.ca.location=ca.pem", "1 record written"),
        ("https.ca.pem={pem}", "1 record written"),
        ('sasl.jaas.config={module} required ssl.truststore.location="ca.pem";', "1 record written"),
        ("https.ca.location=probe", "to trust a private CA, give the option ssl.truststore.location"),
        ('sasl.jaas.config={module} required ssl.crl.location="crl";', "ssl.crl.location is not supported"),
    ],
)
def test_command_trusts_the_private_ca_of_the_provider(broker, provider, tmp_path, trust, output) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    pem = authority.cert_pem.bytes().decode().replace("\n", "\\n")
    with token_endpoint(provider, authority) as url:
        (tmp_path / "client").write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={url}\n"
            "sasl.oauthbearer.client.id=alice\nsasl.oauthbearer.client.secret=secret\n"
            + trust.format(pem=pem, module=OAUTH_MODULE)
        )
        command = (
            f"produce private-ca a --command-config client --bootstrap-server {broker.bootstrap_servers}"
        )
        done = subprocess.run(
            [*PYKBROKER, *command.split()], cwd=tmp_path, env=ENVIRON, capture_output=True, text=True
        )
    assert output in done.stderr
    assert "security.protocol" not in done.stderr


def test_unsecured_tokens_work_as_in_the_kafka_documentation() -> None:
    """Its first example sets options on the login module, and names no callback handler class."""
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.jaas.config": f'{module} unsecuredLoginStringClaim_sub="admin";',
    }
    with Broker(settings) as broker:
        unsecured = {
            "enable.sasl.oauthbearer.unsecure.jwt": "true",
            "sasl.oauthbearer.config": "principal=alice",
        }
        own = {name: value for name, value in confluent_settings(broker, str).items() if name != "oauth_cb"}
        assert AdminClient({**own, **unsecured}).list_topics(timeout=DEADLINE_S).brokers
