"""Expected failures, from `--known-failures` or, for a pykbroker that the suite starts, known_failures.txt.

Each line names a check and gives the reason. A name without brackets covers all versions of the case:

    cases/behaviour/groups/test_offset_commit.py::test_any_offset[v9]  # returns ILLEGAL_GENERATION

A listed check that passes fails the run. A reason that starts with "not run:" keeps the check from running, which is
useful if it can only time out. With "flaky:", the check may pass or fail.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pykbroker_conformance.frame.report.results import (
    BLOCKED,
    FAIL,
    KNOWN,
    NOT_RUN,
    NOW_PASSES,
    Result,
    Results,
)
from pykbroker_conformance.frame.time_limits import SLOW_SIBLING
from wire.text_encoding import decode_text

NOT_RUN_PREFIX = "not run:"
FLAKY_PREFIX = "flaky:"
REMINDER = " (if this passes, remove it from the known failures)"
SLOW_S = 3.0  # A written file keeps a check that took longer from running.
MAX_REASON_CHARS = 200
HEADING = "# Known failures: a check, then `#` and the reason. A reason that starts with `not run:` skips the check.\n"


def read(path: Path) -> dict[str, str]:
    """Return the reasons by current ID, relative to compat-tests. Raise ValueError for a line without a reason."""
    known: dict[str, str] = {}
    for line in decode_text(path.read_bytes()).splitlines():
        name, reason = split_line(line)
        if not name.strip():
            continue
        if not reason.strip():
            raise ValueError(f"{path.name}: {name.strip()} has no reason")
        known[name.strip().removeprefix("compat-tests/")] = reason.strip()
    return known


def split_line(line: str) -> tuple[str, str]:
    """Return the name and the reason. A `#` inside the brackets of a check's parameters belongs to the name."""
    found = re.fullmatch(r"([^#\[]*\[.*?\])\s*#(.*)", line)
    if found:
        return found[1], found[2]
    name, _, reason = line.partition("#")
    return name, reason


def write(results: Results, path: Path) -> None:
    """Write a file with which the same run passes, and does not wait for the checks that timed out."""
    lines = [
        f"{check.id.removeprefix('compat-tests/')}  # {' '.join(reason.split())[:MAX_REASON_CHARS]}\n"
        for check in sorted(results.checks.values(), key=lambda each: each.id)
        if (reason := _reason_to_list(check))
    ]
    path.write_text(HEADING + "".join(lines), encoding="utf-8")


def _reason_to_list(check: Result) -> str | None:
    if check.verdict == KNOWN:
        return check.reason.removeprefix("[NOTRUN] ").removesuffix(REMINDER)
    if check.verdict == BLOCKED or (check.verdict == NOT_RUN and check.reason == SLOW_SIBLING):
        return f"{NOT_RUN_PREFIX} {check.reason}"
    if check.verdict != FAIL or check.title == NOW_PASSES:
        return None
    would_delay_the_run = check.duration_s > SLOW_S or check.step
    return f"{NOT_RUN_PREFIX} {check.title}" if would_delay_the_run else check.title


def mark(items: list[pytest.Item], known: dict[str, str]) -> None:
    for item in items:
        name = item.nodeid.removeprefix("compat-tests/")
        reason = known.get(name) or known.get(name.partition("[")[0])
        if reason is not None:
            text = reason + REMINDER
            should_run = not reason.startswith(NOT_RUN_PREFIX)
            item.add_marker(
                pytest.mark.xfail(reason=text, strict=not reason.startswith(FLAKY_PREFIX), run=should_run)
            )
