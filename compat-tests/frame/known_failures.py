"""Expected failures, from `--known-failures` or, for a pykbroker that the suite starts, known_failures.txt.

Each line names a check and gives the reason. A name without brackets covers all versions of the case:

    cases/behaviour/groups/test_offset_commit.py::test_any_offset[v9]  # returns ILLEGAL_GENERATION

A listed check that passes fails the run. A reason that starts with "not run:" keeps the check from running, which is
useful if it can only time out.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from wire.text_encoding import decode_text

NOT_RUN_PREFIXES = ("not run:", "not asked")  # The second is the former spelling.


def read(path: Path) -> dict[str, str]:
    """Return the reasons by test name, relative to compat-tests. Raise ValueError for a line without a reason."""
    known: dict[str, str] = {}
    for line in decode_text(path.read_bytes()).splitlines():
        name, _, reason = line.partition("#")
        if not name.strip():
            continue
        if not reason.strip():
            raise ValueError(f"{path.name}: {name.strip()} has no reason")
        known[name.strip()] = reason.strip()
    return known


def mark(items: list[pytest.Item], known: dict[str, str]) -> None:
    for item in items:
        name = item.nodeid.removeprefix("compat-tests/")
        reason = known.get(name) or known.get(name.partition("[")[0])
        if reason is not None:
            text = f"{reason} (if this passes, remove it from the known failures)"
            should_run = not reason.startswith(NOT_RUN_PREFIXES)
            item.add_marker(pytest.mark.xfail(reason=text, strict=True, run=should_run))
