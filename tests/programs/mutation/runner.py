"""Run tests in a forked process that imports a mutant in place of the original module. POSIX only."""

from __future__ import annotations

import builtins
import gc
import importlib
import importlib.util
import json
import os
import resource
import signal
import sys
import tempfile
import time
import warnings
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import IO

import pytest
from _pytest.runner import runtestprotocol

from tests.programs.mutation.coverage_map import PYTEST_OPTIONS
from tests.programs.mutation.recording import skip_hypothesis_shrinking
from tests.programs.mutation.results import Mutant

# pytest warns that it cannot rewrite the assertions of the preloaded plugins.
OPTIONS = (*PYTEST_OPTIONS, "-Wignore::pytest.PytestAssertRewriteWarning", "--timeout=0", "--tb=line")
MEMORY_LIMIT_BYTES = 4 * 2**30
# A test may take this many times its usual time, plus the margin, before it counts as hanging.
SLOWDOWN, CPU_MARGIN_S, WALL_MARGIN_S = 5, 5.0, 30.0
# The assumed CPU time of a test that was never measured, and of collecting the tests.
DEFAULT_CPU_S, COLLECTION_CPU_S = 10.0, 20.0


@dataclass(frozen=True)
class Failure:
    """A test that failed, hung or could not be imported."""

    test: str
    reason: str


def preload(modules: Iterable[str]) -> None:
    """Import the modules that cannot be mutated, so that each forked process finds them loaded."""
    with warnings.catch_warnings(action="ignore"):
        for name in modules:
            if name.partition(".")[0] not in (
                "pykbroker",
                "zk",
                "tests",
                "conftest",
                "pykbroker_conformance",
            ):
                with suppress(ImportError):  # Some entries of sys.modules are aliases.
                    importlib.import_module(name)
    gc.freeze()


def find_detecting_test(mutant: Mutant, tests: Sequence[str], cpu_s: Mapping[str, float]) -> Failure | None:
    """Return the first test that detects the mutant.

    A failure counts only if the test then passes alone without the mutant, and fails alone with it. The time
    limit of that last run follows from the run before it, so that a busy machine does not look like a hang.
    """
    while failure := run_tests(mutant, tests, cpu_s):
        start = time.monotonic()
        if run_tests(None, [failure.test], cpu_s) is None:
            wall_margin_s = WALL_MARGIN_S + SLOWDOWN * (time.monotonic() - start)
            if confirmed := run_tests(mutant, [failure.test], cpu_s, wall_margin_s):
                return confirmed
        print(f"Ignoring an unreliable failure of {failure.test}: {failure.reason}", flush=True)
        entry = failure.test if failure.test in tests else failure.test.partition("::")[0]
        tests = tests[tests.index(entry) + 1 :]
    return None


def run_tests(
    mutant: Mutant | None,
    tests: Sequence[str],
    cpu_s: Mapping[str, float],
    wall_margin_s: float = WALL_MARGIN_S,
) -> Failure | None:
    """Run test IDs or whole test modules, relative to the current directory, until one fails."""
    if not tests:
        return None
    with tempfile.TemporaryDirectory() as directory, open(Path(directory, "progress"), "w+") as progress:
        sys.stdout.flush()
        if (pid := os.fork()) == 0:
            try:
                _prepare_child(mutant)
                _OrderedRun(cpu_s, wall_margin_s, progress).run(
                    tests, [*OPTIONS, f"--basetemp={directory}/tests"]
                )
            finally:
                os._exit(0)
        try:
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)  # This ends the processes that an interrupted test has left.
            status = os.waitpid(pid, 0)[1]
        progress.seek(0)
        last = json.loads(progress.readlines()[-1])
    if last is None:
        return None
    if os.WIFSIGNALED(status):
        reasons: dict[int, str] = {
            signal.SIGPROF: "exceeded its CPU time limit",
            signal.SIGALRM: "exceeded its time limit",
        }
        return Failure(last[0], reasons.get(os.WTERMSIG(status), f"died of signal {os.WTERMSIG(status)}"))
    return Failure(*last)


def _prepare_child(mutant: Mutant | None) -> None:
    os.setsid()
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES))
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(null, descriptor)
    if mutant is not None:
        # Cosmic Ray disables an `except` clause by naming this class in it.
        vars(builtins)["CosmicRayTestingException"] = type("CosmicRayTestingException", (Exception,), {})
        sys.meta_path.insert(0, _MutantImporter(mutant))


class _MutantImporter(SourceFileLoader):
    """Import a mutant from memory, so that neither a source file nor cached bytecode ever contains it."""

    def __init__(self, mutant: Mutant) -> None:
        super().__init__(mutant.file.removesuffix(".py").replace("/", "."), os.path.abspath(mutant.file))
        self._source = mutant.source
        assert self.name not in sys.modules, f"{self.name} was imported before it could be mutated"

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return (
            importlib.util.spec_from_file_location(name, self.path, loader=self)
            if name == self.name
            else None
        )

    def get_code(self, fullname: str) -> CodeType:
        return compile(self._source, self.path, "exec", dont_inherit=True)


class _OrderedRun:
    """A pytest plugin that runs tests in the given order, and exits the process at the first failure.

    The last line of `progress` is the test that is running or has failed, with a reason, or null if all passed.
    """

    def __init__(self, cpu_s: Mapping[str, float], wall_margin_s: float, progress: IO[str]) -> None:
        self._cpu_s = cpu_s
        self._wall_margin_s = wall_margin_s
        self._progress = progress
        self._tests: Sequence[str] = ()
        self._collection_errors: dict[str, str] = {}

    def run(self, tests: Sequence[str], options: list[str]) -> None:
        """Run the tests in rounds, so that a mutant that is detected early costs few imports."""
        for part in (slice(8), slice(8, 50), slice(50, None)):
            self._tests = tests[part]
            if self._tests:
                self._start(self._tests[0], COLLECTION_CPU_S)
                modules = dict.fromkeys(test.partition("::")[0] for test in self._tests)
                if pytest.main([*options, *modules], plugins=[self]) != pytest.ExitCode.OK:
                    os._exit(0)
        self._write(None)

    def pytest_sessionstart(self) -> None:
        skip_hypothesis_shrinking()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._collection_errors[report.nodeid] = _summary(report)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        collected = defaultdict(list)
        for item in session.items:
            collected[item.nodeid].append(item)
            collected[item.nodeid.partition("::")[0]].append(item)
        for test in self._tests:
            if not collected[test]:
                self._fail(test, self._collection_errors.get(test.partition("::")[0], "was not collected"))
            for item in collected[test]:
                self._start(item.nodeid, self._cpu_s.get(item.nodeid, DEFAULT_CPU_S))
                for report in runtestprotocol(item, log=False, nextitem=None):
                    if report.failed:
                        self._fail(item.nodeid, _summary(report))
        return True

    def _start(self, test: str, usual_s: float) -> None:
        """Record that a test starts, and set the timers whose signals end the process."""
        self._write([test, "pytest could not start or finish"])
        signal.setitimer(signal.ITIMER_PROF, SLOWDOWN * usual_s + CPU_MARGIN_S)
        signal.setitimer(signal.ITIMER_REAL, SLOWDOWN * usual_s + self._wall_margin_s)

    def _fail(self, test: str, reason: str) -> None:
        self._write([test, reason])
        os._exit(0)

    def _write(self, entry: list[str] | None) -> None:
        print(json.dumps(entry), file=self._progress, flush=True)


def _summary(report: pytest.CollectReport | pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    lines = crash.message.splitlines() if crash else report.longreprtext.splitlines()[-1:]
    return "".join(lines[:1])[:200]
