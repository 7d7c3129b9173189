"""The syntax tree of a .proto file. Names are kept as they were written, and comments are dropped."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.schema import InvalidSchema

MAX_FIELD_NUMBER = 2**29 - 1
MAX_INT32 = 2**31 - 1
MAX_NESTING = 60
"""The maximum depth of messages, and separately of an option's value."""
MAX_MESSAGES = 10_000
"""Bounds the size of the tree of one file, and with it the pauses of the garbage collector, which stop every thread."""
MAX_FULL_NAME = 512
"""Bounds the cost of resolving a name, which is looked up in every enclosing scope."""

MAP_KEY_TYPES = frozenset(
    {"bool", "string", "int32", "int64", "uint32", "uint64", "sint32", "sint64"}
    | {"fixed32", "fixed64", "sfixed32", "sfixed64"}
)
SCALAR_TYPES = MAP_KEY_TYPES | {"bytes", "float", "double"}


@dataclass(frozen=True, slots=True)
class Word:
    """An unquoted option value: a number, a boolean or an enum constant."""

    text: str


TRUE = Word("true")

OptionValue: TypeAlias = "Word | str | list[OptionValue] | dict[str, OptionValue]"
"""A `str` is a string literal (see `literals`). A `dict` is a message, in which an extension has the key `[name]`."""


@dataclass(slots=True)
class OptionElement:
    path: tuple[str, ...]
    """The parts of the name. `(a.b).c` is `("(a.b)", "c")`."""
    value: OptionValue

    @property
    def is_custom(self) -> bool:
        return self.path[0].startswith("(")

    @property
    def name(self) -> str:
        """The name of the extension for a custom option, and the whole dotted name for a standard one."""
        return self.path[0][1:-1] if self.is_custom else ".".join(self.path)


class NumberRange(NamedTuple):
    """An inclusive range in `reserved` or `extensions`."""

    start: int
    end: int | None
    """None stands for `max`."""


ReservedItem: TypeAlias = int | NumberRange | str


@dataclass(slots=True)
class FieldElement:
    label: str
    """`optional`, `required`, `repeated` or the empty string."""
    type: str
    """For a map, the type of its values."""
    name: str
    number: int
    options: list[OptionElement]
    """Includes `default` and `json_name`, which come last."""
    key_type: str = ""
    """Set for a field that is written as `map<K, V>`."""
    group: MessageElement | None = None
    """The body of a proto2 group."""


@dataclass(slots=True)
class OneofElement:
    name: str
    fields: list[FieldElement] = field(default_factory=list)
    options: list[OptionElement] = field(default_factory=list)


@dataclass(slots=True)
class ExtendElement:
    extendee: str
    fields: list[FieldElement] = field(default_factory=list)


@dataclass(slots=True)
class ExtensionsElement:
    ranges: list[int | NumberRange]
    options: list[OptionElement]


@dataclass(slots=True)
class EnumValueElement:
    name: str
    number: int
    options: list[OptionElement]


@dataclass(slots=True)
class EnumElement:
    name: str
    values: list[EnumValueElement] = field(default_factory=list)
    reserved: list[list[ReservedItem]] = field(default_factory=list)
    options: list[OptionElement] = field(default_factory=list)


@dataclass(slots=True)
class MessageElement:
    name: str
    fields: list[FieldElement] = field(default_factory=list)
    """The fields that are not in a oneof."""
    oneofs: list[OneofElement] = field(default_factory=list)
    messages: list[MessageElement] = field(default_factory=list)
    enums: list[EnumElement] = field(default_factory=list)
    extends: list[ExtendElement] = field(default_factory=list)
    extensions: list[ExtensionsElement] = field(default_factory=list)
    reserved: list[list[ReservedItem]] = field(default_factory=list)
    """One list for each `reserved` statement."""
    options: list[OptionElement] = field(default_factory=list)

    def all_fields(self) -> list[FieldElement]:
        return [*self.fields, *(member for oneof in self.oneofs for member in oneof.fields)]

    def key_and_value(self) -> tuple[FieldElement, FieldElement] | None:
        """Return the two fields of a message that is shaped like a map entry, or None for any other message."""
        if len(self.fields) != 2:
            return None
        key, value = sorted(self.fields, key=lambda each: each.name)
        is_plain = not (key.key_type or value.key_type or value.group)
        if is_plain and (key.name, value.name) == ("key", "value") and key.type in MAP_KEY_TYPES:
            return key, value
        return None

    def is_map_entry(self) -> bool:
        """Return whether this is the explicit form of a map, which Java clients and descriptors use."""
        return OptionElement(("map_entry",), TRUE) in self.options and self.key_and_value() is not None


