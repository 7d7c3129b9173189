"""The exchange from which a wrong value came.

Each exchange records the source lines that sent it or received it. The search starts at the failed expression, and
follows its variables back to their assignments, up to a statement with an exchange.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from pykbroker_conformance.frame import setup_steps
from pykbroker_conformance.frame.exchanges import Exchange, structs_in
from pykbroker_conformance.frame.report.source_text import parse_file, span_at

MAX_DEPTH = 4


class Location(NamedTuple):
    file: Path
    line: int


class Definition(NamedTuple):
    """The expression from which a variable got its value, or a part of it."""

    location: Location
    value: ast.expr
    is_whole: bool


def definition_of(name: str, used_at: Location) -> Definition | None:
    """Return the last assignment of a variable before this statement, in the same function."""
    first_line, _ = span_at(*used_at)
    found = [
        Definition(Location(used_at.file, value.lineno), value, isinstance(target, ast.Name) and is_whole)
        for target, value, is_whole in _assignments(used_at)
        if value.lineno < first_line and name in _names_in(target)
    ]
    return max(found, key=lambda definition: definition.location.line, default=None)


def _assignments(location: Location) -> Iterator[tuple[ast.expr, ast.expr, bool]]:
    for function in parse_file(location.file).body:
        if not function.lineno <= location.line <= (function.end_lineno or 0):
            continue
        for node in ast.walk(function):
            if isinstance(node, ast.For):
                yield node.target, node.iter, False
            elif isinstance(node, ast.Assign):
                target = node.targets[0]
                value = node.value
                if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
                    for element, element_value in zip(target.elts, value.elts, strict=False):
                        yield element, element_value, True
                else:
                    yield target, value, True


def _names_in(node: ast.AST) -> list[str]:
    return [each.id for each in ast.walk(node) if isinstance(each, ast.Name)]


def origin_of(
    expression: ast.AST | None, stack: Sequence[Location], exchanges: Sequence[Exchange]
) -> Exchange | None:
    """Return the exchange that gave the value of an expression in the last statement of `stack`, if it is known.

    None stands for the whole statement. If a helper got the value as an argument, the search continues in its caller.
    """
    for location in reversed(stack):
        if found := _search(expression or _statement(location), location, exchanges, MAX_DEPTH):
            return found
        expression = None
    return None


def _statement(location: Location) -> ast.AST:
    first, last = span_at(*location)
    nodes = ast.walk(parse_file(location.file))
    matching = (
        node
        for node in nodes
        if isinstance(node, ast.stmt) and (node.lineno, node.end_lineno) == (first, last)
    )
    return next(matching, ast.Pass())


def _search(
    expression: ast.AST, location: Location, exchanges: Sequence[Exchange], depth: int
) -> Exchange | None:
    has_call = any(isinstance(node, ast.Call) for node in ast.walk(expression))
    if has_call and (own := _exchanges_of(location, exchanges)):
        with_field = [exchange for exchange in own if _has_field(exchange, expression)]
        return (with_field or own)[-1]
    if depth == 0:
        return None
    found = []
    # A variable that a setup step returned, such as a topic, is an argument of the wrong request and not its result.
    exchanges = [exchange for exchange in exchanges if not _is_setup(exchange)]
    for name in _names_in(expression):
        definition = definition_of(name, location)
        if definition and (exchange := _search(definition.value, definition.location, exchanges, depth - 1)):
            found.append(exchange)
    return max(found, key=lambda exchange: exchange.sent_at_s, default=None)


def _exchanges_of(location: Location, exchanges: Sequence[Exchange]) -> list[Exchange]:
    first, last = span_at(*location)
    lines = {(str(location.file), line) for line in range(first, last + 1)}
    return [exchange for exchange in exchanges if not lines.isdisjoint(exchange.callers)]


def _is_setup(exchange: Exchange) -> bool:
    return any(file == setup_steps.__file__ for file, _ in exchange.callers)


def _has_field(exchange: Exchange, expression: ast.AST) -> bool:
    name = expression.attr if isinstance(expression, ast.Attribute) else ""
    return any(hasattr(struct, name) for struct in structs_in(exchange.response))
