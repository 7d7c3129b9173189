"""The score file, which holds each mutant's first and last result, and its Markdown table."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tests.programs.conformance.mutants.scoring import Result
from tests.programs.conformance.mutants.selection import case_name
from tests.programs.mutants import Bug

HERE = Path(__file__).parent
FILE = HERE / "score.json"


def read(path: Path) -> dict[str, dict[str, Any]]:
    """Return {mutant: {"first": result, "last": result}}, which is empty if the file does not exist."""
    return json.loads(path.read_text())["bugs"] if path.exists() else {}


def add_result(scores: dict[str, dict[str, Any]], bug: Bug, result: Result, run: dict[str, str]) -> None:
    """Add a result. `run` holds the date and commit of the run."""
    entry = asdict(result) | run
    scores.setdefault(bug.name, {"first": entry})["last"] = entry


def write(path: Path, scores: dict[str, dict[str, Any]], bugs: Sequence[Bug]) -> None:
    """Write the scores in the order of `bugs`, and drop those of other mutants."""
    kept = {bug.name: scores[bug.name] for bug in bugs if bug.name in scores}
    path.write_text(json.dumps({"bugs": kept}, indent=1) + "\n")


def detection_rate(scores: dict[str, dict[str, Any]], bugs: Sequence[Bug], which: str) -> str:
    """Format the detection rate of the "first" or "last" results, such as `38 of 40 (95 %)`."""
    results = [scores[bug.name][which] for bug in bugs if bug.name in scores]
    found = sum(result["found_by"] is not None for result in results)
    return f"{found} of {len(results)} ({100 * found / len(results):.0f} %)" if results else "none scored"


def totals(scores: dict[str, dict[str, Any]], bugs: Sequence[Bug]) -> str:
    return f"First run: {detection_rate(scores, bugs, 'first')}. Last run: {detection_rate(scores, bugs, 'last')}."


def table(scores: dict[str, dict[str, Any]], bugs: Sequence[Bug]) -> str:
    """Return the totals and a row for each mutant, in Markdown."""
    lines = [
        totals(scores, bugs),
        "",
        "| mutant | symptom | similar real bug | blind | first run | detected by (last run) |",
        "|---|---|---|---|---|---|",
    ]
    for bug in bugs:
        if bug.name not in scores:
            continue
        first, last = (cell(scores[bug.name][which]) for which in ("first", "last"))
        blind = "yes" if bug.blind else ""
        once = "found" if scores[bug.name]["first"]["found_by"] else first
        lines.append(
            f"| {bug.name} | {bug.symptom} | {bug.similar_issue or ''} | {blind} | {once} | {last} |"
        )
    return "\n".join(lines)


def cell(result: dict[str, Any]) -> str:
    if result["found_by"] is None:
        return "**not found**" if result["complete"] else "**not found in time**"
    where = case_name(result["found_by"]).removeprefix("compat-tests/")
    return f"{where}{' (plain)' if result['plain'] else ''}"
