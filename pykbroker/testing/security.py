"""SASL and TLS for test brokers: the broker's settings, and the matching settings for each client library.

Certificates are created once per process, in a temporary directory that is removed at exit. So is the Kerberos realm.
"""

from __future__ import annotations

import atexit
import shutil
import ssl
import tempfile
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.config.jaas import OAUTH_MODULE, quote_value
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import broker_listeners
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.unsigned_tokens import (
    TOKEN_LIFETIME_S,
    aiokafka_provider,
    kafka_python_provider,
    login_options,
)

if TYPE_CHECKING:
    from pykbroker.base.tls.dev_certificates import DevCertificates
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.testing.kerberos import Realm

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "GSSAPI", "OAUTHBEARER")
CLIENT_AUTH = "ssl.client.auth"
USER = "tester"
PASSWORD = "tester-secret"


class Security(NamedTuple):
    """What a broker requires of its clients. `sasl` is the mechanism or None, and `users` maps names to passwords.

    With `is_mutual`, they also need the generated client certificate.
    """

    sasl: str | None = None
    tls: bool = False
    users: Mapping[str, str] = {USER: PASSWORD}
    is_mutual: bool = False

    @property
    def protocol(self) -> str:
        """The security protocol."""
        if self.sasl is None:
            return "SSL" if self.tls else "PLAINTEXT"
        return "SASL_SSL" if self.tls else "SASL_PLAINTEXT"

    @property
    def uses_kerberos(self) -> bool:
        return self.sasl == "GSSAPI"

    def for_config(self, config: BrokerConfig) -> Security:
        """Return a copy that knows whether the first listener requires a certificate from the generated CA."""
        if not self.tls:
            return self
        settings = ListenerSettings(config, broker_listeners(config)[0].name)
        # As in Kafka, a SASL listener needs the setting with its own prefix.
        applies = self.sasl is None or settings.name(CLIENT_AUTH) != CLIENT_AUTH
        is_required = applies and settings.text(CLIENT_AUTH) == "required"
        return self._replace(
            is_mutual=is_required and settings.text("ssl.truststore.location") == certificates().ca
        )

    def hold_environment(self) -> Callable[[], None]:
        """Point the environment to the Kerberos realm, if there is one, until the returned function is called."""
        if not self.uses_kerberos:
            return lambda: None
        first_user = next(iter(self.users))
        return kerberos_realm().hold(first_user)

    def settings(self) -> dict[str, str]:
        """Return the broker settings for a listener that is named after the protocol."""
        settings: dict[str, str] = {}
        if self.tls:
            paths = certificates()
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": paths.broker}
            settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": paths.ca}
        if self.sasl is not None:
            settings["sasl.enabled.mechanisms"] = self.sasl
            users = [f"{name}={quote_value(password)}" for name, password in self.users.items()]
            if self.uses_kerberos:
                kerberos_realm().add_users(self.users)
                settings |= kerberos_realm().broker_settings(self.protocol)
            elif self.sasl == "OAUTHBEARER":
                name = f"listener.name.{self.protocol.lower()}.oauthbearer.sasl.jaas.config"
                settings[name] = unsigned_token_jaas(next(iter(self.users), USER))
            elif self.sasl == "PLAIN":
                options = "".join(f" user_{user}" for user in users)
                name = f"listener.name.{self.protocol.lower()}.plain.sasl.jaas.config"
                settings[name] = f"org.apache.kafka.common.security.plain.PlainLoginModule required{options};"
            else:
                settings["pykbroker.create.users"] = " ".join(users)
        return settings


def unsigned_token_jaas(user: str) -> str:
    """Return the JAAS configuration with which Kafka's classes create and accept unsigned tokens."""
    options = " ".join(f"{name}={quote_value(value)}" for name, value in login_options(user).items())
    return f"{OAUTH_MODULE} required {options};"


def make_security(sasl: str | None, tls: bool, users: Mapping[str, str] | None) -> Security:
    """Validate the arguments of `Broker`, and apply the default user."""
    if sasl is not None and sasl not in MECHANISMS:
        raise ValueError(f"sasl={sasl!r}: give one of {', '.join(MECHANISMS)}")
    if users is not None and sasl is None:
        raise ValueError("users requires sasl; give a mechanism, such as sasl='SCRAM-SHA-512'")
    security = Security(sasl, tls, {USER: PASSWORD} if users is None else dict(users))
    if security.uses_kerberos:
        from pykbroker.testing.kerberos import check_users  # noqa: PLC0415

        check_users(security.users)
    return security


def kerberos_realm() -> Realm:
    """Return this process's Kerberos realm. Raise StartError without the KDC's programs."""
    from pykbroker.testing.kerberos import realm  # Most tests do not need it.  # noqa: PLC0415

    return realm()


