"""JSON Schema: which schemas are accepted, and one example for each compatibility rule."""

from __future__ import annotations

import json
import re
import sys
from itertools import permutations
from typing import Any

import pytest

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, parse
from pykbroker.tools.registry.schemas.json_schema.matching import covers_smaller_side
from pykbroker.tools.registry.schemas.json_schema.schema import JsonSchema, validation_error
from pykbroker.tools.registry.schemas.json_schema.validators import matches
from tests.support.seeds import seeded_random

DRAFT_2020 = "https://json-schema.org/draft/2020-12/schema"
CLOSED = {"additionalProperties": False}
STRING, NUMBER, INTEGER = {"type": "string"}, {"type": "number"}, {"type": "integer"}


def with_properties(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties}


INCOMPATIBLE: dict[str, tuple[Any, Any]] = {
    "TYPE_CHANGED #/": (STRING, NUMBER),
    "TYPE_NARROWED #/": (NUMBER, INTEGER),
    "MAX_LENGTH_ADDED #/maxLength": (STRING, STRING | {"maxLength": 3}),
    "MAX_LENGTH_DECREASED #/maxLength": ({"maxLength": 4}, {"maxLength": 3}),
    "MIN_LENGTH_INCREASED #/minLength": ({"minLength": 1}, {"minLength": 2}),
    "PATTERN_ADDED #/pattern": (STRING, {"pattern": "^a"}),
    "PATTERN_CHANGED #/pattern": ({"pattern": "^b"}, {"pattern": "^a"}),
    "MAXIMUM_DECREASED #/maximum": ({"maximum": 2.5}, {"maximum": 2}),
    "MINIMUM_ADDED #/minimum": (NUMBER, {"minimum": 2}),
    "EXCLUSIVE_MINIMUM_INCREASED #/exclusiveMinimum": ({"exclusiveMinimum": 1}, {"exclusiveMinimum": 2}),
    "MULTIPLE_OF_ADDED #/multipleOf": (NUMBER, {"multipleOf": 2}),
    "MULTIPLE_OF_EXPANDED #/multipleOf": ({"multipleOf": 0.1}, {"multipleOf": 0.3}),
    "MULTIPLE_OF_CHANGED #/multipleOf": ({"multipleOf": 2}, {"multipleOf": 3}),
    "ENUM_ARRAY_NARROWED #/enum": ({"enum": [1, 2]}, {"enum": [1]}),
    "ENUM_ARRAY_CHANGED #/enum": ({"enum": [1, 2]}, {"enum": [1, True]}),
    "ENUM_ARRAY_CHANGED #/const": ({"const": 1}, {"const": 2}),
    "ENUM_ARRAY_CHANGED #/items/enum": ({"items": {"enum": [-1, 0]}}, {"items": {"enum": [-2, 0]}}),
    "ENUM_ARRAY_CHANGED #/items/const": ({"items": {"const": [-1]}}, {"items": {"const": [-2]}}),
    "NOT_TYPE_EXTENDED #/not": ({"not": INTEGER}, {"not": NUMBER}),
    "REQUIRED_ATTRIBUTE_ADDED #/required/a": (
        with_properties(a=STRING),
        with_properties(a=STRING) | {"required": ["a"]},
    ),
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/b": (
        with_properties(a=STRING),
        with_properties(a=STRING, b=STRING),
    ),
    "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/b": (
        with_properties(),
        with_properties(b=STRING) | {"required": ["b"]},
    ),
    "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL #/properties/b": (
        with_properties() | CLOSED,
        with_properties(b=STRING) | {"required": ["b"]},
    ),
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a": (
        with_properties(a=STRING) | CLOSED,
        with_properties() | CLOSED,
    ),
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/b": (
        with_properties() | {"additionalProperties": STRING},
        with_properties(b=NUMBER) | {"additionalProperties": STRING},
    ),
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/x": (
        with_properties(x=STRING) | CLOSED,
        {"patternProperties": {"^x": NUMBER}} | CLOSED,
    ),
    "ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties": (with_properties(), with_properties() | CLOSED),
    "ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties": (
        with_properties(),
        {"additionalProperties": STRING},
    ),
    "UNEVALUATED_PROPERTIES_REMOVED #/unevaluatedProperties": (
        with_properties(),
        {"unevaluatedProperties": False},
    ),
    "MIN_PROPERTIES_ADDED #/minProperties": (with_properties(), {"minProperties": 1}),
    "DEPENDENCY_ARRAY_ADDED #/dependencies/a": (with_properties(), {"dependencies": {"a": ["b"]}}),
    "DEPENDENCY_ARRAY_EXTENDED #/dependencies/a": (
        {"dependencies": {"a": ["b"]}},
        {"dependencies": {"a": ["b", "c"]}},
    ),
    "DEPENDENCY_ARRAY_CHANGED #/dependencies/a": (
        {"dependencies": {"a": ["b"]}},
        {"dependentRequired": {"a": ["c"]}},
    ),
    "DEPENDENCY_SCHEMA_ADDED #/dependencies/a": (
        with_properties(),
        {"dependentSchemas": {"a": {"maxProperties": 2}}},
    ),
    "UNIQUE_ITEMS_ADDED #/uniqueItems": ({"type": "array"}, {"uniqueItems": True}),
    "MAX_ITEMS_ADDED #/maxItems": ({"type": "array"}, {"maxItems": 1}),
    "TYPE_CHANGED #/items": ({"items": STRING}, {"items": NUMBER}),
    "SCHEMA_ADDED #/items": ({"type": "array"}, {"items": NUMBER}),
    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1": ({"items": [STRING]}, {"items": [STRING, STRING]}),
    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL #/items/1": (
        {"items": [STRING, STRING], "additionalItems": False},
        {"items": [STRING], "additionalItems": False},
    ),
    "ADDITIONAL_ITEMS_REMOVED #/additionalItems": (
        {"items": [STRING]},
        {"items": [STRING], "additionalItems": False},
    ),
    "UNEVALUATED_ITEMS_NARROWED #/unevaluatedItems": ({"type": "array"}, {"unevaluatedItems": STRING}),
    "SUM_TYPE_NARROWED #/": ({"oneOf": [STRING, NUMBER]}, {"oneOf": [STRING]}),
    "PRODUCT_TYPE_EXTENDED #/": ({"allOf": [STRING]}, {"allOf": [STRING, {"maxLength": 3}]}),
    "COMBINED_TYPE_CHANGED #/": ({"anyOf": [STRING, NUMBER]}, {"oneOf": [STRING, NUMBER]}),
    "COMBINED_TYPE_SUBSCHEMAS_CHANGED #/": (
        {"oneOf": [STRING, NUMBER]},
        {"oneOf": [STRING, {"type": "null"}]},
    ),
}
COMPATIBLE = [
    (STRING, {}),
    (STRING, True),
    (False, STRING),
    (INTEGER, NUMBER),
    ({"maxLength": 3}, STRING),
    ({"multipleOf": 1e30}, {"multipleOf": 0.01}),
    ({"multipleOf": 4}, {"multipleOf": 2}),
    ({"multipleOf": 0.50}, {"multipleOf": 0.5}),
    (STRING, {"type": ["null", "string"]}),
    (STRING, {"oneOf": [NUMBER, STRING]}),
    ({"enum": ["a"]} | STRING, STRING),
    ({"enum": [1]}, {"enum": [1.0, 2]}),
    ({"oneOf": [STRING, NUMBER]}, {"oneOf": [{"type": "null"}, NUMBER, STRING]}),
    ({"allOf": [STRING, STRING]}, {"allOf": [STRING]}),
    (with_properties(a=STRING), with_properties()),
    (with_properties() | CLOSED, with_properties(b=STRING) | CLOSED),
    (with_properties(), with_properties(b=True)),
    (with_properties() | CLOSED, with_properties(b=STRING | {"default": ""}) | {"required": ["b"]}),
    ({"patternProperties": {"^x": STRING}} | CLOSED, with_properties(x=STRING) | CLOSED),
    (
        {"exclusiveMaximum": True, "maximum": 3, "$schema": "http://json-schema.org/draft-04/schema#"},
        {"maximum": 3},
    ),
    ({"$ref": "#/definitions/a", "definitions": {"a": STRING}}, STRING),
    ({"$schema": DRAFT_2020, "prefixItems": [STRING]}, {"items": [STRING]}),
    ({"connect.type": "bytes"} | STRING, {"connect.type": "bytes"} | NUMBER),
]


