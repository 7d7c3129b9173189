"""A schema keeps its meaning: the descriptor of its stored text equals what `protoc` compiles from the original."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pykbroker.tools.registry.schemas import Reference, Schema, parse
from pykbroker.tools.registry.schemas.protobuf import well_known
from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema
from tests.support.registry.protobuf_generator import OPTIONS_FILE, OPTIONS_PATH, FileGenerator
from tests.support.registry.protoc import (
    GOOGLEAPIS_INCLUDE,
    PROTOC_INCLUDE,
    DescriptorFormatter,
    compile_with_protoc,
    to_base64,
)


def assert_meaning_is_kept(texts: dict[str, str], descriptors: dict[str, Any]) -> None:
    """Register each file as text and as a descriptor, with and without normalization."""
    formatter = DescriptorFormatter(descriptors.values())
    schemas: dict[str, Schema] = {}
    for path, descriptor in descriptors.items():
        if path not in texts:
            continue
        imports = [each for each in descriptor.dependency if each not in well_known.GOOGLE]
        references = [Reference(each, schemas[each]) for each in imports]
        expected = formatter.format(to_base64(descriptor))
        for source in to_base64(descriptor), texts[path]:
            schemas[path] = schema = parse("PROTOBUF", source, references)
            assert parse("PROTOBUF", schema.text, references).text == schema.text, path
            for stored_text in schema.text, schema.normalized:
                stored = parse("PROTOBUF", stored_text, references, is_stored=True)
                assert formatter.format(stored.serialized) == expected, path
            assert stored.normalized == schema.normalized, path
            assert stored.incompatibilities(schema) == schema.incompatibilities(stored) == [], path
            assert isinstance(stored, ProtobufSchema)
            assert stored.pool.FindFileByName("default").package == descriptor.package


def test_real_files_keep_their_meaning(tmp_path: Path) -> None:
    texts = {
        file.relative_to(root).as_posix(): file.read_text(encoding="utf-8")
        for root in (PROTOC_INCLUDE, GOOGLEAPIS_INCLUDE)
        for file in (root / "google").rglob("*.proto")
        # The features of an edition can be newer than the installed Protobuf library.
        if not file.name.endswith("_features.proto") and file.name != "descriptor.proto"
    }
    texts = {path: text for path, text in texts.items() if "\nedition = " not in text}
    assert len(texts) > 50
    assert_meaning_is_kept(texts, compile_with_protoc(tmp_path, texts))


def check_generated_files(directory: Path, seeds: range) -> None:
    texts = {OPTIONS_PATH: OPTIONS_FILE} | {
        f"acme/{seed}.proto": FileGenerator(seed).file() for seed in seeds
    }
    (directory / "acme").mkdir()
    for path, text in texts.items():
        (directory / path).write_text(text, encoding="utf-8")
    assert_meaning_is_kept(texts, compile_with_protoc(directory, texts))


def test_generated_files_keep_their_meaning(tmp_path: Path) -> None:
    check_generated_files(tmp_path, range(12))
