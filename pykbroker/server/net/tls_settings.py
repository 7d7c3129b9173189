"""Building OpenSSL contexts from a listener's `ssl.*` settings. Kafka counterpart: DefaultSslEngineFactory.

Listener-prefixed settings override the general ones (config/listener_settings.py). The same key store and trust store
are used when this broker connects to others. The functions raise ConfigError for unusable settings, unless they say
otherwise.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pykbroker.config.authorizer import authorizer_settings
from pykbroker.core.security.certificate_names import PrincipalMapper, parse_rules, subject_of
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.errors import ConfigError, shorten
from pykbroker.machine.clock import SystemClock
from pykbroker.program_log import get_logger
from pykbroker.server.net.certificate_checks import LoadedTls, find_regression
from pykbroker.text.paths import parse_path
from pykbroker.tls import keystores
from pykbroker.tls.certificates import Certificate, parse_certificate
from pykbroker.tls.cipher_suites import TLS_1_3_SUITES, set_cipher_suites
from pykbroker.tls.keystores import Identity, KeystoreError
from pykbroker.tls.resumption import check_resumed_sessions
from pykbroker.tls.same_subject import SameSubjectContext, is_mistaken_for_self_signed
from pykbroker.tls.server_only_cas import trust_for_clients
from pykbroker.tls.weak_certificates import allow_weak_certificates, find_weaknesses

if TYPE_CHECKING:
    import trio

    from pykbroker.config.listener_settings import ListenerSettings
    from pykbroker.machine.files import Files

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
CLIENT_AUTH = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}


class TlsSettings(Protocol):
    """The part of `ListenerSettings` that a TLS context needs."""

    def name(self, setting: str, /) -> str: ...

    def text(self, setting: str, /) -> str | None: ...

    def listing(self, setting: str, /) -> list[str]: ...


# Each store is given either as text or as a file.
KEY_STORE = "ssl.keystore.key", "ssl.keystore.location"
TRUST_STORE = "ssl.truststore.certificates", "ssl.truststore.location"
FILES = KEY_STORE[1], TRUST_STORE[1]


class Stores(NamedTuple):
    """The content of a key store and a trust store. Each is None if it is not configured."""

    identity: Identity | None
    trusted: list[bytes] | None
    chain: list[bytes]


class RefusedCertificates(ConfigError):
    """Certificates can be loaded, but would break a working listener. With `is_early`, they are not valid yet."""

    is_early = False


class ListenerTls:
    """A listener's certificates and principal mapping, which `reload` and `replace` change together.

    Its methods may be called in a worker thread, and do not affect handshakes in progress.

    Args:
        uses_sasl: SASL determines the principal. As in Kafka, a client certificate is then requested only if the
            listener-prefixed `ssl.client.auth` asks for it.
        is_inter_broker: The listener also provides the `client_context` for connections to other nodes.
        host: The name under which the listener is reached, if the settings give one.

    Attributes:
        own_principal: The principal that this node's certificate has on this listener, if it has one.
        reloaded: Set when the reload for the latest change of settings has ended. Handshakes wait for it.
    """

    context: ssl.SSLContext
    loaded: LoadedTls
    own_principal: Principal | None
    reloaded: trio.Event | None = None

    def __init__(
        self,
        settings: ListenerSettings,
        files: Files,
        uses_sasl: bool,
        is_inter_broker: bool = False,
        host: str | None = None,
    ) -> None:
        self._files = files
        self._uses_sasl = uses_sasl
        self._is_inter_broker = is_inter_broker
        self._host = host
        self._file_stamps: dict[str, tuple[int, int]] = {}  # each file's modification time and size
        self._map_subject: PrincipalMapper
        self._disabled_suites: frozenset[str]  # disabled TLS 1.3 suites, which OpenSSL may still negotiate
        self.reload(settings)

    def reload(self, settings: ListenerSettings) -> None:
        """Load the current settings and files as at startup, or raise ConfigError and keep the old ones."""
        self._file_stamps = self._stamp_files(settings)
        self._use(settings, self.load(settings))

    def replace(self, settings: ListenerSettings) -> None:
        """Like `reload`, but also raise RefusedCertificates."""
        self._file_stamps = self._stamp_files(settings)
        loaded = self.load(settings)
        self.check_replacement(settings, loaded)
        self._use(settings, loaded)

    def _use(self, settings: ListenerSettings, loaded: LoadedTls) -> None:
        map_subject = principal_mapper(settings)
        principal = own_principal(settings, loaded)
        suites = frozenset(settings.listing("ssl.cipher.suites"))
        self._disabled_suites = frozenset(TLS_1_3_SUITES) - suites if suites else frozenset()
        self._map_subject = map_subject
        self.own_principal = principal
        self.context = loaded.server
        self.loaded = loaded

    def load(self, settings: ListenerSettings) -> LoadedTls:
        """Read the stores and build the contexts, without using them yet. Raise ConfigError."""
        stores = read_stores(settings, self._files)
        server, client = self._contexts(settings, stores)
        chain = parse_certificates(stores.chain)
        trusted = parse_certificates(stores.trusted or ())
        trial_client = None
        if client is not None:
            trial_client = client_context_from(settings, stores)
            trial_client.check_hostname = False
        return LoadedTls(server, client, trial_client, chain, trusted)

    def _contexts(
        self, settings: ListenerSettings, stores: Stores
    ) -> tuple[ssl.SSLContext, ssl.SSLContext | None]:
        """Build the server context, and the client context if this is the inter-broker listener."""
        client_auth = "none"
        has_listener_prefix = settings.name("ssl.client.auth") != "ssl.client.auth"
        if not self._uses_sasl or has_listener_prefix:
            client_auth = settings.text("ssl.client.auth") or "none"
        server = server_context(settings, stores, CLIENT_AUTH[client_auth])
        client = client_context_from(settings, stores) if self._is_inter_broker else None
        return server, client

    def check_replacement(self, settings: ListenerSettings, new: LoadedTls) -> None:
        """Raise RefusedCertificates if `new` would break connections that work now."""
        # This is OpenSSL's clock, even in a broker with a virtual one.
        now_s = SystemClock().now_ms() // 1000
        verifies_host = settings.text("ssl.endpoint.identification.algorithm")
        host = self._host if verifies_host and not settings.boolean("ssl.allow.san.changes") else None
        problem = find_regression(self.loaded, new, host, now_s) or self._principal_problem(settings, new)
        if problem is not None:
            is_key_store = new.chain != self.loaded.chain or new.trusted == self.loaded.trusted
            error = RefusedCertificates(
                *store_setting(settings, KEY_STORE if is_key_store else TRUST_STORE), problem
            )
            error.is_early = any(now_s < each.not_before_s for each in new.chain)
            raise error

    def _principal_problem(self, settings: ListenerSettings, new: LoadedTls) -> str | None:
        """Return why other nodes might not authorize this one with the new certificate, or None."""
        authorizer = authorizer_settings(settings.config)
        identifies_nodes = (
            self._is_inter_broker and not self._uses_sasl and settings.text("ssl.client.auth") != "none"
        )
        if authorizer is None or not identifies_nodes or settings.boolean("ssl.allow.dn.changes"):
            return None
        principal = own_principal(settings, new)
        if principal == self.own_principal or str(principal) in authorizer.super_users:
            return None
        return (
            f"this node's principal would change from {self.own_principal} to {principal or 'none'}, which is not in"
            " super.users. If an ACL grants it CLUSTER_ACTION, set ssl.allow.dn.changes=true"
        )

    def client_context(self) -> ssl.SSLContext:
        """Return the context for connections to other brokers."""
        client = self.loaded.client
        assert client is not None, "this is not the inter-broker listener"
        return client

    def has_changed(self, settings: ListenerSettings) -> bool:
        """Return whether the key store or trust store file has changed since it was loaded."""
        return self._stamp_files(settings) != self._file_stamps

    def _stamp_files(self, settings: ListenerSettings) -> dict[str, tuple[int, int]]:
        found = {}
        for path in filter(None, map(settings.text, FILES)):
            with suppress(OSError, ValueError):  # ValueError means an invalid file name.
                found[path] = self._files.modified_ms(parse_path(path)), self._files.size(parse_path(path))
        return found

    def check_suite(self, cipher: tuple[str, str, int] | None) -> None:
        """Raise ssl.SSLError if the negotiated cipher suite, as returned by `SSLObject.cipher`, is disabled."""
        suite, *_ = cipher or ("",)
        if suite in self._disabled_suites:
            raise ssl.SSLError(
                ssl.SSLErrorNumber.SSL_ERROR_SSL,
                f"the negotiated TLS 1.3 suite {suite} is not in ssl.cipher.suites",
            )

    def principal_of(self, tls: ssl.SSLObject) -> Principal:
        """Return the client's principal. Raise ssl.SSLError if its certificate maps to none, or its cipher suite is
        disabled.
        """
        self.check_suite(tls.cipher())
        certificate = None if self._uses_sasl else tls.getpeercert(binary_form=True)
        if certificate is None:
            return ANONYMOUS
        try:
            subject = subject_of(certificate)
        except ValueError as error:
            raise ssl.SSLError(ssl.SSLErrorNumber.SSL_ERROR_SSL, str(error)) from None
        name = self._map_subject(subject)
        if isinstance(name, str):
            return Principal("User", name)
        reason = f"no rule in ssl.principal.mapping.rules matches the certificate subject {shorten(subject)}"
        raise ssl.SSLError(ssl.SSLErrorNumber.SSL_ERROR_SSL, f"{reason}: {name}" if name else reason)


def parse_certificates(encoded: Iterable[bytes]) -> list[Certificate]:
    """Return the certificates that can be parsed."""
    return [certificate for certificate in map(parse_certificate, encoded) if certificate is not None]


def principal_mapper(settings: ListenerSettings) -> PrincipalMapper:
    name = "ssl.principal.mapping.rules"
    rules = settings.text(name) or "DEFAULT"
    try:
        return parse_rules(rules)
    except ValueError as error:
        raise ConfigError(settings.name(name), rules, str(error)) from None


def own_principal(settings: ListenerSettings, loaded: LoadedTls) -> Principal | None:
    if not loaded.chain:
        return None
    with suppress(ValueError):
        map_subject = principal_mapper(settings)
        name = map_subject(subject_of(loaded.chain[0].der))
        if isinstance(name, str):
            return Principal("User", name)
    return None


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
