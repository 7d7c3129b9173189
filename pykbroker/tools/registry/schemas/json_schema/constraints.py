"""Model a JSON Schema as constraints that can be compared with those of another schema.

A schema of a single kind, such as a string with a pattern, is one constraint. A schema that combines several kinds, such as
a type and an enum, becomes an `allOf` with one constraint for each. References are resolved, so constraints can form cycles.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pykbroker.tools.registry.schemas.json_schema.keywords import (
    MODERN_DRAFTS,
    REFERENCE_KEYWORDS,
    Json,
    well_formed,
)
from pykbroker.tools.registry.schemas.json_schema.resolver import Resolver

COMBINATORS = ("allOf", "anyOf", "oneOf")
KEYWORDS_BY_TYPE = {
    "string": {"minLength", "maxLength", "pattern", "format"},
    "number": {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"},
    "array": {
        "items",
        "prefixItems",
        "additionalItems",
        "unevaluatedItems",
        "minItems",
        "maxItems",
        "uniqueItems",
        "contains",
    },
    "object": {
        "properties",
        "required",
        "minProperties",
        "maxProperties",
        "patternProperties",
        "additionalProperties",
        "unevaluatedProperties",
        "propertyNames",
        "dependencies",
        "dependentRequired",
        "dependentSchemas",
    },
}
"""The keywords that imply a type when a schema has no `type`."""


@dataclass(eq=False, slots=True)
class Constraint:
    """One condition that a schema places on a value.

    Attributes:
        kind: A JSON type, enum, const, not, if, a combinator, "any" or "none".
        node: The schema object that holds the keywords.
        builder: Creates the constraints of subschemas. ANY and NONE have none.
        branches: The operands of a combinator.
    """

    kind: str
    node: Mapping[str, Json]
    builder: ConstraintBuilder | None
    branches: list[Constraint] = field(default_factory=list)
    is_integer: bool = False

    def child(self, subschema: Json) -> Constraint:
        assert self.builder is not None, "ANY and NONE have no subschemas"
        return self.builder.of(subschema)


ANY, NONE = Constraint("any", {}, None), Constraint("none", {}, None)


class ConstraintBuilder:
    """Create the constraints of one schema on demand, once for each subschema."""

    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._cache: dict[int, Constraint] = {}

    def of(self, node: Json) -> Constraint:
        if not isinstance(node, dict):
            return NONE if node is False else ANY
        constraint = self._cache.get(id(node))
        if constraint is None:
            self._cache[id(node)] = ANY  # A schema that refers only to itself allows everything.
            constraint = self._cache[id(node)] = self._build(node)
        return constraint

    def _build(self, original: Mapping[str, Json]) -> Constraint:
        node = well_formed(original)
        found = []
        reference = next((node[keyword] for keyword in REFERENCE_KEYWORDS if keyword in node), None)
        if reference is not None:
            # Only a stored schema can have an unresolved reference. It allows everything.
            target = self.of(self._resolver.resolve(original, reference))
            if self._resolver.draft not in MODERN_DRAFTS:
                return target
            found.append(target)
        found += [Constraint(kind, node, self) for kind in ("enum", "const", "not", "if") if kind in node]
        for kind in COMBINATORS:
            if kind in node:
                found.append(Constraint(kind, node, self, [self.of(branch) for branch in node[kind]]))
        types = node.get("type")
        if isinstance(types, list):
            found.append(Constraint("anyOf", node, self, [self._typed(name, node) for name in types]))
        elif isinstance(types, str):
            found.append(self._typed(types, node))
        else:
            implied = [name for name, keywords in KEYWORDS_BY_TYPE.items() if not keywords.isdisjoint(node)]
            found += [Constraint(name, node, self) for name in implied]
        if len(found) == 1:
            return found[0]
        return Constraint("allOf", node, self, found) if found else ANY

    def _typed(self, name: str, node: Mapping[str, Json]) -> Constraint:
        return Constraint("number" if name == "integer" else name, node, self, is_integer=name == "integer")
