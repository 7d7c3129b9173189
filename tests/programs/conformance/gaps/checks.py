"""The recorded checks, and the choice of those that can detect a mutant."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from tests.programs.conformance.gaps.probes import STATEMENT, Probe

SLOW_S = 3.0


class RecordedCheck(NamedTuple):
    id: str
    nodes: int
    seconds: float
    hits: frozenset[int]


def load_checks(directory: Path) -> list[RecordedCheck]:
    """Return the checks that passed. A later recording of a check replaces an earlier one."""
    checks = {}
    for file in sorted(directory.glob("*.jsonl"), key=lambda path: path.stat().st_mtime):
        for entry in map(json.loads, file.read_text().splitlines()):
            if entry["passed"]:
                check = RecordedCheck(entry["id"], entry["nodes"], entry["seconds"], frozenset(entry["hits"]))
                checks[check.id, check.nodes] = check
    return list(checks.values())


def unreached_branches(probes: Sequence[Probe], checks: Sequence[RecordedCheck]) -> list[Probe]:
    hits = frozenset().union(*(check.hits for check in checks))
    return [probe for number, probe in enumerate(probes) if probe.kind != STATEMENT and number not in hits]


def covering_checks(
    probes: Sequence[Probe], checks: Sequence[RecordedCheck], file: str, line: int
) -> list[RecordedCheck]:
    """Return the checks that run a line, the most promising first.

    A line outside all functions counts as run by each check that runs code of its file, or else of its directory.
    """
    nearby = {number for number, probe in enumerate(probes) if probe.file == file}
    enclosing = [
        number
        for number in nearby
        if probes[number].kind == STATEMENT and probes[number].line <= line <= probes[number].last_line
    ]
    if not nearby:
        directory = str(PurePosixPath(file).parent)
        nearby = {number for number, probe in enumerate(probes) if probe.file.startswith(directory)}
    required = {max(enclosing, key=lambda number: probes[number].line)} if enclosing else nearby
    covering = [check for check in checks if check.hits & required]
    covering.sort(
        key=lambda check: (check.nodes, check.seconds > SLOW_S, -len(check.hits & nearby), check.id)
    )

    # The cases take turns, and checks that repeat their case's path through the file come last.
    by_case: Counter[str] = Counter()
    seen_paths = set()
    ranks = {}
    for check in covering:
        case = check.id.partition("[")[0]
        path = case, check.hits & nearby
        ranks[check] = path in seen_paths, by_case[case]
        seen_paths.add(path)
        by_case[case] += 1
    return sorted(covering, key=lambda check: ranks[check])