def differences(old: Any, new: Any) -> list[str]:
    writer, reader = (parse("JSON", json.dumps(each)) for each in (old, new))
    return [f"{each.type} {each.path}" for each in reader.incompatibilities(writer)]


@pytest.mark.parametrize("reason", INCOMPATIBLE)
def test_incompatible_change_is_reported(reason: str) -> None:
    old, new = INCOMPATIBLE[reason]
    assert reason in differences(old, new)
    assert differences(old, old) == differences(new, new) == []


@pytest.mark.parametrize("number", range(len(COMPATIBLE)))
def test_compatible_change_is_accepted(number: int) -> None:
    assert differences(*COMPATIBLE[number]) == []


def test_canonical_text_keeps_numbers_and_key_order() -> None:
    schema = parse("JSON", '{ "title": "é\\u0001", "maximum": 1.10,\n "minimum": 1e2 }')
    assert schema.text == '{"title":"é\\u0001","maximum":1.10,"minimum":1E+2}'
    assert schema.normalized == '{"maximum":1.10,"minimum":1E+2,"title":"é\\u0001"}'
    assert parse("JSON", '{"default": -0.0}').text == '{"default":0.0}'


def test_stray_brace_is_ignored_unless_keywords_follow_it() -> None:
    assert parse("JSON", '{"default": NaN}}').text == '{"default":"NaN"}'
    with pytest.raises(InvalidSchema, match="not valid JSON"):
        parse("JSON", '{"type": "object"}, "required": ["a"]}')


