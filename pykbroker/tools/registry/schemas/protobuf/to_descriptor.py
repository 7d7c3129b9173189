"""Compile a syntax tree into a `FileDescriptorProto`, for `format=serialized` and for decoding records.

The result is what `protoc` produces, custom options included, with these differences,
which Confluent's `ProtobufSchema.toDynamicSchema` shares:

- The entry messages of `map<K, V>` fields come after the declared nested messages, so they do not shift message indexes.
- An import that is not available, and an option that cannot be resolved, are left out.
- `json_name` is set only where the text sets it.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.message import DecodeError

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf import well_known
from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAP_KEY_TYPES,
    MAX_FIELD_NUMBER,
    MAX_INT32,
    SCALAR_TYPES,
    TRUE,
    Container,
    EnumElement,
    FieldElement,
    FileElement,
    MessageElement,
    NumberRange,
    OptionElement,
    ServiceElement,
    Word,
    map_entry_name,
    nested_messages,
    option_lists,
    qualify,
)
from pykbroker.tools.registry.schemas.protobuf.literals import (
    c_escape,
    format_float,
    parse_float,
    parse_integer,
    to_bytes,
)
from pykbroker.tools.registry.schemas.protobuf.option_codec import OptionEncoder
from pykbroker.tools.registry.schemas.protobuf.symbols import EnumSymbol, MessageSymbol, SymbolTable
from pykbroker.tools.registry.schemas.schema import InvalidSchema

MAX_EXPANSION = 8 * 1024 * 1024
"""Limits the bytes of type names and options, which a descriptor repeats where the text states them once."""


def compile_file(file: FileElement, name: str, symbols: SymbolTable) -> FileDescriptorProto:
    """Return the descriptor of a file.

    Raises:
        InvalidSchema: A type is undefined, or the descriptor would be too large.
    """
    return DescriptorCompiler(file, symbols).compile(name)


class DescriptorCompiler:
    def __init__(self, file: FileElement, symbols: SymbolTable) -> None:
        self._file = file
        self._symbols = symbols
        self._used_imports: set[str] = set()
        self._expansion = 0

    def compile(self, name: str) -> FileDescriptorProto:
        file = self._file
        descriptor = FileDescriptorProto(name=name, package=file.package or None, syntax=file.syntax or None)
        if not file.syntax and uses_features(file):
            descriptor.syntax, descriptor.edition = "editions", descriptor_pb2.EDITION_2023
        self._declarations(file, file.package, descriptor, descriptor.message_type)
        for service in file.services:
            self._service(service, descriptor.service.add(name=service.name))
        self._imports(descriptor)
        return descriptor

    def _imports(self, descriptor: FileDescriptorProto) -> None:
        """List the available imports, and add any file whose types are used without an import."""
        files = self._symbols.files
        imports = {
            each.path: each.modifier for each in self._file.imports if each.path and each.path in files
        }
        visible, pending = set(imports), list(imports)
        while pending:
            public = {each.path for each in files[pending.pop()].imports if each.modifier == "public"}
            pending += [path for path in public - visible if path in files]
            visible |= public
        imports |= dict.fromkeys(sorted(self._used_imports - visible), "")
        for index, (path, modifier) in enumerate(imports.items()):
            descriptor.dependency.append(path)
            if modifier:
                (descriptor.public_dependency if modifier == "public" else descriptor.weak_dependency).append(
                    index
                )

    def _declarations(self, container: Container, scope: str, descriptor: Any, messages: Any) -> None:
        """Compile what files and messages have in common. `messages` is the descriptor's list of message types."""
        self._options(container.options, scope, descriptor)
        for message in nested_messages(container):
            self._message(message, qualify(scope, message.name), messages.add(name=message.name))
        for enum in container.enums:
            self._enum(enum, scope, descriptor.enum_type.add(name=enum.name))
        for extend in container.extends:
            for field in extend.fields:
                extendee = self._resolve(extend.extendee, scope).absolute_name
                self._field(field, scope, descriptor.extension.add(extendee=extendee), messages)

    def _message(self, message: MessageElement, scope: str, descriptor: DescriptorProto) -> None:
        self._declarations(message, scope, descriptor, descriptor.nested_type)
        for field in message.fields:
            self._field(field, scope, descriptor.field.add(), descriptor.nested_type)
        for index, oneof in enumerate(each for each in message.oneofs if each.fields):
            self._options(oneof.options, scope, descriptor.oneof_decl.add(name=oneof.name))
            for field in oneof.fields:
                self._field(field, scope, descriptor.field.add(oneof_index=index), descriptor.nested_type)
        add_synthetic_oneofs(descriptor)
        is_message_set = OptionElement(("message_set_wire_format",), TRUE) in message.options
        maximum = MAX_INT32 - 1 if is_message_set else MAX_FIELD_NUMBER
        add_reserved(message, descriptor, maximum, end_offset=1)
        for extensions in message.extensions:
            template = DescriptorProto.ExtensionRange()
            self._options(extensions.options, scope, template)
            self._count_expansion(template.ByteSize() * len(extensions.ranges))
            for item in extensions.ranges:
                added = descriptor.extension_range.add(**range_bounds(item, maximum, end_offset=1))
                added.MergeFrom(template)

    def _field(
        self, field: FieldElement, scope: str, descriptor: FieldDescriptorProto, messages: Any
    ) -> None:
        descriptor.name, descriptor.number = field.name, field.number
        descriptor.label = FieldDescriptorProto.Label.Value(f"LABEL_{(field.label or 'optional').upper()}")
        if field.label == "optional" and self._file.syntax == "proto3":
            descriptor.proto3_optional = True
        if field.key_type:
            entry = messages.add(name=map_entry_name(field.name), options={"map_entry": True})
            for number, name, type_name in (1, "key", field.key_type), (2, "value", field.type):
                member = entry.field.add(name=name, number=number, label=FieldDescriptorProto.LABEL_OPTIONAL)
                self._set_type(member, type_name, scope)
            descriptor.label, descriptor.type = (
                FieldDescriptorProto.LABEL_REPEATED,
                FieldDescriptorProto.TYPE_MESSAGE,
            )
            descriptor.type_name = f".{qualify(scope, entry.name)}"
            self._count_expansion(len(scope))
        else:
            self._set_type(descriptor, field.type, scope)
        if field.group:
            descriptor.type = FieldDescriptorProto.TYPE_GROUP
        for option in field.options:
            if option.path == ("json_name",) and isinstance(option.value, str):
                descriptor.json_name = to_text(option.value)
            elif option.path == ("default",) and isinstance(option.value, Word | str):
                descriptor.default_value = format_default(field, option.value)
        self._options(field.options, scope, descriptor)

    def _set_type(self, descriptor: FieldDescriptorProto, name: str, scope: str) -> None:
        if name in SCALAR_TYPES:
            descriptor.type = FieldDescriptorProto.Type.Value(f"TYPE_{name.upper()}")
        else:
            symbol = self._resolve(name, scope)
            is_enum = isinstance(symbol, EnumSymbol)
            descriptor.type = FieldDescriptorProto.TYPE_ENUM if is_enum else FieldDescriptorProto.TYPE_MESSAGE
            descriptor.type_name = symbol.absolute_name

    def _enum(self, enum: EnumElement, scope: str, descriptor: EnumDescriptorProto) -> None:
        self._options(enum.options, scope, descriptor)
        for value in enum.values:
            self._options(value.options, scope, descriptor.value.add(name=value.name, number=value.number))
        add_reserved(enum, descriptor, MAX_INT32, end_offset=0)

    def _service(self, service: ServiceElement, descriptor: Any) -> None:
        scope = self._file.package
        self._options(service.options, scope, descriptor)
        for method in service.methods:
            added = descriptor.method.add(
                name=method.name,
                input_type=self._resolve(method.input_type, scope).absolute_name,
                output_type=self._resolve(method.output_type, scope).absolute_name,
                client_streaming=method.client_streaming or None,
                server_streaming=method.server_streaming or None,
            )
            self._options(method.options, scope, added)

    def _options(self, options: list[OptionElement], scope: str, descriptor: Any) -> None:
        if not options:
            return
        options_type = well_known.symbols().require_type(descriptor.options.DESCRIPTOR.full_name, "")
        assert isinstance(options_type, MessageSymbol)
        encoder = OptionEncoder(self._symbols, scope)
        pieces = []
        for option in options:
            with suppress(ValueError, DecodeError):
                if option.path[0] != "uninterpreted_option":
                    data = encoder.encode(option, options_type)
                    type(descriptor.options).FromString(data)  # The library also checks the value.
                    pieces.append(data)
        if pieces:
            descriptor.options.MergeFromString(b"".join(pieces))

    def _resolve(self, name: str, scope: str) -> MessageSymbol | EnumSymbol:
        symbol = self._symbols.require_type(name, scope)
        if symbol.file is not self._file:
            self._used_imports.add(symbol.import_path)
        self._count_expansion(len(symbol.full_name))
        return symbol

    def _count_expansion(self, size: int) -> None:
        self._expansion += size
        if self._expansion > MAX_EXPANSION:
            raise InvalidSchema(f"the descriptor of the schema is larger than {MAX_EXPANSION} bytes")


