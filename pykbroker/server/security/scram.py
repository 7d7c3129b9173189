"""The server side of SASL/SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677).

    client   n,,n=alice,r=NONCE                       the user name
    broker   r=NONCE+OURS,s=SALT,i=ITERATIONS         the parameters for the proof
    client   c=biws,r=NONCE+OURS,p=PROOF
    broker   v=SIGNATURE                              proves that the broker has the user's credential

librdkafka before 2.6.1 sends r=NONCE+NONCE+OURS in its final message. The broker accepts that too, as Kafka 3.9 does. It
is as safe against a replay, because the proof covers the broker's nonce in either form.

The client does the expensive key derivation. The broker computes only a few hashes, in about 50 us.

To prevent user enumeration, an unknown user gets a normal challenge, with a salt that is constant for that name, and
then fails as with a wrong password.

A delegation token authenticates in the same way (KIP-48), with its ID as the user name and the extension
tokenauth=true. The broker has only the token's secret, so it derives the keys once per token, in a worker thread.

A controller listener also accepts the node's own password (controller_access.py). The keys for it are derived with the
stored user's salt, so that one challenge serves both passwords.

Kafka counterpart: ScramSaslServer.
"""

from __future__ import annotations

import hashlib
import hmac
from binascii import Error as Base64Error
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from typing import TYPE_CHECKING

from pykbroker.config.jaas import SCRAM_MODULE, module_options
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.scram import (
    HASHES,
    ScramCredential,
    credential_from_password,
    make_salt,
    parse_credential,
)
from pykbroker.core.security.scram_limits import MIN_ITERATIONS
from pykbroker.errors import ConfigError
from pykbroker.server.security.mechanisms import (
    BlockingStep,
    MechanismContext,
    SaslAuthenticationError,
    SaslServerFactory,
    SaslSuccess,
    reject_custom_handler,
)

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings

JAAS = "sasl.jaas.config"
NONCE_BYTES = 17
MAX_CACHED_TOKENS = 1000
INVALID_CREDENTIALS_MESSAGE = "the user or the password is wrong"


def prepare(context: MechanismContext) -> SaslServerFactory:
    reject_custom_handler(context.settings)
    derive = lru_cache(MAX_CACHED_TOKENS)(partial(credential_from_password, context.mechanism))
    passwords = own_user(context.settings) if context.accepts_own_user else {}
    return lambda: ScramSaslServer(context, derive, passwords)


def own_user(settings: ListenerSettings) -> dict[str, str]:
    """Return the password of the user in a listener's SCRAM login module, by name. It is empty if there is none."""
    try:
        options = module_options(settings.text(JAAS), settings.name(JAAS), SCRAM_MODULE)
    except ConfigError:  # A node that needs these credentials to connect reports the error.
        return {}
    user = options.get("username")
    password = options.get("password")
    return {user: password} if user and password else {}


DeriveCredential = Callable[[str, bytes, int], ScramCredential]
"""Derives a credential from a password, a salt and an iteration count, which takes a few milliseconds."""


