"""Parsing and comparing take bounded time, however the parts of a schema refer to each other."""

from __future__ import annotations

import json

import pytest

from pykbroker.tools.registry import schemas
from pykbroker.tools.registry.schemas import InvalidSchema, Reference, budget, parse
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.values.avro_writer import AvroWriter


@pytest.mark.parametrize(
    ("kind", "text", "name"),
    [
        ("AVRO", '{{"type": "record", "name": "R{0}", "fields": []}}', "R{0}{1}"),
        ("JSON", '{{"title": "{0}"}}', "{0}{1}.json"),
        ("PROTOBUF", "message M{0} {{}}", "{0}{1}.proto"),
    ],
)
def test_shared_references_are_followed_once(kind: str, text: str, name: str) -> None:
    """Each schema refers to the previous one under two names."""
    schema = parse(kind, text.format(0))
    for number in range(1, 40):
        references = [Reference(name.format(number, way), schema) for way in "ab"]
        schema = parse(kind, text.format(number), references)
    assert not schema.incompatibilities(schema)
    assert schema.normalized


@pytest.mark.slower
def test_repeated_declarations_do_not_expand_their_references() -> None:
    big = ",".join(f'{{"name": "f{each}", "type": "int"}}' for each in range(2000))
    first = f'{{"type": "record", "name": "B", "fields": [{big}]}}'
    again = '{"type": "record", "name": "A", "fields": [{"name": "b", "type": "B"}]}'
    fields = ",".join(f'{{"name": "g{each}", "type": {again}}}' for each in range(3000))
    text = f'{{"type": "record", "name": "C", "fields": [{{"name": "b", "type": {first}}}, {fields}]}}'
    assert parse("AVRO", text).text.count('"name":"A"') == 1


def test_nested_defaults_are_validated_once() -> None:
    """Each record contains the previous one twice."""
    text = '{"type": "record", "name": "R0", "fields": []}'
    for number in range(1, 50):
        first = f'{{"name": "a", "type": {text}, "default": {{}}}}'
        fields = f'{first}, {{"name": "b", "type": "R{number - 1}", "default": {{}}}}'
        text = f'{{"type": "record", "name": "R{number}", "fields": [{fields}]}}'
    schema = parse("AVRO", text)
    assert isinstance(schema, AvroSchema)
    assert AvroWriter().encode(schema.root, {}) == b""


def test_too_many_pattern_matches_are_incompatible() -> None:
    old = {"properties": {f"a{each}": {} for each in range(2000)}, "additionalProperties": False}
    new = {"patternProperties": {f"^b{each}": {} for each in range(2000)}, "additionalProperties": False}
    (found,) = parse("JSON", json.dumps(new)).incompatibilities(parse("JSON", json.dumps(old)))
    assert found.type == "TOO_MANY_TYPES"


def test_stored_text_may_exceed_the_length_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """The canonical text has more whitespace than the request had."""
    text = "message A{string a=1;string b=2;string c=3;}"
    monkeypatch.setattr(schemas, "MAX_LENGTH", len(text))
    stored = parse("PROTOBUF", text).text
    assert parse("PROTOBUF", stored, is_stored=True).text == stored
    with pytest.raises(InvalidSchema, match="characters"):
        parse("PROTOBUF", stored)


def test_union_of_many_records_can_evolve() -> None:
    records = [{"type": "record", "name": f"Event{number}", "fields": []} for number in range(1500)]
    old, new = parse("AVRO", json.dumps(records[1:])), parse("AVRO", json.dumps(records))
    assert new.incompatibilities(old) == []
    assert [each.type for each in old.incompatibilities(new)] == ["MISSING_UNION_BRANCH"]


def test_long_namespace_used_often_is_rejected() -> None:
    fields = [{"name": f"f{number}", "type": "R"} for number in range(1000)]
    with pytest.raises(InvalidSchema, match="full names"):
        parse(
            "AVRO", json.dumps({"type": "record", "name": "R", "namespace": "n" * 100_000, "fields": fields})
        )


def test_default_that_exceeds_the_budget_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budget, "MAX_STEPS", 100)
    field = {"name": "a", "type": {"type": "array", "items": "int"}, "default": [0] * 200}
    with pytest.raises(InvalidSchema, match="too complex"):
        parse("AVRO", json.dumps({"type": "record", "name": "R", "fields": [field]}))
