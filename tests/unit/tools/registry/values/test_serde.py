"""Serializing and deserializing records, with a registry that returns canned responses."""

from __future__ import annotations

from typing import Any
from uuid import UUID

import pytest

from pykbroker.tools.registry.schemas import parse
from pykbroker.tools.registry.values.client import RegisteredSchema, RegistryClient, SchemaUnavailable
from pykbroker.tools.registry.values.exact_json import to_json
from pykbroker.tools.registry.values.framing import Frame
from pykbroker.tools.registry.values.serde import Serializer, decode, deserialize

GUID = "89791762-2336-4186-9674-299b90a802e2"
MESSAGES = (
    'syntax = "proto3"; message A { int32 x = 1; message In { string y = 1; } } message B { bool z = 7; }'
)
PART = {"schema": '{"type": "record", "name": "Part", "fields": [{"name": "a", "type": "int"}]}'}
WHOLE = {
    "schema": '{"type": "array", "items": "Part"}',
    "references": [{"name": "Part", "subject": "a/part", "version": 2}],
}
RESPONSES: dict[str, dict[str, Any]] = {
    "/schemas/ids/1": {"schema": '"int"'},
    "/schemas/ids/2": {"schema": MESSAGES, "schemaType": "PROTOBUF"},
    "/schemas/ids/3": WHOLE,
    "/schemas/ids/4": {"schema": "{}", "schemaType": "JSON"},
    "/subjects/a%2Fpart/versions/2?deleted=true": PART,
    f"/schemas/guids/{GUID}?referenceFormat=qualified": {"schema": '"int"'},
    "/subjects/t-value/versions/latest": {"id": 2, "schema": MESSAGES, "schemaType": "PROTOBUF"},
    "/config/t-value?defaultToGlobal=true": {"compatibilityLevel": "BACKWARD"},
}


class CannedRegistry(RegistryClient):
    def __init__(self) -> None:
        super().__init__("http://user:secret@registry.example:81/x/")
        self.requests: list[str] = []

    def _request(self, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        self.requests.append(path)
        if path not in RESPONSES:
            raise SchemaUnavailable("not result")
        return RESPONSES[path]


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b"\0\0\0\0\x01\x02", 1),
        (b"\x01" + UUID(GUID).bytes + b"\x02", 1),
        (b"\0\0\0\0\x02\0\x08\x05", {"x": 5}),
        (b"\0\0\0\0\x02\x02\x02\x38\x01", {"z": True}),
        (b"\0\0\0\0\x02\x04\0\0\x0a\x01a", {"y": "a"}),
        (b"\0\0\0\0\x02\x08\x05", {"x": 5}),  # Without message indexes, as KafkaJS writes it.
        (b"\0\0\0\0\x03\x02\x02\0", [{"a": 1}]),
        (b"\0\0\0\0\x04[NaN]", ["NaN"]),
        (b"plain", "plain"),
        (b"\0", "\0"),
        (None, None),
    ],
)
def test_value_is_decoded_with_its_schema(data: bytes | None, value: Any) -> None:
    result = deserialize(CannedRegistry(), "value", data)
    assert (result.value, result.error) == (value, "")


def test_guid_can_be_in_a_header() -> None:
    headers = [("__value_schema_id", b"\x01" + UUID(GUID).bytes)]
    assert deserialize(CannedRegistry(), "value", b"\x02", headers).value == 1
    assert deserialize(CannedRegistry(), "key", b"\x02", headers).schema_id is None


def test_schemas_and_failures_are_cached() -> None:
    source = CannedRegistry()
    for _ in range(3):
        assert deserialize(source, "value", b"\0\0\0\0\x01\x02").value == 1
        result = deserialize(source, "value", b"\0\0\0\0\x09\x02")
        assert result == ("\0\0\0\0\t\x02", 9, "not result", True)
    assert source.requests == ["/schemas/ids/1", "/schemas/ids/9"]
    assert source.name == "http://registry.example:81/x"


def test_latest_version_expires_from_the_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    source = CannedRegistry()
    source.latest("t-value")
    source.latest("t-value")
    of_latest = ["/subjects/t-value/versions/latest", "/config/t-value?defaultToGlobal=true"]
    assert source.requests == of_latest
    monkeypatch.setattr("pykbroker.tools.registry.values.client.CACHE_TTL_MS", 0)
    source.latest("t-value")
    source.by_id(1)
    source.by_id(1)
    assert source.requests == of_latest * 2 + ["/schemas/ids/1"]


def test_first_message_that_accepts_the_value_is_written() -> None:
    serialize = Serializer(lambda: CannedRegistry().latest("t-value")).serialize
    assert serialize('{"x": 5}') == b"\0\0\0\0\x02\0\x08\x05"
    assert serialize('{"z": true}') == b"\0\0\0\0\x02\x02\x02\x38\x01"
    with pytest.raises(ValueError, match=r"A: .*B: "):
        serialize('{"q": 1}')


@pytest.mark.parametrize("url", ["", "ftp://x", "http://", "http://x:port", "http://x?y=1"])
def test_invalid_url_is_rejected(url: str) -> None:
    with pytest.raises(ValueError, match=r"URL|[Pp]ort"):
        RegistryClient(url)