def test_reference_is_resolved_by_name_and_base_uri() -> None:
    part = parse("JSON", '{"definitions": {"a": {"type": "string"}}}')
    for base in ("", "http://example.com/x/main.json"):
        text = json.dumps({"$id": base, "properties": {"b": {"$ref": "part.json#/definitions/a"}}})
        old = parse("JSON", text, [Reference("part.json", part)])
        new = parse("JSON", json.dumps({"properties": {"b": NUMBER}}))
        assert [each.path for each in new.incompatibilities(old)] == ["#/properties/b"]


def test_difference_inside_a_cycle_is_reported() -> None:
    def tree(leaf: Any) -> Any:
        node = with_properties(
            value=leaf, left={"$ref": "#/definitions/node"}, other={"$ref": "#/definitions/node"}
        )
        return {"definitions": {"node": node}, "oneOf": [{"type": "null"}, {"$ref": "#/definitions/node"}]}

    assert differences(tree(STRING), tree(STRING)) == []
    assert differences(tree(STRING), tree(NUMBER)) == ["COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"]
    assert differences({"$ref": "#"}, {"$ref": "#"}) == []


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[1]", "object, true or false"),
        ('{"type": "text"}', r"at #/type"),
        ('{"$ref": "http://example.com/x.json"}', "example.com.*disabled"),
        ('{"$ref": "file:///etc/hostname"}', "disabled"),
        ('{"$ref": "#/definitions/missing"}', "missing"),
        ('{"pattern": "("}', "regex"),
        ('{"patternProperties": {"[z-a]": {}}}', "regex"),
        ('{"properties": {"a": {"required": true}}}', "array of strings at #/properties/a/required"),
        ('{"minimum": 1, "exclusiveMinimum": true}', "a number at #/exclusiveMinimum"),
        ('{"not":' * 250 + "{}" + "}" * 250, "nested too deeply"),
    ],
)
def test_invalid_schema_is_rejected_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(InvalidSchema, match=re.compile(reason, re.DOTALL)):
        parse("JSON", text)


def test_catastrophic_pattern_terminates() -> None:
    slow = {"patternProperties": {"^(a+)+$": NUMBER}} | CLOSED
    assert differences(with_properties(**{"a" * 50 + "b": STRING}) | CLOSED, slow)


