"""Tests wait in real time with tests/support/waiting.py, and have no deadlines of their own."""

from __future__ import annotations

import ast

import pytest

from tests.support import waiting
from tests.support.paths import ROOT

EXEMPT = {
    "apache/test_broker_with_zookeeper.py": "ENSEMBLE_MINUTES sets how long the test runs",
    "processes/docker/api_sequences.py": "a container that never settles is a result to record",
    "programs/": "they run without pytest, and have their own time limits",
    "support/processes/procedures.py": "each attempt starts processes, so the pauses are much longer",
}


def deadline_lines(source: str) -> list[int]:
    """Return the lines on which a loop compares `time.monotonic()` with something."""
    if "time.monotonic()" not in source:
        return []
    loops = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.While | ast.For)]
    comparisons = {node for loop in loops for node in ast.walk(loop) if isinstance(node, ast.Compare)}
    return sorted(node.lineno for node in comparisons if "time.monotonic()" in ast.unparse(node))


def test_no_loop_has_its_own_deadline() -> None:
    found = []
    for file in (ROOT / "tests").rglob("*.py"):
        name = file.relative_to(ROOT / "tests").as_posix()
        if not name.startswith(tuple(EXEMPT)) and "node_modules" not in file.parts:
            found += [f"{name}:{line}" for line in deadline_lines(file.read_text(encoding="utf-8"))]
    assert found == [], "use `eventually` from tests/support/waiting.py"


def test_deadline_in_a_loop_is_found() -> None:
    assert deadline_lines("while not done():\n    assert time.monotonic() < deadline") == [2]


def test_eventually_returns_the_first_true_result() -> None:
    results = iter([None, [], "first", "second"])
    assert waiting.eventually(lambda: next(results)) == "first"


@pytest.mark.parametrize("what", ["a leader", lambda: "a leader"])
def test_eventually_names_its_wait_at_the_deadline(what, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "DEADLINE_S", 0)
    with pytest.raises(AssertionError, match="waiting for a leader"):
        waiting.eventually(lambda: False, what=what)
