"""Client settings from --command-config, under the names of any common client library.

security.protocol=SASL_SSL
ssl.truststore.location=ca.pem                          or ssl.ca.location, ssl_cafile
sasl.mechanism=SCRAM-SHA-256                            or sasl.mechanisms, SASL_MECHANISM
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="...";
                                                        or sasl.username and sasl.password
sasl.oauthbearer.token.endpoint.url=https://...         for sasl.mechanism=OAUTHBEARER
sasl.kerberos.service.name=kafka                        for sasl.mechanism=GSSAPI (kerberos.py)

connection.py uses them directly, and librdkafka.py converts them for that library.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from pykbroker.base.text.files import read_text
from pykbroker.base.text.paths import parse_path
from pykbroker.base.text.words import closest_name, strip_quotes
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import PROTOCOLS
from pykbroker.config.properties import parse_properties_file
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.tools.client.errors import print_notice
from pykbroker.tools.client.security_settings import ignored_security_settings
from pykbroker.tools.client.setting_names import (
    CLIENT_SETTING_NAMES,
    CONNECTION_PREFIXES,
    canonical_name,
    to_librdkafka,
)

if TYPE_CHECKING:
    from pykbroker.base.machine.clock import Clock
    from pykbroker.credentials.sasl_credentials import SaslCredentials

FILE_SETTINGS = {
    "ssl.certificate.location": "ssl.keystore.certificate.chain",
    "ssl.key.location": "ssl.keystore.key",
}
"""Maps librdkafka's settings for a file path to Kafka's settings for the file's content."""

PROVIDER_TLS_SETTINGS = {
    "https.ca.location": "ssl.truststore.location",
    "https.ca.pem": "ssl.truststore.certificates",
}

JAAS = "sasl.jaas.config"
HOSTNAME_VERIFICATION = "ssl.endpoint.identification.algorithm"
CERTIFICATE_VERIFICATION = "enable.ssl.certificate.verification"
BOOTSTRAP_SERVERS = "bootstrap.servers"
API_TIMEOUT = "default.api.timeout.ms"
ADDRESS_VARIABLE = "PYKBROKER_BOOTSTRAP_SERVER"
DEFAULT_ADDRESS = "127.0.0.1:9092"
EXPORT = re.compile(r"^[ \t]*export[ \t]+", re.MULTILINE)
VARIABLE = re.compile(r"[A-Z][A-Z0-9]*(_[A-Z0-9]+)+")
SECRET_NAME = re.compile("password|secret|jaas|key$")
"""Matches the settings whose values may really contain quotes."""


