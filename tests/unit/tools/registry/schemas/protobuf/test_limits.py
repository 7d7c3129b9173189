"""Hostile schemas are rejected quickly, or cost no more than their size. A superlinear cost shows as a test timeout."""

from __future__ import annotations

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from pykbroker.tools.registry.schemas import InvalidSchema, Reference, Schema, parse
from tests.support.registry.protoc import to_base64

PROTO3 = 'syntax = "proto3";'
TOO_LARGE = {
    "an unterminated string": '"' + '\\"' * 200_000,
    "an unterminated comment": "/* " * 300_000,
    "expected an integer": "enum E { A = " + "9" * 900_000 + "; }",
    "at most 512 characters": f"message {'A' * 513} {{}}",
    "longer than 512 characters": f"package {'a.' * 250}a; message {'A' * 20} {{}}",
    "messages are nested more than 60": "message M {" * 100,
    "option is nested more than 60": "option (x) = " + "{a: " * 5000,
    "nested more than 60 levels": "option (x) = " + "[" * 5000,
    "an option is nested": "option (x)" + ".a" * 100 + " = 1;",
    "more than 10000 messages": "message M {" + "message N {}" * 10_000 + "}",
    "the file has more than": to_base64(
        FileDescriptorProto(message_type=[{"name": f"M{n}"} for n in range(10_001)])
    ),
    "formatted schema is longer": "option (x) = " + "{a: " * 58 + "[" + "1," * 40_000 + "]" + "}" * 58 + ";",
}


@pytest.mark.parametrize("reason", TOO_LARGE)
def test_schema_past_a_limit_is_rejected(reason: str) -> None:
    with pytest.raises(InvalidSchema, match=reason):
        parse("PROTOBUF", TOO_LARGE[reason])


def test_options_of_many_extension_ranges_cannot_multiply() -> None:
    text = f'message M {{ extensions {"1, " * 1000} 2 [declaration = {{type: "{"a" * 100_000}"}}]; }}'
    schema = parse("PROTOBUF", text)
    with pytest.raises(InvalidSchema, match="formatted schema is longer"):
        _ = schema.normalized
    with pytest.raises(InvalidSchema, match="descriptor of the schema is larger"):
        _ = schema.serialized


def test_imported_message_is_compared_once() -> None:
    """Each message contains the next one twice, so there are 2**40 paths to the last one."""

    def importing(last_type: str) -> Schema:
        chain = "".join(f"message M{n} {{ M{n + 1} a = 1; M{n + 1} b = 2; }}" for n in range(40))
        imported = parse("PROTOBUF", f"{PROTO3} {chain} message M40 {{ {last_type} a = 1; }}")
        return parse("PROTOBUF", PROTO3 + "message Root { M0 m = 1; }", [Reference("chain.proto", imported)])

    assert len(importing("string").incompatibilities(importing("int32"))) == 1 + 2 * 40 + 1
