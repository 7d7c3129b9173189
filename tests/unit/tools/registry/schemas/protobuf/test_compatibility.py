"""The compatibility rules for Protobuf schemas."""

from __future__ import annotations

import pytest

from pykbroker.tools.registry.schemas import Reference, Schema, parse

PROTO3 = 'syntax = "proto3";'


def explicit_map(extra_field: str = "", option: str = "option map_entry = true;") -> str:
    """Return a message with a map in the form that Java clients register."""
    entry = f"message LabelsEntry {{ {option} string key = 1; int32 value = 2; }}"
    return f"message M {{ repeated .M.LabelsEntry labels = 1; {extra_field} {entry} }}"


INCOMPATIBLE = {
    "PACKAGE_CHANGED #/": ("package a;", "package b;"),
    "MESSAGE_REMOVED #/M": ("message M {}", "message N {}"),
    "FIELD_KIND_CHANGED #/M/1": ("message M { int32 a = 1; }", "message M { N a = 1; } message N {}"),
    "FIELD_KIND_CHANGED #/M/2": ("message M { map<string, M> a = 2; }", "message M { repeated M a = 2; }"),
    "FIELD_SCALAR_KIND_CHANGED #/M/2": (
        "message M { map<string, bool> a = 2; }",
        "message M { map<bool, bool> a = 2; }",
    ),
    "FIELD_SCALAR_KIND_CHANGED #/M/G/1": (
        "message M { required group G = 1 { optional int32 a = 1; } }",
        "message M { required group G = 1 { optional string a = 1; } }",
    ),
    "FIELD_SCALAR_KIND_CHANGED #/M/1": ("message M { int32 a = 1; }", "message M { sint32 a = 1; }"),
    "FIELD_NAMED_TYPE_CHANGED #/M/1": (
        "message M { A a = 1; } message A {} message B {}",
        "message M { B a = 1; } message A {} message B {}",
    ),
    "FIELD_NUMERIC_LABEL_CHANGED #/M/1": (
        "message M { optional int32 a = 1; }",
        "message M { repeated int32 a = 1; }",
    ),
    "REQUIRED_FIELD_ADDED #/M/1": ("message M {}", "message M { required int32 a = 1; }"),
    "REQUIRED_FIELD_REMOVED #/M/1": ("message M { required int32 a = 1; }", "message M {}"),
    "ONEOF_FIELD_REMOVED #/M/o/1": (
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
        "message M { oneof o { int32 b = 2; } }",
    ),
    "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o": (
        "message M { optional int32 a = 1; optional int32 b = 2; }",
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
    ),
    "FIELD_MOVED_TO_EXISTING_ONEOF #/M/o": (
        "message M { oneof o { int32 a = 1; } optional int32 b = 2; }",
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
    ),
}
COMPATIBLE = [
    ("message M { int32 a = 1; }", "message M { int64 b = 1; bool c = 2; } message N {}"),
    ("message M { string a = 1; }", "message M { repeated bytes a = 1; }"),
    ("message M { int32 a = 1; int32 b = 2; }", "message M { int32 a = 1; }"),
    ("message M { E a = 1; } enum E { X = 0; }", "message M { int32 a = 1; }"),
    ("message M { map<string, int32> a = 1; }", "message M { map<string, int64> a = 1; }"),
    ("message M { optional int32 a = 1; }", "message M { oneof o { int32 a = 1; int32 b = 2; } }"),
    ("message M { oneof o { int32 a = 1; } }", "message M {}"),
    ("message M { map<string, int32> a = 1; }", "message M {}"),
    ("message M { map<string, int32> labels = 1; }", explicit_map()),
    (explicit_map(), "message M { map<string, int64> labels = 1; }"),
    (explicit_map(), explicit_map("int32 more = 2;")),
    (explicit_map(), "message M {}"),
    ("message M { M a = 1; }", "message M { M a = 1; M b = 2; }"),
]


def errors(reader: Schema, writer: Schema) -> list[str]:
    return [f"{each.type} {each.path}" for each in reader.incompatibilities(writer)]


def errors_of_change(old: str, new: str) -> list[str]:
    syntax = 'syntax = "proto2";' if "required" in old + new else PROTO3
    return errors(parse("PROTOBUF", syntax + new), parse("PROTOBUF", syntax + old, is_stored=True))


@pytest.mark.parametrize("error", INCOMPATIBLE)
def test_incompatible_change_is_reported(error: str) -> None:
    assert errors_of_change(*INCOMPATIBLE[error]) == [error]


@pytest.mark.parametrize(("old", "new"), COMPATIBLE)
def test_compatible_change_is_accepted(old: str, new: str) -> None:
    assert errors_of_change(old, new) == []


def test_change_in_imported_message_is_reported() -> None:
    def importing(field_type: str) -> Schema:
        part = parse("PROTOBUF", f"{PROTO3} package a; message Part {{ {field_type} x = 1; Part next = 2; }}")
        text = PROTO3 + 'import "part.proto"; message Whole { a.Part part = 1; }'
        return parse("PROTOBUF", text, [Reference("part.proto", part)])

    assert errors(importing("int64"), importing("int32")) == []
    assert errors(importing("string"), importing("int32")) == [
        "FIELD_SCALAR_KIND_CHANGED #/Part/1",
        "FIELD_NAMED_TYPE_CHANGED #/Whole/1",
    ]


def test_undefined_types_are_compared_by_name() -> None:
    old = "message M { Gone a = 1; }"
    assert errors_of_change(old, old + "message Gone {}") == []
    assert errors_of_change(old, "message M { M a = 1; }") == ["FIELD_NAMED_TYPE_CHANGED #/M/1"]


@pytest.mark.parametrize(
    "text", [explicit_map("int32 more = 2;"), "message M { map<string, int32> labels = 1; }"]
)
def test_map_stored_without_its_option_accepts_next_version(text: str) -> None:
    """Commit 0354a9da dropped `option map_entry = true` from the stored text."""
    stored = parse("PROTOBUF", PROTO3 + explicit_map(option=""), is_stored=True)
    new = parse("PROTOBUF", PROTO3 + text)
    assert errors(new, stored) == errors(stored, new) == []


def test_new_version_cannot_drop_the_map_entry_option() -> None:
    assert errors_of_change(explicit_map(), explicit_map(option="")) == ["FIELD_KIND_CHANGED #/M/1"]
