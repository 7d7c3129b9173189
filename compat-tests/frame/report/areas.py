"""The results of each area: how many checks passed, failed and did not run, and why they did not."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from pykbroker_conformance.frame.report.findings import by_area
from pykbroker_conformance.frame.report.results import FAIL, OTHER_LINE, PASS, SKIP_REASONS, Result, Results

FAILING = "failing"
INCOMPLETE = "incomplete"
PASSING = "passing"


@dataclass(frozen=True)
class Area:
    """An area as `--only` names it. `ran` includes the known failures, and `skipped` counts the checks by reason."""

    name: str
    passed: int
    failed: int
    ran: int
    skipped: Counter[str]
    state: str

    @property
    def main_reason(self) -> str:
        """The most common reason why a check did not run, with its count, or ""."""
        return "".join(f"{reason} ({count:,})" for reason, count in self.skipped.most_common(1))


def areas(results: Results) -> list[Area]:
    return [_area(name, checks) for name, checks in by_area(results).items()]


def _area(name: str, checks: list[Result]) -> Area:
    verdicts = Counter(check.verdict for check in checks)
    skipped = Counter(check.reason for check in checks if check.verdict in SKIP_REASONS)
    ran = len(checks) - skipped.total()
    # No broker can run the checks of both release lines.
    is_complete = ran > 0 and skipped.total() == verdicts[OTHER_LINE]
    state = PASSING if is_complete else INCOMPLETE
    return Area(name, verdicts[PASS], verdicts[FAIL], ran, skipped, FAILING if verdicts[FAIL] else state)
