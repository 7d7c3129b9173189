"""The stored text of a Protobuf schema. The expected texts are those of Confluent Schema Registry 8.5."""

from __future__ import annotations

import pytest

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, parse

PROTO3 = 'syntax = "proto3";\n'
ORDER = """
syntax = "proto3"; // a comment
package shop.v1;
import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";
option java_package = "com.example";
/* of several /
   lines */
enum Unused {}
message Order {
  option deprecated = true;
  repeated google.protobuf.Timestamp at = 8 [(confluent.field_meta).tags = "A", (note) = [1, 2],
    (confluent.field_meta).doc = "d"];
  int64 id = 1 [(confluent.field_meta) = {tags: "PII" doc: 'the "number"', tags: ["X"]}];
  optional string the_note = 2 [json_name = "theNote", deprecated = true];
  map<string, Line> lines = 3;
  oneof payment { .shop.v1.Order.Line gift = 5; string card = 4; }
  reserved 10 to max, 6 to 6; reserved 7; reserved "old", "gone";
  enum State { DONE = 0x1; NEW = 0; }
  message Line {
    repeated Line.LabelsEntry labels = 1 [(weight) = 1.50];
    message LabelsEntry { option map_entry = true; string key = 1; State value = 2; }
  }
}
service Orders { rpc Get (Order) returns (stream Order) { option deprecated = true; } }
"""
# Blank lines in a nested message are indented, and ~ stands for one level.
STORED = r"""syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "com.example";

message Order {
  reserved 10 to max, 6 to 6;
  reserved 7;
  reserved "old", "gone";

  option deprecated = true;

  repeated google.protobuf.Timestamp at = 8 [
    (confluent.field_meta).tags = "A",
    (note) = [
      1,
      2
    ],
    (confluent.field_meta).doc = "d"
  ];
  int64 id = 1 [(confluent.field_meta) = {
    tags: [
      "PII",
      "X"
    ],
    doc: "the \"number\""
  }];
  optional string the_note = 2 [
    deprecated = true,
    json_name = "theNote"
  ];
  map<string, Line> lines = 3;

  oneof payment {
    .shop.v1.Order.Line gift = 5;
    string card = 4;
  }

  message Line {
    repeated Line.LabelsEntry labels = 1 [(weight) = 1.50];
~
    message LabelsEntry {
      option map_entry = true;
~~
      string key = 1;
      State value = 2;
    }
  }
  enum State {
    DONE = 1;
    NEW = 0;
  }
}
enum Unused {}

service Orders {
  rpc Get (Order) returns (stream Order) {
    option deprecated = true;
  };
}
""".replace("~", "  ")
NORMALIZED = r"""syntax = "proto3";
package shop.v1;

import "confluent/meta.proto";
import "google/protobuf/timestamp.proto";

option java_package = "com.example";

message Order {
  reserved 6;
  reserved 7;
  reserved 10 to max;
  reserved "gone";
  reserved "old";

  option deprecated = true;

  int64 id = 1 [(confluent.field_meta) = {
    doc: "the \"number\"",
    tags: [
      "PII",
      "X"
    ]
  }];
  optional string the_note = 2 [
    deprecated = true,
    json_name = "theNote"
  ];
  map<string, .shop.v1.Order.Line> lines = 3;
  repeated .google.protobuf.Timestamp at = 8 [
    (confluent.field_meta) = {
      doc: "d",
      tags: "A"
    },
    (note) = [
      1,
      2
    ]
  ];

  oneof payment {
    string card = 4;
    .shop.v1.Order.Line gift = 5;
  }

  message Line {
    map<string, .shop.v1.Order.State> labels = 1 [(weight) = 1.5];
  }
  enum State {
    NEW = 0;
    DONE = 1;
  }
}
enum Unused {}

service Orders {
  rpc Get (.shop.v1.Order) returns (stream .shop.v1.Order) {
    option deprecated = true;
  };
}
"""


def test_stored_text_equals_confluents() -> None:
    assert parse("PROTOBUF", ORDER).text == STORED
    assert parse("PROTOBUF", STORED).text == STORED


def test_normalized_text_equals_confluents() -> None:
    assert parse("PROTOBUF", ORDER).normalized == NORMALIZED
    assert parse("PROTOBUF", NORMALIZED).normalized == NORMALIZED


