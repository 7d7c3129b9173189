"""Parsing of the JSON files that the scripts take, such as {"partitions": [{"topic": "orders", "partition": 0}]}."""

from __future__ import annotations

import json
import re
from typing import Any

from pykbroker.base.text.files import read_text
from pykbroker.base.text.json_text import parse_json
from pykbroker.errors import StartError, shorten
from pykbroker.tools.client.errors import CommandError

PROPOSED = "Proposed partition reassignment configuration"
CURRENT = "Current partition replica assignment"
"""The headings of the two plans that `kafka-reassign-partitions --generate` prints."""

BETWEEN_ROWS = re.compile(r"[,\s]*")
MAX_QUOTED_LENGTH = 40
TYPE_NAMES = {
    bool: "true or false",
    int: "a whole number",
    str: "a string",
    list: "a list",
    dict: "an object",
}


def read_rows(option: str, path: str, name: str, **fields: Any) -> list[dict[str, Any]]:
    """Return the list `name` from a JSON file. `fields` gives an example value for each required field of a row.

    An invalid file raises StartError with the path, the line and the cause.
    """
    text = read_text(path, option)
    example = json.dumps({"version": 1, name: [fields]})
    if PROPOSED in text:
        line = text[: text.index(PROPOSED)].count("\n") + 1
        choice = f"keep only the plan after {PROPOSED!r}, or the one after {CURRENT!r} to roll back"
        raise file_error(option, path, f"line {line}: this is the complete output of --generate; {choice}")
    try:
        document = parse_json(text)
    except ValueError as error:
        raise file_error(option, path, str(error)) from None
    if not isinstance(document, dict) or not isinstance(document.get(name), list):
        raise file_error(
            option, path, f"line 1: the list {name!r} is missing; expected something like {example}"
        )
    if document.get("version", 1) != 1:
        raise file_error(option, path, f"version {quote_json(document['version'])} is not supported; use 1")
    rows: list[dict[str, Any]] = document[name]
    for number, row in enumerate(rows):
        if cause := row_error(row, fields):
            line = line_of_row(text, name, number)
            raise file_error(option, path, f"line {line}: {cause}; expected something like {example}")
    return rows


def file_error(option: str, path: str, cause: str) -> StartError:
    return CommandError(f"{option} {path}, {cause}")


def row_error(row: Any, fields: dict[str, Any]) -> str | None:
    """Describe the first field that is missing or whose type differs from the example's."""
    if not isinstance(row, dict):
        return f"the entry is {describe_value(row)}, not an object"
    for name, example in fields.items():
        if name not in row:
            return f"{name!r} is missing"
        value = row[name]
        if type(value) is not type(example):
            return f"{name!r} is {describe_value(value)}, but must be {TYPE_NAMES[type(example)]}"
        for each in value if isinstance(value, list) else ():
            if type(each) is not type(example[0]):
                return f"{name!r} contains {describe_value(each)}, but each element must be {TYPE_NAMES[type(example[0])]}"
    return None


def describe_value(value: Any) -> str:
    return "null" if value is None else f"{TYPE_NAMES.get(type(value), 'a fraction')} ({quote_json(value)})"


def quote_json(value: Any) -> str:
    return shorten(json.dumps(value), MAX_QUOTED_LENGTH)


def line_of_row(text: str, name: str, number: int) -> int:
    decoder = json.JSONDecoder()
    start = re.search(rf'"{name}"\s*:\s*\[\s*', text)
    position = 0 if start is None else start.end()
    for _ in range(number):
        position = BETWEEN_ROWS.match(text, decoder.raw_decode(text, position)[1]).end()  # type: ignore[union-attr]
    return text.count("\n", 0, position) + 1