def uses_features(file: FileElement) -> bool:
    """Return whether the file sets features, which shows that it was registered as the descriptor of an edition."""
    return any(each.path[0] == "features" for _, options in option_lists(file) for each in options)


def add_synthetic_oneofs(message: DescriptorProto) -> None:
    """Put each proto3 `optional` field into a oneof of its own, which is how a descriptor expresses its presence."""
    taken = {each.name for each in (*message.field, *message.oneof_decl)}
    for field in message.field:
        if field.proto3_optional:
            name = field.name if field.name.startswith("_") else f"_{field.name}"
            while name in taken:
                name = f"X{name}"
            field.oneof_index = len(message.oneof_decl)
            message.oneof_decl.add(name=name)


def add_reserved(
    element: MessageElement | EnumElement, descriptor: Any, maximum: int, end_offset: int
) -> None:
    for statement in element.reserved:
        for item in statement:
            if isinstance(item, str):
                descriptor.reserved_name.append(to_text(item))
            else:
                descriptor.reserved_range.add(**range_bounds(item, maximum, end_offset))


def range_bounds(item: int | NumberRange, maximum: int, end_offset: int) -> dict[str, int]:
    """Return `start` and `end` for a descriptor. The ranges of a message exclude their end; an enum's include it."""
    start, end = item if isinstance(item, NumberRange) else (item, item)
    return {"start": start, "end": min((maximum if end is None else end) + end_offset, MAX_INT32)}


def to_text(literal: str) -> str:
    return to_bytes(literal).decode("utf-8", "replace")


def format_default(field: FieldElement, value: Word | str) -> str:
    if isinstance(value, str):
        return c_escape(to_bytes(value)) if field.type == "bytes" else to_text(value)
    if field.type in ("float", "double"):
        try:
            return format_float(parse_float(value.text), is_float32=field.type == "float")
        except ValueError:
            raise InvalidSchema(
                f"the default of the field {shorten(field.name, 80)} is not a number"
            ) from None
    integer = parse_integer(value.text) if field.type in MAP_KEY_TYPES else None
    return value.text if integer is None else str(integer)
