"""Resolve the names of types and extensions.

As in Confluent (`Context.resolve`), a file sees every type of its references and of the well-known files, whether or
not it imports them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAX_FULL_NAME,
    SCALAR_TYPES,
    EnumElement,
    FieldElement,
    FileElement,
    MessageElement,
    declared_fields,
    qualify,
    walk,
)
from pykbroker.tools.registry.schemas.protobuf.lazy import lazy_property
from pykbroker.tools.registry.schemas.schema import InvalidSchema

Definition = TypeVar("Definition")


@dataclass(eq=False)
class TypeSymbol:
    full_name: str
    file: FileElement
    import_path: str

    @lazy_property
    def absolute_name(self) -> str:
        return f".{self.full_name}"

    @property
    def local_name(self) -> str:
        """The name without the package."""
        return self.full_name.removeprefix(self.file.package).lstrip(".")


@dataclass(eq=False)
class EnumSymbol(TypeSymbol):
    element: EnumElement

    @lazy_property
    def numbers(self) -> dict[str, int]:
        return {each.name: each.number for each in self.element.values}

    @lazy_property
    def names(self) -> dict[int, str]:
        """The first name of each number."""
        return {each.number: each.name for each in reversed(self.element.values)}


@dataclass(eq=False)
class MessageSymbol(TypeSymbol):
    element: MessageElement

    @lazy_property
    def fields_by_name(self) -> dict[str, FieldSymbol]:
        return {each.element.name: each for each in self.fields_by_number.values()}

    @lazy_property
    def fields_by_number(self) -> dict[int, FieldSymbol]:
        return {each.number: FieldSymbol(each, self.full_name) for each in self.element.all_fields()}

    @lazy_property
    def map_entry(self) -> tuple[FieldElement, FieldElement] | None:
        """The key and value fields if this message is an explicit map entry."""
        return self.element.key_and_value() if self.element.is_map_entry() else None


@dataclass(frozen=True, slots=True)
class FieldSymbol:
    element: FieldElement
    scope: str
    extendee: str = ""
    """For an extension, the name of the extended message as it was written."""

    @property
    def full_name(self) -> str:
        return qualify(self.scope, self.element.name)

    @property
    def is_repeated(self) -> bool:
        return self.element.label == "repeated" or bool(self.element.key_type)


class Namespace(Generic[Definition]):
    """Definitions by full name, with Protobuf's lookup from the innermost scope outwards."""

    def __init__(self) -> None:
        self.definitions: dict[str, Definition] = {}
        # The simple names that each scope contains. This rules out most scopes without building a candidate name.
        self._members: dict[str, set[str]] = {"": set()}
        self._parents: dict[str, str] = {}

    def define(self, full_name: str, definition: Definition) -> None:
        self.definitions[full_name] = definition
        self._add_scope(full_name)

    def _add_scope(self, scope: str) -> None:
        while scope and scope not in self._parents:
            parent, _, name = scope.rpartition(".")
            self._parents[scope] = parent
            self._members.setdefault(parent, set()).add(name)
            scope = parent

    def find(self, name: str, scope: str) -> Definition | None:
        if len(name) > MAX_FULL_NAME + 1:
            return None
        if name.startswith("."):
            return self.definitions.get(name[1:])
        first = name.partition(".")[0]
        while scope:
            if first in self._members.get(scope, ()) and (found := self.definitions.get(f"{scope}.{name}")):
                return found
            scope = self._parents.get(scope) or scope.rpartition(".")[0]
        return self.definitions.get(name)


class SymbolTable:
    """The types and extensions that a schema can use."""

    def __init__(self, files: Mapping[str, FileElement]) -> None:
        """Index `files`, which are keyed by import path. If two files define a name, the later one wins."""
        self.files = files
        self.types: Namespace[MessageSymbol | EnumSymbol] = Namespace()
        self.extensions: Namespace[FieldSymbol] = Namespace()
        for path, file in files.items():
            for scope, container in walk(file):
                if isinstance(container, MessageElement):
                    self.types.define(scope, MessageSymbol(scope, file, path, container))
                for enum in container.enums:
                    name = qualify(scope, enum.name)
                    self.types.define(name, EnumSymbol(name, file, path, enum))
                for extend in container.extends:
                    for field in extend.fields:
                        symbol = FieldSymbol(field, scope, extend.extendee)
                        self.extensions.define(symbol.full_name, symbol)

    def find_type(self, name: str, scope: str) -> MessageSymbol | EnumSymbol | None:
        """Return the definition of a type, or None if it is a scalar or is undefined."""
        return None if name in SCALAR_TYPES else self.types.find(name, scope)

    def require_type(self, name: str, scope: str) -> MessageSymbol | EnumSymbol:
        """Return the definition of a message or enum.

        Raises:
            InvalidSchema: The type is undefined.
        """
        if found := self.types.find(name, scope):
            return found
        where = f" in {scope}" if scope else ""
        raise InvalidSchema(
            f"cannot resolve the type {shorten(name, 200)}{where}: "
            "define it, or add the file that defines it to the schema's references"
        )

    @lazy_property
    def extensions_by_number(self) -> dict[tuple[str, int], FieldSymbol]:
        """The extensions, keyed by the full name of the extended message and the field number."""
        return {
            (extendee.full_name, each.element.number): each
            for each in self.extensions.definitions.values()
            if (extendee := self.find_type(each.extendee, each.scope))
        }

    def check_types(self, file: FileElement) -> None:
        """Raise InvalidSchema if `file` uses an undefined type. This is all that Confluent checks beyond the syntax."""
        for name, scope in used_types(file):
            self.require_type(name, scope)


def used_types(file: FileElement) -> Iterator[tuple[str, str]]:
    """Yield each type name that must resolve, with its scope. Confluent does not check the value type of a map."""
    for scope, container in walk(file):
        for field in declared_fields(container):
            if field.type not in SCALAR_TYPES and not field.key_type:
                yield field.type, scope
        yield from ((each.extendee, scope) for each in container.extends if each.fields)
    for service in file.services:
        for method in service.methods:
            yield method.input_type, file.package
            yield method.output_type, file.package
