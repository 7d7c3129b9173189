"""A JSON Schema that counts as compatible accepts every value that the earlier schema accepted.

Random schemas are mutated and compared, and an independent validator checks the verdict with random values. `oneOf` is left
out, because Confluent's rules compare its branches one by one, and a widened branch can overlap another one. So is
`additionalItems` without `items`, which validators ignore, but which closes the array in Confluent's rules.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from typing import Any

import jsonschema_rs
import pytest

from pykbroker.tools.registry.schemas import parse
from tests.support.seeds import seeded_random

PAIRS, VALUES = 1000, 300
SCALARS = 0, 1, 2, 3, -1, 0.5, 2.25, "", "a", "ab", "abcd", True, None


class SchemaGenerator:
    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def _sometimes(self, **rules: Callable[[], Any]) -> dict[str, Any]:
        return {name: make() for name, make in rules.items() if self._rng.random() < 0.4}

    def schema(self, depth: int = 0) -> Any:
        rng, number = self._rng, lambda: self._rng.randint(0, 3)
        kinds = ["string", "number", "integer", "null", "enum", "const"]
        kind = rng.choice(kinds + ["object", "object", "array", "anyOf", "allOf", "not"] * (depth < 3))

        def inner() -> Any:
            return self.schema(depth + 1)

        match kind:
            case "string":
                return {"type": kind} | self._sometimes(maxLength=number, minLength=number)
            case "number" | "integer":
                limits = self._sometimes(maximum=number, exclusiveMinimum=number)
                return {"type": kind} | limits | self._sometimes(multipleOf=lambda: rng.choice([1, 2, 0.5]))
            case "enum":
                return {"enum": rng.sample(SCALARS, 4)}
            case "const":
                return {"const": rng.choice(SCALARS)}
            case "not":
                return {"not": inner()}
            case "anyOf" | "allOf":
                return {kind: [inner() for _ in range(rng.randint(1, 3))]}
            case "array":
                several = {"items": [inner(), inner()]} | self._sometimes(additionalItems=lambda: False)
                return (
                    {"type": kind}
                    | self._sometimes(maxItems=number)
                    | rng.choice([{"items": inner()}, several])
                )
            case "object":
                names = rng.sample("xyz", number())
                rest = self._sometimes(
                    additionalProperties=lambda: rng.choice([False, inner()]),
                    required=lambda: names[:1],
                )
                return {"type": kind, "properties": {name: inner() for name in names}} | rest
        return {"type": kind}

    def mutate(self, value: Any, name: str = "") -> Any:
        """Return a copy with some keywords removed, some limits raised and some branches added."""
        rng = self._rng
        if isinstance(value, dict):
            kept = {each: inner for each, inner in value.items() if each == "type" or rng.random() > 0.1}
            if "items" not in kept:
                kept.pop("additionalItems", None)
            return {each: self.mutate(inner, each) for each, inner in kept.items()}
        if isinstance(value, list) and name in ("anyOf", "allOf"):
            more = [self.schema(2)] if rng.random() < 0.2 else []
            return [self.mutate(each) for each in value] + more
        return value + 1 if name in ("maximum", "maxLength", "minLength") and rng.random() < 0.3 else value

    def value(self, depth: int = 0) -> Any:
        match self._rng.randint(0, 5 if depth < 3 else 3):
            case 4:
                return [self.value(depth + 1) for _ in range(self._rng.randint(0, 3))]
            case 5:
                return {name: self.value(depth + 1) for name in self._rng.sample("wxyz", 2)}
        return self._rng.choice(SCALARS)


@pytest.mark.slower
def test_compatible_schema_accepts_all_old_values() -> None:
    generator = SchemaGenerator(seeded_random(3))
    values = [generator.value() for _ in range(VALUES)]
    compatible = 0
    for number in range(PAIRS):
        old = generator.schema()
        new = generator.mutate(old) if number % 5 else generator.schema()
        writer, reader = (parse("JSON", json.dumps(each)) for each in (old, new))
        if reader.incompatibilities(writer):
            continue
        compatible += 1
        before, after = (jsonschema_rs.Draft7Validator(each) for each in (old, new))
        rejected = [each for each in values if before.is_valid(each) and not after.is_valid(each)]
        assert not rejected, (old, new, rejected[0])
    assert PAIRS * 0.2 < compatible < PAIRS * 0.9
