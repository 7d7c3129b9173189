"""SCRAM credentials (RFC 5802), and Kafka's format for them in /config/users.

    salted password = PBKDF2(password, salt, iterations)     takes milliseconds, and is computed by the client
    stored key = H(HMAC(salted password, "Client Key"))      verifies the client's proof
    server key = HMAC(salted password, "Server Key")         proves to the client that the broker has its credential

A stored credential is not enough to authenticate, short of guessing the password.

Kafka counterparts: ScramFormatter and ScramCredentialUtils.
"""

from __future__ import annotations

import hashlib
import hmac
from binascii import Error as Base64Error
from binascii import a2b_base64, b2a_base64
from typing import NamedTuple

from pykbroker.core.security.scram_limits import MIN_ITERATIONS

HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
"""The hash function of each mechanism."""

SALT_ALPHABET = "0123456789abcdefghijklmnopqrstuvwxyz"


class ScramCredential(NamedTuple):
    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int

    def __repr__(self) -> str:
        return f"<SCRAM credential of {self.iterations} iterations>"


def salted_password(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    """Derive the salted password, which takes a few milliseconds."""
    return hashlib.pbkdf2_hmac(HASHES[mechanism], password.encode(), salt, iterations)


def credential_from_salted(mechanism: str, salted: bytes, salt: bytes, iterations: int) -> ScramCredential:
    name = HASHES[mechanism]
    client_key = hmac.digest(salted, b"Client Key", name)
    server_key = hmac.digest(salted, b"Server Key", name)
    return ScramCredential(salt, hashlib.new(name, client_key).digest(), server_key, iterations)


def credential_from_password(
    mechanism: str, password: str, salt: bytes, iterations: int = MIN_ITERATIONS
) -> ScramCredential:
    """Derive a credential from a password, which takes a few milliseconds."""
    salted = salted_password(mechanism, password, salt, iterations)
    return credential_from_salted(mechanism, salted, salt, iterations)


def stored_credential(password: str, mechanism: str, salt: bytes, iterations: int = MIN_ITERATIONS) -> str:
    """Derive a credential and format it for /config/users, which takes a few milliseconds."""
    return format_credential(credential_from_password(mechanism, password, salt, iterations))


def make_salt(random: bytes) -> bytes:
    """Turn at least 17 random bytes into a salt of 26 letters and digits.

    Kafka's tools use the same form, so a salt reveals nothing about its user.
    """
    number = int.from_bytes(random, "big")
    letters = []
    for _ in range(26):
        number, digit = divmod(number, len(SALT_ALPHABET))
        letters.append(SALT_ALPHABET[digit])
    return "".join(letters).encode()


def format_credential(credential: ScramCredential) -> str:
    salt, stored_key, server_key = (b2a_base64(each, newline=False).decode() for each in credential[:3])
    return f"salt={salt},stored_key={stored_key},server_key={server_key},iterations={credential.iterations}"


def parse_credential(text: str) -> ScramCredential:
    """Parse a stored credential. Raise ValueError, with a message that reveals none of the text, if it is invalid."""
    parts = dict(part.partition("=")[::2] for part in text.split(","))
    try:
        salt, stored_key, server_key = (
            a2b_base64(parts[name], strict_mode=True) for name in ("salt", "stored_key", "server_key")
        )
        iterations = int(parts["iterations"])
    except (KeyError, ValueError, Base64Error):
        raise ValueError("not a valid SCRAM credential") from None
    if not salt or not stored_key or not server_key or iterations < 1:
        raise ValueError("not a valid SCRAM credential")
    return ScramCredential(salt, stored_key, server_key, iterations)
