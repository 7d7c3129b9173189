"""The canonical text of an Avro schema, and the schemas that are rejected."""

import pytest

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, parse

PERSON = '{"type": "record", "name": "com.Person", "fields": [{"name": "age", "type": "int"}]}'


def test_type_is_declared_once_and_then_written_by_its_shortest_name() -> None:
    schema = parse(
        "AVRO", '{"fields": [{"type": ["null", "com.A"], "name": "next"}], "name": "com.A", "type": "record"}'
    )
    assert (
        schema.text
        == '{"type":"record","name":"A","namespace":"com","fields":[{"name":"next","type":["null","A"]}]}'
    )


def test_referenced_type_is_written_by_name() -> None:
    text = '{"type": "record", "name": "com.Team", "fields": [{"name": "first", "type": "com.Person"}]}'
    schema = parse("AVRO", text, [Reference("com.Person", parse("AVRO", PERSON))])
    assert '"type":"Person"' in schema.text
    assert '"fields":[{"name":"age"' in schema.resolved_text
    with pytest.raises(InvalidSchema, match=r"unknown type .com\.Person"):
        parse("AVRO", text)


def test_normalization_sorts_properties() -> None:
    text = '{"type": "bytes", "x": 1, "scale": 2, "precision": 4, "logicalType": "decimal"}'
    schema = parse("AVRO", text)
    assert schema.text == '{"type":"bytes","x":1,"scale":2,"precision":4,"logicalType":"decimal"}'
    assert schema.normalized == '{"type":"bytes","logicalType":"decimal","precision":4,"scale":2,"x":1}'


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("{", "not valid JSON"),
        ("{}", "has no type"),
        ('"number"', "unknown type"),
        ('{"type": "record", "name": "A"}', "fields"),
        ('{"type": "record", "name": "A B", "fields": []}', "not a valid Avro name"),
        ('{"type": "record", "name": "A", "namespace": "my-shop", "fields": []}', "validateNewSchemas=false"),
        ('["int", "int"]', "twice"),
        ("[" * 100_000, "nested too deeply|not valid JSON"),
        ("[" * 300 + "]" * 300, "nested too deeply"),
        (
            '{"type": "record", "name": "A", "fields": [{"name": "a", "type": "int", "default": "1"}]}',
            "not a valid int",
        ),
        (" " * 2_000_000, "characters"),
    ],
)
def test_invalid_schema_is_rejected_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(InvalidSchema, match=reason):
        parse("AVRO", text)


def test_new_field_needs_a_default() -> None:
    old = parse("AVRO", PERSON)
    new = parse("AVRO", PERSON.replace("}]", '}, {"name": "city", "type": "string"}]'))
    assert not old.incompatibilities(new)
    (found,) = new.incompatibilities(old)
    assert found.type == "READER_FIELD_MISSING_DEFAULT_VALUE"
    assert (found.path, found.detail) == ("/fields/1", "city")
    assert "the new schema" in found.message("new", "old").lower()


def test_stored_schema_may_have_invalid_names_and_defaults() -> None:
    fields = '[{"name": "größe", "type": "int", "default": "1"}]'
    text = f'{{"type": "record", "name": "A", "namespace": "my-shop.v1", "fields": {fields}}}'
    assert '"namespace":"my-shop.v1"' in parse("AVRO", text, is_stored=True).text
    for wrong, right in (("my-shop", "shop"), ("größe", "size"), ('"1"', "1")):
        with pytest.raises(InvalidSchema):
            parse("AVRO", text)
        text = text.replace(wrong, right)
    parse("AVRO", text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"type":"bytes","precision":4,"logicalType":"decimal"}', '"logicalType":"decimal","precision":4}'),
        (
            '{"type":"fixed","name":"P","size":16,"a":1,"logicalType":"decimal","precision":38}',
            '16,"logicalType"',
        ),
        ('{"type":"fixed","name":"P","size":16,"a":1,"logicalType":"decimal","precision":39}', '16,"a"'),
        (
            '{"type":"fixed","name":"P","size":16,"a":1,"logicalType":"decimal","precision":100000000}',
            '16,"a"',
        ),
        (PERSON.replace('"int"', f'"double", "default": {10**400}'), '"default":"Infinity"'),
    ],
)
def test_normalization_handles_extreme_numbers(text: str, expected: str) -> None:
    assert expected in parse("AVRO", text).normalized


def test_backslash_before_u_is_not_taken_for_an_escape() -> None:
    text = r'{"type":"int","path":"C:\\u001a\u001A"}'
    assert parse("AVRO", text).text == text
