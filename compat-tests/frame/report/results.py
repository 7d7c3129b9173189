"""The results of a run as plain data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

# These values are part of the JSON report. People see them through `label`.
PASS = "pass"
FAIL = "fail"
KNOWN = "known failure"
UNSUPPORTED = "not served"
NOT_OBSERVABLE = "not observable"
OTHER_LINE = "other line"
NOT_RUN = "not asked"
CLIENT_CANNOT = "client cannot"
BLOCKED = "blocked"

DATA_LOSS, CLIENT_FAILS, COSMETIC = SEVERITIES = "data loss", "client fails", "cosmetic"

LABELS = {
    UNSUPPORTED: "unsupported",
    OTHER_LINE: "other Kafka version",
    NOT_RUN: "not run",
    CLIENT_CANNOT: "client limitation",
}

SKIP_REASONS = {
    UNSUPPORTED: "for APIs or features that the broker does not advertise",
    NOT_OBSERVABLE: "for lack of a broker setting or a command-line option (most often: {most})",
    OTHER_LINE: "for another Kafka version",
    CLIENT_CANNOT: "for features that a client library lacks",
    NOT_RUN: "because of a time limit or an unreachable broker",
    BLOCKED: "because a setup step failed (most often: {most})",
}
"""The verdicts of skipped checks, with the words that follow their count in the summary."""

VERDICTS = PASS, FAIL, KNOWN, *SKIP_REASONS  # In column order.

NOW_PASSES = "A known failure passes: remove it from the file, or start its reason with `flaky:`"
HISTORY_HEADING = ", after this history:"
NO_TOPIC = "cannot create the topic for the check"
CANNOT_RESTART = "the suite can restart only a broker that it starts (--start)"
UNREACHABLE = "the broker became unreachable"


def label(verdict: str) -> str:
    return LABELS.get(verdict, verdict)


@dataclass
class Result:
    """The result of one check or client scenario. The field names are keys of the JSON report."""

    id: str
    kind: str
    verdict: str
    feature: str = ""
    api: str | None = None
    key: int | None = None
    version: int | None = None
    expected: str = ""  # The case's docstring.
    why: str = ""
    line: str | None = None
    reason: str = ""  # The failure message, or why the check was skipped.
    statement: str = ""  # The source statement that failed.
    ended: str = ""  # How the broker exited, if it did during the check.
    title: str = ""  # What was wrong.
    severity: str = ""  # One of SEVERITIES, for a failure.
    step: str = ""  # The setup step that failed, if that was not what the check tests.
    duration_s: float = 0.0
    exchanges: list[dict[str, Any]] = field(default_factory=list)
    difference: str | None = None  # The row of docs/reference/all-differences.md that the case also accepts.
    culprit: str = ""  # The API whose response was wrong. It can differ from `api`, which the case tests.
    undeclared: str = ""  # The API of a request for which the case should have declared ClusterChanges().

    def as_dict(self) -> dict[str, Any]:
        return vars(self).copy()


class Results:
    """All results of a run, by check ID. Of a check's setup, call and teardown, the worst result counts."""

    def __init__(self) -> None:
        self.checks: dict[str, Result] = {}
        self.broker: dict[str, Any] = {}  # BrokerInfo.description
        self.date = ""  # The start of the run, in UTC.
        self.duration_s = 0.0
        self.collected = 0  # The number of planned checks.
        self.ended_by = ""  # The check after which the broker stayed unreachable, if any.
        self.suspects: list[str] = []  # The checks that were running then, including that one.
        self.warnings: list[str] = []  # About the run's options. They do not fail it.

    def add(self, result: Result) -> None:
        known = self.checks.get(result.id)
        if known is None:
            self.checks[result.id] = result
            return
        duration_s = known.duration_s + result.duration_s
        undeclared = known.undeclared or result.undeclared
        if known.verdict == PASS or result.verdict == FAIL:
            known = self.checks[result.id] = result
        known.duration_s = duration_s
        known.undeclared = undeclared

    def counts(self, of: list[Result] | None = None) -> dict[str, int]:
        """Count the verdicts of the given results, by default of all."""
        counted = Counter(result.verdict for result in (self.checks.values() if of is None else of))
        return {verdict: counted[verdict] for verdict in VERDICTS}

    def by_api(self) -> Iterator[tuple[str, list[Result]]]:
        """Yield (API name, results) in API key order, and then the results without an API, by kind."""
        groups: dict[tuple[int, str], list[Result]] = {}
        for result in self.checks.values():
            key = (999, f"({result.kind})") if result.api is None else (result.key or 0, result.api)
            groups.setdefault(key, []).append(result)
        for (_, name), results in sorted(groups.items()):
            yield name, results

    @property
    def has_run_a_check(self) -> bool:
        return any(result.verdict not in SKIP_REASONS for result in self.checks.values())

    def failures(self) -> list[Result]:
        return [result for result in self.checks.values() if result.verdict in (FAIL, KNOWN)]

    def summary_line(self) -> str:
        counts = self.counts()
        shown = [
            f"{count} {label(verdict)}"
            for verdict, count in counts.items()
            if count or verdict in (PASS, FAIL)
        ]
        return f"{len(self.checks)} checks: {', '.join(shown)}"

    def table_lines(self) -> Iterator[str]:
        for name, results in self.by_api():
            shown = [f"{count} {label(verdict)}" for verdict, count in self.counts(results).items() if count]
            yield f"{name:28} {', '.join(shown)}"
