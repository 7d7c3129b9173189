"""The result of a replay: the responses whose errors differ from the recorded ones."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Any

from pykbroker.base.text.words import pluralize
from pykbroker.tools.traffic.summary import api_name
from wire.contents import errors_in
from wire.errors import ErrorCode

MAX_DIFFERENCES = 1000
TRANSIENT_ERRORS = {
    ErrorCode.LEADER_NOT_AVAILABLE.name,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS.name,
    ErrorCode.COORDINATOR_NOT_AVAILABLE.name,
    ErrorCode.NOT_COORDINATOR.name,
    ErrorCode.REBALANCE_IN_PROGRESS.name,
    ErrorCode.CONCURRENT_TRANSACTIONS.name,
}
"""Errors that clients retry. A replayed request that succeeds without them does not count as a difference."""


class ReplayOutcome:
    """Counts the requests that were sent or skipped, and the responses with the same or different errors."""

    def __init__(self) -> None:
        self.requests = self.skipped = self.same = self.different = 0
        self._rows: dict[tuple[int, str, str], dict[str, Any]] = {}

    def compare(self, key: int, ms: float, recorded: Any, actual: Any) -> None:
        """Compare the errors of two responses. If there is no actual response, `actual` is the reason."""
        recorded_errors = format_errors(recorded)
        actual_errors = actual if isinstance(actual, str) else format_errors(actual)
        if actual_errors in (recorded_errors, format_errors(recorded, TRANSIENT_ERRORS)):
            self.same += 1
            return
        self.different += 1
        row = self._rows.get((key, recorded_errors, actual_errors))
        if row is None and len(self._rows) < MAX_DIFFERENCES:
            row = {
                "api": api_name(key),
                "recorded": recorded_errors,
                "now": actual_errors,
                "answers": 0,
                "first_ms": round(ms),
            }
            self._rows[key, recorded_errors, actual_errors] = row
        if row is not None:
            row["answers"] += 1

    def summary(self) -> str:
        parts = [f"{pluralize(self.requests, 'request')} sent"]
        parts.append(f"{pluralize(self.different, 'response')} with different errors than recorded")
        if self.skipped:
            parts.append(f"{pluralize(self.skipped, 'request')} skipped (omitted from the recording)")
        return "; ".join(parts)

    def rows(self) -> list[Mapping[str, Any]]:
        """Return the table of differences, in the order of the recording."""
        return [*self._rows.values()]


def format_errors(response: Any, ignored: Set[str] = frozenset()) -> str:
    """Return the names of a response's errors, sorted and comma-separated."""
    return ", ".join(sorted({*errors_in(response)} - ignored)) or "no error"
