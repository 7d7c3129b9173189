"""The individual steps of SASL authentication, for cases that test the exchange itself."""

from __future__ import annotations

import base64
import hashlib
import hmac
from typing import Any

from pykbroker_conformance.frame.connection import Connection
from pykbroker_conformance.frame.kafka import Kafka
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest

REFUSED = (ErrorCode.SASL_AUTHENTICATION_FAILED, b"")  # The response to invalid credentials.


def handshake(connection: Connection, mechanism: str = "PLAIN", version: int = 1) -> Any:
    return connection.request(SaslHandshakeRequest(mechanism=mechanism), version)


def token(connection: Connection, data: bytes, version: int | None = None) -> Any:
    return connection.request(SaslAuthenticateRequest(auth_bytes=data), version)


def secret(kafka: Kafka, user: str = "alice") -> bytes:
    return kafka.broker_info.accounts[user].password.encode()


def plain(kafka: Kafka, user: str = "alice") -> bytes:
    """Return the user's valid PLAIN message."""
    return b"\0" + user.encode() + b"\0" + secret(kafka, user)


def authenticated(kafka: Kafka, connection: Connection) -> Connection:
    """Authenticate the connection as alice with PLAIN."""
    assert token(after_handshake(connection), plain(kafka)).error_code == 0
    return connection


def is_authenticated(connection: Connection) -> bool:
    """Return whether a request that requires authentication succeeds."""
    return bool(connection.request(MetadataRequest(topics=[])).brokers)


def after_handshake(connection: Connection, mechanism: str = "PLAIN") -> Connection:
    handshake(connection, mechanism)
    return connection


class Exchange:
    """A SCRAM-SHA-256 exchange up to the server's first message."""

    def __init__(self, kafka: Kafka, connection: Connection) -> None:
        self.first = "n=alice,r=fyko"
        handshake(connection, "SCRAM-SHA-256")
        self.challenge = token(connection, b"n,," + self.first.encode()).auth_bytes.decode()
        self.parts = dict(part.split("=", 1) for part in self.challenge.split(","))
        salt = base64.b64decode(self.parts["s"])
        iterations = int(self.parts["i"])
        self.salted = hashlib.pbkdf2_hmac("sha256", secret(kafka), salt, iterations)

    def final(self, nonce: str) -> bytes:
        """Return the client-final message for this nonce, with a valid proof."""
        bare = f"c=biws,r={nonce}"
        key = hmac.digest(self.salted, b"Client Key", "sha256")
        signed = f"{self.first},{self.challenge},{bare}".encode()
        signature = hmac.digest(hashlib.sha256(key).digest(), signed, "sha256")
        proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
        return f"{bare},p={base64.b64encode(proof).decode()}".encode()
