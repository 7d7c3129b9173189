"""Key stores and certificates as the variables of Kafka's images give them (config/environ.py).

Those that end in FILENAME name a file in /etc/kafka/secrets, and those that end in CREDENTIALS one there with a password
(apache/kafka, Confluent). The others are Bitnami's: KAFKA_TLS_CLIENT_AUTH is ssl.client.auth of all listeners,
KAFKA_TLS_LISTENER_CLIENT_AUTH that of one.

Key stores that are mounted where Bitnami's image looks for them are found there. It wants certificates of clients unless it
is told otherwise.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.written_lines import Line, copied, meant
from pykbroker.errors import ConfigError
from pykbroker.text.words import unquoted

SECRETS = "/etc/kafka/secrets"
OF_SECRETS = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
}

BITNAMI = (
    "KAFKA_CFG_",
    "KAFKA_TLS_",
    "KAFKA_ZOOKEEPER_PROTOCOL",
    "KAFKA_ZOOKEEPER_TLS_",
    "KAFKA_CERTIFICATE_PASSWORD",
)
"""How variables begin that only Bitnami's image has."""
TLS, CLIENT_AUTH = "KAFKA_TLS_", "CLIENT_AUTH"
OF_BITNAMI = {
    "KAFKA_CERTIFICATE_PASSWORD": ("ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"),
    "KAFKA_TLS_TRUSTSTORE_FILE": ("ssl.truststore.location",),
    "KAFKA_TLS_TYPE": ("ssl.keystore.type", "ssl.truststore.type"),
    "KAFKA_ZOOKEEPER_TLS_KEYSTORE_PASSWORD": ("zookeeper.ssl.keystore.password",),
    "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_FILE": ("zookeeper.ssl.truststore.location",),
    "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_PASSWORD": ("zookeeper.ssl.truststore.password",),
    "KAFKA_ZOOKEEPER_TLS_TYPE": ("zookeeper.ssl.keystore.type", "zookeeper.ssl.truststore.type"),
}
ZOOKEEPER = "KAFKA_ZOOKEEPER_PROTOCOL"
TAKEN = {
    *OF_BITNAMI,
    ZOOKEEPER,
    "KAFKA_ZOOKEEPER_PASSWORD",
    "KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME",
    "KAFKA_ZOOKEEPER_USER",
}
"""Variables that are no settings, and are not passed over."""
MOUNTED = {
    "kafka.keystore.pem": "ssl.keystore.certificate.chain",
    "kafka.keystore.key": "ssl.keystore.key",
    "kafka.truststore.pem": "ssl.truststore.location",
    "kafka.keystore.jks": "ssl.keystore.location",
    "kafka.truststore.jks": "ssl.truststore.location",
    "zookeeper.keystore.jks": "zookeeper.ssl.keystore.location",
    "zookeeper.truststore.jks": "zookeeper.ssl.truststore.location",
    "zookeeper.truststore.pem": "zookeeper.ssl.truststore.location",
}
PLACES = (
    "/opt/bitnami/kafka/config/certs",
    "/bitnami/kafka/config/certs",
    "/opt/bitnami/kafka/conf/certs",
    "/bitnami/kafka/conf/certs",
)


PARTS = "LOCATION", "KEY", "CERTIFICATE_CHAIN", "CERTIFICATES"


def is_taken(variable: str) -> bool:
    return variable in TAKEN or variable in OF_SECRETS or is_client_auth(variable)


def is_client_auth(variable: str) -> bool:
    return variable.startswith(TLS) and variable.endswith(CLIENT_AUTH)


def has_tls(given: Mapping[str, str]) -> bool:
    """Whether a listener is to speak TLS, as far as variables say it."""

    def told(name: str) -> str:
        return ",".join(given.get(f"{prefix}{name}", "") for prefix in ("KAFKA_CFG_", "KAFKA_"))

    protocols = dict(re.findall(r"([^\s,:\"']+):(\w+)", told("LISTENER_SECURITY_PROTOCOL_MAP")))
    names = re.findall(r"([^\s,:\"']+)://", f"{told('LISTENERS')},{told('ADVERTISED_LISTENERS')}")
    return any(protocols.get(name, name).endswith("SSL") for name in names)


