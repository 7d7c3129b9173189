"""Translate the flags of `redpanda start`, and a mounted redpanda.yaml or .bootstrap.yaml, into Kafka settings."""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator, Sequence
from typing import Any

from pykbroker.base.text.words import parse_list
from pykbroker.config.authorizer import SUPPORTED_CLASSES
from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE
from pykbroker.config.loading import load
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.planning.kafka import (
    REGISTRY_PORT,
    BrokerService,
    NodeAddress,
    node_addresses,
)
from pykbroker.testing.docker.containers.planning.redpanda_ports import (
    HttpPort,
    ListenerTls,
    http_port,
    take_tls,
)
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.programs.scram import option_values
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import ScramCredential
from pykbroker.testing.docker.containers.yaml_tree import as_list, checking_syntax, parse_yaml

NODE_FILE, BOOTSTRAP_FILE = "/etc/redpanda/redpanda.yaml", "/etc/redpanda/.bootstrap.yaml"
KAFKA_PORT, RPC_PORT, ADMIN_PORT, PROXY_PORT = 9092, 33145, 9644, 8082
KAFKA_NAMES = {
    "auto_create_topics_enabled": "auto.create.topics.enable",
    "default_topic_partitions": "num.partitions",
    "default_topic_replications": "default.replication.factor",
    "group_initial_rebalance_delay": "group.initial.rebalance.delay.ms",
    "group_max_session_timeout_ms": "group.max.session.timeout.ms",
    "group_min_session_timeout_ms": "group.min.session.timeout.ms",
    "kafka_batch_max_bytes": "message.max.bytes",
    "log_cleanup_policy": "log.cleanup.policy",
    "log_message_timestamp_type": "log.message.timestamp.type",
    "log_retention_ms": "log.retention.ms",
    "log_segment_size": "log.segment.bytes",
    "node_id": "broker.id",
    "rack": "broker.rack",
    "retention_bytes": "log.retention.bytes",
}
"""Redpanda's properties that Kafka has under another name."""
TOPIC_PROPERTIES = (
    *("redpanda.remote.*", "redpanda.leaders.preference", "redpanda.iceberg.*", "retention.local.target.*"),
    *("initial.retention.local.target.*", "write.caching", "flush.bytes", "compaction.strategy"),
)
"""Redpanda's own topic properties that do not change what a client sees. Schema ID validation is not among them."""
SECURITY_WORDS = re.compile(r"sasl|tls|auth|oidc|kerberos|gssapi|scram|fips|acl")
UNUSED_SECTIONS = ("rpk", "pandaproxy", "schema_registry_client", "redpanda.admin", "redpanda.rpc_server")
"""They configure clients, and ports that are not opened or have no function here."""
OUTGOING_CONNECTIONS = ("redpanda.cloud_storage_", "redpanda.iceberg_")
"""Their security settings are for connections to other systems, which are not made here."""
WITHOUT_EFFECT = re.compile(
    r"redpanda\.(advertised_\w+|data_directory|developer_mode|empty_seed_starts_cluster|enable_(idempotence|transactions)"
    r"|enable_metrics_reporter|storage_\w+|\w+_per_(shard|partition)|fetch_reads_debounce_timeout|write_caching_default"
    r"|\w*(replications?|replication_factor)|log_segment_size_min|crash_loop_limit)"
    r"|config_file|node_uuid|cluster_id|organization|schema_registry|audit_log_client.*"
)
"""Properties about addresses, resources and internal topics, and switches for features that are always enabled here."""
FLAG_VARIABLES = {
    "--kafka-addr": "REDPANDA_KAFKA_ADDRESS",
    "--advertise-kafka-addr": "REDPANDA_ADVERTISE_KAFKA_ADDRESS",
    "--schema-registry-addr": "REDPANDA_SCHEMA_REGISTRY_ADDRESS",
    "--seeds": "REDPANDA_SEEDS",
}
"""The environment variables that rpk reads if a flag is missing."""
INTERNAL_USER = "pykbroker-internal"
INTERNAL_PASSWORD = secrets.token_hex(16)
"""Redpanda's nodes do not talk to each other through a Kafka listener. Here they do, so they need an account."""
INTERNAL_LISTENER = "PYKBROKER"
INTERNAL_JAAS = (
    f'{PLAIN_MODULE} required username="{INTERNAL_USER}" password="{INTERNAL_PASSWORD}" '
    f'user_{INTERNAL_USER}="{INTERNAL_PASSWORD}";'
)
"""The nodes could not verify each other's certificates. So with TLS they get a listener that accepts only that account."""


