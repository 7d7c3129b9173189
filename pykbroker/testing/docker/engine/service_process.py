"""The process of a container whose image belongs to one of the image families."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

from pykbroker.base.program_log import get_logger
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.planning.clusters import MissingService
from pykbroker.testing.docker.containers.planning.start_command import StartCommand, interpret
from pykbroker.testing.docker.containers.programs import Endpoint, execute
from pykbroker.testing.docker.containers.programs.endpoints import STARTING
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.shell.system import Abort, quoted
from pykbroker.testing.docker.containers.spec import errors_of_service
from pykbroker.testing.docker.engine.health import checking_health
from pykbroker.testing.docker.engine.output import STDERR, STDOUT
from pykbroker.testing.docker.engine.process import Ending, Process
from pykbroker.testing.docker.engine.servers import RunningServers

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.container import Container

logger = get_logger("pykbroker.testing.docker")

MISSING_SERVICE_TIMEOUT_S = 60.0  # Confluent's images wait 40 s for ZooKeeper or a broker.
BROKER_POLL_S = 1.0


class ServiceProcess(Process):
    """Interprets the container's command, and starts the servers that it would start.

    A real server reads its files seconds after its start, so clients can upload them in any order. Here it reads them at
    once. Therefore an upload of a file that the start has read, or has looked for, starts the container again.
    """

    def __init__(self, container: Container) -> None:
        super().__init__(container)
        self._servers: RunningServers | None = None
        self._consulted: Collection[str] = ()
        self._interrupted = threading.Event()  # by `stop`, or by an upload that matters
        self._is_waiting_for_file = False
        self._printed = ""
        self._is_helper = False
        self._unpaused = threading.Event()
        self._unpaused.set()

    def main(self) -> int | None:
        while interpreted := self._interpret_when_ready():
            service, command, files = interpreted
            if command.unsupported is not None and (command.starts_server or service.ports):
                raise StartError(
                    f"{service.name}: its command is not supported: {command.unsupported}; remove that step, and give any"
                    " settings that it makes as environment variables (`pykbroker manual container-scripts`)",
                    ExitCode.CONFIG,
                )
            if not command.starts_server:
                return self._run_helper(command)
            self._print_new(command.output)
            self.container.files.adopt(service.files, files)
            self.container.notify_volume_users()
            self._serve(service, command)
            if not self.stopping.is_set():  # The script is interpreted again, but must take effect only once.
                self.container.files.revert(service.files, files)
        return None

    def _interpret_when_ready(self) -> tuple[Service, StartCommand, ContainerFiles] | None:
        """Interpret the command until it waits for no file. Also return the files that it began with.

        Return None if the process is stopped first.
        """
        loop = None
        with ExitStack() as ports:
            while True:
                with self._changed:
                    if self.stopping.is_set():
                        break
                    self._interrupted.clear()
                    self._is_waiting_for_file = True  # until the interpreter has shown otherwise
                    files = self.container.files.watched_copy()
                    self._consulted = files.consulted
                service = self.container.service(files)
                command = interpret(service, waits=True)
                self._is_waiting_for_file = command.is_waiting
                if not command.is_waiting:
                    return service, command, files
                if loop is None:
                    ports.enter_context(self.container.ports.accepting())
                loop = command.waiting_for
                self._print_new(command.output)
                self.settle()
                self._interrupted.wait()
        if loop is not None:
            self.container.report_unmet(f"its script was still in the loop {quoted(loop)}")
        return None

    def _print_new(self, output: str) -> None:
        """Log what the script prints. Each interpretation begins with the output of the previous one."""
        self.container.output.write(STDOUT, output.removeprefix(self._printed).encode(errors="replace"))
        self._printed = output

    def on_files_changed(self, uploaded: Collection[str]) -> None:
        if self._is_waiting_for_file or any(path in self._consulted for path in uploaded):
            self.is_settled = False
            self.interrupt()

    def interrupt(self) -> None:
        self._interrupted.set()
        self.thaw()  # A setup command or the health check may be waiting for the broker.
        if self.stopping.is_set():
            self._unpaused.set()
        self._changed.notify_all()

    def settle(self) -> None:
        with self._changed:
            if self.stopping.is_set() or not self._interrupted.is_set():
                super().settle()

    def _run_helper(self, command: StartCommand) -> int | None:
        """Run a command that starts no server, such as one that creates topics, in real time."""
        container = self.container
        with self._changed:
            self._consulted, self._is_helper = (), True
            self._interrupted.clear()
        if not command.argv:
            raise StartError(f"{container.name}: the image has no default command", ExitCode.CONFIG)
        stdout, stderr = (partial(container.output.write, stream) for stream in (STDOUT, STDERR))
        network = container.reachable_endpoints
        with checking_health(container), container.ports.closing_connections((), self._report_port):
            self.settle()
            status = execute(
                container.service(),
                command.argv,
                network,
                container.stdin,
                stdout,
                stderr,
                stop=self.stopping,
                on_refusal=self._on_refusal,
                on_wait=self._on_wait,
            )
        return None if self.stopping.is_set() else status

    def _on_refusal(self, error: Abort) -> None:
        reason = str(error)
        self.refusal = reason
        logger.warning("%s: its command failed: %s", self.container.name, reason)
        self.container.report_unmet(f"its command failed: {reason}")

    def _on_wait(self) -> None:
        self.container.notify_volume_users()
        self._unpaused.wait()

    def _serve(self, service: Service, command: StartCommand) -> None:
        """Run the servers until the process is interrupted.

        Raises:
            StartError: A server cannot start, or the broker has stopped.
        """
        servers = self._servers = self._start_servers(service, command)
        if servers is None:
            return
        container = self.container
        served = [own for own, (_, port) in servers.ports.items() if port]
        try:
            with container.ports.closing_connections(served, self._report_port):
                for port in sorted(container.ports.by_container_port.keys() - served):
                    container.output.print(f"pykbroker: port {port} accepts connections, but has no server")
                for line in servers.planned.ready_lines():
                    container.output.print(line)
                self._apply_setup(service, command)
                self._update_freeze()
                self.settle()
                with checking_health(container):
                    while not self._interrupted.wait(BROKER_POLL_S):
                        if servers.broker is not None and servers.broker.has_ended:
                            raise StartError(f"{service.name}: the broker has stopped")
        finally:
            self._stop_servers(servers)

    def _report_port(self, port: int) -> None:
        self.container.report_unmet(
            f"a client sent a request to port {port}, for which pykbroker has no server"
        )

    def _start_servers(self, service: Service, command: StartCommand) -> RunningServers | None:
        """Start the servers once the containers that they need run. Return None if the process is interrupted first."""
        shared = self.container.engine.servers
        deadline = time.monotonic() + MISSING_SERVICE_TIMEOUT_S
        has_waited = False

        def is_due() -> bool:
            return self._interrupted.is_set() or shared.start_count != start_count

        while not self._interrupted.is_set():
            start_count = shared.start_count
            try:
                return shared.start(self.container, service, command)
            except MissingService as missing:
                reason = f"{missing.setting}={missing.value}: no running container of its network serves this address"
            if time.monotonic() >= deadline:
                raise StartError(f"{service.name}: {reason}", ExitCode.UNAVAILABLE)
            if not has_waited:
                has_waited = True
                self.container.output.print(f"pykbroker: waiting for {reason}")
            with self.container.ports.accepting(), self._changed:
                self.settle()
                self._changed.wait_for(is_due, deadline - time.monotonic())
            if self.stopping.is_set():
                self.container.report_unmet(f"it was still waiting for {reason}")
        return None

    def _apply_setup(self, service: Service, command: StartCommand) -> None:
        """Run the rest of the start command.

        Raises:
            StartError: A command that changes the cluster was not applied.
        """
        log = partial(self.container.output.write, STDOUT)
        failures = command.finish(self.container.reachable_endpoints, log, self._interrupted)
        for failure in () if self._interrupted.is_set() else failures:
            (service.report.error if failure.is_fatal else service.report.warn)("command", failure.message)
        with errors_of_service(service.name):
            service.report.flush(service.name)

    def _stop_servers(self, servers: RunningServers) -> None:
        with self._changed:
            self.thaw()
            self._servers = None
        shared, ending = self.container.engine.servers, self.ending
        is_reload = ending is None and self._interrupted.is_set()
        # The new file may change the broker's identity, so data that no client has seen is not kept.
        is_unused = is_reload and servers.data.disk is None and not _has_had_clients(servers)
        if is_reload:
            self.container.output.print("pykbroker: starting again with the uploaded file")
        elif self.container.was_log_read and not _has_had_clients(servers):
            self.container.report_unmet(
                "a client read its log, but none used its broker; the log has only the main lines of Kafka's startup"
            )
        is_in_volume = servers.data is not self.container.data and not self.container.engine.is_closed
        shared.stop(
            servers, bool(ending and ending.is_clean), keeps_data=is_in_volume or ending is not Ending.REMOVE
        )
        if is_unused:
            shared.discard(servers.data)

    def endpoints(self) -> list[Endpoint]:
        if (servers := self._servers) is not None:
            return self.container.engine.servers.endpoints(servers)
        return [] if self._is_helper else [Endpoint(self.container.hostnames, 0, STARTING, 0, None, True)]

    def pause(self) -> None:
        if self._servers is None and not self._is_helper:
            super().pause()
        self._unpaused.clear()
        self._update_freeze()

    def unpause(self) -> None:
        self._unpaused.set()
        self._update_freeze()

    def on_networks_changed(self) -> None:
        self._update_freeze()

    def _update_freeze(self) -> None:
        """Freeze servers that are paused or have no network, which looks the same from outside."""
        with self._changed:  # The servers cannot stop meanwhile.
            if self._servers is not None and not self.stopping.is_set():
                is_frozen = self.container.is_isolated or not self._unpaused.is_set()
                self.container.engine.servers.set_frozen(self._servers, is_frozen)

    def thaw(self) -> None:
        with self._changed:
            if self._servers is not None:
                self.container.engine.servers.set_frozen(self._servers, False)


def _has_had_clients(servers: RunningServers) -> bool:
    """Return whether a client may have used the servers. Only a broker records that."""
    broker = servers.broker
    return broker is None or not all(each.is_from_broker for each in broker.requests)
