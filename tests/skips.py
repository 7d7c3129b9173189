"""The skips that CI allows. Any other skip fails the run, so a failed download or a missing program cannot hide a test."""

from __future__ import annotations

import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

VARIABLE = "PYKBROKER_CHECK_SKIPS"
"""The environment variable that enables the check."""

ALLOWED = {
    "Wine runs it.": (
        "only Windows *",
        "a backslash is an escape character on other systems",
    ),
    "The test does not apply to this configuration, and another one runs it.": (
        "only the consumer group protocol can be joined with any assignor",
        "the broker keeps its metadata in ZooKeeper in this run",
        "requires a single broker; *",
        "kio does not support this Python",
    ),
    "The newest confluent-kafka runs it; this is the oldest.": (
        "older clients cannot close a producer",
        "older clients fail the whole batch",
        "this version of the client has no share groups",
    ),
    "The client library lacks the feature, and the scenario runs with the others.": (
        "* has no *sticky assignor",
        "aiokafka always allows topic auto-creation",
        "aiokafka cannot delete groups",
        "confluent-kafka rejects 0 partitions client-side",
    ),
    "Only `make compat CLIENTS=all` builds the clients of other languages.": ("requires --clients *",),
    "It depends on the machine, which CI cannot change.": (
        "only root can change its user",
        "another user cannot read this installation",
        "this machine has no IPv6 loopback",
    ),
}
"""The patterns of the allowed skip reasons, listed under why they are allowed."""

ALLOWED_ON_WINDOWS = ("*Windows*", "*Wine*", "NTFS *", "*Linux*", "needs POSIX signals")
"""The tests that need POSIX, which the runs on Linux execute."""

OWN_ENVIRONMENTS = {
    "tests/manual/test_testing_pages.py": "examples",
    "tests/repository/test_public_types.py": "examples",
    "tests/processes/testing/test_other_plugins.py": "plugins",
}
"""The files whose packages are only in a virtual environment under build/. Only other environments may skip them."""

ALLOWED_VERDICTS = ("NotSupported", "NotObservable", "OtherLine")
"""The exceptions with which a conformance case reports a property of the broker, and not of the machine."""


def is_allowed(reason: str) -> bool:
    patterns = [pattern for patterns in ALLOWED.values() for pattern in patterns]
    if sys.platform == "win32":
        patterns += ALLOWED_ON_WINDOWS
    return any(fnmatchcase(reason, pattern) for pattern in patterns)


def runs_elsewhere(test: str, reason: str) -> bool:
    environment = OWN_ENVIRONMENTS.get(test.partition("::")[0])
    return environment not in (None, Path(sys.prefix).name) and reason.endswith(" is not installed")


class SkipCheck:
    """A plugin of the main process that fails the run after a skip that is not allowed."""

    def __init__(self) -> None:
        self._unlisted: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if api := getattr(report, "check", {}).get("undeclared"):
            self._unlisted[report.nodeid] = f"users' runs skip it, because its {api} needs ClusterChanges()"
        if report.skipped and not hasattr(report, "wasxfail"):
            exception, _, reason = report.longrepr[2].partition(": ")
            if runs_elsewhere(report.nodeid, reason):
                return
            if exception.rpartition(".")[2] not in ALLOWED_VERDICTS and not is_allowed(reason):
                self._unlisted[report.nodeid] = reason or exception

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._unlisted and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._unlisted:
            terminalreporter.section("skips that tests/skips.py does not allow", red=True)
            for test, reason in self._unlisted.items():
                terminalreporter.line(f"{test}: {reason}")
