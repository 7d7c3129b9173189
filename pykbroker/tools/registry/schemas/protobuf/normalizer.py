"""Rewrite a syntax tree in place for `normalize=true` and `format=ignore_extensions`.

Confluent's counterpart is `ProtobufSchemaUtils.FormatContext`.
"""

from __future__ import annotations

import re
from decimal import Decimal
from operator import attrgetter

from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAX_INT32,
    SCALAR_TYPES,
    EnumElement,
    ExtendElement,
    ExtensionsElement,
    FieldElement,
    FileElement,
    MessageElement,
    NumberRange,
    OptionElement,
    OptionValue,
    ReservedItem,
    Word,
    declared_fields,
    option_lists,
    walk,
)
from pykbroker.tools.registry.schemas.protobuf.literals import parse_integer
from pykbroker.tools.registry.schemas.protobuf.parser import concatenate
from pykbroker.tools.registry.schemas.protobuf.symbols import FieldSymbol, MessageSymbol, SymbolTable

DECIMAL = re.compile(r"-?(?:[0-9]{1,40}(?:\.[0-9]{0,40})?|\.[0-9]{1,40})(?:[eE]-?[0-9]{1,3})?[fF]?")
MAX_PLAIN_EXPONENT = 308
BY_NUMBER = attrgetter("number")


def normalize(file: FileElement, symbols: SymbolTable, *, lossy: bool = False) -> None:
    """Normalize a file. With `lossy`, also make the changes of meaning that Confluent makes (see `OptionNormalizer`).

    Raises:
        InvalidSchema: A type is undefined.
    """
    normalize_declarations(file, symbols)
    for scope, options in option_lists(file):
        options[:] = OptionNormalizer(symbols, scope, lossy).normalize(options)
    for _, container in walk(file):
        for enum in container.enums:
            sort_reserved(enum)
        if isinstance(container, MessageElement):
            sort_reserved(container)
            sort_extension_ranges(container)


def normalize_declarations(file: FileElement, symbols: SymbolTable) -> None:
    """Sort imports, fields and enum values, make type names absolute, and write maps as `map<K, V>`."""
    if file.syntax != "proto3":
        file.syntax = ""
    file.imports = sorted(set(file.imports))
    for scope, container in walk(file):
        container.messages = [each for each in container.messages if not each.is_map_entry()]
        for field in declared_fields(container):
            qualify_field_type(field, scope, symbols)
        for enum in container.enums:
            enum.values.sort(key=attrgetter("number", "name"))
        for extend in container.extends:
            if extend.fields:
                extend.extendee = absolute_name(extend.extendee, scope, symbols)
        container.extends = merge_extends(container.extends)
        for extend in container.extends:
            extend.fields.sort(key=BY_NUMBER)
        if isinstance(container, MessageElement):
            container.fields.sort(key=BY_NUMBER)
            container.oneofs = [each for each in container.oneofs if each.fields]
            for oneof in container.oneofs:
                oneof.fields.sort(key=BY_NUMBER)
            container.oneofs.sort(key=lambda each: each.fields[0].number)
    for service in file.services:
        for method in service.methods:
            method.input_type = absolute_name(method.input_type, file.package, symbols)
            method.output_type = absolute_name(method.output_type, file.package, symbols)


def absolute_name(name: str, scope: str, symbols: SymbolTable) -> str:
    return symbols.require_type(name, scope).absolute_name


def qualify_field_type(field: FieldElement, scope: str, symbols: SymbolTable) -> None:
    if field.group or field.type in SCALAR_TYPES:
        return
    if not field.key_type:
        symbol = symbols.require_type(field.type, scope)
        if not (isinstance(symbol, MessageSymbol) and symbol.map_entry):
            field.type = symbol.absolute_name
            return
        key, value = symbol.map_entry
        field.label, field.key_type, field.type, scope = "", key.type, value.type, symbol.full_name
    if value_type := symbols.find_type(field.type, scope):
        field.type = value_type.absolute_name


def merge_extends(extends: list[ExtendElement]) -> list[ExtendElement]:
    """Return one `extend` block for each extended message."""
    fields: dict[str, list[FieldElement]] = {}
    for extend in extends:
        if extend.fields:
            fields.setdefault(extend.extendee, []).extend(extend.fields)
    return [ExtendElement(*each) for each in fields.items()]


def sort_reserved(element: MessageElement | EnumElement) -> None:
    items = sorted((item for statement in element.reserved for item in statement), key=range_order)
    element.reserved = [[each if isinstance(each, str) else simplify_range(each)] for each in items]


