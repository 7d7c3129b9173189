"""Decide whether a reader's JSON Schema accepts every value that a writer's schema accepts (Confluent's SchemaDiff).

Confluent's rules name each kind of change, such as MAX_LENGTH_DECREASED, and say which kinds reject values that were valid.
This module looks only for those. Whether a property can be added or removed depends on the content model, which is what a
schema says about the properties that it does not declare. An open content model allows all of them, so a new property can
meet old values of any type.

In this module, `old` is the writer's constraint and `new` is the reader's, whichever was registered first.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from itertools import chain, islice

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.budget import Budget, BudgetExceeded
from pykbroker.tools.registry.schemas.json_schema.constraints import ANY, COMBINATORS, NONE, Constraint
from pykbroker.tools.registry.schemas.json_schema.keywords import Json, is_number
from pykbroker.tools.registry.schemas.json_schema.matching import covers_smaller_side
from pykbroker.tools.registry.schemas.json_schema.validators import matches
from pykbroker.tools.registry.schemas.json_schema.values import ValueIds, is_multiple
from pykbroker.tools.registry.schemas.schema import Incompatibility

Difference = tuple[str, tuple[str, ...]]
"""The kind of an incompatible change, and its path relative to the compared constraints."""
Pair = tuple[Constraint, Constraint]

LIMITS = {
    "string": (("maxLength", "MAX_LENGTH", "DECREASED"), ("minLength", "MIN_LENGTH", "INCREASED")),
    "number": (
        ("maximum", "MAXIMUM", "DECREASED"),
        ("minimum", "MINIMUM", "INCREASED"),
        ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM", "DECREASED"),
        ("exclusiveMinimum", "EXCLUSIVE_MINIMUM", "INCREASED"),
    ),
    "object": (
        ("maxProperties", "MAX_PROPERTIES", "DECREASED"),
        ("minProperties", "MIN_PROPERTIES", "INCREASED"),
    ),
    "array": (
        ("maxItems", "MAX_ITEMS", "DECREASED"),
        ("minItems", "MIN_ITEMS", "INCREASED"),
        ("maxContains", "MAX_CONTAINS", "DECREASED"),
        ("minContains", "MIN_CONTAINS", "INCREASED"),
    ),
}
"""Numeric limits by type: the keyword, Confluent's name for it, and the direction in which it rejects more values."""

