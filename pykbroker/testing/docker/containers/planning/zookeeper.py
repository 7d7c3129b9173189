"""The client port and the security settings of a ZooKeeper service."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.config import zoo_cfg, zookeeper_variables
from pykbroker.testing.docker.containers.planning.image_input import named_properties
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service

MOUNTED_FILES = (
    *zookeeper_variables.MOUNTED_FILES,
    "/bitnami/zookeeper/conf/zoo.cfg",
    "/zookeeper/conf/zoo.cfg",
)


class ZooKeeperService(NamedTuple):
    """What matters of a ZooKeeper server when one in-memory store replaces its ensemble.

    Attributes:
        security_key: A variable or property that asks for authentication or TLS, if there is one.
        four_letter_words: The allowed commands; None allows all.
    """

    security_key: str | None = None
    client_port: int = zoo_cfg.DEFAULT_CLIENT_PORT
    four_letter_words: frozenset[str] | None = None


def read_zookeeper(service: Service, command: StartCommand) -> ZooKeeperService:
    """Read the service's variables and mounted files.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    files = service.files
    properties = zookeeper_variables.environment_properties(service.environment, files)
    named = named_properties(service, command)
    for path in filter(files.is_file, (*MOUNTED_FILES, *([named] if named else []))):
        properties = zoo_cfg.merge_properties(properties, zoo_cfg.read_properties(path, "volumes", files))
    for name, each in properties.items():
        if zoo_cfg.asks_for_security(name, each.value):
            return ZooKeeperService(security_key=each.source or name)
    # Who votes does not matter here, so observers and groups need no support.
    relevant = {
        name: each._replace(value=each.value.replace(":observer", ""))
        for name, each in properties.items()
        if name in zoo_cfg.SUPPORTED or name.startswith("server.")
    }
    config = zoo_cfg.parse_zoo_cfg(relevant, files)
    _, port = zoo_cfg.client_address(config, config.server_id if config.server_id in config.servers else None)
    return ZooKeeperService(None, port or zoo_cfg.DEFAULT_CLIENT_PORT, config.four_letter_words)
