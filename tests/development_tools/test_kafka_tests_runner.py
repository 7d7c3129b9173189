"""The parts of `make kafka-tests` that need no JVM."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.programs.kafka_tests.jvm import Build, Jvm, Source
from tests.programs.kafka_tests.known import (
    DEFAULT_DIFFERENCE,
    DIFFERENCE,
    KnownFailure,
    known_failures,
    matches,
)
from tests.programs.kafka_tests.report import obsolete_entries, print_report
from tests.programs.kafka_tests.results import DEFAULT, EMULATED, FAILED, INTERNALS, PASSED, Journal, Result
from tests.support.paths import ROOT

METHOD = "kafka.server.FetchRequestTest#testLimits"


def result(outcome: str, reason: str = "", method: str = METHOD) -> Result:
    return Result(method, "1", outcome, 0.5, "abc123", reason)


def test_listed_differences_are_rows_of_the_manual() -> None:
    text = (ROOT / "docs/reference/all-differences.md").read_text(encoding="utf-8")
    rows = {row[1]: row[0] for row in re.finditer(r"^\| ([a-z0-9-]+) \|.*", text, re.MULTILINE)}
    for entry in known_failures():
        assert entry.text, f"{entry.pattern} would explain any failure"
        if entry.kind in (DIFFERENCE, DEFAULT_DIFFERENCE):
            assert entry.reason in rows
        if entry.kind == DEFAULT_DIFFERENCE:
            assert "†" in rows[entry.reason]


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("FetchRequestTest", True),
        ("kafka.server.*", True),
        ("FetchRequestTest#*Limits", True),
        ("RequestTest", False),
        ("FetchRequestTest#testLimit", False),
    ],
)
def test_patterns(pattern: str, expected: bool) -> None:
    assert matches(pattern, METHOD) is expected


@pytest.mark.parametrize(
    ("mode", "results", "passes"),
    [
        (DEFAULT, [result(PASSED), result(INTERNALS)], True),
        (DEFAULT, [result(FAILED, "Test.scala:5 expected")], True),
        (DEFAULT, [result(PASSED), result(FAILED, "Test.scala:4 expected")], False),
        (EMULATED, [result(FAILED, "Test.scala:5 expected")], False),
        (DEFAULT, None, False),
    ],
)
def test_only_listed_failures_pass(mode: str, results: list[Result] | None, passes: bool) -> None:
    known = [KnownFailure(DEFAULT_DIFFERENCE, "row", "FetchRequestTest#testLimits", "Test.scala:5 ")]
    assert print_report(mode, [METHOD], {METHOD: results} if results else {}, known) is passes


@pytest.mark.parametrize(
    ("kind", "outcomes", "is_obsolete"),
    [
        (DIFFERENCE, {EMULATED: PASSED, DEFAULT: PASSED}, True),
        (DIFFERENCE, {EMULATED: PASSED, DEFAULT: FAILED}, False),
        (DIFFERENCE, {DEFAULT: PASSED}, False),
        (DEFAULT_DIFFERENCE, {DEFAULT: PASSED}, True),
    ],
)
def test_entry_is_obsolete_if_no_mode_needs_it(
    kind: str, outcomes: dict[str, str], is_obsolete: bool
) -> None:
    known = [KnownFailure(kind, "row", "FetchRequestTest", "")]
    latest = {mode: {METHOD: [result(outcome)]} for mode, outcome in outcomes.items()}
    assert obsolete_entries(latest, known) == (known if is_obsolete else [])


def test_journal_keeps_the_latest_complete_run_of_each_method(tmp_path: Path) -> None:
    path, other = tmp_path / "results.tsv", result(PASSED, method="kafka.OtherTest#test")
    journal = Journal(path)
    journal.record([result(FAILED, "a reason"), result(PASSED)])
    journal.record([result(PASSED)])
    with path.open("a") as file:
        file.write(f"{METHOD}\t1\tfai")
    Journal(path).record([other])
    assert Journal(path).latest == {METHOD: [result(PASSED)], other.method: [other]}


@pytest.mark.parametrize(
    ("reason", "jvm_count"), [("expected: <3>", 1), ("Found 1 unexpected threads during @AfterAll", 2)]
)
def test_jvm_is_replaced_only_after_a_test_leaks_threads(tmp_path: Path, reason: str, jvm_count: int) -> None:
    script = f"import sys\nfor _ in sys.stdin: print('failed', 0, '', '{reason}\\n', sep='\\t', flush=True)"
    started = []

    class FailingJvm(Jvm):
        def _start(self) -> subprocess.Popen[str]:
            pipe = subprocess.PIPE
            started.append(
                subprocess.Popen([sys.executable, "-c", script], stdin=pipe, stdout=pipe, text=True)
            )
            return started[-1]

    jvm = FailingJvm(Build(tmp_path, tmp_path), Source(tmp_path, "commit"), EMULATED, tmp_path)
    reasons = [each.reason for _ in range(2) for each in jvm.run(METHOD)]
    for process in started:
        process.communicate()
    assert (reasons, len(started)) == ([reason] * 2, jvm_count)
