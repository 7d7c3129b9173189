"""The options of `pykbroker cluster`, and the child processes that it starts and stops."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import trio

from pykbroker.base.machine.localhost import (
    IPV4_LOOPBACK,
    LOCALHOST,
)
from pykbroker.base.processes.children import Child, Fork, spawn
from pykbroker.base.processes.interpreter import python_command
from pykbroker.errors import ConfigError, StartError

STOP_TIMEOUT_S = 15.0  # for each broker, before it is killed
CONNECTION_TIMEOUT_MS = 60_000  # The metadata server may be slow to start, but must not be missing.
REPLICATION_FACTOR = 3  # the default, if there are enough brokers
MAX_LINE_BYTES = 64 * 1024


class ClusterPlan(NamedTuple):
    """The command-line options. `sets` holds NAME=VALUE settings for all brokers."""

    brokers: int
    listen: str
    data_dir: str
    sets: Sequence[str] = ()
    log_level: str = "warning"
    kill_one: bool = False
    ready_fd: int | None = None
    metrics: str | None = None
    schema_registry: str | None = None
    has_default_host: bool = False

    def metrics_address(self, number: int) -> str | None:
        """Return a broker's metrics address. Brokers use consecutive ports."""
        if self.metrics is None:
            return None
        host, colon, port = self.metrics.rpartition(":")
        if not (port.isascii() and port.isdigit()):
            raise ConfigError("--metrics", self.metrics, "expected a port or HOST:PORT, such as 9308")
        return f"{host}{colon}{int(port) + number if int(port) else 0}"

    def environ(self) -> dict[str, str]:
        """Return the environment for the children, with defaults that suit a cluster. --set overrides them."""
        replicas = min(REPLICATION_FACTOR, self.brokers)
        defaults = {
            "KAFKA_DEFAULT_REPLICATION_FACTOR": replicas,
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": replicas,
            "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": replicas,
            "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": replicas,
            "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": min(2, replicas),
            "KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS": 6000,
            "KAFKA_ZOOKEEPER_CONNECTION_TIMEOUT_MS": CONNECTION_TIMEOUT_MS,
        }
        return {name: str(value) for name, value in defaults.items()} | os.environ


class ClusterProcess:
    """One child process.

    Args:
        name: Its name in messages.
        listen: HOST:PORT. Once the process has been ready, the attribute holds the actual port.
        arguments: Returns the arguments of `pykbroker` for an address. A restart gets the first host with the actual port.
        id: The broker ID, or -1 for other processes.
        environ: Its environment, if that differs from the plan's.
    """

    def __init__(
        self,
        plan: ClusterPlan,
        name: str,
        listen: str,
        arguments: Callable[[str], list[str]],
        id: int = -1,
        environ: dict[str, str] | None = None,
    ) -> None:
        self.name, self.listen, self.id = name, listen, id
        self._has_default_host = plan.has_default_host
        self._bind_address = listen
        self.process: Child | None = None
        self._arguments = arguments
        self._environ = plan.environ() if environ is None else environ
        self._is_forked = False  # forked, but not yet awaited by `start`

    def fork_early(self, fork: Fork, main: Callable[[list[str]], int]) -> None:
        """Fork the process for its first start. This must happen before an event loop runs."""
        arguments = self._arguments(self._bind_address)
        self.process = fork(
            f"pykbroker-{'zk' if self.id < 0 else self.id}",
            lambda ready_fd: main([*arguments, f"--ready-fd={ready_fd}"]),
            self._environ,
        )
        self._is_forked = True

    async def start(self) -> Child:
        """Start the process unless it has been forked, and wait until it is ready."""
        if not self._is_forked:
            command = python_command("pykbroker", *self._arguments(self._bind_address), environ=self._environ)
            self.process = await spawn(command.arguments, command.environ)
        self._is_forked = False
        process = self.process
        assert process is not None
        address = await process.ready()
        if not address:
            stderr = bytes(await process.stderr.receive_some()).decode(errors="replace").strip()
            reason = stderr.rpartition("\n")[2].removeprefix("pykbroker: ")
            raise StartError(
                f"{self.name} cannot start: {reason or 'it ended without a message'}", await process.wait()
            )
        host, colon, _ = self._bind_address.rpartition(":")
        port = address.rpartition(":")[2]
        self._bind_address = f"{host}{colon}{port}"
        self.listen = address.replace(LOCALHOST, IPV4_LOOPBACK) if self._has_default_host else address
        return process

    async def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Terminate the process, and kill it after the timeout."""
        process = self.process
        if process is None or process.returncode is not None:
            return
        with trio.move_on_after(timeout_s) as scope:
            process.terminate()
            await process.wait()
        if scope.cancelled_caught:
            process.kill()
            await process.wait()


class LineReader:
    """Splits the data that `read` returns into lines."""

    def __init__(self, read: Callable[[], Awaitable[bytes | bytearray]]) -> None:
        self._read = read
        self._buffer = b""

    async def next(self) -> str | None:
        """Return the next line, or None at the end."""
        while b"\n" not in self._buffer and len(self._buffer) < MAX_LINE_BYTES:
            data = await self._read()
            if not data:
                return None
            self._buffer += data
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line.decode(errors="replace")
