"""HTTP basic authentication against a broker's SCRAM credentials, as Redpanda's HTTP ports do it."""

from __future__ import annotations

import hmac
from base64 import b64decode
from collections.abc import Collection
from contextlib import suppress

from pykbroker.base.web.web_server import HttpError
from pykbroker.core.security.scram import HASHES, credential_from_password, parse_credential
from pykbroker.testing.docker.stack.broker import StackBroker


class ScramUsers:
    """An `Authenticator` that accepts all SCRAM users of a broker, or only those in `allowed`."""

    def __init__(self, broker: StackBroker, allowed: Collection[str] | None = None) -> None:
        self._broker = broker
        self._allowed = allowed

    def check(self, authorization: str | None) -> None:
        """Raise HttpError unless an Authorization header has the name and the password of an allowed user."""
        scheme, _, encoded = (authorization or "").partition(" ")
        user = ""
        password = ""
        with suppress(ValueError):
            if scheme.lower() == "basic":
                user, _, password = b64decode(encoded, validate=True).decode().partition(":")
        if not user or not self.is_valid(user, password):
            raise HttpError(
                401, "Unauthorized: use HTTP basic authentication with a SCRAM user of the broker"
            )
        if self._allowed is not None and user not in self._allowed:
            raise HttpError(403, f"Forbidden: {user} is not a superuser")

    def is_valid(self, user: str, password: str) -> bool:
        for mechanism, text in self._broker.user_config(user).items():
            if mechanism in HASHES:
                stored = parse_credential(text)
                given = credential_from_password(mechanism, password, stored.salt, stored.iterations)
                if hmac.compare_digest(given.stored_key, stored.stored_key):
                    return True
        return False