def test_ignore_extensions_keeps_only_confluents_options() -> None:
    text = """
        message M { optional int32 a = 1 [(note) = 1, (confluent.field_meta).doc = "d"]; extensions 5; }
        extend M { optional int32 b = 5; }"""
    expected = '\nmessage M {\n  optional int32 a = 1 [(confluent.field_meta).doc = "d"];\n}\n'
    assert parse("PROTOBUF", text).without_extensions == expected


def test_field_names_are_those_of_top_level_messages() -> None:
    assert sorted(parse("PROTOBUF", ORDER).field_names) == ["at", "id", "lines", "the_note"]


@pytest.mark.parametrize(
    "text",
    [
        'import "checks/checks.proto"; message A { string a = 1 [(checks.min) = 1]; }',
        "message A { google.protobuf.Timestamp at = 1; }",
        "enum Size { UNKNOWN = 0; } enum Color { UNKNOWN = 0; }",
        "enum Size { SMALL = 1; }",
        "message A { int32 a = 1; int32 b = 1; }",
        "message A { map<string, Undefined> a = 1; }",
        "package my-company.orders; message A { string order-id = 1; }",
        r'option (pattern) = "\d+";',
    ],
)
def test_file_that_only_confluent_accepts_is_accepted(text: str) -> None:
    stored = parse("PROTOBUF", PROTO3 + text).text
    assert parse("PROTOBUF", stored).text == stored


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("\N{BYTE ORDER MARK}package a . b;", "package a.b;"),
        ("message M { repeated.M m = 1; }", "repeated .M m = 1;"),
        ("message M { int32 a = 010; }", "optional int32 a = 8;"),
        ("option (a) = - 1e+3;", "option (a) = -1e3;"),
        ("option (a) = { b < > };", "option (a) = {\n  b: {\n  }\n};"),
        ('message M { optional bytes a = 1 [default = "a b\\xff"]; }', r'[default = "a b\377"];'),
        ('import weak "a.proto";', 'import weak "a.proto";'),
    ],
)
def test_text_that_confluent_rejects_or_misreads_keeps_its_meaning(text: str, expected: str) -> None:
    assert expected in parse("PROTOBUF", text).text


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("message M {\n int32 a = 8.5; }", "line 3: expected an integer from"),
        ("message M { N a = 1; }", "cannot resolve the type N in M"),
        ("service S { rpc Get (N) returns (N); }", "cannot resolve the type N:"),
        ("extend N { int32 a = 1; }", "cannot resolve the type N:"),
        ("message M {", "expected '}' but found the end of the file"),
        ("message M {} enum M {}", "M is already defined"),
        ("message \N{SNOWMAN} {}", "line 2: expected a name but found '\N{SNOWMAN}'"),
        ("message M { required int32 a = 1; }", "not allowed in proto3"),
        ("message M { repeated map<string, M> a = 1; }", "a map field cannot have a label"),
        ("message M { map<float, M> a = 1; }", "key of a map"),
        ("message M { oneof o { repeated M a = 1; } }", "in a oneof cannot have a label"),
        ('option x = "\\xzz";', "valid escapes"),
        ('option x = "\\ud800";', "valid escapes"),
        ('option x = "a;', "an unterminated string"),
        ("/* message M {}", "an unterminated comment"),
        (PROTO3, "must appear once"),
        ('edition = "2023";', "editions are not supported"),
    ],
)
def test_invalid_schema_is_rejected_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(InvalidSchema, match=reason):
        parse("PROTOBUF", PROTO3 + text)


def test_imported_schema_may_use_undefined_types() -> None:
    schema = parse("PROTOBUF", PROTO3 + "message M { Gone a = 1; }", is_stored=True)
    assert "Gone a = 1;" in schema.text
    for form in "normalized", "serialized":
        with pytest.raises(InvalidSchema, match="cannot resolve the type Gone"):
            getattr(schema, form)


def test_reference_must_be_a_protobuf_schema() -> None:
    with pytest.raises(InvalidSchema, match="not a Protobuf schema"):
        parse("PROTOBUF", PROTO3, [Reference("a.proto", parse("AVRO", '"int"'))])
