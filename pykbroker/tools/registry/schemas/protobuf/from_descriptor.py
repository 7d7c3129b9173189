"""Convert a `FileDescriptorProto`, which Python and .NET clients register, into a syntax tree.

Confluent's counterpart is `ProtobufSchema.toProtoFile`. As there, a map keeps its explicit entry message, because the client
counts that message in the message indexes of its records. A descriptor of an edition becomes a file without a `syntax`
statement that has `features` options, which is a form that Java clients can parse.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
    UninterpretedOption,
)

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAX_MESSAGES,
    MAX_NESTING,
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
    camel_case,
)
from pykbroker.tools.registry.schemas.protobuf.literals import from_bytes, unescape
from pykbroker.tools.registry.schemas.protobuf.option_codec import OptionDecoder
from pykbroker.tools.registry.schemas.protobuf.parser import parse_option_value
from pykbroker.tools.registry.schemas.protobuf.symbols import FieldSymbol, MessageSymbol, SymbolTable
from pykbroker.tools.registry.schemas.protobuf.tokenizer import IDENTIFIER, WORD
from pykbroker.tools.registry.schemas.schema import InvalidSchema

TYPE_NAMES = {
    number: name.removeprefix("TYPE_").lower() for name, number in FieldDescriptorProto.Type.items()
}
LABEL_NAMES = {
    number: name.removeprefix("LABEL_").lower() for name, number in FieldDescriptorProto.Label.items()
}


class DescriptorConverter:
    """Converts one descriptor in two steps, because a file can define the custom options that it uses.

    The constructor builds `file` without options. The caller adds it to a symbol table and then calls `decode_options`.
    Both steps raise InvalidSchema for a malformed descriptor.
    """

    def __init__(self, descriptor: FileDescriptorProto, *, keep_groups: bool = True) -> None:
        """Convert the declarations. Unless `keep_groups` is set, a group becomes a message field, as in Confluent."""
        self._descriptor = descriptor
        self._keep_groups = keep_groups
        self._pending_options: list[tuple[list[OptionElement], Any]] = []
        self._message_count = 0
        self.file = self._file(descriptor)

    def decode_options(self, symbols: SymbolTable, standard: SymbolTable) -> None:
        """Fill in the options. `standard` defines the standard options, and `symbols` the custom ones."""
        decoder = OptionDecoder(symbols)
        for target, options in self._pending_options:
            options_type = standard.require_type(options.DESCRIPTOR.full_name, "")
            assert isinstance(options_type, MessageSymbol)
            fields = decoder.decode(options.SerializeToString(), options_type)
            fields.sort(key=lambda each: option_order(each[0], options))
            decoded = [option for field, values in fields for option in to_options(field, values)]
            target[:0] = [*decoded, *map(convert_uninterpreted, options.uninterpreted_option)]

    def _options(self, descriptor: Any) -> list[OptionElement]:
        options: list[OptionElement] = []
        if descriptor.HasField("options"):
            self._pending_options.append((options, descriptor.options))
        return options

    def _file(self, file: FileDescriptorProto) -> FileElement:
        modifiers = dict.fromkeys(file.weak_dependency, "weak") | dict.fromkeys(
            file.public_dependency, "public"
        )
        messages = self._messages(file.message_type, 1)
        extends = self._extends(file.extension, messages)
        return FileElement(
            syntax=file.syntax if file.syntax in ("proto2", "proto3") else "",
            package=file.package and dotted_name(file.package),
            imports=[
                ImportElement(as_text(path), modifiers.get(index, ""))
                for index, path in enumerate(file.dependency)
            ],
            options=self._options(file),
            messages=[*messages.values()],
            enums=[self._enum(each) for each in file.enum_type],
            extends=extends,
            services=[self._service(each) for each in file.service],
        )

    def _messages(self, messages: Iterable[DescriptorProto], depth: int) -> dict[str, MessageElement]:
        converted = {}
        for message in messages:
            if message.name in converted:
                raise InvalidSchema(f"the descriptor defines {shorten(message.name, 80)} twice")
            converted[message.name] = self._message(message, depth)
        return converted

    def _message(self, message: DescriptorProto, depth: int) -> MessageElement:
        self._message_count += 1
        if self._message_count > MAX_MESSAGES:
            raise InvalidSchema(f"the file has more than {MAX_MESSAGES} messages")
        if depth > MAX_NESTING:
            raise InvalidSchema(f"messages are nested more than {MAX_NESTING} levels deep")
        element = MessageElement(identifier(message.name), options=self._options(message))
        nested = self._messages(message.nested_type, depth + 1)
        oneofs = [
            OneofElement(identifier(each.name), options=self._options(each)) for each in message.oneof_decl
        ]
        for descriptor in message.field:
            field = self._field(descriptor, nested)
            if not descriptor.HasField("oneof_index") or descriptor.proto3_optional:
                element.fields.append(field)
            elif 0 <= descriptor.oneof_index < len(oneofs):
                field.label = ""
                oneofs[descriptor.oneof_index].fields.append(field)
            else:
                raise InvalidSchema(f"the field {shorten(field.name, 80)} belongs to an undefined oneof")
        element.oneofs = [each for each in oneofs if each.fields]
        element.extends = self._extends(message.extension, nested)
        element.messages = [*nested.values()]
        element.enums = [self._enum(each) for each in message.enum_type]
        element.reserved = reserved_statements(message, end_offset=-1)
        element.extensions = [
            ExtensionsElement([number_range(each.start, each.end - 1)], self._options(each))
            for each in message.extension_range
        ]
        return element

    def _extends(
        self, fields: Iterable[FieldDescriptorProto], nested: dict[str, MessageElement]
    ) -> list[ExtendElement]:
        extends: dict[str, list[FieldElement]] = {}
        for field in fields:
            extends.setdefault(dotted_name(field.extendee), []).append(self._field(field, nested))
        return [ExtendElement(*each) for each in extends.items()]

    def _field(self, field: FieldDescriptorProto, nested: dict[str, MessageElement]) -> FieldElement:
        """Convert a field. The body of a group is moved out of `nested`, the messages of the enclosing scope."""
        is_proto3 = self._descriptor.syntax == "proto3"
        label = LABEL_NAMES[field.label]
        if is_proto3 and label != "repeated":
            label = "optional" if field.proto3_optional else ""
        type_name = dotted_name(field.type_name) if field.type_name else TYPE_NAMES[field.type]
        element = FieldElement(label, type_name, identifier(field.name), field.number, self._options(field))
        if field.HasField("default_value") and not is_proto3:
            element.options.append(OptionElement(("default",), default_value(field)))
        if field.HasField("json_name"):
            element.options.append(OptionElement(("json_name",), as_text(field.json_name)))
        is_group = field.type == FieldDescriptorProto.TYPE_GROUP and self._keep_groups
        if is_group and (group := nested.pop(type_name.rpartition(".")[2], None)):
            element.type, element.group = group.name, group
            if field.json_name == camel_case(field.name):  # Java clients cannot parse options on a group.
                element.options[:] = [each for each in element.options if each.name != "json_name"]
        return element

    def _enum(self, enum: EnumDescriptorProto) -> EnumElement:
        values = [
            EnumValueElement(identifier(each.name), each.number, self._options(each)) for each in enum.value
        ]
        return EnumElement(
            identifier(enum.name), values, reserved_statements(enum, end_offset=0), self._options(enum)
        )

    def _service(self, service: ServiceDescriptorProto) -> ServiceElement:
        methods = [
            MethodElement(
                identifier(each.name),
                dotted_name(each.input_type),
                each.client_streaming,
                dotted_name(each.output_type),
                each.server_streaming,
                self._options(each),
            )
            for each in service.method
        ]
        return ServiceElement(identifier(service.name), methods, self._options(service))


def as_text(value: str | bytes) -> str:
    """Return a string field of a descriptor. The library returns bytes if the field is not valid UTF-8."""
    return value if isinstance(value, str) else from_bytes(value, is_text=True)


def identifier(name: str | bytes) -> str:
    if not (isinstance(name, str) and IDENTIFIER.fullmatch(name)):
        raise InvalidSchema(f"the descriptor has the invalid name {shorten(repr(name), 80)}")
    return name


def dotted_name(name: str | bytes) -> str:
    return name if isinstance(name, str) and WORD.fullmatch(name) else identifier(name)


def number_range(start: int, end: int) -> int | NumberRange:
    return start if start == end else NumberRange(start, end)


def reserved_statements(descriptor: Any, end_offset: int) -> list[list[ReservedItem]]:
    """Return one statement for each range and name. The ranges of a message exclude their end; an enum's include it."""
    ranges = [number_range(each.start, each.end + end_offset) for each in descriptor.reserved_range]
    items: list[ReservedItem] = [*ranges, *map(as_text, descriptor.reserved_name)]
    return [[each] for each in items]


