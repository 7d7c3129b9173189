"""The processes of `pykbroker cluster`, each with its options, from its start to its end."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import trio

from pykbroker import cli
from pykbroker.config.zookeeper_variables import is_zookeeper_variable
from pykbroker.errors import ConfigError, StartError
from pykbroker.machine.children import Child, Fork, spawn

LONGEST_STOP_S = 15.0  # of one broker; then it is killed
PATIENCE_MS = 60_000  # of a start; the server of the znodes may be busy but not missing
REPLICAS = 3  # of a topic, if there are so many brokers
LONGEST_LINE = 64 * 1024


class Plan(NamedTuple):
    """What the command line says. sets: settings of all brokers, "name=value" each."""

    brokers: int
    listen: str
    data_dir: str
    sets: Sequence[str] = ()
    log_level: str = "warning"
    kill_one: bool = False
    ready_fd: int | None = None
    metrics: str | None = None
    schema_registry: str | None = None

    def metrics_of(self, number: int) -> str | None:
        """Where that broker tells its metrics: on the next port but so many."""
        if self.metrics is None:
            return None
        host, colon, port = self.metrics.rpartition(":")
        if not (port.isascii() and port.isdigit()):
            raise ConfigError("--metrics", self.metrics, "not a port, nor HOST:PORT; give for example 9308")
        return f"{host}{colon}{int(port) + number if int(port) else 0}"

    def environ(self) -> dict[str, str]:
        """What fits a cluster, unless the environment or --set say otherwise."""
        replicas = min(REPLICAS, self.brokers)
        ours = {
            "KAFKA_DEFAULT_REPLICATION_FACTOR": replicas,
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": replicas,
            "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": replicas,
            "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": min(2, replicas),
            "KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS": 6000,
            "KAFKA_ZOOKEEPER_CONNECTION_TIMEOUT_MS": PATIENCE_MS,
        }
        return {name: str(value) for name, value in ours.items()} | os.environ


class ClusterProcess:
    """One process. name: for people. listen: HOST:PORT, with the real port once it has been ready. arguments: those of
    `pykbroker` for that address. id: of a broker; -1: it is none.
    """

    def __init__(
        self, plan: Plan, name: str, listen: str, arguments: Callable[[str], list[str]], id: int = -1
    ) -> None:
        self.name, self.listen, self.id = name, listen, id
        self.process: Child | None = None
        self._arguments, self._environ = arguments, plan.environ()
        if (
            arguments(listen)[0] == "zookeeper"
        ):  # The variables describe the brokers, or some other ZooKeeper.
            self._environ = {
                name: value for name, value in self._environ.items() if not is_zookeeper_variable(name)
            }
        self._has_begun = False  # it was forked, and has not been heard of

    def begin(self, fork: Fork) -> None:
        """Begins the first start, before a loop runs here."""
        arguments = self._arguments(self.listen)
        self.process = fork(
            f"pykbroker-{'zk' if self.id < 0 else self.id}",
            lambda ready_fd: cli.main([*arguments, f"--ready-fd={ready_fd}"]),
            self._environ,
        )
        self._has_begun = True

    async def start(self) -> Child:
        """Returns when it is ready."""
        if not self._has_begun:
            self.process = await spawn(self._arguments(self.listen), self._environ)
        self._has_begun = False
        process = self.process
        assert process is not None
        address = await process.ready()
        if not address:
            said = bytes(await process.stderr.receive_some()).decode(errors="replace").strip()
            reason = said.rpartition("\n")[2].removeprefix("pykbroker: ")
            raise StartError(f"{self.name} cannot start: {reason}", await process.wait())
        self.listen = address
        return process

    async def end(self, longest_s: float = LONGEST_STOP_S) -> None:
        """It is asked to, and killed when that takes too long."""
        process = self.process
        if process is None or process.returncode is not None:
            return
        with trio.move_on_after(longest_s) as scope:
            process.terminate()
            await process.wait()
        if scope.cancelled_caught:
            process.kill()
            await process.wait()


class Lines:
    """What `read` gives, line by line."""

    def __init__(self, read: Callable[[], Awaitable[bytes | bytearray]]) -> None:
        self._read = read
        self._held = b""

    async def next(self) -> str | None:
        """None at the end."""
        while b"\n" not in self._held and len(self._held) < LONGEST_LINE:
            data = await self._read()
            if not data:
                return None
            self._held += data
        line, _, self._held = self._held.partition(b"\n")
        return line.decode(errors="replace")
