"""Decide whether a reader's schema can read data from a writer's schema, by Avro's rules of schema resolution.

The results and their order are those of SchemaCompatibility in the Java library, because Confluent's registry returns them
to its clients. tests/apache/test_avro.py compares both on random schemas.
"""

from __future__ import annotations

from collections import defaultdict

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.avro.types import (
    NO_DEFAULT,
    AvroType,
    Container,
    Enum,
    Field,
    Fixed,
    Name,
    Named,
    Record,
    Union,
)
from pykbroker.tools.registry.schemas.budget import Budget, BudgetExceeded
from pykbroker.tools.registry.schemas.schema import MAX_DETAIL_LENGTH, Incompatibility

PROMOTIONS = {
    "long": {"int"},
    "float": {"int", "long"},
    "double": {"int", "long", "float"},
    "bytes": {"string"},
    "string": {"bytes"},
}
"""The writer types that each reader type accepts in addition to its own."""

DESCRIPTIONS = {
    "FIXED_SIZE_MISMATCH": "A fixed type has a different size in the {reader} schema than in the {writer} schema",
    "TYPE_MISMATCH": "The type in the {reader} schema cannot read the type in the {writer} schema",
    "NAME_MISMATCH": "A type has a different name in the {reader} schema than in the {writer} schema, and no alias for it",
    "MISSING_ENUM_SYMBOLS": "An enum in the {reader} schema lacks symbols of the {writer} schema and has no default",
    "MISSING_UNION_BRANCH": "A union in the {reader} schema lacks a type of the {writer} schema",
    "READER_FIELD_MISSING_DEFAULT_VALUE": "A field of the {reader} schema is not in the {writer} schema and has no default",
    "FIELD_AMBIGUOUS": "A field of the {reader} schema matches several fields of the {writer} schema by its aliases",
    "TOO_MANY_TYPES": "The {reader} schema and the {writer} schema are too complex to be compared",
}
MAX_INCOMPATIBILITIES = 1000
"""The limit for one pair of types. A type's incompatibilities are repeated wherever the type is used."""
MAX_SCANNED_BRANCHES = 32
"""Java tries every branch, and its memoized results affect the messages. Only larger unions use an index instead."""

Path = tuple[str, ...]


def incompatibilities(reader: AvroType, writer: AvroType) -> list[Incompatibility]:
    try:
        return Comparison().compare(reader, writer)
    except BudgetExceeded:
        return [incompatibility("TOO_MANY_TYPES", (), "")]


class Comparison:
    """Compare two schemas, with memoization for each pair of types."""

    def __init__(self) -> None:
        self._results: dict[tuple[AvroType, AvroType], list[Incompatibility]] = {}
        self._branch_indexes: dict[Union, defaultdict[str | Name, list[AvroType]]] = {}
        self._budget = Budget()

    def compare(self, reader: AvroType, writer: AvroType, path: Path = ()) -> list[Incompatibility]:
        self._budget.spend()
        pair = reader, writer
        found = self._results.get(pair)
        if found is None:
            self._results[pair] = []  # A recursive type is compatible unless something else in it is not.
            found = self._results[pair] = self._compare(reader, writer, path)[:MAX_INCOMPATIBILITIES]
        self._budget.spend(len(found) // 10)
        return found

    def _compare(self, reader: AvroType, writer: AvroType, path: Path) -> list[Incompatibility]:
        if isinstance(writer, Union):
            return self._writer_union(reader, writer, path)
        if isinstance(reader, Union):
            if any(not self.compare(branch, writer) for branch in self._candidates(reader, writer)):
                return []
            return [missing_branch(writer, path)]
        if reader.kind != writer.kind:
            if writer.kind in PROMOTIONS.get(reader.kind, ()):
                return []
            detail = (
                f"reader type: {reader.kind.upper()} not compatible with writer type: {writer.kind.upper()}"
            )
            return [incompatibility("TYPE_MISMATCH", path, detail)]
        if isinstance(reader, Container) and isinstance(writer, Container):
            attribute = "items" if reader.kind == "array" else "values"
            return self.compare(reader.items, writer.items, (*path, attribute))
        if not isinstance(reader, Named) or not isinstance(writer, Named):
            return []
        found = []
        if reader.name.simple != writer.name.simple and writer.name not in reader.aliases:
            found.append(incompatibility("NAME_MISMATCH", (*path, "name"), f"expected: {writer.name.full}"))
        if isinstance(reader, Fixed) and isinstance(writer, Fixed) and reader.size != writer.size:
            sizes = f"expected: {writer.size}, found: {reader.size}"
            found.append(incompatibility("FIXED_SIZE_MISMATCH", (*path, "size"), sizes))
        if isinstance(reader, Enum) and isinstance(writer, Enum) and reader.default is None:
            missing = ", ".join(sorted(set(writer.symbols) - set(reader.symbols)))
            if missing:
                found.append(incompatibility("MISSING_ENUM_SYMBOLS", (*path, "symbols"), f"[{missing}]"))
        if isinstance(reader, Record) and isinstance(writer, Record):
            writer_fields = {field.name: field for field in writer.fields}
            for index, field in enumerate(reader.fields):
                found += self._field(field, writer, writer_fields, (*path, "fields", str(index)))
        return found

    def _candidates(self, union: Union, writer: AvroType) -> list[AvroType]:
        """Return the branches that might read the writer's type, so that a union of n records costs n steps, not n²."""
        if len(union.branches) <= MAX_SCANNED_BRANCHES:
            return union.branches
        if union not in self._branch_indexes:
            index = self._branch_indexes[union] = defaultdict(list)
            for branch in union.branches:
                index[branch.name.simple if isinstance(branch, Named) else ""].append(branch)
                for alias in branch.aliases if isinstance(branch, Named) else ():
                    index[alias].append(branch)
        index = self._branch_indexes[union]
        return index[writer.name.simple] + index[writer.name] if isinstance(writer, Named) else index[""]

    def _writer_union(self, reader: AvroType, writer: Union, path: Path) -> list[Incompatibility]:
        found = []
        for index, branch in enumerate(writer.branches):
            branch_path = (*path, str(index))
            if not isinstance(reader, Union):
                found += self.compare(reader, branch, branch_path)
            elif self.compare(reader, branch):
                found.append(missing_branch(branch, branch_path))
        return found

    def _field(
        self, field: Field, writer: Record, writer_fields: dict[str, Field], path: Path
    ) -> list[Incompatibility]:
        names = dict.fromkeys((field.name, *field.aliases))
        matching = [writer_fields[name] for name in names if name in writer_fields]
        if len(matching) > 1:
            return [incompatibility("FIELD_AMBIGUOUS", path, field.name)]
        if matching:
            return self.compare(field.type, matching[0].type, (*path, "type"))
        if field.default is not NO_DEFAULT:
            return []
        if isinstance(field.type, Enum) and field.type.default is not None:
            return self.compare(field.type, writer, (*path, "type"))
        self._budget.spend()
        return [incompatibility("READER_FIELD_MISSING_DEFAULT_VALUE", path, field.name)]


def missing_branch(writer: AvroType, path: Path) -> Incompatibility:
    return incompatibility(
        "MISSING_UNION_BRANCH", path, f"reader union lacking writer type: {writer.kind.upper()}"
    )


def incompatibility(kind: str, path: Path, detail: str) -> Incompatibility:
    return Incompatibility(kind, DESCRIPTIONS[kind], "/" + "/".join(path), shorten(detail, MAX_DETAIL_LENGTH))
