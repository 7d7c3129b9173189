"""The verdicts of bench/ordinary_day.py."""

from runpy import run_path

import pytest

from tests.support.paths import ROOT

comparison = run_path(str(ROOT / "bench" / "day_comparison.py"))
Day, Setup, compare = comparison["Day"], comparison["Setup"], comparison["compare"]


@pytest.mark.parametrize(
    ("figure", "previous", "candidate", "is_worse"),
    [
        ("errors", 5, 6, True),
        ("lost records", 0, 1, True),
        ("rebalances", 0, 1, False),
        ("rebalances", 0, 2, True),
        ("longest write, s", 0.1, 1.5, False),
        ("longest write, s", 10, 15, False),
        ("longest write, s", 2, 5, True),
    ],
)
def test_figure_is_worse_only_beyond_its_noise(figure, previous, candidate, is_worse):
    days = [Day({"java": {figure: value}}, {}) for value in (previous, candidate)]
    _, regressions = compare(Setup("own", 1), *days)
    assert regressions == [f"java, {figure}"] * is_worse


def test_missing_metric_is_worse_and_a_changed_one_is_listed():
    previous = Day({}, {"gone": 0, "same": 10, "changed": 0})
    report, regressions = compare(Setup("own", 1), previous, Day({}, {"same": 12, "changed": 4}))
    assert regressions == ["the metric gone is missing"]
    assert "changed has changed from 0 to 4" in report
    assert "same" not in report


def test_upgrade_note_excuses_only_what_it_announces():
    days = [Day({"java": {"median write, s": value, "rebalances": value}}, {}) for value in (1, 4)]
    assert compare(Setup("hdd", 3), *days)[1] == ["java, rebalances"]
    assert compare(Setup("hdd", 1), *days)[1] == ["java, median write, s", "java, rebalances"]
