"""Fuzz the schema parsers and the REST API under a time and a memory limit:

    python -m tests.programs.fuzzing.registry {AVRO,JSON,PROTOBUF,HTTP} [--seconds 60] [--seed 1]

An input fails if it raises anything but InvalidSchema, gets a status of 500 or above, or needs more than a second of CPU
time. test_fuzz.py runs a short seeded round.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

from pykbroker.testing import Broker
from pykbroker.tools.registry.http.routes import ROUTES
from pykbroker.tools.registry.schemas import TYPES, InvalidSchema, Schema, parse
from pykbroker.tools.registry.schemas.json_schema.keywords import ALL_KEYWORDS, DRAFTS
from tests.support.registry.rest_client import send

MAX_CPU_S = 1.0
MAX_MEMORY_BYTES = 3 * 2**30

AVRO = {
    "type": "record",
    "name": "a.R",
    "aliases": ["Q"],
    "fields": [
        {"name": "f", "type": ["null", "string", "float"], "default": None, "aliases": ["g"]},
        {"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["X"], "default": "X"}},
        {"name": "m", "type": {"type": "map", "values": "R"}, "default": {}},
        {
            "name": "x",
            "type": {"type": "fixed", "name": "F", "size": 8, "logicalType": "decimal", "precision": 4},
        },
        {"name": "b", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 1}},
        {"name": "t", "type": {"type": "long", "logicalType": "timestamp-millis"}, "order": "ignore"},
        {"name": "d", "type": {"type": "array", "items": "double"}, "default": [1, 2.5]},
    ],
}
JSON = {
    "$schema": "https://json-schema.org/draft/2020-12/schema",
    "$id": "urn:example:x",
    "$defs": {"y": {"$anchor": "q", "const": 1}},
    "prefixItems": [{"$ref": "#q"}, {"$ref": "#/$defs/y"}],
    "items": {"type": ["string", "null"], "pattern": r"^[\w-.]+(a|b){2}$"},
    "properties": {"a": {"maxLength": 3}, "b": {"oneOf": [{"$ref": "#"}, {"enum": [1, "x"]}]}},
    "patternProperties": {"^c": {"minimum": 1}},
    "dependentSchemas": {"a": {"minProperties": 1}},
    "dependentRequired": {"a": ["b"]},
    "allOf": [{"not": {"multipleOf": 2}}],
}
PROTOBUF = re.findall(
    r'"[^"]*"|[\w.]+|\S',
    """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto"; option java_package = "a.b";
    message Order { reserved 9 to 11, 20; map<string, Item> items = 1; optional int32 count = 2 [deprecated = true];
        oneof paid { string card = 3 [(note) = { tags: ["PII"] }]; google.protobuf.Timestamp at = 4; }
        message Item { repeated Kind kinds = 1; } }
    enum Kind { option allow_alias = true; NONE = 0; ZERO = 0; } service Shop { rpc Get (Order) returns (stream Order); }""",
)
PROTOBUF_TOKENS = [
    *PROTOBUF,
    "-",
    "1e999",
    "99999999999",
    '"\\xff"',
    "'",
    "/*",
    "group",
    "extend",
    "edition",
    '"proto2"',
    "",
]
RULE_SET = {
    "domainRules": [{"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "params": {"a": "b"}}]
}
METADATA = {
    "properties": {"major": "1", "confluent:reserved": "f"},
    "tags": {"a": ["PII"]},
    "sensitive": ["a"],
}
CONFIGS = [
    *({"compatibility": level} for level in ("NONE", "FULL_TRANSITIVE", "BACKWARD")),
    {"normalize": True, "validateFields": True, "validateNewSchemas": False},
    {"compatibilityGroup": "major", "compatibilityPolicy": "LENIENT"},
    {"defaultMetadata": METADATA, "overrideRuleSet": RULE_SET},
    {"alias": "b"},
]
KEYS = [
    *AVRO,
    *ALL_KEYWORDS,
    "default",
    "namespace",
    "size",
    "scale",
    "id",
    "$id",
    "confluent:version",
    "enableAt",
]
HUGE_EXPONENT = "HUGE_EXPONENT"
VALUES = [
    *(None, True, False, 0, -1, 2.5, 1e300, 1e-300, 10**400, 2**31 - 1, 100_000_000, HUGE_EXPONENT),
    *("", "#", "int", "double", "R", "a.b-c", "NaN", "http://[#x", "#/$defs/y", "\udc00", "\x00", "ä" * 2000),
    *(
        "(",
        "[a-",
        r"\p{L}{999}",
        "(a+)+$",
        r"\Q",
        "\\",
        "a{99999999999}",
        *(f"http://{url}#" for url in DRAFTS),
    ),
    *([], {}, ["x"], [1], [None], [[]], {"a": 1}, {"a": None}, {"$ref": "#"}),
]
SUBJECTS = ["a", "b", "c", ":.x:a", ":.x:", ":.:", ":.__GLOBAL:", ":*:", ":.", "\x00", "ä/%"]
NUMBERS = ["1", "1", "2", "3", "latest", "-1", "0", "x", "2147483647", "9" * 30, "\N{SUPERSCRIPT TWO}"]
FLAGS = "normalize deleted deletedOnly deletedAsNegative permanent force verbose latestOnly aliases recursive fetchMaxId"
PARAMETERS = {
    **{flag: ["true"] for flag in FLAGS.split()},
    **dict.fromkeys(("subject", "subjectPrefix"), SUBJECTS),
    **dict.fromkeys(("offset", "limit", "value"), NUMBERS),
    "format": ["resolved", "serialized", "ignore_extensions", "x"],
    "referenceFormat": ["qualified"],
    "key": ["major"],
    "ruleType": ["CEL"],
}

Case = tuple[Any, Callable[[], str]]
"""An input, and a function that checks it and returns a word for the outcome."""


def mutate(value: Any, rng: Random, rate: float) -> Any:
    """Return a copy of a JSON value in which about this share of the parts is replaced, dropped or added."""
    if rng.random() < rate:
        return rng.choice(VALUES)
    if isinstance(value, list):
        return [mutate(item, rng, rate) for item in value] + value[:1] * (rng.random() < rate)
    if not isinstance(value, dict):
        return value
    added = {rng.choice(KEYS): rng.choice([*VALUES, value])} if rng.random() < 3 * rate else {}
    return {name: mutate(item, rng, rate) for name, item in value.items() if rng.random() > rate} | added


def random_schema(schema_type: str, rng: Random) -> str:
    if schema_type == "PROTOBUF":
        tokens = list(PROTOBUF)
        for _ in range(rng.randint(0, 2)):
            tokens[rng.randrange(len(tokens))] = rng.choice(PROTOBUF_TOKENS)
        text = " ".join(tokens)
    else:
        document = mutate(AVRO if schema_type == "AVRO" else JSON, rng, rng.choice([0.005, 0.02, 0.05]))
        text = json.dumps(document).replace(
            f'"{HUGE_EXPONENT}"', f"1e{rng.choice(['', '-'])}{'9' * rng.randint(3, 20)}"
        )
    if rng.random() < 0.05:
        start = rng.randrange(len(text))
        text = (
            text[:start]
            + text[start : start + rng.randint(1, 20)] * rng.choice([0, 2, 500])
            + text[start + 20 :]
        )
    return text


def schema_cases(schema_type: str, rng: Random) -> Iterator[Case]:
    previous: list[Schema] = []

    def check(text: str, is_stored: bool) -> str:
        try:
            schema = parse(schema_type, text, is_stored=is_stored)
        except InvalidSchema:
            return "rejected"
        assert parse(schema_type, schema.text, is_stored=True).identity == schema.identity
        with suppress(InvalidSchema) if is_stored else ExitStack():
            parse(schema_type, schema.normalized, is_stored=True)
        with suppress(InvalidSchema):
            assert None not in (schema.resolved_text, schema.serialized, schema.without_extensions)
            for other in previous:
                schema.incompatibilities(other)
                other.incompatibilities(schema, is_lenient=True)
        previous[:] = [schema]
        return "accepted"

    while True:
        case = random_schema(schema_type, rng), rng.random() < 0.3
        yield case, partial(check, *case)


def random_request(rng: Random, subjects: list[str]) -> tuple[str, str, Any]:
    route = rng.choice([*ROUTES, *["subjects/*/versions"] * 10])
    method = rng.choice([*ROUTES[route]] * 20 + ["GET", "POST", "PUT", "DELETE"])
    segments = route.split("/")
    for index, segment in enumerate(segments):
        if segment == "*":
            is_number = segments[index - 1] in ("versions", "ids", "guids")
            segments[index] = quote(rng.choice(NUMBERS if is_number else subjects), safe="")
    prefix = rng.choice(["/contexts/x", "/contexts/.", "/contexts/:"]) if rng.random() < 0.05 else ""
    query = {name: rng.choice(values) for name, values in PARAMETERS.items() if rng.random() < 0.1}
    path = f"{prefix}/{'/'.join(segments)}?{urlencode(query)}"
    if route.startswith("mode"):
        body: Any = {"mode": rng.choice(["IMPORT", "READWRITE", "READWRITE", "READWRITE", "FORWARD", None])}
    elif route.startswith("config"):
        body = rng.choice(CONFIGS)
    else:
        schema_type = rng.choice(TYPES)
        optional = {
            "references": [
                {"name": "a.R", "subject": rng.choice(subjects), "version": rng.choice([1, 2, -1])}
            ],
            "metadata": METADATA,
            "ruleSet": RULE_SET,
            "version": rng.choice([-1, 1, 2]),
            "id": rng.randint(0, 5),
        }
        body = {"schemaType": schema_type, "schema": random_schema(schema_type, rng)}
        body |= {name: value for name, value in optional.items() if rng.random() < 0.15}
    return method, path, mutate(body, rng, 0.02)


def http_cases(url: str, rng: Random) -> Iterator[Case]:
    def check(method: str, path: str, body: Any) -> str:
        try:
            status, response = send(url, method, path, body)
        except ValueError:  # The /schema routes return a schema's text, which need not be JSON.
            assert "/schema?" in path
            return "200"
        assert status < 500, response
        return str(status)

    for number in count():
        fresh = [f"s{number // 200}{letter}" for letter in "abc"]  # Old subjects accept few new versions.
        request = random_request(rng, SUBJECTS + fresh * 5)
        yield request, partial(check, *request)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("target", choices=[*TYPES, "HTTP"])
    parser.add_argument("--seconds", type=float, default=60, help="of CPU time")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if sys.platform == "linux":
        import resource

        resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    rng, outcomes, slowest_s = Random(options.seed), Counter[str](), 0.0
    with ExitStack() as stack:
        if options.target == "HTTP":
            cases = http_cases(stack.enter_context(Broker()).schema_registry_url, rng)
        else:
            cases = schema_cases(options.target, rng)
        while (start_s := time.process_time()) < options.seconds and outcomes["failed"] < 10:
            case, check = next(cases)
            try:
                outcomes[check()] += 1
                slowest_s = max(slowest_s, used_s := time.process_time() - start_s)
                assert used_s < MAX_CPU_S, f"{used_s:.1f} s of CPU time"
            except Exception:
                outcomes["failed"] += 1
                print(f"{case!r:.3000}\n{traceback.format_exc(-4)}", flush=True)
    print(
        f"{outcomes.total()} inputs, the slowest with {slowest_s * 1000:.0f} ms of CPU time: {dict(outcomes)}"
    )
    return 1 if outcomes["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
