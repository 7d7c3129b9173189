"""Explains why a certificate was rejected and how to fix that, by OpenSSL's error number (X509_V_ERR_...)."""

from __future__ import annotations

import ssl

UNTRUSTED = "add its issuer to the trust store (ssl.truststore.location)"
HOST_MISMATCH = "its subject alternative names must include the host name that was used to connect"
WEAK = "its key or its CA's key is too short, or it is signed with SHA-1; use at least 2,048 bits and SHA-256"
UNTRUSTED_CLIENT = (
    "give the client a certificate from a trusted CA. This listener cannot tell clients which CAs it trusts, so a client"
    " may send one that is meant for another service; remove that one from its key store"
)
SAME_SUBJECT = (
    "If a trusted CA did sign it, it has the same subject as that CA, which OpenSSL takes for self-signed:"
    " issue it again with another subject"
)
SELF_SIGNED = 18
UNTRUSTED_ISSUER = (SELF_SIGNED, 19, 20, 21)
UNKNOWN_ISSUER = (7, 18, 19, 20, 21)
ADVICE = {
    9: "check the clocks of both hosts",
    10: "renew it",
    26: "its extended key usage must include clientAuth, and also serverAuth for a broker. That also applies to a CA that it"
    " sends, unless that CA is in the trust store",
    62: HOST_MISMATCH,
    64: HOST_MISMATCH,
    66: WEAK,
    67: WEAK,
    68: WEAK,
}


def describe_rejection(error: ssl.SSLCertVerificationError, is_client: bool = False) -> str:
    """Return a clause about the peer that presented the certificate.

    For a client, the advice is never to trust its issuer, which would admit everybody else with a certificate of that CA.
    """
    advice = ADVICE.get(error.verify_code)
    if error.verify_code in UNTRUSTED_ISSUER:
        advice = UNTRUSTED_CLIENT if is_client else UNTRUSTED
    if error.verify_code == SELF_SIGNED:
        advice = f"{advice}. {SAME_SUBJECT}"
    return f"its certificate was rejected: {error.verify_message}{f'; {advice}' if advice else ''}"
