"""Parse .proto text into a syntax tree.

The grammar is the union of what `protoc` and Confluent accept for proto2 and proto3. Only syntax is checked here;
`symbols` checks that types resolve. Confluent's counterpart is `ProtoParser` in Square's Wire.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAP_KEY_TYPES,
    MAX_FIELD_NUMBER,
    MAX_INT32,
    MAX_MESSAGES,
    MAX_NESTING,
    Container,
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
from pykbroker.tools.registry.schemas.protobuf.tokenizer import IDENTIFIER, WORD, Tokenizer

LABELS = ("optional", "repeated", "required")
OPTION_NAME_PART = re.compile(r"\([^)]*\)|[^.]+")
MIN_INT32 = -MAX_INT32 - 1


def parse_file(text: str) -> FileElement:
    """Parse a .proto file.

    Raises:
        InvalidSchema: The text has a syntax error. The message gives the line.
    """
    return ProtoParser(text).parse_file()


def parse_option_value(text: str) -> OptionValue:
    return OptionParser(Tokenizer(text)).parse_value(0)


class ProtoParser:
    def __init__(self, text: str) -> None:
        self._tokens = Tokenizer(text)
        self._options = OptionParser(self._tokens)
        self._file = FileElement()
        self._top_level_names: set[str] = set()
        self._depth = 0
        self._message_count = 0

    def parse_file(self) -> FileElement:
        tokens, file = self._tokens, self._file
        while tokens.kind != "end":
            if tokens.accept("syntax"):
                self._parse_syntax()
            elif tokens.current == "edition":
                tokens.fail(
                    "editions are not supported in .proto text, because Confluent's registry and Java clients "
                    'cannot parse them; use syntax = "proto3" or register the descriptor'
                )
            elif tokens.accept("package"):
                file.package = tokens.read_dotted_name()
                tokens.expect(";")
            elif tokens.accept("import"):
                modifier = tokens.advance() if tokens.current in ("public", "weak") else ""
                file.imports.append(ImportElement(tokens.read_string(), modifier))
                tokens.expect(";")
            elif tokens.accept("service"):
                file.services.append(self._parse_service())
            elif not (tokens.accept(";") or self._parse_declaration(file)):
                tokens.fail_expecting("message, enum, import, option, package, service, extend or syntax")
        return file

    def _parse_syntax(self) -> None:
        tokens, file = self._tokens, self._file
        if file.syntax or file.messages or file.extends:
            tokens.fail("the syntax statement must appear once, at the start of the file")
        tokens.expect("=")
        file.syntax = tokens.read_string()
        if file.syntax not in ("proto2", "proto3"):
            tokens.fail('the syntax must be "proto2" or "proto3"')
        tokens.expect(";")

    def _parse_declaration(self, container: Container) -> bool:
        """Parse a statement that is allowed both in a file and in a message. Return False at any other statement."""
        tokens = self._tokens
        if tokens.accept("option"):
            container.options.append(self._options.parse_statement())
        elif tokens.accept("message"):
            container.messages.append(self._parse_message_body(self._read_declared_name()))
        elif tokens.accept("enum"):
            container.enums.append(self._parse_enum())
        elif tokens.accept_keyword("extend"):
            extendee = tokens.read_dotted_name()
            container.extends.append(ExtendElement(extendee, [self._parse_field() for _ in self._block()]))
        else:
            return False
        return True

    def _read_declared_name(self) -> str:
        if self._depth == 0:
            if self._tokens.current in self._top_level_names:
                self._tokens.fail(f"{shorten(self._tokens.current, 80)} is already defined")
            self._top_level_names.add(self._tokens.current)
        return self._tokens.read_identifier()

    def _block(self) -> Iterator[None]:
        """Consume a pair of braces, and yield at the start of each statement between them."""
        tokens = self._tokens
        tokens.expect("{")
        while not tokens.accept("}"):
            if tokens.kind == "end":
                tokens.fail_expecting("'}'")
            if not tokens.accept(";"):
                yield

    def _parse_message_body(self, name: str) -> MessageElement:
        tokens, message = self._tokens, MessageElement(name)
        self._message_count += 1
        if self._message_count > MAX_MESSAGES:
            tokens.fail(f"the file has more than {MAX_MESSAGES} messages")
        self._depth += 1
        if self._depth > MAX_NESTING:
            tokens.fail(f"messages are nested more than {MAX_NESTING} levels deep")
        for _ in self._block():
            if tokens.accept("oneof"):
                message.oneofs.append(self._parse_oneof())
            elif tokens.accept("reserved"):
                message.reserved.append(self._parse_reserved(MAX_FIELD_NUMBER))
            elif tokens.accept("extensions"):
                ranges = [self._parse_range(MAX_FIELD_NUMBER)]
                while tokens.accept(","):
                    ranges.append(self._parse_range(MAX_FIELD_NUMBER))
                message.extensions.append(ExtensionsElement(ranges, self._options.parse_bracketed()))
                tokens.expect(";")
            elif not self._parse_declaration(message):
                message.fields.append(self._parse_field())
        self._depth -= 1
        return message

    def _parse_oneof(self) -> OneofElement:
        tokens = self._tokens
        oneof = OneofElement(tokens.read_identifier())
        for _ in self._block():
            if tokens.accept("option"):
                oneof.options.append(self._options.parse_statement())
            elif tokens.current in LABELS:
                tokens.fail("a field in a oneof cannot have a label")
            else:
                oneof.fields.append(self._parse_field_after_label(""))
        return oneof

    def _parse_field(self) -> FieldElement:
        tokens = self._tokens
        is_proto3 = self._file.syntax == "proto3"
        label = next((each for each in LABELS if tokens.accept_keyword(each)), "")
        if is_proto3 and label == "required":
            tokens.fail("required fields are not allowed in proto3")
        field = self._parse_field_after_label(label)
        if not (label or is_proto3 or field.key_type):
            field.label = "optional"  # Clients cannot parse a proto2 field without a label.
        return field

    def _parse_field_after_label(self, label: str) -> FieldElement:
        tokens = self._tokens
        key_type, type_name = "", tokens.read_dotted_name()
        if type_name == "map" and tokens.accept("<"):
            if label:
                tokens.fail("a map field cannot have a label")
            if tokens.current not in MAP_KEY_TYPES:
                tokens.fail_expecting("an integer type, bool or string as the key of a map")
            key_type = tokens.advance()
            tokens.expect(",")
            type_name = tokens.read_dotted_name()
            tokens.expect(">")
        name = tokens.read_identifier()
        tokens.expect("=")
        number = tokens.read_integer(MIN_INT32, MAX_INT32)
        options = arrange_field_options(self._options.parse_bracketed(), type_name)
        if type_name == "group" and not key_type and tokens.current == "{":
            return FieldElement(
                label, name, name.lower(), number, options, group=self._parse_message_body(name)
            )
        tokens.expect(";")
        return FieldElement(label, type_name, name, number, options, key_type)

    def _parse_enum(self) -> EnumElement:
        tokens = self._tokens
        enum = EnumElement(self._read_declared_name())
        for _ in self._block():
            if tokens.accept("option"):
                enum.options.append(self._options.parse_statement())
            elif tokens.accept("reserved"):
                enum.reserved.append(self._parse_reserved(MAX_INT32))
            else:
                name = tokens.read_identifier()
                tokens.expect("=")
                number = tokens.read_integer(MIN_INT32, MAX_INT32)
                enum.values.append(EnumValueElement(name, number, self._options.parse_bracketed()))
                tokens.expect(";")
        return enum

    def _parse_reserved(self, maximum: int) -> list[ReservedItem]:
        tokens = self._tokens
        items: list[ReservedItem] = []
        while not items or tokens.accept(","):
            if tokens.kind == "string":
                items.append(tokens.read_string())
            elif IDENTIFIER.fullmatch(tokens.current):
                items.append(tokens.advance())
            else:
                items.append(self._parse_range(maximum))
        tokens.expect(";")
        return items

    def _parse_range(self, maximum: int) -> int | NumberRange:
        tokens = self._tokens
        start = tokens.read_integer(MIN_INT32, MAX_INT32)
        if not tokens.accept("to"):
            return start
        end = maximum if tokens.accept("max") else tokens.read_integer(MIN_INT32, MAX_INT32)
        return NumberRange(start, end if end < maximum else None)

    def _parse_service(self) -> ServiceElement:
        tokens = self._tokens
        service = ServiceElement(tokens.read_identifier())
        for _ in self._block():
            if tokens.accept("option"):
                service.options.append(self._options.parse_statement())
            else:
                tokens.expect("rpc")
                service.methods.append(self._parse_method())
        return service

    def _parse_method(self) -> MethodElement:
        tokens = self._tokens
        name, request = tokens.read_identifier(), self._parse_method_type()
        tokens.expect("returns")
        method = MethodElement(name, *request, *self._parse_method_type())
        if not tokens.accept(";"):
            for _ in self._block():
                tokens.expect("option")
                method.options.append(self._options.parse_statement())
        return method

    def _parse_method_type(self) -> tuple[str, bool]:
        """Parse `(stream Type)` or `(Type)`, and return the type and whether it is streamed."""
        tokens = self._tokens
        tokens.expect("(")
        is_stream = tokens.accept("stream")
        type_name = tokens.read_dotted_name()
        tokens.expect(")")
        return type_name, is_stream


def arrange_field_options(options: list[OptionElement], type_name: str) -> list[OptionElement]:
    """Move `default` and `json_name` to the end, and quote or unquote them to suit their types, as Confluent does."""
    arranged, last = [], {}
    for option in options:
        if option.path in (("default",), ("json_name",)) and isinstance(option.value, Word | str):
            last[option.name] = option.value.text if isinstance(option.value, Word) else option.value
        else:
            arranged.append(option)
    for name, text in sorted(last.items()):
        is_quoted = (
            name == "json_name" or type_name in ("string", "bytes") or text == "-" or not WORD.fullmatch(text)
        )
        arranged.append(OptionElement((name,), text if is_quoted else Word(text)))
    return arranged


class OptionParser:
    """Parses options, whose values are written in the Protobuf text format."""

    def __init__(self, tokens: Tokenizer) -> None:
        self._tokens = tokens

    def parse_statement(self) -> OptionElement:
        """Parse the rest of an `option` statement."""
        option = self._parse_assignment()
        self._tokens.expect(";")
        return option

    def parse_bracketed(self) -> list[OptionElement]:
        """Parse `[a = 1, b = 2]` if it is present."""
        tokens = self._tokens
        if not tokens.accept("["):
            return []
        options = [self._parse_assignment()]
        while tokens.accept(","):
            options.append(self._parse_assignment())
        tokens.expect("]")
        return options

    def _parse_assignment(self) -> OptionElement:
        tokens = self._tokens
        pieces: list[str] = []
        while not pieces or pieces[-1].endswith(".") or tokens.current.startswith("."):
            if tokens.accept("("):
                pieces.append(f"({tokens.read_dotted_name()})")
                tokens.expect(")")
            else:
                pieces.append(tokens.read_word("the name of an option"))
        tokens.expect("=")
        path = tuple(OPTION_NAME_PART.findall("".join(pieces)))
        # The path counts as nesting, because normalization rewrites `(a).b = 1` as `(a) = {b: 1}`.
        return OptionElement(path, self.parse_value(len(path) - 1))

    def parse_value(self, depth: int) -> OptionValue:
        tokens = self._tokens
        if depth + (tokens.current in ("{", "<")) > MAX_NESTING:
            tokens.fail(f"an option is nested more than {MAX_NESTING} levels deep")
        if tokens.kind == "string":
            return tokens.read_string()
        if tokens.current in ("{", "<"):
            return self._parse_message("}" if tokens.advance() == "{" else ">", depth + 1)
        if not tokens.accept("["):
            return Word(tokens.read_signed_word("a value"))
        items = []
        while not tokens.accept("]"):
            items.append(self.parse_value(depth + (tokens.current == "[")))
            if tokens.current != "]":
                tokens.expect(",")
        return items

    def _parse_message(self, closing: str, depth: int) -> dict[str, OptionValue]:
        tokens = self._tokens
        message: dict[str, OptionValue] = {}
        while not tokens.accept(closing):
            if tokens.accept("["):
                names = [tokens.read_dotted_name()]
                while tokens.accept("/"):  # the type URL of an Any
                    names.append(tokens.read_dotted_name())
                tokens.expect("]")
                key = f"[{'/'.join(names)}]"
            else:
                key = tokens.read_word(f"a field name or {closing!r}")
            if tokens.current not in ("{", "<", "["):
                tokens.expect(":")
            value = self.parse_value(depth)
            message[key] = concatenate(message[key], value) if key in message else value
            if tokens.current in (",", ";"):
                tokens.advance()
        return message


def concatenate(first: OptionValue, second: OptionValue) -> list[OptionValue]:
    """Combine two values of a repeated field. If `first` is a list, it is extended in place."""
    items: list[OptionValue] = first if isinstance(first, list) else [first]
    items += second if isinstance(second, list) else [second]
    return items
