"""HTTP basic authentication with the SASL user names and passwords of the brokers.

The registry verifies a password by authenticating to a broker with it, and caches a success for a minute.
"""

from __future__ import annotations

from base64 import b64decode
from binascii import Error as Base64Error
from hashlib import sha256
from threading import Lock

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.web.web_server import HttpError
from pykbroker.errors import ConfigError, StartError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import AuthenticationFailed, BrokerUnavailable
from pykbroker.tools.client.settings import JAAS, ClientSettings

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
CACHE_TTL_MS = 60_000
MAX_CACHED = 1000


class BrokerAuthenticator:
    """Authenticate clients with the SASL mechanism of `client`, the registry's own connection settings.

    Raises:
        ConfigError: That mechanism does not use a password.
    """

    def __init__(self, servers: str, client: ClientSettings) -> None:
        if client.mechanism not in MECHANISMS:
            fix = f"HTTP basic authentication needs {', '.join(MECHANISMS)}; --no-authentication turns it off"
            raise ConfigError("sasl.mechanism", client.mechanism, fix)
        self._servers = servers
        self._client = client
        self._clock = SystemClock()
        self._salt = self._clock.random_bytes(16)
        self._valid_until_ms: dict[bytes, int] = {}
        self._lock = Lock()

    def check(self, authorization: str | None) -> None:
        """Raise HttpError unless a request's Authorization header has valid credentials."""
        scheme, _, encoded = (authorization or "").partition(" ")
        if scheme.lower() != "basic":
            raise HttpError(
                401, "Authentication required: use HTTP basic authentication with a SASL user of the brokers"
            )
        cache_key = sha256(self._salt + encoded.encode()).digest()
        now_ms = self._clock.monotonic_ms()
        if self._valid_until_ms.get(cache_key, 0) > now_ms:
            return
        try:
            user, colon, password = b64decode(encoded, validate=True).decode().partition(":")
        except (Base64Error, ValueError):
            raise HttpError(401, "The credentials must be NAME:PASSWORD in base64") from None
        if not colon or not user or not password:
            raise HttpError(401, "The credentials have no user name or no password")
        self._authenticate(user, password)
        with self._lock:
            if len(self._valid_until_ms) >= MAX_CACHED:
                self._valid_until_ms.clear()
            self._valid_until_ms[cache_key] = now_ms + CACHE_TTL_MS

    def _authenticate(self, user: str, password: str) -> None:
        values = {name: value for name, value in self._client.values.items() if name != JAAS}
        client = ClientSettings({**values, "sasl.username": user, "sasl.password": password})
        try:
            Cluster.bootstrap(self._servers, client).close()
        except BrokerUnavailable as error:
            if isinstance(error.__cause__, AuthenticationFailed):
                raise HttpError(401, "Authentication failed: invalid user name or password") from None
            raise HttpError(503, f"No broker is available to verify the credentials: {error}") from None
        except StartError as error:
            raise HttpError(401, f"The credentials cannot be verified: {error}") from None
