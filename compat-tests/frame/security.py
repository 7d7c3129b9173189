"""The client side of TLS, SASL/PLAIN, SASL/SCRAM (RFC 5802) and SASL/OAUTHBEARER (RFC 7628) with unsigned tokens."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import os
import ssl
import time
from dataclasses import dataclass
from functools import cache
from typing import Any

from pykbroker_conformance.frame.connection import Connection
from wire.errors import ErrorCode
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest

HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


class AuthenticationFailed(AssertionError):
    """The broker rejected the handshake or the credentials, with error `code` and message `text`."""

    def __init__(self, code: int, text: str | None) -> None:
        super().__init__(f"authentication failed: {ErrorCode(code)!r} {text or ''}")
        self.code = code
        self.text = text


@dataclass(frozen=True)
class Login:
    """The credentials for a listener. With `token`, user and password are a delegation token's ID and HMAC."""

    protocol: str
    user: str | None = None
    password: str | None = None
    mechanism: str = "PLAIN"
    token: bool = False

    @property
    def uses_sasl(self) -> bool:
        return self.protocol in ("SASL_PLAINTEXT", "SASL_SSL")


@cache
def tls_context(protocol: str, ca_file: str | None) -> ssl.SSLContext | None:
    """Return the context for SSL and SASL_SSL. Without `ca_file`, it accepts any certificate."""
    if protocol not in ("SSL", "SASL_SSL"):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if ca_file is None:
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(ca_file)
    return context


def authenticate(connection: Connection, login: Login) -> Any:
    """Authenticate and return the last SaslAuthenticate response, or None if the listener needs no SASL."""
    if login.user is None or not login.uses_sasl:
        return None
    response = connection.request(SaslHandshakeRequest(mechanism=login.mechanism), 1)
    if response.error_code:
        raise AuthenticationFailed(response.error_code, f"mechanisms: {', '.join(response.mechanisms)}")
    if login.mechanism == "PLAIN":
        return step(connection, plain(login.user, login.password or ""))
    if login.mechanism == "OAUTHBEARER":
        return step(connection, bearer(login.user))
    return scram(connection, login)


def step(connection: Connection, data: bytes) -> Any:
    response = connection.request(SaslAuthenticateRequest(auth_bytes=data))
    if response.error_code:
        raise AuthenticationFailed(response.error_code, response.error_message)
    return response


def plain(user: str, password: str) -> bytes:
    return b"\0".join([b"", user.encode(), password.encode()])


def bearer(user: str, lifetime_s: float = 3600) -> bytes:
    """Return the OAUTHBEARER message with an unsigned token for this user."""
    now_s = time.time()
    parts = {"alg": "none"}, {"sub": user, "iat": now_s - 7200, "exp": now_s + lifetime_s}
    header, claims = (base64.urlsafe_b64encode(json.dumps(each).encode()).rstrip(b"=") for each in parts)
    return b"n,,\x01auth=Bearer %s.%s.\x01\x01" % (header, claims)


def scram(connection: Connection, login: Login) -> Any:
    """Run the SCRAM exchange and verify the server's signature."""
    name = HASHES[login.mechanism]
    nonce = base64.b64encode(os.urandom(18)).decode()
    user = (login.user or "").replace("=", "=3D").replace(",", "=2C")
    first = f"n={user},r={nonce}" + (",tokenauth=true" if login.token else "")
    challenge = step(connection, f"n,,{first}".encode()).auth_bytes.decode()
    parts = dict(part.split("=", 1) for part in challenge.split(","))
    assert parts["r"].startswith(nonce), "the server's nonce does not start with the client's"
    salted = hashlib.pbkdf2_hmac(
        name, (login.password or "").encode(), base64.b64decode(parts["s"]), int(parts["i"])
    )
    without_proof = f"c=biws,r={parts['r']}"
    signed = f"{first},{challenge},{without_proof}".encode()
    client_key = hmac.digest(salted, b"Client Key", name)
    signature = hmac.digest(hashlib.new(name, client_key).digest(), signed, name)
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature, strict=True))).decode()
    response = step(connection, f"{without_proof},p={proof}".encode())
    expected = hmac.digest(hmac.digest(salted, b"Server Key", name), signed, name)
    assert response.auth_bytes == b"v=" + base64.b64encode(expected), "the server's signature is wrong"
    return response
