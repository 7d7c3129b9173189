"""The commands that `exec` runs in a container. pykbroker/testing/docker/containers/programs interprets them."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, BinaryIO

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.programs import execute
from pykbroker.testing.docker.engine.config import Json, environment_of, member, words
from pykbroker.testing.docker.engine.images import Kind
from pykbroker.testing.docker.engine.output import STDERR, STDOUT

if TYPE_CHECKING:
    from pykbroker.testing.docker.engine.container import Container
    from pykbroker.testing.docker.engine.process import Process


class Execution:
    """One command, from the request that creates it to its exit code. The constructor raises HttpError."""

    def __init__(self, identifier: str, container: Container, body: Json) -> None:
        self.id, self.container = identifier, container
        self.argv = words(body, "Cmd")
        if container.image.kind is Kind.SKIPPED:
            raise HttpError(
                409, f"nothing runs in {container.name}, because --skip matches {container.config.image}"
            )
        self._environment = environment_of(body)
        self._directory = member(body, "WorkingDir", str) or None
        self._has_input = member(body, "AttachStdin", bool)
        self._streams = {
            STDOUT: member(body, "AttachStdout", bool),
            STDERR: member(body, "AttachStderr", bool),
        }
        self.is_running = False
        self.exit_code: int | None = None

    def publish(self, action: str) -> None:
        command = f"{self.argv[0]} {' '.join(self.argv[1:])}"
        self.container.engine.publish(self.container, f"{action}: {command}", execID=self.id)

    def begin(self) -> Process:
        """Mark the command as running, and return the process that it ends with.

        Raises:
            HttpError: The command has already run.
        """
        with self.container.engine.changed:
            if self.is_running or self.exit_code is not None:
                raise HttpError(409, f"exec command {self.id} has already run")
            process = self.container.require_running()
            self.is_running = True
            self.publish("exec_start")
        return process

    def run(self, process: Process, stdin: BinaryIO | None, write: Callable[[int, bytes], None]) -> None:
        def writer(stream: int) -> Callable[[bytes], None]:
            return lambda data: write(stream, data) if self._streams[stream] else None

        exit_code = 1
        try:
            exit_code = execute(
                self.container.service(),
                self.argv,
                self.container.reachable_endpoints,
                stdin if self._has_input else None,
                writer(STDOUT),
                writer(STDERR),
                self._environment,
                self._directory,
                process.stopping,
                lambda reason: self.container.report_unmet(f"exec failed: {reason}"),
            )
        finally:
            with self.container.engine.changed:
                self.exit_code, self.is_running = exit_code, False
                process.on_files_changed(())  # Testcontainers for Rust writes the start script in this way.
                self.container.notify_volume_users()
                self.container.engine.publish(
                    self.container, "exec_die", execID=self.id, exitCode=str(exit_code)
                )

    def run_detached(self, process: Process) -> None:
        DaemonThread(target=self.run, args=(process, None, lambda stream, data: None)).start()
