"""Register a schema file together with the files that it refers to.

Each referenced file is registered under a subject of its own, and becomes a reference of the schemas that use it:

    Protobuf      import "shop/money.proto";     the subject is the import path, as with Confluent's serializers
    JSON Schema   {"$ref": "money.json"}         the subject is the path relative to the main file
    Avro          "type": "shop.Money"           the subject is the name of the first type in the .avsc file that declares it
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urljoin, urlsplit

from pykbroker.base.text.files import read_text
from pykbroker.errors import StartError
from pykbroker.tools.registry.schemas import InvalidSchema, java_json
from pykbroker.tools.registry.schemas.avro.types import PRIMITIVES, Name
from pykbroker.tools.registry.values.client import (
    MAX_REFERENCE_DEPTH,
    Document,
    RegistryClient,
    schema_document,
)
from pykbroker.tools.registry.values.exact_json import Json

SCHEMA_TYPES = {".avsc": "AVRO", ".json": "JSON", ".proto": "PROTOBUF"}
PROTO_TOKEN = re.compile(
    r"""//[^\n]*|/\*.*?(?:\*/|\Z)|\bimport\s*(?:(?:public|weak|option)\s*)?["']([^"'\n]+)["']"""
    r"""|"(?:[^"\\\n]|\\.)*"?|'(?:[^'\\\n]|\\.)*'?""",
    re.DOTALL,
)
"""Matches comments and strings too, so that an import inside them is skipped."""
BUILT_IN_IMPORTS = ("google/protobuf/", "google/type/", "confluent/")
"""Every registry has these files."""
JSON_DATA_KEYWORDS = ("const", "default", "enum", "examples")
JSON_MAP_KEYWORDS = ("properties", "patternProperties", "definitions", "$defs", "dependentSchemas")


Register = Callable[[str, Path, Document], int]
"""Gets the subject, the path and the document of a dependency, and returns its version."""


class Dependency(NamedTuple):
    """`name` is what the referring schema calls the file."""

    name: str
    subject: str
    path: Path


