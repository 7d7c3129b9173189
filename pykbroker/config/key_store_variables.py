"""Translate the TLS environment variables of Kafka's images into settings (see environ.py).

In apache/kafka and Confluent's image, variables that end in FILENAME name a store in /etc/kafka/secrets, and those that
end in CREDENTIALS name a password file there. The others are Bitnami's: KAFKA_TLS_CLIENT_AUTH sets ssl.client.auth for
all listeners, and KAFKA_TLS_LISTENER_CLIENT_AUTH sets it for one.

Stores are also found at the paths where Bitnami's image looks for them. That image requires client certificates by default.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from pykbroker.base.text.words import strip_quotes
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.property_lines import PropertyLine, escaped_line, verbatim_line
from pykbroker.errors import ConfigError

SECRETS_DIR = "/etc/kafka/secrets"
SECRET_VARIABLES = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
}

BITNAMI_PREFIXES = (
    "KAFKA_CFG_",
    "KAFKA_TLS_",
    "KAFKA_ZOOKEEPER_PROTOCOL",
    "KAFKA_ZOOKEEPER_TLS_",
    "KAFKA_CERTIFICATE_PASSWORD",
)
"""The prefixes of variables that only Bitnami's image has."""
TLS, CLIENT_AUTH = "KAFKA_TLS_", "CLIENT_AUTH"
BITNAMI_VARIABLES = {
    "KAFKA_CERTIFICATE_PASSWORD": ("ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"),
    "KAFKA_TLS_TRUSTSTORE_FILE": ("ssl.truststore.location",),
    "KAFKA_TLS_TYPE": ("ssl.keystore.type", "ssl.truststore.type"),
    "KAFKA_ZOOKEEPER_TLS_KEYSTORE_PASSWORD": ("zookeeper.ssl.keystore.password",),
    "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_FILE": ("zookeeper.ssl.truststore.location",),
    "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_PASSWORD": ("zookeeper.ssl.truststore.password",),
    "KAFKA_ZOOKEEPER_TLS_TYPE": ("zookeeper.ssl.keystore.type", "zookeeper.ssl.truststore.type"),
}
ZOOKEEPER = "KAFKA_ZOOKEEPER_PROTOCOL"
VARIABLES = {
    *BITNAMI_VARIABLES,
    ZOOKEEPER,
    "KAFKA_ZOOKEEPER_PASSWORD",
    "KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME",
    "KAFKA_ZOOKEEPER_USER",
}
"""The Bitnami variables that this module reads, and that do not name a setting."""
MOUNTED_STORES = {
    "kafka.keystore.pem": "ssl.keystore.certificate.chain",
    "kafka.keystore.key": "ssl.keystore.key",
    "kafka.truststore.pem": "ssl.truststore.location",
    "kafka.keystore.jks": "ssl.keystore.location",
    "kafka.truststore.jks": "ssl.truststore.location",
    "zookeeper.keystore.jks": "zookeeper.ssl.keystore.location",
    "zookeeper.truststore.jks": "zookeeper.ssl.truststore.location",
    "zookeeper.truststore.pem": "zookeeper.ssl.truststore.location",
}
CERTIFICATE_DIRS = (
    "/opt/bitnami/kafka/config/certs",
    "/bitnami/kafka/config/certs",
    "/opt/bitnami/kafka/conf/certs",
    "/bitnami/kafka/conf/certs",
)


STORE_SUFFIXES = "LOCATION", "KEY", "CERTIFICATE_CHAIN", "CERTIFICATES"


def is_tls_variable(variable: str) -> bool:
    return variable in VARIABLES or variable in SECRET_VARIABLES or is_client_auth(variable)


def is_client_auth(variable: str) -> bool:
    return variable.startswith(TLS) and variable.endswith(CLIENT_AUTH)


def has_tls(variables: Mapping[str, str]) -> bool:
    """Return whether the variables configure a TLS listener."""

    def value_of_either(name: str) -> str:
        return ",".join(variables.get(f"{prefix}{name}", "") for prefix in ("KAFKA_CFG_", "KAFKA_"))

    protocols = dict(re.findall(r"([^\s,:\"']+):(\w+)", value_of_either("LISTENER_SECURITY_PROTOCOL_MAP")))
    names = re.findall(
        r"([^\s,:\"']+)://", f"{value_of_either('LISTENERS')},{value_of_either('ADVERTISED_LISTENERS')}"
    )
    return any(protocols.get(name, name).endswith("SSL") for name in names)


