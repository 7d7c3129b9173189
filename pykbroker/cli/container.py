"""`pykbroker container ...`: the entry point of the image in docs/container.

no arguments, or only options         `pykbroker dev` with a control port; in a registry's container, `pykbroker registry`
confluent-run                         the start script of Confluent's images: `pykbroker serve` or `pykbroker registry`
pykbroker serve, kafka-topics --list  that command, in this process, which receives the signals of `docker stop`
bash -c "...", /etc/kafka/docker/run  another program
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence

DEV = ("dev", "--control", "0.0.0.0:9090")
BROKER_VARIABLES = ("KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_CFG_LISTENERS")


def arguments_of(given: Sequence[str]) -> Sequence[str]:
    """Return the arguments for `pykbroker`. If they name another program, replace this process with it."""
    if not given or given[0].startswith("-"):
        return [*(["registry"] if is_registry_container() else DEV), *given]
    if given[0] == "confluent-run":
        return ["registry" if is_registry_container() else "serve", *given[1:]]
    if given[0] == "pykbroker":
        return given[1:]
    if not given[0].startswith("kafka-") and shutil.which(given[0]):
        os.execvp(given[0], list(given))
    return given


def is_registry_container() -> bool:
    """Return whether the environment is that of Confluent's registry image and configures no broker."""
    is_broker = any(name in os.environ for name in BROKER_VARIABLES)
    return "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS" in os.environ and not is_broker
