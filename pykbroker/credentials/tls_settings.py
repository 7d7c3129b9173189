"""Building OpenSSL contexts from the `ssl.*` settings of a listener or a client. Kafka counterpart: DefaultSslEngineFactory.

Listener-prefixed settings override the general ones (config/listener_settings.py). The same key store and trust store are
used when this broker connects to others. The functions raise ConfigError for unusable settings, unless they say otherwise.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.paths import parse_path
from pykbroker.base.tls import keystores
from pykbroker.base.tls.cipher_suites import set_cipher_suites
from pykbroker.base.tls.keystores import Identity, KeystoreError
from pykbroker.base.tls.resumption import check_resumed_sessions
from pykbroker.base.tls.same_subject import SameSubjectContext, is_mistaken_for_self_signed
from pykbroker.base.tls.server_only_cas import trust_for_clients
from pykbroker.base.tls.weak_certificates import allow_weak_certificates, find_weaknesses
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.base.machine.files import Files
    from pykbroker.config.listener_settings import ListenerSettings

logger = get_logger(__name__)

REPLACEMENT_ADVICE = (
    "create a new one with `pykbroker tls dev DIR`, or have your CA sign a key of at least 2,048 bits"
)
VERSIONS = {
    "TLSv1": ssl.TLSVersion.TLSv1,
    "TLSv1.1": ssl.TLSVersion.TLSv1_1,
    "TLSv1.2": ssl.TLSVersion.TLSv1_2,
    "TLSv1.3": ssl.TLSVersion.TLSv1_3,
}


class TlsSettings(Protocol):
    """The part of `ListenerSettings` that a TLS context needs."""

    def name(self, setting: str, /) -> str: ...

    def text(self, setting: str, /) -> str | None: ...

    def listing(self, setting: str, /) -> list[str]: ...


# Each store is given either as text or as a file.
KEY_STORE = "ssl.keystore.key", "ssl.keystore.location"
TRUST_STORE = "ssl.truststore.certificates", "ssl.truststore.location"


class Stores(NamedTuple):
    """The content of a key store and a trust store. Each is None if it is not configured."""

    identity: Identity | None
    trusted: list[bytes] | None
    chain: list[bytes]


def read_stores(settings: TlsSettings, files: Files) -> Stores:
    with store_errors(settings, KEY_STORE):
        identity = read_key_store(settings, files)
        chain = [] if identity is None else keystores.read_pem_certificates(identity.certificates)
    with store_errors(settings, TRUST_STORE):
        return Stores(identity, read_trust_store(settings, files), chain)


def server_context(settings: ListenerSettings, stores: Stores, client_auth: ssl.VerifyMode) -> ssl.SSLContext:
    if stores.identity is None:
        raise ConfigError(
            settings.name("ssl.keystore.location"),
            "",
            "a TLS listener needs a key and a certificate; `pykbroker tls dev DIR` creates them for development",
        )
    context = new_context(ssl.PROTOCOL_TLS_SERVER, settings, stores, client_auth)
    key_store = settings.name("ssl.keystore.location")
    if weaknesses := accepted_weaknesses(stores.chain):
        detail = (
            f"the certificate has {' and '.join(weaknesses)}, which Java accepts but other clients may reject"
        )
        logger.warning("%s: %s; %s", key_store, detail, REPLACEMENT_ADVICE)
    if weaknesses := accepted_weaknesses(stores.trusted or ()):
        logger.warning(
            "%s: a certificate in it has %s, so client certificates with that weakness are accepted too",
            settings.name("ssl.truststore.location"),
            " and ".join(weaknesses),
        )
    if has_subject_of_its_ca(stores):
        logger.warning(
            "%s: the certificate has the same subject as its CA. Java clients and other nodes accept it, but clients that"
            " use OpenSSL, such as librdkafka and kafka-python, reject it as self-signed; issue it again with"
            " another subject",
            key_store,
        )
    return context


def client_context(settings: TlsSettings, files: Files) -> ssl.SSLContext:
    """Build the context with which a broker or a command connects to a broker."""
    return client_context_from(settings, read_stores(settings, files))


def client_context_from(settings: TlsSettings, stores: Stores) -> ssl.SSLContext:
    context = new_context(ssl.PROTOCOL_TLS_CLIENT, settings, stores, ssl.CERT_REQUIRED)
    context.check_hostname = bool(settings.text("ssl.endpoint.identification.algorithm"))
    return context


def has_subject_of_its_ca(stores: Stores) -> bool:
    return any(is_mistaken_for_self_signed(own, stores.trusted or ()) for own in stores.chain[:1])


def new_context(
    protocol: ssl._SSLMethod, settings: TlsSettings, stores: Stores, verify_mode: ssl.VerifyMode
) -> ssl.SSLContext:
    """Build a context. If this node's certificate has the subject of its CA, it accepts such certificates from peers too."""

    def configured(context: ssl.SSLContext) -> ssl.SSLContext:
        if protocol == ssl.PROTOCOL_TLS_SERVER:
            context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
            check_resumed_sessions(context)
        context.verify_mode = verify_mode
        set_versions(context, settings)
        set_ciphers(context, settings)
        load_key_store(context, settings, stores)
        load_trust_store(context, settings, stores.trusted)
        return context

    if verify_mode == ssl.CERT_NONE or not has_subject_of_its_ca(stores):
        return configured(ssl.SSLContext(protocol))
    lenient = SameSubjectContext(protocol)
    lenient.configure(lambda: configured(ssl.SSLContext(protocol)), stores.trusted or ())
    return configured(lenient)


