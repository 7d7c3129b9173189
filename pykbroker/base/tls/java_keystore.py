"""Reads JKS, the key store format that keytool wrote before Java 9.

    magic, version, count      three int32
    entries                    a key with its certificates, or a trusted certificate; each has an alias and a date
    digest                     SHA-1 of the password and all preceding bytes

A string has a two-byte length prefix, and any other value a four-byte one. Keys are encrypted with a stream of SHA-1
digests, each of the password and the previous digest. No library is used, because the existing ones were last released
in 2020 or need a compiler, and the format no longer changes.
"""

from __future__ import annotations

import hashlib
import hmac

from pykbroker.base.tls.der import elements

MAGIC = b"\xfe\xed\xfe\xed"
JCEKS_MAGIC = b"\xce\xce\xce\xce"  # JCEKS differs only in how keys are encrypted.
KEY, TRUSTED = 1, 2
DIGEST_BYTES = 20
WHITENER = b"Mighty Aphrodite"


class WrongPassword(ValueError):
    """The password is wrong or the file is corrupt. The format cannot distinguish the two."""


class JavaKeystore:
    """`trusted` holds DER certificates, and `keys` each encrypted key with its certificate chain."""

    def __init__(self, data: bytes, password: str | None) -> None:
        """Parse a store, or raise ValueError. As in Java, a `password` of None skips the integrity check."""
        body, digest = data[:-DIGEST_BYTES], data[-DIGEST_BYTES:]
        if password is not None:
            expected = hashlib.sha1(utf16(password) + WHITENER + body).digest()
            if not hmac.compare_digest(digest, expected):
                raise WrongPassword
        self._data, self._position = body, len(MAGIC)
        self.trusted: list[bytes] = []
        self.keys: list[tuple[bytes, list[bytes]]] = []
        version = self._read_int(4)
        if version not in (1, 2):
            raise ValueError(f"unknown format version {version}")
        for _ in range(self._read_int(4)):
            kind = self._read_int(4)
            self._read_value(2)  # The alias.
            self._position += 8  # The date.
            if kind == KEY:
                key = self._read_value(4)
                self.keys.append((key, [self._read_certificate(version) for _ in range(self._read_int(4))]))
            elif kind == TRUSTED:
                self.trusted.append(self._read_certificate(version))
            else:
                raise ValueError(f"unknown entry type {kind}")

    def _read_int(self, size: int) -> int:
        return int.from_bytes(self._read(size), "big")

    def _read_value(self, size: int) -> bytes:
        return self._read(self._read_int(size))

    def _read(self, size: int) -> bytes:
        start, self._position = self._position, self._position + size
        if self._position > len(self._data):
            raise ValueError("the file is truncated")
        return self._data[start : self._position]

    def _read_certificate(self, version: int) -> bytes:
        if version == 2:
            self._read_value(2)  # The certificate type, always X.509.
        return self._read_value(4)


def decrypt_key(key: bytes, password: str) -> bytes:
    """Decrypt a key to PKCS #8, or raise `WrongPassword`."""
    try:
        [(_, start, end)] = elements(key, 0, len(key))
        _, (_, start, end) = elements(key, start, end)  # The algorithm and the ciphertext.
    except (ValueError, IndexError):
        raise WrongPassword from None
    salt, ciphertext, digest = (
        key[start : start + DIGEST_BYTES],
        key[start + DIGEST_BYTES : end - DIGEST_BYTES],
        key[end - DIGEST_BYTES : end],
    )
    secret, stream, last = utf16(password), b"", salt
    while len(stream) < len(ciphertext):
        last = hashlib.sha1(secret + last).digest()
        stream += last
    plain = bytes(a ^ b for a, b in zip(ciphertext, stream, strict=False))
    if not hmac.compare_digest(digest, hashlib.sha1(secret + plain).digest()):
        raise WrongPassword
    return plain


def utf16(password: str) -> bytes:
    return password.encode("utf-16-be")