def test_missing_library_error_names_the_fix(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in "json_schema.schema", "json_schema.compatibility", "json_schema.validators":
        monkeypatch.delitem(sys.modules, f"pykbroker.tools.registry.schemas.{name}", raising=False)
    monkeypatch.setitem(sys.modules, "jsonschema_rs", None)
    with pytest.raises(InvalidSchema, match=r"JSON need jsonschema_rs, .*install"):
        parse("JSON", "{}")


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        ({"pattern": r"^[\w-.]+$"}, "a-b.c", "a b"),
        ({"pattern": r"^\Qv1.\E\d+$"}, "v1.22", "v1x22"),
        ({"$schema": "http://json-schema.org/draft-04/schema#", "type": "object", "required": []}, {}, 1),
        ({"required": ["id", "id"]}, {"id": 1}, {}),
        ({"type": "array", "items": {"$ref": "#unknown"}}, [[]], [1]),
        (NUMBER | {"default": float("nan")}, 1, "a"),
        (STRING | {"examples": "abc"}, "a", 1),
        (
            {"$schema": DRAFT_2020, "properties": {"id": STRING | {"$id": "#/properties/id"}}},
            {"id": ""},
            {"id": 1},
        ),
        ({"$ref": "#/definitions/Page[User]", "definitions": {"Page[User]": STRING}}, "a", 1),
        ({"$ref": "#/definitions/Größe", "definitions": {"Größe": STRING}}, "a", 1),
        ({"items": {"$ref": "#/$defs/Id"}, "definitions": {"Id": STRING}}, ["a"], [1]),
        (STRING | {"definitions": {"unused": {"type": "int"}}}, "a", 1),
    ],
)
def test_flawed_schema_that_confluent_accepts_can_validate_values(
    schema: Any, valid: Any, invalid: Any
) -> None:
    parsed = parse("JSON", json.dumps(schema))
    assert isinstance(parsed, JsonSchema)
    assert validation_error(parsed, valid) == ""
    assert validation_error(parsed, invalid).startswith("the value")


@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        (r"^\p{Alpha}++$", "ab", "ä"),
        ("(?i)^A$", "a", "b"),
        ("^[a-c&&[^b]]$", "c", "b"),
        ("^[]a]$", "]", "b"),
        (r"^\u0041\0102\_$", "AB_", "AB"),
        (r"^\ud83d\ude00$", "\N{GRINNING FACE}", "a"),
    ],
)
def test_patterns_match_as_in_java(pattern: str, matching: str, other: str) -> None:
    assert (matches(pattern, matching), matches(pattern, other)) == (True, False)


def test_id_of_draft_4_does_not_hide_a_change_in_draft_7() -> None:
    def schema(target: Any) -> Any:
        return {"items": {"id": "item", "items": {"$ref": "#/definitions/a"}}, "definitions": {"a": target}}

    assert differences(schema(STRING), schema(NUMBER)) == ["TYPE_CHANGED #/items/items"]


@pytest.mark.slower
def test_long_one_of_can_be_edited_reordered_and_extended() -> None:
    old = [{"const": f"C{number}", "title": f"Country {number}"} for number in range(1000)]
    retitled = [each | {"title": "Other"} for each in old]
    for new in old, old[::-1], retitled, [{"const": "new"}, *retitled]:
        assert differences({"oneOf": old}, {"oneOf": new, "title": "Countries"}) == []
    replaced = [{"const": "new"}, *old[1:]]
    assert differences({"oneOf": old}, {"oneOf": replaced}) == ["COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"]


def test_long_chain_of_definitions_is_compared_to_its_end() -> None:
    def chain(last: Any) -> Any:
        links = {str(n): with_properties(next={"$ref": f"#/definitions/{n + 1}"}) for n in range(300)}
        return {"$ref": "#/definitions/0", "definitions": links | {"300": last}}

    assert differences(chain(INTEGER), chain(NUMBER)) == []
    (difference,) = differences(chain(NUMBER), chain(INTEGER))
    assert difference.startswith("TYPE_NARROWED #/properties/next")


def test_matching_agrees_with_exhaustive_search() -> None:
    rng = seeded_random(1)
    for _ in range(300):
        left, right = ([rng.randrange(6) for _ in range(size)] for size in (4, 5))
        edges = {(i, j) for i in range(4) for j in range(5) if rng.random() < 0.4}
        expected = any(edges.issuperset(enumerate(choice)) for choice in permutations(range(5), 4))
        assert covers_smaller_side(left, right, lambda i, j, edges=edges: (i, j) in edges) == expected
