"""Tests of key stores and trust stores in each format, and of the errors for unusable ones."""

from __future__ import annotations

import os
import ssl
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.tls import keystores
from pykbroker.base.tls.cipher_suites import openssl_name
from pykbroker.base.tls.dev_certificates import DevCertificates, create_certificates
from pykbroker.base.tls.keystores import KeystoreError, read_identity, read_trusted
from pykbroker.config.broker import BrokerConfig
from pykbroker.errors import ConfigError
from pykbroker.server.cluster import ensemble_store
from tests.support.machine.tls_handshake import complete_handshake, listener_tls


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> DevCertificates:
    return create_certificates(str(tmp_path_factory.mktemp("certificates")), ["broker.example"])


def test_pem_is_read_in_any_encoding(certificates: DevCertificates) -> None:
    pem = Path(certificates.broker).read_text()
    for encoding in ("utf-8-sig", "utf-16"):
        assert read_identity(pem.encode(encoding), None, None) == read_identity(pem.encode(), None, None)
    commented = f"friendlyName: Köln\n{pem}".encode("cp1252")
    assert read_identity(commented, None, None) == read_identity(pem.encode(), None, None)


def as_one_line(path: str) -> str:
    return " ".join(Path(path).read_text().split("\n"))


def encrypted(path: str) -> str:
    """Return the PEM file's key, encrypted with the password "secret", followed by its certificates."""
    data = Path(path).read_bytes()
    key = load_pem_private_key(data, None)
    locked = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    return locked.decode() + data.decode()[data.decode().index("-----BEGIN CERTIFICATE") :]


@pytest.mark.parametrize("kind", ["PEM", "text", "encrypted", "PKCS12", "PKCS12 called JKS"])
def test_each_store_format_is_read(certificates: DevCertificates, tmp_path: Path, kind: str) -> None:
    (tmp_path / "locked.pem").write_text(encrypted(certificates.broker))
    settings = {
        "PEM": {
            "keystore_type": "PEM",
            "keystore_location": certificates.broker,
            "truststore_location": certificates.ca,
        },
        "text": {
            "keystore_key": as_one_line(certificates.broker).partition("-----BEGIN CERT")[0],
            "keystore_certificate_chain": as_one_line(certificates.broker)
            .partition("PRIVATE KEY----- ")[2]
            .partition("PRIVATE KEY----- ")[2],
            "truststore_certificates": as_one_line(certificates.ca),
        },
        "encrypted": {
            "keystore_location": str(tmp_path / "locked.pem"),
            "key_password": "secret",
            "truststore_location": certificates.ca,
        },
        "PKCS12": {
            "keystore_type": "PKCS12",
            "keystore_location": certificates.java_broker,
            "keystore_password": certificates.password,
            "truststore_location": certificates.java_trust,
            "truststore_password": certificates.password,
        },
    }
    settings["PKCS12 called JKS"] = settings["PKCS12"] | {"keystore_type": "JKS"}
    broker = listener_tls(client_auth="required", **settings[kind])
    client = ssl.create_default_context(cafile=certificates.ca)
    client.load_cert_chain(certificates.client)
    for name in ("localhost", "broker.example", "127.0.0.1"):
        tls = complete_handshake(broker.context, client, name)
        assert broker.principal_of(tls).name == "CN=client"


