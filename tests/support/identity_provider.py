"""An OAuth identity provider that publishes a JWKS and issues tokens to its registered clients."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable
from functools import cache
from typing import Any
from urllib.parse import parse_qs

import jwt
import trio
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

ISSUER, AUDIENCE = "https://idp.example", "kafka"
TOKEN_LIFETIME_S = 600


@cache
def signing_key(key: Any, algorithm: str) -> jwt.PyJWK:
    """Return a private key or a shared secret as a JWK, because PyJWT deprecates signing with a raw key."""
    return jwt.PyJWK(jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True), algorithm)


class IdentityProvider:
    """Sign tokens, and serve the key set at /keys and the token endpoint at every other path.

    Attributes:
        secrets: The client secrets by client ID. The client ID becomes the token's subject.
        requests: The paths of the requests received so far.
        forms: The bodies of the token requests received so far.
    """

    def __init__(self, now_s: Callable[[], float], **secrets: str) -> None:
        self.now_s = now_s
        self.secrets = secrets
        self.requests: list[str] = []
        self.forms: list[dict[str, list[str]]] = []
        self.rotate_key("first")

    def rotate_key(self, name: str) -> None:
        self._name, self._key = name, ec.generate_private_key(ec.SECP256R1())

    @property
    def keys(self) -> bytes:
        row = {**ECAlgorithm.to_jwk(self._key.public_key(), as_dict=True), "kid": self._name}
        return json.dumps({"keys": [row]}).encode()

    def token(self, user: str, **claims: Any) -> str:
        """Return a signed JWT for the user. `claims` override the default claims."""
        now = int(self.now_s())
        payload = {
            "iss": ISSUER,
            "aud": AUDIENCE,
            "sub": user,
            "iat": now,
            "exp": now + TOKEN_LIFETIME_S,
        } | claims
        return jwt.encode(payload, signing_key(self._key, "ES256"), "ES256", {"kid": self._name})

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Handle one HTTP request."""
        async with stream:
            request = b""
            while b"\r\n\r\n" not in request:
                request += bytes(await stream.receive_some())
            head, _, body = request.partition(b"\r\n\r\n")
            _, path, _ = head.decode().split(" ", 2)
            self.requests.append(path)
            response = self.keys if path == "/keys" else self._token_response(head.decode(), body.decode())
            status = b"200 OK" if response else b"401 Unauthorized"
            await stream.send_all(
                b"HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n" % (status, len(response)) + response
            )

    def _token_response(self, head: str, form: str) -> bytes:
        """Return the token response, or no bytes if the client's credentials are wrong."""
        (given,) = (line.split()[-1] for line in head.splitlines() if line.startswith("Authorization: Basic"))
        client, _, secret = b64decode(given).decode().partition(":")
        self.forms.append(parse_qs(form))
        if self.secrets.get(client) != secret:
            return b""
        return json.dumps({"access_token": self.token(client), "expires_in": TOKEN_LIFETIME_S}).encode()