def read_redpanda(service: Service, command: StartCommand, sets: Sequence[str]) -> BrokerService:
    """Read a Redpanda service.

    Args:
        sets: NAME=VALUE settings that override the service's.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    # A list item may hold both the flag and its value: `- --smp 1`.
    words = [
        part for word in command.redpanda for part in (word.split(None, 1) if word[:2] == "--" else [word])
    ]
    for flag, variable in FLAG_VARIABLES.items():
        if service.environment.get(variable) and not option_values(words, flag):
            words += [flag, service.environment[variable]]
    with checking_syntax(service.command_key):
        properties = _properties(service, words)
        listeners = _listeners(words, "--kafka-addr", properties.pop("redpanda.kafka_api", None), KAFKA_PORT)
        advertised = _listeners(
            words, "--advertise-kafka-addr", properties.get("redpanda.advertised_kafka_api"), None
        )
        http_ports = _http_ports(service, words, properties)
        seeds = [
            NodeAddress(each.get("host", each)["address"].lower(), RPC_PORT)
            for each in as_list(properties.pop("redpanda.seed_servers", None))
        ]
        tls = take_tls(service, properties, "redpanda.kafka_api_tls", listeners)
        settings, scram = _security(service, properties, listeners, tls)
    listeners += [{"name": INTERNAL_LISTENER, "port": "0"}] if tls else []
    settings["listeners"] = ",".join(f"{each['name']}://:{each['port']}" for each in listeners)
    # Developer mode creates topics automatically. The image's own redpanda.yaml enables it.
    has_own_file = service.files.is_file(NODE_FILE) or option_values(words, "--config")
    is_developer_mode = _is_enabled(
        properties.get("redpanda.developer_mode", None if has_own_file else "true")
    )
    creates_topics = is_developer_mode or "dev-container" in option_values(words, "--mode")
    settings["auto.create.topics.enable"] = str(creates_topics).lower()
    for name, value in properties.items():
        if (kafka_name := KAFKA_NAMES.get(name.removeprefix("redpanda."))) is not None:
            settings[kafka_name] = str(value)
        elif name.startswith(UNUSED_SECTIONS) or WITHOUT_EFFECT.fullmatch(name):
            continue
        elif not SECURITY_WORDS.search(name) or name.startswith(OUTGOING_CONNECTIONS):
            service.report.warn(name, "ignored, because Kafka has no such setting")
        elif _is_enabled(value):
            raise ConfigError(name, "...", "this security setting of Redpanda is not supported; remove it")
    for node_id in option_values(words, "--node-id"):
        settings["broker.id"] = node_id
    addresses = {
        each["name"]: f"{each.get('address')}:{each.get('port')}"
        for each in advertised
        if each.get("address") not in (None, "0.0.0.0")
    }
    if any(each["name"] in addresses for each in listeners):
        settings["advertised.listeners"] = ",".join(
            f"{each['name']}://{addresses.get(each['name']) or 'localhost:0'}" for each in listeners
        )
    settings["pykbroker.extra.topic.settings"] = ",".join(TOPIC_PROPERTIES)
    loaded = load(sets=[*(f"{name}={value}" for name, value in settings.items()), *sets])
    seeds = node_addresses(",".join(option_values(words, "--seeds", "-s")), RPC_PORT) or seeds
    port = http_ports["registry"].port
    registry_port = port if service.host_ports(port) else None
    given = dict(loaded.config.given)
    return BrokerService(
        service, given, loaded.notes, scram, seeds, "--seeds", registry_port, http_ports=http_ports
    )


def _http_ports(service: Service, words: Sequence[str], properties: dict[str, Any]) -> dict[str, HttpPort]:
    """Consume the properties of the HTTP APIs. Return one listener of each, preferably a published one."""
    ports = {}
    for name, flag, key, tls_key, default in (
        ("registry", "--schema-registry-addr", "schema_registry.schema_registry_api", "", REGISTRY_PORT),
        ("proxy", "--pandaproxy-addr", "pandaproxy.pandaproxy_api", "", PROXY_PORT),
        ("admin", "", "redpanda.admin", "redpanda.admin_api_tls", ADMIN_PORT),
    ):
        listeners = _listeners(words, flag, properties.pop(key, None), default)
        listener = min(listeners, key=lambda each: not service.host_ports(int(each["port"])))
        if service.host_ports(int(listener["port"])):
            ports[name] = http_port(
                listener, take_tls(service, properties, tls_key or f"{key}_tls", listeners)
            )
        else:  # It stays closed.
            properties.pop(tls_key or f"{key}_tls", None)
            ports[name] = HttpPort(int(listener["port"]))
    if _is_enabled(properties.pop("redpanda.admin_api_require_auth", None)):
        super_users = tuple(as_list(properties.get("redpanda.superusers")))
        ports["admin"] = ports["admin"]._replace(requires_password=True, allowed_users=super_users)
    return ports


def _properties(service: Service, words: Sequence[str]) -> dict[str, Any]:
    """Return the properties of the files and of `--set` by their dotted names, such as redpanda.enable_sasl."""
    properties: dict[str, Any] = {}
    given = option_values(words, "--config")
    for path, section in (given[-1] if given else NODE_FILE, ""), (BOOTSTRAP_FILE, "redpanda."):
        if service.files.is_file(path) or path in given:
            for document in parse_yaml(service.files.read_text(path, "--config"), path):
                properties.update(_flattened(section, document or {}))
    for assignment in option_values(words, "--set"):
        name, _, text = assignment.strip("\"'").partition("=")
        (value,) = parse_yaml(text, f"--set {name}") or [None]
        properties.update(_flattened("", {name if "." in name else f"redpanda.{name}": value}))
    return properties


def _flattened(prefix: str, tree: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    for name, value in tree.items():
        if isinstance(value, dict) and "." not in prefix + name:
            yield from _flattened(f"{name}.", value)
        else:
            yield prefix + name, value


def _is_enabled(value: Any) -> bool:
    if isinstance(value, list):
        return any(map(_is_enabled, value))
    if isinstance(value, dict):
        return _is_enabled(value.get("enabled", "true" if value else None))
    return value is not None and value.lower() not in ("", "false", "none", "disabled")


def _listeners(
    words: Sequence[str], flag: str, configured: Any, default_port: int | None
) -> list[dict[str, str]]:
    """Return listeners in the form of redpanda.yaml. The flag, `[NAME://]HOST:PORT[|METHOD],...`, overrides the file."""
    in_file = [each | {"name": (each.get("name") or "PLAINTEXT").upper()} for each in as_list(configured)]
    found = []
    for entry in parse_list(",".join(option_values(words, flag))):
        entry, _, method = entry.partition("|")
        name, _, address = entry.rpartition("://")
        host, _, port = (
            address.rpartition(":") if ":" in address else (address, "", str(default_port or KAFKA_PORT))
        )
        listener = {"name": name.upper() or "PLAINTEXT", "address": host, "port": str(int(port))}
        inherited: dict[str, str] = next((each for each in in_file if each["name"] == listener["name"]), {})
        found.append(inherited | listener | ({"authentication_method": method} if method else {}))
    return found or in_file or ([{"name": "PLAINTEXT", "port": str(default_port)}] if default_port else [])


def _security(
    service: Service, properties: dict[str, Any], listeners: list[dict[str, str]], tls: dict[str, ListenerTls]
) -> tuple[dict[str, str], list[ScramCredential]]:
    """Consume the SASL and authorization properties. Return the security settings and the users.

    Raises:
        ConfigError: A mechanism or method is unsupported, or the bootstrap user is malformed.
    """
    has_sasl = _is_enabled(properties.pop("redpanda.enable_sasl", None))
    authorization = properties.pop("redpanda.kafka_enable_authorization", None)
    super_users = as_list(properties.pop("redpanda.superusers", None))
    if (mechanisms := as_list(properties.pop("redpanda.sasl_mechanisms", "SCRAM"))) != ["SCRAM"]:
        raise ConfigError("sasl_mechanisms", mechanisms, "only SCRAM is supported for a Redpanda service")
    protocols = {}
    for listener in listeners:
        method = listener.get("authentication_method") or ("sasl" if has_sasl else "none")
        if method not in ("sasl", "none"):
            raise ConfigError("authentication_method", method, "only sasl and none are supported")
        uses_sasl = method == "sasl" or (has_sasl and authorization is None)
        transport = "SSL" if listener["name"] in tls else "PLAINTEXT"
        protocols[listener["name"]] = f"SASL_{transport}" if uses_sasl else transport
    secured = [name for name, protocol in protocols.items() if protocol.startswith("SASL")]
    protocols |= {INTERNAL_LISTENER: "SASL_PLAINTEXT"} if tls else {}
    settings = {
        "listener.security.protocol.map": ",".join(f"{name}:{each}" for name, each in protocols.items()),
    }
    if has_sasl if authorization is None else _is_enabled(authorization):
        settings["authorizer.class.name"] = SUPPORTED_CLASSES[0]
        settings["super.users"] = ";".join(f"User:{name}" for name in (*super_users, INTERNAL_USER))
    users = []
    if secured:
        settings |= {
            "inter.broker.listener.name": secured[0],
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM_MODULE} required username="{INTERNAL_USER}" password="{INTERNAL_PASSWORD}";',
        }
        users.append(ScramCredential(INTERNAL_USER, "SCRAM-SHA-256", INTERNAL_PASSWORD))
    for name, each in tls.items():
        settings |= each.broker_settings(name)
    if tls:
        prefix = f"listener.name.{INTERNAL_LISTENER.lower()}"
        settings |= {
            "inter.broker.listener.name": INTERNAL_LISTENER,
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
        }
        settings |= {
            f"{prefix}.sasl.enabled.mechanisms": "PLAIN",
            f"{prefix}.plain.sasl.jaas.config": INTERNAL_JAAS,
        }
    if bootstrap_user := service.environment.get("RP_BOOTSTRAP_USER"):
        found = re.fullmatch(r"([^:]+):([^:]+)(?::(SCRAM-SHA-(?:256|512)))?", bootstrap_user)
        if found is None:
            raise ConfigError("RP_BOOTSTRAP_USER", "[hidden]", "expected USER:PASSWORD[:SCRAM-SHA-512]")
        users.append(ScramCredential(found[1], found[3] or "SCRAM-SHA-256", found[2]))
    return settings, users
