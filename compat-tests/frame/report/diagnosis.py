"""What was wrong in a failed check, in words, and how severe that is.

Both follow from the statement that failed. The severity is therefore an estimate: it says what the assertion was about, not
what a particular application would notice. It is never data loss, which only a case can declare (`guards_data`).
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from pykbroker_conformance.frame.report.results import CLIENT_FAILS, COSMETIC, SEVERITIES
from pykbroker_conformance.frame.report.subjects import Definitions, field_with, subject_of
from pykbroker_conformance.harness.process import StartFailed
from wire.errors import ErrorCode

MAX_VALUE_CHARS = 70
NO_VALUE = -1
ERROR_CODE = re.compile(r"<ErrorCode\.(\w+): -?\d+>")
UNIQUE_MARK = re.compile(r"-\d+-[0-9a-f]{6}-")  # In the names of names.py.
UNPACKED = re.compile(r"\(expected (\d+)(?:, got (\d+))?\)")
RELATIONS = {
    "==": "instead of", "is": "instead of", "in": "but must be in", "!=": "but must not be", "is not": "but must not be",
    "not in": "but must not be in", "<": "but must be below", "<=": "but must be at most", ">": "but must be above",
    ">=": "but must be at least",
}  # fmt: skip

IS_DECORATION = re.compile(r"\b(error_message|documentation|throttle_time_ms|\w*authorized_operations)\b")

CONDITIONS = {
    "closes": "the broker did not close the connection",
    "wait_closed": "the broker did not close the connection",
    "silent": "the broker responded or closed the connection, but must wait",
    "is_seen": "the setting has no effect",
}
"""What it means if one of these helpers returns False."""

MISSING_ENTRY = "the response lacks an expected entry"
EXCEPTIONS = (
    (ValueError, "not enough values", MISSING_ENTRY),
    (ValueError, "too many values", "the response has more entries than expected"),
    ((LookupError, StopIteration), "", MISSING_ENTRY),
    ((TypeError, AttributeError), "NoneType", "the response has null where a value is expected"),
    (StartFailed, "", "the broker did not start"),
    (ConnectionError, "", "the broker closed or refused the connection"),
    (TimeoutError, "", "the broker stopped reading from the connection"),
    (BaseException, "DID NOT RAISE", "the broker accepted what Kafka rejects"),
    (BaseException, "Timeout", "the check reached its time limit"),
)
"""Each row describes an error other than an assertion: its type, a part of its message, and what the broker did."""


class Comparison(NamedTuple):
    """A failed comparison. `source` is the expression that gave `actual`."""

    source: ast.expr
    operator: str
    actual: Any
    expected: Any


class Context(NamedTuple):
    """The assignments of the failed statement's variables, and the response that was wrong."""

    definitions: Definitions = lambda name: None
    response: Any = None


NO_CONTEXT = Context()


class Diagnosis(NamedTuple):
    """`text` completes "API: ...". It is empty if the failure's own message says it best."""

    text: str
    severity: str = CLIENT_FAILS


def diagnose(
    error: BaseException,
    statement: str,
    operands: tuple[str, Any, Any] | None,
    context: Context = NO_CONTEXT,
) -> Diagnosis:
    """Diagnose a failure.

    Args:
        statement: The innermost statement of the suite that raised `error`.
        operands: The operator and the values of the last comparison that failed in an assertion.
    """
    definitions = context.definitions
    test = _asserted(statement) if isinstance(error, AssertionError) else None
    if differences := differences_of(error, statement, operands):
        found = [_describe(each, context) for each in differences]
        severity = min((diagnosis.severity for diagnosis in found), key=SEVERITIES.index)
        return Diagnosis("; ".join(each.text for each in found[:2]), severity)
    if test is not None:
        source = ast.unparse(test)
        return Diagnosis(_describe_condition(test, definitions), _severity_of(source))
    for kind, words, meaning in EXCEPTIONS:
        if isinstance(error, kind) and words in str(error):
            severity = _severity_of(statement) if meaning == MISSING_ENTRY else CLIENT_FAILS
            wrong_count = (
                _describe_count(error, statement, definitions) if isinstance(error, ValueError) else None
            )
            return Diagnosis(wrong_count or meaning, severity)
    if isinstance(error, AssertionError):
        return Diagnosis("", _severity_of(str(error)) if "`" in str(error) else CLIENT_FAILS)
    return Diagnosis("the case cannot interpret the response")


