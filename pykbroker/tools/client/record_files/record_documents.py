"""Conversion of parsed JSON documents and CSV rows to chunks of records, with the right bytes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk, ordered_chunks
from pykbroker.tools.client.record_files.byte_encodings import DECODERS, TEXT, Origin, detect_encoding
from pykbroker.tools.client.record_files.csv_records import EMPTY_CELL
from pykbroker.tools.client.record_files.foreign_records import (
    KCAT_FIELDS,
    SPARK_FIELD,
    NotARecord,
    is_export,
    is_from_topic,
    is_nested_json,
    json_text,
    normalize_record,
    rows_of_columns,
    with_json_as_text,
)
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.schema_encoding import (
    PARTS,
    Encoded,
    MissingSchema,
    encode_cell,
    encode_string,
)
from wire.records.json_lines import KNOWN_FIELDS, bytes_of, record_from_json, to_json_value
from wire.records.record import Record

NumberedValue = tuple[int, Any]
"""A line number, and the JSON value that begins there."""
REPLACEMENT = "\N{REPLACEMENT CHARACTER}"
DETECTED_TEXT = "detected text"
"""The encoding of a field that is text although the user has not said so."""


@dataclass(slots=True)
class Document:
    """A record with the field names of an export. `origin` is None if it is from an export."""

    line: int
    fields: Any
    origin: Origin | None


class LineError(ValueError):
    def __init__(self, line: int, reason: object) -> None:
        super().__init__(f"line {line}: {reason}")


def convert_documents(
    values: Sequence[NumberedValue], name: str, state: ImportState, origin: Origin = Origin.JSON
) -> Iterator[RecordChunk]:
    """Convert a batch of documents. The records before a malformed one are yielded before the error is raised."""
    failure = None
    documents: list[Document] = []
    try:
        for line, value in values:
            if not isinstance(value, dict) or is_export(value):
                documents.append(Document(line, value, None))
            else:
                documents += normalized(line, value, origin, state)
    except LineError as error:
        failure = error
    state.require_one_topic(
        name, (each.fields.get("topic") for each in documents if isinstance(each.fields, dict))
    )

    by_topic: dict[str | None, list[tuple[int | None, Record]]] = defaultdict(list)
    append_time_partitions = set()
    try:
        detect_encodings(documents, state)
        for document in documents:
            partition, record, is_append_time = to_record(document, name, state)
            by_topic[kept_topic(document, state.options)].append((partition, record))
            if is_append_time:
                append_time_partitions.add(partition)
    except LineError as error:
        failure = error

    # Yield the earlier records, so that the line number shows how far the import got.
    for topic, rows in by_topic.items():
        yield from (chunk._replace(topic=topic) for chunk in ordered_chunks(rows, append_time_partitions))
    if failure is not None:
        raise CommandError(f"{name}, {failure}")


def kept_topic(document: Document, options: ImportOptions) -> str | None:
    try:
        return options.kept_topic(document.fields.get("topic"))
    except ValueError as error:
        raise LineError(document.line, error) from None


def normalized(line: int, value: dict[str, Any], origin: Origin, state: ImportState) -> list[Document]:
    """Return the record in another tool's document, or all records in pandas' object of columns. Raise LineError."""
    if origin is Origin.JSON and type(value.get(SPARK_FIELD)) is int:
        origin = Origin.SPARK_JSON
    elif origin is Origin.SPARK_CSV and not value.get("timestamp_type", "").isdecimal():
        origin = Origin.CSV
    elif origin is Origin.JSON and value.keys() >= KCAT_FIELDS:
        origin = Origin.KCAT
    try:
        return [Document(line, normalize_record(row), origin) for row in rows_of_columns(value) or [value]]
    except NotARecord as error:
        raise LineError(line, f"{error}; {state.form_hint}") from None
    except ValueError as error:
        raise LineError(line, error) from None


def detect_encodings(documents: Sequence[Document], state: ImportState) -> None:
    """Decide the encoding of each field that these documents are the first to have. Raise LineError."""
    documents = [document for document in documents if document.origin is not None]
    # Keys and values that are ambiguous by themselves get a second chance, once the other field is decided.
    for field in ("value", "key"):
        with suppress(LineError):
            detect_field(field, documents, state)
    for field in ("value", "key", "headers"):
        detect_field(field, documents, state)


def detect_field(field: str, documents: Sequence[Document], state: ImportState) -> None:
    if field in state.encodings:
        return
    cells = [(document, cell) for document in documents for cell in text_cells(document, field)]
    if not cells:
        return
    first, _ = cells[0]
    assert first.origin is not None
    texts = [cell for _, cell in cells]
    try:
        encoding = detect_encoding(field, texts, first.origin, state.encodings.values(), state.notify)
    except ValueError as error:
        raise LineError(first.line, error) from None
    state.encodings[field] = DETECTED_TEXT if encoding == TEXT else encoding


def text_cells(document: Document, field: str) -> list[str]:
    """Return the non-empty strings in a document's field."""
    value = document.fields.get(field)
    cells = [header["value"] for header in value or ()] if field == "headers" else [value]
    return [cell for cell in cells if cell and isinstance(cell, str)]


def to_record(document: Document, name: str, state: ImportState) -> tuple[int | None, Record, bool]:
    """Return what `record_from_json` does. Raise LineError."""
    fields = document.fields
    encoded: dict[str, Encoded] = {}
    try:
        if isinstance(fields, dict):
            if "value" in fields:
                state.has_value = True
            elif document.origin is not None:
                state.omitted_value = state.omitted_value or f"{name}, line {document.line}"
                fields["value"] = None
            if state.encodings or document.origin is not None:
                decode_fields(document, state)
            encoded = encode_parts(document, state)
            fields = with_json_as_text(fields | dict.fromkeys(encoded) if encoded else fields)
        partition, record, is_append_time = record_from_json(fields, state.options.now_ms)
        return partition, with_encoded(record, encoded) if encoded else record, is_append_time
    except ValueError as error:
        is_record = isinstance(fields, dict) and KNOWN_FIELDS.issuperset(fields)
        raise LineError(document.line, error if is_record else f"{error}; {state.form_hint}") from None


