"""Check whether a reader's schema can read records of a writer's schema, by the rules of Confluent's `SchemaDiff`.

Fields are matched by number. Adding or renaming a field is compatible, and so is a change between scalar types that have the
same encoding. Types that do not resolve, which an imported schema may have, are compared by name.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.tools.registry.schemas.protobuf.elements import (
    Container,
    FieldElement,
    FileElement,
    MessageElement,
    map_entry_name,
    nested_messages,
    qualify,
)
from pykbroker.tools.registry.schemas.protobuf.symbols import EnumSymbol, MessageSymbol, SymbolTable
from pykbroker.tools.registry.schemas.schema import Incompatibility

DESCRIPTIONS = {
    "PACKAGE_CHANGED": "The package of the {reader} schema differs from the package of the {writer} schema",
    "MESSAGE_REMOVED": "The {reader} schema is missing a message of the {writer} schema",
    "FIELD_KIND_CHANGED": "A field is a different kind (scalar, map or message) in the {reader} and {writer} schemas",
    "FIELD_SCALAR_KIND_CHANGED": "A field has scalar types with different encodings in the {reader} and {writer} schemas",
    "FIELD_NAMED_TYPE_CHANGED": "A field has incompatible message types in the {reader} and {writer} schemas",
    "FIELD_NUMERIC_LABEL_CHANGED": "A numeric field has different labels in the {reader} and {writer} schemas",
    "REQUIRED_FIELD_ADDED": "The {reader} schema requires a field that is missing from the {writer} schema",
    "REQUIRED_FIELD_REMOVED": "The {reader} schema is missing a required field of the {writer} schema",
    "ONEOF_FIELD_REMOVED": "The {reader} schema is missing a oneof field of the {writer} schema",
    "MULTIPLE_FIELDS_MOVED_TO_ONEOF": "Separate fields of the {writer} schema share a oneof in the {reader} schema",
    "FIELD_MOVED_TO_EXISTING_ONEOF": "A field of the {writer} schema has moved to an existing oneof in the {reader} schema",
}
ENCODINGS = {
    **dict.fromkeys(("int32", "int64", "uint32", "uint64", "bool"), "varint"),
    **dict.fromkeys(("sint32", "sint64"), "zigzag"),
    **dict.fromkeys(("string", "bytes"), "bytes"),
    **dict.fromkeys(("fixed32", "sfixed32"), "fixed32"),
    **dict.fromkeys(("fixed64", "sfixed64"), "fixed64"),
    "float": "float",
    "double": "double",
}


class ComparedSchema(NamedTuple):
    file: FileElement
    symbols: SymbolTable
    is_stored: bool


class FieldType(NamedTuple):
    """What the rules need to know about the type of a field."""

    kind: str
    """`scalar` (which includes enums), `map` or `message`."""
    name: str = ""
    """The encoding of a scalar, or the name of a message as it was written."""
    message: MessageSymbol | None = None
    entry: tuple[FieldType, ...] = ()
    """The key and value types of a map."""


class Location(NamedTuple):
    """The position of the comparison: its path for error messages, and the scope in each schema."""

    path: str
    reader_scope: str
    writer_scope: str

    def enter(self, message: str) -> Location:
        scopes = qualify(self.reader_scope, message), qualify(self.writer_scope, message)
        return Location(f"{self.path}/{message}", *scopes)


def find_incompatibilities(reader: ComparedSchema, writer: ComparedSchema) -> list[Incompatibility]:
    diff = SchemaDiff(reader, writer)
    diff.compare_files()
    return [Incompatibility(kind, DESCRIPTIONS[kind], path) for kind, path in dict.fromkeys(diff.differences)]


class SchemaDiff:
    def __init__(self, reader: ComparedSchema, writer: ComparedSchema) -> None:
        self._reader = reader
        self._writer = writer
        self._imported_verdicts: dict[tuple[MessageSymbol, MessageSymbol], bool] = {}
        self.differences: list[tuple[str, str]] = []
        """The error type and path of each incompatible change."""

    def _report(self, kind: str, path: str) -> None:
        self.differences.append((kind, path))

    def compare_files(self) -> None:
        new, old = self._reader.file, self._writer.file
        if new.package != old.package:
            self._report("PACKAGE_CHANGED", "#/")
        self._compare_nested(new, old, Location("#", new.package, old.package))

    def _compare_nested(self, new: Container, old: Container, location: Location) -> None:
        remaining = {each.name: each for each in nested_messages(new)}
        for name, message in {each.name: each for each in nested_messages(old)}.items():
            if name in remaining:
                self._compare_messages(remaining[name], message, location.enter(name))
        # The message of a map or a group goes away with its field, so its removal is not reported.
        implicit = {map_entry_name(each.name) for each in getattr(new, "fields", ()) if each.key_type}
        for message in old.messages:
            is_entry = message.is_map_entry() or (message.name in implicit and self._writer.is_stored)
            if message.name not in remaining and not is_entry:
                self._report("MESSAGE_REMOVED", f"{location.path}/{message.name}")

    def _compare_messages(self, new: MessageElement, old: MessageElement, location: Location) -> None:
        new_fields, old_fields = ({field.number: field for field in each.all_fields()} for each in (new, old))
        new_oneofs, old_oneofs = oneofs_by_field_number(new), oneofs_by_field_number(old)
        for oneof in new.oneofs:
            # Fields that a writer could set together must not become mutually exclusive.
            numbers = [each.number for each in oneof.fields if each.number in old_fields]
            independent = sum(number not in old_oneofs for number in numbers)
            if independent + len({old_oneofs[number] for number in numbers if number in old_oneofs}) > 1:
                kind = (
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF" if independent > 1 else "FIELD_MOVED_TO_EXISTING_ONEOF"
                )
                self._report(kind, f"{location.path}/{oneof.name}")
        # Removing a whole oneof is compatible, but removing some of its fields is not.
        surviving = {each.name for each in new.oneofs} | {old_oneofs.get(number) for number in new_fields}
        for number in sorted(new_fields.keys() | old_fields.keys()):
            new_field, old_field = new_fields.get(number), old_fields.get(number)
            oneof_name = (new_oneofs if new_field else old_oneofs).get(number)
            path = f"{location.path}/{oneof_name}/{number}" if oneof_name else f"{location.path}/{number}"
            if new_field and old_field:
                self._compare_fields(new_field, old_field, location._replace(path=path))
            elif new_field and new_field.label == "required":
                self._report("REQUIRED_FIELD_ADDED", path)
            elif old_field and old_field.label == "required":
                self._report("REQUIRED_FIELD_REMOVED", path)
            elif old_field and oneof_name and oneof_name in surviving:
                self._report("ONEOF_FIELD_REMOVED", path)
        self._compare_nested(new, old, location)

    def _compare_fields(self, new: FieldElement, old: FieldElement, location: Location) -> None:
        new_type = resolve_field_type(new, location.reader_scope, self._reader.symbols)
        old_type = resolve_field_type(old, location.writer_scope, self._writer.symbols)
        if new_type.kind == "map" and self._writer.is_stored:
            old_type = restore_map(old, old_type, self._writer.symbols)
        elif old_type.kind == "map" and self._reader.is_stored:
            new_type = restore_map(new, new_type, self._reader.symbols)
        self._compare_types(new_type, old_type, location.path)
        is_numeric = new_type.kind == "scalar" and new_type.name != "bytes"
        if is_numeric and new_type == old_type and new.label and old.label and new.label != old.label:
            self._report("FIELD_NUMERIC_LABEL_CHANGED", location.path)

    def _compare_types(self, new: FieldType, old: FieldType, path: str) -> None:
        if new.kind != old.kind:
            self._report("FIELD_KIND_CHANGED", path)
        elif new.kind == "map":
            for new_part, old_part in zip(new.entry, old.entry, strict=True):
                self._compare_types(new_part, old_part, path)
        elif new.message and old.message:
            if not self._is_compatible_message(new.message, old.message):
                self._report("FIELD_NAMED_TYPE_CHANGED", path)
        elif new.name != old.name:
            self._report(
                "FIELD_SCALAR_KIND_CHANGED" if new.kind == "scalar" else "FIELD_NAMED_TYPE_CHANGED", path
            )

    def _is_compatible_message(self, new: MessageSymbol, old: MessageSymbol) -> bool:
        if new.local_name != old.local_name:
            return False
        # The schemas' own messages are compared anyway, and a reference that both share cannot differ.
        if new.element is old.element or (new.file is self._reader.file and old.file is self._writer.file):
            return True
        if (new, old) not in self._imported_verdicts:
            # This ends the recursion if the message contains itself.
            self._imported_verdicts[new, old] = True
            count = len(self.differences)
            location = Location(f"#/{new.local_name.replace('.', '/')}", new.full_name, old.full_name)
            self._compare_messages(new.element, old.element, location)
            self._imported_verdicts[new, old] = len(self.differences) == count
        return self._imported_verdicts[new, old]


def oneofs_by_field_number(message: MessageElement) -> dict[int, str]:
    return {field.number: oneof.name for oneof in message.oneofs for field in oneof.fields}


def resolve_field_type(field: FieldElement, scope: str, symbols: SymbolTable) -> FieldType:
    if field.key_type:
        return map_type(field.key_type, field.type, scope, symbols)
    resolved = resolve_type(field.type, scope, symbols)
    if resolved.message and resolved.message.map_entry:
        key, value = resolved.message.map_entry
        return map_type(key.type, value.type, resolved.message.full_name, symbols)
    return resolved


def map_type(key: str, value: str, scope: str, symbols: SymbolTable) -> FieldType:
    return FieldType("map", entry=(resolve_type(key, scope, symbols), resolve_type(value, scope, symbols)))


def resolve_type(name: str, scope: str, symbols: SymbolTable) -> FieldType:
    symbol = symbols.find_type(name, scope)
    if isinstance(symbol, EnumSymbol):
        return FieldType("scalar", ENCODINGS["int32"])
    return FieldType("scalar", ENCODINGS[name]) if name in ENCODINGS else FieldType("message", name, symbol)


def restore_map(field: FieldElement, field_type: FieldType, symbols: SymbolTable) -> FieldType:
    """Treat a stored field as a map if it only lacks `option map_entry = true`.

    Earlier versions of pykbroker dropped that option from the schemas of Java clients. Both forms have the same encoding,
    so those clients must be able to register their next version. Confluent reports FIELD_KIND_CHANGED here.
    """
    message = field_type.message
    if message and field.label == "repeated" and message.element.name == map_entry_name(field.name):
        entry = message.element.key_and_value()
        if entry and (entry[0].number, entry[1].number) == (1, 2):
            return map_type(entry[0].type, entry[1].type, message.full_name, symbols)
    return field_type
