"""Support for a CA whose extended key usage lacks clientAuth, although it signs client certificates.

Java applies only the usage of the client's own certificate. OpenSSL also applies that of each CA, unless the trust store
says explicitly that the CA is trusted for clients. So such a CA is loaded in that form, as `openssl x509 -addtrust
clientAuth` writes it. OpenSSL still does all its other checks, including the usage of the client's certificate and of any
CA that the client sends.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable

from pykbroker.base.tls.der import elements
from pykbroker.base.tls.keystores import temporary_path, to_pem

EXTENSIONS_TAG, BOOLEAN_TAG = 0xA3, 0x01
BASIC_CONSTRAINTS, EXTENDED_KEY_USAGE = bytes.fromhex("551d13"), bytes.fromhex("551d25")
CLIENT_AUTH = bytes.fromhex("2b06010505070302")
TRUSTED_FOR_CLIENTS = bytes.fromhex("300c 300a 0608") + CLIENT_AUTH  # OpenSSL's X509_CERT_AUX


def trust_for_clients(context: ssl.SSLContext, trusted: Iterable[bytes]) -> None:
    """Load those of the trusted certificates that need explicit trust. Call this before the others are loaded."""
    pem = "".join(
        to_pem(each + TRUSTED_FOR_CLIENTS, "TRUSTED CERTIFICATE")
        for each in trusted
        if is_server_only_ca(each)
    )
    if pem:
        with temporary_path(pem.encode()) as path:  # OpenSSL reads this form only from a file.
            context.load_verify_locations(path)


def is_server_only_ca(der: bytes) -> bool:
    try:
        found = extensions_of(der)
        is_ca = any(tag == BOOLEAN_TAG and any(value) for tag, value in items_of(found[BASIC_CONSTRAINTS]))
        return is_ca and all(value != CLIENT_AUTH for _, value in items_of(found[EXTENDED_KEY_USAGE]))
    except (KeyError, IndexError):
        return False


def extensions_of(der: bytes) -> dict[bytes, bytes]:
    """Return the value of each extension by its OID. Raise KeyError if there are none, or IndexError."""
    fields = dict(split(items_of(der)[0][1]))
    parts = (split(extension) for _, extension in items_of(fields[EXTENSIONS_TAG]))
    return {each[0][1]: each[-1][1] for each in parts}


def items_of(sequence: bytes) -> list[tuple[int, bytes]]:
    return split(split(sequence)[0][1])


def split(data: bytes) -> list[tuple[int, bytes]]:
    return [(tag, data[start:end]) for tag, start, end in elements(data, 0, len(data))]