def set_versions(context: ssl.SSLContext, settings: TlsSettings) -> None:
    setting = "ssl.enabled.protocols"
    names = settings.listing(setting)
    if not names:
        return  # The ZooKeeper setting has no default, so OpenSSL's applies.
    supported = list(VERSIONS)
    known = [version for version in supported if version in names]
    first = supported.index(known[0]) if known else 0
    are_consecutive = known == supported[first : first + len(known)]
    if len(known) != len(set(names)) or not are_consecutive:
        fix = f"give consecutive versions out of {', '.join(VERSIONS)}"
        raise ConfigError(settings.name(setting), ",".join(names), fix)
    context.minimum_version = VERSIONS[known[0]]
    context.maximum_version = VERSIONS[known[-1]]


def set_ciphers(context: ssl.SSLContext, settings: TlsSettings) -> None:
    if suites := settings.listing("ssl.cipher.suites"):
        try:
            set_cipher_suites(context, suites)
        except ValueError as error:
            raise ConfigError(settings.name("ssl.cipher.suites"), ",".join(suites), str(error)) from None


def load_key_store(context: ssl.SSLContext, settings: TlsSettings, stores: Stores) -> None:
    if stores.identity is None:
        return
    with store_errors(settings, KEY_STORE):
        for weakness in (each for certificate in stores.chain for each in find_weaknesses(certificate)):
            if not weakness.is_accepted:
                raise KeystoreError(
                    f"a certificate in it has {weakness.text}, which no client accepts any more; {REPLACEMENT_ADVICE}"
                )
            allow_weak_certificates(context)
        keystores.load_identity(context, stores.identity, settings.text("ssl.key.password"))


def read_key_store(settings: TlsSettings, files: Files) -> Identity | None:
    """Read the configured key and certificate chain. Raise KeystoreError, OSError or ValueError if that fails."""
    if key := settings.text("ssl.keystore.key"):
        chain = settings.text("ssl.keystore.certificate.chain") or ""
        return keystores.read_pem_identity(f"{key}\n{chain}")
    if location := settings.text("ssl.keystore.location"):
        passwords = settings.text("ssl.keystore.password"), settings.text("ssl.key.password")
        return keystores.read_identity(files.read(parse_path(location)), *passwords)
    return None


def store_setting(settings: TlsSettings, store: tuple[str, str]) -> tuple[str, str]:
    """Return the name and the printable value of the setting that provides KEY_STORE or TRUST_STORE."""
    text, location = store
    if settings.text(text):
        return settings.name(text), "[hidden]"
    return settings.name(location), settings.text(location) or ""


@contextmanager
def store_errors(settings: TlsSettings, store: tuple[str, str]) -> Iterator[None]:
    """Convert the errors of KEY_STORE or TRUST_STORE into a ConfigError for its setting."""
    name, value = store_setting(settings, store)
    try:
        yield
    except KeystoreError as error:
        raise ConfigError(name, value, f"{error}{password_hint(error, name)}") from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigError(name, value, f"cannot be read: {reason}") from None


def password_hint(error: KeystoreError, location: str) -> str:
    """Return a hint that names the password setting for the store in `location`, if the error is about the password."""
    return (
        f"; it is set by {location.replace('location', 'password')}" if "its password" in str(error) else ""
    )


def accepted_weaknesses(certificates: Iterable[bytes]) -> list[str]:
    """Return the descriptions of these certificates' weaknesses that Java accepts, such as short keys."""
    found = dict.fromkeys(weakness for each in certificates for weakness in find_weaknesses(each))
    return [each.text for each in found if each.is_accepted]


def load_trust_store(context: ssl.SSLContext, settings: TlsSettings, trusted: list[bytes] | None) -> None:
    """Load the trusted certificates, or else the system's CAs, into the context."""
    with store_errors(settings, TRUST_STORE):
        if trusted is None:
            context.load_default_certs()
            return
        if accepted_weaknesses(trusted):
            allow_weak_certificates(context)
        try:
            if context.protocol == ssl.PROTOCOL_TLS_SERVER:
                trust_for_clients(context, trusted)
            context.load_verify_locations(cadata=b"".join(trusted))
        except ssl.SSLError as error:
            raise KeystoreError(f"a certificate in it is damaged: {error.reason or error}") from None
    # Like Java, trust every certificate in the store, even if it is not a root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def read_trust_store(settings: TlsSettings, files: Files) -> list[bytes] | None:
    """Read the configured trusted certificates. Raise KeystoreError, OSError or ValueError if that fails."""
    if text := settings.text("ssl.truststore.certificates"):
        return keystores.read_trusted(text.encode(), None)
    if location := settings.text("ssl.truststore.location"):
        return keystores.read_trusted(
            files.read(parse_path(location)), settings.text("ssl.truststore.password")
        )
    return None
