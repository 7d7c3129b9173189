"""The Kerberos settings of a command, in the form of Kafka's Java clients or of librdkafka."""

from __future__ import annotations

import os
from collections.abc import Mapping

from pykbroker.base.text.files import read_text
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.jaas import KERBEROS_MODULE, parse_sections
from pykbroker.config.jvm_options import JAAS_PROPERTY, KRB5_PROPERTY, system_properties
from pykbroker.config.kerberos import (
    JAAS,
    KEYTAB_EXAMPLE,
    KerberosLogin,
    read_login,
    warn_about_ignored_option,
)
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.sasl_variables import JAVA_OPTIONS
from pykbroker.credentials.kerberos_credentials import kerberos_credentials
from pykbroker.credentials.kerberos_library import CONFIG_FILE
from pykbroker.credentials.sasl_credentials import SaslCredentials
from pykbroker.errors import ConfigError

DEFAULT_SERVICE = "kafka"  # As in librdkafka and kafka-python.
SECTION = "KafkaClient"
KEYTAB, PRINCIPAL = "sasl.kerberos.keytab", "sasl.kerberos.principal"


def client_credentials(values: Mapping[str, str]) -> SaslCredentials:
    """Return the GSSAPI credentials for these client settings and the JVM options in the environment.

    Raises:
        StartError: The settings are invalid, or the extra `kerberos` is not installed.
    """
    properties = system_properties(" ".join(os.environ.get(name, "") for name in JAVA_OPTIONS))
    values = {CONFIG_FILE: properties.get(KRB5_PROPERTY, ""), **values}
    if not values.get(JAAS) and JAAS_PROPERTY in properties:
        values[JAAS] = client_section(properties[JAAS_PROPERTY])
    is_intended = any(name.startswith(("sasl.mechanism", "sasl.kerberos.")) for name in values)
    if not is_intended and KERBEROS_MODULE not in values.get(JAAS, ""):
        fix = "not set; give PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI"
        raise ConfigError("sasl.mechanism", "", fix)
    settings = ListenerSettings(BrokerConfig(values), "")
    login = read_login(settings) if values.get(JAAS) else librdkafka_login(values)
    warn_about_ignored_option(settings)
    if login is None:
        raise ConfigError(JAAS, "[hidden]", f"GSSAPI needs Krb5LoginModule; give {KEYTAB_EXAMPLE}")
    service = login.service or values.get("sasl.kerberos.service.name") or DEFAULT_SERVICE
    return kerberos_credentials(settings, login._replace(service=service))


def client_section(path: str) -> str:
    """Return the section for clients of a JAAS file, which is empty if there is none."""
    try:
        return parse_sections(read_text(path, JAAS_PROPERTY, errors="replace")).get(SECTION, "")
    except ValueError as error:
        raise ConfigError(JAAS_PROPERTY, path, f"{error}; correct that file, or remove the option") from None


def librdkafka_login(values: Mapping[str, str]) -> KerberosLogin:
    """Return the login for librdkafka's keytab settings, or else for the user's ticket cache."""
    keytab, principal = values.get(KEYTAB) or None, values.get(PRINCIPAL) or None
    if keytab and not principal:
        raise ConfigError(KEYTAB, keytab, f"a keytab needs a principal; set {PRINCIPAL}")
    return KerberosLogin(principal, keytab, uses_ticket_cache=keytab is None)
