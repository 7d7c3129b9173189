"""A service that the stack replaces, with what has been planned for it."""

from __future__ import annotations

import time

from pykbroker.config.emulation import SETTING as EMULATE
from pykbroker.config.emulation import selects_kraft
from pykbroker.config.listeners import is_controller_only
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.images.log_lines import KRAFT_LINES, SERVER_LINES
from pykbroker.testing.docker.containers.planning.clusters import (
    ZOOKEEPER_CONNECT,
    ZOOKEEPER_PORT,
)
from pykbroker.testing.docker.containers.planning.kafka import BrokerService
from pykbroker.testing.docker.containers.planning.loopback import ServicePorts
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import (
    StoreSpec,
)


class Server:
    """A service that the stack replaces.

    Attributes:
        node: Its settings, if it is a broker or a controller.
        node_id: Its ID, if it is a broker.
        store: The metadata store of its cluster, if that needs one.
    """

    def __init__(self, service: Service, role: Role, command: StartCommand) -> None:
        self.service, self.role, self.command = service, role, command
        self.ports = ServicePorts(service)
        self.node: BrokerService | None = None
        self.node_id: str | None = None
        self.store: StoreSpec | None = None

    @property
    def is_controller(self) -> bool:
        return self.node is not None and is_controller_only(self.node.config)

    @property
    def has_embedded_zookeeper(self) -> bool:
        """Whether it is a broker whose ZooKeeper runs in its own container."""
        others = {*(self.store.ports if self.store else ())} - {self.service.name}
        return bool(self.node and self.node.settings.get(ZOOKEEPER_CONNECT)) and not others

    @property
    def zookeeper_port(self) -> int:
        """The container port of that ZooKeeper."""
        return self.service.configured_ports().get("zookeeper", ZOOKEEPER_PORT)

    @property
    def data_directories(self) -> list[str]:
        """The container paths at which it may store its data, the most likely first."""
        family = self.service.family
        default = [family.log_dir] if family else []
        if self.role is Role.ZOOKEEPER:  # The many images of ZooKeeper differ in the parent directory.
            return default + [each for each in self.service.files.mounts if each.endswith("/data")]
        return (self.node.config.listing("log.dirs") or default) if self.node else []

    def ready_lines(self) -> list[str]:
        """Return the lines that the image logs until it is ready."""
        settings, family = self.node.settings if self.node else {}, self.service.family
        is_kraft = self.role is Role.KAFKA and selects_kraft(settings)
        values = {
            "id": self.node_id or settings.get("node.id"),
            "release": settings.get(EMULATE, "unknown"),
            "now_ms": time.time_ns() // 1_000_000,
            "mode": "KRaft" if is_kraft else "ZK",
            "controller": self.node.peers[0].host if self.node and self.node.peers else "localhost",
        }
        ports = [port for name, port in self.ports.container_ports.items() if name.isupper() or not self.node]
        ports = ports or [self.zookeeper_port] * (self.role is Role.ZOOKEEPER)
        embedded = SERVER_LINES[Role.ZOOKEEPER] if self.has_embedded_zookeeper else ()
        lines = [line.format(port=self.zookeeper_port) for line in embedded]
        for line in KRAFT_LINES if is_kraft else SERVER_LINES[self.role]:
            if "{port}" in line:
                lines += [line.format(port=port) for port in ports]
            else:
                lines.append(line.format(**values))
        prefix = time.strftime("[%Y-%m-%d %H:%M:%S,000] INFO ", time.gmtime())
        return [*(family.log_lines if family else ()), *(prefix + line for line in lines)]
