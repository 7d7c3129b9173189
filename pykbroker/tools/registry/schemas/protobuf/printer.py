"""Print a syntax tree in the layout that Confluent Schema Registry stores (`ProtobufSchemaUtils.toString`).

A schema's GUID is a hash of this text, so every character matters, including the indentation of blank lines. Messages keep
their order, because a record identifies its type by the position of the message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from pykbroker.tools.registry.schemas.protobuf.elements import (
    EnumElement,
    EnumValueElement,
    ExtendElement,
    ExtensionsElement,
    FieldElement,
    FileElement,
    ImportElement,
    MessageElement,
    MethodElement,
    NumberRange,
    OneofElement,
    OptionElement,
    OptionValue,
    ReservedItem,
    ServiceElement,
    Word,
)
from pykbroker.tools.registry.schemas.protobuf.literals import quote
from pykbroker.tools.registry.schemas.schema import InvalidSchema

MAX_OUTPUT = 4 * 1024 * 1024
"""The size of the largest stored schema. Indentation and full names can make the output far longer than the input."""
INDENT = "  "
IMPORT_ORDER = ("", "public", "weak")


def print_file(file: FileElement, *, map_syntax: bool = False) -> str:
    """Return the text of a file. With `map_syntax`, explicit map entry messages are written as `map<K, V>` fields.

    Raises:
        InvalidSchema: The text would be longer than `MAX_OUTPUT`.
    """
    return ProtoPrinter(map_syntax).print_file(file)


class ProtoPrinter:
    def __init__(self, map_syntax: bool) -> None:
        self._map_syntax = map_syntax
        self._pieces: list[str] = []
        self._size = 0
        self._indent = ""

    def print_file(self, file: FileElement) -> str:
        if file.syntax:
            self._write(f'syntax = "{file.syntax}";\n')
        if file.package:
            self._write(f"package {file.package};\n")
        imports = sorted(file.imports, key=lambda each: IMPORT_ORDER.index(each.modifier))
        for section in imports, file.options, [*file.messages, *file.enums], file.extends, file.services:
            if section:
                self._write("\n")
            for element in section:
                self._statement(element)
                self._write("\n")
        return "".join(self._pieces)

    def _write(self, text: str) -> None:
        self._size += len(text)
        if self._size > MAX_OUTPUT:
            raise InvalidSchema(f"the formatted schema is longer than {MAX_OUTPUT} characters")
        self._pieces.append(text)

    def _lines(self, items: Iterable[Any], write_item: Callable[[Any], None], separator: str = "") -> None:
        """Write each item on its own indented line, and start a new line after the last one."""
        outer = self._indent
        self._indent += INDENT
        for index, item in enumerate(items):
            self._write(f"{separator if index else ''}\n{self._indent}")
            write_item(item)
        self._indent = outer
        self._write(f"\n{outer}")

    def _block(self, header: str, *sections: Sequence[object]) -> None:
        """Write statements in braces, with a blank line between sections."""
        self._write(f"{header} {{")
        for section in sections:
            if section:
                self._lines(section, self._statement)
        self._write("}")

    def _statement(self, element: object) -> None:
        match element:
            case FieldElement():
                self._field(element)
            case EnumValueElement():
                self._write(f"{element.name} = {element.number}")
                self._bracketed(element.options, ";")
            case OptionElement():
                self._write("option ")
                self._option(element)
                self._write(";")
            case MessageElement():
                self._message(f"message {element.name}", element)
            case EnumElement():
                self._block(f"enum {element.name}", [*element.reserved, *element.options, *element.values])
            case OneofElement():
                self._block(f"oneof {element.name}", element.options, *split_groups(element.fields))
            case ExtendElement():
                self._block(f"extend {element.extendee}", element.fields)
            case ExtensionsElement():
                self._write(f"extensions {format_ranges(element.ranges)}")
                self._bracketed(element.options, ";")
            case ServiceElement():
                self._block(f"service {element.name}", element.options, element.methods)
            case MethodElement():
                self._method(element)
            case ImportElement(path, modifier):
                self._write(f"import {prefix(modifier)}{quote(path)};")
            case list():
                self._write(f"reserved {format_ranges(element)};")

    def _message(self, header: str, message: MessageElement) -> None:
        fields, groups = split_groups(message.fields)
        nested: Sequence[object] = message.messages
        if self._map_syntax:
            fields, nested = replace_map_entries(fields, message.messages)
        self._block(
            header,
            message.reserved,
            message.options,
            fields,
            message.oneofs,
            groups,
            message.extensions,
            message.extends,
            [*nested, *message.enums],
        )

    def _field(self, field: FieldElement) -> None:
        if field.group:
            self._write(f"{prefix(field.label)}group {field.type} = {field.number}")
            self._bracketed(field.options, "")
            self._message("", field.group)
        else:
            type_name = f"map<{field.key_type}, {field.type}>" if field.key_type else field.type
            self._write(f"{prefix(field.label)}{type_name} {field.name} = {field.number}")
            self._bracketed(field.options, ";")

    def _method(self, method: MethodElement) -> None:
        request = "stream " * method.client_streaming + method.input_type
        response = "stream " * method.server_streaming + method.output_type
        self._write(f"rpc {method.name} ({request}) returns ({response})")
        if method.options:
            self._block("", method.options)
        self._write(";")

    def _bracketed(self, options: list[OptionElement], terminator: str) -> None:
        if options:
            self._write(" ")
            self._compact_list(options, self._option)
        self._write(terminator)

    def _compact_list(self, items: Sequence[Any], write_item: Callable[[Any], None]) -> None:
        self._write("[")
        if len(items) == 1:
            write_item(items[0])
        else:
            self._lines(items, write_item, ",")
        self._write("]")

    def _option(self, option: OptionElement) -> None:
        self._write(f"{'.'.join(option.path)} = ")
        if isinstance(option.value, list):
            self._compact_list(option.value, self._value)
        else:
            self._value(option.value)

    def _value(self, value: OptionValue) -> None:
        if isinstance(value, Word):
            self._write(value.text)
        elif isinstance(value, str):
            self._write(quote(value))
        elif isinstance(value, list):
            self._write("[")
            self._lines(value, self._value, ",")
            self._write("]")
        else:
            self._write("{")
            self._lines(value.items(), self._entry, ",")
            self._write("}")

    def _entry(self, entry: tuple[str, OptionValue]) -> None:
        self._write(f"{entry[0]}: ")
        self._value(entry[1])


def prefix(word: str) -> str:
    return f"{word} " if word else ""


def split_groups(fields: list[FieldElement]) -> tuple[list[FieldElement], list[FieldElement]]:
    """Return the ordinary fields and the groups."""
    return [each for each in fields if not each.group], [each for each in fields if each.group]


def replace_map_entries(
    fields: list[FieldElement], messages: list[MessageElement]
) -> tuple[list[FieldElement], list[FieldElement | MessageElement]]:
    """Put each map field in the position of its entry message. Return the other fields and the changed messages.

    A compiler generates the entry message at that position again, so the message indexes do not change.
    """
    repeated = {each.type.rpartition(".")[2]: each for each in fields if each.label == "repeated"}
    nested: list[FieldElement | MessageElement] = []
    moved: set[int] = set()
    for message in messages:
        entry = message.key_and_value() if message.is_map_entry() else None
        if entry and (field := repeated.pop(message.name, None)):
            nested.append(replace(field, label="", key_type=entry[0].type, type=entry[1].type))
            moved.add(id(field))
        else:
            nested.append(message)
    return [each for each in fields if id(each) not in moved], nested


def format_ranges(items: Iterable[ReservedItem]) -> str:
    return ", ".join(map(format_range, items))


def format_range(item: ReservedItem) -> str:
    if isinstance(item, NumberRange):
        return f"{item.start} to {'max' if item.end is None else item.end}"
    return quote(item) if isinstance(item, str) else str(item)
