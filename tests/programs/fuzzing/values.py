"""Fuzz the value codecs with random schemas, valid data, damaged data and damaged JSON.

    python -m tests.programs.fuzzing.values CPU_SECONDS [FIRST_SEED]

Each seed checks that
- whatever `consume` prints for valid data, `produce` writes back to the same value;
- whatever `produce` accepts, `consume` can print;
- everything else raises ValueError, and nothing else.

On the command line, which needs Unix, a seed also fails if it takes more than one second of CPU time or 1 GiB of memory.
"""

from __future__ import annotations

import faulthandler
import json
import random
import signal
import struct
import sys
import time
from collections import Counter
from functools import cache
from itertools import count
from typing import Any
from uuid import UUID

from google.protobuf.descriptor import FieldDescriptor

from pykbroker.tools.registry.schemas import InvalidSchema, Schema, parse
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.schemas.avro.types import AvroType, Container, Enum, Fixed, Record, Union
from pykbroker.tools.registry.values.client import RegisteredSchema
from pykbroker.tools.registry.values.exact_json import parse_stored, to_json
from pykbroker.tools.registry.values.framing import Frame, encode_varint
from pykbroker.tools.registry.values.protobuf_data import new_message
from pykbroker.tools.registry.values.serde import Serializer, decode

NAMES = ["a", "base64", "string", "null", "map", "long", "value", "T0", "T1"]
TEXTS = [*NAMES, "", "nan", "NaN", "-Infinity", "12.50", "2026-03-01", "é\x7f\u2028\0", "\U0001f600", "/w=="]
FRAGMENTS = [
    *map(
        json.dumps,
        [*TEXTS, "\ud800", "08:00:00.5", "9999-12-31T23:59:59.999999999-23:59", "1e999999999", "1.5s"],
    ),
    *"null true [] {} -0 -0.0 0.1 1.10 1e400 1e-400 1e3999 16777217 9007199254740993 -9223372036854775809".split(),  # noqa: SIM905
    "250.123456789012345678",
    "9" * 3999,
    '{"base64": "/w=="}',
    '{"base64": 1}',
    '{"@type": "a/fuzz.All"}',
    '{"@type": "a/google.protobuf.Any", "value": {}}',
    "[" * 390 + "]" * 390,
    "[" * 2000 + "]" * 2000,
]
LOGICAL = {
    "int": ["date", "time-millis"],
    "long": [
        "time-micros",
        "timestamp-millis",
        "timestamp-micros",
        "timestamp-nanos",
        "local-timestamp-millis",
    ],
    "string": ["uuid"],
    "bytes": ["decimal", "big-decimal"],
}
FIRST_SECOND, END_SECOND = -62_135_596_800, 253_402_300_800  # of the years 1 to 9999
TIME_RANGES = {
    "date": range(FIRST_SECOND // 86_400, END_SECOND // 86_400),
    "time-millis": range(86_400 * 10**3),
    "time-micros": range(86_400 * 10**6),
    "timestamp-millis": range(FIRST_SECOND * 10**3, END_SECOND * 10**3),
    "timestamp-micros": range(FIRST_SECOND * 10**6, END_SECOND * 10**6),
    "local-timestamp-millis": range(FIRST_SECOND * 10**3, END_SECOND * 10**3),
}
"""The values that deserializers accept. All of timestamp-nanos are valid."""
SCALARS = "double float int32 int64 uint32 uint64 sint64 fixed64 sfixed32 bool string bytes Color All"
WELL_KNOWN = "Any Timestamp Duration Struct Value ListValue Empty Int64Value FloatValue BytesValue BoolValue"
JSON_SCHEMAS = [
    "{}",
    '{"anyOf": [{"type": "number", "multipleOf": 0.01}, {"items": {"$ref": "#"}, "uniqueItems": true, "pattern": "a*"}]}',
]


def random_avro_schema(rng: random.Random, declared: list[str], depth: int = 0) -> Any:
    choice = rng.choice(
        ["primitive"] * 3
        + ["enum", "fixed", "known"]
        + ["record", "union", "union", "array", "map"] * (depth < 4)
    )
    name = f"T{len(declared)}"
    if choice in ("record", "enum", "fixed"):
        declared.append(name)
    precision = rng.choice([1, 4, 38, 5000])
    decimal = {"precision": precision, "scale": rng.choice([0, 1, precision])}
    match choice:
        case "record":
            fields = [
                {"name": each, "type": random_avro_schema(rng, declared, depth + 1)}
                for each in rng.sample(NAMES, rng.randrange(4))
            ]
            defaults = [
                {"default": rng.choice([None, 1, 0.5, "a", "\u20ac", [], {}])} if rng.random() < 0.3 else {}
                for _ in fields
            ]
            return {
                "type": choice,
                "name": name,
                "fields": [a | b for a, b in zip(fields, defaults, strict=True)],
            }
        case "union":
            return [random_avro_schema(rng, declared, depth + 1) for _ in range(rng.randint(1, 4))]
        case "array" | "map":
            return {
                "type": choice,
                "items" if choice == "array" else "values": random_avro_schema(rng, declared, depth + 1),
            }
        case "enum":
            return {"type": choice, "name": name, "symbols": rng.sample([*NAMES, "nan"], 2)}
        case "fixed":
            logical = rng.choice(["decimal", "uuid", "duration", ""])
            return {
                "type": choice,
                "name": name,
                "size": rng.choice([0, 2, 12, 16]),
                "logicalType": logical,
                **decimal,
            }
        case "known" if declared:
            return rng.choice(declared)
    kind = rng.choice(["null", "boolean", "float", "double", *LOGICAL, *LOGICAL])
    return {"type": kind, "logicalType": rng.choice([*LOGICAL.get(kind, ()), ""]), **decimal}


def random_integer(rng: random.Random, bits: int) -> int:
    magnitude = rng.choice([rng.getrandbits(rng.randrange(bits)), 2 ** (bits - 1) - 1, 0])
    return rng.choice([magnitude, ~magnitude])


def random_float(rng: random.Random, code: str) -> float:
    special = [0.0, -0.0, 0.1, float("inf"), float("nan"), 3.4028234663852886e38, 2.0**53, 1e-45]
    (number,) = struct.unpack(code, rng.randbytes(struct.calcsize(code)))
    return rng.choice([*special, *[float("nan") if number != number else number] * 8])


def random_avro_data(rng: random.Random, kind: AvroType, depth: int = 0) -> bytes:
    """Encode a valid random value without the code under test. Raise RecursionError if the value does not end."""
    if depth > 12:
        raise RecursionError
    if isinstance(kind, Record):
        return b"".join(random_avro_data(rng, field.type, depth + 1) for field in kind.fields)
    if isinstance(kind, Union):
        position = rng.randrange(len(kind.branches))
        return encode_varint(position) + random_avro_data(rng, kind.branches[position], depth + 1)
    if isinstance(kind, Container):
        keys = [
            sized(key.encode()) if kind.kind == "map" else b"" for key in rng.sample(TEXTS, rng.randrange(3))
        ]
        items = b"".join(key + random_avro_data(rng, kind.items, depth + 1) for key in keys)
        return (encode_varint(len(keys)) + items if keys else b"") + b"\0"
    if isinstance(kind, Enum):
        return encode_varint(rng.randrange(len(kind.symbols)))
    logical = kind.properties.get("logicalType")
    if logical in TIME_RANGES:
        valid = TIME_RANGES[logical]
        return encode_varint(rng.choice([rng.choice(valid), valid[0], valid[-1], 0]))
    if (kind.kind, logical) == ("string", "uuid"):
        return sized(str(UUID(bytes=rng.randbytes(16))).encode())
    if kind.kind in ("int", "long"):
        return encode_varint(random_integer(rng, 32 if kind.kind == "int" else 64))
    if kind.kind in ("float", "double"):
        return struct.pack(f"<{kind.kind[0]}", random_float(rng, f"<{kind.kind[0]}"))
    if kind.kind in ("null", "boolean"):
        return b"" if kind.kind == "null" else bytes([rng.randrange(2)])
    size = kind.size if isinstance(kind, Fixed) else None
    if logical == "decimal" and size != 0:
        unscaled = rng.randrange(10 ** min(kind.properties["precision"], 4 if size else 38)) * rng.choice(
            [1, -1]
        )
        data = unscaled.to_bytes(
            size or (~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1, signed=True
        )
    else:
        data = (
            rng.randbytes(size)
            if size is not None
            else rng.choice([rng.choice(TEXTS).encode(), rng.randbytes(3)])
        )
    return data if size is not None else sized(data)


def sized(data: bytes) -> bytes:
    return encode_varint(len(data)) + data


@cache
def protobuf_schema(syntax: str) -> Any:
    imports = "".join(
        f'import "google/protobuf/{name}.proto";'
        for name in ("any", "timestamp", "duration", "struct", "empty", "wrappers")
    )
    types = [*SCALARS.split(), *(f"google.protobuf.{name}" for name in WELL_KNOWN.split())]
    keys = ["string", "int64", "bool"]
    fields = [f"{label} {kind}" for kind in types for label in ("optional", "repeated")]
    fields += [f"map<{keys[number % 3]}, {kind}>" for number, kind in enumerate(types)]
    body = "".join(f"{field} field_{number} = {number};" for number, field in enumerate(fields, 1))
    text = f'syntax = "{syntax}"; package fuzz; {imports} message All {{ {body} }} enum Color {{ RED = 0; BLUE = 1; }}'
    return parse("PROTOBUF", text)


def random_protobuf_scalar(rng: random.Random, field: Any) -> Any:
    if field.type == FieldDescriptor.TYPE_BYTES:
        return rng.randbytes(rng.randrange(5))
    return {
        FieldDescriptor.CPPTYPE_INT32: random_integer(rng, 32),
        FieldDescriptor.CPPTYPE_INT64: random_integer(rng, 64),
        FieldDescriptor.CPPTYPE_UINT32: rng.getrandbits(32),
        FieldDescriptor.CPPTYPE_UINT64: rng.getrandbits(64),
        FieldDescriptor.CPPTYPE_FLOAT: random_float(rng, "<f"),
        FieldDescriptor.CPPTYPE_DOUBLE: random_float(rng, "<d"),
        FieldDescriptor.CPPTYPE_BOOL: rng.random() < 0.5,
        FieldDescriptor.CPPTYPE_ENUM: rng.randrange(2),
        FieldDescriptor.CPPTYPE_STRING: rng.choice(TEXTS),
    }[field.cpp_type]


def fill_message(rng: random.Random, schema: Any, message: Any, depth: int = 0) -> None:
    """Set random fields to valid values."""
    message.SetInParent()
    match message.DESCRIPTOR.name:
        case "Any":
            inner = new_message(schema, [0])
            fill_message(rng, schema, inner, depth + 1)
            message.Pack(inner, deterministic=True)
        case "Timestamp" | "Duration":
            message.FromNanoseconds(random_integer(rng, 64))
        case "Struct":
            message.update(
                {rng.choice(TEXTS): rng.choice([None, 0.1, 2.0**53, 1e22, 2.0**70, [True, {}], "a"])}
            )
        case "ListValue":
            message.extend([rng.random(), None])
        case "Value":
            message.number_value = rng.choice([1, 0.1, 1e300])
        case _:
            fields = [*message.DESCRIPTOR.fields]
            for field in rng.sample(fields, min(len(fields), 3 if depth < 3 else 0)):
                fill_field(rng, schema, message, field, depth + 1)


def fill_field(rng: random.Random, schema: Any, message: Any, field: Any, depth: int) -> None:
    target = getattr(message, field.name)
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        key_field, value_field = field.message_type.fields
        key = random_protobuf_scalar(rng, key_field)
        if value_field.message_type is None:
            target[key] = random_protobuf_scalar(rng, value_field)
        else:
            fill_message(rng, schema, target[key], depth)
    elif field.message_type is not None:
        fill_message(rng, schema, target.add() if field.is_repeated else target, depth)
    elif field.is_repeated:
        target.append(random_protobuf_scalar(rng, field))
    else:
        setattr(message, field.name, random_protobuf_scalar(rng, field))


def random_record(rng: random.Random) -> tuple[Schema, bytes]:
    """Return a schema and valid data for it. Raise InvalidSchema or RecursionError."""
    schema_type = rng.choice(["AVRO"] * 6 + ["PROTOBUF"] * 2 + ["JSON"])
    if schema_type == "AVRO":
        schema = parse("AVRO", json.dumps(random_avro_schema(rng, [])), is_stored=True)
        assert isinstance(schema, AvroSchema)
        data = random_avro_data(rng, schema.root)
        return schema, data[1:] if schema.root.kind == "bytes" else data
    if schema_type == "JSON":
        text = rng.choice(JSON_SCHEMAS)
        numbers = [
            f"{rng.getrandbits(80)}.{rng.randrange(100):02}",
            f"{rng.randrange(9)}E+{rng.randrange(30, 500)}",
        ]
        return (
            parse("JSON", text),
            f'{{"a": [{", ".join(numbers)}], "b": {json.dumps(rng.choice(TEXTS), ensure_ascii=False)}}}'.encode(),
        )
    protobuf = protobuf_schema(rng.choice(["proto2", "proto3"]))
    message = new_message(protobuf, [0])
    fill_message(rng, protobuf, message)
    return protobuf, b"\0" + message.SerializeToString(deterministic=True)


def damaged_bytes(rng: random.Random, data: bytes) -> bytes:
    start = rng.randint(0, len(data))
    inserted = rng.choice(
        [b"", rng.randbytes(1), b"\2" * 900, b"\xfe" * 8 + b"\x7f", data, b"[" * 900, b"e999999999"]
    )
    return data[:start] + inserted + data[start + rng.randrange(3) :]


def damaged_json(rng: random.Random, value: Any) -> str:
    """Print a value with one part replaced, renamed or removed."""
    if not isinstance(value, dict | list) or not value or rng.random() < 0.15:
        text = to_json(value)
        position = rng.randrange(len(text))
        return rng.choice(
            [rng.choice(FRAGMENTS), text[:position] + rng.choice("09.,e-+:Z ") + text[position:]]
        )
    entries = [*value.items()] if isinstance(value, dict) else [*enumerate(value)]
    key, item = rng.choice([entry for entry in entries if entry[1]] or entries)
    parts = {name: to_json(each) for name, each in entries} | {key: damaged_json(rng, item)}
    if rng.random() < 0.15:
        del parts[key]
    if isinstance(value, list):
        return f"[{','.join(parts.values())}]"
    return "{" + ",".join(f"{json.dumps(name)}:{text}" for name, text in parts.items()) + "}"


def check_seed(seed: int, totals: Counter[str]) -> None:
    rng = random.Random(seed)
    try:
        schema, data = random_record(rng)
    except (InvalidSchema, RecursionError):
        return
    is_confluent_form = rng.random() < 0.25
    serializer = Serializer(lambda: RegisteredSchema(1, schema), is_confluent_form=is_confluent_form)

    def printed(data: bytes) -> str:
        value = decode(
            schema, Frame(1, data), avro_json=is_confluent_form, keep_field_names=not is_confluent_form
        )
        return to_json(value, ensure_ascii=False, sort_keys=schema.type == "PROTOBUF")

    text = printed(data)
    written = serializer.serialize(text)[5:]
    assert printed(written) == text, (schema.text, text)
    assert is_confluent_form or written == data, (schema.text, text, data, written)
    totals[f"{schema.type} round trips"] += 1
    for _ in range(4):
        try:
            serializer.serialize(printed(damaged_bytes(rng, data)))
        except ValueError:
            totals["damaged data rejected"] += 1
        typed = damaged_json(rng, parse_stored(text.encode()))
        try:
            written = serializer.serialize(typed)[5:]
        except ValueError:
            totals["damaged JSON rejected"] += 1
        else:
            again = printed(written)
            assert printed(serializer.serialize(again)[5:]) == again, (schema.text, typed)
            totals["damaged JSON accepted"] += 1


def main(cpu_seconds: int, first_seed: int = 0) -> int:
    import resource

    resource.setrlimit(resource.RLIMIT_DATA, (1 << 30, 1 << 30))
    faulthandler.enable()
    # This prints where a seed hangs, and ends the process.
    faulthandler.register(signal.SIGVTALRM, chain=True)
    totals: Counter[str] = Counter()
    slowest_s = 0.0
    for seed in count(first_seed):
        if (start_s := time.process_time()) > cpu_seconds or totals["failures"] >= 10:
            break
        signal.setitimer(signal.ITIMER_VIRTUAL, 10)
        try:
            check_seed(seed, totals)
            slowest_s = max(slowest_s, elapsed_s := time.process_time() - start_s)
            assert elapsed_s < 1, f"{elapsed_s:.1f} s of CPU time"
        except Exception as error:
            totals["failures"] += 1
            print(f"seed {seed}: {error!r:.600}", flush=True)
    print(f"seeds {first_seed} to {seed}, slowest {slowest_s:.2f} s: {dict(totals)}")
    return min(totals["failures"], 1)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
