"""Read the settings of the registry's connection to the brokers: the kafkastore.* properties and --command-config."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pykbroker.base.text.addresses import format_address, parse_addresses
from pykbroker.config.listeners import PROTOCOLS
from pykbroker.config.refused_settings import refusal_reason
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError
from pykbroker.tools.client.connection import make_connector
from pykbroker.tools.client.setting_names import CLIENT_SETTING_NAMES
from pykbroker.tools.client.settings import BOOTSTRAP_SERVERS, CERTIFICATE_VERIFICATION, JAAS, ClientSettings
from pykbroker.tools.registry.registry import ClusterAccess
from pykbroker.tools.registry.settings.jaas_file import JaasFile
from pykbroker.tools.registry.settings.properties import Properties

PREFIX = "kafkastore."
PROTOCOL = "security.protocol"
SECURITY_PREFIXES = ("ssl.", "sasl.", "security.")
CLIENT_ONLY = ("sasl.mechanism", "sasl.username", "sasl.password", CERTIFICATE_VERIFICATION)
"""Security settings that the connection uses although a broker has no setting of that name."""
IMPLIED_LAYER = {
    "ssl.keystore.location": "SSL",
    "ssl.keystore.key": "SSL",
    "ssl.truststore.location": "SSL",
    "ssl.truststore.certificates": "SSL",
    "sasl.mechanism": "SASL",
    "sasl.username": "SASL",
    JAAS: "SASL",
}
"""Settings that show that the user expects TLS or SASL."""
UNENFORCED = (
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.sigalgs.list",
    "ssl.engine.id",
    "ssl.engine.location",
)
"""Restrictions that only librdkafka implements."""


def read_kafkastore(
    properties: Properties,
    jaas: JaasFile,
    command_config: ClientSettings | None,
    bootstrap_server: str | None,
) -> ClusterAccess:
    """Combine the properties with the command-line options, which override them.

    Raises:
        StartError: A property is invalid or unsupported.
    """
    values = client_properties(properties)
    endpoints = properties.listing(PREFIX + BOOTSTRAP_SERVERS)
    protocol = properties.choice(PREFIX + PROTOCOL, PROTOCOLS) or protocol_of_endpoints(endpoints)
    if command_config is not None:
        check_command_config(command_config, protocol)
        if PROTOCOL in command_config.values:
            protocol = command_config.protocol
    if protocol is not None:
        values[PROTOCOL] = protocol
    if endpoints:
        values[BOOTSTRAP_SERVERS] = matching_endpoints(properties, protocol or "PLAINTEXT")
    overrides = {} if command_config is None else command_config.values
    if "sasl.username" in overrides:
        values.pop(JAAS, None)
    values |= overrides
    check_protocol(properties, values, bool(properties.text(PREFIX + PROTOCOL)) or PROTOCOL in overrides)
    if "SASL" in (protocol or "") and not (values.get(JAAS) or values.get("sasl.username")):
        values[JAAS] = jaas.section("KafkaClient") or ""
    with properties.naming_origins(PREFIX, *([""] if overrides else [])):
        client = ClientSettings(values)
        # Fail now, rather than at the first connection, if a key store or the credentials are unusable.
        make_connector(client)
    if properties.text(f"{PREFIX}connection.url"):
        if not (bootstrap_server or values.get(BOOTSTRAP_SERVERS)):
            fix = f"the registry does not use ZooKeeper; set {PREFIX}{BOOTSTRAP_SERVERS}"
            raise properties.error(f"{PREFIX}connection.url", fix)
        properties.ignore(f"{PREFIX}connection.url", "the registry does not use ZooKeeper")
    return ClusterAccess(client.servers(bootstrap_server), client)


def client_properties(properties: Properties) -> dict[str, str]:
    """Return the supported TLS and SASL properties without their prefix.

    Raises:
        ConfigError: A security property is unsupported.
    """
    values = {}
    for full_name in properties.names(PREFIX):
        name = full_name.removeprefix(PREFIX)
        if name in CLIENT_ONLY or (
            name.startswith(SECURITY_PREFIXES) and name in CLIENT_SETTING_NAMES and name in BROKER
        ):
            value = properties.text(full_name)
            if refusal_reason(name, value) is not None:
                raise properties.error(full_name, "this security setting is not supported; remove it")
            values[name] = properties.host_path(value) if value and name.endswith(".location") else value
    return values


def check_command_config(client: ClientSettings, protocol: str | None) -> None:
    """Reject the security settings of --command-config that would have no effect.

    Raises:
        ConfigError: There is such a setting.
    """
    unsupported = [
        name for name in client.unknown if name.lower().replace("_", ".").startswith(SECURITY_PREFIXES)
    ]
    unsupported += [
        name for name, value in client.values.items() if name in UNENFORCED or refusal_reason(name, value)
    ]
    if unsupported:
        fix = "the schema registry does not support this security setting; remove it from --command-config"
        raise ConfigError(unsupported[0], "[hidden]", fix)
    if PROTOCOL in client.values and protocol not in (None, "PLAINTEXT", client.protocol):
        fix = f"--command-config contradicts the {PREFIX}* properties, which ask for {protocol}"
        raise ConfigError(PROTOCOL, client.protocol, fix)


def scheme_of(endpoint: str) -> str | None:
    scheme = endpoint.partition("://")[0].upper()
    return scheme if "://" in endpoint and scheme in PROTOCOLS else None


def protocol_of_endpoints(endpoints: Sequence[str]) -> str | None:
    """Return the security protocol that the endpoints name, as in SSL://HOST:PORT, if they name exactly one."""
    schemes = {scheme_of(endpoint) for endpoint in endpoints} - {None}
    return schemes.pop() if len(schemes) == 1 else None


def matching_endpoints(properties: Properties, protocol: str) -> str:
    """Return the bootstrap servers without those for another protocol, as Confluent does.

    Raises:
        ConfigError: An endpoint is malformed, or none matches the protocol.
    """
    name = PREFIX + BOOTSTRAP_SERVERS
    endpoints = properties.listing(name)
    matching = [endpoint for endpoint in endpoints if scheme_of(endpoint) in (None, protocol)]
    if not matching:
        raise properties.error(name, f"no endpoint matches {PREFIX}{PROTOCOL}={protocol}")
    if len(matching) < len(endpoints):
        properties.notices.append(f"Using only the {protocol} endpoints of {properties.origin(name)}")
    try:
        return ",".join(map(format_address, parse_addresses(",".join(matching), protocol)))
    except ValueError as error:
        raise properties.error(name, str(error)) from None


def check_protocol(properties: Properties, values: Mapping[str, str], is_explicit: bool) -> None:
    """Reject TLS or SASL settings without a security protocol. An explicit protocol decides.

    Raises:
        ConfigError: There is such a setting.
    """
    protocol = values.get(PROTOCOL, "PLAINTEXT").upper()
    for name, layer in IMPLIED_LAYER.items():
        if values.get(name) and layer not in protocol:
            origin = properties.origin(PREFIX + name) if properties.names(PREFIX + name) else name
            if not is_explicit:
                raise ConfigError(origin, "[hidden]", f"it has no effect unless {PROTOCOL} includes {layer}")
            properties.notices.append(f"Ignoring {origin}: the security protocol is {protocol}")
