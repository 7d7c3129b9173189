"""A pool of cluster clients. Each HTTP request has exclusive use of one."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from pykbroker.cli.web_console.lag_history import LagHistory
from pykbroker.client.cluster import Cluster
from pykbroker.client.connection import Habits
from pykbroker.client.failure import Failed
from pykbroker.client.settings import ClientSettings
from pykbroker.errors import ExitCode
from pykbroker.testing.requests import OBSERVER_CLIENT_ID

T = TypeVar("T")

MAX_IDLE_CLIENTS = 8
HABITS = Habits(OBSERVER_CLIENT_ID, largest_answer=32 * 1024 * 1024)


class Clusters:
    """Lends clients for one cluster, and holds its lag history. Leaving the `with` block closes the idle clients."""

    def __init__(
        self,
        bootstrap_server: str,
        command_config: str | ClientSettings | None = None,
        lags: LagHistory | None = None,
    ) -> None:
        self.bootstrap_server = bootstrap_server
        self.lags = lags or LagHistory()
        self._command_config = command_config
        self._idle: list[Cluster] = []

    def look(self, operation: Callable[[Cluster], T]) -> T:
        """Run a read-only operation. If the broker has closed an idle client's connection, retry with a new client."""
        try:
            idle = self._idle.pop()
        except IndexError:
            return self.change(operation)
        try:
            return self._run(idle, operation)
        except Failed as error:
            if error.exit_code != ExitCode.UNAVAILABLE:
                raise
            return self.change(operation)

    def change(self, operation: Callable[[Cluster], T]) -> T:
        """Run an operation with a new client, and never retry it."""
        return self._run(Cluster.reach(self.bootstrap_server, self._command_config, HABITS), operation)

    def _run(self, cluster: Cluster, operation: Callable[[Cluster], T]) -> T:
        is_reusable = False
        try:
            result = operation(cluster)
            is_reusable = len(self._idle) < MAX_IDLE_CLIENTS
            return result
        finally:
            if is_reusable:
                self._idle.append(cluster)
            else:
                cluster.close()

    def __enter__(self) -> Clusters:
        return self

    def __exit__(self, *_: object) -> None:
        while self._idle:
            self._idle.pop().close()
