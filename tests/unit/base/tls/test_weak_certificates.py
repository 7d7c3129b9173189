"""Tests of weak certificates: those that Java 17 accepts work with a warning, and weaker ones are rejected."""

from __future__ import annotations

import datetime
import logging
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import dsa, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
from cryptography.x509.oid import NameOID

from pykbroker.base.tls.weak_certificates import find_weaknesses
from pykbroker.errors import ConfigError
from tests.support.machine.tls_handshake import complete_handshake, listener_tls

WITH_SHA_256, WITH_SHA_1 = (bytes.fromhex(f"06092a864886f70d0101{end}") for end in ("0b", "05"))
NOT_BEFORE, NOT_AFTER = (datetime.datetime(year, 1, 1) for year in (2000, 3000))


class Identity:
    """An RSA key and its certificate, signed by `authority` or self-signed. `uses_sha1` selects the signature hash."""

    def __init__(
        self, name: str, bits: int, authority: Identity | None = None, uses_sha1: bool = False
    ) -> None:
        self.key = rsa.generate_private_key(65537, bits)
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        issuer = authority or self
        constraints = x509.BasicConstraints(authority is None, None)
        names = x509.SubjectAlternativeName([x509.DNSName(name)])
        builder = x509.CertificateBuilder(
            issuer.name, self.name, self.key.public_key(), 1, NOT_BEFORE, NOT_AFTER
        )
        builder = builder.add_extension(constraints, critical=True).add_extension(names, critical=False)
        self.certificate = builder.sign(issuer.key, SHA256())
        if uses_sha1:
            self.certificate = sign_with_sha1(self.certificate, issuer.key)
        self.pem = self.certificate.public_bytes(Encoding.PEM).decode()
        secret = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        self.key_and_certificate = secret + self.pem


def sign_with_sha1(certificate: x509.Certificate, key: rsa.RSAPrivateKey) -> x509.Certificate:
    """Return the certificate signed with SHA-1, which current libraries refuse to do."""
    signed = certificate.tbs_certificate_bytes.replace(WITH_SHA_256, WITH_SHA_1)
    whole = certificate.public_bytes(Encoding.DER).replace(certificate.tbs_certificate_bytes, signed)
    whole = whole.replace(WITH_SHA_256, WITH_SHA_1)
    signature = key.sign(signed, padding.PKCS1v15(), SHA1())
    return x509.load_der_x509_certificate(whole[: -len(signature)] + signature)


WEAK_AUTHORITY = Identity("authority", 1024, uses_sha1=True)
WEAK_BROKER = Identity("broker", 1024, WEAK_AUTHORITY, uses_sha1=True)
WEAK_CLIENT = Identity("client", 1024, WEAK_AUTHORITY, uses_sha1=True)
STRONG_BROKER = Identity("broker", 2048)


def write_store(folder: Path, identity: Identity) -> str:
    path = folder / "store.pem"
    path.write_text(identity.key_and_certificate)
    return str(path)


def client_context(trusted: Identity, own: Identity, folder: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_verify_locations(cadata=trusted.pem)
    context.load_cert_chain(write_store(folder, own))
    return context


def test_weak_broker_and_client_certificates_work_with_warnings(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "ca.pem").write_text(WEAK_AUTHORITY.pem)
    stores = {
        "keystore_location": write_store(tmp_path, WEAK_BROKER),
        "truststore_location": str(tmp_path / "ca.pem"),
    }
    tls = listener_tls(**stores, client_auth="required")
    client = client_context(WEAK_AUTHORITY, WEAK_CLIENT, tmp_path)
    assert tls.principal_of(complete_handshake(tls.context, client, "broker")).name == "CN=client"
    own, theirs = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert "ssl.keystore.location: the certificate has a key of 1,024 bits and a signature with SHA-1" in own
    assert "pykbroker tls dev" in own
    assert (
        "ssl.truststore.location: a certificate in it has a key of 1,024 bits, so client certificates"
        in theirs
    )


def test_pkcs12_store_with_legacy_encryption_is_read(tmp_path: Path) -> None:
    """keytool and OpenSSL used SHA-1 and 3DES for PKCS12 for twenty years."""
    encryption = PrivateFormat.PKCS12.encryption_builder().hmac_hash(SHA1())
    old = encryption.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC).build(b"changeit")
    store = pkcs12.serialize_key_and_certificates(
        b"broker", STRONG_BROKER.key, STRONG_BROKER.certificate, None, old
    )
    (tmp_path / "store.jks").write_bytes(store)
    assert listener_tls(keystore_location=str(tmp_path / "store.jks"), keystore_password="changeit").context


def test_weak_client_certificate_is_rejected_if_both_stores_are_strong(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text(STRONG_BROKER.pem)
    stores = {
        "keystore_key": STRONG_BROKER.key_and_certificate,
        "truststore_location": str(tmp_path / "ca.pem"),
    }
    tls = listener_tls(**stores, client_auth="required")
    old = Identity("client", 1024, STRONG_BROKER)
    with pytest.raises(ssl.SSLCertVerificationError, match="key too weak"):
        complete_handshake(tls.context, client_context(STRONG_BROKER, old, tmp_path), "broker")


def test_key_below_the_minimum_size_stops_startup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The library cannot generate a shorter key.
    monkeypatch.setattr("pykbroker.base.tls.weak_certificates.MIN_KEY_BITS", 1025)
    with pytest.raises(
        ConfigError, match=r"has a key of 1,024 bits, which no client accepts any more; create a new one with"
    ):
        listener_tls(keystore_location=write_store(tmp_path, WEAK_BROKER))


@pytest.mark.slower
@pytest.mark.filterwarnings("ignore:DSA is deprecated")
def test_dsa_key_stops_startup(tmp_path: Path) -> None:
    """OpenSSL would load the key, but then share no cipher suite with any client."""
    key = dsa.generate_private_key(2048)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "broker")])
    signed = x509.CertificateBuilder(name, name, key.public_key(), 1, NOT_BEFORE, NOT_AFTER).sign(
        key, SHA256()
    )
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "dsa.pem").write_bytes(secret + signed.public_bytes(Encoding.PEM))
    with pytest.raises(ConfigError, match=r"has a DSA key, which no client accepts any more"):
        listener_tls(keystore_location=str(tmp_path / "dsa.pem"))


def test_strong_or_unparsable_certificate_has_no_weaknesses() -> None:
    assert find_weaknesses(STRONG_BROKER.certificate.public_bytes(Encoding.DER)) == []
    assert find_weaknesses(b"0\x03abc") == []
