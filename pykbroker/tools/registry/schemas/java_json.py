"""Parse JSON, and serialize it on one line exactly as Java's Jackson library does.

Registries compare schemas as text. When pykbroker and Confluent Schema Registry use the same `_schemas` topic, both must
produce the same text, or one schema gets two IDs.
"""

from __future__ import annotations

import json
import math
import re
from decimal import Decimal, InvalidOperation
from typing import Any

from pykbroker.base.text.json_text import describe_error
from pykbroker.tools.registry.fields import parse_json
from pykbroker.tools.registry.schemas.schema import InvalidSchema

Json = Any
MAX_DEPTH = 200
"""The nesting limit of a new schema. Code that walks a schema needs up to four stack frames per level."""
CONTROL_ESCAPE = re.compile(r"\\\\|\\u00[01][0-9a-f]")
STRING_OR_COMMENT = re.compile(r'"(?:[^"\\]++|\\.)*+"?|//[^\n]*|/\*.*?(?:\*/|\Z)', re.DOTALL)
"""Strings are matched too, so that a comment marker inside a string is left alone."""
encode_scalar = json.JSONEncoder(ensure_ascii=False).encode


def loads(text: str, *, allow_comments: bool = False, is_json_schema: bool = False) -> Json:
    """Parse the text of a schema as Confluent's registry does, or raise InvalidSchema.

    Args:
        allow_comments: Skip Java-style comments, which Avro allows.
        is_json_schema: Allow NaN, Infinity and stray closing brackets at the end. Return fractions as Decimal, so that
            1.10 keeps its digits.
    """
    if allow_comments and "/" in text:
        text = STRING_OR_COMMENT.sub(
            lambda match: match[0] if match[0][0] == '"' else "\n" * match[0].count("\n"), text
        )
    try:
        return parse_json(text, parse_decimal if is_json_schema else None, allow_nan=is_json_schema)
    except json.JSONDecodeError as error:
        # Jackson ignores everything after the first value. Only punctuation is ignored here, so that no keyword is lost.
        if is_json_schema and error.msg == "Extra data" and not text[error.pos :].strip("}],; \t\r\n"):
            return loads(text[: error.pos], is_json_schema=True)
        raise InvalidSchema(
            f"the schema is not valid JSON: line {error.lineno}: {describe_error(error)}"
        ) from None
    except ValueError as error:
        raise InvalidSchema(f"the schema is not valid JSON: {error}") from None


def parse_decimal(text: str) -> Decimal:
    try:
        number = Decimal(text)
    except InvalidOperation:
        raise ValueError(f"the exponent of {text:.50} is out of range") from None
    return number or number.copy_abs()  # Java's BigDecimal has no negative zero.


def check_depth(value: Json) -> None:
    """Raise InvalidSchema if objects and arrays are nested more than MAX_DEPTH levels deep."""
    level, depth = [value], 0
    while level := [child for parent in level for child in children(parent)]:
        depth += 1
        if depth > MAX_DEPTH:
            raise InvalidSchema(f"the schema is nested too deeply: the limit is {MAX_DEPTH} levels")


def children(value: Json) -> list[Json]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def utf16_order(text: str) -> bytes:
    """Sort key for Java's string order, which differs from Python's for characters above U+FFFF."""
    return text.encode("utf-16-be", "surrogatepass")


def sort_keys(value: Json) -> Json:
    """Return a copy in which the keys of every object are sorted."""
    if isinstance(value, dict):
        return {name: sort_keys(value[name]) for name in sorted(value, key=utf16_order)}
    return [sort_keys(item) for item in value] if isinstance(value, list) else value


def dumps(value: Json) -> str:
    if isinstance(value, dict):
        return "{" + ",".join([f"{dumps(name)}:{dumps(item)}" for name, item in value.items()]) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join([dumps(item) for item in value]) + "]"
    if isinstance(value, float):
        return format_double(value)
    if isinstance(value, Decimal):
        return str(value)
    text = encode_scalar(value)
    if "\\u" not in text:
        return text
    return CONTROL_ESCAPE.sub(lambda match: match[0][:2] + match[0][2:].upper(), text)


def legacy_texts(text: str) -> list[str]:
    """Return the text as early builds of 0.1.0 stored it, if that differs.

    They also upper-cased after an escaped backslash.
    """
    legacy = re.sub(r"(?<=\\u00[01])[a-f]", lambda match: match[0].upper(), text)
    return [] if legacy == text else [legacy]


def format_double(value: float) -> str:
    """Format a number as Java's Double.toString does: with an exponent below 0.001 and from ten million."""
    if not math.isfinite(value):
        return {"inf": '"Infinity"', "-inf": '"-Infinity"'}.get(str(value), '"NaN"')
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    shortest = Decimal(repr(value))
    digits = "".join(map(str, shortest.as_tuple().digits)).rstrip("0")
    return f"{'-' if value < 0 else ''}{digits[0]}.{digits[1:] or '0'}E{shortest.adjusted()}"