def test_errors_give_the_cause_without_secrets(certificates: DevCertificates, tmp_path: Path) -> None:
    locked = tmp_path / "locked.pem"
    locked.write_text(encrypted(certificates.broker))
    half = tmp_path / "half.pem"
    half.write_text(Path(certificates.ca).read_text())
    mixed = tmp_path / "mixed.pem"
    mixed.write_text(Path(certificates.broker).read_text().partition("-----BEGIN CERT")[0] + half.read_text())
    for settings, reason in (
        ({}, "pykbroker tls dev"),
        ({"keystore_location": "/nowhere"}, "No such file|[Ff]ind the file|File not found"),
        ({"keystore_location": str(locked)}, "ssl.key.password is needed"),
        ({"keystore_location": str(locked), "key_password": "hunter2"}, "ssl.key.password does not decrypt"),
        ({"keystore_location": str(half)}, "0 private keys and 1 certificates"),
        ({"keystore_location": str(mixed)}, "does not match"),
        ({"keystore_location": certificates.java_broker}, "password is missing"),
        (
            {"keystore_location": certificates.java_broker, "keystore_password": "hunter2"},
            "password is wrong",
        ),
        (
            {"keystore_location": certificates.java_trust, "keystore_password": certificates.password},
            "no private key",
        ),
        ({"keystore_location": certificates.broker, "truststore_location": __file__}, "no certificate"),
        (
            {"keystore_location": certificates.broker, "enabled_protocols": "TLSv1.1,TLSv1.3"},
            "consecutive versions",
        ),
        ({"keystore_location": certificates.broker, "principal_mapping_rules": "alice"}, "RULE"),
        ({"keystore_key": "hunter2"}, "0 private keys"),
    ):
        with pytest.raises(ConfigError, match=reason) as caught:
            listener_tls(**settings)
        assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("store", ["keystore_location", "truststore_location"])
def test_der_certificate_and_escaped_pem_are_named(
    certificates: DevCertificates, tmp_path: Path, store: str
) -> None:
    pem, file = Path(certificates.ca).read_text(), tmp_path / "ca"
    for data, cause in (
        (ssl.PEM_cert_to_DER_cert(pem), "it is a DER certificate.*openssl x509 -inform DER"),
        (pem.replace("\n", "\\n").encode(), r"its line breaks are written as \\n"),
    ):
        file.write_bytes(data)
        with pytest.raises(ConfigError, match=cause):
            listener_tls(**{"keystore_location": certificates.broker, store: str(file)})


