"""The client port and the security settings of a ZooKeeper service."""

from __future__ import annotations

import re

from pykbroker.testing.compose.clusters import ZOOKEEPER_PORT
from pykbroker.testing.compose.service import Service
from pykbroker.testing.compose.start_command import StartCommand

PORT_VARIABLES = ("ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT")
CONFIG_FILES = (
    "/conf/zoo.cfg",
    "/etc/kafka/zookeeper.properties",
    "/opt/bitnami/zookeeper/conf/zoo.cfg",
    "/opt/kafka/config/zookeeper.properties",
)
SECURITY_WORDS = re.compile(r"auth|sasl|ssl|tls|secure|keystore|jaas|server_users", re.IGNORECASE)
DISABLED = ("", "false", "no", "0")


def _config_lines(service: Service, command: StartCommand) -> list[tuple[str, str]]:
    files = filter(service.files.is_file, (command.properties or "", *CONFIG_FILES))
    lines = [line for file in files for line in service.files.read_text(file, "volumes").splitlines()]
    pairs = (
        line.partition("=") for line in [*lines, *command.overrides] if not line.lstrip().startswith("#")
    )
    return [(name.strip(), value.strip()) for name, _, value in pairs]


def client_port(service: Service, command: StartCommand) -> int:
    """Return the container port for clients."""
    values = [value for name, value in _config_lines(service, command) if name == "clientPort"]
    values += [service.environment.get(name, "") for name in PORT_VARIABLES]
    return next((int(value) for value in values if value.isdecimal() and len(value) <= 5), ZOOKEEPER_PORT)


def security_key(service: Service, command: StartCommand) -> str | None:
    """Return a variable or property that asks for authentication or TLS, if there is one."""
    for name, value in [*service.environment.items(), *_config_lines(service, command)]:
        is_options = name.endswith(("OPTS", "FLAGS", "OPTIONS", "CFG_EXTRA")) and "JMX" not in name
        if (
            value.lower() not in DISABLED
            and "JMX" not in name
            and SECURITY_WORDS.search(value if is_options else name)
        ):
            return name
    return None
