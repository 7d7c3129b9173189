"""Polling for a condition, with a failure message that says which condition it was and what the broker returned instead."""

from __future__ import annotations

import ast
import inspect
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

from pykbroker_conformance.frame.connection import InvalidResponse
from pykbroker_conformance.frame.report.source_text import parse_file

T = TypeVar("T")
DEFAULT_TIMEOUT_S = 15.0

SHORT_TIMEOUT_MS = 2000
"""A timeout of the broker that a case waits for, but that must not expire while a busy machine still prepares the case."""


class NeverTrue(AssertionError):
    """A condition stayed false. `comparison` is its source and last operands, if it is an `==`."""

    def __init__(self, message: str, comparison: tuple[ast.Compare, Any, Any] | None = None) -> None:
        super().__init__(message)
        self.comparison = comparison


def eventually(predicate: Callable[[], T], timeout_s: float = DEFAULT_TIMEOUT_S, every_s: float = 0.02) -> T:
    """Poll `predicate`, with backoff, and return its first true result.

    An AssertionError from `predicate` counts as false. On timeout, that error or `NeverTrue` is raised.
    `InvalidResponse` is raised at once, because no state of a broker excuses a malformed response.
    """
    started = time.monotonic()
    while True:
        waited_s = time.monotonic() - started
        late = waited_s > timeout_s
        try:
            result = predicate()
        except InvalidResponse:
            raise
        except AssertionError:
            if late:
                raise
        else:
            if result:
                return result
            if late:
                raise _explain(predicate, timeout_s)
        time.sleep(max(every_s, min(waited_s / 10, 0.2)))


def _explain(predicate: Callable[[], object], timeout_s: float) -> NeverTrue:
    body = _lambda_body(predicate)
    if body is None:
        name = getattr(predicate, "__name__", "the condition")
        return NeverTrue(f"no response within {timeout_s:.0f} s had the state that `{name}` waits for")
    if isinstance(body, ast.Compare) and [*map(type, body.ops)] == [ast.Eq]:
        with suppress(Exception):  # The operands send requests, which can fail.
            left, right = (_evaluate(each, predicate) for each in (body.left, *body.comparators))
            text = f"after {timeout_s:.0f} s, `{ast.unparse(body.left)}` is {left!r} instead of {right!r}"
            return NeverTrue(text, (body, left, right))
    return NeverTrue(f"`{ast.unparse(body)}` was still false after {timeout_s:.0f} s")


def _lambda_body(function: Callable[[], object]) -> ast.expr | None:
    code = getattr(function, "__code__", None)
    if code is None or code.co_name != "<lambda>" or not Path(code.co_filename).is_file():
        return None
    nodes = ast.walk(parse_file(Path(code.co_filename)))
    return next(
        (n.body for n in nodes if isinstance(n, ast.Lambda) and n.lineno == code.co_firstlineno), None
    )


def _evaluate(operand: ast.expr, function: Callable[[], object]) -> Any:
    """Evaluate a part of a lambda's body with the lambda's variables."""
    defaults = {name: each.default for name, each in inspect.signature(function).parameters.items()}
    variables = {**function.__globals__, **inspect.getclosurevars(function).nonlocals, **defaults}
    return eval(compile(ast.Expression(operand), "<condition>", "eval"), variables)
