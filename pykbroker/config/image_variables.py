"""Settings that the start scripts of Kafka's images derive from variables that do not name a setting (see environ.py).

| input | image | derived setting |
|---|---|---|
| CLUSTER_ID, KAFKA_CLUSTER_ID, KAFKA_KRAFT_CLUSTER_ID | all (KRaft) | pykbroker.cluster.id |
| KAFKA_ADVERTISED_HOST_NAME, KAFKA_ADVERTISED_PORT, KAFKA_PORT | wurstmeister | advertised.listeners and listeners |
| KAFKA_INITIAL_CONTROLLERS | Bitnami | controller.quorum.voters, unless a variable sets that directly |
| KAFKA_CREATE_TOPICS | wurstmeister | pykbroker.create.topics |
| KAFKA_ADVERTISED_LISTENERS without KAFKA_LISTENERS | apache/kafka, Confluent | listeners, with the same names and ports |
| neither of these two, in a container | Bitnami | listeners: port 9092 on all of the container's interfaces |
| a volume at an image's data directory, without KAFKA_LOG_DIRS | all | log.dirs |

The last two defaults need a KAFKA_* setting, or else pykbroker's own image, whose entry point sets `ENTRY_POINT`.

Kubernetes also injects KAFKA_PORT for a service named "kafka". That value is a URL, and is ignored.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import suppress

from pykbroker.base.text.words import strip_quotes
from pykbroker.config.listeners import ListenerAddress, parse_listeners
from pykbroker.config.property_lines import PropertyLine, escaped_line
from pykbroker.errors import ConfigError

CLUSTER_IDS = ("CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID")
INITIAL_CONTROLLERS = ("KAFKA_INITIAL_CONTROLLERS", "KAFKA_CFG_INITIAL_CONTROLLERS")

VARIABLES = {
    *CLUSTER_IDS,
    *INITIAL_CONTROLLERS,
    "KAFKA_BROKER_ID_COMMAND",
    "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
    "KAFKA_NODE_ID_COMMAND",
    "KAFKA_ADVERTISED_HOST_NAME",
    "KAFKA_ADVERTISED_PORT",
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
}
"""The variables that this module reads."""

BITNAMI_ALIASES = {
    "KAFKA_LOGS_DIRS": "log.dirs",
    "KAFKA_SEGMENT_BYTES": "log.segment.bytes",
    "KAFKA_MAX_MESSAGE_BYTES": "message.max.bytes",
    "KAFKA_ZOOKEEPER_CONNECT_TIMEOUT_MS": "zookeeper.connection.timeout.ms",
}
"""Bitnami variables whose names differ from those of their settings."""

VOLUMES = {
    "/bitnami/kafka": "/bitnami/kafka/data",
    "/bitnami": "/bitnami/kafka/data",
    "/var/lib/kafka/data": "/var/lib/kafka/data",
    "/kafka": "/kafka/kafka-logs",
}
"""The usual mount points of a data volume, each with the image's log directory in it."""

ENTRY_POINT = "PYKBROKER_ENTRY_POINT"
KEEPS_DATA = "PYKBROKER_KEEPS_DATA"
"""The entry point sets it if the container's command does not name `pykbroker dev`, which keeps its data in memory."""
CONTAINER_DATA_DIR = "/var/lib/pykbroker-container"
"""The data directory of such a container without a volume. It must not be one of the mount points below."""
OWN_IMAGE_VOLUMES = {
    "/var/lib/kafka": "/var/lib/kafka/data",
    "/tmp/kraft-combined-logs": "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs": "/tmp/kafka-logs",
    "/var/lib/pykbroker": "/var/lib/pykbroker/log",
}
"""Further mount points. In another image, these directories may exist without a volume."""

COMMANDS = {
    "BROKER_ID_COMMAND": "KAFKA_BROKER_ID",
    "KAFKA_BROKER_ID_COMMAND": "KAFKA_BROKER_ID",
    "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND": "KAFKA_CONTROLLER_QUORUM_VOTERS",
    "KAFKA_NODE_ID_COMMAND": "KAFKA_NODE_ID",
}
"""Variables that the Bitnami and wurstmeister images run as shell commands, each with the variable that it computes."""

LOOPBACK = ("localhost", "127.0.0.1", "::1")
DEFAULT_PORT = "9092"
CONTAINER_DEFAULT = "a container's default"  # the origin of `listeners` if no variable determines them