def default_value(field: FieldDescriptorProto) -> str:
    """Return a default as a string. The parser removes the quotes if the field has another type."""
    text = as_text(field.default_value)
    if field.type == FieldDescriptorProto.TYPE_STRING:
        return text
    if field.type != FieldDescriptorProto.TYPE_BYTES:
        return text.replace("+", "")
    try:
        return unescape(text)
    except ValueError:
        raise InvalidSchema(
            f"the default of the field {shorten(field.name, 80)} has an invalid escape"
        ) from None


def option_order(field: FieldSymbol, options: Any) -> tuple[int, int]:
    """Sort as Confluent does: the standard options as they are declared, then Confluent's, then other custom ones."""
    if field.extendee:
        return (2 if field.scope == "confluent" else 3), field.element.number
    name = field.element.name
    return int(name in ("features", "feature_support")), options.DESCRIPTOR.fields_by_name[name].index


def to_options(field: FieldSymbol, values: list[OptionValue]) -> list[OptionElement]:
    if not field.extendee:
        name = field.element.name
        if name == "edition_defaults":  # Confluent puts `edition` before `value`.
            values = [dict(sorted(each.items())) for each in values if isinstance(each, dict)]
        return [] if name == "uninterpreted_option" else [OptionElement((name,), each) for each in values]
    if field.scope == "confluent":
        values = [format_confluent_meta(each) for each in values if each != {}]
    return [OptionElement((f"({field.full_name})",), each) for each in values]


def format_confluent_meta(meta: OptionValue) -> OptionValue:
    """Put `value` before `key` in the `precision` and `scale` parameters, as Confluent does."""
    if isinstance(meta, dict) and isinstance(params := meta.get("params"), list):
        for index, entry in enumerate(params):
            if isinstance(entry, dict) and entry.get("key") in ("precision", "scale"):
                params[index] = dict(reversed(entry.items()))
    return meta


def convert_uninterpreted(option: UninterpretedOption) -> OptionElement:
    """Convert an option that the client's compiler left unresolved."""
    path = tuple(
        f"({dotted_name(each.name_part)})" if each.is_extension else identifier(each.name_part)
        for each in option.name
    )
    values = [(field.name, value) for field, value in option.ListFields() if field.name != "name"]
    if not path or len(values) != 1:
        raise InvalidSchema("the descriptor has a malformed option")
    kind, value = values[0]
    if kind == "string_value":
        return OptionElement(path, as_text(value))
    if kind == "aggregate_value":
        return OptionElement(path, parse_option_value(f"{{{as_text(value)}\n}}"))
    return OptionElement(path, Word(dotted_name(value) if kind == "identifier_value" else str(value)))
