"""Schemas that are registered or fetched as descriptors, as Python and .NET clients do."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message_factory import GetMessageClass

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, parse
from pykbroker.tools.registry.schemas.protobuf import well_known
from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema
from tests.support.registry.protoc import compile_to_base64, to_base64

PROTO3 = 'syntax = "proto3";'
TAGGED = """
    syntax = "proto3"; import "confluent/meta.proto";
    message User {
      option (confluent.message_meta) = {};
      map<string, int32> scores = 1;
      optional bytes price = 2 [(confluent.field_meta) = {tags: "PII", params: {key: "scale", value: "2"}},
        deprecated = true];
      reserved 3, 5 to 6;
      message Inner {}
    }"""
# The text that Confluent Schema Registry 8.5 stores for the descriptor. ~ stands for the indentation of a blank line.
TAGGED_STORED = """syntax = "proto3";

import "confluent/meta.proto";

message User {
  reserved 3;
  reserved 5 to 6;

  repeated .User.ScoresEntry scores = 1;
  optional bytes price = 2 [
    deprecated = true,
    (confluent.field_meta) = {
      params: [
        {
          value: "2",
          key: "scale"
        }
      ],
      tags: [
        "PII"
      ]
    }
  ];

  message ScoresEntry {
    option map_entry = true;
~
    string key = 1;
    int32 value = 2;
  }
  message Inner {}
}
""".replace("~", "  ")


def fetch(text: str, *references: Reference) -> Any:
    return FileDescriptorProto.FromString(base64.b64decode(parse("PROTOBUF", text, references).serialized))


def test_descriptor_is_stored_as_confluent_stores_it(tmp_path: Path) -> None:
    assert parse("PROTOBUF", compile_to_base64(tmp_path, TAGGED)).text == TAGGED_STORED


def test_serialized_schema_has_tags_as_extensions() -> None:
    text = (
        PROTO3
        + 'import "confluent/meta.proto"; message M { string a = 1 [(confluent.field_meta).tags = "PII"]; }'
    )
    assert fetch(text).message_type[0].field[0].options.SerializeToString() == b"\x82\x44\x05\x1a\x03PII"


def test_map_does_not_shift_message_indexes() -> None:
    file = fetch(PROTO3 + "message M { map<string, M> by_name = 1; message Inner {} }")
    assert [each.name for each in file.message_type[0].nested_type] == ["Inner", "ByNameEntry"]


def test_text_for_go_clients_compiles_with_the_same_message_indexes(tmp_path: Path) -> None:
    members = (
        "message A {} map<bool, A> a = 1; message B { map<bool, B> b = 1; } map<int32, bool> c = 2; A d = 3;"
    )
    descriptor = compile_to_base64(tmp_path, f"{PROTO3} message M {{ {members} }}")
    text = ProtobufSchema.parse(descriptor, (), is_stored=False).with_map_syntax
    original, recompiled = (
        FileDescriptorProto.FromString(base64.b64decode(each)).message_type[0]
        for each in (descriptor, compile_to_base64(tmp_path, text))
    )
    assert recompiled.nested_type == original.nested_type
    assert sorted(recompiled.field, key=lambda each: each.number) == list(original.field)


def test_serialized_schema_imports_exactly_what_clients_can_load() -> None:
    text = """syntax = "proto3"; import "missing.proto"; import "facade.proto";
        message M { google.type.Date day = 1 [(missing.rule) = 1, deprecated = "yes"]; Part part = 2; }"""
    part = parse("PROTOBUF", "message Part {}")
    facade = parse("PROTOBUF", 'import public "part.proto";', [Reference("part.proto", part)])
    file = fetch(text, Reference("facade.proto", facade))
    assert file.dependency == ["facade.proto", "google/type/date.proto"]
    assert not file.message_type[0].field[0].HasField("options")


def test_descriptor_of_an_edition_keeps_its_features(tmp_path: Path) -> None:
    text = 'edition = "2023"; message M { M inner = 1 [features.message_encoding = DELIMITED]; }'
    stored = parse("PROTOBUF", compile_to_base64(tmp_path, text)).text
    assert (
        stored
        == "\nmessage M {\n  optional .M inner = 1 [features = {\n    message_encoding: DELIMITED\n  }];\n}\n"
    )
    message = GetMessageClass(
        ProtobufSchema.parse(stored, (), is_stored=True).pool.FindMessageTypeByName("M")
    )
    assert message(inner={}).SerializeToString() == b"\x0b\x0c"


def test_uninterpreted_option_is_kept() -> None:
    option = {"name": [{"name_part": "note", "is_extension": True}], "aggregate_value": "a: 1"}
    file = FileDescriptorProto(options={"uninterpreted_option": [option]})
    assert parse("PROTOBUF", to_base64(file)).text == "\noption (note) = {\n  a: 1\n};\n"


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        ({"name": "A {} message B"}, "invalid name"),
        ({"name": "A", "field": [{"name": "a", "oneof_index": 0}]}, "undefined oneof"),
        ({"name": "A", "nested_type": [{"name": "B"}, {"name": "B"}]}, "defines B twice"),
        ({"name": "A", "field": [{"name": "a", "type_name": ".B"}]}, "cannot resolve the type .B"),
    ],
)
def test_malformed_descriptor_is_rejected(message: dict[str, Any], reason: str) -> None:
    with pytest.raises(InvalidSchema, match=reason):
        parse("PROTOBUF", to_base64(FileDescriptorProto(message_type=[message])))


def test_every_well_known_file_can_be_imported() -> None:
    paths = [*well_known.GOOGLE, *well_known.CONFLUENT]
    pool = ProtobufSchema.parse("".join(f'import "{path}";' for path in paths), (), is_stored=False).pool
    assert [pool.FindFileByName(path).name for path in paths] == paths


def test_schema_that_the_library_rejects_cannot_decode_records() -> None:
    schema = ProtobufSchema.parse(PROTO3 + "message A { int32 a = 1; int32 b = 1; }", (), is_stored=False)
    with pytest.raises(ValueError, match="cannot compile the schema"):
        _ = schema.pool
