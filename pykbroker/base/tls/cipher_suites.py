"""Applies cipher suites that have Java's names.

For example, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 is OpenSSL's ECDHE-RSA-AES128-GCM-SHA256.

TLS 1.3 suites have the same name everywhere. Python before 3.15 cannot restrict them. There are three, all strong, and
OpenSSL picks the first that the client supports.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterable

TLS_1_3_SUITES = ("TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256")
"""In OpenSSL's order of preference."""

NAME_REPLACEMENTS = (
    (r"^(TLS|SSL)_", ""),
    (r"^RSA_WITH_", ""),  # OpenSSL's names omit the default key exchange.
    ("_WITH_", "_"),
    (r"(AES|CAMELLIA|ARIA)_(128|256)", r"\1\2"),
    (r"_CBC_SHA", "_SHA"),
    (r"CCM_8$", "CCM8"),
    (r"POLY1305_SHA256$", "POLY1305"),
    ("3DES_EDE", "DES_CBC3"),
    ("_", "-"),
)


def openssl_name(suite: str) -> str:
    """Return OpenSSL's name for a suite. A name that is already OpenSSL's stays unchanged."""
    for pattern, replacement in NAME_REPLACEMENTS:
        suite = re.sub(pattern, replacement, suite)
    return suite


def set_cipher_suites(context: ssl.SSLContext, suites: Iterable[str]) -> None:
    """Allow only `suites`, and disable each TLS version that has none of them. A ValueError includes the fix."""
    tls13_suites = [each for each in suites if each in TLS_1_3_SUITES]
    others = {each: openssl_name(each) for each in suites if each not in TLS_1_3_SUITES}
    if others:
        try:
            context.set_ciphers(":".join(others.values()))
        except ssl.SSLError:
            raise ValueError(f"OpenSSL supports none of {', '.join(others)}") from None
        known = {each["name"] for each in context.get_ciphers()}
        if unknown := [name for name, translated in others.items() if translated not in known]:
            raise ValueError(f"OpenSSL does not support {', '.join(unknown)}; remove it")
    if not tls13_suites:
        if context.minimum_version == ssl.TLSVersion.TLSv1_3:
            raise ValueError(f"none of them is for TLS 1.3; add {TLS_1_3_SUITES[0]}")
        context.maximum_version = min(context.maximum_version, ssl.TLSVersion.TLSv1_2)
    elif not others:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    if tls13_suites and len(tls13_suites) < len(TLS_1_3_SUITES):
        if hasattr(context, "set_ciphersuites"):
            context.set_ciphersuites(":".join(tls13_suites))
        elif TLS_1_3_SUITES[0] not in tls13_suites:
            raise ValueError(
                f"Python before 3.15 cannot disable {TLS_1_3_SUITES[0]};"
                " add it, or remove TLSv1.3 from the enabled protocols"
            )
