"""Words for the expression in a failed assertion, for a reader who knows the protocol and not the case's variables."""

from __future__ import annotations

import ast
from collections.abc import Callable
from typing import Any

from pykbroker_conformance.frame.exchanges import structs_in

Definitions = Callable[[str], ast.expr | None]
"""Returns the expression that a variable was assigned, if it is known."""

CONVERSIONS = {"sorted", "list", "set", "tuple", "bytes", "int", "bool", "dict", "abs", "next", "eventually"}
MAX_DEPTH = 6

HELPERS = {
    "records": "records",
    "records_in": "records",
    "batches_in": "batches",
    "offset": "offset",
    "committed_values": "the list of committed record values",
}
"""What the helpers of the frame return."""


def subject_of(node: ast.expr, definitions: Definitions, depth: int = MAX_DEPTH) -> str | None:
    """Name the response field that an expression reads, such as "the number of partitions", or return None."""

    def inner(part: ast.expr) -> str | None:
        return subject_of(part, definitions, depth - 1) if depth else None

    match node:
        case ast.Attribute(attr=name):
            return name
        case ast.Name(id=name):
            definition = definitions(name)
            return definition and inner(definition)
        case ast.Subscript(value=part) | ast.Starred(value=part) | ast.BoolOp(values=[part, *_]):
            return inner(part)
        case ast.List(elts=[ast.Starred() as part]) | ast.Set(elts=[ast.Starred() as part]):
            return inner(part)
        case ast.ListComp(elt=element) | ast.SetComp(elt=element) | ast.GeneratorExp(elt=element):
            return _list_of(element, inner)
        case ast.DictComp(key=key, value=value):
            return _list_of(ast.Tuple([key, value]), inner)
        case ast.Call(func=ast.Name(id="len"), args=[part]):
            counted = inner(part)
            if counted is None or " " in counted:
                return "the number of entries"
            return f"the {'number' if counted.endswith('s') else 'length'} of {counted}"
        case ast.Call(func=ast.Name(id=name), args=[part, *_]) if name in CONVERSIONS:
            return inner(part)
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)):
            return HELPERS.get(name)
    return None


def field_with(value: object, response: Any) -> str | None:
    """Return the name of the only field of a response that has this number or text, if there is one."""
    if isinstance(value, bool) or not isinstance(value, int | str):
        return None
    names = {
        field.name
        for struct in structs_in(response)
        for field in struct._group.fields
        if getattr(struct, field.name) == value
    }
    return names.pop() if len(names) == 1 else None


def _list_of(element: ast.expr, subject: Callable[[ast.expr], str | None]) -> str | None:
    names = [subject(part) for part in (element.elts if isinstance(element, ast.Tuple) else [element])]
    return f"the list of each entry's {', '.join(map(str, names))}" if all(names) else None
