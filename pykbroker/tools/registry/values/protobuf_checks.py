"""Reject the JSON that Protobuf's `ParseDict` would silently change.

`ParseDict` converts large integers through a float, truncates 1.5 to an enum number, skips invalid characters in base64,
rounds long fractions of a second, and takes the last of two spellings of one field. The functions here return the value with
its numbers converted exactly, or raise ValueError. They leave all other errors to `ParseDict`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from pykbroker.tools.registry.values.exact_json import Json, decimal_of, nearest_float, preview

FindType = Callable[[str], Descriptor]

PACKAGE = "google.protobuf."
DYNAMIC_TYPES = ("Struct", "Value", "ListValue")
STRING_FORMATS = {
    "Timestamp": (
        re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:[0-5]\d(\.\d{1,9})?(Z|[+-][0-2]\d:[0-5]\d)", re.ASCII),
        "2026-12-20T08:00:00.123456789Z",
    ),
    "Duration": (re.compile(r"-?\d+(\.\d{1,9})?s", re.ASCII), "1.123456789s"),
    "FieldMask": (re.compile(r".*"), "name,address.city"),
}
BASE64 = re.compile(r"[\w+/-]*={0,2}", re.ASCII)
INTEGER_TYPES = (
    FieldDescriptor.CPPTYPE_INT32,
    FieldDescriptor.CPPTYPE_INT64,
    FieldDescriptor.CPPTYPE_UINT32,
    FieldDescriptor.CPPTYPE_UINT64,
)
FLOAT_BITS = {FieldDescriptor.CPPTYPE_FLOAT: 32, FieldDescriptor.CPPTYPE_DOUBLE: 64}
NON_FINITE = ("NaN", "Infinity", "-Infinity")


def checked_message(descriptor: Descriptor, value: Json, find_type: FindType) -> Json:
    """`find_type` resolves the type of an `Any`."""
    name = well_known_name(descriptor)
    if name in DYNAMIC_TYPES:
        if not isinstance(value, {"Struct": dict, "ListValue": list}.get(name, object)):
            raise ValueError(f"{preview(value)} is not a {name}")
        return checked_dynamic(value)
    if name in STRING_FORMATS:
        pattern, example = STRING_FORMATS[name]
        if not (isinstance(value, str) and pattern.fullmatch(value)):
            raise ValueError(f'{preview(value)} is not a {name} such as "{example}"')
        return value
    if is_wrapper(descriptor):
        return checked_value(descriptor.fields_by_name["value"], value, find_type)
    if not isinstance(value, dict):
        raise ValueError(f"{preview(value)} is not a JSON object")
    if name == "Any":
        return checked_any(value, find_type)
    checked, seen = {}, set()
    for key, item in value.items():
        field = find_field(descriptor, key)
        if field in seen:
            raise ValueError(f"the field {key} is given twice")
        seen |= {field} - {None}
        try:
            checked[key] = item if field is None or item is None else checked_field(field, item, find_type)
        except ValueError as error:
            raise ValueError(f"{key}: {error}") from None
    return checked


def well_known_name(descriptor: Descriptor) -> str | None:
    full_name: str = descriptor.full_name
    return full_name.removeprefix(PACKAGE) if full_name.startswith(PACKAGE) else None


def is_wrapper(descriptor: Descriptor) -> bool:
    return bool(descriptor.file.name == "google/protobuf/wrappers.proto")


def find_field(descriptor: Descriptor, key: str) -> Any:
    """Return the field or the extension, or None."""
    if key.startswith("[") and key.endswith("]"):
        with suppress(KeyError):
            return descriptor.file.pool.FindExtensionByName(key[1:-1])
    return fields_by_json_name(descriptor).get(key) or descriptor.fields_by_name.get(key)


@lru_cache(maxsize=1000)
def fields_by_json_name(descriptor: Descriptor) -> dict[str, Any]:
    return {field.json_name: field for field in descriptor.fields}


def checked_any(value: dict[str, Json], find_type: FindType) -> Json:
    url = value.get("@type")
    if not isinstance(url, str):
        return value
    descriptor = find_type(url.rpartition("/")[2])
    fields = {key: item for key, item in value.items() if key != "@type"}
    if not (
        well_known_name(descriptor) in (*DYNAMIC_TYPES, *STRING_FORMATS, "Any") or is_wrapper(descriptor)
    ):
        return {"@type": url, **checked_message(descriptor, fields, find_type)}
    if fields.keys() != {"value"}:
        raise ValueError(f'an Any that contains a {descriptor.name} has the fields "@type" and "value"')
    return {"@type": url, "value": checked_message(descriptor, fields["value"], find_type)}


def checked_field(field: Any, value: Json, find_type: FindType) -> Json:
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        if not isinstance(value, dict):
            return value
        key_field, value_field = (field.message_type.fields_by_name[name] for name in ("key", "value"))
        entries = {
            str(checked_value(key_field, key, find_type)): checked_value(value_field, item, find_type)
            for key, item in value.items()
        }
        if len(entries) < len(value):
            raise ValueError("two keys of the map are the same number")
        return entries
    is_repeated = field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED
    if not is_repeated:
        return checked_value(field, value, find_type)
    return [checked_value(field, item, find_type) for item in value] if isinstance(value, list) else value


def checked_value(field: Any, value: Json, find_type: FindType) -> Json:
    """Check one value of a field, or one item of a repeated field."""
    if field.message_type is not None:
        return checked_message(field.message_type, value, find_type)
    if field.cpp_type in FLOAT_BITS and value not in NON_FINITE:
        try:
            return nearest_float(value, FLOAT_BITS[field.cpp_type])[0]
        except ValueError as error:
            raise ValueError(f"{preview(value)} does not fit: {error}") from None
    is_enum_number = field.enum_type is not None and not isinstance(value, str | None)
    if field.cpp_type in INTEGER_TYPES or is_enum_number:
        numerator, denominator = decimal_of(value).as_integer_ratio()
        if denominator != 1 or numerator.bit_length() > 64:
            raise ValueError(f"{preview(value)} is not an integer of at most 64 bits")
        return numerator
    if field.type == FieldDescriptor.TYPE_BYTES:
        if not (isinstance(value, str) and BASE64.fullmatch(value)):
            raise ValueError(f"{preview(value)} is not base64")
        # `ParseDict` uses the URL-safe decoder, and Python 3.15 warns that it will discard the other two characters.
        return value.replace("+", "-").replace("/", "_")
    return value


def checked_dynamic(value: Json) -> Json:
    """Check the contents of a Struct, which stores every number as a double."""
    if isinstance(value, dict):
        return {key: checked_dynamic(item) for key, item in value.items()}
    if isinstance(value, list):
        return [checked_dynamic(item) for item in value]
    if isinstance(value, int | float) and not isinstance(value, bool):
        try:
            return nearest_float(value, 64)[0]
        except ValueError as error:
            raise ValueError(f"{preview(value)} does not fit: {error}") from None
    return value
