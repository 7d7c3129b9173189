"""Rule 2 of pykbroker/api/dispatching/eager.py: no path of an `@eager` function uses Trio before it has a task."""

import ast
from inspect import iscoroutinefunction
from pathlib import Path

import pytest

import pykbroker
from pykbroker.api.context import Context

CONTEXT_METHODS = {
    name for name, value in vars(Context).items() if iscoroutinefunction(value) and not name.startswith("_")
}
HANDLER_NAMES = {"handle", "_handle"}  # `BoundApi` gives a task to each handler that needs one.


def eager_functions(source):
    return [
        node
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.AsyncFunctionDef) and "eager" in map(ast.unparse, node.decorator_list)
    ]


def is_safe_to_await(node, eager_names):
    if not isinstance(node, ast.Call):
        return False
    *owners, name = ast.unparse(node.func).split(".")
    if owners[-1:] == ["ctx"]:
        return name in CONTEXT_METHODS
    return name in eager_names or name in HANDLER_NAMES


def violations(function, eager_names):
    for node in ast.walk(function):
        if isinstance(node, ast.Await):
            is_safe = is_safe_to_await(node.value, eager_names)
        elif isinstance(node, ast.withitem):
            is_safe = not ast.unparse(node.context_expr).startswith("trio.")
        elif isinstance(node, ast.comprehension):
            is_safe = not node.is_async
        else:
            is_safe = not isinstance(node, ast.AsyncWith | ast.AsyncFor)
        if not is_safe:
            yield f"{function.name}: {ast.unparse(node)}"


def test_eager_functions_wait_only_through_their_context():
    sources = (path.read_text(encoding="utf-8") for path in Path(pykbroker.__file__).parent.rglob("*.py"))
    functions = [each for source in sources if "@eager" in source for each in eager_functions(source)]
    names = {function.name for function in functions}
    assert {"handle", "append_batches", "read_all"} <= names
    assert [found for function in functions for found in violations(function, names)] == []


@pytest.mark.parametrize(
    "statement",
    [
        "await trio.sleep(1)",
        "await pending",
        "await ctx.broker.store.get(path)",
        "await ctx._yield_if_due()",
        "with trio.move_on_after(1): pass",
        "async with lock: pass",
        "async for row in rows: pass",
        "return [row async for row in rows]",
    ],
)
def test_each_way_to_use_trio_is_found(statement):
    (function,) = eager_functions(f"@eager\nasync def handle(ctx):\n    {statement}")
    assert len(list(violations(function, {"handle"}))) == 1
