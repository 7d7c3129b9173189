"""The broker comparison page matches the reports that it is generated from."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pykbroker_conformance.frame.report.comparison import Entry, Run, comparison, entries_on, summary
from tests.programs.conformance import results


def check(case: str, verdict: str, version: int | None = None, **more: Any) -> dict[str, Any]:
    fields = {"kind": "behaviour", "feature": "fetch", "api": None if version is None else "Fetch", **more}
    name = "broker" if version is None else f"v{version}"
    return {"id": f"compat-tests/cases/{case}[{name}]", "verdict": verdict, "version": version, **fields}


def report(*checks: dict[str, Any], collected: int | None = None) -> dict[str, Any]:
    return {
        "broker": {"name": "b", "version": "1.2", "line": "4.x"},
        "date": "2001-02-03 04:05 UTC",
        "collected": len(checks) if collected is None else collected,
        "checks": list(checks),
    }


GOOD = report(*(check("behaviour/a.py::test_x", "pass", version) for version in range(4))) | {
    "suite_version": "3.4",
    "runs": 10,
    "unsteady": [],
}
MIXED = report(
    *(check("behaviour/a.py::test_x", "fail", version) for version in (4, 2, 3, 9)),
    *(check("behaviour/a.py::test_x", "pass", version) for version in (5, 6, 7)),
    check("hostile/b.py::test_z", "fail", kind="hostile", feature="frames"),
    check("behaviour/a.py::test_y", "known failure", 1, reason="not built (if this passes: x)"),
    check("behaviour/a.py::test_y", "not served", 2),
    check("behaviour/c.py::test_n", "not observable", 1, reason="no TLS"),
    check("behaviour/c.py::test_n", "not observable", 2, reason="no TLS"),
    check("behaviour/c.py::test_l", "other line", 2, feature="alone"),
    check("behaviour/c.py::test_t", "not asked", 2),
    collected=20,
) | {"runs": 3, "unsteady": ["compat-tests/cases/behaviour/a.py::test_x[v4]"]}


@pytest.fixture(scope="module")
def page() -> str:
    absent = {"broker": {"name": "gone"}, "date": "2001-02-03", "unavailable": "no\n  Go"}
    runs = [Run.read("good", GOOD), Run.read("mixed", MIXED), Run.read("gone", absent)]
    return comparison([Entry.of(run) for run in runs], "First run: 1 of 2.")


def test_totals(page: str) -> None:
    assert (
        "| good | 1.2 | 3.4 | 2001-02-03 | 4.x | 4 | 0 | 0 | 0 | 0 | 0 | 0 | 0 | 100 % | 10, identical |"
        in page
    )
    # 3 passed, 5 failed and 1 is a known failure. 1 was skipped for time, and the run never reached 6 of 20.
    assert (
        "| mixed | 1.2 | unknown | 2001-02-03 | 4.x "
        "| 3 | 5 | 1 | 1 | 2 | 1 | 0 | 7 | 33.3 % | 3, 1 checks differ |" in page
    )


def test_unavailable_broker_is_listed_with_reason(page: str) -> None:
    assert "- gone was not tested (2001-02-03): no Go\n" in page
    assert "| gone |" not in page


def test_features(page: str) -> None:
    assert "| kind | feature | good | mixed |" in page
    assert "| behaviour | fetch | 4 | **3** of 8 |" in page
    assert "| behaviour | alone |  |  |" in page
    assert "| hostile | frames |  | **0** of 1 |" in page


def test_failed_cases_with_their_versions(page: str) -> None:
    assert "## good: failures\n\nNone.\n" in page
    assert "<summary>6 checks in 3 cases</summary>" in page
    assert "- behaviour/a.py\n  - test_x v2-4, v9\n  - test_y v1 (known: not built)\n" in page
    assert "- hostile/b.py\n  - test_z\n" in page


def test_why_not_observable(page: str) -> None:
    assert "Not observable: no TLS (2)\n" in page


def test_mutation_score_is_optional(page: str) -> None:
    assert "## Mutation testing of the suite" in page
    assert "First run: 1 of 2." in page
    assert "Mutation testing of the suite" not in comparison([], None)


def test_pass_rate_rounds_down() -> None:
    checks = [check("behaviour/a.py::test_x", "pass", version) for version in range(2000)]
    nearly = report(*checks, check("behaviour/a.py::test_x", "fail", 2000))
    assert "| 99.9 % |" in comparison([Entry.of(Run.read("nearly", nearly))], None)


def test_summary_round_trips() -> None:
    absent = {"broker": {"name": "gone"}, "date": "2001-02-03", "unavailable": "no Go"}
    page = summary([Entry.of(Run.read("good", GOOD)), Entry.of(Run.read("gone", absent))], "1 of 2")
    assert summary(entries_on(page), "1 of 2") == page


def test_summary_of_this_checkout_is_current() -> None:
    assert results.SUMMARY.read_text() == results.summary_page([])


def test_retested_broker_gets_details_and_the_others_keep_their_totals(tmp_path, monkeypatch) -> None:
    before = results.SUMMARY.read_text()
    monkeypatch.setattr(results, "CACHE", tmp_path)
    monkeypatch.setattr(results, "PAGE", tmp_path / "build" / "results.md")
    monkeypatch.setattr(results, "SUMMARY", tmp_path / "summary.md")
    monkeypatch.setattr("sys.argv", ["results", "--only-page"])
    results.SUMMARY.write_text(before)
    (tmp_path / "kfake.json").write_text(json.dumps(MIXED))

    assert results.main() == 0

    lines = zip(before.splitlines(), results.SUMMARY.read_text().splitlines(), strict=True)
    (changed,) = [new for old, new in lines if new != old]
    assert changed.startswith("| kfake | 1.2 |")
    assert "## kfake: failures" in results.PAGE.read_text()
