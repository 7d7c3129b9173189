"""A listener that requires client certificates rejects each kind of invalid certificate."""

from __future__ import annotations

import datetime
import ssl

import pytest
import trio
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pykbroker.core.security.principals import Principal
from tests.support.certificates import IS_CA, PAST, issue
from tests.support.handlers.tls_listener import ALICE, KEY_TYPE, TRUSTED_CA, run_on_virtual_time, tls_server

OTHER_CA = trustme.CA(key_type=KEY_TYPE)
SETTINGS = {"ssl_client_auth": "required", "ssl_principal_mapping_rules": "RULE:^CN=([a-z]+)$/$1/"}


def client_certificate(
    issuer: trustme.Blob = TRUSTED_CA.cert_pem,
    signer: trustme.Blob | None = TRUSTED_CA.private_key_pem,
    user: str = "alice",
    purpose: x509.ObjectIdentifier = ExtendedKeyUsageOID.CLIENT_AUTH,
    part: x509.ObjectIdentifier = NameOID.COMMON_NAME,
    years: tuple[int, int] = (2000, 3000),
) -> trustme.LeafCert:
    """Return a client certificate.

    Args:
        issuer: The certificate that it names as its issuer.
        signer: The key that signs it, or None for a self-signed certificate.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(part, user)])
    issuer_certificate = x509.load_pem_x509_certificate(issuer.bytes())
    begins, ends = (datetime.datetime(year, 1, 1) for year in years)
    certificate = (
        x509.CertificateBuilder(
            issuer_certificate.subject if signer else name, name, key.public_key(), 1, begins, ends
        )
        .add_extension(x509.ExtendedKeyUsage([purpose]), critical=True)
        .sign(load_pem_private_key(signer.bytes(), None) if signer else key, SHA256())
    )
    private_key = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return trustme.LeafCert(private_key, certificate.public_bytes(Encoding.PEM), [issuer.bytes()])


@pytest.mark.slower
def test_trusted_ca_may_be_marked_for_servers_and_all_other_checks_remain(caplog) -> None:
    server, client = (
        x509.ExtendedKeyUsage([each])
        for each in (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
    )
    ca, expired = issue("ca", None, [IS_CA, server]), issue("old", None, [IS_CA, server], PAST)
    no_ca = issue("leaf", None, [x509.BasicConstraints(False, None), server])
    last = issue("last", None, [x509.BasicConstraints(True, 0), server])
    sent, too_deep = issue("sent", ca, [IS_CA, server]), issue("deep", last, [IS_CA])

    def leaf(issued, *chain):
        key = issued.with_key.removesuffix(issued.pem)
        return trustme.LeafCert(key.encode(), issued.pem.encode(), [each.pem.encode() for each in chain])

    async def main() -> None:
        trusted = ca.pem + expired.pem + no_ca.pem + last.pem
        async with tls_server(**SETTINGS, ssl_truststore_certificates=trusted) as listener:
            assert await listener.principal(leaf(issue("alice", ca, [client]))) == Principal("User", "alice")
            for rejected in (
                leaf(issue("alice", ca, [server])),
                leaf(issue("alice", ca, [client], PAST)),
                leaf(issue("alice", expired, [client])),
                leaf(issue("alice", no_ca, [client])),
                leaf(issue("alice", issue("ca", None, [IS_CA, server]), [client])),
                leaf(issue("alice", sent, [client]), sent),
                leaf(issue("alice", too_deep, [client]), too_deep),
                leaf(no_ca),
            ):
                with pytest.raises(trio.BrokenResourceError):
                    await listener.principal(rejected)

    run_on_virtual_time(main)
    assert "also applies to a CA that it sends" in caplog.text


def test_subject_of_a_client_certificate_is_limited(caplog) -> None:
    async def main() -> None:
        async with tls_server(ssl_client_auth="required") as server:
            assert await server.principal(client_certificate(user="x" * 4000, part=NameOID.ORGANIZATION_NAME))
            with pytest.raises(trio.BrokenResourceError):
                await server.principal(client_certificate(user="x" * 4100, part=NameOID.ORGANIZATION_NAME))

    run_on_virtual_time(main)
    assert "the subject of the client certificate is too long" in caplog.text


def certificate_with_huge_oid() -> trustme.LeafCert:
    """Return a certificate whose subject has an OID with thousands of digits."""
    usual = client_certificate(user="x" * 3000, part=NameOID.ORGANIZATION_NAME)
    certificate = x509.load_pem_x509_certificate(usual.cert_chain_pems[0].bytes())
    name = b"\x06\x03\x55\x04\x0a\x0c\x82\x0b\xb8" + b"x" * 3000
    odd = b"\x06\x82\x0b\xb8" + b"\xff" * 2999 + b"\x01\x0c\x03odd"
    signed = certificate.tbs_certificate_bytes.replace(name, odd)
    key = load_pem_private_key(TRUSTED_CA.private_key_pem.bytes(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    signature = b""
    while len(signature) != len(certificate.signature):  # the length of an ECDSA signature varies
        signature = key.sign(signed, ec.ECDSA(SHA256()))
    whole = certificate.public_bytes(Encoding.DER).replace(certificate.tbs_certificate_bytes, signed)
    pem = ssl.DER_cert_to_PEM_cert(whole.replace(certificate.signature, signature)).encode()
    return trustme.LeafCert(usual.private_key_pem.bytes(), pem, [TRUSTED_CA.cert_pem.bytes()])


INVALID_CERTIFICATES: dict[str, trustme.LeafCert | None] = {
    "none": None,
    "untrusted CA": client_certificate(OTHER_CA.cert_pem, OTHER_CA.private_key_pem),
    "forged issuer name": client_certificate(signer=OTHER_CA.private_key_pem),
    "self-signed": client_certificate(signer=None),
    "signed by another client": client_certificate(ALICE.cert_chain_pems[0], ALICE.private_key_pem),
    "expired": client_certificate(years=(2000, 2001)),
    "not yet valid": client_certificate(years=(2999, 3000)),
    "server-only key usage": client_certificate(purpose=ExtendedKeyUsageOID.SERVER_AUTH),
    "no matching principal rule": client_certificate(user="Alice 2"),
    "malformed subject": certificate_with_huge_oid(),
}


@pytest.mark.parametrize("name", INVALID_CERTIFICATES)
def test_invalid_certificate_is_rejected(name: str) -> None:
    async def main() -> None:
        async with tls_server(**SETTINGS) as server:
            with pytest.raises(trio.BrokenResourceError):
                await server.connect_tls(INVALID_CERTIFICATES[name])
            assert not server.listener.connections
            assert server.service.served == []

    run_on_virtual_time(main)


def test_valid_certificate_is_accepted() -> None:
    async def main() -> None:
        async with tls_server(**SETTINGS) as server:
            assert await server.principal(client_certificate()) == Principal("User", "alice")

    run_on_virtual_time(main)


@pytest.mark.parametrize(
    "settings",
    [
        {"ssl_enabled_protocols": "TLSv1.3"},
        {"ssl_cipher_suites": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"},
    ],
    ids=["protocol", "cipher"],
)
def test_client_without_a_common_protocol_or_cipher_is_rejected(settings: dict[str, str]) -> None:
    old = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    old.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
    TRUSTED_CA.configure_trust(old)

    async def main() -> None:
        async with tls_server() as server:
            await trio.SSLStream(await server.connect(), old, server_hostname="broker").do_handshake()
        async with tls_server(**settings) as server:
            with pytest.raises(trio.BrokenResourceError):
                await trio.SSLStream(await server.connect(), old, server_hostname="broker").do_handshake()

    run_on_virtual_time(main)


def test_rejection_is_logged_with_its_fix(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with tls_server(**SETTINGS) as server:
            for name in (
                "untrusted CA",
                "expired",
                "server-only key usage",
                "malformed subject",
            ):
                with pytest.raises(trio.BrokenResourceError):
                    await server.connect_tls(INVALID_CERTIFICATES[name])

    run_on_virtual_time(main)
    for advice in (
        "give the client a certificate from a trusted CA",
        "renew it",
        "clientAuth",
        "too long or malformed",
    ):
        assert advice in caplog.text
    assert "add its issuer" not in caplog.text