def encode_parts(document: Document, state: ImportState) -> dict[str, Encoded]:
    """Return those of "key" and "value" that a schema encodes. Raise ValueError."""
    fields = document.fields
    has_decoded = "decoded_key" in fields or "decoded_value" in fields
    if not has_decoded and state.options.encoders is None:
        return {}

    topic = state.options.kept_topic(fields.get("topic")) or state.topic
    encode_part = encode_exported if has_decoded or is_from_topic(fields) else encode_typed
    try:
        parts = {part: encode_part(document, topic, part, state) for part in PARTS}
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    return {part: data for part, data in parts.items() if data is not None}


def encode_exported(document: Document, topic: str, part: str, state: ImportState) -> Encoded | None:
    """A record from a topic keeps its bytes, unless the user has asked to encode its decoded form."""
    cell = document.fields.get(part)
    encode = state.encoder(part, topic)
    if isinstance(encode, MissingSchema):
        encode = None
    if f"decoded_{part}" not in document.fields:
        is_readable = is_nested_json(cell) or (isinstance(cell, str) and not cell.startswith("\0"))
        if encode is not None and is_readable:
            state.notify(
                f"Warning: {topic} gets {part}s without its schema, because a record with an offset keeps its bytes;"
                " remove the field `offset` to encode them."
            )
        return None

    decoded = json_text(document.fields[f"decoded_{part}"])
    if not state.options.form.reencode:
        state.found_ids.add(topic, part, None if is_nested_json(cell) else bytes_of(cell, part), decoded)
        return None
    if encode is None:
        raise ValueError(
            f"decoded_{part} cannot be encoded, because there is no schema for {topic}-{part};"
            f" register one, or add a file such as {topic}-{part}.avsc to the folder of --records"
        )
    return Encoded(encode(decoded.encode()))


def encode_typed(document: Document, topic: str, part: str, state: ImportState) -> Encoded | None:
    """Encode what a person has written, unless it is null or bytes."""
    cell = document.fields.get(part)
    encode = state.encoder(part, topic)
    if encode is None or cell is None:
        return None
    if not isinstance(cell, str):
        is_base64 = isinstance(cell, dict) and not is_nested_json(cell)
        return None if is_base64 else Encoded(encode(json_text(cell).encode()))
    if cell.startswith("\0") or state.encodings.get(part) in DECODERS:
        return None
    is_csv = document.origin in (Origin.CSV, Origin.SPARK_CSV)
    return encode_cell(encode, cell) if is_csv else encode_string(encode, cell)


def with_encoded(record: Record, encoded: dict[str, Encoded]) -> Record:
    """Replace parts of a record. A header that names their earlier schema would override the new ID, so it is dropped."""
    obsolete = [f"__{part}_schema_id" for part in encoded]
    return record._replace(
        key=encoded.get("key", record.key),
        value=encoded.get("value", record.value),
        headers=tuple(header for header in record.headers if header[0] not in obsolete),
    )


def decode_fields(document: Document, state: ImportState) -> None:
    """Replace the encoded cells of a document with their bytes, in the form of an export. Raise ValueError."""
    fields = document.fields
    for field in ("key", "value"):
        cell = fields.get(field)
        encoding = state.encodings.get(field, DETECTED_TEXT)
        if cell is EMPTY_CELL:
            check_empty_is_null(encoding)
            fields[field] = None
        elif isinstance(cell, str) and encoding in DECODERS:
            fields[field] = decode_cell(field, cell, encoding)
        elif isinstance(cell, str) and encoding == DETECTED_TEXT and document.origin is not None:
            check_not_replaced(document, field, cell, field)

    headers = fields.get("headers")
    encoding = state.encodings.get("headers", DETECTED_TEXT)
    is_declared_text = TEXT in (encoding, state.encodings.get("value"))
    if not isinstance(headers, list):
        return
    for header in headers:
        cell = header.get("value") if isinstance(header, dict) else None
        if isinstance(cell, str) and encoding in DECODERS:
            header["value"] = decode_cell("header", cell, encoding)
        elif isinstance(cell, str) and not is_declared_text and document.origin is not None:
            check_not_replaced(document, "header", cell, "value")


def decode_cell(field: str, cell: str, encoding: str) -> object:
    data = DECODERS[encoding](cell)
    if data is None:
        raise ValueError(
            f"its {field} is not in the encoding {encoding}, which the import uses for all {field}s"
        )
    return to_json_value(data)


def check_empty_is_null(encoding: str) -> None:
    """Raise ValueError if an empty CSV cell could also be a value of zero bytes in this encoding."""
    decode = DECODERS.get(encoding)
    if decode is None or decode("") is not None:
        meanings = 'an empty string ({"value": ""}) or a tombstone ({"value": null})'
        raise ValueError(f"its value is empty, which could be {meanings}; use JSON Lines instead")


def check_not_replaced(document: Document, field: str, cell: str, option: str) -> None:
    """Raise ValueError if the program that dumped a topic has replaced bytes, as rpk and Spark's casts do."""
    if REPLACEMENT in cell and is_from_topic(document.fields) and document.origin is not Origin.KCAT:
        raise ValueError(
            f"its {field} has the character U+FFFD, which rpk and Spark write in place of bytes that are not UTF-8;"
            f" dump the topic with `pykbroker export`, or store the text with `pykbroker import --{option}-encoding text`"
        )
