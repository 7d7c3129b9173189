"""The choice of the source to mutate and of the tests to run, and the score."""

from __future__ import annotations

import tomllib

import pytest

from tests.programs.mutation.coverage_map import SEEDS, TEST_PATHS, CoveringTest, affected_lines, select_tests
from tests.programs.mutation.deletions import deletable_statements, delete_statement
from tests.programs.mutation.exclusions import excluded_spans
from tests.programs.mutation.results import SURVIVORS, Result, summary
from tests.programs.mutation.scope import AREAS
from tests.support.paths import ROOT

SOURCE = """\
LIMIT = 3

def clamp(value: int | None, floor=0) -> int | None:
    if value < floor:
        logger.warning("%d is too low", value + 1)
    if value > LIMIT:
        logger.warning("%d is too high", value)
        value = LIMIT
    return max(
        value, floor
    )
"""


def test_safety_critical_source_and_test_paths_exist() -> None:
    paths = [*TEST_PATHS, *(entry for entries in AREAS.values() for entry in entries)]
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("line", "text", "is_excluded"),
    [
        (3, "| None,", True),
        (3, "| None:", True),
        (3, "0", False),
        (4, "<", True),
        (5, "+", True),
        (6, ">", False),
    ],
)
def test_annotations_and_logging_are_excluded(line: int, text: str, is_excluded: bool) -> None:
    position = line, SOURCE.splitlines()[line - 1].index(text)
    assert any(start <= position < end for start, end in excluded_spans(SOURCE)) == is_excluded


@pytest.mark.parametrize(
    ("line", "affected"), [(1, {6, 8}), (3, {*range(4, 12)}), (10, {10})], ids=["constant", "default", "body"]
)
def test_code_that_runs_at_import_is_covered_by_its_uses(line: int, affected: set[int]) -> None:
    assert set(affected_lines(SOURCE, line)[0]) == affected


def test_only_statements_with_an_effect_are_deleted() -> None:
    source = """\
register(Log)
def __init__(self):
    self.size = 0
async def append(self, data):
    "A docstring."
    size = len(data)
    if not size:
        logger.debug("empty")
        return
    await self.write(
        data
    )
    self.size += size
    self.is_dirty = True
    return size
"""
    statements = deletable_statements(source)
    assert [each.lineno for each in statements] == [9, 10, 13, 14]
    assert delete_statement(source, statements[1]).splitlines()[9:13] == [
        "    pass",
        "",
        "",
        "    self.size += size",
    ]


def test_near_tests_run_first_and_seeds_last_within_the_budget() -> None:
    cpu_s = {
        f"{SEEDS}::test_simulation_seed[1]": 0.1,
        "tests/simulated_clusters/test_a.py::test_slow": 50.0,
        "tests/simulated_clusters/test_a.py::test_distant": 1.0,
        "tests/unit/log/state/test_b.py::test_same_folder": 1.0,
        "tests/unit/log/state/test_epochs.py::test_same_module": 1.0,
    }
    covering = {test: CoveringTest(each) for test, each in cpu_s.items()}
    selected = [
        test.partition("::")[2] for test in select_tests("pykbroker/log/state/epochs.py", covering, 3)
    ]
    assert selected == ["test_same_module", "test_same_folder", "test_distant", "test_simulation_seed[1]"]


def test_score_leaves_out_only_surviving_equivalent_mutants() -> None:
    outcomes = {"detected": "test_a", "misclassified": "test_a", "equivalent": None, "missed": None}
    results = [Result(name, 1, "a", "b", 1, 1, 1, test) for name, test in outcomes.items()]
    survivor, score = summary(results, {"equivalent", "misclassified"})
    assert survivor.startswith("SURVIVED  missed")
    assert score == "Detected 2 of 3 mutants (66.7%). Equivalent mutants, which are not counted: 1."


def test_no_survivor_has_two_classifications() -> None:
    survivors = tomllib.loads(SURVIVORS.read_text(encoding="utf-8"))
    assert not survivors["equivalent"].keys() & survivors["not_equivalent"].keys()


@pytest.mark.parametrize(
    ("source", "count"), [("WAIT_S = 1", 1), ("WAIT_S, MAX_TRIES = 1, 2", 2), ("WAIT_S, NO_EPOCH = 1, 2", 0)]
)
def test_numbers_of_named_limits_are_excluded(source: str, count: int) -> None:
    assert len(excluded_spans(source)) == count
