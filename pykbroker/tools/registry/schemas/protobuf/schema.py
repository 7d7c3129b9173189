"""A Protobuf schema, registered as .proto text or as a base64-encoded descriptor."""

from __future__ import annotations

import base64
from collections.abc import Collection, Sequence
from contextlib import suppress

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf import equivalents, normalizer, well_known
from pykbroker.tools.registry.schemas.protobuf.compatibility import ComparedSchema, find_incompatibilities
from pykbroker.tools.registry.schemas.protobuf.elements import FileElement
from pykbroker.tools.registry.schemas.protobuf.from_descriptor import DescriptorConverter
from pykbroker.tools.registry.schemas.protobuf.lazy import lazy_property
from pykbroker.tools.registry.schemas.protobuf.parser import parse_file
from pykbroker.tools.registry.schemas.protobuf.printer import print_file
from pykbroker.tools.registry.schemas.protobuf.symbols import SymbolTable
from pykbroker.tools.registry.schemas.protobuf.to_descriptor import compile_file
from pykbroker.tools.registry.schemas.schema import (
    Incompatibility,
    InvalidSchema,
    Reference,
    Schema,
    transitive_references,
)

FILE_NAME = "default"
"""A registered schema has no file name. Confluent gives its descriptor this one."""
OWN_PATH = ""
"""The key of the schema's own file in a symbol table."""
MAX_REASON = 300


class CompileError(InvalidSchema, ValueError):
    """The registry accepts the schema, but the Protobuf library cannot build message classes from it."""


