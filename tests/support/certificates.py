"""Issue certificates that trustme cannot: with chosen dates, without key identifiers, or version 1."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pykbroker.base.tls.der import elements
from pykbroker.base.tls.keystores import to_pem

PEM = serialization.Encoding.PEM
ALWAYS, PAST, FUTURE = (2001, 2201), (2001, 2002), (2200, 2201)
IS_CA = x509.BasicConstraints(True, None)


class Issued(NamedTuple):
    """A certificate and its private key."""

    name: x509.Name
    key: ec.EllipticCurvePrivateKey
    pem: str

    @property
    def with_key(self) -> str:
        """The private key and the certificate, as a PEM key store."""
        key = self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return key.decode() + self.pem


def issue(
    name: str,
    issuer: Issued | None = None,
    extensions: Sequence[x509.ExtensionType] = (),
    years: tuple[int, int] = ALWAYS,
) -> Issued:
    """Return a certificate that is self-signed unless `issuer` is given. Without extensions, it has version 1."""
    subject, key = x509.Name.from_rfc4514_string(f"CN={name}"), ec.generate_private_key(ec.SECP256R1())
    signer = issuer or Issued(subject, key, "")
    start, end = (datetime(each, 1, 1, tzinfo=UTC) for each in years)
    builder = x509.CertificateBuilder(
        signer.name, subject, key.public_key(), x509.random_serial_number(), start, end
    )
    for each in extensions:
        builder = builder.add_extension(each, critical=False)
    der = builder.sign(signer.key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)
    return Issued(subject, key, to_pem(der if extensions else as_version_1(der, signer.key)))


def as_version_1(der: bytes, key: ec.EllipticCurvePrivateKey) -> bytes:
    """Remove the version field from a certificate and sign it again."""
    _, start, end = next(elements(der, 0, len(der)))
    (_, body_start, body_end), (_, _, algorithm_end), _ = elements(der, start, end)
    _, _, version_end = next(elements(der, body_start, body_end))
    body = encode(0x30, der[version_end:body_end])
    signature = encode(0x03, b"\0" + key.sign(body, ec.ECDSA(hashes.SHA256())))
    return encode(0x30, body + der[body_end:algorithm_end] + signature)


def encode(tag: int, value: bytes) -> bytes:
    """Return a DER element."""
    size = len(value).to_bytes((len(value).bit_length() + 7) // 8)
    return bytes([tag]) + (size if len(value) < 0x80 else bytes([0x80 | len(size)]) + size) + value


def hosts(*names: str) -> x509.SubjectAlternativeName:
    return x509.SubjectAlternativeName([x509.DNSName(each) for each in names])
