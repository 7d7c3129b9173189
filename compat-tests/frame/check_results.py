"""The result of one check, built from pytest's report."""

from __future__ import annotations

import ast
import inspect
import re
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.frame.cases import Case, api_name
from pykbroker_conformance.frame.connection import Closed, InvalidResponse, NoResponse
from pykbroker_conformance.frame.exchanges import Exchange
from pykbroker_conformance.frame.histories import Mismatch
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.needs import ClusterChanges, Exclusive
from pykbroker_conformance.frame.polling import NeverTrue
from pykbroker_conformance.frame.report.diagnosis import Context, diagnose, differences_of
from pykbroker_conformance.frame.report.findings import shorten_reason
from pykbroker_conformance.frame.report.origin import Location, definition_of, origin_of
from pykbroker_conformance.frame.report.rerun import HIDDEN
from pykbroker_conformance.frame.report.results import (
    CLIENT_FAILS,
    COSMETIC,
    DATA_LOSS,
    FAIL,
    HISTORY_HEADING,
    KNOWN,
    NOT_OBSERVABLE,
    NOW_PASSES,
    PASS,
    Result,
)
from pykbroker_conformance.frame.report.source_text import statement_at
from pykbroker_conformance.frame.reuse import reused_case
from pykbroker_conformance.frame.setup_steps import StepKeepsFailing, failed_step
from wire.errors import ErrorCode

ROOT = Path(__file__).parents[1]
MAX_MESSAGE_CHARS = 4000  # A failure message can contain a whole response.
NO_EVIDENCE = NoResponse, Closed, InvalidResponse, OSError, pytest.fail.Exception
"""Failures that say nothing about the stored data. The last one is the time limit of a check."""

Operands = tuple[str, Any, Any]
"""The operator and the two values of a comparison."""


def case_of(item: pytest.Item) -> Case | None:
    marker = item.get_closest_marker("case")
    return marker.args[0] if marker else None


def result_of(
    item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport, operands: Operands | None
) -> Result:
    """Return the result of one phase of a check. `operands` are those of the last comparison that failed in it."""
    verdict, reason = _verdict_and_reason(call, report)
    result = Result(
        id=item.nodeid, kind=kind_of(str(item.path)), verdict=verdict, reason=reason, duration_s=call.duration
    )
    _add_description(result, item)

    case = case_of(item)
    kafka = getattr(item, "funcargs", {}).get("kafka")
    culprit = None
    if case is not None and isinstance(kafka, Kafka):
        if not _may_change_cluster(item, [*case.needs, *kafka.trace.needs]):
            result.undeclared = kafka.trace.cluster_change
        if verdict in (FAIL, KNOWN):
            if call.excinfo is not None:
                culprit = _culprit(call.excinfo, operands, list(kafka.trace.exchanges), result.api)
            _add_exchanges(result, report, kafka, culprit)

    if verdict != FAIL:
        return result
    if call.excinfo is None:
        # Only a known failure that passes fails without an exception.
        result.title = NOW_PASSES
        result.severity = COSMETIC
        return result
    result.statement = _statement(item, call.excinfo)
    result.ended = getattr(report, "broker_ended", "")
    _add_diagnosis(result, call.excinfo, operands, culprit)
    has_evidence = not (result.step or result.severity == COSMETIC or _failed_before_verdict(call.excinfo))
    has_failed_request = culprit is not None and _is_failed_request(culprit)
    if case is not None and case.guards_data and has_evidence and not has_failed_request:
        result.severity = DATA_LOSS
    return result


def _failed_before_verdict(error: pytest.ExceptionInfo[BaseException]) -> bool:
    """Return whether a case failed while it waited for a state, or could not read a response, such as one with a null."""
    was_waiting = any(entry.name.startswith("wait_") for entry in error.traceback)
    return was_waiting or error.errisinstance((*NO_EVIDENCE, TypeError, AttributeError))


def _verdict_and_reason(call: pytest.CallInfo[None], report: pytest.TestReport) -> tuple[str, str]:
    if report.failed:
        return FAIL, _failure_text(call, report)
    if getattr(report, "wasxfail", None):
        return KNOWN, report.wasxfail
    if not report.skipped:
        return PASS, ""
    if call.excinfo is None:
        return NOT_OBSERVABLE, ""
    skip = call.excinfo.value
    return getattr(skip, "verdict", NOT_OBSERVABLE), str(skip)


def _add_description(result: Result, item: pytest.Item) -> None:
    """Set the fields that say what the check tests."""
    function = getattr(item, "obj", None)
    has_docstring = function is not None and function.__doc__
    result.expected = inspect.cleandoc(function.__doc__ or "") if has_docstring else item.name
    case = case_of(item)
    if case is None:
        result.feature = item.path.stem.removeprefix("test_").replace("_", " ")
        return
    result.feature = case.feature
    result.why = case.why
    result.line = case.line
    result.difference = case.differs

    # A skipped check has no resolved version, so the planned one is reported.
    resolved = getattr(item, "funcargs", {}).get("check")
    planned = item.callspec.params.get("check") if hasattr(item, "callspec") else None
    check = resolved or planned
    if check is not None and check.api is not None:
        result.api = api_name(check.api)
        result.key = check.api.key
        result.version = check.version


def _add_exchanges(result: Result, report: pytest.TestReport, kafka: Kafka, culprit: Exchange | None) -> None:
    """Add the last exchanges to the result and to pytest's report, and hide the passwords in both."""
    passwords = [account.password for account in kafka.broker_info.accounts.values()]
    result.exchanges = kafka.trace.shown(result.key, passwords, culprit)
    public_reason = _without_passwords(result.reason, passwords)
    if report.failed:
        if public_reason != result.reason:
            report.longrepr = public_reason  # For the JUnit report.
        report.sections.append(("last exchange", _last_exchange(result)))
    result.reason = public_reason


