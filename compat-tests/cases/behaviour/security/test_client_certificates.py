"""Mutual TLS: which certificates a listener trusts, and the principals that it derives from them."""

from __future__ import annotations

import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from pykbroker_conformance.frame import (
    Brokers,
    Closed,
    Exclusive,
    Kafka,
    Listener,
    NotObservable,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import BROKER, CONFIG_APIS, overridden
from pykbroker_conformance.frame.connection import Connection
from pykbroker_conformance.harness.rawwire import parse_address
from wire.errors import ErrorCode
from wire.messages.create_delegation_token import CreateDelegationTokenRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.metadata import MetadataRequest

RULES = "RULE:^CN=([^,]+),OU=lower$/$1/L,RULE:^CN=([^,]+),OU=upper$/$1/U,RULE:^CN=([^,]+),OU=([^,]+)$/$1@$2/,DEFAULT"
# Subjects in OpenSSL's notation, which reverses the order of RFC 2253.
PRINCIPALS = {
    "/OU=lower/CN=Alice": "alice",
    "/OU=upper/CN=Alice": "ALICE",
    "/OU=Sales/CN=Alice": "Alice@Sales",
    "/O=Example/OU=lower/CN=Alice": "CN=Alice,OU=lower,O=Example",
    "/O=Example, Inc./CN=Alice": r"CN=Alice,O=Example\, Inc.",
    "/O= /CN=Alice": r"CN=Alice,O=\ ",
    "/CN=Alice/emailAddress=a@b": "1.2.840.113549.1.9.1=#1603614062,CN=Alice",
}
MUTUAL_TLS = (
    Exclusive(),
    Brokers(at_most=1),
    Listener("SSL"),
    Setting("ssl.client.auth", one_of=("required",)),
    Setting("ssl.principal.mapping.rules", one_of=(RULES,)),
    Setting("ssl.truststore.location"),
)

certificate_case = partial(case, versions="latest", feature="TLS", needs=MUTUAL_TLS, profile="connections")


class Client:
    """A client with a new self-signed certificate, whose files are `path` with a suffix."""

    def __init__(self, kafka: Kafka, path: Path, subject: str) -> None:
        if shutil.which("openssl") is None:
            raise NotObservable("openssl is not installed")
        self._kafka = kafka
        self.certificate = path.with_suffix(".pem")
        key = path.with_suffix(".key")
        command = ["openssl", "req", "-x509", "-nodes", "-subj", subject]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        command += ["-keyout", str(key), "-out", str(self.certificate)]
        subprocess.run(command, check=True, capture_output=True, timeout=60)
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname = False
        self._context.verify_mode = ssl.CERT_NONE
        self._context.load_cert_chain(self.certificate, key)

    def request(self, request: Any) -> Any:
        """Send a request on a new connection."""
        address = parse_address(self._kafka.broker_info.listeners["SSL"])
        with Connection(address, self._kafka.trace, self._kafka.version, tls=self._context) as connection:
            return connection.request(request)

    def is_accepted(self) -> bool:
        try:
            self.request(MetadataRequest(topics=[]))
        except (Closed, ssl.SSLError, ConnectionError):
            return False
        return True

    def principal(self) -> str:
        """Return the client's user name, which the broker reports as the owner of a new delegation token."""
        request = CreateDelegationTokenRequest(
            owner_principal_type=None, owner_principal_name=None, max_lifetime_ms=1000
        )
        response = self.request(request)
        if response.error_code == ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED:
            raise NotObservable("delegation.token.secret.key is not set")
        assert response.error_code == 0
        return str(response.principal_name)


@contextmanager
def trusting(kafka: Kafka, trust_store: Path) -> Iterator[None]:
    """Replace the trust store. Each change uses a new connection, because this profile soon closes idle ones."""
    key = "listener.name.ssl.ssl.truststore.location"
    kafka.reconnect()
    with overridden(kafka, BROKER, str(kafka.home), key, trust_store):
        try:
            yield
        finally:
            kafka.reconnect()


@certificate_case(CreateDelegationTokenRequest, why="KIP-371; SslPrincipalMapper", also=CONFIG_APIS)
def test_principal_of_a_certificate(kafka: Kafka, tmp_path: Path) -> None:
    """The first rule that matches the whole subject gives the user name. DEFAULT gives the subject as in RFC 2253."""
    clients = {
        subject: Client(kafka, tmp_path / str(number), subject) for number, subject in enumerate(PRINCIPALS)
    }
    trust_store = tmp_path / "trusted.pem"
    trust_store.write_bytes(b"".join(client.certificate.read_bytes() for client in clients.values()))
    with trusting(kafka, trust_store):
        eventually(lambda: all(client.is_accepted() for client in clients.values()))
        assert {subject: client.principal() for subject, client in clients.items()} == PRINCIPALS


@certificate_case(IncrementalAlterConfigsRequest, why="KIP-226; SslFactory.reconfigure", also=CONFIG_APIS)
def test_trust_store_is_replaced(kafka: Kafka, tmp_path: Path) -> None:
    """A listener whose trust store changes dynamically accepts new connections only if the new store trusts the client."""
    alice = Client(kafka, tmp_path / "alice", "/CN=alice")
    bob = Client(kafka, tmp_path / "bob", "/CN=bob")
    for trusted, other in (alice, bob), (bob, alice):
        with trusting(kafka, trusted.certificate):
            eventually(trusted.is_accepted)
            assert not other.is_accepted()