def come_last(given: Mapping[str, str]) -> bool:
    """Whether files of secrets count more than KAFKA_SSL_KEYSTORE_LOCATION and the like."""
    return "SSL://" in given.get("KAFKA_ADVERTISED_LISTENERS", "")


def of_secrets(given: Mapping[str, str], files: FileView = HOST_FILES) -> list[Line]:
    """Nothing without a listener with TLS: then the scripts do not look. Raises: ConfigError, StartError."""
    if OF_SECRETS.keys().isdisjoint(given) or not has_tls(given):
        return []

    wants_certificates = unquoted(given.get("KAFKA_SSL_CLIENT_AUTH", "none")) != "none"
    found = []
    for variable, name in OF_SECRETS.items():
        file = unquoted(given.get(variable, ""))
        path = os.path.join(SECRETS, file)
        may_lack = "TRUSTSTORE" in variable and not wants_certificates
        if not file or (may_lack and not files.exists(path)):
            continue
        if not files.exists(path):
            raise ConfigError(variable, file, f"there is no {path}; mount the file there, or give {name}")
        if name.endswith(".location"):
            found.append(meant(name, path, variable))
        else:
            found.append(copied(name, files.read_text(path, variable).strip(), variable))
    return found


def of_bitnami(given: Mapping[str, str], files: FileView = HOST_FILES) -> list[Line]:
    """Raises: StartError."""
    if not any(variable.startswith(BITNAMI) for variable in given):
        return []
    found = mounted_stores(given, files)
    for variable, names in OF_BITNAMI.items():
        if given.get(variable):
            found += [copied(name, given[variable], variable) for name in names]
    for variable in sorted(filter(is_client_auth, given)):
        listener = variable[len(TLS) : -len(CLIENT_AUTH)].rstrip("_").lower()
        if given[variable]:
            name = f"listener.name.{listener}.ssl.client.auth" if listener else "ssl.client.auth"
            found.append(copied(name, given[variable], variable))
    found += of_zookeeper(given)
    trusts = any(line.name == "ssl.truststore.location" for line in found) or "TRUSTSTORE" in own_stores(
        given
    )
    if trusts and has_tls(given) and "KAFKA_TLS_CLIENT_AUTH" not in given:
        found.append(meant("ssl.client.auth", "required", "the default of Bitnami's image"))
    return found


def of_zookeeper(given: Mapping[str, str]) -> list[Line]:
    """How this broker comes to its ZooKeeper. Raises: ConfigError."""
    protocol = given.get(ZOOKEEPER, "")
    if "SASL" in protocol and (
        given.get("KAFKA_CFG_ZOOKEEPER_CONNECT") or given.get("KAFKA_ZOOKEEPER_CONNECT")
    ):
        raise ConfigError(ZOOKEEPER, protocol, "a login at ZooKeeper is not served; give PLAINTEXT or SSL")
    found = [meant("zookeeper.ssl.client.enable", "true", ZOOKEEPER)] if protocol == "SSL" else []
    verify = "KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME"
    if given.get(verify, "true").lower() in ("false", "no", "0"):
        found.append(meant("zookeeper.ssl.endpoint.identification.algorithm", "", verify))
    return found


def own_stores(given: Mapping[str, str]) -> set[str]:
    """Which of KEYSTORE and TRUSTSTORE a setting names."""
    stores = "KEYSTORE", "TRUSTSTORE"
    names = {each.replace("KAFKA_CFG_", "KAFKA_", 1) for each in given if given[each]}
    return {each for each in stores for part in PARTS if f"KAFKA_SSL_{each}_{part}" in names}


def mounted_stores(given: Mapping[str, str], files: FileView) -> list[Line]:
    """What is where Bitnami's image looks for it, unless a variable names another one. Raises: StartError."""
    found = []
    for file, name in MOUNTED.items():
        path = next(filter(files.is_file, (os.path.join(place, file) for place in PLACES)), None)
        store = "KEYSTORE" if "keystore" in file else "TRUSTSTORE"
        if path is None or (file.startswith("kafka.") and store in own_stores(given)):
            continue
        value = path if name.endswith("location") else files.read_text(path, file).strip()
        found.append(meant(name, value, path))
    return found
