"""`serve --schema-registry`: run a registry in a child process, so that no schema takes CPU time from the broker.

The parent sends its settings as one line of JSON on the child's standard input. The child listens, and replies with its URLs
or with an error. Only then does the broker start, so a broker that reports ready has a registry that listens. A second line
tells the child that the broker is ready.

The child exits when its standard input closes, so it never outlives the broker. If a signal kills the child, as the
out-of-memory killer does, the parent starts it again.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from io import FileIO
from threading import Event, Lock
from typing import Any

from pykbroker.base import program_log
from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.processes.interpreter import PythonCommand, python_command
from pykbroker.base.processes.ready_notification import SWITCH_INTERVAL_S, print_status
from pykbroker.base.processes.this_process import exit_code_queue, raise_open_files_limit
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.config.broker import BrokerConfig
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.tools.registry.settings.local_broker import settings_for_local_broker

logger = get_logger(__name__)

OPTION = "--schema-registry"
STOP_TIMEOUT_S = 5.0
RESTART_DELAY_S = 0.5


def parse_registry_address(address: str) -> tuple[str | None, int]:
    """Parse the option's [HOST:]PORT."""
    try:
        host, port = parse_host_port(address, host="")
    except ValueError as error:
        raise ConfigError(OPTION, address, str(error)) from None
    return host or None, port


def arguments_for(address: str, servers: str, log_level: str) -> list[str]:
    """Return the arguments of `pykbroker` that run a registry at [HOST:]PORT.

    Raises:
        ConfigError: The address is invalid.
    """
    host, port = parse_registry_address(address)
    options = {
        "--log-level": log_level,
        "--host": host or LOCALHOST,
        "--port": port,
        "--bootstrap-server": servers,
    }
    return ["registry", *(f"{name}={value}" for name, value in options.items())]


def ready_line(urls: list[str]) -> str:
    return f"The schema registry is at {', '.join(urls)}"


@contextmanager
def registry_process(config: BrokerConfig, address: str, log_level: str) -> Iterator[Callable[[], None]]:
    """Start the registry and wait until it listens. Yield a function to call when the broker is ready."""
    host, port = parse_registry_address(address)
    request = {"broker": config.given, "host": host, "port": port, "log_level": log_level}
    child = RegistryProcess(python_command(__name__), request)
    try:
        child.start()
        yield child.broker_is_ready
    finally:
        child.stop()


class RegistryProcess:
    """Keeps the child running until `stop`, unless it exits by itself."""

    def __init__(self, command: PythonCommand, request: dict[str, Any]) -> None:
        self._command = command
        self._request = request
        self._urls: list[str] = []
        self._process: subprocess.Popen[bytes] | None = None
        self._is_broker_ready = False
        self._is_stopped = Event()
        self._lock = Lock()

    def start(self) -> None:
        """Start the child and wait until it listens."""
        self._wait_until_listening(self._spawn())
        DaemonThread(target=self._supervise, name="schema registry supervisor").start()

    def broker_is_ready(self) -> None:
        print_status(ready_line(self._urls))
        with self._lock:
            self._is_broker_ready = True
            self._send("\n")

    def stop(self) -> None:
        with self._lock:
            self._is_stopped.set()
            self._close_input()
        if (process := self._process) is not None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(STOP_TIMEOUT_S)
            process.kill()
            process.wait()

    def _spawn(self) -> subprocess.Popen[bytes]:
        self._close_input()
        self._process = subprocess.Popen(
            self._command.arguments, env=self._command.environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self._send(json.dumps(self._request) + ("\n\n" if self._is_broker_ready else "\n"))
        return self._process

    def _wait_until_listening(self, process: subprocess.Popen[bytes]) -> None:
        """Read the child's reply."""
        assert process.stdout is not None
        with process.stdout:
            line = process.stdout.readline()
        if not line:
            raise StartError(
                f"the schema registry exited with code {process.wait()} before it listened", ExitCode.SOFTWARE
            )
        reply = json.loads(line)
        if "error" in reply:
            raise StartError(reply["error"], reply["exit_code"])
        self._urls = reply["urls"]
        # A restart keeps the port that 0 picked.
        self._request["port"] = int(self._urls[0].rpartition(":")[2])

    def _send(self, text: str) -> None:
        assert self._process is not None
        assert self._process.stdin is not None
        with suppress(OSError):  # the child has exited, which `_supervise` handles
            self._process.stdin.write(text.encode())
            self._process.stdin.flush()

    def _close_input(self) -> None:
        if self._process is not None and self._process.stdin is not None:
            with suppress(OSError):
                self._process.stdin.close()

    def _supervise(self) -> None:
        process = self._process
        assert process is not None
        while (code := process.wait()) < 0 and not self._is_stopped.wait(RESTART_DELAY_S):
            logger.warning("The schema registry was killed by signal %d; restarting it", -code)
            with self._lock:
                if self._is_stopped.is_set():
                    return
                process = self._spawn()
            try:
                self._wait_until_listening(process)
            except StartError as error:
                logger.warning("Cannot restart the schema registry: %s", error)
        if code > 0 and not self._is_stopped.wait(RESTART_DELAY_S):  # Ctrl-C reaches both processes
            logger.warning("The schema registry exited with code %d; the broker continues without it", code)


def run_child() -> int:
    """The main function of the child process."""
    program_log.prepare_standard_streams()
    # Unbuffered, because a thread that is blocked on a buffered stream aborts the interpreter's shutdown.
    stdin = FileIO(sys.stdin.fileno(), closefd=False)
    with exit_code_queue() as exit_codes:
        request = json.loads(stdin.readline())
        configure_process(request["log_level"])
        try:
            broker = BrokerConfig(request["broker"])
            settings = settings_for_local_broker(broker, os.environ, request["host"], request["port"])
            registry = settings.open()
        except StartError as error:
            print_status(json.dumps({"error": str(error), "exit_code": error.exit_code}))
            return error.exit_code

        def follow_parent() -> None:
            if stdin.readline():
                registry.start()
                stdin.read()
            exit_codes.put(0)

        with registry:
            settings.log_notices()
            print_status(json.dumps({"urls": registry.urls}))
            DaemonThread(target=follow_parent).start()
            return exit_codes.get()


def configure_process(log_level: str) -> None:
    """Prepare this process to run a registry."""
    program_log.configure(log_level)
    raise_open_files_limit()
    # A lookup must not wait for another thread's compatibility check.
    sys.setswitchinterval(SWITCH_INTERVAL_S)


if __name__ == "__main__":
    sys.exit(run_child())
