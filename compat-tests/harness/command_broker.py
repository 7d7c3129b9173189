"""A broker that the suite starts with the user's command: `--start './broker --port {port} --data {data}'`."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO

from pykbroker.machine.programs import ProcessGroup, split_command
from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import BrokerProcess, StartFailed, free_port

PORT, DATA = "{port}", "{data}"
RETRY_INTERVAL_S = 0.02


def check_start_command(command: str, describe: Callable[[str], object]) -> str | None:
    """Start the broker once and return why it is unusable, or None, so that not every check fails for that reason.

    `describe` queries the broker at HOST:PORT, and raises AssertionError on failure.
    """
    try:
        broker = CommandBroker(command)
        try:
            broker.start()
            describe(broker.bootstrap)
        finally:
            broker.close()
    except AssertionError as error:
        return f"--start {command}: the broker starts, but ApiVersions or Metadata fails, which every check needs: {error}"
    except (StartFailed, OSError, ValueError) as error:
        return f"--start {command}: {error}"
    return None


class CommandBroker(BrokerProcess):
    """A broker process whose command is split as a shell would, and run in the current directory without one."""

    start_timeout_s = 60.0

    def __init__(self, command: str, work_dir: Path | None = None) -> None:
        self._arguments = split_command(command)
        if not any(PORT in argument for argument in self._arguments):
            raise ValueError(f"the command must contain {PORT}, for example: broker --port {PORT}")
        self.name = os.path.basename(self._arguments[0])
        super().__init__(work_dir)
        self.cwd = Path.cwd()

    def command(self) -> list[str]:
        self.bootstrap = self.bootstrap or f"127.0.0.1:{free_port()}"
        data = self.work_dir / "data"
        data.mkdir(exist_ok=True)
        port = self.bootstrap.rpartition(":")[2]
        return [argument.replace(PORT, port).replace(DATA, str(data)) for argument in self._arguments]

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes]:
        process = super()._launch(log)
        self._group = ProcessGroup(process)  # The command may be a script whose child is the broker.
        return process

    def _probe(self) -> bool:
        """Require only ApiVersions. The checks report any other defect."""
        rawwire.api_versions(self.bootstrap)
        return True

    def wait_ready(self) -> None:
        try:
            super().wait_ready()
        except StartFailed:
            # Its whole process group was killed.
            was_killed = self._process is None or self._process.returncode < 0
            if not was_killed and self._group.kill():  # A script left processes in the background.
                why = "exited but left a process running: start the broker with `exec`, and without &"
                raise StartFailed(f"{self.name} {why}\n{self.log()}") from None
            raise

    def terminate(self) -> None:
        if self.running:
            self._group.terminate()

    def stop(self) -> int:
        code = super().stop()
        self._wait_port_closed()
        return code

    def kill9(self) -> None:
        if self.running:
            self._group.kill()
        super().kill9()
        self._wait_port_closed()

    def _wait_port_closed(self) -> None:
        """Wait until the port is closed."""
        deadline = time.monotonic() + self.stop_timeout_s
        while self.bootstrap and time.monotonic() < deadline:
            try:
                socket.create_connection(rawwire.parse_address(self.bootstrap), 1.0).close()
            except OSError:
                return
            time.sleep(RETRY_INTERVAL_S)
        if self.bootstrap:
            raise RuntimeError(
                f"{self.name} exited, but {self.bootstrap} is still open: start the broker with `exec`"
            )