EXACT = """syntax = "proto3"; package p;
import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
message M {
  enum E { A = 0; B = 1; }
  message Inner { string text = 1; }
  oneof any_field {
    int64 big_id = 1; float f = 2; bytes b = 3; E e = 4; google.protobuf.Any any = 5; google.protobuf.Duration d = 6;
    google.protobuf.Struct s = 7; google.protobuf.Timestamp t = 8; Inner inner = 9;
  }
}"""


def round_trip(schema_type: str, schema_text: str, text: str, message_type: str | None = None) -> str:
    schema = parse(schema_type, schema_text)
    data = Serializer(lambda: RegisteredSchema(1, schema), message_type=message_type).serialize(text)
    return to_json(decode(schema, Frame(1, data[5:])))


@pytest.mark.parametrize(
    ("typed", "printed"),
    [
        ('{"big_id": 9007199254740993.0}', '{"big_id": "9007199254740993"}'),
        ('{"bigId": "9.007199254740993e15"}', '{"big_id": "9007199254740993"}'),
        ('{"f": 3.4028235e+38}', None),
        ('{"any": {"@type": "type.googleapis.com/p.M.Inner", "text": "hi"}}', None),
        (
            '{"any": {"@type": "type.googleapis.com/google.protobuf.Int64Value", "value": "9007199254740993"}}',
            None,
        ),
        ('{"t": "2026-03-01T10:00:00.250+02:00"}', '{"t": "2026-03-01T08:00:00.250Z"}'),
    ],
)
def test_protobuf_value_is_written_exactly(typed: str, printed: str | None) -> None:
    assert round_trip("PROTOBUF", EXACT, typed) == (printed or typed)


@pytest.mark.parametrize(
    ("typed", "reason"),
    [
        ('{"big_id": 9007199254740993.5}', "not an integer"),
        ('{"big_id": 1, "bigId": 2}', "given twice"),
        ('{"big_id": 1, "big_id": 2}', "appears twice"),
        ('{"f": 16777217}', "would round it to 16777216"),
        ('{"f": 1e-60}', "out of the range"),
        ('{"f": true}', "not a number"),
        ('{"b": "hello world!"}', "not base64"),
        ('{"e": 1.5}', "not an integer"),
        ('{"d": "1.0000000001s"}', "not a Duration"),
        ('{"s": {"id": 9007199254740993}}', "would round"),
        ('{"inner": ""}', "not a JSON object"),
        ('{"any": {"@type": "a/p.Other"}}', "neither declares nor imports"),
    ],
)
def test_protobuf_value_that_would_change_is_rejected(typed: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        round_trip("PROTOBUF", EXACT, typed)


def test_protobuf_message_can_be_named() -> None:
    assert round_trip("PROTOBUF", EXACT, '{"text": "a"}', "M.Inner") == '{"text": "a"}'
    with pytest.raises(ValueError, match=r"only p\.M, p\.M\.Inner"):
        round_trip("PROTOBUF", EXACT, "{}", "Other")


@pytest.mark.parametrize("indexes", [b"\4\0\0", b"\4\0\4"], ids=["Java", "Go"])
def test_nested_message_index_may_count_map_entries(indexes: bytes) -> None:
    text = 'syntax = "proto3"; message A { map<int32, bool> a = 1; map<int32, bool> b = 2; message Line { int32 n = 1; } }'
    assert decode(parse("PROTOBUF", text), Frame(1, indexes + b"\x08\5")) == {"n": 5}


def test_json_numbers_keep_their_digits() -> None:
    typed = '[250.123456789012345678, 1.10, 1e400, 0.1, "\\ud800"]'
    assert round_trip("JSON", "{}", typed) == typed
    with pytest.raises(ValueError, match="maximum"):
        round_trip("JSON", '{"maximum": 1}', "1.00000000000000000001")


def test_top_level_avro_bytes_have_no_length() -> None:
    schema = parse("AVRO", '"bytes"')
    assert Serializer(lambda: RegisteredSchema(1, schema)).serialize('"ab"') == b"\0\0\0\0\1ab"
    assert decode(schema, Frame(1, b"ab")) == "ab"


WIDE = (
    'syntax = "proto3"; message A { repeated A a = 1;'
    + "".join(f"int32 f{n} = {n};" for n in range(2, 2000))
    + "}"
)
ZEROS = '{"type": "array", "items": {"type": "bytes", "logicalType": "decimal", "precision": 2000, "scale": 2000}}'


@pytest.mark.slower
@pytest.mark.parametrize(
    ("schema_type", "text", "data"),
    [("PROTOBUF", WIDE, b"\0" + b"\x0a\0" * 2000), ("AVRO", ZEROS, b"\x80\xf1\x04" + bytes(40_001))],
    ids=["unset fields", "decimals"],
)
def test_small_record_cannot_expand_without_limit(schema_type: str, text: str, data: bytes) -> None:
    with pytest.raises(ValueError, match="more than"):
        decode(parse(schema_type, text), Frame(1, data))