@dataclass(slots=True)
class MethodElement:
    name: str
    input_type: str
    client_streaming: bool
    output_type: str
    server_streaming: bool
    options: list[OptionElement] = field(default_factory=list)


@dataclass(slots=True)
class ServiceElement:
    name: str
    methods: list[MethodElement] = field(default_factory=list)
    options: list[OptionElement] = field(default_factory=list)


class ImportElement(NamedTuple):
    path: str
    modifier: str = ""
    """`public`, `weak` or the empty string."""


@dataclass(slots=True)
class FileElement:
    syntax: str = ""
    package: str = ""
    imports: list[ImportElement] = field(default_factory=list)
    options: list[OptionElement] = field(default_factory=list)
    messages: list[MessageElement] = field(default_factory=list)
    enums: list[EnumElement] = field(default_factory=list)
    extends: list[ExtendElement] = field(default_factory=list)
    services: list[ServiceElement] = field(default_factory=list)


Container: TypeAlias = FileElement | MessageElement


def qualify(scope: str, name: str) -> str:
    """Return the full name of a declaration, without a leading dot.

    Raises:
        InvalidSchema: The full name is too long.
    """
    full_name = f"{scope}.{name}" if scope else name
    if len(full_name) > MAX_FULL_NAME:
        raise InvalidSchema(f"the name {shorten(full_name, 80)} is longer than {MAX_FULL_NAME} characters")
    return full_name


def declared_fields(container: Container) -> list[FieldElement]:
    """Return the fields and extensions that are declared directly in a file or message."""
    own = container.all_fields() if isinstance(container, MessageElement) else []
    return [*own, *(each for extend in container.extends for each in extend.fields)]


def nested_messages(container: Container) -> list[MessageElement]:
    """Return the messages that are declared directly in a file or message, followed by its groups."""
    return [*container.messages, *(each.group for each in declared_fields(container) if each.group)]


def walk(file: FileElement) -> Iterator[tuple[str, Container]]:
    """Yield the file and each message in it with its scope, which is the package or the message's full name.

    The caller may change the container that it has just received.
    """
    pending: list[tuple[str, Container]] = [(qualify("", file.package), file)]
    while pending:
        scope, container = pending.pop()
        yield scope, container
        pending += [(qualify(scope, each.name), each) for each in reversed(nested_messages(container))]


def option_lists(file: FileElement) -> Iterator[tuple[str, list[OptionElement]]]:
    """Yield every non-empty list of options in the file, with the scope in which its names are resolved."""
    for scope, container in walk(file):
        lists = [container.options, *(each.options for each in declared_fields(container))]
        for enum in container.enums:
            lists += [enum.options, *(each.options for each in enum.values)]
        if isinstance(container, MessageElement):
            lists += [each.options for each in container.oneofs]
            lists += [each.options for each in container.extensions]
        else:
            for service in container.services:
                lists += [service.options, *(each.options for each in service.methods)]
        yield from ((scope, options) for options in lists if options)


def camel_case(name: str) -> str:
    """Return the default JSON name of a field."""
    first, *rest = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in rest)


def map_entry_name(field_name: str) -> str:
    """Return the name of the message that `protoc` generates for a map field."""
    return camel_case(f"_{field_name}") + "Entry"
