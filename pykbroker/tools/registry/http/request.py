"""A REST request. Each value is validated where it is read, so that the error response can name it."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, TypeVar

from pykbroker.tools.registry.contracts import parse_metadata, parse_rule_set
from pykbroker.tools.registry.decisions.commands import LATEST, SchemaRequest
from pykbroker.tools.registry.errors import RegistryError, invalid_schema, invalid_subject, invalid_version
from pykbroker.tools.registry.fields import (
    MAX_INT,
    Document,
    FloatLiteral,
    InvalidField,
    as_int,
    as_list,
    as_string,
    count_values,
    parse_json,
    read_field,
)
from pykbroker.tools.registry.names import (
    context_prefix,
    is_valid_subject,
    normalize_subject,
    qualify_with_parent,
)
from pykbroker.tools.registry.records import AVRO, Reference
from pykbroker.tools.registry.subjects import Subjects

T = TypeVar("T")
INTEGER = re.compile("[-+]?[0-9]{1,10}")
MAX_FIELD_VALUES = 5000
"""The limit for references, metadata and rule sets, which are merged and hashed under the write lock."""


class RestRequest(NamedTuple):
    """One request, with the state that it is answered from.

    Attributes:
        path_params: The path segments that matched a `*` of the route.
        context: The context from a `/contexts/NAME` prefix of the path, or the default context.
        client_version: The Confluent-Client-Version header, such as "go/2.12.0", or an empty string.
        cluster_ids: Returns the Kafka cluster ID and the registry's group ID.
    """

    subjects: Subjects
    path_params: tuple[str, ...]
    context: str
    query: Mapping[str, list[str]]
    body: Document
    client_version: str
    cluster_ids: Callable[[], tuple[str, str]]

    # The path

    @property
    def path_subject(self) -> str:
        """The qualified subject in the path, before its alias is resolved."""
        return self.qualify(self.path_params[0])

    @property
    def subject(self) -> str:
        return self.resolve_alias(self.path_subject)

    @property
    def scope(self) -> str | None:
        """The subject or context of a /config or /mode request, or None for the global scope."""
        return (self.path_subject if self.path_params else context_prefix(self.context)) or None

    def qualify(self, name: str) -> str:
        return normalize_subject(name) if name.startswith(":.") else context_prefix(self.context) + name

    def resolve_alias(self, subject: str) -> str:
        alias = self.subjects.configs.get(subject, {}).get("alias")
        return qualify_with_parent(subject, alias) if alias else subject

    def validate_subject(self, allow_global_context: bool = False) -> None:
        if self.path_params and not is_valid_subject(self.path_subject, allow_global_context):
            raise invalid_subject(self.path_subject)

    def schema_id(self) -> int:
        text = self.path_params[0]
        if not INTEGER.fullmatch(text):
            raise RegistryError(404, f"{text:.100} is not a schema ID; an ID is an integer")
        return int(text)

    def version(self) -> int:
        text = self.path_params[1].strip()
        if text.lower() == "latest" or text == "-1":
            return LATEST
        if not INTEGER.fullmatch(text) or not 0 < int(text) <= MAX_INT:
            raise invalid_version(text)
        return int(text)

    # The query

    def param(self, name: str) -> str:
        return self.query.get(name, [""])[0]

    def flag(self, name: str) -> bool:
        return self.param(name).lower() == "true"

    def should_normalize(self, subject: str) -> bool:
        return self.flag("normalize") or self.subjects.setting(subject, "normalize") is True

    def page(self, items: list[T], max_limit: int = MAX_INT) -> list[T]:
        """Apply the `offset` and `limit` parameters."""
        offset, limit = self._int_param("offset"), self._int_param("limit")
        return items[max(offset, 0) :][: limit if 0 < limit <= max_limit else max_limit]

    def _int_param(self, name: str) -> int:
        text = self.param(name) or "0"
        if not INTEGER.fullmatch(text):
            raise RegistryError(400, f"The parameter {name} must be an integer, not {text:.100}")
        return int(text)

    # The body

    def field(self, name: str, convert: Callable[[Any], T | None]) -> T | None:
        if count_values(self.body.get(name)) > MAX_FIELD_VALUES:
            raise RegistryError(
                42209, f"The field {name} is too large: the limit is {MAX_FIELD_VALUES} JSON values"
            )
        try:
            return read_field(self.body, name, convert)
        except InvalidField as error:
            raise RegistryError(400, f"The field {error}") from None

    def schema_request(self) -> SchemaRequest:
        schema_id = self.field("id", as_int)
        references = self.field(
            "references", lambda value: as_list(value, as_reference, "an array of objects")
        )
        return SchemaRequest(
            self.field("schema", as_string) or "",
            self.field("schemaType", as_string) or AVRO,
            tuple(references or ()),
            self.field("metadata", parse_metadata),
            self.field("ruleSet", parse_rule_set),
            self.field("version", as_int) or 0,
            -1 if schema_id is None else schema_id,
        )


def as_reference(value: Any) -> Reference:
    if not isinstance(value, dict):
        raise ValueError("an object")
    name, subject = read_field(value, "name", as_string), read_field(value, "subject", as_string)
    version = read_field(value, "version", as_int)
    if name is None or subject is None or version is None:
        raise invalid_schema("Invalid reference: it must have a name, a subject and a version")
    return Reference(name, subject, version)


def parse_body(data: bytes) -> Document:
    try:
        body = parse_json(data.decode(json.detect_encoding(data)) or "{}", FloatLiteral)
    except (ValueError, RecursionError) as error:
        raise RegistryError(400, f"The request body is not valid JSON: {error}") from None
    if not isinstance(body, dict):
        raise RegistryError(400, "The request body must be a JSON object")
    return body
