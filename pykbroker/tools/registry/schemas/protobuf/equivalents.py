"""Reproduce the texts that other registries stored for an input, so that the input keeps its ID.

Two registries store some inputs differently from this one: Confluent's, where its text loses part of the meaning, and
pykbroker in early builds of 0.1.0. A topic that either has written holds those texts. The functions here rewrite a syntax
tree in place in the same way. Differences in layout need no rewriting, because the stored text is parsed and printed again
before it is compared.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from google.protobuf.descriptor_pb2 import FieldOptions, FileOptions

from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAX_FIELD_NUMBER,
    EnumElement,
    ExtensionsElement,
    FileElement,
    ImportElement,
    MessageElement,
    OptionElement,
    OptionValue,
    ReservedItem,
    Word,
    camel_case,
    declared_fields,
    option_lists,
    walk,
)
from pykbroker.tools.registry.schemas.protobuf.literals import (
    ESCAPED_BYTES,
    from_bytes,
    parse_integer,
    to_bytes,
)
from pykbroker.tools.registry.schemas.protobuf.normalizer import merge_extends, simplify_range
from pykbroker.tools.registry.schemas.protobuf.parser import arrange_field_options

DROPPED_BY_CONFLUENT = frozenset(
    {"lazy", "unverified_lazy", "weak", "message_set_wire_format", "deprecated_legacy_json_field_conflicts"}
)
"""The standard options that Confluent does not copy from a descriptor."""
CONFLUENT_FEATURES = frozenset(
    {
        "field_presence",
        "enum_type",
        "repeated_field_encoding",
        "utf8_validation",
        "message_encoding",
        "json_format",
    }
)


def rewrite_like_confluent(file: FileElement, *, from_descriptor: bool) -> None:
    """Drop weak imports, read escaped bytes as Latin-1, and drop the options that Confluent loses from a descriptor."""
    file.imports = [each for each in file.imports if each.modifier != "weak"]
    for _, options in option_lists(file):
        if from_descriptor:
            options[:] = filter(is_kept_by_confluent, options)
        for option in options:
            if from_descriptor and option.name == "features" and isinstance(option.value, dict):
                option.value = {key: each for key, each in option.value.items() if key in CONFLUENT_FEATURES}
            option.value = map_strings(option.value, lambda text: text.translate(ESCAPED_BYTES))


def restore_parsed_order(file: FileElement) -> None:
    """Move `default` and `json_name` back to the end, where they are after a normalized text has been parsed."""
    for _, container in walk(file):
        for field in declared_fields(container):
            field.options = arrange_field_options(field.options, field.type)


def is_kept_by_confluent(option: OptionElement) -> bool:
    return (
        option.name.startswith("confluent.") if option.is_custom else option.name not in DROPPED_BY_CONFLUENT
    )


def rewrite_like_old_pykbroker(file: FileElement, *, from_descriptor: bool, is_normalized: bool) -> bool:
    """Rewrite a file as early builds of 0.1.0 stored it, and return whether that preserves its meaning."""
    is_faithful = True
    file.imports = [
        ImportElement(path) if modifier == "weak" else ImportElement(path, modifier)
        for path, modifier in file.imports
    ]
    if from_descriptor:
        sort_by_field_number(file.options, FileOptions)
    for _, container in walk(file):
        container.extends = merge_extends(container.extends)
        for field in declared_fields(container):
            with suppress(ValueError):
                field.options.remove(OptionElement(("json_name",), camel_case(field.name)))
            if from_descriptor:
                sort_by_field_number(field.options, FieldOptions)
        for enum in container.enums:
            merge_reserved(enum)
        if isinstance(container, MessageElement):
            merge_reserved(container)
            split_extension_ranges(container)
            is_faithful &= (
                collapse_maps(container) if from_descriptor else not drop_map_entry_option(container)
            )
    for _, options in option_lists(file):
        if from_descriptor:
            is_faithful &= not any(each.is_custom for each in options)
            options[:] = [each for each in options if not each.is_custom]
        for option in options:
            option.value = respell(option)
        if is_normalized:
            options.sort(key=text_order)
    return is_faithful


def merge_reserved(element: MessageElement | EnumElement) -> None:
    """Use one statement for all reserved numbers and one for all names."""
    items = [item for statement in element.reserved for item in statement]
    numbers: list[ReservedItem] = [simplify_range(each) for each in items if not isinstance(each, str)]
    names: list[ReservedItem] = [each for each in items if isinstance(each, str)]
    element.reserved = [each for each in (numbers, names) if each]


def split_extension_ranges(message: MessageElement) -> None:
    """Use one statement for each range. Only the last range of a statement keeps the options."""
    message.extensions = [
        ExtensionsElement([simplify_range(item)], each.options if index == len(each.ranges) else [])
        for each in message.extensions
        for index, item in enumerate(each.ranges, 1)
    ]


def drop_map_entry_option(message: MessageElement) -> bool:
    """Remove `option map_entry = true`, and return whether the message had it."""
    is_entry = message.is_map_entry()
    if is_entry:
        message.options = [each for each in message.options if each.name != "map_entry"]
    return is_entry


def collapse_maps(message: MessageElement) -> bool:
    """Write maps as `map<K, V>`, and return whether the other nested messages keep their message indexes."""
    entries = {each.name: each.key_and_value() for each in message.messages if each.is_map_entry()}
    for field in message.fields:
        if entry := entries.get(field.type.rpartition(".")[2]):
            field.label, field.key_type, field.type = "", entry[0].type, entry[1].type
    others = [each for each in message.messages if each.name not in entries]
    keeps_indexes = all(before is after for before, after in zip(message.messages, others, strict=False))
    message.messages = others
    return keeps_indexes


def respell(option: OptionElement) -> OptionValue:
    """Write a number as Python does, and escaped UTF-8 as characters."""
    value = option.value
    if isinstance(value, Word) and option.name != "default" and value.text.lstrip("-.")[:1].isdigit():
        integer = parse_integer(value.text)
        with suppress(ValueError):
            return Word(str(float(value.text) if integer is None else integer).replace("+", ""))
    return map_strings(value, lambda text: from_bytes(to_bytes(text), is_text=True))


def sort_by_field_number(options: list[OptionElement], options_type: Any) -> None:
    fields = options_type.DESCRIPTOR.fields_by_name
    options.sort(key=lambda each: fields[each.name].number if each.name in fields else MAX_FIELD_NUMBER)


def text_order(option: OptionElement) -> tuple[bool, str, str]:
    return option.name in ("default", "json_name"), ".".join(option.path), repr(option.value)


def map_strings(value: OptionValue, convert: Callable[[str], str]) -> OptionValue:
    if isinstance(value, list):
        return [map_strings(each, convert) for each in value]
    if isinstance(value, dict):
        return {key: map_strings(each, convert) for key, each in value.items()}
    return convert(value) if isinstance(value, str) else value