def secrets_take_precedence(variables: Mapping[str, str]) -> bool:
    """Return whether the files in /etc/kafka/secrets override variables such as KAFKA_SSL_KEYSTORE_LOCATION."""
    return "SSL://" in variables.get("KAFKA_ADVERTISED_LISTENERS", "")


def secrets_settings(variables: Mapping[str, str], files: FileView = HOST_FILES) -> list[PropertyLine]:
    """Return the settings for the files in /etc/kafka/secrets. As in the images, they count only with a TLS listener."""
    if SECRET_VARIABLES.keys().isdisjoint(variables) or not has_tls(variables):
        return []

    requests_certificates = strip_quotes(variables.get("KAFKA_SSL_CLIENT_AUTH", "none")) != "none"
    lines = []
    for variable, name in SECRET_VARIABLES.items():
        file = strip_quotes(variables.get(variable, ""))
        path = os.path.join(SECRETS_DIR, file)
        is_optional = "TRUSTSTORE" in variable and not requests_certificates
        if not file or (is_optional and not files.exists(path)):
            continue
        if not files.exists(path):
            raise ConfigError(variable, file, f"{path} does not exist; mount the file there, or set {name}")
        if name.endswith(".location"):
            lines.append(escaped_line(name, path, variable))
        else:
            lines.append(verbatim_line(name, files.read_text(path, variable).strip(), variable))
    return lines


def bitnami_settings(variables: Mapping[str, str], files: FileView = HOST_FILES) -> list[PropertyLine]:
    """Return the TLS settings of Bitnami's image, if any of its variables is set."""
    if not any(variable.startswith(BITNAMI_PREFIXES) for variable in variables):
        return []
    lines = mounted_stores(variables, files)
    for variable, names in BITNAMI_VARIABLES.items():
        if variables.get(variable):
            lines += [verbatim_line(name, variables[variable], variable) for name in names]
    for variable in sorted(filter(is_client_auth, variables)):
        listener = variable[len(TLS) : -len(CLIENT_AUTH)].rstrip("_").lower()
        if variables[variable]:
            name = f"listener.name.{listener}.ssl.client.auth" if listener else "ssl.client.auth"
            lines.append(verbatim_line(name, variables[variable], variable))
    lines += zookeeper_settings(variables)
    has_truststore = any(
        line.name == "ssl.truststore.location" for line in lines
    ) or "TRUSTSTORE" in configured_stores(variables)
    if has_truststore and has_tls(variables) and "KAFKA_TLS_CLIENT_AUTH" not in variables:
        lines.append(escaped_line("ssl.client.auth", "required", "the default of Bitnami's image"))
    return lines


def zookeeper_settings(variables: Mapping[str, str]) -> list[PropertyLine]:
    """Return the settings for the connection to ZooKeeper, or raise ConfigError if they ask for SASL."""
    protocol = variables.get(ZOOKEEPER, "")
    if "SASL" in protocol and (
        variables.get("KAFKA_CFG_ZOOKEEPER_CONNECT") or variables.get("KAFKA_ZOOKEEPER_CONNECT")
    ):
        raise ConfigError(ZOOKEEPER, protocol, "SASL to ZooKeeper is not supported; give PLAINTEXT or SSL")
    lines = [escaped_line("zookeeper.ssl.client.enable", "true", ZOOKEEPER)] if protocol == "SSL" else []
    verify = "KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME"
    if variables.get(verify, "true").lower() in ("false", "no", "0"):
        lines.append(escaped_line("zookeeper.ssl.endpoint.identification.algorithm", "", verify))
    return lines


def configured_stores(variables: Mapping[str, str]) -> set[str]:
    """Return which of KEYSTORE and TRUSTSTORE the variables configure explicitly."""
    stores = "KEYSTORE", "TRUSTSTORE"
    names = {each.replace("KAFKA_CFG_", "KAFKA_", 1) for each in variables if variables[each]}
    return {each for each in stores for part in STORE_SUFFIXES if f"KAFKA_SSL_{each}_{part}" in names}


def mounted_stores(variables: Mapping[str, str], files: FileView) -> list[PropertyLine]:
    """Return the settings for the stores at Bitnami's default paths, except for stores that a variable configures."""
    lines = []
    for file, name in MOUNTED_STORES.items():
        path = next(
            filter(files.is_file, (os.path.join(directory, file) for directory in CERTIFICATE_DIRS)), None
        )
        store = "KEYSTORE" if "keystore" in file else "TRUSTSTORE"
        if path is None or (file.startswith("kafka.") and store in configured_stores(variables)):
            continue
        value = path if name.endswith("location") else files.read_text(path, file).strip()
        lines.append(escaped_line(name, value, path))
    return lines
