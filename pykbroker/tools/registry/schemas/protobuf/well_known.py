"""The files that a schema can use without a reference: Google's well-known and common types, and Confluent's."""

from __future__ import annotations

from functools import cache

from google.protobuf import (
    any_pb2,
    api_pb2,
    descriptor_pb2,
    duration_pb2,
    empty_pb2,
    field_mask_pb2,
    source_context_pb2,
    struct_pb2,
    timestamp_pb2,
    type_pb2,
    wrappers_pb2,
)
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.type import (
    calendar_period_pb2,
    color_pb2,
    date_pb2,
    datetime_pb2,
    dayofweek_pb2,
    decimal_pb2,
    expr_pb2,
    fraction_pb2,
    interval_pb2,
    latlng_pb2,
    money_pb2,
    month_pb2,
    phone_number_pb2,
    postal_address_pb2,
    quaternion_pb2,
    timeofday_pb2,
)

from pykbroker.tools.registry.schemas.protobuf.from_descriptor import DescriptorConverter
from pykbroker.tools.registry.schemas.protobuf.parser import parse_file
from pykbroker.tools.registry.schemas.protobuf.symbols import SymbolTable

GOOGLE = {
    module.DESCRIPTOR.name: module.DESCRIPTOR
    for module in (
        *(any_pb2, api_pb2, descriptor_pb2, duration_pb2, empty_pb2, field_mask_pb2, source_context_pb2),
        *(struct_pb2, timestamp_pb2, type_pb2, wrappers_pb2),
        *(calendar_period_pb2, color_pb2, date_pb2, datetime_pb2, dayofweek_pb2, decimal_pb2, expr_pb2),
        *(fraction_pb2, interval_pb2, latlng_pb2, money_pb2, month_pb2, phone_number_pb2),
        *(postal_address_pb2, quaternion_pb2, timeofday_pb2),
    )
}
CONFLUENT = {
    "confluent/meta.proto": """
        syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }""",
    "confluent/type/decimal.proto": """
        syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "confluent/type/variant.proto": """
        syntax = "proto3"; package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }""",
}


def google_descriptor(path: str) -> FileDescriptorProto:
    return FileDescriptorProto.FromString(GOOGLE[path].serialized_pb)


@cache
def symbols() -> SymbolTable:
    """Return the definitions of all these files."""
    converters = {path: DescriptorConverter(google_descriptor(path)) for path in GOOGLE}
    files = {path: converter.file for path, converter in converters.items()}
    table = SymbolTable(files | {path: parse_file(text) for path, text in CONFLUENT.items()})
    # Of the options in Google's files, only `map_entry` matters here, and only struct.proto has a map.
    converters[struct_pb2.DESCRIPTOR.name].decode_options(table, table)
    return table
