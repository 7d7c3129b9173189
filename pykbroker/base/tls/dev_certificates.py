"""Creates certificates for development and tests: a CA, and certificates that it signs for a broker and a client.

All keys are EC keys, which are quick to generate. The CA's key is kept, so certificates for further names come from the
same CA, and existing trust stores stay valid.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

from pykbroker.base.machine.clock import SystemClock

# Java requires a password for PKCS12 files. Their file permissions are what protects them.
PASSWORD = "changeit"
LOCAL_NAMES = ("localhost", "127.0.0.1", "::1")
CA_VALIDITY_DAYS = 3650
VALIDITY_DAYS = 825  # Some clients reject a longer validity.
PRIVATE = 0o600


@dataclass(frozen=True)
class DevCertificates:
    """The paths of the generated files.

    `ca` is the certificate that clients and brokers trust. `broker` and `client` are PEM files with an unencrypted key
    and its certificate. The `java_` files have the same content as PKCS12, protected by `password`.
    """

    ca: str
    broker: str
    client: str
    java_trust: str
    java_broker: str
    java_client: str
    password: str = PASSWORD


def create_certificates(folder: str, names: Sequence[str] = ()) -> DevCertificates:
    """Create the files in `folder`, valid for localhost and for the host names or addresses in `names`.

    An existing CA in the folder is reused, and the other files are replaced.

    Raises:
        ImportError: The extra `auth` is not installed.
    """
    os.makedirs(folder, mode=0o700, exist_ok=True)
    key, authority = _load_or_create_ca(folder)
    paths = DevCertificates(
        *(
            os.path.join(folder, name)
            for name in ("ca.pem", "broker.pem", "client.pem", "truststore.p12", "broker.p12", "client.p12")
        )
    )
    encryption = BestAvailableEncryption(PASSWORD.encode())
    for name, pem, java, hosts in (
        ("broker", paths.broker, paths.java_broker, dict.fromkeys((*LOCAL_NAMES, *names))),
        ("client", paths.client, paths.java_client, ()),
    ):
        subject_key = _new_key()
        certificate = _issue_certificate(name, subject_key, key, authority, hosts)
        write_private(pem, _pem(subject_key) + _pem(certificate))
        write_private(
            java,
            pkcs12.serialize_key_and_certificates(
                name.encode(), subject_key, certificate, [authority], encryption
            ),
        )
    trusted = pkcs12.PKCS12Certificate(authority, b"ca")
    write_private(paths.java_trust, pkcs12.serialize_java_truststore([trusted], encryption))
    return paths


def _load_or_create_ca(folder: str) -> tuple[EllipticCurvePrivateKey, x509.Certificate]:
    key_path, path = os.path.join(folder, "ca.key"), os.path.join(folder, "ca.pem")
    if os.path.exists(key_path) and os.path.exists(path):
        with open(key_path, "rb") as key_file, open(path, "rb") as file:
            existing_key = load_pem_private_key(key_file.read(), None)
            assert isinstance(existing_key, EllipticCurvePrivateKey), "this module creates only EC keys"
            return existing_key, x509.load_pem_x509_certificate(file.read())
    key = _new_key()
    authority = _issue_certificate("pykbroker development", key, key, None)
    write_private(key_path, _pem(key))
    with open(path, "wb") as file:
        file.write(_pem(authority))
    return key, authority


def _new_key() -> EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _issue_certificate(
    name: str,
    subject_key: EllipticCurvePrivateKey,
    key: EllipticCurvePrivateKey,
    authority: x509.Certificate | None,
    hosts: Iterable[str] = (),
) -> x509.Certificate:
    """Return a certificate for `subject_key`, signed by `key`. If `authority` is None, it is a self-signed CA."""
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now = datetime.fromtimestamp(SystemClock().now_ms() // 1000, UTC)
    is_authority = authority is None
    usage = x509.KeyUsage(
        not is_authority, False, False, False, False, is_authority, is_authority, False, False
    )
    signer = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if authority is None else authority.subject)
        .public_key(subject_key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=CA_VALIDITY_DAYS if is_authority else VALIDITY_DAYS))
        .add_extension(x509.BasicConstraints(is_authority, 0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(subject_key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(signer), critical=False)
    )
    if not is_authority:  # A broker is also a client of other brokers.
        both = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = builder.add_extension(x509.ExtendedKeyUsage(both), critical=False)
    if names := [_general_name(host) for host in hosts]:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(key, SHA256())


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _pem(item: EllipticCurvePrivateKey | x509.Certificate) -> bytes:
    if hasattr(item, "private_bytes"):
        return item.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return item.public_bytes(Encoding.PEM)


def write_private(path: str, data: bytes) -> None:
    """Write a file that only its owner can read, even while it is being written."""
    new = f"{path}.new"
    fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, PRIVATE)
    with os.fdopen(fd, "wb") as file:
        os.chmod(new, PRIVATE)  # It may have existed. On Windows, only the folder's permissions protect it.
        file.write(data)
    os.replace(new, path)
