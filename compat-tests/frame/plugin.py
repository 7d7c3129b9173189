"""The pytest plugin that expands cases into checks, provides their fixtures and collects their results.

Each check stores its result on its test report (`report.check`), as a dict so that xdist can serialize it.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.frame import known_failures
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.cases import Case, Check
from pykbroker_conformance.frame.check_results import (
    ROOT,
    Operands,
    case_of,
    controls_brokers,
    kind_of,
    result_of,
)
from pykbroker_conformance.frame.housekeeping import detect_topic_ids
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.needs import Feature
from pykbroker_conformance.frame.report.results import (
    BLOCKED,
    NOT_RUN,
    PASS,
    SKIP_REASONS,
    UNREACHABLE,
    Result,
    Results,
    label,
)
from pykbroker_conformance.frame.report.writing import write_html, write_json
from wire.errors import ErrorCode
from wire.schema import Message

LETTERS = dict(zip(SKIP_REASONS, "-olctb", strict=True))

_operands: Operands | None = None  # Those of the last comparison that failed in an assertion.


def add_options(group: pytest.OptionGroup) -> None:
    group.addoption(
        "--listener",
        action="append",
        default=[],
        metavar="PROTOCOL=HOST:PORT",
        help="another listener of the broker (SSL, SASL_PLAINTEXT or SASL_SSL); repeatable",
    )
    group.addoption(
        "--credentials", metavar="FILE", help="JSON file with SASL users and the CA file; see README.md"
    )
    group.addoption(
        "--line",
        choices=("3.9", "4.x", "none"),
        help="the Apache Kafka release line to compare with (default: detected from ApiVersions)",
    )
    group.addoption(
        "--known-failures", metavar="FILE", help="expected failures, one per line, as `CASE  # reason`"
    )
    group.addoption(
        "--write-known-failures",
        metavar="FILE",
        help="write a --known-failures file with which this run would pass",
    )
    group.addoption("--report-json", metavar="FILE", help="write the results as JSON")
    group.addoption("--report-html", metavar="FILE", help="write the results as a self-contained HTML page")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "case(case): a case of the conformance suite; use @case(...)")
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Reporter(config), "conformance-reporter")


# --- checks


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marker = metafunc.definition.get_closest_marker("case")
    if marker is not None:
        checks = list(marker.args[0].checks())
        samples_versions = metafunc.config.getoption("--case-versions", "all") == "some"
        if samples_versions and "behaviour" in metafunc.module.__name__:
            checks = [check for check in checks if not check.is_between(metafunc.definition.name)]
        metafunc.parametrize("check", checks, indirect=True, ids=[check.id for check in checks])


def _runs_on_any_broker(item: pytest.Item, case: Case) -> bool:
    """Return whether a fast case declares no need for a setting, an option or control of the broker."""
    has_needs = any(not isinstance(need, Feature) for need in case.needs)
    return not (has_needs or case.slow or controls_brokers(item))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Let `-k` match a case's profile, and `needs_nothing`."""
    if (case := case_of(item)) is not None and case.profile:
        item.extra_keyword_matches.add(f"profile_{case.profile}")
    if case is not None and _runs_on_any_broker(item, case):
        item.extra_keyword_matches.add("needs_nothing")


@pytest.fixture
def check(request: pytest.FixtureRequest, broker_info: BrokerInfo) -> Check:
    """Return the current check with a concrete version, or skip it if it cannot run on this broker."""
    planned: Check = request.param
    if planned.api is not None:
        detect_topic_ids(broker_info, planned.api)
    return planned.resolve(broker_info)


@pytest.fixture
def version(check: Check) -> int | None:
    return check.version


@pytest.fixture
def api(check: Check) -> Message | None:
    """Return the request type under test, for a case with several APIs."""
    return check.api


@pytest.fixture
def kafka(check: Check, broker_info: BrokerInfo, request: pytest.FixtureRequest) -> Iterator[Kafka]:
    client = Kafka(broker_info, check, number=zlib.crc32(request.node.nodeid.encode()))
    yield client
    client.close()


