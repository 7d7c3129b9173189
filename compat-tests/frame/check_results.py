"""The result of one check, built from pytest's report."""

from __future__ import annotations

import inspect
import re
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.frame.cases import Case, api_name
from pykbroker_conformance.frame.connection import Closed, InvalidResponse, NoResponse
from pykbroker_conformance.frame.former_differences import FORMER_NAMES
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.polling import NeverTrue
from pykbroker_conformance.frame.report.diagnosis import diagnose
from pykbroker_conformance.frame.report.findings import request_name, shorten_reason
from pykbroker_conformance.frame.report.results import (
    CLIENT_FAILS,
    COSMETIC,
    DATA_LOSS,
    FAIL,
    KNOWN,
    NOT_OBSERVABLE,
    NOW_PASSES,
    PASS,
    Result,
)
from pykbroker_conformance.frame.report.source_text import statement_at
from pykbroker_conformance.frame.setup_steps import StepKeepsFailing, failed_step

ROOT = Path(__file__).parents[1]
MAX_MESSAGE_CHARS = 4000  # A failure message can contain a whole response.
RESPONSE_ERROR = re.compile(r"\berror_code: -?[1-9]\d* (\w+)")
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
        result.why, result.line, result.difference = case.why, case.line, case.differs
        result.differs = case.differs and FORMER_NAMES.get(case.differs, case.differs)
        funcargs = getattr(item, "funcargs", {})
        planned = item.callspec.params.get("check") if hasattr(item, "callspec") else None
        found = funcargs.get("check") or planned
        if found is not None and found.api is not None:
            result.api, result.key, result.version = api_name(found.api), found.api.key, found.version
        if verdict in (FAIL, KNOWN) and isinstance(kafka := funcargs.get("kafka"), Kafka):
            result.exchanges = kafka.trace.shown(result.key)
            if report.failed:
                report.sections.append(("last exchange", _last_exchange(result)))
    if verdict == FAIL and call.excinfo is not None:
        _add_diagnosis(result, call.excinfo, operands)
        has_evidence = not (result.step or call.excinfo.errisinstance(NO_EVIDENCE))
        if case is not None and case.guards_data and has_evidence:
            result.severity = DATA_LOSS
        if result.severity == DATA_LOSS and _is_fetch_rejected(result):
            result.severity = CLIENT_FAILS
    elif verdict == FAIL:
        result.title, result.severity = NOW_PASSES, COSMETIC
    return result


def _add_diagnosis(
    result: Result, error: pytest.ExceptionInfo[BaseException], operands: Operands | None
) -> None:
    """Set the title and the severity, and the setup step if one failed in a request that the check does not test."""
    api = request_name(result.exchanges[-1]) if result.exchanges else ""
    frames = [each for each in error.traceback if ROOT in Path(each.path).parents] or error.traceback
    statement = statement_at(Path(frames[-1].path), frames[-1].lineno + 1)
    text, result.severity = diagnose(error.value, statement, operands, api)
    response = result.exchanges[-1]["response"] if result.exchanges else ""
    if isinstance(error.value, NeverTrue) and not text and (code := RESPONSE_ERROR.search(response)):
        text = f"the error stays {code[1]}"
    text = text or shorten_reason(result.reason)
    # A value that the last response does not have comes from an earlier one, which is usually the API under test.
    is_earlier = " is " in text and not text.startswith("the ") and f"{text.split()[0]}:" not in response
    result.title = f"{(is_earlier and result.api) or api or result.api or result.feature}: {text}"
    if result.ended:
        result.severity = CLIENT_FAILS
    elif result.kind == "hostile" and result.severity != DATA_LOSS:
        result.severity = COSMETIC  # Correct clients do not send such requests.
    step = failed_step(error.value)
    if (
        step is not None
        and not result.ended
        and (api != result.api or isinstance(error.value, StepKeepsFailing))
    ):
        result.step, result.severity = step, CLIENT_FAILS
        result.title = f"The suite cannot {step}. {result.title}"


def _is_fetch_rejected(result: Result) -> bool:
    """Return whether the last request was a Fetch whose error, and not the log, explains that records are missing."""
    if not result.exchanges or request_name(result.exchanges[-1]) != "Fetch":
        return False
    code = RESPONSE_ERROR.search(result.exchanges[-1]["response"])
    return code is not None and code[1] != "OFFSET_OUT_OF_RANGE"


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


def _last_exchange(result: Result) -> str:
    if not result.exchanges:
        return "nothing was sent"
    last = result.exchanges[-1]
    parts = [f"to {last['peer']}", last["request"], last["response"] or "(no response)", last["note"]]
    return "\n".join(part for part in parts if part)
