"""Mutant scoring: what counts as detected, and the limit of two mutants per case."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from tests.programs.conformance.mutants import score
from tests.programs.conformance.mutants.bugs import BUGS
from tests.programs.conformance.mutants.scoring import ORDINARY, Result, Scorer
from tests.programs.conformance.mutants.selection import case_name
from tests.programs.conformance.mutants.suite import Outcomes

CASES = ("c.py::test_a", "c.py::test_b", "c.py::test_c")


class Suite:
    """A fake suite of three cases. Those in `failing` fail, and those in `once` fail only once."""

    def __init__(
        self, failing: Iterable[str], once: Iterable[str] = (), takes_too_long: bool = False
    ) -> None:
        self.failing = set(failing)
        self.once = set(once)
        self.takes_too_long = takes_too_long

    def __call__(self, _work_dir: Path, tests: Any, **options: Any) -> Outcomes:
        if tests == ORDINARY:
            return Outcomes(ORDINARY, (), True, "")
        passed: list[str] = []
        for case in CASES if tests == ("suite",) else [case_name(test) for test in tests]:
            if case in options.get("without", ()):
                continue
            if case in self.once or case in self.failing:
                self.once.discard(case)
                return Outcomes(tuple(passed), (f"{case}[v3]",), True, "")
            passed.append(f"{case}[v3]")
        return Outcomes(tuple(passed), (), not self.takes_too_long, "")


def scorer(tmp_path: Path, suite: Suite, without: frozenset[str] = frozenset()) -> Scorer:
    return Scorer(tmp_path, ("suite",), without, 10.0, suite)


def test_first_failing_case_detects_the_mutant(tmp_path: Path) -> None:
    result = scorer(tmp_path, Suite({"c.py::test_b"})).score(BUGS[0])
    assert (result.found_by, result.asked, result.plain) == ("c.py::test_b[v3]", 2, False)


@pytest.mark.slower
def test_case_detects_at_most_two_mutants(tmp_path: Path) -> None:
    scoring = scorer(tmp_path, Suite({"c.py::test_a", "c.py::test_c"}))
    found = [scoring.score(bug).found_by for bug in BUGS[:5]]
    assert found == ["c.py::test_a[v3]"] * 2 + ["c.py::test_c[v3]"] * 2 + [None]


@pytest.mark.slower
def test_flaky_case_does_not_count(tmp_path: Path) -> None:
    result = scorer(tmp_path, Suite({"c.py::test_c"}, once={"c.py::test_a"})).score(BUGS[0])
    assert result.found_by == "c.py::test_c[v3]"


@pytest.mark.slower
def test_baseline_failure_does_not_count(tmp_path: Path) -> None:
    result = scorer(tmp_path, Suite({"c.py::test_a"}), frozenset({"c.py::test_a"})).score(BUGS[0])
    assert (result.found_by, result.asked, result.complete) == (None, 2, True)


@pytest.mark.slower
def test_timed_out_run_is_incomplete(tmp_path: Path) -> None:
    assert not scorer(tmp_path, Suite((), takes_too_long=True)).score(BUGS[0]).complete


def test_first_and_last_results_are_kept(tmp_path: Path) -> None:
    file, (one, other) = tmp_path / "score.json", BUGS[:2]
    scores = score.read(file)
    score.add_result(scores, one, Result(None, 9, 1.0), {"date": "2001-01-01"})
    score.add_result(scores, other, Result("c.py::test_b", 2, 1.0), {"date": "2001-01-01"})
    score.write(file, scores, BUGS)
    scores = score.read(file)
    score.add_result(scores, one, Result("c.py::test_a[v3]", 1, 1.0), {"date": "2002-02-02"})
    assert [scores[one.name][which]["date"] for which in ("first", "last")] == ["2001-01-01", "2002-02-02"]
    table = score.table(scores, BUGS)
    assert table.startswith("First run: 1 of 2 (50 %). Last run: 2 of 2 (100 %).")
    assert "| **not found** | c.py::test_a |" in table


def test_removed_mutant_is_dropped_from_the_score(tmp_path: Path) -> None:
    file = tmp_path / "score.json"
    scores: dict[str, dict[str, Any]] = {"gone": {}}
    score.add_result(scores, BUGS[0], Result("c.py::test_a", 1, 1.0), {})
    score.write(file, scores, BUGS)
    assert list(score.read(file)) == [BUGS[0].name]


@pytest.mark.parametrize("node_id", ["a.py::test_x", "a.py::test_x[v3]", "a.py::test_x[v3-[odd]]"])
def test_case_name_strips_parameters(node_id: str) -> None:
    assert case_name(node_id) == "a.py::test_x"
