"""The pytest plugin that expands cases into checks, provides their fixtures and collects their results.

Each check stores its result on its test report (`report.check`), as a dict so that xdist can serialize it.
"""

from __future__ import annotations

import ast
import inspect
import time
import zlib
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.frame.cases import Case, Check, api_name
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.report.results import (
    FAIL,
    KNOWN,
    NOT_OBSERVABLE,
    PASS,
    SKIP_REASONS,
    Result,
    Results,
    label,
)
from pykbroker_conformance.frame.report.writing import write_html, write_json
from pykbroker_conformance.frame.subject import Subject
from wire.errors import ErrorCode
from wire.schema import Message

ROOT = Path(__file__).parents[1]
MAX_MESSAGE_CHARS = 4000  # A failure message can contain a whole response.
LETTERS = dict(zip(SKIP_REASONS, "-olct", strict=True))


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
    group.addoption("--report-json", metavar="FILE", help="write the results as JSON")
    group.addoption("--report-html", metavar="FILE", help="write the results as a self-contained HTML page")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "case(case): a case of the conformance suite; use @case(...)")
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Reporter(config), "conformance-reporter")


def case_of(item: pytest.Item) -> Case | None:
    marker = item.get_closest_marker("case")
    return marker.args[0] if marker else None


# --- checks


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marker = metafunc.definition.get_closest_marker("case")
    if marker is not None:
        checks = list(marker.args[0].checks())
        if (
            metafunc.config.getoption("--case-versions", "all") == "some"
            and "behaviour" in metafunc.module.__name__
        ):
            checks = [check for check in checks if not check.is_between(metafunc.function.__name__)]
        metafunc.parametrize("check", checks, indirect=True, ids=[check.id for check in checks])


@pytest.fixture
def check(request: pytest.FixtureRequest, subject: Subject) -> Check:
    """Return the current check with a concrete version, or skip it if it cannot run on this broker."""
    planned: Check = request.param
    return planned.resolve(subject)


@pytest.fixture
def version(check: Check) -> int | None:
    return check.version


@pytest.fixture
def api(check: Check) -> Message | None:
    """Return the request type under test, for a case with several APIs."""
    return check.api


@pytest.fixture
def kafka(check: Check, subject: Subject, request: pytest.FixtureRequest) -> Iterator[Kafka]:
    client = Kafka(subject, check, number=zlib.crc32(request.node.nodeid.encode()))
    yield client
    client.close()


# --- the result of a check


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[Any]:
    report = yield
    if case_of(item) is not None or ROOT in item.path.parents:
        report.check = _result(item, call, report).as_dict()
        subject = item.config.stash.get(SUBJECT, None)
        if subject is not None and not item.config.stash.get(BROKER_REPORTED, False):
            # Sent with the first report, so that it also arrives from a worker or from an aborted run.
            report.broker = subject.description
            item.config.stash[BROKER_REPORTED] = True
    return report


def _result(item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport) -> Result:
    case = case_of(item)
    verdict = PASS
    reason = ""
    if report.failed:
        verdict, reason = FAIL, _failure_text(call, report)
    elif getattr(report, "wasxfail", None):
        verdict, reason = KNOWN, report.wasxfail
    elif report.skipped:
        verdict = getattr(call.excinfo and call.excinfo.value, "verdict", NOT_OBSERVABLE)
        reason = str(call.excinfo.value) if call.excinfo else ""
    result = Result(
        id=item.nodeid, kind=_kind(item), verdict=verdict, reason=reason, duration_s=call.duration
    )
    if verdict == FAIL and call.excinfo is not None:
        result.statement = _statement(item, call.excinfo)
        result.ended = getattr(report, "broker_ended", "")
    function = getattr(item, "obj", None)
    result.expected = (
        inspect.cleandoc(function.__doc__) if function is not None and function.__doc__ else item.name
    )
    result.feature = case.feature if case else item.path.stem.removeprefix("test_").replace("_", " ")
    if case is not None:
        result.why, result.line, result.differs = case.why, case.line, case.differs
        funcargs = getattr(item, "funcargs", {})
        planned = item.callspec.params.get("check") if hasattr(item, "callspec") else None
        found = funcargs.get("check") or planned
        if found is not None and found.api is not None:
            result.api, result.key, result.version = api_name(found.api), found.api.key, found.version
        if verdict in (FAIL, KNOWN) and isinstance(kafka := funcargs.get("kafka"), Kafka):
            result.exchanges = kafka.trace.shown(result.key)
            if report.failed:
                report.sections.append(("last exchange", _last_exchange(result)))
    return result


