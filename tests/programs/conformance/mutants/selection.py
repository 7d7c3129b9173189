"""The pytest plugin of a scoring run, which orders and deselects cases and records their outcomes.

It reads three environment variables. MUTANT_FIRST lists the APIs whose cases run first, separated by commas.
MUTANT_WITHOUT names a file with one excluded case per line. MUTANT_RESULTS names the output file, which gets one JSON
object per line, with `check` and `outcome` ("passed" or "failed").
"""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

FIRST, WITHOUT, RESULTS = "MUTANT_FIRST", "MUTANT_WITHOUT", "MUTANT_RESULTS"


def case_name(node_id: str) -> str:
    """Strip the parameters from a check's ID: `path::test_x[v3]` becomes `path::test_x`."""
    return node_id.split("[", 1)[0]


def distance(item: pytest.Item, apis: frozenset[str]) -> int:
    """Return 0 for a case that tests one of these APIs, 1 if it sends one, 2 for other cases and 3 for scenarios."""
    # Imported late, so that conftest.py can register assertion rewriting first.
    from pykbroker_conformance.frame.cases import api_name
    from pykbroker_conformance.frame.check_results import case_of

    case = case_of(item)
    if case is None:
        return 3
    if apis & {api_name(api) for api in case.apis}:
        return 0
    return 1 if apis & {api_name(api) for api in case.also} else 2


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    apis = frozenset(filter(None, os.environ.get(FIRST, "").split(",")))
    without: set[str] = set()
    if path := os.environ.get(WITHOUT):
        without = set(Path(path).read_text().splitlines())
    dropped = [item for item in items if case_name(item.nodeid) in without]
    config.hook.pytest_deselected(items=dropped)
    items[:] = [item for item in items if case_name(item.nodeid) not in without]
    if apis:
        items.sort(key=lambda item: distance(item, apis))


class Recorder:
    """A plugin that writes each outcome immediately, so that an interrupted run keeps its results."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.failed and (report.when != "call" or not report.passed):
            return
        outcome = "failed" if report.failed else "passed"
        with self.path.open("a") as file:
            file.write(json.dumps({"check": report.nodeid, "outcome": outcome}) + "\n")


def pytest_configure(config: pytest.Config) -> None:
    path = os.environ.get(RESULTS)
    # The xdist controller receives the reports of all workers.
    if path and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(Path(path)), "mutant-recorder")
