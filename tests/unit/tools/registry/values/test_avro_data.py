"""Conversion between Avro's binary encoding and the readable JSON form."""

from __future__ import annotations

import io
import json
import math
from typing import Any

import fastavro
import pytest

from pykbroker.tools.registry.schemas import parse
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.schemas.avro.types import AvroType
from pykbroker.tools.registry.values.avro_reader import AvroReader
from pykbroker.tools.registry.values.avro_writer import AvroWriter, JsonForm
from pykbroker.tools.registry.values.exact_json import parse_typed
from tests.support.cost_counters import at_most_lines
from tests.support.seeds import seeded_random


def kind(schema: Any) -> AvroType:
    parsed = parse("AVRO", json.dumps(schema))
    assert isinstance(parsed, AvroSchema)
    return parsed.root


def logical(kind: str, name: str, **more: int) -> dict[str, Any]:
    return {"type": kind, "logicalType": name} | more


ROUND_TRIPS: list[tuple[Any, Any, bytes]] = [
    ("int", -3, b"\x05"),
    ("long", 2**40, b"\x80\x80\x80\x80\x80\x40"),
    ("boolean", True, b"\x01"),
    ("null", None, b""),
    ("string", "é", b"\x04\xc3\xa9"),
    ("string", {"base64": "/w=="}, b"\x02\xff"),
    ("float", 0.1, b"\xcd\xcc\xcc\x3d"),
    ("double", -1.5, b"\0\0\0\0\0\0\xf8\xbf"),
    ("double", "nan", b"\0\0\0\0\0\0\xf8\x7f"),
    ("bytes", {"base64": "/wA="}, b"\x04\xff\0"),
    ({"type": "array", "items": "int"}, [1, 2], b"\x04\x02\x04\0"),
    ({"type": "map", "values": "int"}, {"a": 1}, b"\x02\x02a\x02\0"),
    ({"type": "enum", "name": "E", "symbols": ["X", "Y"]}, "Y", b"\x02"),
    ({"type": "fixed", "name": "F", "size": 2}, "ab", b"ab"),
    (logical("int", "date"), "2026-12-20", b"\x8e\xc5\x02"),
    (logical("int", "time-millis"), "08:00:00.050", b"\xe4\xd0\xbb\x1b"),
    (logical("long", "timestamp-millis"), "1969-12-31T23:59:59.999Z", b"\x01"),
    (logical("long", "timestamp-nanos"), "1970-01-01T00:00:00.000000001Z", b"\x02"),
    (logical("long", "local-timestamp-micros"), "1970-01-01T00:00:01", b"\x80\x89\x7a"),
    (logical("bytes", "decimal", precision=4, scale=2), "-12.50", b"\x04\xfb\x1e"),
    (logical("bytes", "decimal", precision=4, scale=2), "1.28", b"\x04\x00\x80"),
    (["null", "int"], 1, b"\x02\x02"),
    (["null", "int"], None, b"\0"),
    (["int", "long"], {"long": 1}, b"\x02\x02"),
    (["string", {"type": "map", "values": "int"}], {"map": {"string": 1}}, b"\x02\x02\x0cstring\x02\0"),
]


@pytest.mark.parametrize(("schema", "value", "data"), ROUND_TRIPS)
def test_value_converts_in_both_directions(schema: Any, value: Any, data: bytes) -> None:
    assert AvroReader(data).read(kind(schema)) == value
    assert AvroWriter().encode(kind(schema), value) == data


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        (logical("string", "uuid"), "123E4567-e89b-12d3-a456-426614174000", "42"),
        (logical("int", "date"), 2_932_896, 2_932_897),
        (logical("int", "date"), -719_162, -719_163),
        (logical("int", "time-millis"), 86_399_999, 86_400_000),
        (logical("long", "time-micros"), 0, -1),
        (logical("long", "timestamp-millis"), 253_402_300_799_999, 253_402_300_800_000),
        (logical("long", "timestamp-micros"), "0001-01-01T00:00:00Z", "0001-01-01T00:00:00+01:00"),
        (logical("long", "local-timestamp-millis"), 1_766_217_600_000, 1_766_217_600_000_000),
    ],
)
def test_logical_type_accepts_only_what_a_deserializer_reads(schema: Any, valid: Any, invalid: Any) -> None:
    data = AvroWriter().encode(kind(schema), valid)
    assert fastavro.schemaless_reader(io.BytesIO(data), schema) is not None
    with pytest.raises(ValueError, match="does not fit the type"):
        AvroWriter().encode(kind(["null", schema]), invalid)


