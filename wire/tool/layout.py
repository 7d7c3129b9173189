"""Format declarations as tables: the APIs, a message in all versions, and the wire layout of one version."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from wire import schema
from wire.catalog import all_messages, apis
from wire.errors import WireError
from wire.headers import request_header_version, response_header_version
from wire.messages.headers import RequestHeader, ResponseHeader
from wire.primitives import Array, GroupStruct, NullableStruct, Sized, String, TagSection, Uuid
from wire.schema import Field, Group, Message, Versions
from wire.tool.json_format import suggest_name
from wire.tool.table import columns
from wire.tool.trace import type_name


class ApiRow(NamedTuple):
    """One API. `flexible` is its first flexible version, and the header columns are ranges of header versions."""

    key: int
    name: str
    versions: str
    flexible: int | None
    request_headers: str
    response_headers: str


def api_rows() -> list[ApiRow]:
    return [_api_row(key, request) for key, (request, _) in apis().items()]


def _api_row(key: int, request: Message) -> ApiRow:
    first, last = request.versions
    last_flexible = min(request.flexible.last, last)
    has_flexible_version = request.flexible.first <= last_flexible
    request_headers = Versions(request_header_version(key, first), request_header_version(key, last))
    response_headers = Versions(response_header_version(key, first), response_header_version(key, last))
    return ApiRow(
        key=key,
        name=request.name.removesuffix("Request"),
        versions=str(request.versions),
        flexible=request.flexible.first if has_flexible_version else None,
        request_headers=str(request_headers),
        response_headers=str(response_headers),
    )


def api_lines() -> Iterator[str]:
    headings = ("key", "API", "versions", "flexible", "request header", "response header")
    cells = [
        (str(row.key), row.name, row.versions, "no" if row.flexible is None else f"{row.flexible}+", *row[4:])
        for row in api_rows()
    ]
    yield from columns([headings, *cells], right=1)


def find_messages(name: str) -> list[Message]:
    """Look up a message by name, or a request and response by API name or key. Raises WireError if there is none."""
    folded = {message.name.lower(): message for message in all_messages()}
    if name.lower() in folded:
        return [folded[name.lower()]]
    if name.isdecimal() and int(name) in apis():
        return list(apis()[int(name)])
    both = [folded[name.lower() + kind] for kind in ("request", "response") if name.lower() + kind in folded]
    if not both:
        names = [message.name for message in all_messages()]
        names += [known.removesuffix("Request") for known in names if known.endswith("Request")]
        raise WireError(f"no such message: {name}{suggest_name(name, names)}")
    return both


def message_lines(message: Message) -> Iterator[str]:
    """Yield the table of a message's fields in all versions."""
    yield f"{message.name}: {_kind(message)}, versions {message.versions}, flexible {_flexible(message)}"
    rows = [("field", "type", "versions", "nullable", "tag", "default"), *_all_fields(message.fields, "  ")]
    yield from columns(rows)


def _all_fields(fields: tuple[Field, ...], indent: str) -> Iterator[tuple[str, ...]]:
    for field in fields:
        tag = "" if field.tag is None else f"{field.tag} in {field.tagged}"
        nullable = str(field.nullable) if field.nullable.first <= field.nullable.last else ""
        yield indent + field.name, field.type.name, str(field.versions), nullable, tag, default_text(field)
        element = field.type.element if isinstance(field.type, schema.Array) else field.type
        if isinstance(element, Group):
            yield from _all_fields(element.fields, indent + "  ")


def version_lines(message: Message, version: int, header: bool) -> Iterator[str]:
    """Yield the table of one version's fields in wire order, optionally with the length prefix and header."""
    tree = message.struct(version)
    rows: list[tuple[str, ...]] = [("field", "type", "null", "tag", "default", "on the wire")]
    if header and message.key is not None and message.kind in ("request", "response"):
        request = message.kind == "request"
        declared = RequestHeader if request else ResponseHeader
        number = (request_header_version if request else response_header_version)(message.key, version)
        rows.append(("length", "int32", "", "", "", "4 bytes: how many follow"))
        rows.append((f"{declared.name} v{number}", "", "", "", "", ""))
        rows += _struct(declared.struct(number), "  ")
        rows.append((f"{message.name} v{version}", "", "", "", "", ""))
    rows += _struct(tree, "  ")
    flexible = "flexible" if message.flexible_version(version) else "classic"
    yield f"{message.name} v{version}: {_kind(message)}, {flexible} encoding"
    yield from columns(rows)


def _struct(tree: GroupStruct, indent: str) -> Iterator[tuple[str, ...]]:
    fields = {field.name: field for field in tree.group.fields}
    for sub in tree.subcons:
        if not isinstance(sub.subcon, TagSection):
            yield from _field(fields[sub.name], sub.subcon, indent, "")
            continue
        yield (
            f"{indent}tagged fields",
            "",
            "",
            "",
            "",
            "uvarint n, then n of tag, size, content",
        )
        for tagged in sub.subcon.fields:
            yield from _field(fields[tagged.name], tagged.subcon, indent + "  ", str(tagged.tag))


def _field(field: Field, codec: Any, indent: str, tag: str) -> Iterator[tuple[str, ...]]:
    null = "yes" if getattr(codec, "nullable", isinstance(codec, NullableStruct)) else ""
    yield indent + field.name, type_name(codec), null, tag, default_text(field), encoding(codec)
    inner = codec.subcon if isinstance(codec, Array | NullableStruct) else codec
    if isinstance(inner, GroupStruct):
        yield from _struct(inner, indent + "  ")


def encoding(codec: Any) -> str:
    """Describe a type's wire encoding."""
    if isinstance(codec, Uuid):
        return "16 bytes"
    if isinstance(codec, GroupStruct):
        return "its fields"
    if isinstance(codec, NullableStruct):
        return "uvarint 0: null, else its fields" if codec.tagged else "int8 below 0: null, else its fields"
    if not isinstance(codec, Sized):
        return f"{codec.length} byte{'s' if codec.length > 1 else ''}"
    what = "elements" if isinstance(codec, Array) else "bytes"
    if codec.compact:
        return f"uvarint n + 1, then n {what}" + ("; 0: null" if codec.nullable else "")
    prefix = "int16" if isinstance(codec, String) else "int32"
    return f"{prefix} n, then n {what}" + ("; -1: null" if codec.nullable else "")


def default_text(field: Field) -> str:
    """Format the field's explicit default, if any."""
    if not field.has_default:
        return ""
    value = field.default
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    return repr(value) if value == "" else str(value)


def _kind(message: Message) -> str:
    if message.kind in ("request", "response"):
        return f"{message.kind} of API {message.key}"
    if message.kind in ("key", "value"):
        return f"record {message.kind} of type {message.key}"
    return message.kind


def _flexible(message: Message) -> str:
    flexible = message.flexible
    return str(flexible) if flexible.first <= min(flexible.last, message.versions.last) else "none"