class ProtobufSchema(Schema):
    type = "PROTOBUF"

    def __init__(self, source: str, references: Sequence[Reference], is_stored: bool) -> None:
        """Parse a schema. Its types must resolve unless `is_stored` is set.

        Raises:
            InvalidSchema: The schema is invalid.
        """
        source.encode()  # String literals use lone surrogates for bytes, so the input must not have any.
        self._is_stored = is_stored
        self._referenced = referenced_schemas(references)
        self._descriptor = decode_descriptor(source)
        self._file = parse_file(source) if self._descriptor is None else self._convert_descriptor()
        super().__init__(print_file(self._file), references)
        if not is_stored:
            self._symbols.check_types(self._file)

    @classmethod
    def parse(cls, text: str, references: Sequence[Reference], is_stored: bool) -> ProtobufSchema:
        return cls(text, references, is_stored)

    def _convert_descriptor(self, *, keep_groups: bool = True) -> FileElement:
        converter = DescriptorConverter(self._descriptor, keep_groups=keep_groups)
        converter.decode_options(self._build_symbols(converter.file), well_known.symbols())
        # Parsing the text applies the parser's limits, and proves that the stored schema can be read again.
        return parse_file(print_file(converter.file))

    def _build_symbols(self, file: FileElement) -> SymbolTable:
        referenced = {path: schema._file for path, schema in self._referenced.items()}
        standard = {path: each for path, each in well_known.symbols().files.items() if path not in referenced}
        return SymbolTable({**standard, **referenced, OWN_PATH: file})

    @lazy_property
    def _symbols(self) -> SymbolTable:
        return self._build_symbols(self._file)

    def _copy_file(self) -> FileElement:
        return parse_file(self.text)

    @lazy_property
    def normalized(self) -> str:
        file = self._copy_file()
        normalizer.normalize(file, self._symbols)
        return print_file(file)

    @lazy_property
    def without_extensions(self) -> str:
        file = self._copy_file()
        normalizer.remove_extensions(file)
        return print_file(file)

    @lazy_property
    def with_map_syntax(self) -> str:
        """The text for Confluent's Go client, whose parser rejects an explicit `option map_entry = true`."""
        return print_file(self._file, map_syntax=True)

    @property
    def field_names(self) -> Collection[str]:
        return {field.name for message in self._file.messages for field in message.fields}

    @lazy_property
    def resolved(self) -> FileDescriptorProto:
        """The descriptor, in which all type names are absolute. Raises CompileError if a type is undefined."""
        try:
            return compile_file(self._file, FILE_NAME, self._symbols)
        except InvalidSchema as error:
            raise CompileError(*error.args) from None

    @lazy_property
    def serialized(self) -> str:
        return base64.b64encode(self.resolved.SerializeToString()).decode()

    @lazy_property
    def pool(self) -> DescriptorPool:
        """A pool with the schema and everything that it imports. Raises CompileError if the library rejects a file."""
        pool = DescriptorPool()
        added: set[str] = set()

        def add(file: FileDescriptorProto) -> None:
            for path in file.dependency:
                if path not in added:
                    added.add(path)
                    add(self._imported_descriptor(path))
            pool.AddSerializedFile(file.SerializeToString())

        try:
            add(renamed(self.resolved, f"_{FILE_NAME}") if FILE_NAME in self._referenced else self.resolved)
        except (TypeError, KeyError) as error:
            reason = str(error).removeprefix("Couldn't build proto file into descriptor pool: ")
            raise CompileError(f"Protobuf cannot compile the schema: {shorten(reason, MAX_REASON)}") from None
        return pool

    def _imported_descriptor(self, path: str) -> FileDescriptorProto:
        if path in self._referenced:
            return renamed(self._referenced[path].resolved, path)
        if path in well_known.GOOGLE:
            return well_known.google_descriptor(path)
        return compile_file(well_known.symbols().files[path], path, well_known.symbols())

    def equivalent_texts(self, *, normalize: bool, for_lookup: bool) -> Collection[str]:
        """Return the texts that Confluent and earlier versions of pykbroker stored for the same input.

        An earlier text that lost a map or a tag matches only in a lookup. Registering the input stores a correct version.
        """
        texts = self._normalized_equivalents if normalize else self._plain_equivalents
        return [text for text, can_register in texts if can_register or for_lookup]

    @lazy_property
    def _plain_equivalents(self) -> list[tuple[str, bool]]:
        return self._build_equivalents(normalize=False)

    @lazy_property
    def _normalized_equivalents(self) -> list[tuple[str, bool]]:
        return self._build_equivalents(normalize=True)

    def _build_equivalents(self, *, normalize: bool) -> list[tuple[str, bool]]:
        from_descriptor = self._descriptor is not None
        texts = []
        with suppress(InvalidSchema):  # The text would exceed a limit, so it cannot be a stored one.
            file = self._convert_descriptor(keep_groups=False) if from_descriptor else self._copy_file()
            equivalents.rewrite_like_confluent(file, from_descriptor=from_descriptor)
            if normalize:
                normalizer.normalize(file, self._symbols, lossy=True)
                equivalents.restore_parsed_order(file)
            texts.append((print_file(file), True))
        with suppress(InvalidSchema):
            file = self._copy_file()
            if normalize:
                normalizer.normalize_declarations(file, self._symbols)
            is_faithful = equivalents.rewrite_like_old_pykbroker(
                file, from_descriptor=from_descriptor, is_normalized=normalize
            )
            texts.append((print_file(file), is_faithful))
        return texts

    def _incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        assert isinstance(writer, ProtobufSchema)
        return find_incompatibilities(
            *(ComparedSchema(each._file, each._symbols, each._is_stored) for each in (self, writer))
        )


def referenced_schemas(references: Sequence[Reference]) -> dict[str, ProtobufSchema]:
    """Return the direct and indirect references by import path. Of two with the same path, the nearer one wins."""
    schemas: dict[str, ProtobufSchema] = {}
    for path, schema in transitive_references(references):
        if not isinstance(schema, ProtobufSchema):
            raise InvalidSchema(f"the reference {shorten(repr(path), MAX_REASON)} is not a Protobuf schema")
        schemas.setdefault(path, schema)
    return schemas


def decode_descriptor(source: str) -> FileDescriptorProto | None:
    """Return the descriptor that `source` encodes, or None. Valid .proto text is never valid base64."""
    try:
        data = base64.b64decode(source + "=" * (-len(source) % 4), validate=True)
        return FileDescriptorProto.FromString(data) if data else None
    except (ValueError, DecodeError):
        return None


def renamed(file: FileDescriptorProto, name: str) -> FileDescriptorProto:
    copy = FileDescriptorProto()
    copy.CopyFrom(file)
    copy.name = name
    return copy
