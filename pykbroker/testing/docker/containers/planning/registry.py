"""The settings of a Schema Registry service, and the cluster that it stores its schemas in."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pykbroker.base.program_log import get_logger
from pykbroker.config.listeners import PROTOCOLS, broker_listeners
from pykbroker.testing.docker.containers.images.releases import registry_release
from pykbroker.testing.docker.containers.planning.clusters import (
    ZOOKEEPER_PORT,
    Groups,
    MissingService,
    ServiceCluster,
    find_service,
)
from pykbroker.testing.docker.containers.planning.image_input import named_properties
from pykbroker.testing.docker.containers.planning.kafka import (
    BrokerService,
    node_addresses,
    reject_remote_urls,
)
from pykbroker.testing.docker.containers.planning.redpanda import (
    INTERNAL_JAAS,
    INTERNAL_LISTENER,
    INTERNAL_USER,
)
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import RegistrySpec
from pykbroker.tools.registry.settings import CommandLine, RegistrySettings, read_settings

logger = get_logger("pykbroker.testing.docker.containers")

SERVERS, ZOOKEEPER = (
    "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS",
    "SCHEMA_REGISTRY_KAFKASTORE_CONNECTION_URL",
)
BITNAMI_SERVERS = "SCHEMA_REGISTRY_KAFKA_BROKERS"
NOTICES_WITH_EFFECT = ("not a known setting", "not supported", "from web pages", "requires authentication")
"""The endings of the notices about ignored settings that clients could notice."""
REDPANDA_RESPONSES = (7, 0)
"""The Confluent release whose responses have the same fields as those of Redpanda's registry."""


def read_registry(service: Service, command: StartCommand) -> RegistrySettings:
    """Read the service's variables and mounted files.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    variables = dict(service.environment)
    if BITNAMI_SERVERS in variables:
        variables.setdefault(SERVERS, variables.pop(BITNAMI_SERVERS))
    if SERVERS in variables:  # files often write a listener's name in place of its protocol
        variables[SERVERS] = re.sub(rf"\b(?!(?:{'|'.join(PROTOCOLS)})://)\w+://", "", variables[SERVERS])
    # Old registries found their brokers through ZooKeeper. `find_cluster` does that here.
    through_zookeeper = (
        "zookeeper.invalid:9092" if ZOOKEEPER in variables and SERVERS not in variables else None
    )
    variables.pop(ZOOKEEPER, None)
    reject_remote_urls({name: value for name, value in variables.items() if "KAFKASTORE" in name})
    named = named_properties(service, command)
    file = named and service.files.require(named, service.command_key)
    options = CommandLine(config=file, bootstrap_server=through_zookeeper)
    settings = read_settings(
        variables, options, host_path=lambda path: service.files.require(path, "the file")
    )
    reject_remote_urls(settings.kafkastore.client.values)
    for notice in settings.notices:
        if notice.endswith(NOTICES_WITH_EFFECT):
            names, _, reason = notice.removeprefix("Ignoring ").rpartition(": ")
            service.report.warn(names, f"ignored, because {reason}")
        else:
            logger.info("%s: %s", service.name, notice)
    return settings._replace(options=settings.options._replace(release=registry_release(service.image)))


def builtin_registry(node: BrokerService, port: int) -> RegistrySpec:
    """Describe the schema registry that is part of a broker's image.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    listeners = broker_listeners(node.config)
    store = {}
    if listeners[-1].name == INTERNAL_LISTENER:  # Redpanda with TLS
        listener, store = listeners[-1], {"SASL_MECHANISM": "PLAIN", "SASL_JAAS_CONFIG": INTERNAL_JAAS}
    elif node.scram and node.scram[0].user == INTERNAL_USER:  # Redpanda with SASL
        listener = next(each for each in listeners if each.protocol != "PLAINTEXT")
        store = {
            "SASL_MECHANISM": node.scram[0].mechanism,
            "SASL_JAAS_CONFIG": node.settings["sasl.jaas.config"],
        }
    else:
        listener = min(listeners, key=lambda each: each.protocol != "PLAINTEXT")
    store["SECURITY_PROTOCOL"] = listener.protocol
    variables = {f"SCHEMA_REGISTRY_KAFKASTORE_{name}": value for name, value in store.items()}
    settings = read_settings(variables, CommandLine(port=port))
    if (http := node.http_ports.get("registry")) is None:
        return RegistrySpec(node.service.name, listener.name, settings)
    settings = settings._replace(
        listeners=(settings.listeners[0]._replace(tls=http.tls and http.tls.for_http()),),
        options=settings.options._replace(release=REDPANDA_RESPONSES),
    )
    return RegistrySpec(
        node.service.name,
        listener.name,
        settings,
        starts_on_first_use=True,
        accepts_scram_users=http.requires_password,
    )


def find_cluster(
    service: Service,
    settings: RegistrySettings,
    clusters: Sequence[ServiceCluster],
    zookeepers: Sequence[Service],
    groups: Groups,
) -> tuple[ServiceCluster, str]:
    """Return the registry's cluster, and the name of the listener that it connects to.

    Raises:
        MissingService: None of its brokers is among the started services.
    """
    addresses = node_addresses(settings.kafkastore.servers, 9092)
    brokers = [node.service for cluster in clusters for node in cluster.nodes]
    found = [find_service(each, brokers) for each in addresses if each.host != "zookeeper.invalid"]
    servers = node_addresses(service.environment.get(ZOOKEEPER, "").partition("/")[0], ZOOKEEPER_PORT)
    ensembles = {groups.root(server.name) for each in servers if (server := find_service(each, zookeepers))}
    protocol, ports = settings.kafkastore.client.protocol, {each.port for each in addresses}
    for cluster in clusters:
        for node in cluster.nodes:
            if node.service in found or (cluster.ensemble and groups.root(cluster.ensemble) in ensembles):
                listeners = [each for each in broker_listeners(node.config) if each.protocol == protocol]
                if listeners:
                    return cluster, min(listeners, key=lambda each: each.port not in ports).name
    key = next(
        (each for each in (SERVERS, BITNAMI_SERVERS, ZOOKEEPER) if each in service.environment), SERVERS
    )
    fix = f"no broker service that is started has a {protocol} listener there, and pykbroker connects to no other host"
    raise MissingService(key, service.environment.get(key, settings.kafkastore.servers), fix)