def _kind(item: pytest.Item) -> str:
    """Return "schema", "behaviour" or "hostile" (the directory in cases/), or "client"."""
    parts = item.path.parts
    return parts[parts.index("cases") + 1] if "cases" in parts[:-2] else "client"


def _failure_text(call: pytest.CallInfo[None], report: pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    if crash is not None:
        return str(crash.message)[:MAX_MESSAGE_CHARS]
    return (str(report.longrepr) if call.excinfo is None else str(call.excinfo.value))[:MAX_MESSAGE_CHARS]


def _statement(item: pytest.Item, error: pytest.ExceptionInfo[BaseException]) -> str:
    """Return the failed assertion in the case's file, or else the statement that called the failing code."""
    own = [
        statement_at(item.path, entry.lineno + 1)
        for entry in error.traceback
        if Path(entry.path) == item.path
    ]
    found = [statement for statement in own if statement.startswith("assert ")][-1:] or own[:1]
    return "".join(found)[:MAX_MESSAGE_CHARS]


def statement_at(file: Path, line: int) -> str:
    """Return the statement at this line, joined into one line. pytest's own lookup scans all modules and is slow."""
    lines, spans = statements(file)
    first, last = max((span for span in spans if span[0] <= line <= span[1]), default=(line, line))
    return " ".join(" ".join(lines[first - 1 : last]).split())


@cache
def statements(file: Path) -> tuple[list[str], list[tuple[int, int]]]:
    """Return a file's lines, and the first and last line number of each simple statement."""
    text = file.read_text(encoding="utf-8")
    nodes = [
        node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.stmt) and not hasattr(node, "body")
    ]
    return text.splitlines(), [(node.lineno, node.end_lineno or node.lineno) for node in nodes]


def _last_exchange(result: Result) -> str:
    if not result.exchanges:
        return "nothing was sent"
    last = result.exchanges[-1]
    parts = [f"to {last['peer']}", last["request"], last["response"] or "(no response)", last["note"]]
    return "\n".join(part for part in parts if part)


def pytest_report_teststatus(report: pytest.TestReport) -> tuple[str, str, str] | None:
    verdict = getattr(report, "check", {}).get("verdict")
    if report.skipped and verdict in LETTERS:
        return label(verdict), LETTERS[verdict], label(verdict).upper()
    return None


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """Show error codes by name in a failed comparison."""
    if op != "==" or not any(isinstance(side, ErrorCode) for side in (left, right)):
        return None
    return [f"{_named(left)} == {_named(right)}"]


def _named(code: object) -> str:
    if not isinstance(code, int) or (found := ErrorCode(code)) != code:  # type: ignore[call-arg]
        return repr(code)
    return f"{found.name} ({found.value})"


# --- the results of a run
SUBJECT = pytest.StashKey[Subject]()
BROKER_REPORTED = pytest.StashKey[bool]()


class Reporter:
    """A plugin of the main process that collects the results and writes the reports."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self.results = Results()
        self.results.date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        self._started_s = time.monotonic()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        found = getattr(report, "check", None)
        if found is not None:
            self.results.add(Result(**found))
        self.results.broker = getattr(report, "broker", None) or self.results.broker

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.results.collected = max(self.results.collected, len(session.items))

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, node: Any, ids: list[str]) -> None:
        self.results.collected = max(self.results.collected, len(ids))

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self) -> None:
        self.results.duration_s = time.monotonic() - self._started_s
        if path := self._config.getoption("--report-json", None):
            write_json(self.results, Path(path))
        if path := self._config.getoption("--report-html", None):
            write_html(self.results, Path(path))

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if not self.results.checks:
            return
        terminalreporter.section("conformance")
        if self._config.get_verbosity() >= 0:
            for line in self.results.table_lines():
                terminalreporter.line(line)
        terminalreporter.line(self.results.summary_line())