class SchemaFiles:
    """The main schema file and its dependencies, which are searched in its directory and then in `search_path`.

    Methods raise ValueError, or StartError if a file cannot be read. `option` names the main file in those messages,
    and `missing_hint` ends the one about a missing dependency.
    """

    def __init__(
        self,
        path: str,
        option: str,
        search_path: Sequence[str] = (),
        missing_hint: str = "add --schema-path DIR",
    ) -> None:
        self._missing_hint = missing_hint
        self.main = Path(os.path.abspath(path))
        self._option = option
        self._directories = [self.main.parent, *(Path(os.path.abspath(each)) for each in search_path)]
        schema_type = SCHEMA_TYPES.get(self.main.suffix.lower())
        if schema_type is None:
            raise ValueError(f"the file name must end in one of {', '.join(SCHEMA_TYPES)}")
        self._type = schema_type
        self._versions: dict[Path, int] = {}
        self._references: dict[Path, list[Document]] = {}

    def register_dependencies(self, source: RegistryClient) -> Document:
        """Register all dependencies, and return the `schema_document` of the main file."""

        def register(subject: str, _path: Path, document: Document) -> int:
            source.register(subject, document)
            return source.version_of(subject, document)

        return self.document(register)

    def document(self, register: Register) -> Document:
        """Return the `schema_document` of the main file. `register` gets each dependency after that one's own."""
        return self._document(register, [self.main])

    def _document(self, register: Register, chain: list[Path]) -> Document:
        """`chain` leads from the main file to the one whose document is returned."""
        path = chain[-1]
        text = read_text(str(path), self._option)
        references: list[Document] = []
        for name, subject, file in dict.fromkeys(self._dependencies(path, text)):
            if file in chain or len(chain) > MAX_REFERENCE_DEPTH:
                names = " -> ".join(each.name for each in (*chain, file))
                raise ValueError(f"a registry cannot store circular or endless references: {names}")
            if file not in self._versions:
                document = self._document(register, [*chain, file])
                try:
                    self._versions[file] = register(subject, file, document)
                except ValueError as error:
                    raise ValueError(f"{file.name}: {error}") from None
            references.append({"name": name, "subject": subject, "version": self._versions[file]})
            # Registries resolve the names of indirect references against the outermost schema, so it must list those
            # from other directories again, under the names that they have from its own.
            for inner in self._references[file] if self._type == "JSON" else ():
                if (joined := urljoin(name, inner["name"])) != inner["name"]:
                    references.append(inner | {"name": joined})
        references = self._references[path] = [*{each["name"]: each for each in references}.values()]
        return schema_document(self._type, text, references)

    def _dependencies(self, path: Path, text: str) -> Iterator[Dependency]:
        if self._type == "PROTOBUF":
            return self._protobuf_dependencies(path, text)
        try:
            schema = java_json.loads(text, allow_comments=True)
        except InvalidSchema:
            return iter(())  # the registry reports what is wrong
        return (
            self._avro_dependencies(path, schema)
            if self._type == "AVRO"
            else self._json_dependencies(path, schema)
        )

    def _not_found(self, path: Path, what: str) -> ValueError:
        directories = ", ".join(map(str, self._directories))
        return ValueError(
            f"{path.name} refers to {what}, which is not in {directories}; {self._missing_hint}"
        )

    def _protobuf_dependencies(self, path: Path, text: str) -> Iterator[Dependency]:
        for name in filter(None, PROTO_TOKEN.findall(text)):
            if not name.startswith(BUILT_IN_IMPORTS):
                # Import paths usually start at the root of a project, which is a parent of the main file's directory.
                roots = [*self._directories, *self.main.parents] if "/" in name else self._directories
                file = first_file([root / name for root in (*roots, path.parent)])
                if file is None:
                    raise self._not_found(path, name)
                yield Dependency(name, name, file)

    def _json_dependencies(self, path: Path, schema: Json) -> Iterator[Dependency]:
        keywords = [*json_keywords(schema)]
        embedded = {value.partition("#")[0] for keyword, value in keywords if keyword in ("$id", "id")}
        for name in (value.partition("#")[0] for keyword, value in keywords if keyword == "$ref"):
            url = urlsplit(name)
            if not name or name in embedded or url.hostname == "json-schema.org":
                continue
            relative = unquote(
                url.path.rpartition("/")[2] if url.scheme or name.startswith("/") else url.path
            )
            roots = path.parent, *self._directories
            file = first_file([root / f"{relative}{suffix}" for root in roots for suffix in ("", ".json")])
            if file is None:
                raise self._not_found(path, name)
            if file != path:
                root = next((each for each in self._directories if file.is_relative_to(each)), file.parent)
                yield Dependency(name, file.relative_to(root).as_posix(), file)

    def _avro_dependencies(self, path: Path, schema: Json) -> Iterator[Dependency]:
        declared, used = avro_names(schema)
        for candidates in used:
            if not any(name in declared for name in candidates):
                matches = next(
                    (self._avro_index[name] for name in candidates if name in self._avro_index), []
                )
                named_after = [
                    each for each in matches if each.path.stem.endswith(candidates[-1].rpartition(".")[2])
                ]
                if not matches:
                    raise self._not_found(path, f"the type {candidates[0]}")
                if len(named_after or matches) > 1:
                    files = " and ".join(each.path.name for each in named_after or matches)
                    raise ValueError(f"the type {candidates[0]} is declared in {files}")
                yield (named_after or matches)[0]

    @cached_property
    def _avro_index(self) -> dict[str, list[Dependency]]:
        """The files that declare each named type. Files that cannot be parsed are skipped."""
        index: dict[str, list[Dependency]] = {}
        for file in dict.fromkeys(file for each in self._directories for file in sorted(each.glob("*.avsc"))):
            with suppress(InvalidSchema, StartError):
                declared, _ = avro_names(
                    java_json.loads(read_text(str(file), self._option), allow_comments=True)
                )
                for name in declared:
                    index.setdefault(name, []).append(Dependency(declared[0], declared[0], file))
        return index


def first_file(candidates: Sequence[Path]) -> Path | None:
    return next((Path(os.path.abspath(path)) for path in candidates if os.path.isfile(path)), None)


def json_keywords(schema: Json) -> Iterator[tuple[str, str]]:
    """Yield the keywords with a string value in a JSON Schema and its subschemas."""
    pending = [schema]
    for node in pending:  # the list grows during the loop
        if isinstance(node, list):
            pending += node
        elif isinstance(node, dict):
            for keyword, value in node.items():
                if isinstance(value, str):
                    yield keyword, value
                elif keyword in JSON_MAP_KEYWORDS and isinstance(value, dict):
                    pending += value.values()
                elif keyword not in JSON_DATA_KEYWORDS:
                    pending.append(value)


def avro_names(schema: Json) -> tuple[list[str], list[tuple[str, str]]]:
    """Return the full names that an Avro schema declares, and those that it uses, each qualified and as written."""
    declared, used = [], []
    pending = [(schema, "")]
    for node, namespace in pending:  # the list grows during the loop
        if isinstance(node, str) and node not in PRIMITIVES:
            used.append((Name.of(node, namespace).full, node))
        elif isinstance(node, list):
            pending += [(branch, namespace) for branch in node]
        elif isinstance(node, dict) and node.get("type") in ("record", "error", "enum", "fixed"):
            name = Name.of(str(node.get("name")), str(node.get("namespace", namespace) or ""))
            declared.append(name.full)
            fields = node.get("fields") if isinstance(node.get("fields"), list) else []
            pending += [
                (field.get("type"), name.namespace) for field in fields or () if isinstance(field, dict)
            ]
        elif isinstance(node, dict):
            inner = (
                "items" if node.get("type") == "array" else "values" if node.get("type") == "map" else "type"
            )
            pending.append((node.get(inner), namespace))
    return declared, used
