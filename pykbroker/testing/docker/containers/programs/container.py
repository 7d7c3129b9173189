"""What all scripts in a container share, whether they start a server, set it up or run through `docker exec`."""

from __future__ import annotations

import re
import time
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from threading import Event
from typing import TYPE_CHECKING

from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.paths import ImagePaths, image_paths
from pykbroker.testing.docker.containers.programs import kafka_scripts, probes, rpk, zookeeper_shell
from pykbroker.testing.docker.containers.programs.endpoints import STARTING, Endpoint, Network, find_endpoint
from pykbroker.testing.docker.containers.programs.script_files import ScriptFiles
from pykbroker.testing.docker.containers.shell.interpreter import Shell
from pykbroker.testing.docker.containers.shell.system import (
    Call,
    Program,
    Streams,
    System,
    absolute_path,
    program_name,
)
from pykbroker.testing.docker.containers.shell.utilities import UTILITIES

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.service import Service

    Tool = Callable[["ContainerSystem", Call], int]

TOOLS: dict[str, Tool] = {
    **dict.fromkeys(kafka_scripts.NAMES, kafka_scripts.run_kafka_script),
    "rpk": rpk.run_rpk,
    "zookeeper-shell": zookeeper_shell.run_zookeeper_shell,
    "zkCli": zookeeper_shell.run_zookeeper_shell,
}
"""The programs that need a running cluster."""


CONNECT_TIMEOUT_S = 60.0  # default.api.timeout.ms


def paths_of(service: Service) -> ImagePaths:
    tools = [
        name
        for name in (*kafka_scripts.NAMES, "kafka-server-start", "kafka-storage")
        if not re.match("kafka-.+-console-", name)
    ]
    return image_paths(service.family, absolute_path("/", service.working_dir), tools, service.is_derived)


class ContainerSystem(System):
    """The programs of a container.

    Attributes:
        stop: Ends the running program when it is set.
        deadline: The `time.monotonic()` at which the running program is ended.
    """

    files: ScriptFiles

    def __init__(self, service: Service, files: ContainerFiles, network: Network, stop: Event | None) -> None:
        super().__init__(ScriptFiles(files, paths_of(service), network))
        self.service = service
        self.network = network
        self.stop = stop or Event()
        self.deadline = float("inf")

    @property
    def hostname(self) -> str:
        return self.service.hostname or self.service.name

    @property
    def image_variables(self) -> dict[str, str]:
        """The variables that a script finds although the service does not set them."""
        family = self.service.family
        return {"HOSTNAME": self.hostname} | ({"KAFKA_HOME": family.home} if family and family.home else {})

    @property
    def must_end(self) -> bool:
        return self.stop.is_set() or time.monotonic() >= self.deadline

    def run(
        self, argv: Sequence[str], environment: Mapping[str, str], directory: str | None, streams: Streams
    ) -> int:
        """Run a command, and return its exit status.

        Raises:
            Blocks: The command never ends.
            Abort: It exceeded a limit, or the container has stopped.
        """
        variables = {**self.image_variables, **environment}
        return Shell(self, variables, directory or self.service.working_dir).start(argv, streams)

    def find_program(self, command: str) -> Program | None:
        name = program_name(command)
        if name in TOOLS:
            return partial(self.run_tool, TOOLS[name])
        if name in probes.PROGRAMS:
            return partial(probes.PROGRAMS[name], self)
        return None if command.endswith(".sh") else UTILITIES.get(name)

    def path_of(self, name: str) -> str:
        family = self.service.family
        is_tool = name.startswith("kafka-")
        return (
            family.programs.format(program_name(name))
            if is_tool and family and family.programs
            else super().path_of(name)
        )

    @abstractmethod
    def run_tool(self, tool: Tool, call: Call) -> int:
        """Run one of TOOLS."""

    def can_connect(self, host: str, port: str) -> bool:
        """Start and setup commands find every port open, because pykbroker starts the services in the right order."""
        return not self.is_live or find_endpoint(self.network, f"{host}:{port}") is not None

    def connect(self, addresses: str, kind: str, default_port: int = 0) -> Endpoint | None:
        """Find a server as Kafka's clients do, which retry while a host exists but refuses connections."""
        hosts = [each.strip().rpartition("://")[2].partition(":")[0] for each in addresses.split(",")]
        with self.time_limit(CONNECT_TIMEOUT_S):
            while (
                self.is_live
                and not find_endpoint(self.network, addresses, kind, default_port)
                and any(
                    each.kind == STARTING and each.is_at(host) for each in self.network() for host in hosts
                )
            ):
                self.sleep(probes.POLL_INTERVAL_S)
        return find_endpoint(self.network, addresses, kind, default_port)