class ScramSaslServer:
    __slots__ = (
        "_binding",
        "_context",
        "_credentials",
        "_derive",
        "_first",
        "_hash",
        "_nonces",
        "_passwords",
        "_success",
        "_user",
    )

    def __init__(
        self, context: MechanismContext, derive: DeriveCredential, passwords: Mapping[str, str]
    ) -> None:
        self._passwords = passwords
        self._context = context
        self._derive = derive
        self._hash = HASHES[context.mechanism]
        self._credentials: tuple[ScramCredential, ...] = ()  # The proof must match one of them.
        self._success: SaslSuccess | None = None  # The result if the proof is valid.
        # The nonce of the challenge, and then the other form that the client may send.
        self._nonces: list[bytes] = []
        self._first = b""
        self._binding = b""
        self._user = ""

    def step(self, data: bytes) -> bytes | SaslSuccess | BlockingStep:
        try:
            return self._handle_client_final(data) if self._credentials else self._handle_client_first(data)
        except (UnicodeDecodeError, Base64Error, ValueError):
            raise SaslAuthenticationError(f"invalid {self._context.mechanism} message") from None

    def _handle_client_first(self, data: bytes) -> bytes | BlockingStep:
        """Handle the client-first message. Raise ValueError if it is malformed."""
        flag, authzid, first = data.split(b",", 2)
        if flag.startswith(b"p="):
            raise SaslAuthenticationError("channel binding is not supported; use the mechanism without it")
        if flag not in (b"n", b"y"):
            raise ValueError
        name, nonce, *extensions = (part.partition("=")[::2] for part in first.decode().split(","))
        if name[0] != "n" or nonce[0] != "r" or not name[1] or not is_printable(nonce[1]):
            raise ValueError
        user = self._user = decode_name(name[1])
        if authzid and (not authzid.startswith(b"a=") or decode_name(authzid[2:].decode()) != user):
            text = "the authorization ID differs from the user name"
            raise SaslAuthenticationError(text, user)
        self._binding = b2a_base64(flag + b"," + authzid + b",", newline=False)

        client_nonce = nonce[1].encode()
        combined_nonce = client_nonce + make_salt(self._context.world.clock.random_bytes(NONCE_BYTES))
        self._nonces = [combined_nonce]
        if self._context.settings.config.behavior.accepts_repeated_scram_nonce:
            self._nonces.append(client_nonce + combined_nonce)

        if ("tokenauth", "true") in extensions:
            return self._challenge_token(user, first)
        stored = self._context.user(user).get(self._context.mechanism)
        credential = self._fake_credential(user) if stored is None else parse_credential(stored)
        password = self._passwords.get(user)
        if stored is not None or password is not None:
            self._success = SaslSuccess(Principal("User", user))
        if password is None:
            return self._challenge(first, credential)
        return lambda: self._challenge(
            first, credential, self._derive(password, credential.salt, credential.iterations)
        )

    def _challenge_token(self, token_id: str, first: bytes) -> bytes | BlockingStep:
        fake = self._fake_credential(token_id)
        token = self._context.token(token_id)
        if token is None:
            return self._challenge(first, fake)
        self._success = SaslSuccess(
            token.owner._replace(token_authenticated=True), expires_ms=token.expires_ms
        )
        return lambda: self._challenge(first, self._derive(token.password, fake.salt, fake.iterations))

    def _fake_credential(self, user: str) -> ScramCredential:
        """Return a fake credential for an unknown user, which no proof matches."""
        seed = hmac.digest(self._context.secret(), f"{self._context.mechanism} {user}".encode(), self._hash)
        return ScramCredential(make_salt(seed), bytes(len(seed)), seed, MIN_ITERATIONS)

    def _challenge(self, first: bytes, credential: ScramCredential, *alternatives: ScramCredential) -> bytes:
        salt = b2a_base64(credential.salt, newline=False)
        challenge = b"r=%b,s=%b,i=%d" % (self._nonces[0], salt, credential.iterations)
        self._first = first + b"," + challenge
        self._credentials = credential, *alternatives
        return challenge

    def _handle_client_final(self, data: bytes) -> SaslSuccess:
        """Verify the client-final message. Raise ValueError if it is malformed."""
        bare, mark, proof = data.rpartition(b",p=")
        binding, nonce, *_ = bare.split(b",")
        if not mark or binding != b"c=" + self._binding:
            raise ValueError
        signed = self._first + b"," + bare
        client_proof = a2b_base64(proof, strict_mode=True)
        matching = [each for each in self._credentials if self._is_proof_valid(each, signed, client_proof)]
        is_nonce_valid = any(hmac.compare_digest(nonce, b"r=" + each) for each in self._nonces)
        if self._success is None or not matching or not is_nonce_valid:
            raise SaslAuthenticationError(INVALID_CREDENTIALS_MESSAGE, self._user)
        server_signature = b2a_base64(hmac.digest(matching[0].server_key, signed, self._hash), newline=False)
        return self._success._replace(response=b"v=" + server_signature)

    def _is_proof_valid(self, credential: ScramCredential, signed: bytes, proof: bytes) -> bool:
        """Raise ValueError if the proof has the wrong length."""
        signature = hmac.digest(credential.stored_key, signed, self._hash)
        client_key = bytes(a ^ b for a, b in zip(proof, signature, strict=True))
        return hmac.compare_digest(hashlib.new(self._hash, client_key).digest(), credential.stored_key)


def decode_name(text: str) -> str:
    """Decode =2C and =3D in a SCRAM user name. Raise ValueError for any other "="."""
    if "=" in text.replace("=2C", "").replace("=3D", ""):
        raise ValueError
    return text.replace("=2C", ",").replace("=3D", "=")


def is_printable(text: str) -> bool:
    return bool(text) and text.isascii() and text.isprintable() and " " not in text
