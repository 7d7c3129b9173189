"""The HTML report. It is self-contained, has no scripts, and escapes all text from the broker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from pykbroker_conformance.frame.report.areas import areas
from pykbroker_conformance.frame.report.findings import Problem, problems
from pykbroker_conformance.frame.report.rerun import broker_arguments
from pykbroker_conformance.frame.report.results import (
    DATA_LOSS,
    FAIL,
    KNOWN,
    NOT_OBSERVABLE,
    PASS,
    SEVERITIES,
    SKIP_REASONS,
    VERDICTS,
    Result,
    Results,
    label,
)
from pykbroker_conformance.frame.report.verdict import verdict
from pykbroker_conformance.frame.report.wire_text import (
    WireText,
    find_full_exchange,
    request_text,
    response_text,
)

MAX_PROBLEMS = 60  # Further problems are listed without their requests.
MAX_EXCHANGES = 5
MAX_INDEX_ITEMS = 200

# A cell takes the color of the first of these verdicts that it contains.
COLOUR_ORDER = FAIL, KNOWN, PASS, NOT_OBSERVABLE, *SKIP_REASONS
CLASSES = {verdict: verdict.replace(" ", "-") for verdict in VERDICTS}


@dataclass(frozen=True)
class Cell:
    """A table cell: CSS class, text and tooltip."""

    style: str
    text: str
    title: str


@dataclass(frozen=True)
class Row:
    """An API or feature, with a cell per version and a total."""

    name: str
    cells: tuple[Cell, ...]
    total: Cell
    features: tuple[Row, ...] = ()
    key: int | None = None


@dataclass(frozen=True)
class FailedExchange:
    """The exchange that shows a failure. If `response` is missing or too large, `summary` may describe it."""

    request: WireText
    response: WireText | None
    summary: str
    note: str


def exchange_of(check: Result) -> FailedExchange | None:
    """Return None if nothing was sent or the request is too large for a report."""
    found = find_full_exchange(check.exchanges)
    if found is None:
        return None
    return FailedExchange(request_text(found), response_text(found), found["response"], found["note"])


def page(results: Results) -> str:
    environment = Environment(
        loader=FileSystemLoader(Path(__file__).parent),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    checks = list(results.checks.values())
    last = max((check.version or 0 for check in checks), default=0)
    apis = [(name, found) for name, found in results.by_api() if found[0].api is not None]
    detailed, further = _split(problems(results))
    found = detailed + further
    address = results.broker.get("bootstrap") or "HOST:PORT"
    name = results.broker.get("name") or "foreign"
    name = address if name == "foreign" else name
    return environment.get_template("page.html.jinja").render(
        results=results,
        name=name,
        broker=broker_arguments(results.broker),
        verdict=verdict(results, name),
        areas=areas(results),
        index={
            each: [
                (n, p) for n, p in enumerate(found, 1) if p.severity == each and not p.findings[0].is_known
            ]
            for each in SEVERITIES
        },
        problems=detailed,
        further=further,
        exchange_of=exchange_of,
        max_index_items=MAX_INDEX_ITEMS,
        max_exchanges=MAX_EXCHANGES,
        versions=range(last + 1),
        apis=[row(name, found, last) for name, found in apis],
        others=_others([check for check in checks if check.api is None]),
        skipped=[(label(verdict), _reasons(checks, verdict)) for verdict in SKIP_REASONS],
    )


def _split(found: list[Problem]) -> tuple[list[Problem], list[Problem]]:
    """Return the problems that the page shows with their requests, and the others. Data loss has a limit of its own."""
    detailed = found[:MAX_PROBLEMS]
    further: list[Problem] = []
    for problem in found[MAX_PROBLEMS:]:
        has_room = problem.severity == DATA_LOSS and len(detailed) < 2 * MAX_PROBLEMS
        (detailed if has_room else further).append(problem)
    return detailed, further


def row(name: str, checks: list[Result], last_version: int) -> Row:
    features = sorted({check.feature for check in checks})
    parts = {feature: [check for check in checks if check.feature == feature] for feature in features}
    inner = tuple(_row(feature, found, last_version) for feature, found in parts.items())
    outer = _row(name, checks, last_version)
    return Row(name, outer.cells, outer.total, inner, checks[0].key)


def _row(name: str, checks: list[Result], last_version: int) -> Row:
    versions = range(last_version + 1)
    cells = tuple(cell([check for check in checks if check.version == version]) for version in versions)
    return Row(name, cells, cell(checks))


def cell(checks: Iterable[Result]) -> Cell:
    """Summarize checks as the number that ran, or as `2/9` if two of nine failed."""
    counts = Counter(check.verdict for check in checks)
    if not counts:
        return Cell("none", "", "")
    style = next(CLASSES[verdict] for verdict in COLOUR_ORDER if counts[verdict])
    failed = counts[FAIL] + counts[KNOWN]
    ran = failed + counts[PASS]
    text = f"{failed}/{ran}" if failed else str(ran or "")
    return Cell(
        style,
        text,
        ", ".join(f"{counts[verdict]} {label(verdict)}" for verdict in VERDICTS if counts[verdict]),
    )


def _others(checks: list[Result]) -> list[tuple[str, list[Row]]]:
    """Return the checks without an API, as one row per feature for each kind."""
    kinds = sorted({check.kind for check in checks})
    return [
        (kind, list(row(kind, [check for check in checks if check.kind == kind], -1).features))
        for kind in kinds
    ]


def _reasons(checks: list[Result], verdict: str) -> list[tuple[str, int]]:
    return Counter(check.reason for check in checks if check.verdict == verdict).most_common()
