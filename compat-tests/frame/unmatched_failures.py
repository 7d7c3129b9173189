"""Find the lines of a known-failures file that match no check, as after a typo or a renamed case."""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterable, Iterator
from typing import Any

import pytest

from pykbroker_conformance.frame.check_results import ROOT, case_of

VERSION = re.compile(r"\bv\d+\b")
WORKER_KEY = "unmatched_failures"


class UnmatchedFailures:
    """A pytest plugin that compares the listed names with all checks of each collected file, selected or not.

    Attributes:
        names: The listed names that match no check. Those in existing files outside the run are not judged.
    """

    def __init__(self, config: pytest.Config, listed: Iterable[str]) -> None:
        self._config = config
        self._listed = list(listed)
        self._has_all_versions = config.getoption("--case-versions", "all") == "all"
        self.names = {name for name in self._listed if not self._names_a_file(name)}

    def _names_a_file(self, name: str) -> bool:
        file = name.partition("::")[0]
        return any(os.path.isfile(root / file) for root in (ROOT, self._config.rootpath))

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        report = yield
        if isinstance(collector, pytest.Module) and report.passed:
            self.names.update(self._unmatched_in(report))
        return report

    def _unmatched_in(self, module: pytest.CollectReport) -> Iterator[str]:
        file = module.nodeid.removeprefix("compat-tests/")
        # Only the parameters of cases are the same in every run. Those of client scenarios depend on --clients.
        checks = {each for each in module.result if isinstance(each, pytest.Item) and case_of(each)}
        others = {each.name.partition("[")[0] for each in module.result if each not in checks}
        valid = {
            self._comparable(name) for each in checks for name in (each.name, each.name.partition("[")[0])
        }
        for name in self._listed:
            listed_file, _, test = name.partition("::")
            is_check = self._comparable(test) in valid
            is_other_test = re.split(r"\[|::", test)[0] in others
            if listed_file == file and not is_check and not is_other_test:
                yield name

    def _comparable(self, test: str) -> str:
        """Ignore the version if the run leaves some out."""
        return test if self._has_all_versions else VERSION.sub("v", test)

    def pytest_collection_finish(self) -> None:
        if hasattr(self._config, "workeroutput"):  # With xdist, only the workers collect.
            self._config.workeroutput[WORKER_KEY] = sorted(self.names)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self.names.update(getattr(node, "workeroutput", {}).get(WORKER_KEY, ()))

    def pytest_sessionfinish(self) -> None:
        if reporter := self._config.pluginmanager.get_plugin("conformance-reporter"):
            reporter.results.warnings += [
                f"the known failure {name} matches no check; correct or remove its line"
                for name in sorted(self.names)
            ]