def derived_settings(variables: Mapping[str, str]) -> list[PropertyLine]:
    """Return the settings that follow from `VARIABLES` and KAFKA_PORT, or raise ConfigError."""

    def value(variable: str) -> str:
        return strip_quotes(variables.get(variable, ""))  # `docker run --env-file` keeps quotes.

    lines = []
    port = value("KAFKA_PORT")
    if port.isdecimal():
        lines.append(escaped_line("listeners", f"PLAINTEXT://:{port}", "KAFKA_PORT"))
    host = value("KAFKA_ADVERTISED_HOST_NAME")
    if host:
        port = value("KAFKA_ADVERTISED_PORT") or (port if port.isdecimal() else DEFAULT_PORT)
        lines.append(
            escaped_line("advertised.listeners", f"PLAINTEXT://{host}:{port}", "KAFKA_ADVERTISED_HOST_NAME")
        )
    if value("KAFKA_CREATE_TOPICS"):
        separators = re.escape(value("KAFKA_CREATE_TOPICS_SEPARATOR"))
        topics = [each for each in re.split(rf"[,\s{separators}]+", value("KAFKA_CREATE_TOPICS")) if each]
        for topic in topics:
            if ":" not in topic:
                fix = f"{topic!r} is not NAME:PARTITIONS:REPLICAS, such as orders:3:1"
                raise ConfigError("KAFKA_CREATE_TOPICS", ",".join(topics), fix)
        lines.append(escaped_line("pykbroker.create.topics", ",".join(topics), "KAFKA_CREATE_TOPICS"))
    lines += [
        escaped_line("controller.quorum.voters", value(name), name)
        for name in INITIAL_CONTROLLERS
        if value(name)
    ]
    lines += [escaped_line("pykbroker.cluster.id", value(name), name) for name in CLUSTER_IDS if value(name)]
    return lines


def reject_commands(variables: Mapping[str, str]) -> None:
    """Raise ConfigError for a variable that must be run as a command. Ignoring it would give all nodes the same ID."""
    for variable, result in COMMANDS.items():
        has_result = variables.get(result) or variables.get(result.replace("_", "_CFG_", 1))
        if variables.get(variable) and not has_result:
            fix = f"pykbroker does not run commands from environment variables; set {result}"
            raise ConfigError(variable, variables[variable], fix)


def image_defaults(
    values: Mapping[str, str], origins: Mapping[str, str], environ: Mapping[str, str]
) -> list[PropertyLine]:
    """Return the images' defaults for listeners and log.dirs.

    `values` are the settings read from `environ`, and `origins` names the variable that each came from.
    """
    in_container = is_running_in_container(environ)
    advertised = "advertised.listeners"
    lines = []
    with suppress(ConfigError):  # The validation of advertised.listeners reports this later.
        listeners = default_listeners(values.get(advertised), in_container)
        if listeners is not None:
            lines.append(escaped_line("listeners", listeners, origins.get(advertised, CONTAINER_DEFAULT)))
    volumes = VOLUMES | OWN_IMAGE_VOLUMES if ENTRY_POINT in environ else VOLUMES
    volume = next(filter(os.path.isdir, volumes), None) if in_container else None
    if volume is not None:
        lines.append(escaped_line("log.dirs", volumes[volume], f"the volume {volume}"))
    return lines


def default_listeners(advertised: str | None, in_container: bool) -> str | None:
    """Derive `listeners` from `advertised.listeners`. Return None if the broker's own default applies.

    A container must listen on all interfaces, because connections to a published port do not arrive on its loopback
    interface. Outside a container, a listener that is advertised as localhost binds to localhost only.
    """
    if not advertised:
        return f"PLAINTEXT://:{DEFAULT_PORT}" if in_container else None
    return ",".join(
        str(
            ListenerAddress(
                each.name, each.host if each.host in LOOPBACK and not in_container else "", each.port
            )
        )
        for each in parse_listeners("advertised.listeners", advertised)
    )


def is_running_in_container(environ: Mapping[str, str]) -> bool:
    return (
        os.getpid() == 1
        or "container" in environ
        or "KUBERNETES_SERVICE_HOST" in environ
        or any(map(os.path.exists, ("/.dockerenv", "/run/.containerenv")))
    )
