"""Reads key stores and trust stores, and loads them into OpenSSL. Kafka counterpart: DefaultSslEngineFactory.

The format is detected from the first bytes, and not from the file name or `ssl.keystore.type`. For years, Java's
keytool has written PKCS12 into files named .jks, and Java reads both formats under either type.

    -----BEGIN      PEM: certificates, and a private key that may be encrypted
    30              PKCS12, read by the package `cryptography` from the extra `auth`
    FE ED FE ED     JKS, Java's legacy format
"""

from __future__ import annotations

import os
import re
import ssl
import tempfile
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.base.machine.linux_calls import memfd_create
from pykbroker.base.tls import java_keystore
from pykbroker.base.tls.der import elements
from wire import text_encoding

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.serialization.pkcs12 import PKCS12KeyAndCertificates

DER = b"\x30"
CERTIFICATE_TAGS = [0x30, 0x30, 0x03]  # SEQUENCE, SEQUENCE, BIT STRING
PEM_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
PEM_LINE = 64
CERTIFICATES = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")


class KeystoreError(ValueError):
    """A store cannot be used. All functions of this module raise it. Its message is for users and contains no secret."""


class Identity(NamedTuple):
    """A private key and its certificate chain, leaf first, both as PEM."""

    key: str
    certificates: str

    def __repr__(self) -> str:
        return "Identity(...)"


def pem_blocks(text: str) -> list[tuple[str, str]]:
    """Return (label, block) for each PEM block, wrapped as OpenSSL requires. Settings contain PEM on a single line."""
    entries = []
    for match in PEM_BLOCK.finditer(text):
        kind, body = match.groups()
        if "\\n" in body:
            raise KeystoreError("its line breaks are written as \\n; replace them with real line breaks")
        if ":" not in body:  # A legacy block with headers stays unchanged.
            body = "".join(body.split())
            lines = [body[at : at + PEM_LINE] for at in range(0, len(body), PEM_LINE)]
            body = "\n".join(["", *lines, ""])
        entries.append((kind, f"-----BEGIN {kind}-----{body}-----END {kind}-----\n"))
    return entries


def read_identity(data: bytes, password: str | None, key_password: str | None) -> Identity:
    """Return a key store's private key and certificates.

    `key_password` is the key's own password, if it differs from the store's. A PEM key stays encrypted with it.
    """
    if data.startswith(java_keystore.MAGIC):
        return read_jks_identity(data, password, key_password)
    if data.startswith(DER):
        return read_pkcs12_identity(data, password)
    return read_pem_identity(decode_pem(data))


def read_pem_identity(text: str) -> Identity:
    blocks = pem_blocks(text)
    keys = [block for kind, block in blocks if kind.endswith("PRIVATE KEY")]
    certificates = [block for kind, block in blocks if kind in CERTIFICATES]
    if len(keys) != 1 or not certificates:
        counts = f"it has {len(keys)} private keys and {len(certificates)} certificates in PEM format"
        raise KeystoreError(f"{counts}, but needs exactly one key and its certificates")
    return Identity(keys[0], "".join(certificates))


def read_pkcs12_identity(data: bytes, password: str | None) -> Identity:
    store = open_pkcs12(data, password)  # First, because it explains a missing package.
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat  # noqa: PLC0415

    if store.key is None or store.cert is None:
        raise KeystoreError("it contains no private key with a certificate")
    key = store.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    others = [each.certificate for each in store.additional_certs]
    chain = [store.cert.certificate]
    # The file can list certificates in any order, but each must follow the one that it signed.
    while issuer := next((each for each in others if each.subject == chain[-1].issuer), None):
        others.remove(issuer)
        chain.append(issuer)
    return Identity(key, "".join(each.public_bytes(Encoding.PEM).decode() for each in chain))


def is_der_certificate(data: bytes) -> bool:
    """Distinguish an X.509 certificate (a body, an algorithm and a signature) from PKCS12, which is DER too."""
    try:
        _, start, end = next(elements(data, 0, len(data)))
        return [tag for tag, _, _ in islice(elements(data, start, end), 4)] == CERTIFICATE_TAGS
    except IndexError:
        return False


def open_pkcs12(data: bytes, password: str | None) -> PKCS12KeyAndCertificates:
    if is_der_certificate(data):
        convert = "openssl x509 -inform DER -in FILE -out FILE.pem"
        raise KeystoreError(f"it is a DER certificate, and not a store; convert it to PEM with `{convert}`")
    try:
        from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415
    except ImportError:
        raise KeystoreError(
            f"it is PKCS12, which needs another package: run `{extra_install_command('auth')}`, or convert it to PEM with"
            " `openssl pkcs12 -in STORE -out FILE.pem`"
        ) from None
    try:
        return pkcs12.load_pkcs12(data, password.encode() if password else None)
    except ValueError as error:
        if "password" in str(error).lower():
            raise KeystoreError(f"its password is {'wrong' if password else 'missing'}") from None
        convert = "keytool -importkeystore -srckeystore FILE -destkeystore NEW -deststoretype PKCS12"
        raise KeystoreError(f"it cannot be read as PKCS12: {error}; convert it with `{convert}`") from None


