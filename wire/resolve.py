"""Resolve a declaration to its shape in one version: the fields in wire order, each with its encoding.

A shape is plain data, from which both the generated code (codegen.py) and the reference Struct (primitives.py) derive. The
reference is created only on demand, because importing construct takes longer than generating all code for a command.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import calcsize
from typing import Any, NamedTuple

from wire import schema
from wire.schema import Field, Group, Type


class Number(NamedTuple):
    """A fixed-size value. `letter` is its `struct` format."""

    letter: str

    @property
    def size(self) -> int:
        return calcsize(f">{self.letter}")


UUID = Number("16s")


class Sized(NamedTuple):
    """A string or bytes."""

    type: Type
    compact: bool
    nullable: bool

    @property
    def is_text(self) -> bool:
        return self.type in (schema.String, schema.Text)

    @property
    def length(self) -> Number:
        """The type of the length prefix in the classic encoding."""
        return Number("h" if self.type is schema.String else "l")


class Opaque(NamedTuple):
    """An encoded array element. `size` is its minimum size, which the parser assumes."""

    size: int


class List(NamedTuple):
    element: Any
    compact: bool
    nullable: bool
    length: Number = Number("l")


class Tagged(NamedTuple):
    """A known tagged field. It is omitted if `is_default(value)`."""

    tag: int
    name: str
    shape: Any
    default: Any
    is_default: Callable[[Any], bool]


class Struct(NamedTuple):
    """The shape of a struct.

    Attributes:
        absent: The fields that this version lacks.
        tagged: The tagged fields, sorted by tag, or None if the version is not flexible.
    """

    group: Group
    absent: list[Field]
    fields: list[tuple[str, Any]]
    tagged: list[Tagged] | None


class Nullable(NamedTuple):
    """A struct or None. `tagged` is true if it is the value of a tagged field."""

    struct: Struct
    tagged: bool


def resolve(group: Group, version: int, flexible: bool) -> Struct:
    struct = Struct(group, [], [], [] if flexible else None)
    for field in group.fields:
        if version not in field.versions:
            struct.absent.append(field)
        elif struct.tagged is not None and field.tag is not None and version in field.tagged:
            shape = shape_of(field, version, True, tagged=True)
            struct.tagged.append(Tagged(field.tag, field.name, shape, field.default, default_check(field)))
        else:
            struct.fields.append(
                (field.name, shape_of(field, version, flexible and version in field.flexible))
            )
    if struct.tagged:
        struct.tagged.sort(key=lambda each: each.tag)
    return struct


def shape_of(field: Field, version: int, flexible: bool, tagged: bool = False) -> Any:
    nullable = version in field.nullable
    kind = field.type
    if isinstance(kind, schema.Array):
        return List(element_of(kind.element, version, flexible), flexible, nullable)
    if isinstance(kind, Group):
        struct = resolve(kind, version, flexible)
        return Nullable(struct, tagged) if nullable else struct
    return value_of(kind, flexible, nullable)


def element_of(kind: Type | Group, version: int, flexible: bool) -> Any:
    """Return the shape of an array's elements, which are never nullable."""
    if isinstance(kind, Group):
        return resolve(kind, version, flexible)
    if isinstance(kind, schema.EncodedStruct):
        return Opaque(min_size(resolve(kind.group, version, flexible)))
    return value_of(kind, flexible, False)


def value_of(kind: Type, flexible: bool, nullable: bool) -> Any:
    if kind.fmt:
        return Number(kind.fmt)
    return UUID if kind is schema.Uuid else Sized(kind, flexible, nullable)


def default_check(field: Field) -> Any:
    """Return a predicate that tests whether a value is the field's default."""
    default = field.default
    if default == ():
        return lambda value: value is not None and len(value) == 0
    if default is None:
        return lambda value: value is None
    return lambda value: value is default or value == default


def min_size(shape: Any) -> int:
    """Return a value's minimum encoded size. It is at least 1 because, as in Kafka, a count cannot exceed the bytes left."""
    return max(1, _min_size(shape))


def _min_size(shape: Any) -> int:
    if isinstance(shape, Number | Opaque):
        return shape.size
    if isinstance(shape, Sized | List):
        return 1 if shape.compact else shape.length.size
    if isinstance(shape, Struct):
        return sum(_min_size(each) for _, each in shape.fields) + (shape.tagged is not None)
    return 1  # The null marker.
