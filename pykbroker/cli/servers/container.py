"""`pykbroker container ...`: the entry point of the image in docs/container.

no arguments, or only options         `pykbroker serve` if there is a volume, or else `dev` with a control port and on disk;
                                      `registry` or `zookeeper` in their containers
confluent-run                         the start script of Confluent's images: `pykbroker serve`, `registry` or `zookeeper`
pykbroker serve, kafka-topics --list  that command, in this process, which receives the signals of `docker stop`
bash -c "...", /etc/kafka/docker/run  another program

A broker that the entry point starts has the defaults of a Kafka image, even without a KAFKA_* variable (image_variables.py).
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence

DEV = ("dev", "--control", "127.0.0.1:9090")
DEV_OPTIONS = (
    *("--console", "--control", "--env-file", "--kerberos", "--port"),
    *("--records", "--records-as", "--key-column", "--key-separator", "--partitioner", "--reencode"),
    *("--compose", "--image-family", "--profile", "--service", "--skip"),
)
"""The options that `serve` lacks."""
BROKER_VARIABLES = ("KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_CFG_LISTENERS")


def container_arguments(given: Sequence[str]) -> Sequence[str]:
    """Return the arguments for `pykbroker`. If they name another program, replace this process with it."""
    from pykbroker.config.image_variables import ENTRY_POINT, KEEPS_DATA  # noqa: PLC0415

    arguments = select_command(given)
    if arguments and arguments[0] in ("dev", "serve"):
        os.environ[ENTRY_POINT] = "1"
    if not names_command(given):
        os.environ[KEEPS_DATA] = "1"
    return arguments


def names_command(given: Sequence[str]) -> bool:
    return bool(given) and not given[0].startswith("-")


def select_command(given: Sequence[str]) -> Sequence[str]:
    if not names_command(given):
        return [*(service_command() or broker_command(given)), *given]
    if given[0] == "confluent-run":
        return [*(service_command() or ["serve"]), *given[1:]]
    if given[0] == "pykbroker":
        return given[1:]
    if not given[0].startswith("kafka-") and shutil.which(given[0]):
        os.execvp(given[0], list(given))
    return given


def service_command() -> list[str] | None:
    """Return the command for an environment that configures a schema registry or ZooKeeper, and no broker."""
    if any(name in os.environ for name in BROKER_VARIABLES):
        return None
    if "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS" in os.environ:
        return ["registry"]
    if any(name.endswith("ZOOKEEPER_CONNECT") for name in os.environ):
        return None
    from pykbroker.config.zookeeper_variables import configures_server  # noqa: PLC0415

    return ["zookeeper"] if configures_server(os.environ) else None


def broker_command(options: Sequence[str]) -> Sequence[str]:
    """Return `serve` if a variable or a volume provides a log directory, unless an option needs `dev`."""
    from pykbroker.config.image_variables import ENTRY_POINT  # noqa: PLC0415
    from pykbroker.config.loading import environ_layers  # noqa: PLC0415

    if any(each.partition("=")[0] in DEV_OPTIONS for each in options):
        return DEV
    defaults, variables, _ = environ_layers({**os.environ, ENTRY_POINT: "1"})
    return DEV if {"log.dirs", "log.dir"}.isdisjoint(defaults.values | variables.values) else ["serve"]
