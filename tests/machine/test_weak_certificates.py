"""Key stores of old days: what Java 17 takes gets in here, and what is too old is named."""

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

from pykbroker.errors import ConfigError
from pykbroker.machine.weak_certificates import find_weaknesses
from tests.machine.test_keystores import shake_hands, tls_of

WITH_SHA_256, WITH_SHA_1 = (bytes.fromhex(f"06092a864886f70d0101{end}") for end in ("0b", "05"))
BEGINS, ENDS = (datetime.datetime(year, 1, 1) for year in (2000, 3000))


class Party:
    """Somebody with a key of so many bits, whose certificate another one has signed."""

    def __init__(self, name: str, bits: int, authority: Party | None = None, is_old: bool = False) -> None:
        self.key = rsa.generate_private_key(65537, bits)
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        above = authority or self
        constraints = x509.BasicConstraints(authority is None, None)
        names = x509.SubjectAlternativeName([x509.DNSName(name)])
        builder = x509.CertificateBuilder(above.name, self.name, self.key.public_key(), 1, BEGINS, ENDS)
        builder = builder.add_extension(constraints, critical=True).add_extension(names, critical=False)
        self.certificate = builder.sign(above.key, SHA256())
        if is_old:
            self.certificate = signed_as_once(self.certificate, above.key)
        self.pem = self.certificate.public_bytes(Encoding.PEM).decode()
        secret = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        self.identity = secret + self.pem


def signed_as_once(certificate: x509.Certificate, key: rsa.RSAPrivateKey) -> x509.Certificate:
    """The same with SHA-1, by which today's libraries sign no certificates."""
    signed = certificate.tbs_certificate_bytes.replace(WITH_SHA_256, WITH_SHA_1)
    whole = certificate.public_bytes(Encoding.DER).replace(certificate.tbs_certificate_bytes, signed)
    whole = whole.replace(WITH_SHA_256, WITH_SHA_1)
    signature = key.sign(signed, padding.PKCS1v15(), SHA1())
    return x509.load_der_x509_certificate(whole[: -len(signature)] + signature)


OLD_AUTHORITY = Party("authority", 1024, is_old=True)
OLD_BROKER = Party("broker", 1024, OLD_AUTHORITY, is_old=True)
OLD_CLIENT = Party("client", 1024, OLD_AUTHORITY, is_old=True)
NEW_BROKER = Party("broker", 2048)


def written(folder: Path, party: Party) -> str:
    path = folder / "store.pem"
    path.write_text(party.identity)
    return str(path)


def client_of(trusted: Party, own: Party, folder: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_verify_locations(cadata=trusted.pem)
    context.load_cert_chain(written(folder, own))
    return context


def test_old_certificates_on_both_sides(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "ca.pem").write_text(OLD_AUTHORITY.pem)
    stores = {
        "keystore_location": written(tmp_path, OLD_BROKER),
        "truststore_location": str(tmp_path / "ca.pem"),
    }
    tls = tls_of(**stores, client_auth="required")
    client = client_of(OLD_AUTHORITY, OLD_CLIENT, tmp_path)
    assert tls.principal_of(shake_hands(tls.context, client, "broker")).name == "CN=client"
    own, theirs = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert "ssl.keystore.location: the certificate has a key of 1,024 bits and a signature with SHA-1" in own
    assert "pykbroker tls dev" in own
    assert (
        "ssl.truststore.location: a certificate in it has a key of 1,024 bits, so client certificates"
        in theirs
    )


def test_a_store_with_the_encryption_of_old_days(tmp_path: Path) -> None:
    """keytool and OpenSSL have written PKCS12 so for twenty years."""
    encryption = PrivateFormat.PKCS12.encryption_builder().hmac_hash(SHA1())
    old = encryption.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC).build(b"changeit")
    store = pkcs12.serialize_key_and_certificates(
        b"broker", NEW_BROKER.key, NEW_BROKER.certificate, None, old
    )
    (tmp_path / "store.jks").write_bytes(store)
    assert tls_of(keystore_location=str(tmp_path / "store.jks"), keystore_password="changeit").context


def test_where_all_is_new_an_old_client_is_refused(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text(NEW_BROKER.pem)
    stores = {"keystore_key": NEW_BROKER.identity, "truststore_location": str(tmp_path / "ca.pem")}
    tls = tls_of(**stores, client_auth="required")
    old = Party("client", 1024, NEW_BROKER)
    with pytest.raises(ssl.SSLCertVerificationError, match="key too weak"):
        shake_hands(tls.context, client_of(NEW_BROKER, old, tmp_path), "broker")


def test_what_java_does_not_take_either_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.machine.weak_certificates.MIN_KEY_BITS", 1025)  # none shorter can be made
    with pytest.raises(
        ConfigError, match=r"has a key of 1,024 bits, which no client accepts any more; create a new one with"
    ):
        tls_of(keystore_location=written(tmp_path, OLD_BROKER))


@pytest.mark.filterwarnings("ignore:DSA is deprecated")
def test_a_key_of_dsa_is_named(tmp_path: Path) -> None:
    """OpenSSL takes it, and then has no cipher suite in common with any client."""
    key = dsa.generate_private_key(2048)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "broker")])
    signed = x509.CertificateBuilder(name, name, key.public_key(), 1, BEGINS, ENDS).sign(key, SHA256())
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "dsa.pem").write_bytes(secret + signed.public_bytes(Encoding.PEM))
    with pytest.raises(ConfigError, match=r"has a DSA key, which no client accepts any more"):
        tls_of(keystore_location=str(tmp_path / "dsa.pem"))


def test_nothing_is_old_about_new_ones() -> None:
    assert find_weaknesses(NEW_BROKER.certificate.public_bytes(Encoding.DER)) == []
    assert find_weaknesses(b"0\x03abc") == []
