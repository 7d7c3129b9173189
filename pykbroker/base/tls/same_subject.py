"""Support for certificates that have the same subject as the CA that signed them. Scripts for test clusters create these.

Java checks the signature and accepts them. OpenSSL takes them for self-signed unless they have key identifiers, and then
accepts only an exact copy in the trust store. Python has no callback for certificate verification, so instead:

1. Every connection gets a context of its own, with the usual trust store.
2. When the peer's certificate arrives, `is_signed_by` checks it against the trusted CAs.
3. If one has signed it, the certificate is added to that context's trust store. OpenSSL then does all its other checks: the
   dates, the purpose, the host name, and that the peer has the key.

A shared trust store would be unsafe, because OpenSSL lets a trusted version 1 certificate sign others. Step 2 uses CPython's
private message callback. If that ever stops working, OpenSSL rejects these certificates again, and accepts no others.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from typing import Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.tls.certificates import Certificate, parse_certificate

HANDSHAKE, CERTIFICATE = 22, 11  # TLS's numbers for this content type and this message
HEADER_BYTES, LENGTH_BYTES = 4, 3


def is_mistaken_for_self_signed(der: bytes, trusted: Sequence[bytes]) -> bool:
    """Return whether a trusted CA has signed the certificate, and OpenSSL would reject it for having that CA's subject."""
    certificate = parse_certificate(der)
    if certificate is None or certificate.issuer != certificate.subject:
        return False
    return any(
        authority.subject == certificate.issuer
        and authority.der != der
        and is_signed_by(certificate, authority)
        for authority in filter(None, map(parse_certificate, trusted))
    )


def is_signed_by(certificate: Certificate, authority: Certificate) -> bool:
    """Return whether `authority` is a valid CA without name constraints, and has signed a certificate without key IDs."""
    try:
        from cryptography import exceptions, x509  # noqa: PLC0415
    except ImportError:
        return False
    try:
        leaf, ca = (
            x509.load_der_x509_certificate(certificate.der),
            x509.load_der_x509_certificate(authority.der),
        )
        leaf.verify_directly_issued_by(ca)  # This rejects MD5 and SHA-1.
        of_leaf = {type(each.value): each.value for each in leaf.extensions}
        of_ca = {type(each.value): each.value for each in ca.extensions}
    except (
        ValueError,
        TypeError,
        exceptions.InvalidSignature,
        exceptions.UnsupportedAlgorithm,
        x509.DuplicateExtension,
        x509.InvalidVersion,
        x509.UnsupportedGeneralNameType,
    ):
        return False
    signer = of_leaf.get(x509.AuthorityKeyIdentifier)
    if signer is not None and signer.key_identifier and x509.SubjectKeyIdentifier in of_leaf:
        return False  # With both key identifiers, OpenSSL finds the CA itself.
    constraints, usage = of_ca.get(x509.BasicConstraints), of_ca.get(x509.KeyUsage)
    return (
        (ca.version is x509.Version.v1 if constraints is None else constraints.ca)
        and (usage is None or usage.key_cert_sign)
        and x509.NameConstraints not in of_ca
        and authority.not_before_s <= SystemClock().now_ms() // 1000 <= authority.not_after_s
    )


class SameSubjectContext(ssl.SSLContext):
    """A context that hands each connection to a new one from `create`.

    Only its `verify_mode` and `check_hostname` may be changed later.
    """

    _create: Callable[[], ssl.SSLContext]
    _trusted: Sequence[bytes]

    def configure(self, create: Callable[[], ssl.SSLContext], trusted: Sequence[bytes]) -> None:
        self._create, self._trusted = create, trusted

    def for_connection(self) -> ssl.SSLContext:
        """Return the context for one connection. Loading the key takes milliseconds."""
        context, trusted = self._create(), self._trusted
        context.check_hostname, context.verify_mode = self.check_hostname, self.verify_mode

        def on_message(tls: Any, direction: str, version: int, content: int, kind: int, data: bytes) -> None:
            if (direction, content, kind) == ("read", HANDSHAKE, CERTIFICATE):
                leaf = first_certificate(data, version == ssl.TLSVersion.TLSv1_3)
                if is_mistaken_for_self_signed(leaf, trusted):
                    tls.context.load_verify_locations(cadata=leaf)

        context._msg_callback = on_message  # type: ignore[attr-defined]
        return context

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return self.for_connection().wrap_bio(*arguments, **options)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        return self.for_connection().wrap_socket(*arguments, **options)


def first_certificate(message: bytes, has_request_context: bool) -> bytes:
    """Return the peer's own certificate from a Certificate message. For a malformed message, the result is malformed too."""
    at = HEADER_BYTES
    if has_request_context:
        at += 1 + int.from_bytes(message[at : at + 1])
    at += 2 * LENGTH_BYTES  # of the list, and of its first entry
    return message[at : at + int.from_bytes(message[at - LENGTH_BYTES : at])]