ALLOWED_WHEN_LENIENT = frozenset(
    {
        "ADDITIONAL_PROPERTIES_NARROWED",
        "ADDITIONAL_PROPERTIES_REMOVED",
        "UNEVALUATED_PROPERTIES_NARROWED",
        "UNEVALUATED_PROPERTIES_REMOVED",
        "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    }
)

DESCRIPTIONS = {
    "_ADDED": "The {reader} schema has a constraint that the {writer} schema does not have",
    "_INCREASED": "The value in the {reader} schema is greater than in the {writer} schema",
    "_DECREASED": "The value in the {reader} schema is less than in the {writer} schema",
    "_EXPANDED": "The value in the {reader} schema is a multiple of the value in the {writer} schema",
    "_EXTENDED": "The {reader} schema has more constraints than the {writer} schema",
    "_NARROWED": "The {reader} schema allows fewer values than the {writer} schema",
    "_CHANGED": "The {reader} schema has a different constraint than the {writer} schema",
    "_REMOVED": "The {reader} schema rejects undeclared properties or items that the {writer} schema allows",
    "_TO_OPEN_CONTENT_MODEL": "The {reader} schema constrains a property or item that the {writer} schema leaves open",
    "_TO_UNOPEN_CONTENT_MODEL": "The {reader} schema requires a property that the {writer} schema does not have",
    "_FROM_CLOSED_CONTENT_MODEL": "The {reader} schema rejects a property or item that the {writer} schema declares",
    "_BY_PARTIALLY_OPEN_CONTENT_MODEL": "A property or item of one schema conflicts with the content model of the other",
    "TOO_MANY_TYPES": "The {reader} schema and the {writer} schema are too complex to be compared",
    "PATTERN_NOT_SUPPORTED": "A pattern in patternProperties is invalid, too large or not supported",
}
"""Descriptions by the suffix of the change's name."""
MAX_DIFFERENCES = 1000
MAX_RECURSION = 40
"""Deeper pairs are postponed, so that a long chain of references does not exhaust the stack."""
MAX_PATH_STEPS, MAX_STEP_LENGTH = 100, 200


def incompatibilities(reader: Constraint, writer: Constraint, is_lenient: bool) -> list[Incompatibility]:
    try:
        differences = Comparison(ALLOWED_WHEN_LENIENT if is_lenient else frozenset()).run(writer, reader)
    except BudgetExceeded:
        differences = [("TOO_MANY_TYPES", ())]
    except UnsupportedPattern as error:
        differences = [("PATTERN_NOT_SUPPORTED", ("patternProperties", str(error)))]
    return [
        Incompatibility(
            kind, describe(kind), "#/" + "/".join(shorten(step, MAX_STEP_LENGTH) for step in path)
        )
        for kind, path in differences
    ]


def describe(kind: str) -> str:
    return next(text for suffix, text in DESCRIPTIONS.items() if kind.endswith(suffix))


class UnsupportedPattern(Exception):
    """A pattern cannot be matched, so the schemas count as incompatible."""


class Comparison:
    """Compare two schemas, with memoization for each pair of constraints.

    A pair that is reached again through a cycle, or that is postponed, is assumed to be compatible. Results that rest on
    a wrong assumption can be wrong too, so the comparison is repeated with the pairs known to be incompatible until no
    assumption fails. That set only grows, so the repetition ends.

    Args:
        allowed: The kinds of change that the compatibility policy tolerates.
    """

    def __init__(self, allowed: frozenset[str]) -> None:
        self._allowed = allowed
        self._budget = Budget()
        self._incompatible: dict[Pair, list[Difference]] = {}
        self._results: dict[Pair, list[Difference]] = {}
        self._in_progress: set[Pair] = set()
        self._assumed: list[Pair] = []
        self._value_ids = ValueIds()

    def run(self, old: Constraint, new: Constraint) -> list[Difference]:
        """Return the incompatible changes, or raise BudgetExceeded or UnsupportedPattern."""
        while True:
            self._results, self._assumed = {}, []
            differences = self._compare(old, new)
            for pair in self._assumed:  # The list grows during the loop.
                self._compare(*pair)
            if not any(self._results[pair] for pair in self._assumed):
                return differences
            self._incompatible |= {pair: found for pair, found in self._results.items() if found}

    def _compare(self, old: Constraint, new: Constraint) -> list[Difference]:
        pair = old, new
        self._budget.spend()
        if pair in self._results:
            return self._results[pair]
        if pair in self._in_progress or len(self._in_progress) >= MAX_RECURSION:
            if pair not in self._incompatible:
                self._assumed.append(pair)
            return self._incompatible.get(pair, [])
        self._in_progress.add(pair)
        rejected = (each for each in self._differences(old, new) if each[0] not in self._allowed)
        differences = self._results[pair] = list(islice(rejected, MAX_DIFFERENCES))
        self._in_progress.remove(pair)
        self._budget.spend(len(differences))
        return differences

    def _is_compatible(self, old: Constraint, new: Constraint) -> bool:
        return not self._compare(old, new)

    def _compare_at(self, old: Constraint, new: Constraint, *path: str) -> Iterable[Difference]:
        return ((kind, (path + rest)[:MAX_PATH_STEPS]) for kind, rest in self._compare(old, new))

    def _differences(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        if new.kind in COMBINATORS and old.kind not in COMBINATORS:
            one_suffices = len(new.branches) == 1 or new.kind != "allOf"
            if one_suffices and any(self._is_compatible(old, branch) for branch in new.branches):
                return ()
        elif old.kind in COMBINATORS and new.kind not in COMBINATORS:
            one_suffices = len(old.branches) == 1 or old.kind == "allOf"
            if one_suffices and any(self._is_compatible(branch, new) for branch in old.branches):
                return ()
        elif old.kind in COMBINATORS:
            return self._combinator(old, new)
        if old.kind != new.kind:
            is_wider = old.kind == "none" or new.kind == "any"
            # Kafka Connect's converters write a decimal as a string or as a number, and mark both as bytes.
            is_bytes = old.node.get("connect.type") == new.node.get("connect.type") == "bytes"
            return () if is_wider or is_bytes else [("TYPE_CHANGED", ())]
        limits = tightened_limits(old.node, new.node, LIMITS.get(new.kind, ()))
        rule = self._rules.get(new.kind)
        return limits if rule is None else chain(limits, rule(self, old, new))

    def _combinator(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        old_is_single, new_is_single = len(old.branches) == 1, len(new.branches) == 1
        if old.kind != new.kind and not (
            new.kind == "anyOf"
            or (old_is_single and (new_is_single or new.kind == "oneOf"))
            or (new_is_single and old.kind == "allOf")
        ):
            yield "COMBINED_TYPE_CHANGED", ()
            return
        before, after = self._distinct(old.branches), self._distinct(new.branches)
        if len(before) < len(after) and new.kind == "allOf":
            yield "PRODUCT_TYPE_EXTENDED", ()
        elif len(before) > len(after) and old.kind != "allOf":
            yield "SUM_TYPE_NARROWED", ()
        olds, news = [*before.values()], [*after.values()]
        if not covers_smaller_side([*before], [*after], lambda i, j: self._is_compatible(olds[i], news[j])):
            yield "COMBINED_TYPE_SUBSCHEMAS_CHANGED", ()

    def _distinct(self, branches: Iterable[Constraint]) -> dict[Hashable, Constraint]:
        """Return the branches without duplicates, by a key that is equal for equal branches of both schemas."""
        return {(each.kind, each.is_integer, self._value_ids.of(each.node)): each for each in branches}

    def _string(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        pattern = new.node.get("pattern")
        if pattern is not None and pattern != old.node.get("pattern"):
            yield ("PATTERN_CHANGED" if "pattern" in old.node else "PATTERN_ADDED"), ("pattern",)

    def _number(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        if new.is_integer and not old.is_integer:
            yield "TYPE_NARROWED", ()
        before, after = old.node.get("multipleOf", 0), new.node.get("multipleOf", 0)
        if not after or (before and is_multiple(before, after)):
            return
        change = "ADDED" if not before else "EXPANDED" if is_multiple(after, before) else "CHANGED"
        yield f"MULTIPLE_OF_{change}", ("multipleOf",)

    def _enum(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        before, after = (self._value_ids.of_items(each.node["enum"]) for each in (old, new))
        if not before <= after:
            yield ("ENUM_ARRAY_NARROWED" if after < before else "ENUM_ARRAY_CHANGED"), ("enum",)

    def _const(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        if self._value_ids.of(old.node["const"]) != self._value_ids.of(new.node["const"]):
            yield "ENUM_ARRAY_CHANGED", ("const",)

    def _not(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        if not self._is_compatible(new.child(new.node["not"]), old.child(old.node["not"])):
            yield "NOT_TYPE_EXTENDED", ("not",)

    def _object(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        before, after = (each.node.get("properties", {}) for each in (old, new))
        was_required, required = (set(each.node.get("required", ())) for each in (old, new))
        patterns = sum(len(each.node.get("patternProperties", ())) for each in (old, new))
        self._budget.spend(patterns * len(before.keys() ^ after.keys()))
        for name in sorted(required - was_required):
            if name in before and name in after and not has_default(after[name]):
                yield "REQUIRED_ATTRIBUTE_ADDED", ("required", name)
        for name in dict.fromkeys((*before, *after)):
            path = "properties", name
            if name not in after:
                yield from self._removed(
                    old.child(before[name]), self._undeclared(new, name), "PROPERTY", path
                )
            elif name not in before:
                undeclared = self._undeclared(old, name)
                must_be_sent = name in required and not has_default(after[name])
                if undeclared is ANY and new.child(after[name]) is not ANY:
                    kind = "REQUIRED" if name in required else "OPTIONAL"
                    default = "_WITH_DEFAULT" if name in required and not must_be_sent else ""
                    yield f"{kind}_PROPERTY{default}_ADDED_TO_OPEN_CONTENT_MODEL", path
                elif undeclared is not ANY:
                    yield from self._added(undeclared, new.child(after[name]), "PROPERTY", path)
                    if must_be_sent:
                        yield "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path
            else:
                yield from self._compare_at(old.child(before[name]), new.child(after[name]), *path)
        yield from self._dependencies(old, new)
        yield from self._content_model(old, new, "additionalProperties", "ADDITIONAL_PROPERTIES")
        yield from self._content_model(old, new, "unevaluatedProperties", "UNEVALUATED_PROPERTIES")

    def _dependencies(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        before, after = dependencies(old.node), dependencies(new.node)
        for name, dependency in after.items():
            path, previous = ("dependencies", name), before.get(name)
            if isinstance(dependency, list):
                if not isinstance(previous, list):
                    yield "DEPENDENCY_ARRAY_ADDED", path
                elif not set(dependency) <= set(previous):
                    is_superset = set(dependency) > set(previous)
                    yield ("DEPENDENCY_ARRAY_EXTENDED" if is_superset else "DEPENDENCY_ARRAY_CHANGED"), path
            elif previous is None or isinstance(previous, list):
                yield "DEPENDENCY_SCHEMA_ADDED", path
            else:
                yield from self._compare_at(old.child(previous), new.child(dependency), *path)

    def _array(self, old: Constraint, new: Constraint) -> Iterable[Difference]:
        if new.node.get("uniqueItems") and not old.node.get("uniqueItems"):
            yield "UNIQUE_ITEMS_ADDED", ("uniqueItems",)
        (before, all_before, _), (after, all_after, _) = item_schemas(old.node), item_schemas(new.node)
        if all_after is not None:
            if all_before is None:
                yield "SCHEMA_ADDED", ("items",)
            else:
                yield from self._compare_at(old.child(all_before), new.child(all_after), "items")
        for index in range(max(len(before), len(after))):
            path = "items", str(index)
            if index >= len(after):
                yield from self._removed(old.child(before[index]), additional(new, "Items"), "ITEM", path)
            elif index < len(before):
                yield from self._compare_at(old.child(before[index]), new.child(after[index]), *path)
            elif (undeclared := additional(old, "Items")) is not ANY:
                yield from self._added(undeclared, new.child(after[index]), "ITEM", path)
            elif new.child(after[index]) is not ANY:
                yield "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", path
        yield from self._content_model(old, new, "additionalItems", "ADDITIONAL_ITEMS")
        yield from self._content_model(old, new, "unevaluatedItems", "UNEVALUATED_ITEMS")

    def _removed(
        self, old: Constraint, undeclared: Constraint, noun: str, path: tuple[str, ...]
    ) -> Iterable[Difference]:
        """Compare a property or item that only the old schema declares with the new content model."""
        if undeclared is NONE and old is not NONE:
            yield f"{noun}_REMOVED_FROM_CLOSED_CONTENT_MODEL", path
        elif undeclared is not NONE and (differences := [*self._compare_at(old, undeclared, *path)]):
            yield from differences
            yield f"{noun}_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path

    def _added(
        self, undeclared: Constraint, new: Constraint, noun: str, path: tuple[str, ...]
    ) -> Iterable[Difference]:
        """Compare the old content model with a property or item that only the new schema declares."""
        if differences := [*self._compare_at(undeclared, new, *path)]:
            yield from differences
            yield f"{noun}_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path

    def _content_model(
        self, old: Constraint, new: Constraint, keyword: str, name: str
    ) -> Iterable[Difference]:
        before, after = (each.child(keyword_schema(each.node, keyword)) for each in (old, new))
        if after is NONE and before is not NONE:
            yield f"{name}_REMOVED", (keyword,)
        elif before is ANY and after is not ANY:
            yield f"{name}_NARROWED", (keyword,)
        elif before is not NONE:
            yield from self._compare_at(before, after, keyword)

    def _undeclared(self, schema: Constraint, name: str) -> Constraint:
        """Return the constraint on a property that an object schema does not declare.

        As in Confluent's rules, a schema with `patternProperties` counts as closed to names that match no pattern.
        """
        patterns = schema.node.get("patternProperties", {})
        for pattern, subschema in patterns.items():
            if self._matches(pattern, name):
                return schema.child(subschema)
        constraint = additional(schema, "Properties")
        return NONE if patterns and constraint is ANY else constraint

    def _matches(self, pattern: str, name: str) -> bool:
        self._budget.spend()
        try:
            return matches(pattern, name)
        except ValueError:
            raise UnsupportedPattern(pattern) from None

    _rules: Mapping[str, Callable[[Comparison, Constraint, Constraint], Iterable[Difference]]] = {
        "string": _string,
        "number": _number,
        "enum": _enum,
        "const": _const,
        "not": _not,
        "object": _object,
        "array": _array,
    }


def tightened_limits(
    old: Mapping[str, Json], new: Mapping[str, Json], limits: Iterable[tuple[str, str, str]]
) -> Iterable[Difference]:
    for keyword, name, direction in limits:
        before, after = limit_of(old, keyword), limit_of(new, keyword)
        if after is None or after == before:
            continue
        if before is None:
            yield f"{name}_ADDED", (keyword,)
        elif (after < before) == (direction == "DECREASED"):
            yield f"{name}_{direction}", (keyword,)


def limit_of(node: Mapping[str, Json], keyword: str) -> Json:
    limit = node.get(keyword)
    if limit is True:  # In draft 4, `exclusiveMaximum: true` only makes `maximum` exclusive.
        limit = node.get("maximum" if keyword == "exclusiveMaximum" else "minimum")
    return limit if is_number(limit) else None


def has_default(node: Json) -> bool:
    return isinstance(node, dict) and "default" in node


def dependencies(node: Mapping[str, Json]) -> dict[str, Json]:
    """Return for each property the names of the properties that it requires, or the schema that it implies."""
    keywords = "dependencies", "dependentSchemas", "dependentRequired"
    return {name: value for keyword in keywords for name, value in node.get(keyword, {}).items()}


def item_schemas(node: Mapping[str, Json]) -> tuple[list[Json], Json, Json]:
    """Return the schemas of the leading items, the schema of all items (or None), and that of the remaining items."""
    if "prefixItems" in node:
        return node["prefixItems"], None, node.get("items", True)
    items, remaining = node.get("items"), node.get("additionalItems", True)
    return (items, None, remaining) if isinstance(items, list) else ([], items, remaining)


def keyword_schema(node: Mapping[str, Json], keyword: str) -> Json:
    return item_schemas(node)[2] if keyword == "additionalItems" else node.get(keyword, True)


def additional(schema: Constraint, noun: str) -> Constraint:
    """Return the constraint on undeclared "Items" or "Properties"."""
    constraint = schema.child(keyword_schema(schema.node, f"additional{noun}"))
    return schema.child(schema.node.get(f"unevaluated{noun}", True)) if constraint is ANY else constraint
