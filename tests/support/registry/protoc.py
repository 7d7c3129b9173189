"""Compile files with `protoc`, and compare its descriptors with the registry's."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import grpc_tools
from google.protobuf import descriptor_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from google.type import date_pb2
from grpc_tools import protoc

from pykbroker.tools.registry.schemas.protobuf.elements import camel_case
from pykbroker.tools.registry.schemas.protobuf.well_known import CONFLUENT

# Both packages install .proto files next to their modules.
PROTOC_INCLUDE = Path(grpc_tools.__file__).parent / "_proto"
GOOGLEAPIS_INCLUDE = Path(date_pb2.__file__).parents[2]


def compile_with_protoc(directory: Path, paths: Iterable[str]) -> dict[str, Any]:
    """Return the descriptors of the files and of their imports, by path and with the imports first."""
    output = directory / "descriptors"
    includes = [f"-I{each}" for each in (directory, PROTOC_INCLUDE, GOOGLEAPIS_INCLUDE)]
    assert (
        protoc.main(["protoc", *includes, "--include_imports", "--retain_options", f"-o{output}", *paths])
        == 0
    )
    return {each.name: each for each in FileDescriptorSet.FromString(output.read_bytes()).file}


def to_base64(descriptor: Any) -> str:
    return base64.b64encode(descriptor.SerializeToString()).decode()


def compile_to_base64(directory: Path, text: str) -> str:
    """Return the descriptor that a Python client registers for a file, which has no default JSON names."""
    (directory / "confluent").mkdir(exist_ok=True)
    (directory / "confluent/meta.proto").write_text(CONFLUENT["confluent/meta.proto"], encoding="utf-8")
    (directory / "main.proto").write_text(text, encoding="utf-8")
    descriptor = compile_with_protoc(directory, ["main.proto"])["main.proto"]
    messages = [*descriptor.message_type]
    for message in messages:
        messages += message.nested_type
        for field in message.field:
            field.ClearField("json_name")
    for field in descriptor.extension:
        field.ClearField("json_name")
    return to_base64(descriptor)


class DescriptorFormatter:
    """Prints descriptors with their custom options, in a form that ignores differences without meaning."""

    def __init__(self, files: Iterable[Any]) -> None:
        by_name = {each.name: each.SerializeToString() for each in files}
        self._pool = DescriptorPool()
        standard = descriptor_pb2.DESCRIPTOR
        for data in ({standard.name: standard.serialized_pb} | by_name).values():
            self._pool.AddSerializedFile(data)
        self._type = GetMessageClass(self._pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))

    def format(self, encoded: str) -> str:
        file = self._type.FromString(base64.b64decode(encoded))
        file.name, file.syntax = "", file.syntax or "proto2"
        imports = [
            f"{path} public={index in file.public_dependency} weak={index in file.weak_dependency}"
            for index, path in enumerate(file.dependency)
        ]
        del file.public_dependency[:], file.weak_dependency[:]
        file.dependency[:] = sorted(imports)
        canonicalize(file)
        # This sorts the extensions.
        return str(self._type.FromString(file.SerializeToString(deterministic=True)))


def canonicalize(descriptor: Any) -> None:
    """Sort what has no order. Declared messages keep theirs, because it determines the message indexes."""
    fields = [*getattr(descriptor, "field", ()), *getattr(descriptor, "extension", ())]
    groups = {each.type_name.rpartition(".")[2] for each in fields if each.type == each.TYPE_GROUP}
    for field in fields:
        field.json_name = field.json_name if field.HasField("json_name") else camel_case(field.name)
    if oneofs := [each.name for each in getattr(descriptor, "oneof_decl", ())]:
        ranks = {name: rank for rank, name in enumerate(sorted(oneofs))}
        descriptor.oneof_decl.sort(key=lambda each: each.name)
        for field in fields:
            if field.HasField("oneof_index"):
                field.oneof_index = ranks[oneofs[field.oneof_index]]
    for field, value in descriptor.ListFields():
        if field.name == "options":
            if not value.ByteSize():
                descriptor.ClearField("options")
        elif field.name == "reserved_name":
            value.sort()
        elif field.is_repeated and field.message_type:
            if field.name in ("message_type", "nested_type"):
                value.sort(
                    key=lambda each: each.name if each.options.map_entry or each.name in groups else ""
                )
            elif field.name in ("field", "extension", "value"):
                value.sort(key=lambda each: (each.number, each.name))
            elif field.name.endswith("_range"):
                value.sort(key=lambda each: each.start)
            for each in value:
                canonicalize(each)
