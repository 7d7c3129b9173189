"""The types of an Avro schema. A named type is a single object, however often the schema refers to it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, NamedTuple

PRIMITIVES = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})


@dataclass(eq=False, slots=True)
class AvroType:
    """Any Avro type.

    Attributes:
        kind: "record", "int", "union" and so on.
        properties: The attributes that Avro does not reserve, such as `logicalType`, in their original order.
    """

    kind: str
    properties: dict[str, Any] = field(default_factory=dict)


@dataclass(eq=False, slots=True)
class Container(AvroType):
    """An array or a map. `items` is the type of its elements or values."""

    items: AvroType = field(kw_only=True)


@dataclass(eq=False, slots=True)
class Union(AvroType):
    branches: list[AvroType] = field(default_factory=list)


class Name(NamedTuple):
    """The name of a type. `space` is its namespace, which can be empty."""

    namespace: str
    simple: str

    @property
    def full(self) -> str:
        return f"{self.namespace}.{self.simple}" if self.namespace else self.simple

    @classmethod
    def of(cls, name: str, enclosing_namespace: str) -> Name:
        namespace, dot, simple = name.rpartition(".")
        return cls(namespace if dot else enclosing_namespace, simple)


@dataclass(eq=False, slots=True)
class Named(AvroType):
    name: Name = field(kw_only=True)
    doc: str | None = None
    aliases: list[Name] = field(default_factory=list)


@dataclass(eq=False, slots=True)
class Record(Named):
    """A record. `is_error` is set if it was declared with the type "error", as in an Avro protocol."""

    fields: list[Field] = field(default_factory=list)
    is_error: bool = False


@dataclass(eq=False, slots=True)
class Enum(Named):
    symbols: list[str] = field(default_factory=list)
    default: str | None = None


@dataclass(eq=False, slots=True)
class Fixed(Named):
    size: int = 0


NO_DEFAULT = object()
"""Marks a field without a default. None cannot, because null is a valid default."""


@dataclass(eq=False, slots=True)
class Field:
    name: str
    type: AvroType
    doc: str | None
    default: Any
    order: str
    aliases: list[str]
    properties: dict[str, Any]


def type_name(avro_type: AvroType) -> str:
    return avro_type.name.full if isinstance(avro_type, Named) else avro_type.kind