def test_pkcs12_without_cryptography_names_the_package(
    certificates: DevCertificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = Path(certificates.java_broker).read_bytes()
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.serialization", None)
    with pytest.raises(keystores.KeystoreError, match="needs another package"):
        keystores.read_identity(data, certificates.password, None)
    with pytest.raises(keystores.KeystoreError, match="needs another package"):
        keystores.read_trusted(data, certificates.password)


@pytest.mark.parametrize(
    "data", [b"", b"\x30", b"\x30\x82", b"\xfe\xed\xfe\xed", b"\xfe\xed\xfe\xed" * 9, bytes(50)]
)
def test_unknown_format_is_a_keystore_error(data: bytes) -> None:
    with pytest.raises(KeystoreError):
        read_identity(data, "x", None)
    with pytest.raises(KeystoreError):
        read_trusted(data, None)


def test_key_store_used_as_a_trust_store_trusts_its_own_certificate(certificates: DevCertificates) -> None:
    own = ssl.PEM_cert_to_DER_cert(
        read_identity(Path(certificates.broker).read_bytes(), None, None).certificates
    )
    assert own in read_trusted(Path(certificates.java_broker).read_bytes(), certificates.password)


def test_enabled_protocols_limit_the_tls_version(certificates: DevCertificates) -> None:
    broker = listener_tls(keystore_location=certificates.broker, enabled_protocols="TLSv1.2")
    client = ssl.create_default_context(cafile=certificates.ca)
    assert complete_handshake(broker.context, client, "localhost").version() == "TLSv1.2"
    client.minimum_version = ssl.TLSVersion.TLSv1_3
    with pytest.raises(ssl.SSLError):
        complete_handshake(broker.context, client, "localhost")


@pytest.mark.skipif(sys.platform == "win32", reason="on Windows the folder's ACL protects the files")
def test_private_key_files_are_readable_only_by_their_owner(certificates: DevCertificates) -> None:
    for path in Path(certificates.ca).parent.iterdir():
        assert (
            path.stat().st_mode & 0o777 == (0o644 if path.name == "ca.pem" else 0o600)
            or path.name == "ca.pem"
        )


@pytest.mark.slower
def test_existing_development_ca_is_reused(tmp_path: Path) -> None:
    """Clients that trust the first certificate also trust a later one for another name."""
    before = Path(create_certificates(str(tmp_path)).ca).read_bytes()
    again = create_certificates(str(tmp_path), ["other.example"])
    assert Path(again.ca).read_bytes() == before
    client = ssl.create_default_context(cafile=again.ca)
    complete_handshake(listener_tls(keystore_location=again.broker).context, client, "other.example")


def test_cipher_suites_accept_java_names(certificates: DevCertificates) -> None:
    old = "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"
    client = ssl.create_default_context(cafile=certificates.ca)
    broker = listener_tls(keystore_location=certificates.broker, cipher_suites=old)
    agreed = complete_handshake(broker.context, client, "localhost")
    assert (agreed.version(), (agreed.cipher() or ("",))[0]) == ("TLSv1.2", "ECDHE-ECDSA-AES128-SHA256")
    broker = listener_tls(
        keystore_location=certificates.broker, cipher_suites=f"{old},TLS_AES_256_GCM_SHA384"
    )
    agreed = complete_handshake(broker.context, client, "localhost")
    assert (agreed.cipher() or ("",))[0] == "TLS_AES_256_GCM_SHA384"
    broker.principal_of(agreed)

    class OtherCipherConnection:
        def cipher(self) -> tuple[str, str, int]:
            return "TLS_AES_128_GCM_SHA256", "TLSv1.3", 128

    with pytest.raises(ssl.SSLError, match="TLS_AES_128_GCM_SHA256"):
        broker.principal_of(OtherCipherConnection())
    for suites, reason in (
        ("TLS_NO_SUCH", "supports none of"),
        (f"{old},TLS_NO_SUCH", "does not support TLS_NO_SUCH"),
    ):
        with pytest.raises(ConfigError, match=reason):
            listener_tls(keystore_location=certificates.broker, cipher_suites=suites)


@pytest.mark.parametrize(
    ("java_name", "expected"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
        ("TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"),
        ("TLS_DHE_RSA_WITH_AES_256_CBC_SHA256", "DHE-RSA-AES256-SHA256"),
        ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
        ("TLS_ECDHE_ECDSA_WITH_AES_128_CCM_8", "ECDHE-ECDSA-AES128-CCM8"),
        ("SSL_RSA_WITH_3DES_EDE_CBC_SHA", "DES-CBC3-SHA"),
        ("ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    ],
)
def test_java_cipher_suite_names_map_to_openssl_names(java_name: str, expected: str) -> None:
    assert openssl_name(java_name) == expected


def test_zookeeper_stores_accept_any_format(certificates: DevCertificates) -> None:
    given = {
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.ssl.keystore.location": certificates.java_client,
        "zookeeper.ssl.keystore.password": certificates.password,
        "zookeeper.ssl.truststore.location": certificates.java_trust,
        "zookeeper.ssl.truststore.password": certificates.password,
    }
    client = ensemble_store.client_tls_context(BrokerConfig(given), DiskFiles())
    assert client is not None
    broker = listener_tls(
        keystore_location=certificates.broker, truststore_location=certificates.ca, client_auth="required"
    )
    assert broker.principal_of(complete_handshake(broker.context, client, "localhost")).name == "CN=client"
    with pytest.raises(ConfigError, match=r"zookeeper\.ssl\.keystore\.location=.*password"):
        ensemble_store.client_tls_context(
            BrokerConfig(given | {"zookeeper.ssl.keystore.password": "hunter2"}), DiskFiles()
        )


def test_key_is_loaded_without_memfd(monkeypatch: pytest.MonkeyPatch) -> None:
    """macOS and Windows have no memfd_create."""
    monkeypatch.setattr("pykbroker.base.tls.keystores.memfd_create", Mock(side_effect=OSError))
    with keystores.temporary_path(b"a key") as path:
        assert Path(path).read_bytes() == b"a key"
        assert sys.platform == "win32" or os.stat(path).st_mode & 0o077 == 0
    assert not os.path.exists(path)
