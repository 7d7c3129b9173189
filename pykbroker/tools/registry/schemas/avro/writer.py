"""Produce the canonical and the normalized JSON of an Avro schema.

The canonical form is that of Java's `Schema.toString`: every attribute in a fixed order, and each named type declared
where it first appears. The normalized form (`normalize=true`) also sorts properties and aliases, and converts each
default to its field's type.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Iterable
from typing import Any

from pykbroker.tools.registry.schemas.avro.defaults import MAX_INT
from pykbroker.tools.registry.schemas.avro.types import (
    NO_DEFAULT,
    PRIMITIVES,
    AvroType,
    Container,
    Enum,
    Field,
    Fixed,
    Name,
    Named,
    Record,
    Union,
)
from pykbroker.tools.registry.schemas.java_json import sort_keys

Json = Any
KINDS = PRIMITIVES | {"record", "enum", "array", "map", "union", "fixed"}
NUMERIC_KINDS = ("int", "long", "float", "double")
LOGICAL_TYPES = {
    "date": {"int"},
    "time-millis": {"int"},
    "time-micros": {"long"},
    "timestamp-millis": {"long"},
    "timestamp-micros": {"long"},
    "timestamp-nanos": {"long"},
    "local-timestamp-millis": {"long"},
    "local-timestamp-micros": {"long"},
    "local-timestamp-nanos": {"long"},
    "decimal": {"bytes", "fixed"},
    "big-decimal": {"bytes"},
    "uuid": {"string", "fixed"},
    "duration": {"fixed"},
}
"""The Avro types that each logical type can annotate."""


class SchemaWriter:
    """Convert types to JSON. `known` holds the full names that other schemas declare; these are written by name."""

    def __init__(self, known: Iterable[str], is_normalized: bool) -> None:
        self._known = set(known)
        self._is_normalized = is_normalized
        self._member_types: dict[AvroType, dict[str, AvroType]] = {}

    def to_json(self, avro_type: AvroType, namespace: str = "") -> Json:
        if isinstance(avro_type, Union):
            return [self.to_json(branch, namespace) for branch in avro_type.branches]
        if isinstance(avro_type, Named):
            if avro_type.name.full in self._known:
                return shortest_name(avro_type.name, namespace)
            self._known.add(avro_type.name.full)
            return self.declaration(avro_type, namespace)
        properties = self._properties(avro_type)
        if isinstance(avro_type, Container):
            attribute = "items" if avro_type.kind == "array" else "values"
            return {"type": avro_type.kind, attribute: self.to_json(avro_type.items, namespace)} | properties
        return {"type": avro_type.kind} | properties if properties else avro_type.kind

    def declaration(self, named: Named, namespace: str = "") -> Json:
        """Return the full declaration, even if the type is known."""
        name = named.name
        is_error = isinstance(named, Record) and named.is_error and not self._is_normalized
        result: dict[str, Json] = {"type": "error" if is_error else named.kind, "name": name.simple}
        if name.namespace != namespace:
            result["namespace"] = name.namespace
        if named.doc or (named.doc == "" and not self._is_normalized):
            result["doc"] = named.doc
        if isinstance(named, Record):
            result["fields"] = [self._field(field, name.namespace) for field in named.fields]
        elif isinstance(named, Enum):
            result["symbols"] = named.symbols
            if named.default is not None:
                result["default"] = named.default
        elif isinstance(named, Fixed):
            result["size"] = named.size
        result |= self._properties(named)
        if named.aliases:
            aliases = (
                sorted(named.aliases, key=lambda alias: alias.full) if self._is_normalized else named.aliases
            )
            result["aliases"] = [shortest_name(alias, name.namespace) for alias in aliases]
        return result

    def _field(self, field: Field, namespace: str) -> Json:
        result = {"name": field.name, "type": self.to_json(field.type, namespace)}
        if field.doc is not None:
            result["doc"] = field.doc
        if field.default is not NO_DEFAULT:
            default = field.default
            result["default"] = (
                sort_keys(self._coerce(field.type, default)) if self._is_normalized else default
            )
        if field.order != "ascending":
            result["order"] = field.order
        if field.aliases:
            result["aliases"] = sorted(field.aliases) if self._is_normalized else field.aliases
        return result | (sort_keys(field.properties) if self._is_normalized else field.properties)

    def _properties(self, avro_type: AvroType) -> dict[str, Json]:
        properties = avro_type.properties
        if not self._is_normalized or not properties:
            return properties
        ordered: dict[str, Json] = sort_keys(properties)
        return {name: ordered[name] for name in logical_type_properties(avro_type)} | ordered

    def _coerce(self, avro_type: AvroType, value: Json) -> Json:
        """Convert the numbers in a default to their types: 1 becomes 1.0 for a double."""
        if isinstance(avro_type, Union) and type(value) in (int, float):
            branches = self._members(avro_type).items()
            avro_type = next((branch for kind, branch in branches if can_hold(kind, value)), avro_type)
        if avro_type.kind in ("float", "double") and type(value) in (int, float):
            number = float(str(value))  # Through text, so that a huge integer becomes infinity, as in Java.
            return number if avro_type.kind == "double" else shortest_float32(number)
        if isinstance(avro_type, Container) and isinstance(value, dict):
            return {name: self._coerce(avro_type.items, item) for name, item in value.items()}
        if isinstance(avro_type, Container) and isinstance(value, list):
            return [self._coerce(avro_type.items, item) for item in value]
        if isinstance(avro_type, Record) and isinstance(value, dict):
            types = self._members(avro_type)
            return {name: self._coerce(types.get(name, avro_type), item) for name, item in value.items()}
        return value

    def _members(self, container: Record | Union) -> dict[str, AvroType]:
        """Return a record's field types by name, or a union's numeric branches by kind."""
        if container not in self._member_types:
            self._member_types[container] = (
                {field.name: field.type for field in container.fields}
                if isinstance(container, Record)
                else {branch.kind: branch for branch in container.branches if branch.kind in NUMERIC_KINDS}
            )
        return self._member_types[container]


def shortest_name(name: Name, namespace: str) -> str:
    return name.simple if name.namespace == namespace and name.simple not in KINDS else name.full


def logical_type_properties(avro_type: AvroType) -> tuple[str, ...]:
    """Return the names of the properties that define the type's logical type, or nothing if it has no valid one."""
    logical = avro_type.properties.get("logicalType")
    size = avro_type.size if isinstance(avro_type, Fixed) else None
    if not isinstance(logical, str) or avro_type.kind not in LOGICAL_TYPES.get(logical, ()):
        return ()
    if (logical == "uuid" and size not in (None, 16)) or (logical == "duration" and size != 12):
        return ()
    if logical != "decimal":
        return ("logicalType",)
    precision, scale = avro_type.properties.get("precision"), avro_type.properties.get("scale", 0)
    if type(precision) is not int or type(scale) is not int or not 0 <= scale <= precision:
        return ()
    max_precision = MAX_INT if size is None else math.log10(2) * (8 * size - 1)
    if not 1 <= precision <= min(max_precision, MAX_INT):
        return ()
    return ("logicalType", "precision", "scale") if scale else ("logicalType", "precision")


def can_hold(kind: str, number: float) -> bool:
    return isinstance(number, int) or kind in ("float", "double")


def shortest_float32(value: float) -> float:
    """Return the shortest decimal number that has the same 32-bit representation."""
    try:
        bits = struct.pack("f", value)
        candidates = (float(f"{value:.{digits}g}") for digits in range(1, 10))
        return next(candidate for candidate in candidates if struct.pack("f", candidate) == bits)
    except (OverflowError, StopIteration):
        return value