# --- the result of a check


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[Any]:
    report = yield
    if case_of(item) is not None or ROOT in item.path.parents:
        report.check = result_of(item, call, report, _operands).as_dict()
        broker_info = item.config.stash.get(BROKER_INFO, None)
        if broker_info is not None and not item.config.stash.get(BROKER_REPORTED, False):
            # Sent with the first report, so that it also arrives from a worker or from an aborted run.
            report.broker = broker_info.description
            item.config.stash[BROKER_REPORTED] = True
    return report


def pytest_report_teststatus(report: pytest.TestReport) -> tuple[str, str, str] | None:
    verdict = getattr(report, "check", {}).get("verdict")
    if report.skipped and verdict in LETTERS:
        return label(verdict), LETTERS[verdict], label(verdict).upper()
    return None


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """Keep the operands for the failure's title, and show error codes by name."""
    global _operands
    _operands = op, left, right
    if op != "==" or not any(isinstance(side, ErrorCode) for side in (left, right)):
        return None
    return [f"{_named(left)} == {_named(right)}"]


def _named(code: object) -> str:
    if not isinstance(code, int) or (found := ErrorCode(code)) != code:  # type: ignore[call-arg]
        return repr(code)
    return f"{found.name} ({found.value})"


# --- the results of a run
BROKER_INFO = pytest.StashKey[BrokerInfo]()
BROKER_REPORTED = pytest.StashKey[bool]()


class Reporter:
    """A plugin of the main process that collects the results and writes the reports."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self.results = Results()
        self.results.date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        self._started_s = time.monotonic()
        self._failed_steps: set[str] = set()
        self._planned: list[str] = []
        self._running: set[str] = set()

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._running.add(nodeid)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        self._running.discard(nodeid)

    def record_unreachable_broker(self, failed_check: str) -> None:
        """Record the checks that may have crashed the broker, and count all unfinished ones as not run."""
        self.results.ended_by = failed_check
        self.results.suspects = sorted(self._running | {failed_check})
        self._discard_unfinished_passes()
        for check in self._planned:
            if check not in self.results.checks:
                self.results.add(Result(check, kind_of(check), NOT_RUN, reason=UNREACHABLE))

    def _discard_unfinished_passes(self) -> None:
        """Forget the running checks that have not failed, because a successful setup alone is recorded as a pass."""
        for check in self._running & self.results.checks.keys():
            if self.results.checks[check].verdict == PASS:
                del self.results.checks[check]

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> Iterator[None]:
        """Record a result before other plugins see it. Only the first failure of each setup step stays a failure."""
        found = getattr(report, "check", None)
        if found is not None:
            if found["step"] in self._failed_steps:
                found |= {"verdict": BLOCKED, "reason": f"the suite cannot {found['step']}", "exchanges": []}
                report.outcome = "skipped"
                report.longrepr = (report.fspath, 0, f"Blocked: {found['reason']}")
            elif found["step"]:
                self._failed_steps.add(found["step"])
            self.results.add(Result(**found))
        self.results.broker = getattr(report, "broker", None) or self.results.broker
        return (yield)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._plan([item.nodeid for item in session.items])

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, node: Any, ids: list[str]) -> None:
        self._plan(ids)

    def _plan(self, checks: list[str]) -> None:
        if len(checks) > len(self._planned):
            self._planned = checks
            self.results.collected = len(checks)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        self._discard_unfinished_passes()
        self.results.duration_s = time.monotonic() - self._started_s
        if path := self._config.getoption("--report-json", None):
            write_json(self.results, Path(path))
        if path := self._config.getoption("--report-html", None):
            write_html(self.results, Path(path))
        if path := self._config.getoption("--write-known-failures", None):
            known_failures.write(self.results, Path(path))

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if not self.results.checks:
            return
        terminalreporter.section("conformance")
        if self._config.get_verbosity() >= 0:
            for line in self.results.table_lines():
                terminalreporter.line(line)
        terminalreporter.line(self.results.summary_line())
        for warning in self.results.warnings:
            terminalreporter.line(f"Warning: {warning}", yellow=True)
