"""A pytest plugin that records the coverage and the CPU time of each test, for `coverage_map.py`."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from coverage import Coverage
from hypothesis import Phase, settings

from tests.programs.mutation.scope import source_files
from tests.support.paths import ROOT

# The path of the files to write, without their suffixes.
OUTPUT_VARIABLE = "MUTATION_RECORDING"


def skip_hypothesis_shrinking() -> None:
    """Make Hypothesis report the first failing example as it is."""
    phases = (Phase.explicit, Phase.generate)
    settings.register_profile("mutation", settings.default, phases=phases)
    settings.load_profile("mutation")


class Recorder:
    """Give each test a coverage context of its own, and time the tests that pass."""

    def __init__(self, output: Path) -> None:
        self._output = output
        self._cpu_s: dict[str, float] = {}
        self._unusable: set[str] = set()
        included = [str(ROOT / file) for file in source_files()]
        self._coverage = Coverage(
            str(output.with_suffix(".coverage")), branch=True, include=included, config_file=False
        )
        self._coverage.start()

    def pytest_sessionstart(self) -> None:
        skip_hypothesis_shrinking()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[object]:
        self._coverage.switch_context(item.nodeid)
        start = time.process_time()
        try:
            return (yield)
        finally:
            self._cpu_s[item.nodeid] = time.process_time() - start

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._unusable.add(report.nodeid)

    def pytest_sessionfinish(self) -> None:
        self._coverage.stop()
        self._coverage.save()
        passed = {test: cpu_s for test, cpu_s in self._cpu_s.items() if test not in self._unusable}
        self._output.with_suffix(".json").write_text(json.dumps({"cpu_s": passed, "modules": [*sys.modules]}))


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Start recording in the first hook, before a conftest.py imports the source."""
    pluginmanager.register(Recorder(Path(os.environ[OUTPUT_VARIABLE])))
