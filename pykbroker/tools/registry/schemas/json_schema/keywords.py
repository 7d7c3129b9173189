"""The drafts of JSON Schema, and the kind of value that each keyword takes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple

Json = Any
DRAFTS = {
    "json-schema.org/schema": "Draft4",
    "json-schema.org/draft-04/schema": "Draft4",
    "json-schema.org/draft-06/schema": "Draft6",
    "json-schema.org/draft-07/schema": "Draft7",
    "json-schema.org/draft/2019-09/schema": "Draft201909",
    "json-schema.org/draft/2020-12/schema": "Draft202012",
}
MODERN_DRAFTS = ("Draft201909", "Draft202012")
"""In these drafts, the keywords next to a `$ref` apply too."""
JSON_TYPES = ("array", "boolean", "integer", "null", "number", "object", "string")
REFERENCE_KEYWORDS = ("$ref", "$dynamicRef", "$recursiveRef")
EXCLUSIVE_LIMITS = ("exclusiveMinimum", "exclusiveMaximum")
NOT_LOADED_IN_MODERN_DRAFTS = ("$recursiveRef", "additionalItems", "dependencies")


def draft_of(schema: Json) -> str:
    """Return the draft that `$schema` names. Like Confluent's registry, use draft 7 if it names no known draft."""
    url = schema.get("$schema") if isinstance(schema, dict) else None
    return DRAFTS.get(url.rstrip("#").partition("://")[2], "Draft7") if isinstance(url, str) else "Draft7"


class Shape(NamedTuple):
    """The kind of value that a keyword takes. `description` completes the sentence "It must be ..."."""

    description: str
    accepts: Callable[[Json], bool]


def is_schema(value: Json) -> bool:
    return isinstance(value, dict | bool)


def is_number(value: Json) -> bool:
    return type(value) in (int, Decimal)


def is_type_name(value: Json) -> bool:
    return value in JSON_TYPES


def list_of(accepts: Callable[[Json], bool]) -> Callable[[Json], bool]:
    return lambda value: isinstance(value, list) and all(accepts(item) for item in value)


def map_of(accepts: Callable[[Json], bool]) -> Callable[[Json], bool]:
    return lambda value: isinstance(value, dict) and all(accepts(item) for item in value.values())


STRING = Shape("a string", lambda value: isinstance(value, str))
STRINGS = Shape("an array of strings", list_of(STRING.accepts))
BOOLEAN = Shape("true or false", lambda value: isinstance(value, bool))
NUMBER = Shape("a number", is_number)
NUMBER_OR_BOOLEAN = Shape("a number or a boolean", lambda value: type(value) in (int, Decimal, bool))
TYPE = Shape(
    f"one of {', '.join(JSON_TYPES)}, or an array of these",
    lambda value: is_type_name(value) or list_of(is_type_name)(value),
)
SCHEMA = Shape("a schema", is_schema)
SCHEMA_LIST = Shape("an array of schemas", list_of(is_schema))
SCHEMA_MAP = Shape("an object whose values are schemas", map_of(is_schema))
ITEMS = Shape("a schema or an array of schemas", lambda value: is_schema(value) or SCHEMA_LIST.accepts(value))
DEPENDENCIES = Shape(
    "an object whose values are schemas or arrays of strings",
    map_of(lambda value: is_schema(value) or STRINGS.accepts(value)),
)

DRAFT_4_KEYWORDS = {
    "$ref": STRING,
    "type": TYPE,
    "enum": Shape("an array", lambda value: isinstance(value, list)),
    "required": STRINGS,
    "uniqueItems": BOOLEAN,
    "items": ITEMS,
    "dependencies": DEPENDENCIES,
    **dict.fromkeys(("title", "description", "pattern", "format"), STRING),
    **dict.fromkeys(("minimum", "maximum", "multipleOf", "minLength", "maxLength"), NUMBER),
    **dict.fromkeys(("minItems", "maxItems", "minProperties", "maxProperties"), NUMBER),
    **dict.fromkeys(EXCLUSIVE_LIMITS, NUMBER),
    **dict.fromkeys(("not", "additionalItems", "additionalProperties"), SCHEMA),
    **dict.fromkeys(("allOf", "anyOf", "oneOf"), SCHEMA_LIST),
    **dict.fromkeys(("properties", "patternProperties"), SCHEMA_MAP),
}
DRAFT_6_KEYWORDS = {
    **DRAFT_4_KEYWORDS,
    "const": Shape("any value", lambda value: True),
    **dict.fromkeys(("contains", "propertyNames"), SCHEMA),
}
DRAFT_7_KEYWORDS = {**DRAFT_6_KEYWORDS, **dict.fromkeys(("if", "then", "else"), SCHEMA)}
ALL_KEYWORDS = {
    **DRAFT_7_KEYWORDS,
    "prefixItems": SCHEMA_LIST,
    **dict.fromkeys(EXCLUSIVE_LIMITS, NUMBER_OR_BOOLEAN),
    "dependentSchemas": SCHEMA_MAP,
    "dependentRequired": Shape("an object whose values are arrays of strings", map_of(STRINGS.accepts)),
    **dict.fromkeys(REFERENCE_KEYWORDS, STRING),
    **dict.fromkeys(("minContains", "maxContains"), NUMBER),
    **dict.fromkeys(("unevaluatedItems", "unevaluatedProperties"), SCHEMA),
}
VALIDATED_BY_DRAFT = {
    "Draft4": {**DRAFT_4_KEYWORDS, **dict.fromkeys(EXCLUSIVE_LIMITS, BOOLEAN)},
    "Draft6": DRAFT_6_KEYWORDS,
    "Draft7": DRAFT_7_KEYWORDS,
    **dict.fromkeys(
        MODERN_DRAFTS,
        {name: shape for name, shape in ALL_KEYWORDS.items() if name not in NOT_LOADED_IN_MODERN_DRAFTS}
        | dict.fromkeys(EXCLUSIVE_LIMITS, NUMBER)
        | {"$defs": SCHEMA_MAP},
    ),
}
"""The keywords that Confluent's registry loads, and therefore validates, in each draft."""


def subschemas(shape: Shape, value: Json) -> Iterator[tuple[str | int | None, Json]]:
    """Yield the schemas in a well-formed keyword value, each with its key or index (None for the value itself)."""
    if shape is SCHEMA or (shape is ITEMS and is_schema(value)):
        yield None, value
    elif shape is SCHEMA_LIST or shape is ITEMS:
        yield from enumerate(value)
    elif shape is SCHEMA_MAP or shape is DEPENDENCIES:
        yield from ((name, item) for name, item in value.items() if is_schema(item))


def well_formed(node: Mapping[str, Json]) -> Mapping[str, Json]:
    """Return the schema without its malformed keywords. Imported and stored schemas are not validated and can have any."""
    malformed = [name for name in node if name in ALL_KEYWORDS and not ALL_KEYWORDS[name].accepts(node[name])]
    return {name: value for name, value in node.items() if name not in malformed} if malformed else node
