"""The generator of docs/generated/conformance.md, which compares brokers.

The manual has the summary, which also stores each broker's totals. So one broker can be retested while the others keep
their figures. The detailed page is a build output, and needs the brokers' JSON reports.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any

from pykbroker_conformance.frame.report.findings import RAN, versions
from pykbroker_conformance.frame.report.results import (
    BLOCKED,
    FAIL,
    KNOWN,
    NOT_OBSERVABLE,
    NOT_RUN,
    PASS,
    VERDICTS,
    Result,
    label,
)

MAX_REASONS = 8
COLUMNS = [each for each in VERDICTS if each != BLOCKED]  # A blocked check counts as failed.
BROKERS = "## Brokers"
FEATURES = "## Features"
FAILURES_SUFFIX = ": failures"
NOT_TESTED = " was not tested "

HEAD = """\
# Conformance results

These are the results of the [conformance suite](../../compat-tests/README.md) for several Kafka-compatible brokers.
`python -m tests.programs.conformance.results` generates this page, and the suite's manual explains the outcomes.

- A check is "unsupported", and does not count as a failure, if the broker does not advertise what it needs.
- Apache Kafka and pykbroker run with the settings that make every case observable. The other brokers run with their
  defaults and with `--check-timeout`, and are restarted when they crash or hang.