class ClientSettings:
    """Normalized client settings. `values` uses Kafka's names, and `unknown` lists the ignored names that no client has."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self.values: dict[str, str] = {}
        self.unknown: list[str] = []
        for name, value in values.items():
            known = canonical_name(name)
            if VARIABLE.fullmatch(name) or not SECRET_NAME.search(known or name):
                value = strip_quotes(value)
            if known is not None and known.endswith(".location"):
                value = parse_path_setting(name, value)
            if known is not None:
                self.values[known] = value.strip()
            elif name.lower().endswith("ssl_check_hostname"):  # kafka-python uses a boolean.
                self.values[HOSTNAME_VERIFICATION] = "https" if value.strip().lower() == "true" else ""
            else:
                self.unknown.append(name)
        for name, content_name in FILE_SETTINGS.items():
            if name in self.values:
                # The text around PEM blocks can be in any code page.
                self.values[content_name] = read_text(self.values.pop(name), name, errors="replace")
        if self.values.get(HOSTNAME_VERIFICATION, "").lower() == "none":  # librdkafka's spelling
            self.values[HOSTNAME_VERIFICATION] = ""
        self.protocol = self.values.get("security.protocol", "PLAINTEXT").upper()
        if self.protocol not in PROTOCOLS:
            raise ConfigError("security.protocol", self.protocol, f"give one of {', '.join(PROTOCOLS)}")

    @property
    def mechanism(self) -> str:
        return self.values.get("sasl.mechanism", "GSSAPI")

    @property
    def api_timeout_ms(self) -> int | None:
        """How long the user wants a request to be repeated, if that is set. Raise ConfigError for an invalid value."""
        text = self.values.get(API_TIMEOUT)
        if text is not None and not (text.isascii() and text.isdigit()):
            raise ConfigError(API_TIMEOUT, text, "give a number of milliseconds")
        return None if text is None else int(text)

    @property
    def verifies_certificate(self) -> bool:
        """Whether the broker's certificate must be signed by a trusted CA."""
        return self.values.get(CERTIFICATE_VERIFICATION, "true").lower() != "false"

    @property
    def provider_tls_options(self) -> dict[str, str]:
        """librdkafka's settings for the identity provider's CA, as the options of Kafka's login module."""
        return {
            option: self.values[name]
            for name, option in PROVIDER_TLS_SETTINGS.items()
            if self.values.get(name, "") not in ("", "probe")  # "probe" selects the system's CAs.
        }

    def servers(self, option: str | None) -> str:
        """Return the bootstrap servers from the option, these settings, the environment or the default, in that order."""
        return (
            option
            or self.values.get(BOOTSTRAP_SERVERS)
            or os.environ.get(ADDRESS_VARIABLE)
            or DEFAULT_ADDRESS
        )

    def sasl_credentials(self, clock: Clock) -> SaslCredentials | None:
        """Return the SASL credentials, or None if the protocol does not use SASL."""
        if not self.protocol.startswith("SASL"):
            return None
        from pykbroker.credentials.sasl_credentials import credentials_from_jaas, password_credentials  # noqa: PLC0415

        if self.mechanism == "OAUTHBEARER":
            from pykbroker.base.machine.world import real_world  # noqa: PLC0415
            from pykbroker.credentials.oauth_tokens import oauth_credentials  # noqa: PLC0415

            return oauth_credentials(self.as_listener_settings(), real_world(), self.provider_tls_options)
        if self.mechanism == "GSSAPI":
            from pykbroker.tools.client.kerberos import client_credentials  # noqa: PLC0415

            return client_credentials(self.values)
        user, password = self.values.get("sasl.username"), self.values.get("sasl.password")
        if user and password and JAAS not in self.values:
            return password_credentials(self.mechanism, user, password, clock)
        return credentials_from_jaas(self.values.get(JAAS), JAAS, self.mechanism, clock)

    def as_listener_settings(self) -> ListenerSettings:
        """Return these settings in the form that the broker's TLS and SASL code reads."""
        return ListenerSettings(BrokerConfig(self.values), "")


def read_client_settings(path: str | None, overrides: Mapping[str, str] = {}) -> ClientSettings:
    """Read a settings file, if there is one, and warn about ignored names. `overrides` come from --command-property."""
    from_file: Mapping[str, str] = {}
    if path is not None:
        text = read_text(path, "--command-config", errors="surrogateescape")
        try:
            from_file = parse_properties_file(EXPORT.sub("", text))
        except ValueError as error:
            raise StartError(f"--command-config {path}: {error}", ExitCode.CONFIG) from None
    settings = ClientSettings({**from_file, **overrides})
    for name in settings.unknown:
        closest = closest_name(name.lower().replace("_", "."), sorted(CLIENT_SETTING_NAMES))
        hint = f"; did you mean {closest}?" if closest else ""
        where = f"--command-config {path}" if name in from_file else "--command-property"
        print_notice(f"{where}: ignoring {name[:100]}, which is not a Kafka client setting{hint}")
    for ignored in ignored_security_settings(settings.values, settings.protocol, settings.mechanism):
        print_notice(f"Ignoring {ignored}")
    for name in overrides:
        known = canonical_name(name)
        if (
            known
            and known != API_TIMEOUT
            and not known.startswith(CONNECTION_PREFIXES)
            and not to_librdkafka({known: overrides[name]})
        ):
            print_notice(f"{name} has no effect in this command")
    return settings


def parse_path_setting(name: str, value: str) -> str:
    try:
        return parse_path(value)
    except ValueError as error:
        raise ConfigError(name, value, str(error)) from None