def differences_of(
    error: BaseException, statement: str, operands: tuple[str, Any, Any] | None
) -> list[Comparison]:
    """Return the parts of a failed comparison that differ, or nothing for another failure."""
    test = _asserted(statement) if isinstance(error, AssertionError) else None
    if (polled := getattr(error, "comparison", None)) is not None:
        test = polled[0]
        operands = ("==", *polled[1:])
    if isinstance(test, ast.Compare) and len(test.ops) == 1 and operands is not None:
        return list(_differences(Comparison(test.left, *operands)))
    return []


def _describe_condition(test: ast.expr, definitions: Definitions) -> str:
    called = test.func if isinstance(test, ast.Call) else None
    if called and (meaning := CONDITIONS.get(ast.unparse(called).rpartition(".")[2])):
        return meaning
    is_negated = isinstance(test, ast.UnaryOp) and isinstance(test.op, ast.Not)
    subject = subject_of(test.operand if is_negated else test, definitions)  # type: ignore[attr-defined]
    if subject is None:
        return f"`{_shorten(ast.unparse(test))}` is false"
    return f"{subject} is set, but must be empty" if is_negated else f"{subject} is missing"


def _describe_count(error: ValueError, statement: str, definitions: Definitions) -> str | None:
    """Describe an assignment such as `(row,) = response.topics` that got another number of entries."""
    counts = UNPACKED.search(str(error))
    with suppress(SyntaxError, IndexError):
        node = ast.parse(statement).body[0]
        if counts and isinstance(node, ast.Assign) and (subject := subject_of(node.value, definitions)):
            return f"the number of {subject} is {counts[2] or 'higher'} instead of {counts[1]}"
    return None


def _asserted(statement: str) -> ast.expr | None:
    with suppress(SyntaxError, IndexError):
        if isinstance(node := ast.parse(statement).body[0], ast.Assert):
            return node.test
    return None


def _differences(whole: Comparison) -> Iterator[Comparison]:
    """Yield the elements in which two tuples or dictionaries differ, or else the comparison itself."""
    source, operator, actual, expected = whole
    parts: list[Comparison] = []
    if operator == "==" and type(actual) is type(expected) and isinstance(actual, tuple | dict):
        left, right = (
            each if isinstance(each, dict) else dict(enumerate(each)) for each in (actual, expected)
        )
        if left.keys() == right.keys():
            names = dict(enumerate(source.elts)) if isinstance(source, ast.Tuple) else {}
            parts = [Comparison(names.get(key, source), "==", left[key], right[key]) for key in left]
    differing = [each for each in parts if each.actual != each.expected]
    if not differing:
        yield whole
    for each in differing:
        yield from _differences(each)


def _describe(found: Comparison, context: Context) -> Diagnosis:
    source = ast.unparse(found.source)
    relation = RELATIONS.get(found.operator, found.operator)
    wanted = [*found.expected] if isinstance(found.expected, tuple | list | set) else [found.expected]
    subject = subject_of(found.source, context.definitions) or field_with(found.actual, context.response)
    is_code = (subject or source).endswith("error_code") or any(
        isinstance(each, ErrorCode) for each in wanted
    )
    if is_code and all(isinstance(each, int) for each in (found.actual, *wanted)):
        text = f"the error is {_error_name(found.actual)} {relation} {', '.join(map(_error_name, wanted))}"
        return Diagnosis(text, _severity_of_code(found.actual, wanted))
    name = subject or f"`{_shorten(source)}`"
    text = f"{name} is {_format(found.actual)} {relation} {_format(found.expected)}"
    if found.expected == NO_VALUE and "committed_offset" not in source:
        return Diagnosis(text, COSMETIC)  # Clients ignore a field that Kafka leaves unset.
    if found.expected is None and found.actual == []:
        return Diagnosis(text, COSMETIC)
    return Diagnosis(text, _severity_of(source))


def _severity_of(source: str) -> str:
    return COSMETIC if IS_DECORATION.search(source) else CLIENT_FAILS


def _severity_of_code(actual: int, wanted: list[int]) -> str:
    """One rejection instead of another is cosmetic, unless a client would retry only one of them."""
    codes = [ErrorCode(each) for each in (actual, *wanted)]
    is_final = all(each and each != ErrorCode.UNKNOWN_SERVER_ERROR and not each.retriable for each in codes)
    return COSMETIC if is_final else CLIENT_FAILS


def _error_name(code: int) -> str:
    return known.name if (known := ErrorCode(code)) == code else str(code)


def _format(value: Any) -> str:
    is_id = isinstance(value, bytes) and len(value) == 16 and not value.isalnum()
    return value.hex() if is_id else _shorten(UNIQUE_MARK.sub("-", repr(value)))


def _shorten(text: str) -> str:
    text = ERROR_CODE.sub(r"\1", text)
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[:MAX_VALUE_CHARS]}..."
