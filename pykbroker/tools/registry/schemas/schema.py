"""The interface that Avro, JSON Schema and Protobuf schemas share."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import ClassVar, NamedTuple

from pykbroker.errors import shorten

MAX_DETAIL_LENGTH = 2000
"""In characters, for a path or a detail in a message. One long name can appear in a thousand messages."""


class InvalidSchema(Exception):
    """A schema cannot be parsed or used. The message says what is wrong and where."""


class Incompatibility(NamedTuple):
    """One reason why a reader schema cannot read data that was written with a writer schema.

    Attributes:
        type: Confluent's name for the reason, such as READER_FIELD_MISSING_DEFAULT_VALUE.
        description: A sentence with the placeholders {reader} and {writer}.
        path: The location in the reader schema, or in the writer schema for something that only the writer has.
        detail: The name or value concerned.
    """

    type: str
    description: str
    path: str
    detail: str = ""

    def message(self, reader: str, writer: str) -> str:
        """Format one entry of `messages` in a response. One of `reader` and `writer` is "new" and the other "old"."""
        # A name in the description can contain braces, so str.format cannot be used.
        text = self.description.replace("{reader}", reader).replace("{writer}", writer)
        path = shorten(self.path, MAX_DETAIL_LENGTH)
        info = f", additionalInfo:'{shorten(self.detail, MAX_DETAIL_LENGTH)}'" if self.detail else ""
        return f"{{errorType:'{self.type}', description:'{text} (path {path})'{info}}}"


class Reference(NamedTuple):
    """A resolved schema reference. `name` is a full type name in Avro, a URL in JSON Schema and a file in Protobuf."""

    name: str
    schema: Schema


def transitive_references(references: Iterable[Reference]) -> Iterator[Reference]:
    """Yield the references and their transitive references, breadth first.

    Each is yielded once: a chain of ten schemas that each refer to the next twice already has 1,024 paths.
    """
    queue = list(dict.fromkeys(references))
    seen = set(queue)
    for reference in queue:  # The list grows during the loop.
        yield reference
        new = [inner for inner in reference.schema.references if inner not in seen]
        queue += new
        seen.update(new)


class Schema(ABC):
    """An immutable parsed schema (Confluent's ParsedSchema).

    Attributes:
        text: The canonical text, which the registry stores, compares and returns.
        total_length: The length of the text and of all referenced texts, as an estimate of memory use.
    """

    type: ClassVar[str]
    """AVRO, JSON or PROTOBUF."""

    def __init__(self, text: str, references: Sequence[Reference]) -> None:
        self.text = text
        self.references = tuple(references)
        self.total_length: int = len(text) + sum(reference.schema.total_length for reference in references)

    @property
    @abstractmethod
    def normalized(self) -> str:
        """The text that is stored and compared with `normalize=true`."""

    @property
    def resolved_text(self) -> str:
        """The text for `format=resolved`. Avro inlines the referenced types."""
        return self.text

    @property
    def serialized(self) -> str:
        """The text for `format=serialized`. Protobuf returns its file descriptor in base64."""
        return self.text

    @property
    def without_extensions(self) -> str:
        """The text for `format=ignore_extensions`. Protobuf omits extensions and custom options."""
        return self.text

    @property
    def with_map_syntax(self) -> str:
        """The text for Confluent's Go client. Protobuf writes `map<K, V>` instead of a `map_entry` message."""
        return self.text

    @property
    def field_names(self) -> Collection[str]:
        """The names of the top-level fields, which `validateFields` checks against the reserved names."""
        return ()

    @property
    def identity(self) -> str:
        """A text that is equal for schemas that count as the same version of a subject (Confluent's `equivalent`)."""
        return self.text

    def equivalent_texts(self, *, normalize: bool, for_lookup: bool) -> Collection[str]:
        """Return other values of `identity` under which an earlier release or another registry stored the same input.

        `for_lookup` is set for POST /subjects/S, and not for a registration.
        """
        return ()

    def incompatibilities(self, writer: Schema, *, is_lenient: bool = False) -> list[Incompatibility]:
        """Return the reasons why this schema cannot read data that was written with `writer`.

        `is_lenient` selects `compatibilityPolicy=LENIENT`, which affects only JSON Schema.
        """
        if writer.type != self.type:
            description = "The {reader} schema has a different schema type than the {writer} schema"
            detail = f"{self.type} instead of {writer.type}"
            return [Incompatibility("SCHEMA_TYPE_CHANGED", description, "/", detail)]
        try:
            return self._lenient_incompatibilities(writer) if is_lenient else self._incompatibilities(writer)
        except RecursionError:
            description = "The {reader} schema or the {writer} schema is nested too deeply to be compared"
            return [Incompatibility("NESTED_TOO_DEEPLY", description, "/")]

    @abstractmethod
    def _incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        """Compare with a writer schema of the same schema type."""

    def _lenient_incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        return self._incompatibilities(writer)
