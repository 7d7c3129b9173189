"""The TLS state of a listener: its certificates, their replacement while it runs, and the principals of its clients.

credentials/tls_settings.py builds the OpenSSL contexts. Kafka counterparts: SslFactory, SslPrincipalMapper.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.paths import parse_path
from pykbroker.base.tls.certificates import Certificate, parse_certificate
from pykbroker.base.tls.cipher_suites import TLS_1_3_SUITES
from pykbroker.config.authorizer import authorizer_settings
from pykbroker.core.security.certificate_names import PrincipalMapper, parse_rules, subject_of
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.credentials.tls_settings import (
    KEY_STORE,
    TRUST_STORE,
    Stores,
    client_context_from,
    read_stores,
    server_context,
    store_setting,
)
from pykbroker.errors import ConfigError, shorten
from pykbroker.server.net.certificate_checks import LoadedTls, find_regression

if TYPE_CHECKING:
    import trio

    from pykbroker.base.machine.files import Files
    from pykbroker.config.listener_settings import ListenerSettings

CLIENT_AUTH = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}
FILES = KEY_STORE[1], TRUST_STORE[1]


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
        """Return the client's principal.

        Raise ssl.SSLError if its certificate maps to none, or its cipher suite is disabled.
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