- A check is "not run" if another version of its case failed slowly, or if the run reached its time limit.
- "Suite" is the version of pykbroker whose cases ran. The counts of different versions are not comparable.
- The manual lists the [confirmed data findings](../../compat-tests/README.md#confirmed-data-findings-in-other-brokers).
- For repeated runs the table shows the last. "Identical" means that every check had the same outcome in all of them.
"""

DETAILS_HEAD = "# Conformance results in detail"

DETAILS = """\
## Details

In a checkout, the first command tests a broker, and writes its results by feature and its failed cases to
`build/conformance/results.md`. The second prints them for all brokers that you have tested, and lists each mutant.

    python -m tests.programs.conformance.results kfake
    python -m tests.programs.conformance.results --details
"""

MUTATION_TESTING = """\
## Mutation testing of the suite

Each mutant (tests/programs/conformance/mutants) is a copy of pykbroker with one deliberate bug, which the suite must detect.
A case counts for at most two mutants. Blind mutants were written without looking at the cases.
"""

UNDOCUMENTED = """\
## Undocumented Kafka behavior

Every case was verified against Apache Kafka. [kafka-facts.md](../kafka-facts.md) lists the behavior that Kafka's
documentation does not describe.
"""


@dataclass(frozen=True)
class Run:
    """A broker's last run.

    Attributes:
        collected: The number of planned checks.
        unavailable: Why the broker could not be tested.
        runs: The number of consecutive runs.
        unsteady: The checks whose outcome varied between them.
        suite_version: The version of pykbroker whose cases ran.
    """

    name: str
    version: str
    date: str
    line: str | None
    collected: int
    checks: tuple[Result, ...]
    unavailable: str | None = None
    runs: int = 1
    unsteady: tuple[str, ...] = ()
    suite_version: str = "unknown"

    @classmethod
    def read(cls, name: str, report: dict[str, Any]) -> Run:
        broker = report["broker"]
        checks = tuple(map(_read_check, report.get("checks", ())))
        return cls(
            name,
            broker.get("version", ""),
            report["date"],
            broker.get("line"),
            report.get("collected", len(checks)),
            checks,
            report.get("unavailable"),
            report.get("runs", 1),
            tuple(report.get("unsteady", ())),
            report.get("suite_version", "unknown"),
        )

    def counts(self) -> Counter[str]:
        """Count the verdicts. Checks that the run never reached count as not run."""
        counts = Counter(check.verdict for check in self.checks)
        counts[NOT_RUN] += max(0, self.collected - len(self.checks))
        return counts


@dataclass(frozen=True)
class Entry:
    """A broker's parts of the page, in Markdown.

    Attributes:
        totals: Its row in the first table, or "" if it was not tested.
        absent: Why it was not tested.
        features: Its cells, by (kind, feature).
        failures: The text of its own section.
    """

    name: str
    totals: str = ""
    absent: str = ""
    features: Mapping[tuple[str, str], str] = field(default_factory=dict)
    failures: str = ""

    @classmethod
    def of(cls, run: Run) -> Entry:
        if run.unavailable is not None:
            return cls(run.name, absent=_absent(run, run.unavailable))
        return cls(run.name, _totals(run), "", _features(run), "\n".join(_failures(run)))


def summary(entries: Sequence[Entry], mutation_totals: str) -> str:
    """Render the page of the manual."""
    return _page([HEAD, *_brokers_section(entries), MUTATION_TESTING, mutation_totals, DETAILS, UNDOCUMENTED])


def comparison(entries: Sequence[Entry], mutation_score: str | None) -> str:
    """Render the detailed page. `mutation_score` is in Markdown."""
    tested = [entry for entry in entries if entry.totals]
    parts = [DETAILS_HEAD, *_brokers_section(entries)]
    parts += [FEATURES, "Each cell shows how many checks passed, of those that ran. It is empty if none ran."]
    parts.append(_table(_feature_rows(tested)))
    parts += [f"## {entry.name}{FAILURES_SUFFIX}\n\n{entry.failures}" for entry in tested]
    if mutation_score is not None:
        parts += [MUTATION_TESTING, mutation_score]
    return _page(parts)


def _brokers_section(entries: Sequence[Entry]) -> Iterator[str]:
    facts = ["broker", "version", "suite", "date", "Kafka line"]
    columns = _row([*facts, *map(label, COLUMNS), "pass rate", "runs"])
    yield BROKERS
    yield _table([columns, *(entry.totals for entry in entries if entry.totals)])
    if absent := [entry.absent for entry in entries if entry.absent]:
        yield "\n".join(absent)


def _page(parts: Sequence[str]) -> str:
    return "\n\n".join(part.strip("\n") for part in parts) + "\n"


def entries_on(page: str) -> list[Entry]:
    """Parse the totals on a page that `summary` rendered."""
    brokers = dict(_sections(page))[BROKERS]
    tested = [Entry(_cells(row)[0], totals=row) for row in _rows(brokers)[1:]]
    lines = [line for line in brokers.splitlines() if line.startswith("- ")]
    return tested + [Entry(line.removeprefix("- ").partition(NOT_TESTED)[0], absent=line) for line in lines]


def _sections(page: str) -> Iterator[tuple[str, str]]:
    for part in page.split("\n## ")[1:]:
        heading, _, text = part.partition("\n")
        yield f"## {heading}", text.strip("\n")


def _rows(section: str) -> list[str]:
    """Return the section's table rows, without the separator."""
    return [line for line in section.splitlines() if line.startswith("| ")]


def _cells(row: str) -> list[str]:
    return [cell.strip() for cell in row.removeprefix("|").removesuffix("|").split("|")]


def pass_rate(counts: Counter[str]) -> str:
    """Format the pass rate, rounded down so that 100 % means all."""
    tested = sum(counts[verdict] for verdict in RAN)
    if not tested:
        return "-"
    tenths = 1000 * counts[PASS] // tested
    return f"{tenths // 10}.{tenths % 10} %" if tenths < 1000 else "100 %"


def _row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def _table(rows: Sequence[str]) -> str:
    return "\n".join([rows[0], "|---" * len(_cells(rows[0])) + "|", *rows[1:]])


def _totals(run: Run) -> str:
    counts = run.counts()
    numbers = [counts[verdict] for verdict in COLUMNS]
    day = run.date.partition(" ")[0]
    facts = [run.name, run.version, run.suite_version, day, run.line or "none"]
    return _row([*facts, *numbers, pass_rate(counts), _runs(run)])


def _runs(run: Run) -> str:
    if run.runs == 1:
        return "1"
    return f"{run.runs}, {f'{len(run.unsteady)} checks differ' if run.unsteady else 'identical'}"


def _absent(run: Run, why: str) -> str:
    return f"- {run.name}{NOT_TESTED}({run.date}): {' '.join(why.split())[-300:]}"


def _features(run: Run) -> dict[tuple[str, str], str]:
    found: dict[tuple[str, str], Counter[str]] = {}
    for check in run.checks:
        found.setdefault((check.kind, check.feature), Counter())[check.verdict] += 1
    return {key: _cell(counts) for key, counts in found.items()}


def _read_check(check: dict[str, Any]) -> Result:
    fields = {key: value for key, value in check.items() if key in Result.__dataclass_fields__}
    verdict = FAIL if check["verdict"] == BLOCKED else check["verdict"]
    return Result(**fields | {"verdict": verdict})


def _feature_rows(entries: Sequence[Entry]) -> list[str]:
    keys = sorted({key for entry in entries for key in entry.features})
    rows = [[*key, *(entry.features.get(key, "") for entry in entries)] for key in keys]
    return [_row(["kind", "feature", *(entry.name for entry in entries)]), *map(_row, rows)]


def _cell(counts: Counter[str]) -> str:
    tested = sum(counts[verdict] for verdict in RAN)
    if not tested:
        return ""
    return str(tested) if counts[PASS] == tested else f"**{counts[PASS]}** of {tested}"


def _failures(run: Run) -> Iterator[str]:
    failed = [check for check in run.checks if check.verdict in (FAIL, KNOWN)]
    cases = list(_cases(failed))
    if not cases:
        yield "None."
    else:
        yield f"<details><summary>{len(failed)} checks in {len(cases)} cases</summary>\n"
        for file, found in groupby(cases, key=lambda case: case[0]):
            yield f"- {file}"
            yield from (f"  - {name}{versions}{note}" for _, name, versions, note in found)
        yield "\n</details>"
    reasons = Counter(check.reason for check in run.checks if check.verdict == NOT_OBSERVABLE)
    if reasons:
        yield "\nNot observable: " + "; ".join(
            f"{reason} ({count})" for reason, count in reasons.most_common(MAX_REASONS)
        )


def _cases(checks: Sequence[Result]) -> Iterator[tuple[str, str, str, str]]:
    """Yield (file, case, versions, note) for each failed case, in file order."""

    def key(check: Result) -> tuple[str, str]:
        file, _, name = check.id.partition("::")
        return file.rpartition("cases/")[2], name.partition("[")[0]

    for (file, name), found in groupby(sorted(checks, key=key), key=key):
        failed = list(found)
        known = {check.reason.partition(" (if this passes")[0] for check in failed if check.verdict == KNOWN}
        note = f" (known: {'; '.join(sorted(known))})" if known else ""
        spans = versions(failed)
        yield file, name, f" {spans}" if spans else "", note
