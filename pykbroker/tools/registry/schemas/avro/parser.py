"""Parse an Avro schema by the rules of Apache Avro's Java library (Schema.Parser), which Confluent's registry uses.

In this module, `declaration` is the JSON of a type or field, and `where` is how error messages refer to it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas import java_json
from pykbroker.tools.registry.schemas.avro.defaults import MAX_INT, DefaultValidator
from pykbroker.tools.registry.schemas.avro.types import (
    NO_DEFAULT,
    PRIMITIVES,
    AvroType,
    Container,
    Enum,
    Field,
    Fixed,
    Name,
    Named,
    Record,
    Union,
    type_name,
)
from pykbroker.tools.registry.schemas.avro.writer import SchemaWriter
from pykbroker.tools.registry.schemas.budget import BudgetExceeded
from pykbroker.tools.registry.schemas.schema import InvalidSchema

TYPE_ATTRIBUTES = frozenset(
    {"doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"}
)
FIELD_ATTRIBUTES = frozenset({"default", "doc", "name", "order", "type", "aliases"})
ORDERS = ("ascending", "descending", "ignore")
NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
STORED_NAME = re.compile(r"[^\W\d]\w*")
"""Older versions of Avro accepted letters of any script in a name, and anything in a namespace."""
NAMESPACE_HINT = (
    "; to register such a namespace, set validateNewSchemas=false for the subject or the registry"
)
MAX_QUOTED_LENGTH = 100
MAX_WHERE_LENGTH = 400
MAX_NAME_CHARACTERS = 16 * 2**20
"""The limit for all full names together. Each use of a short name can copy a long namespace."""


@dataclass(eq=False, slots=True)
class ForwardReference(AvroType):
    """A placeholder for a named type that is not yet complete. It is replaced when the whole schema has been read."""

    full_name: str = field(kw_only=True)
    where: str = field(kw_only=True)


class SchemaParser:
    """Parse one schema.

    Args:
        known: The named types that referenced schemas declare, by full name.
        is_stored: Skip the validation of namespaces, aliases and defaults.
    """

    def __init__(self, known: Mapping[str, Named], is_stored: bool) -> None:
        self.named = dict(known)
        self._is_stored = is_stored
        self._containers: list[tuple[Field | Container | Union, str]] = []
        """Everything that holds another type, with its `where`."""
        self._redeclared: list[tuple[Named, Named]] = []
        """The first and a later declaration of the same name."""
        self._name_characters = 0

    def parse(self, declaration: Any) -> AvroType:
        """Return the root type, or raise InvalidSchema."""
        root = self._resolve(self._type(declaration, "", "the schema"))
        for container, _ in self._containers:
            match container:
                case Field():
                    container.type = self._resolve(container.type)
                case Container():
                    container.items = self._resolve(container.items)
                case Union():
                    container.branches = [self._resolve(branch) for branch in container.branches]
        defaults = DefaultValidator()
        for container, where in self._containers:
            if isinstance(container, Union):
                check_union(container, where)
            elif isinstance(container, Field) and not self._is_stored:
                check_default(container, where, defaults)
        writer = SchemaWriter(self.named, is_normalized=False)
        for first, later in self._redeclared:
            if without_docs(writer.declaration(first)) != without_docs(writer.declaration(later)):
                raise InvalidSchema(f"{first.name.full} is declared twice with different definitions")
        return root

    def _resolve(self, avro_type: AvroType) -> AvroType:
        if not isinstance(avro_type, ForwardReference):
            return avro_type
        named = self.named.get(avro_type.full_name)
        if named is None:
            cause = "neither this schema nor its references declare it"
            raise InvalidSchema(
                f"{avro_type.where} has the unknown type {quoted(avro_type.full_name)}: {cause}"
            )
        return named

    def _type(self, declaration: Any, namespace: str, where: str) -> AvroType:
        where = shorten(where, MAX_WHERE_LENGTH)
        if isinstance(declaration, str):
            return self._type_by_name(declaration, namespace, where)
        if isinstance(declaration, list):
            return self._union(declaration, namespace, where)
        if not isinstance(declaration, dict):
            raise InvalidSchema(f"{where} is {quoted(declaration)}, which is not an Avro type")
        kind = declaration.get("type")
        if not isinstance(kind, str):
            problem = (
                "has no type" if kind is None else f"has the type {quoted(kind)}, which is not a type name"
            )
            raise InvalidSchema(f"{where} {problem}: {quoted(declaration)}")
        if kind in PRIMITIVES:
            return AvroType(kind, properties_of(declaration, TYPE_ATTRIBUTES))
        match kind:
            case "array" | "map":
                attribute = "items" if kind == "array" else "values"
                if declaration.get(attribute) is None:
                    raise InvalidSchema(
                        f'{where} is {with_article(kind)} without "{attribute}": {quoted(declaration)}'
                    )
                items = self._type(declaration[attribute], namespace, f"{attribute} of {where}")
                container = Container(kind, properties_of(declaration, TYPE_ATTRIBUTES), items=items)
                self._containers.append((container, where))
                return container
            case "record" | "error" | "enum" | "fixed":
                return self._named(kind, declaration, namespace, where)
        return self._type_by_name(kind, namespace, where)

    def _qualify(self, name: str, namespace: str) -> Name:
        self._name_characters += len(namespace) + len(name)
        if self._name_characters > MAX_NAME_CHARACTERS:
            raise InvalidSchema(
                f"the schema's full names have more than {MAX_NAME_CHARACTERS} characters in total"
            )
        return Name.of(name, namespace)

    def _check_name(self, name: str, where: str, hint: str = "") -> None:
        if not (STORED_NAME if self._is_stored else NAME).fullmatch(name):
            rule = "must start with a letter or _ and contain only letters, digits and _"
            raise InvalidSchema(f"{where} is not a valid Avro name: {quoted(name)} {rule}{hint}")

    def _type_by_name(self, name: str, namespace: str, where: str) -> AvroType:
        if name in PRIMITIVES:
            return AvroType(name)
        full_name = self._qualify(name, namespace).full
        named = self.named.get(full_name) or self.named.get(name)
        return named or ForwardReference("", full_name=full_name, where=where)

    def _union(self, declaration: list[Any], namespace: str, where: str) -> Union:
        branches = [
            self._type(each, namespace, f"branch {i} of {where}") for i, each in enumerate(declaration)
        ]
        union = Union("union", branches=branches)
        self._containers.append((union, where))
        return union

    def _named(self, kind: str, declaration: dict[str, Any], namespace: str, where: str) -> Named:
        own_namespace = optional_string(declaration, "namespace")
        declared_name = optional_string(declaration, "name")
        if declared_name is None:
            raise InvalidSchema(f"{where} is {with_article(kind)} without a name: {quoted(declaration)}")
        name = self._qualify(declared_name, namespace if own_namespace is None else own_namespace)
        label = shorten(name.full, MAX_WHERE_LENGTH)
        self._check_name(name.simple, f'the name "{label}"')
        for part in () if self._is_stored else dict.fromkeys(name.full.split(".")[:-1]):
            self._check_name(part, f'the name "{label}"', NAMESPACE_HINT)
        if name.full in PRIMITIVES:
            raise InvalidSchema(f"{where} is {with_article(kind)} named {label}, which is a primitive type")
        doc = optional_string(declaration, "doc")
        aliases = [
            *dict.fromkeys(self._qualify(alias, name.namespace) for alias in aliases_of(declaration, label))
        ]
        for alias in () if self._is_stored else aliases:
            self._check_name(alias.simple, f"an alias of {label}")
        properties = properties_of(declaration, TYPE_ATTRIBUTES)
        named: Named
        match kind:
            case "enum":
                properties.pop("default", None)
                named = Enum(kind, properties, name=name, doc=doc, aliases=aliases)
                named.symbols, named.default = symbols_and_default(declaration, label)
                for symbol in named.symbols:
                    self._check_name(symbol, f"a symbol of {label}")
            case "fixed":
                size = declaration.get("size")
                if type(size) is not int or not 0 <= size <= MAX_INT:
                    raise InvalidSchema(f"the fixed type {label} has the invalid size {quoted(size)}")
                named = Fixed(kind, properties, name=name, doc=doc, aliases=aliases, size=size)
            case _:
                named = Record(
                    "record", properties, name=name, doc=doc, aliases=aliases, is_error=kind == "error"
                )
                named.fields = self._fields(declaration.get("fields"), name.namespace, label)
        first = self.named.setdefault(name.full, named)
        if first is not named:
            self._redeclared.append((first, named))
        return first

    def _fields(self, declarations: Any, namespace: str, record: str) -> list[Field]:
        if not isinstance(declarations, list):
            raise InvalidSchema(f'the record {record} has no array "fields"')
        fields: dict[str, Field] = {}
        for declaration in declarations:
            if not isinstance(declaration, dict):
                raise InvalidSchema(f"{record} has the field {quoted(declaration)}, which is not an object")
            parsed = self._field(declaration, namespace, record)
            if fields.setdefault(parsed.name, parsed) is not parsed:
                raise InvalidSchema(f"{record} has the field {parsed.name} twice")
        return [*fields.values()]

    def _field(self, declaration: dict[str, Any], namespace: str, record: str) -> Field:
        name = optional_string(declaration, "name")
        if name is None:
            raise InvalidSchema(f"a field of {record} has no name: {quoted(declaration)}")
        where = f"the field {quoted(name)} of {record}"
        self._check_name(name, where)
        if declaration.get("type") is None:
            raise InvalidSchema(f"{where} has no type")
        field_type = self._type(declaration["type"], namespace, where)
        order = declaration.get("order", "ascending")
        if not isinstance(order, str) or order.lower() not in ORDERS:
            raise InvalidSchema(f"{where} has the order {quoted(order)}; use one of {', '.join(ORDERS)}")
        default = declaration.get("default", NO_DEFAULT)
        if isinstance(default, str) and field_type.kind in ("float", "double"):
            default = parse_float(default, where)
        doc, aliases = optional_string(declaration, "doc"), aliases_of(declaration, where)
        properties = properties_of(declaration, FIELD_ATTRIBUTES)
        parsed = Field(name, field_type, doc, default, order.lower(), aliases, properties)
        self._containers.append((parsed, where))
        return parsed


def check_union(union: Union, where: str) -> None:
    names = [type_name(branch) for branch in union.branches]
    if "union" in names:
        raise InvalidSchema(f"{where} is a union that directly contains another union")
    if len(set(names)) < len(names):
        raise InvalidSchema(f"{where} is a union that has a type twice: {quoted(names)}")


def check_default(of: Field, where: str, defaults: DefaultValidator) -> None:
    try:
        if of.default is NO_DEFAULT or defaults.is_valid(of.type, of.default):
            return
    except BudgetExceeded:
        raise InvalidSchema(f"{where} has a default that is too complex to validate") from None
    problem = (
        "matches no branch of its union"
        if isinstance(of.type, Union)
        else f"is not a valid {type_name(of.type)}"
    )
    raise InvalidSchema(f"{where} has the default {quoted(of.default)}, which {problem}")


def without_docs(declaration: Any) -> Any:
    """Remove `doc` and `aliases`, the only attributes in which two declarations of one name may differ."""
    if isinstance(declaration, dict):
        return {
            name: without_docs(item) for name, item in declaration.items() if name not in ("doc", "aliases")
        }
    return [without_docs(item) for item in declaration] if isinstance(declaration, list) else declaration


def with_article(kind: str) -> str:
    return f"an {kind}" if kind[0] in "aei" else f"a {kind}"


def quoted(value: Any) -> str:
    return shorten(java_json.dumps(value), MAX_QUOTED_LENGTH)


def properties_of(declaration: dict[str, Any], reserved: frozenset[str]) -> dict[str, Any]:
    return {name: value for name, value in declaration.items() if name not in reserved}


def optional_string(declaration: dict[str, Any], name: str) -> str | None:
    """Return a string attribute. As in the Java library, a value of another type counts as missing."""
    value = declaration.get(name)
    return value if isinstance(value, str) else None


def aliases_of(declaration: dict[str, Any], where: str) -> list[str]:
    aliases = declaration.get("aliases", [])
    if not isinstance(aliases, list) or not all(isinstance(alias, str) for alias in aliases):
        raise InvalidSchema(f"{where} has the aliases {quoted(aliases)}, which is not an array of names")
    return list(dict.fromkeys(aliases))


def symbols_and_default(declaration: dict[str, Any], name: str) -> tuple[list[str], str | None]:
    symbols = declaration.get("symbols")
    if not isinstance(symbols, list) or not all(isinstance(symbol, str) for symbol in symbols):
        raise InvalidSchema(f'the enum {name} has no array of names "symbols"')
    if len(set(symbols)) < len(symbols):
        raise InvalidSchema(f"the enum {name} has a symbol twice: {quoted(symbols)}")
    default = optional_string(declaration, "default")
    if default is not None and default not in symbols:
        raise InvalidSchema(
            f"the enum {name} has the default {quoted(default)}, which is not one of its symbols"
        )
    return symbols, default


def parse_float(text: str, where: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise InvalidSchema(f"{where} has the default {quoted(text)}, which is not a number") from None