def sort_extension_ranges(message: MessageElement) -> None:
    message.extensions = [
        ExtensionsElement([simplify_range(item)], each.options)
        for each in message.extensions
        for item in each.ranges
    ]
    message.extensions.sort(key=lambda each: range_order(each.ranges[0]))


def range_order(item: ReservedItem) -> tuple[int, str]:
    if isinstance(item, str):
        return MAX_INT32, item
    return (item.start if isinstance(item, NumberRange) else item), ""


def simplify_range(item: int | NumberRange) -> int | NumberRange:
    return item.start if isinstance(item, NumberRange) and item.start == item.end else item


class OptionNormalizer:
    """Sorts options by name, qualifies custom options, and merges `(a).b = 1, (a).c = 2` into `(a) = {b: 1, c: 2}`.

    With `lossy` it reproduces three of Confluent's results that change the meaning. Numbers are rounded to three decimal
    places. A nested extension loses its brackets. And the type of an option is looked up where the option is used, not
    where it is defined; if that fails, all of its fields are merged as if they were repeated.
    """

    def __init__(self, symbols: SymbolTable, scope: str, lossy: bool) -> None:
        self._symbols = symbols
        self._scope = scope
        self._lossy = lossy

    def normalize(self, options: list[OptionElement]) -> list[OptionElement]:
        result: list[OptionElement] = []
        singular: dict[str, OptionElement] = {}
        for option in options:
            extension = self._symbols.extensions.find(option.name, self._scope) if option.is_custom else None
            if extension is None:
                result.append(option)
                continue
            name, value = extension.full_name, self._nest(option)
            if earlier := singular.get(name):
                earlier.value = self._merge_singular(extension, earlier.value, value)
                continue
            result.append(OptionElement((f"({name})",), value))
            if not extension.is_repeated:
                singular[name] = result[-1]
        for option in result:
            value = option.value
            option.value = [*map(self._value, value)] if isinstance(value, list) else self._value(value)
        return sorted(result, key=attrgetter("name"))

    def _nest(self, option: OptionElement) -> OptionValue:
        value = option.value
        for part in reversed(option.path[1:]):
            if part.startswith("("):
                part = part[1:-1] if self._lossy else f"[{part[1:-1]}]"
            value = {part: value}
        return value

    def _merge_singular(self, field: FieldSymbol, first: OptionValue, second: OptionValue) -> OptionValue:
        """Merge two messages field by field. For any other type, the later value wins."""
        if not (isinstance(first, dict) and isinstance(second, dict)):
            return second
        message = self._symbols.find_type(field.element.type, self._scope if self._lossy else field.scope)
        members = message.fields_by_name if isinstance(message, MessageSymbol) else {}
        for key, value in second.items():
            member = self._find_extension(key) or members.get(key)
            if key not in first:
                first[key] = value
            elif member is None or member.is_repeated:
                first[key] = concatenate(first[key], value)
            else:
                first[key] = self._merge_singular(member, first[key], value)
        return first

    def _find_extension(self, key: str) -> FieldSymbol | None:
        return self._symbols.extensions.find(key[1:-1], self._scope) if key.startswith("[") else None

    def _value(self, value: OptionValue) -> OptionValue:
        if isinstance(value, Word):
            return Word(normalize_number(value.text, self._lossy))
        if isinstance(value, list):
            items = [self._value(each) for each in value]
            return items[0] if len(items) == 1 else items
        if isinstance(value, dict):
            entries = {}
            for key, item in value.items():
                extension, item = self._find_extension(key), self._value(item)
                if item != []:
                    entries[f"[{extension.full_name}]" if extension else key] = item
            return dict(sorted(entries.items()))
        return value


def normalize_number(text: str, rounded: bool) -> str:
    """Return a number in plain decimal notation without trailing zeros. Any other word is returned unchanged."""
    if (integer := parse_integer(text)) is not None:
        return "-0" if text == "-0" and not rounded else str(integer)
    if not DECIMAL.fullmatch(text):
        return text
    number = Decimal(text.rstrip("fF"))
    if abs(number.adjusted()) > MAX_PLAIN_EXPONENT:
        return text
    plain = f"{number:.3f}" if rounded else f"{number:f}"
    return plain.rstrip("0").rstrip(".") if "." in plain else plain


def remove_extensions(file: FileElement) -> None:
    """Remove `extend` blocks, extension ranges, and all custom options except Confluent's."""
    for _, container in walk(file):
        container.extends = []
        if isinstance(container, MessageElement):
            container.extensions = []
    for _, options in option_lists(file):
        options[:] = [each for each in options if not each.is_custom or each.name.startswith("confluent.")]
