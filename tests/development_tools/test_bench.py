"""Tests of the benchmark scripts, which nothing else in the test suite runs."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections import Counter
from itertools import pairwise
from runpy import run_path

import pytest

from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S

BENCH = ROOT / "bench"


def test_every_script_can_be_imported() -> None:
    names = ", ".join(sorted(each.stem for each in BENCH.glob("*.py")))
    subprocess.run([sys.executable, "-c", f"import {names}"], cwd=BENCH, check=True, timeout=DEADLINE_S)


@pytest.mark.slower
@pytest.mark.skipif(sys.platform != "linux", reason="the benchmarks read CPU time from /proc")
def test_service_workload_delivers_every_record_to_every_group() -> None:
    """`run_workload` fails unless all records arrive."""
    program = """
import json, peers, services
broker = peers.PykbrokerProcess(settings={"group.initial.rebalance.delay.ms": "0"})
try:
    broker.start()
    target = peers.Target("pykbroker", broker.bootstrap, broker, (broker.pid,))
    print(json.dumps(services.run_workload(target, services.WORKLOADS["service"], 0.05)))
finally:
    broker.close()
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=BENCH, text=True, timeout=300)
    figures = json.loads(output)
    assert figures["cpu_us"] > 0
    assert 0 < figures["p50"] <= figures["p99"]
    assert {"disk_writes", "disk_bytes"} <= figures.keys()


@pytest.mark.parametrize(
    ("rounds", "is_stable"),
    [
        ([100], True),
        ([100, 109], True),
        ([100, 120], False),
        ([50, *[100] * 5, 200], False),
        ([50, *[100] * 6, 200], True),
        ([50, 50, *[100] * 6, 200, 200], False),
        ([50, 50, *[100] * 7, 200, 200], True),
    ],
)
def test_more_rounds_tolerate_more_outliers(rounds: list[float], is_stable: bool) -> None:
    assert run_path(str(BENCH / "table.py"))["is_median_stable"](rounds) is is_stable


def test_each_broker_precedes_each_other_one_as_often_as_it_follows_it() -> None:
    in_order_of_round = run_path(str(BENCH / "fairness.py"))["in_order_of_round"]
    orders = [in_order_of_round("abcd", number) for number in range(24)]
    assert all(sorted(order) == list("abcd") for order in orders)
    neighbors = Counter(pair for order in orders for pair in pairwise(order))
    assert len(neighbors) == 12
    assert all(count == neighbors[second, first] for (first, second), count in neighbors.items())


def test_report_replaces_only_the_named_table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(BENCH)
    report = run_path(str(BENCH / "report.py"))
    replace_table = report["replace_table"]
    other = "<!-- table b -->kept<!-- end -->"
    page = replace_table(f"text<!-- table a -->old<!-- end -->{other}", "a", "new")
    assert page == f"text<!-- table a -->\n\nnew\n\n<!-- end -->{other}"
    for damaged in (other, f"<!-- table a -->old{other}"):
        with pytest.raises(ValueError, match="lacks a marker"):
            replace_table(damaged, "a", "new")
    markers = re.findall(r"<!-- table (\w+) -->", report["PAGE"].read_text(encoding="utf-8"))
    assert markers == ["machine", *report["TABLES"]]


def test_readme_has_the_figures_of_the_manual_and_the_worst_ratio(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(BENCH)
    report = run_path(str(BENCH / "report.py"))
    page = report["PAGE"].read_text(encoding="utf-8")
    assert report["readme_table"](page) in report["README"].read_text(encoding="utf-8")
    for title, ours in (("transactions/s", 0.01), ("median ms", 100)):
        changed = re.sub(f"{title} .*", f"{title} | {ours} | 1 | 100 times worse |", page)
        assert f"{title} (the worst row)" in report["readme_table"](changed)


def test_report_has_one_figure_per_cell_and_rejects_a_failed_run() -> None:
    table = run_path(str(BENCH / "table.py"))
    results = table["Results"](["a", "b"])
    for rate in (1, 1_234_567, 9_000_000):
        results.add("produce", "a", {"rate": rate})
        results.add("produce", "b", {"rate": rate / 2})
    rows = [table["Row"]("produce", "rate", "records/s", True)]
    text = table["render_medians"](results, rows, ["A", "B"], compares=True)
    assert "| records/s | 1,200,000 | 620,000 | 1.9 times better |" in text
    costs = [table["Row"]("produce", "rate", "ms", False)]
    assert "| 1.9 times worse |" in table["render_medians"](results, costs, ["A", "B"], compares=True)
    assert table["verdict"](0.63 / 0.64) == "about equal"
    results.errors.append("timed out")
    with pytest.raises(ValueError, match="timed out"):
        table["render_medians"](results, rows, ["A", "B"])


def test_voters_gives_each_checkout_the_same_number_of_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    counts = set()

    class Checkout:
        pids = ()

        def __init__(self, *_: object) -> None: ...

        def write(self, role: str, in_flight: int, count: int) -> float:
            counts.add(count)
            return 1.0

    monkeypatch.syspath_prepend(BENCH)
    monkeypatch.setattr("sys.argv", ["voters.py", "--only", "write", "--scale", "0.5", "--beside", "other"])
    main = run_path(str(BENCH / "voters.py"))["main"]
    main.__globals__.update(Checkout=Checkout, wait_until_idle=lambda: None)
    assert main() == 0
    assert counts == {500, 10_000}
