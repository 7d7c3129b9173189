"""Work out what a service's `entrypoint` and `command` do, without executing them.

The command is interpreted twice. `interpret` runs it before anything has started, to learn whether and how it starts a
server; Kafka's tools do nothing in this pass. `StartCommand.finish` runs it again once the cluster is ready, and then the
tools take effect (see setup_commands.py).
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from io import StringIO
from threading import Event
from typing import TYPE_CHECKING

from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.planning.image_scripts import ImageSystem, ServerStart
from pykbroker.testing.docker.containers.planning.setup_commands import SetupFailure, SetupSystem
from pykbroker.testing.docker.containers.programs import Network
from pykbroker.testing.docker.containers.programs.scram import credentials_for_zookeeper
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Abort,
    Blocks,
    Buffer,
    Call,
    Streams,
    UnknownValue,
    Unsupported,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.spec import ScramCredential

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import Tool

SERVER_PREFIXES = ("KAFKA_", "SCHEMA_REGISTRY_", "ZOO", "REDPANDA_", "RP_")


@dataclass
class StartCommand:
    """What a start command does until it starts its server.

    Attributes:
        starts_server: False for a helper, such as a container that only creates topics.
        is_zookeeper: Whether it starts only ZooKeeper, and does so with the script of Kafka's distribution.
        properties: The absolute path of the file that it passes to a script such as kafka-server-start.
        overrides: The `--override` arguments of that script.
        redpanda: The arguments after `redpanda start`.
        scram: The credentials that it writes to the metadata without a broker.
        unsupported: Why a command before the server's start could not be interpreted.
        waiting_for: The loop in which it waits for a file.
        output: What it prints until then.
        exit_status: None if it does not end.
        argv: The command after the image's entry point has been applied.
    """

    starts_server: bool = False
    is_zookeeper: bool = False
    properties: str | None = None
    overrides: list[str] = field(default_factory=list)
    redpanda: list[str] = field(default_factory=list)
    scram: list[ScramCredential] = field(default_factory=list)
    unsupported: str | None = None
    waiting_for: str | None = None
    output: str = field(default="", compare=False)
    exit_status: int | None = field(default=None, compare=False)
    argv: list[str] = field(default_factory=list, compare=False)
    # This is None if there is nothing to finish.
    _original: Service | None = field(default=None, compare=False, repr=False)

    @property
    def is_waiting(self) -> bool:
        return self.waiting_for is not None

    @property
    def has_setup(self) -> bool:
        """Whether `finish` has anything to apply, print or report."""
        return self._original is not None

    def explain_no_server(self) -> str:
        if self.unsupported is not None:
            return self.unsupported
        if self.exit_status:
            last_line = self.output.strip().rpartition("\n")[2]
            return f"it exits with status {self.exit_status}" + (last_line and f" after {quoted(last_line)}")
        return "it starts no server that pykbroker knows"

    def require_supported(self, service: Service) -> None:
        """Reject a command that was not understood or starts no server.

        Raises:
            StartError: The command is rejected.
        """
        if self.unsupported is not None or not self.starts_server:
            key = service.command_key
            raise StartError(
                f"{key}: {self.explain_no_server()}; remove the key in a second "
                f"--compose file (`{key}: !reset null`), or leave out the service with --skip",
                ExitCode.CONFIG,
            )

    def finish(
        self,
        network: Network,
        log: Callable[[bytes], object] | None = None,
        stop: Event | None = None,
        may_repeat: bool = False,
    ) -> list[SetupFailure]:
        """Apply the setup commands to the running cluster, and return what failed or was not applied.

        Args:
            log: Receives what the command prints after it has started its server.
            stop: Another thread can set it to end the command.
            may_repeat: See `SetupSystem`.
        """
        if (service := self._original) is None:
            return []
        system = SetupSystem(service, copy.deepcopy(service.files), network, stop, may_repeat)
        system.is_logging = not self.starts_server
        self.exit_status = system.apply(self.argv, service.environment, None, log)
        return system.failures


def interpret(service: Service, waits: bool = False) -> StartCommand:
    """Interpret the command up to the server's start, and give the service the variables and files of that moment.

    Args:
        waits: Whether a missing file may still arrive. If so, a loop that waits for it ends the interpretation, and the
            caller tries again later. Otherwise the loop is skipped.
    """
    system = _Planner(service, waits)
    result, output, original = system.result, Buffer(), copy.copy(service)

    def log(text: str) -> None:
        if system.has_main_server:
            system.has_setup = True
        else:
            output.write(text)

    words = _command_of(system)
    if not words:
        return StartCommand(starts_server=True)
    try:
        result.exit_status = system.run(words, service.environment, None, Streams(StringIO(), log, log))
    except Blocks:
        pass
    except Abort as error:
        system.problems.append(str(error))
    result.output, result.argv = output.text().replace(UNKNOWN, ""), words
    if not result.starts_server:
        result.unsupported = next(iter(system.problems), None)
    if system.has_setup or system.problems or result.exit_status:
        result._original = original
    return result


def _command_of(system: ImageSystem) -> list[str]:
    service = system.service
    if service.command:
        return (
            service.command
            if service.command_key == "entrypoint"
            else system.entry_point_command(service.command)
        )
    # A volume can replace the image's start script, or add scripts that it runs.
    family = service.family
    return [*family.command] if family and family.command and family.command[0].startswith("/") else []


class _Planner(ImageSystem):
    """The first pass.

    Attributes:
        problems: The reasons why commands were not interpreted. Those after the server's start are left to `finish`.
        has_setup: Whether `finish` has anything to apply or report.
        has_main_server: Whether a server other than ZooKeeper has started.
    """

    def __init__(self, service: Service, waits: bool) -> None:
        super().__init__(service, copy.deepcopy(service.files), list, None)
        self.result = StartCommand()
        self.problems: list[str] = []
        self.has_setup = False
        self._waits = waits
        self.has_main_server = False
        self._cluster_id: str | None = None

    def on_unsupported(self, error: Unsupported, streams: Streams) -> int:
        self.problems.append(f"{error} (in the script {error.script})" if error.script else str(error))
        return 0

    def on_unknown_output(self, error: Unsupported) -> None:
        self.has_setup = True

    def on_endless_wait(self, loop: str, reason: Unsupported | None) -> None:
        if self._waits and reason is None and not self.has_main_server:
            self.result.waiting_for, self.result.starts_server = loop, False
            raise Blocks
        self.has_setup = True

    def run_tool(self, tool: Tool, call: Call) -> int:
        self.has_setup = True
        if call.name == "kafka-configs" and (credentials := credentials_for_zookeeper(call.arguments)):
            require_known(call.name, call.arguments)
            self.result.scram += credentials
        call.streams.stdout(UNKNOWN)
        return 0

    def on_format(self, cluster_id: str | None, credentials: Sequence[ScramCredential]) -> None:
        self._cluster_id = cluster_id
        self.result.scram += credentials

    def on_start(self, start: ServerStart) -> None:
        result, service = self.result, self.service
        if self.has_main_server:
            if not start.is_zookeeper:
                result.unsupported = result.unsupported or "it starts a server more than once"
            return
        self.has_main_server = not start.is_zookeeper
        result.is_zookeeper = start.is_zookeeper and start.properties is not None
        result.starts_server, result.waiting_for = True, None
        result.properties, result.overrides, result.redpanda = (
            start.properties,
            [*start.overrides],
            [*start.redpanda],
        )
        service.environment = self._variables_for_server(start)
        service.files = copy.deepcopy(self.files.container)
        result.unsupported = next(iter(self.problems), None)

    def _variables_for_server(self, start: ServerStart) -> dict[str, str]:
        variables = {}
        for name, value in start.environment.items():
            if UNKNOWN not in value:
                if value != self.image_variables.get(name) or name in self.service.environment:
                    variables[name] = value
            elif name.startswith(SERVER_PREFIXES) and not name.endswith("CLUSTER_ID"):
                # The broker generates an ID.
                self.problems.append(str(UnknownValue(name)))
        return variables | ({"CLUSTER_ID": self._cluster_id} if self._cluster_id else {})