@lru_cache(maxsize=1)
def certificates() -> DevCertificates:
    """Return this process's development certificates. Raise StartError without the extra `auth`."""
    folder = tempfile.mkdtemp(prefix="pykbroker-tls-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    try:
        from pykbroker.base.tls.dev_certificates import create_certificates  # noqa: PLC0415

        return create_certificates(folder)
    except ImportError as error:
        raise StartError(
            f"tls needs another package: {extra_install_command('auth')}", ExitCode.UNAVAILABLE
        ) from error


class ClientConfig(NamedTuple):
    """What a client needs to connect. `password` is None without SASL, and `ca`, the file to trust, without TLS.

    `certificate` is the PEM file with the client's key and certificate, for mutual TLS.
    """

    bootstrap: str
    protocol: str
    mechanism: str | None
    user: str
    password: str | None
    ca: str | None
    certificate: str | None


def librdkafka(client: ClientConfig) -> dict[str, Any]:
    settings = {"bootstrap.servers": client.bootstrap, "security.protocol": client.protocol}
    if client.mechanism == "GSSAPI":
        settings |= {"sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
        # The cache has a ticket, so do not run kinit.
        settings["sasl.kerberos.min.time.before.relogin"] = "0"
    elif client.mechanism == "OAUTHBEARER":
        # Unlike a callback, these also work for a client that never polls.
        settings |= {"sasl.mechanism": "OAUTHBEARER", "enable.sasl.oauthbearer.unsecure.jwt": "true"}
        settings["sasl.oauthbearer.config"] = f"principal={client.user} lifeSeconds={TOKEN_LIFETIME_S}"
    elif client.password is not None:
        settings |= {"sasl.mechanism": client.mechanism or ""}
        settings |= {"sasl.username": client.user, "sasl.password": client.password}
    if client.ca is not None:
        settings["ssl.ca.location"] = client.ca
    if client.certificate is not None:
        settings |= dict.fromkeys(("ssl.certificate.location", "ssl.key.location"), client.certificate)
    return settings


def python_settings(client: ClientConfig) -> dict[str, Any]:
    """Return the settings that kafka-python and aiokafka have in common."""
    settings = {"bootstrap_servers": client.bootstrap, "security_protocol": client.protocol}
    if client.mechanism == "GSSAPI":
        settings |= {"sasl_mechanism": "GSSAPI", "sasl_kerberos_service_name": "kafka"}
    elif client.mechanism == "OAUTHBEARER":
        settings["sasl_mechanism"] = "OAUTHBEARER"
    elif client.password is not None:
        settings |= {"sasl_mechanism": client.mechanism or ""}
        settings |= {"sasl_plain_username": client.user, "sasl_plain_password": client.password}
    if client.ca is not None:
        settings["ssl_cafile"] = client.ca
    if client.certificate is not None:
        settings |= dict.fromkeys(("ssl_certfile", "ssl_keyfile"), client.certificate)
    return settings


def kafka_python(client: ClientConfig) -> dict[str, Any]:
    settings = python_settings(client)
    if client.mechanism == "OAUTHBEARER":
        settings["sasl_oauth_token_provider"] = kafka_python_provider(client.user)
    return settings


def aiokafka(client: ClientConfig) -> dict[str, Any]:
    settings = python_settings(client)
    if client.mechanism == "OAUTHBEARER":
        settings["sasl_oauth_token_provider"] = aiokafka_provider(client.user)
    if client.ca is not None:
        settings["ssl_context"] = ssl.create_default_context(cafile=settings.pop("ssl_cafile"))
    if client.certificate is not None:
        settings["ssl_context"].load_cert_chain(settings.pop("ssl_certfile"), settings.pop("ssl_keyfile"))
    return settings


def java(client: ClientConfig) -> dict[str, Any]:
    settings = {"bootstrap.servers": client.bootstrap, "security.protocol": client.protocol}
    if client.mechanism == "GSSAPI":
        settings |= {"sasl.mechanism": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
        settings["sasl.jaas.config"] = kerberos_realm().client_jaas(client.user)
    elif client.mechanism == "OAUTHBEARER":
        settings |= {"sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": unsigned_token_jaas(client.user)}
    elif client.password is not None:
        module = "plain.Plain" if client.mechanism == "PLAIN" else "scram.Scram"
        credentials = f"username={quote_value(client.user)} password={quote_value(client.password)}"
        settings["sasl.mechanism"] = client.mechanism or ""
        settings["sasl.jaas.config"] = (
            f"org.apache.kafka.common.security.{module}LoginModule required {credentials};"
        )
    if client.ca is not None:
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": client.ca}
    if client.certificate is not None:
        settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": client.certificate}
    return settings


LIBRARIES: Mapping[str, Callable[[ClientConfig], dict[str, Any]]] = {
    "confluent-kafka": librdkafka,
    "kafka-python": kafka_python,
    "aiokafka": aiokafka,
    "java": java,
}


def client_settings(bootstrap: str, security: Security, library: str, user: str | None) -> dict[str, Any]:
    """Return the settings for a client library. Raise ValueError for an unknown library or user."""
    __tracebackhide__ = True
    if library not in LIBRARIES:
        raise ValueError(f"unknown library {library!r}; give one of {', '.join(LIBRARIES)}")
    name = next(iter(security.users), USER) if user is None else user
    password = None
    if security.sasl is not None:
        if name not in security.users:
            raise ValueError(f"there is no user {name!r}; the users are {', '.join(security.users)}")
        password = security.users[name]
    if security.uses_kerberos and library != "java":  # The others have no setting for the user.
        kerberos_realm().select_user(name)
    ca = certificates().ca if security.tls else None
    certificate = certificates().client if security.is_mutual else None
    client = ClientConfig(bootstrap, security.protocol, security.sasl, name, password, ca, certificate)
    return LIBRARIES[library](client)
