"""Redpanda's TLS settings and the authentication of its schema registry are enforced."""

import ssl
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path

import pytest
import trustme
from confluent_kafka.admin import AdminClient

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.stack.running import Stack
from tests.support.waiting import DEADLINE_S, eventually

TLS = "{enabled: true, cert_file: /tls/cert.pem, key_file: /tls/key.pem%s}"


@contextmanager
def redpanda(folder: Path, config: str) -> Iterator[Stack]:
    authority = trustme.CA()
    issued = authority.issue_cert("localhost", "127.0.0.1")
    authority.cert_pem.write_to_path(folder / "ca.pem")
    issued.cert_chain_pems[0].write_to_path(folder / "cert.pem")
    issued.private_key_pem.write_to_path(folder / "key.pem")
    service = Service("redpanda", "redpandadata/redpanda", ports={9092: [0], 8081: [0]})
    service.environment = {"RP_BOOTSTRAP_USER": "admin:secret"}
    service.files.mount("/tls", str(folder))
    service.files.write("/etc/redpanda/redpanda.yaml", config)
    stack = Stack(Plan([service]).spec)
    try:
        yield stack
    finally:
        stack.stop()


@pytest.mark.slower
def test_kafka_and_registry_use_tls_and_passwords(tmp_path: Path) -> None:
    config = f"""
    redpanda: {{kafka_api_tls: [{TLS % ""}]}}
    schema_registry:
      schema_registry_api: [{{port: 8081, authentication_method: http_basic}}]
      schema_registry_api_tls: [{TLS % ""}]
    """
    with redpanda(tmp_path, config) as stack:
        trust = ssl.create_default_context(cafile=tmp_path / "ca.pem")
        port = int(stack.registry_urls["redpanda"].rpartition(":")[2])
        for credentials, status in (
            (b"", 401),
            (b"admin:wrong", 401),
            (b"eve:secret", 401),
            (b"admin:secret", 200),
        ):
            with closing(HTTPSConnection("localhost", port, context=trust)) as connection:
                connection.request(
                    "GET", "/subjects", headers={"Authorization": b"Basic " + b64encode(credentials)}
                )
                with connection.getresponse() as response:
                    assert response.status == status
        # The registry serves reads before it has created its topic.
        eventually(lambda: "_schemas" in stack.brokers["redpanda"].topics, what="the schemas topic")
        security = {"security.protocol": "SSL", "ssl.ca.location": str(tmp_path / "ca.pem")}
        admin = AdminClient({"bootstrap.servers": stack.bootstrap_servers, **security})
        assert "_schemas" in admin.list_topics(timeout=DEADLINE_S).topics
        del admin
        assert [each.protocol for each in stack.brokers["redpanda"].listeners] == ["SSL", "SASL_PLAINTEXT"]


@pytest.mark.slower
def test_registry_requires_a_client_certificate(tmp_path: Path) -> None:
    tls = TLS % ", require_client_auth: true, truststore_file: /tls/ca.pem"
    with redpanda(tmp_path, f"schema_registry: {{schema_registry_api_tls: [{tls}]}}") as stack:
        trust = ssl.create_default_context(cafile=tmp_path / "ca.pem")

        def status() -> int:
            port = int(stack.registry_urls["redpanda"].rpartition(":")[2])
            with closing(HTTPSConnection("localhost", port, context=trust)) as connection:
                connection.request("GET", "/subjects")
                with connection.getresponse() as response:
                    return response.status

        with pytest.raises((ssl.SSLError, ConnectionError)):
            status()
        trust.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
        assert status() == 200


@pytest.mark.parametrize(
    ("more", "error"),
    [
        (", name: other", "no listener has the name 'other'"),
        (", crl_file: /tls/crl.pem", "crl_file is not supported"),
        (", require_client_auth: true", "truststore_file"),
    ],
)
def test_tls_that_cannot_be_enforced_is_rejected(tmp_path: Path, more: str, error: str) -> None:
    with (
        pytest.raises(StartError, match=error),
        redpanda(tmp_path, f"redpanda: {{kafka_api_tls: [{TLS % more}]}}"),
    ):
        pass