def controls_brokers(item: pytest.Item) -> bool:
    return not {"own_broker", "own_cluster"}.isdisjoint(getattr(item, "fixturenames", ()))


def _may_change_cluster(item: pytest.Item, needs: list[object]) -> bool:
    return controls_brokers(item) or any(isinstance(need, ClusterChanges | Exclusive) for need in needs)


def _stack(error: pytest.ExceptionInfo[BaseException]) -> list[Location]:
    frames = [each for each in error.traceback if ROOT in Path(each.path).parents] or error.traceback
    return [Location(Path(frame.path), frame.lineno + 1) for frame in frames]


def _culprit(
    error: pytest.ExceptionInfo[BaseException],
    operands: Operands | None,
    exchanges: list[Exchange],
    api: str | None,
) -> Exchange | None:
    """Return the exchange that went wrong, which need be neither the last one nor that of `api`, which the case tests."""
    if isinstance(error.value, Mismatch):
        candidates = [exchange for exchange in exchanges if exchange.api == error.value.api]
    elif error.errisinstance(NO_EVIDENCE):
        candidates = [exchange for exchange in exchanges if exchange.note == str(error.value)]
    else:
        candidates = [exchange for exchange in exchanges if omission(exchange)]
    if candidates:
        return candidates[-1]
    stack = _stack(error)
    differences = differences_of(error.value, statement_at(*stack[-1]), operands)
    is_left_side = differences and differences[0].operator not in ("in", "not in")
    found = origin_of(differences[0].source if is_left_side else None, stack, exchanges)
    if found:
        return found
    # A connection fails in the last request, whereas a wrong value usually comes from the API under test.
    tested = [exchange for exchange in exchanges if exchange.api == api]
    if tested and not error.errisinstance(NO_EVIDENCE):
        return tested[-1]
    return exchanges[-1] if exchanges else None


def _add_diagnosis(
    result: Result,
    error: pytest.ExceptionInfo[BaseException],
    operands: Operands | None,
    culprit: Exchange | None,
) -> None:
    """Set the title and the severity, and the setup step if one failed in a request that the check does not test."""
    api = result.culprit = culprit.api if culprit else ""
    location = _stack(error)[-1]

    def definitions(name: str) -> ast.expr | None:
        found = definition_of(name, location)
        return found.value if found and found.is_whole else None

    response = culprit and culprit.response
    context = Context(definitions, response)
    text, result.severity = diagnose(error.value, statement_at(*location), operands, context)
    codes = error_codes(response) if response else set()
    was_waiting = culprit and culprit.api and culprit.received is None
    if error.errisinstance(pytest.fail.Exception) and was_waiting:
        text = "timed out waiting for a response"
    if isinstance(error.value, NeverTrue) and not text and codes:
        text = f"the error stays {ErrorCode(min(codes)).name}"
    text = (culprit and omission(culprit)) or text or shorten_reason(result.reason).partition("\n")[0]
    result.title = f"{api or result.api or result.feature}: {text.removesuffix(HISTORY_HEADING)}"
    if (reused := reused_case(error.value)) is not None:
        result.expected += f" {inspect.cleandoc(reused.__doc__ or '')} ({reused.__name__})"
    if result.ended:
        result.severity = CLIENT_FAILS
    elif result.kind == "hostile":
        result.severity = COSMETIC  # Correct clients do not send such requests.
    step = failed_step(error.value)
    failed_in_tested_api = api == result.api and not isinstance(error.value, StepKeepsFailing)
    if step is not None and not result.ended and not failed_in_tested_api:
        result.step = step
        result.severity = CLIENT_FAILS
        result.title = f"The suite cannot {step}. {result.title}"


def omission(exchange: Exchange) -> str:
    """Describe a response to a full Fetch that lacks every requested partition, or return "".

    It fails many cases in different ways, none of which names the cause.
    """
    request = exchange.request
    response = exchange.response
    if exchange.api != "Fetch" or response is None:
        return ""
    if response.error_code or response.throttle_time_ms or request.session_epoch > 0:
        return ""
    has_requested = any(topic.partitions for topic in request.topics)
    if not has_requested or any(topic.partitions for topic in response.responses):
        return ""
    condition = " with max_wait_ms=0" if request.max_wait_ms == 0 else ""
    return f"the response to a request{condition} has none of the requested partitions"


def _is_failed_request(culprit: Exchange) -> bool:
    """Return whether the broker has rejected or ignored the request, which says nothing about what it stores."""
    if culprit.response is None:
        return False
    # This error shows that records are missing.
    codes = error_codes(culprit.response) - {ErrorCode.OFFSET_OUT_OF_RANGE}
    return bool(omission(culprit) or codes)


def _without_passwords(message: str, passwords: list[str]) -> str:
    """Hide the passwords in pytest's message, which shows the arguments of calls as Python literals."""
    for password in filter(None, passwords):
        message = re.sub(rf"""(['"]|\\x00){re.escape(password)}(?=['"])""", rf"\1{HIDDEN}", message)
    return message


def kind_of(check: str) -> str:
    """Return "schema", "behaviour" or "hostile" (the directory in cases/), or "client", for a check's ID or file."""
    parts = Path(check.partition("::")[0]).parts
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


def _last_exchange(result: Result) -> str:
    if not result.exchanges:
        return "nothing was sent"
    last = result.exchanges[-1]
    parts = [f"to {last['peer']}", last["request"], last["response"] or "(no response)", last["note"]]
    return "\n".join(part for part in parts if part)
