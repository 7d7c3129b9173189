"""An input matches the text that Confluent Schema Registry or pykbroker 0354a9da stored for it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.tools.registry.schemas import parse
from tests.support.registry.protoc import compile_to_base64

PROTO3 = 'syntax = "proto3";'
META = PROTO3 + 'import "confluent/meta.proto";'
NOTE = """import "google/protobuf/descriptor.proto";
    extend .google.protobuf.FieldOptions { optional string note = 5000; }"""
ENTRY = "message M { repeated .M.AEntry a = 1; message AEntry { %s string key = 1; bool value = 2; } }"

# Each case has the input, the stored text without its layout, and the requests that match.
TEXTS = {
    "confluent-weak-import": ('import weak "a.proto";', "", "all"),
    "confluent-escapes": (r'option (a) = "\303\251";', 'option (a) = "Ã©";', "all"),
    "old-escapes": (r'option (a) = "\303\251";', 'option (a) = "é";', "all"),
    "old-numbers": ("option (a) = 0x10; option (b) = 1e3;", "option (a) = 16; option (b) = 1000.0;", "all"),
    "old-reserved": (
        "message M { reserved 'a'; reserved 2; reserved 3 to 3; extensions 5, 7; }",
        "message M { reserved 2, 3; reserved 'a'; extensions 5; extensions 7; }",
        "all",
    ),
    "old-json-name": (
        PROTO3 + "message M { M a_b = 1 [json_name = 'aB']; }",
        PROTO3 + "message M { M a_b = 1; }",
        "all",
    ),
    "old-map-from-java": (PROTO3 + ENTRY % "option map_entry = true;", PROTO3 + ENTRY % "", "lookup"),
    "changed-json-name": (
        PROTO3 + "message M { M a_b = 1 [json_name = 'c']; }",
        PROTO3 + "message M { M a_b = 1; }",
        "none",
    ),
    "added-option": ("option (a) = 1;", "", "none"),
}
NORMALIZED_TEXTS = {
    "confluent-rounding": (
        "message M { optional double a = 1 [default = 0.12345, deprecated = true]; }",
        "message M { optional double a = 1 [default = 0.123, deprecated = true]; }",
        "all",
    ),
    "old-options": (
        META + "message M { reserved 4, 3; M a = 1 [deprecated = true, (confluent.field_meta).doc = 'd']; }",
        META + "message M { reserved 4, 3; .M a = 1 [(confluent.field_meta).doc = 'd', deprecated = true]; }",
        "all",
    ),
    "not-normalized": (PROTO3 + "message M { M a = 1; }", PROTO3 + "message M { M a = 1; }", "none"),
}
DESCRIPTORS = {
    "confluent-custom-option": (
        NOTE + "message M { optional M a = 1 [(note) = 'n', lazy = true]; }",
        NOTE + "message M { optional .M a = 1; }",
        "all",
    ),
    "confluent-group": (
        "message M { optional group G = 1 {} }",
        "message M { optional .M.G g = 1; message G {} }",
        "all",
    ),
    "old-map": (
        PROTO3 + "message M { map<bool, M> a = 1; }",
        PROTO3 + "message M { map<bool, .M> a = 1; }",
        "all",
    ),
    "old-map-shifts-message-indexes": (
        PROTO3 + "message M { map<bool, bool> a = 1; message N {} }",
        PROTO3 + "message M { map<bool, bool> a = 1; message N {} }",
        "lookup",
    ),
    "old-tag": (
        META + "message M { string a = 1 [(confluent.field_meta).tags = 'PII']; }",
        META + "message M { string a = 1; }",
        "lookup",
    ),
}


def matching_requests(source: str, stored_text: str, normalize: bool = False) -> str:
    schema, stored = parse("PROTOBUF", source), parse("PROTOBUF", stored_text, is_stored=True)
    assert stored.text != (schema.normalized if normalize else schema.text)
    registers, looks_up = (
        stored.text in schema.equivalent_texts(normalize=normalize, for_lookup=each) for each in (False, True)
    )
    return {(True, True): "all", (False, True): "lookup", (False, False): "none"}[registers, looks_up]


@pytest.mark.parametrize("case", TEXTS)
def test_text_matches_what_was_stored_for_it(case: str) -> None:
    source, stored, expected = TEXTS[case]
    assert matching_requests(source, stored) == expected


@pytest.mark.parametrize("case", NORMALIZED_TEXTS)
def test_normalized_text_matches_what_was_stored_for_it(case: str) -> None:
    source, stored, expected = NORMALIZED_TEXTS[case]
    assert matching_requests(source, stored, normalize=True) == expected


@pytest.mark.parametrize("case", DESCRIPTORS)
def test_descriptor_matches_what_was_stored_for_it(case: str, tmp_path: Path) -> None:
    source, stored, expected = DESCRIPTORS[case]
    assert matching_requests(compile_to_base64(tmp_path, source), stored) == expected
