"""Loads and refreshes the public keys of an identity provider (JWKS, RFC 7517).

The keys are loaded when the broker starts to accept clients, and then every sasl.oauthbearer.jwks.endpoint.refresh.ms.
After a failure the known keys stay, and loading is retried with exponential backoff. A key set without a usable key
is retried too, but it revokes the known keys. A token with an unknown key ID triggers a refresh, because providers rotate
keys without notice. Anyone can forge such a token, so that happens at most every ten seconds. Further tokens wait for the
load that is running.

Only asymmetric signature keys are accepted. HMAC tokens are rejected, because otherwise anyone could use a public key
as the shared secret.

Kafka counterpart: RefreshingHttpsJwks.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.base.web.url_fetch import DocumentUrl, TrustFactory, fetch_document

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World

logger = get_logger(__name__)

RSA = frozenset({"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"})
CURVES = {
    "P-256": frozenset({"ES256"}),
    "P-384": frozenset({"ES384"}),
    "P-521": frozenset({"ES512"}),
    "Ed25519": frozenset({"EdDSA"}),
    "Ed448": frozenset({"EdDSA"}),
}
ALGORITHMS = RSA.union(*CURVES.values())
MIN_RSA_BITS = 2048
MAX_KEYS = 200
MIN_REFRESH_INTERVAL_S = 10.0  # For refreshes that a token triggers.
REFRESH_TIMEOUT_S = 5.0  # How long an authentication waits for a refresh.
MIN_DELAY_S = 0.1


class VerificationKey(NamedTuple):
    """A public key from the `cryptography` package, with the algorithms that it may verify. `id` is its optional `kid`."""

    id: str | None
    algorithms: frozenset[str]
    public: Any


class NoUsableKey(ValueError):
    """A well-formed key set has no key that can verify a signature."""


def parse_keys(document: bytes) -> tuple[VerificationKey, ...]:
    """Return the keys of a JWKS that can verify signatures. Raise NoUsableKey, or ValueError if it is no JWKS."""
    try:
        rows = json.loads(document)["keys"]
    except (ValueError, KeyError, TypeError, RecursionError):
        rows = None
    if not isinstance(rows, list):
        raise ValueError('not a JSON Web Key Set; expected JSON of the form {"keys": [...]}')
    keys = []
    for row in rows[:MAX_KEYS]:
        try:
            key = _parse_key(row)
        except Exception as error:  # The libraries raise many types of exception for a malformed key.
            logger.warning("Ignoring an invalid key of the identity provider: %s", type(error).__name__)
            continue
        if key is not None:
            keys.append(key)
    if not keys:
        raise NoUsableKey("the key set has no key that can verify a signature")
    return tuple(keys)


def _parse_key(row: Mapping[str, Any]) -> VerificationKey | None:
    """Parse one JWK, or return None if it is not meant for verifying signatures."""
    from jwt import PyJWK  # noqa: PLC0415

    algorithms = RSA if row["kty"] == "RSA" else CURVES.get(row.get("crv", ""), frozenset())
    if "alg" in row:
        algorithms = algorithms & {row["alg"]}
    if not algorithms or row.get("use", "sig") != "sig" or "verify" not in row.get("key_ops", ("verify",)):
        return None
    public = PyJWK(dict(row), min(algorithms)).key
    if hasattr(public, "public_key"):  # The provider published its private key.
        public = public.public_key()
    if row["kty"] == "RSA" and public.key_size < MIN_RSA_BITS:
        raise ValueError(f"the RSA key has fewer than {MIN_RSA_BITS} bits")
    key_id = row.get("kid")
    return VerificationKey(key_id if isinstance(key_id, str) else None, algorithms, public)


class RefreshPolicy(NamedTuple):
    interval_ms: int
    backoff_ms: int
    max_backoff_ms: int


class JwksCache:
    """The current keys of one identity provider. There are none until `run` has loaded them."""

    def __init__(
        self, location: DocumentUrl, world: World, policy: RefreshPolicy, trust: TrustFactory | None = None
    ) -> None:
        self._location = location
        self._world = world
        self._policy = policy
        self._trust = trust
        self._keys: Sequence[VerificationKey] = ()
        self._refresh_requested = trio.Event()
        self._loaded = trio.Event()  # Set when the next load has finished.
        self._is_loading = False
        self._last_load_s = -MIN_REFRESH_INTERVAL_S
        self._failure = "the first attempt has not finished"

    def why_no_keys(self) -> str | None:
        """Return why there is no key, or None if there are keys."""
        if self._keys:
            return None
        return f"cannot load the identity provider's keys from {self._location}: {self._failure}"

    def matching_keys(self, key_id: str | None, algorithm: str) -> list[VerificationKey]:
        """Return the keys that may have signed a token with this header. `key_id` is None if it has no `kid`."""
        return [each for each in self._keys if algorithm in each.algorithms and key_id in (None, each.id)]

    async def refresh(self) -> None:
        """Trigger a refresh unless one was recent, and wait a limited time for it or for one that is running.

        Without any keys, always wait.
        """
        is_due = trio.current_time() >= self._last_load_s + MIN_REFRESH_INTERVAL_S
        if self._keys and not is_due and not self._is_loading:
            return
        with trio.move_on_after(REFRESH_TIMEOUT_S):
            if is_due:
                self._refresh_requested.set()
            await self._loaded.wait()

    async def run(self) -> None:
        """Load the keys periodically and on demand, until cancelled."""
        failures = 0
        while True:
            self._last_load_s = trio.current_time()
            self._is_loading = True
            try:
                document = await fetch_document(self._world, self._location, trust=self._trust)
                self._keys = await self._world.threads.run(parse_keys, document)
            except (OSError, ValueError) as error:
                if isinstance(error, NoUsableKey):
                    self._keys = ()
                delay_ms = min(self._policy.backoff_ms << min(failures, 30), self._policy.max_backoff_ms)
                if not failures:
                    logger.error(
                        "Cannot load the identity provider's keys from %s; will retry: %s",
                        self._location,
                        error,
                    )
                failures, self._failure = failures + 1, str(error)
            else:
                if failures:
                    logger.warning(
                        "Loaded the identity provider's keys from %s after %d failed attempts",
                        self._location,
                        failures,
                    )
                failures = 0
                delay_ms = self._policy.interval_ms
            self._is_loading = False
            self._refresh_requested = trio.Event()
            loaded, self._loaded = self._loaded, trio.Event()
            loaded.set()
            with trio.move_on_after(max(delay_ms / 1000, MIN_DELAY_S)):
                await self._refresh_requested.wait()
