"""Compose's variable interpolation, and its format of `.env` and `env_file` files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from pykbroker.base.text.files import read_text
from pykbroker.errors import ExitCode, StartError

REFERENCE = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
BRACED = re.compile(r"([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)
MAX_NESTING = 20
MAX_VALUE = 1 << 20
MAX_TOTAL = 16 << 20
"""The limits for one expanded value and for all of them, in characters. Lines that repeat each other grow exponentially."""

ASSIGNMENT = re.compile(
    r"""(?:export[ \t]+(?=\w))?(?P<name>[\w.\[\]-]+)[ \t]*
        (?:[=:][ \t]*(?:'(?P<single>(?:\\.|[^'\\])*+)' | "(?P<double>(?:\\.|[^"\\])*+)" | (?P<bare>(?!["' \t])[^\n]*))
         | (?=[\n\#]|\Z))""",
    re.VERBOSE | re.DOTALL,
)
IGNORED_LINES = re.compile(r"(?:\s+|#[^\n]*)*+")
ESCAPES = {**dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True)), "$": "$$"}


def interpolate(
    text: str, variables: Mapping[str, str], on_unset: Callable[[str], object] = len, depth: int = 0
) -> str:
    """Replace `$NAME`, `${NAME}`, `$$`, and `${NAME:-default}` and the other forms with `-`, `+` and `?`.

    Args:
        on_unset: Called with the name of a variable that is unset and has no default; it expands to nothing.

    Raises:
        ValueError: A reference is malformed, a required variable is missing, or the result is too long.
    """
    parts, position, size = [], 0, 0
    while found := REFERENCE.search(text, position):
        parts.append(text[position : found.start()])
        position = found.end()
        if found[1]:
            parts.append("$")
            continue
        expression = found[2]
        if expression is None:
            end = _closing_brace(text, position)
            expression, position = text[position:end], end + 1
        parts.append(_evaluate(expression, variables, on_unset, depth))
        size += len(parts[-1])
        if size > MAX_VALUE:
            raise ValueError(f"a value expands to more than {MAX_VALUE} characters")
    return "".join(parts) + text[position:]


def _closing_brace(text: str, start: int) -> int:
    depth = 1
    for brace in re.compile("[{}]").finditer(text, start):
        depth += 1 if brace[0] == "{" else -1
        if not depth:
            return brace.start()
    raise ValueError("${ has no closing brace; write $$ for a literal $")


def _evaluate(
    expression: str, variables: Mapping[str, str], on_unset: Callable[[str], object], depth: int
) -> str:
    found = BRACED.fullmatch(expression)
    if found is None or depth > MAX_NESTING:
        raise ValueError(
            f"${{{expression[:50]}}} is not a valid variable reference; write $$ for a literal $"
        )
    name, colon, operator, operand = found.groups()
    value = variables.get(name)
    is_set = bool(value) if colon else value is not None
    if operator is None and not is_set:
        on_unset(name)
    elif operator == "?" and not is_set:
        raise ValueError(f"the required variable {name} is not set{operand and f': {operand}'}")
    elif operator == ("+" if is_set else "-"):
        return interpolate(operand, variables, on_unset, depth + 1)
    return value or ""


def read_env_file(
    path: str,
    named_by: str,
    variables: Mapping[str, str],
    is_raw: bool = False,
    earlier: Mapping[str, str] = {},
) -> dict[str, str]:
    """Read a file of NAME=VALUE lines. A reference looks in `variables`, then in the lines above, then in `earlier`.

    Args:
        named_by: The option or key that names the file, for error messages.
        is_raw: Take values as they are, without quotes, comments or interpolation.
        earlier: The values of the files that were read before this one.

    Raises:
        StartError: The file is unreadable or malformed.
    """
    text = read_text(path, named_by)
    if is_raw:
        lines = (line.lstrip() for line in text.split("\n"))
        pairs = (line.partition("=") for line in lines if not line.startswith("#"))
        return {
            name: value if equals else variables[name]
            for name, equals, value in pairs
            if equals or name in variables
        }
    found: dict[str, str] = {}
    known = {**earlier, **variables}
    position, size = 0, sum(map(len, earlier.values()))
    while (position := _skip_comments(text, position)) < len(text):
        line = ASSIGNMENT.match(text, position)
        try:
            if line is None:
                raise ValueError("expected NAME=VALUE")
            value = _value_of(line, known)
            size += len(line["name"]) + len(value or "")
            if size > MAX_TOTAL:
                raise ValueError(f"the values expand to more than {MAX_TOTAL >> 20} MiB")
        except ValueError as error:
            number = text.count("\n", 0, position) + 1
            raise StartError(f"{named_by} {path}, line {number}: {error}", ExitCode.CONFIG) from None
        if value is not None:
            found[line["name"]] = value
            known[line["name"]] = variables.get(line["name"], value)
        position = line.end()
    return found


def _skip_comments(text: str, position: int) -> int:
    skipped = IGNORED_LINES.match(text, position)
    return position if skipped is None else skipped.end()


def _unescape(found: re.Match[str]) -> str:
    return chr(int(found[1], 8)) if len(found[1]) > 1 else ESCAPES.get(found[1], found[0])


def _value_of(line: re.Match[str], variables: Mapping[str, str]) -> str | None:
    if line["single"] is not None:
        return line["single"].replace("\\'", "'")
    if line["double"] is not None:
        unescaped = re.sub(r"\\(0[0-3][0-7]{2}|.)", _unescape, line["double"])
        return interpolate(unescaped, variables)
    if line["bare"] is not None:
        return interpolate(line["bare"].partition(" #")[0].strip(), variables)
    return variables.get(line["name"])