def read_jks_identity(data: bytes, password: str | None, key_password: str | None) -> Identity:
    store = open_jks(data, password)
    if not store.keys:
        raise KeystoreError("it contains no private key")
    key, chain = store.keys[0]
    try:
        plain = java_keystore.decrypt_key(key, key_password or password or "")
    except java_keystore.WrongPassword:
        raise KeystoreError("ssl.key.password does not decrypt the private key") from None
    return Identity(to_pem(plain, "PRIVATE KEY"), "".join(map(to_pem, chain)))


def open_jks(data: bytes, password: str | None) -> java_keystore.JavaKeystore:
    try:
        return java_keystore.JavaKeystore(data, password or None)
    except java_keystore.WrongPassword:
        raise KeystoreError("its password is wrong, or the file is corrupt") from None
    except ValueError as error:
        raise KeystoreError(f"it cannot be read as JKS: {error}") from None


def read_trusted(data: bytes, password: str | None) -> list[bytes]:
    """Return a trust store's certificates as DER.

    As in Java, the certificate of a private key is trusted too, because many users give their key store as the trust store.
    """
    if data.startswith(java_keystore.MAGIC):
        store = open_jks(data, password)
        entries = store.trusted + [certificate for _, chain in store.keys for certificate in chain[:1]]
    elif data.startswith(DER):
        entries = read_pkcs12_certificates(data, password)
    else:
        entries = read_pem_certificates(decode_pem(data))
    if not entries:
        raise KeystoreError("it contains no certificate")
    return entries


def read_pem_certificates(text: str) -> list[bytes]:
    bodies = ["".join(block.splitlines()[1:-1]) for kind, block in pem_blocks(text) if kind in CERTIFICATES]
    try:
        return [b64decode(each, validate=True) for each in bodies]
    except ValueError:  # Non-ASCII characters raise a plain ValueError, and not binascii.Error.
        raise KeystoreError("one of its certificates is corrupt") from None


def read_pkcs12_certificates(data: bytes, password: str | None) -> list[bytes]:
    store = open_pkcs12(data, password)  # First, because it explains a missing package.
    from cryptography.hazmat.primitives.serialization import Encoding  # noqa: PLC0415

    entries = [*store.additional_certs, *([store.cert] if store.cert else [])]
    return [each.certificate.public_bytes(Encoding.DER) for each in entries]


def decode_pem(data: bytes) -> str:
    """Decode a file that is expected to be PEM."""
    if data.startswith(java_keystore.JCEKS_MAGIC):
        convert = "keytool -importkeystore -srckeystore FILE -destkeystore NEW -deststoretype PKCS12"
        raise KeystoreError(f"it is JCEKS, which is not supported; convert it with `{convert}`")
    try:
        # The blocks are ASCII, and the text around them can be in any code page.
        return text_encoding.decode_text(data, errors="replace")
    except ValueError:
        raise KeystoreError("it is not PEM, PKCS12 or JKS; if it is text, save it as UTF-8") from None


def load_identity(context: ssl.SSLContext, identity: Identity, key_password: str | None) -> None:
    """Load a private key and its certificates into `context`."""
    with temporary_path(f"{identity.key}{identity.certificates}".encode()) as path:
        try:
            # Without a password, even an empty one, OpenSSL would prompt at the terminal.
            context.load_cert_chain(path, password=key_password or "")
        except (ssl.SSLError, ValueError) as error:
            raise KeystoreError(describe_load_error(error, identity, key_password)) from None


def describe_load_error(
    error: ssl.SSLError | ValueError, identity: Identity, key_password: str | None
) -> str:
    """Translate OpenSSL's error into a message for users."""
    reason = getattr(error, "reason", None) or str(error)
    if "ENCRYPTED" in identity.key:
        problem = "does not decrypt" if key_password else "is needed for"
        return f"ssl.key.password {problem} the private key"
    if reason == "KEY_VALUES_MISMATCH":
        return "the private key does not match the first certificate"
    return f"OpenSSL rejects the key or a certificate: {reason}"


@contextmanager
def temporary_path(data: bytes) -> Iterator[str]:
    """Yield a path from which OpenSSL can read `data`. Where possible, the file exists only in memory."""
    fd = None
    if os.path.isdir("/proc/self/fd"):
        with suppress(OSError):  # The system lacks this call.
            fd = memfd_create("keystore")
    if fd is not None:
        try:
            os.write(fd, data)
            yield f"/proc/self/fd/{fd}"
        finally:
            os.close(fd)
        return
    fd, path = tempfile.mkstemp()  # Only the owner can read it.
    try:
        with open(fd, "wb") as file:  # Windows requires that it is closed before it is read.
            file.write(data)
        yield path
    finally:
        os.unlink(path)


def to_pem(der: bytes, kind: str = "CERTIFICATE") -> str:
    text = b64encode(der).decode()
    lines = "".join(f"{text[at : at + PEM_LINE]}\n" for at in range(0, len(text), PEM_LINE))
    return f"-----BEGIN {kind}-----\n{lines}-----END {kind}-----\n"
