"""The violations that only the brokers' log shows."""

from __future__ import annotations

import logging
import traceback

from pykbroker.server.cluster import crash_detection
from pykbroker.server.partitions import damaged_replicas, slow_pass
from tests.programs.simulation.run_context import InvariantViolation
from tests.support.world.cluster import Cluster


class LogCheck(logging.Handler):
    """Finds the bugs that a broker only logs, false damage markers, and running brokers that crash detection declares dead.

    Args:
        allows_false_verdicts: The plan has a firewall that resets and refuses connections.
        allows_markers: The plan damages flushed records, so a replica may be marked as damaged.
    """

    def __init__(self, cluster: Cluster, allows_false_verdicts: bool, *, allows_markers: bool) -> None:
        super().__init__(logging.WARNING)
        self._cluster = cluster
        self._allows_false_verdicts = allows_false_verdicts
        self._allows_markers = allows_markers
        self._violations: list[str] = []

    def __enter__(self) -> None:
        logging.getLogger().addHandler(self)

    def __exit__(self, *error: object) -> None:
        logging.getLogger().removeHandler(self)
        if self._violations:
            raise InvariantViolation(self._violations[0])

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info:
            cause = "".join(traceback.format_exception(*record.exc_info)[-3:])
            self._violations.append(f"a broker logged a bug: {record.getMessage()}\n{cause}")
        elif record.name == slow_pass.__name__:
            self._violations.append(record.getMessage())
        elif record.name == damaged_replicas.__name__ and not self._allows_markers:
            self._violations.append(f"a marker without damage: {record.getMessage()}")
        elif (
            record.name == crash_detection.__name__
            and not self._allows_false_verdicts
            and any(record.args[0] == each.store.session_id for each in self._cluster.brokers.values())
        ):
            self._violations.append(f"the broker is running: {record.getMessage()}")
