"""Compare canonical texts and incompatibilities with those of Apache Avro's Java library.

PAIRS=10000 sets the number of random pairs. The test is skipped if Java or the jars are missing.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pykbroker.tools.registry.schemas import InvalidSchema, parse
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, jars
from tests.support.seeds import seeded_random

PAIRS = int(os.environ.get("PAIRS", "1000"))
PROGRAM = Path(__file__).parent / "java" / "AvroAnswers.java"
PRIMITIVES = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
NAMES = ("A", "B", "one.A", "one.B", "two.A", "two.C")
FIELDS = ("a", "b", "c", "d")
SYMBOLS = ("X", "Y", "Z")
EDGE_CASES = [
    '{"type": {"type": "string"}}',
    '{"type": "record", "name": "A", "fields": [{"name": "a", "type": {"type": "A"}}]}',
    '{"type": "record", "name": "A", "fields": [{"name": "a", "type": "int"}]} x',
    '{"type": "record", "name": "a.A", "fields": [{"name": "a", "type": "double", "default": 1e400}]}',
    '{"type": "record", "name": "a.A", "fields": [{"name": "a", "type": "double", "default": "NaN"}]}',
    '{"type": "record", "name": "A", "fields": [{"name": "a", "type": "float", "default": 12345678.25}]}',
    '{"type": "record", "name": "A", "fields": [{"name": "a", "type": "string", "default": "\\u0001\\u2028/\\u007f"}]}',
    '{"type": "record", "name": "a.A", "aliases": ["b.A", "C"], "x": {"b": 1, "a": null}, "fields": []}',
    '{"type": "record", "name": "a.b-c.A", "fields": []}',
    '{"type": "record", "name": "A", "namespace": "a..b", "fields": []}',
    '{"type": "record", "name": "A", "aliases": ["x y"], "fields": []}',
    '{"type": "record", "name": ".A", "fields": []}',
    '{"type": "record", "name": "a.int", "fields": [{"name": "a", "type": ["null", "a.int"]}]}',
    '{"type": "enum", "name": "A", "symbols": ["a"], "default": "b"}',
    '{"type": "fixed", "name": "A", "size": -1}',
    '{"type": "string", "type": "int", "x": 1, "x": 2}',
    '{"type": "record", "name": "A", "namespace": 3, "doc": 2, "fields": []}',
    '// a comment\n{"type": /* of "text" */ "string", "doc": "http://x"}',
    '"int"',
    "[]",
    "",
]


class SchemaGenerator:
    """Generate schemas that are mostly valid and often similar."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def schema(self) -> Any:
        self._declared: list[str] = []
        return self._type(0)

    def _type(self, depth: int) -> Any:
        rng = self._rng
        kind = rng.choice(
            ("primitive",) * 3 + ("record", "record", "union", "array", "map", "enum", "fixed", "known")
        )
        if kind == "known" and self._declared:
            return rng.choice(self._declared)
        if kind in ("primitive", "known") or depth > 4:
            return rng.choice(PRIMITIVES)
        if kind == "array":
            return {"type": "array", "items": self._type(depth + 1)}
        if kind == "map":
            return {"type": "map", "values": self._type(depth + 1)}
        if kind == "union":
            branches = [self._type(depth + 1) for _ in range(rng.randint(1, 4))]
            flat = [each for each in branches if not isinstance(each, list)]
            return [
                each for number, each in enumerate(flat) if name_of(each) not in map(name_of, flat[:number])
            ]
        name = rng.choice(NAMES)
        if name in self._declared:
            return name
        self._declared.append(name)
        declaration: dict[str, Any] = {"type": kind, "name": name}
        if rng.random() < 0.2:
            declaration["aliases"] = rng.sample(NAMES, 2)
        if kind == "fixed":
            return declaration | {"size": rng.randint(1, 2)}
        if kind == "enum":
            declaration["symbols"] = rng.sample(SYMBOLS, rng.randint(1, 3))
            return declaration | ({"default": declaration["symbols"][0]} if rng.random() < 0.3 else {})
        return declaration | {
            "fields": [self._field(each, depth) for each in rng.sample(FIELDS, rng.randint(0, 4))]
        }

    def _field(self, name: str, depth: int) -> Any:
        declaration = {"name": name, "type": self._type(depth + 1)}
        if self._rng.random() < 0.5 and (default := default_of(declaration["type"])) is not None:
            declaration["default"] = default
        if self._rng.random() < 0.1:
            declaration["aliases"] = [self._rng.choice(("x", "y"))]
        return declaration

    def mutate(self, value: Any) -> Any:
        """Return a copy with some random parts replaced."""
        if self._rng.random() < 0.08:
            return self._type(3)
        if isinstance(value, dict):
            return {
                name: self.mutate(each) if name in ("fields", "items", "values") else each
                for name, each in value.items()
            }
        if isinstance(value, list) and all(isinstance(each, dict) and "name" in each for each in value):
            return [
                each | {"type": self.mutate(each["type"])} if "symbols" not in each else each
                for each in value
                if self._rng.random() > 0.1
            ]
        return value


def name_of(kind: Any) -> Any:
    return kind if isinstance(kind, str) else kind.get("name", kind["type"])


def default_of(kind: Any) -> Any:
    return (
        {"int": 1, "long": 2, "string": "x", "boolean": True, "double": 0.5}.get(kind)
        if isinstance(kind, str)
        else None
    )


def java_results(cases: list[list[str]]) -> list[Any]:
    try:
        command = ["java", *QUICK_START, "-cp", f"{jars('avro-1.12.1')}/*", str(PROGRAM)]
    except Unavailable as reason:
        pytest.skip(str(reason))
    text = "".join(json.dumps(each) + "\n" for each in cases)
    process = subprocess.run(command, input=text.encode(), capture_output=True, timeout=250, check=False)
    assert process.returncode == 0, process.stderr.decode()
    return [json.loads(line) for line in process.stdout.splitlines()]


def our_result(case: list[str]) -> Any:
    try:
        reader, *writers = (parse("AVRO", text) for text in case)
    except InvalidSchema as error:
        return {"error": str(error)}
    if not writers:
        return reader.text
    return [[each.type, each.path, each.detail] for each in reader.incompatibilities(writers[0])]


@pytest.mark.slower
def test_texts_and_incompatibilities_match_the_java_library() -> None:
    generator = SchemaGenerator(seeded_random(1))
    cases = [[text] for text in EDGE_CASES]
    for number in range(PAIRS):
        reader = generator.schema()
        writer = generator.mutate(reader) if number % 4 else generator.schema()
        cases += [[json.dumps(reader)], [json.dumps(reader), json.dumps(writer)]]
    valid = compatible = 0
    for case, expected in zip(cases, java_results(cases), strict=True):
        found = our_result(case)
        if isinstance(expected, dict):
            assert isinstance(found, dict), (case, expected)
        else:
            assert found == expected, case
            valid += len(case) == 2
            compatible += found == []
    assert valid > PAIRS * 0.8
    assert PAIRS * 0.1 < compatible < PAIRS * 0.9