def test_missing_fields_get_their_defaults() -> None:
    schema = {
        "type": "record",
        "name": "a.Node",
        "fields": [
            {"name": "at", "type": logical("long", "timestamp-millis"), "default": 1},
            {"name": "raw", "type": "bytes", "default": "\u00ff"},
            {"name": "next", "type": ["null", "a.Node"], "default": None},
        ],
    }
    data = AvroWriter().encode(kind(schema), {"next": {}})
    node = {"at": "1970-01-01T00:00:00.001Z", "raw": {"base64": "/w=="}}
    assert AvroReader(data).read(kind(schema)) == node | {"next": node | {"next": None}}


@pytest.mark.parametrize(
    ("schema", "value", "reason"),
    [
        ("int", 2**31, "the value is 2147483648, which does not fit the type int"),
        ("int", True, "int"),
        ("string", 5, "string"),
        ({"type": "array", "items": "int"}, [1, "x"], r"the value\[1\]"),
        ({"type": "record", "name": "A", "fields": []}, {"b": 1}, "'b'"),
        (
            {"type": "record", "name": "A", "fields": [{"name": "a", "type": "int"}]},
            {},
            "the value.a is missing",
        ),
        (["null", "int"], "x", "null, int"),
        (logical("int", "date"), "yesterday", "write it as 2026-12-20"),
        (logical("bytes", "decimal", precision=2, scale=0), "123", "digits"),
    ],
)
def test_value_that_does_not_fit_is_rejected(schema: Any, value: Any, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        AvroWriter().encode(kind(schema), value)


@pytest.mark.parametrize(
    ("schema", "data"),
    [
        ("string", b"\x20a"),
        ("string", b"\x01"),
        ("int", b""),
        ("int", b"\x80\x80\x80\x80\x10"),
        ("int", b"\x02\x02"),
        (["null"], b"\x04"),
        ({"type": "array", "items": "null"}, b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f"),
    ],
)
def test_damaged_data_is_rejected(schema: Any, data: bytes) -> None:
    with pytest.raises(ValueError, match=r"damaged|follow|more values"):
        AvroReader(data).read(kind(schema))


def test_random_values_match_fastavro() -> None:
    rng = seeded_random(2)
    schema: Any = {
        "type": "record",
        "name": "A",
        "fields": [
            {"name": "a", "type": ["null", "long", "string"]},
            {"name": "b", "type": {"type": "array", "items": ["null", "A"]}},
            {"name": "c", "type": {"type": "map", "values": "double"}},
        ],
    }

    def random_value(depth: int) -> Any:
        return {
            "a": rng.choice([None, rng.getrandbits(62) - 2**61, "x" * rng.randrange(99)]),
            "b": [random_value(depth + 1) for _ in range(rng.randrange(3))] if depth < 4 else [None],
            "c": {str(each): rng.gauss(0, 9) for each in range(rng.randrange(3))},
        }

    for _ in range(100):
        value, stream = random_value(0), io.BytesIO()
        fastavro.schemaless_writer(stream, schema, value)
        assert AvroWriter().encode(kind(schema), value) == stream.getvalue()
        assert AvroReader(stream.getvalue()).read(kind(schema)) == value
    assert math.isinf(float(AvroReader(b"\0\0\x80\x7f").read(kind("float"))))


MILLIS, MONEY = logical("long", "timestamp-millis"), logical("bytes", "decimal", precision=38, scale=18)


def record(name: str, **fields: Any) -> dict[str, Any]:
    return {
        "type": "record",
        "name": name,
        "fields": [{"name": key, "type": each} for key, each in fields.items()],
    }


@pytest.mark.parametrize(
    ("schema", "typed", "printed"),
    [
        (MONEY, "250.123456789012345678", "250.123456789012345678"),
        (["null", MONEY], "1e2", "100.000000000000000000"),
        (logical("bytes", "decimal", precision=3, scale=1), '"12.500"', "12.5"),
        (["null", MILLIS], "1772359200000", "2026-03-01T10:00:00Z"),
        (["null", logical("int", "date")], "1", "1970-01-02"),
        (MILLIS, '"2026-03-01T08:00:00.250000+00:00"', "2026-03-01T08:00:00.250Z"),
        (MILLIS, '"2026-03-01 10:00:00,25+02"', "2026-03-01T08:00:00.250Z"),
        (
            logical("long", "timestamp-nanos"),
            '"2026-03-01T10:00:00.123456789+0200"',
            "2026-03-01T08:00:00.123456789Z",
        ),
        (["float", "double"], "3.141592653589793", {"double": 3.141592653589793}),
        (["double", MONEY], "250.123456789012345678", "250.123456789012345678"),
        (["null", "double"], '"NaN"', {"double": "nan"}),
        ("float", "3.14159265358979", 3.1415927),
        ([record("A", x="int"), record("B", x="string")], '{"x": "a"}', {"B": {"x": "a"}}),
    ],
)
def test_typed_value_is_written_exactly(schema: Any, typed: str, printed: Any) -> None:
    assert AvroReader(AvroWriter().encode(kind(schema), parse_typed(typed))).read(kind(schema)) == printed


@pytest.mark.parametrize(
    ("schema", "typed", "reason"),
    [
        (["null", MONEY], "0.1234567890123456789", "more than 18 digits after"),
        (logical("bytes", "decimal", precision=1), '{"base64": "Ga49"}', "more than 1 digits before"),
        (MONEY, "1e20", "more than 20 digits before"),
        (MONEY, '"1e999999999"', "out of range"),
        (MONEY, '"NaN"', "not a number"),
        (["null", MILLIS], '"2026-03-01T08:00:00.2501Z"', "only 3 digits"),
        (MILLIS, '"2026-03-01T08:00.5Z"', "write it as"),
        (logical("int", "time-millis"), '"08:00:00+02:00"', "cannot store a UTC offset"),
        (
            logical("long", "local-timestamp-millis"),
            '"2026-03-01T08:00:00+02:00"',
            "cannot store a UTC offset",
        ),
        ("double", "9007199254740993", "would round it"),
        ("double", "1e400", "out of the range"),
        ("float", "1e-60", "out of the range"),
    ],
)
def test_value_that_would_change_is_rejected(schema: Any, typed: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        AvroWriter().encode(kind(schema), parse_typed(typed))


def test_bytes_inside_a_default_are_latin_1() -> None:
    field = {"name": "a", "type": {"type": "array", "items": ["bytes", "null"]}, "default": ["\u00ff"]}
    assert (
        AvroWriter().encode(kind({"type": "record", "name": "A", "fields": [field]}), {})
        == b"\x02\0\x02\xff\0"
    )


def test_default_that_exceeds_the_precision_is_rejected() -> None:
    field = {"name": "a", "type": logical("bytes", "decimal", precision=1), "default": "a"}
    with pytest.raises(ValueError, match=r"its default .* more than 1 digits"):
        AvroWriter().encode(kind({"type": "record", "name": "A", "fields": [field]}), {})


def test_avro_json_requires_wrapped_unions() -> None:
    union = kind(["null", "bytes"])
    assert AvroWriter(JsonForm.AVRO_JSON).encode(union, {"bytes": "\u00ff"}) == b"\x02\x02\xff"
    with pytest.raises(ValueError, match="TYPE is one of null, bytes"):
        AvroWriter(JsonForm.AVRO_JSON).encode(union, "a")


def test_nested_ambiguous_unions_take_linear_time() -> None:
    schema = kind(record("A", next=["null", "A", record("B", next=["null", "A", "B"])]))
    value: Any = 1
    for _ in range(60):
        value = {"next": value}
    with at_most_lines(50_000), pytest.raises(ValueError, match="is 1, which does not fit"):
        AvroWriter().encode(schema, value)
