"""Detects weak certificates, with 1,024-bit keys or SHA-1 signatures, which are common in old test suites.

Java 17 accepts them, but OpenSSL does so only at security level 0. That level also admits clients with such
certificates, so it is used only for a listener whose own files contain one.
"""

from __future__ import annotations

import ssl
from typing import NamedTuple

from pykbroker.base.tls.der import decode_oid, elements

VERSION = 0xA0  # The tag of the optional version field.
RSA, DSA = "1.2.840.113549.1.1.1", "1.2.840.10040.4.1"
MIN_KEY_BITS, STRONG_KEY_BITS = 1024, 2048
WEAK_SIGNATURES = {
    "1.2.840.113549.1.1.5": "SHA-1",
    "1.3.14.3.2.29": "SHA-1",
    "1.2.840.10045.4.1": "SHA-1",
    "1.2.840.10040.4.3": "SHA-1",
    "1.2.840.113549.1.1.4": "MD5",
    "1.2.840.113549.1.1.2": "MD2",
}


class Weakness(NamedTuple):
    """A weakness. `text` completes the phrase "it has", and `is_accepted` says whether Java 17 accepts it."""

    text: str
    is_accepted: bool


def find_weaknesses(certificate: bytes) -> list[Weakness]:
    """Return the weaknesses of a DER certificate. A malformed one has none here, because OpenSSL rejects it."""
    try:
        _, start, end = next(elements(certificate, 0, len(certificate)))
        (_, at, until), (_, *algorithm), _ = elements(certificate, start, end)
        parts = [part for part in elements(certificate, at, until) if part[0] != VERSION]
        _, _, issuer, _, subject, key = parts[:6]
        weak_hash = WEAK_SIGNATURES.get(first_oid(certificate, *algorithm))
        kind, bits = parse_public_key(certificate, *key[1:])
    except (ValueError, IndexError, StopIteration):
        return []
    weaknesses = []
    if kind == DSA:  # keytool created these unless it was given -keyalg RSA.
        weaknesses.append(Weakness("a DSA key", False))
    if bits is not None and bits < STRONG_KEY_BITS:
        weaknesses.append(Weakness(f"a key of {bits:,} bits", bits >= MIN_KEY_BITS))
    # The signature of a self-signed certificate is never verified.
    if weak_hash is not None and certificate[issuer[1] : issuer[2]] != certificate[subject[1] : subject[2]]:
        weaknesses.append(Weakness(f"a signature with {weak_hash}", weak_hash == "SHA-1"))
    return weaknesses


def first_oid(data: bytes, start: int, end: int) -> str:
    _, start, end = next(elements(data, start, end))
    return decode_oid(data[start:end])


def parse_public_key(data: bytes, start: int, end: int) -> tuple[str, int | None]:
    """Return a public key's algorithm and, for RSA, its length in bits. Other lengths are not comparable."""
    (_, *algorithm), (_, at, until) = elements(data, start, end)
    kind = first_oid(data, *algorithm)
    if kind != RSA:
        return kind, None
    _, at, until = next(elements(data, at + 1, until))  # A bit string starts with its unused bit count.
    _, at, until = next(elements(data, at, until))
    return kind, int.from_bytes(data[at:until], "big").bit_length()


def allow_weak_certificates(context: ssl.SSLContext) -> None:
    """Lower the security level to 0, keeping the context's cipher suites."""
    suites = [each["name"] for each in context.get_ciphers() if each["protocol"] != "TLSv1.3"]
    context.set_ciphers(":".join((*(suites or ("DEFAULT",)), "@SECLEVEL=0")))
