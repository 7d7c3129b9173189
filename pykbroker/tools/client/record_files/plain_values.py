"""The forms in which a file has only values, and perhaps keys: lines, the elements of an array, and the whole file."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from pykbroker.base.text.json_text import parse_json_stream
from pykbroker.base.text.words import closest_name
from pykbroker.tools.client.record_files.foreign_records import JsonNumber, json_text
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.json_keys import member_texts
from pykbroker.tools.client.record_files.schema_encoding import Encoded, encode_text
from wire.records.record import Record
from wire.text_encoding import decode_text


def split_key(line: bytes, separator: bytes, is_json_key: bool) -> tuple[bytes, bytes] | None:
    """Return the key and the value of a line, or None if it has no separator. A JSON key may contain the separator."""
    position = line.find(separator, json_length(line) if is_json_key else 0)
    return None if position < 0 else (line[:position], line[position + len(separator) :])


def json_length(line: bytes) -> int:
    """Return the length in bytes of the JSON value at the start of a line, or 0 if there is none."""
    with suppress(ValueError, RecursionError):
        text = line.decode()
        _, end = json.JSONDecoder().raw_decode(text, len(text) - len(text.lstrip(" ")))
        return len(text[:end].encode())
    return 0


def plain_record(key: bytes | None, value: bytes, state: ImportState) -> Record:
    """Return a record whose parts are encoded if they have schemas. Raise ValueError."""
    if key is not None and (encode := state.encoder("key")):
        key = encode_text(encode, key)
    if encode := state.encoder("value"):
        value = encode_text(encode, value)
    return Record(-1, state.options.now_ms, key, value)


def line_record(line: bytes, state: ImportState) -> Record:
    """Raise ValueError."""
    separator = state.options.form.key_separator
    if separator is None:
        return plain_record(None, line, state)
    parts = split_key(line, separator.encode(), is_json_key=state.encoder("key") is not None)
    if parts is None:
        raise ValueError(f"there is no {separator!r} between key and value")
    return plain_record(*parts, state)


def file_record(data: bytes, state: ImportState) -> Record:
    """Raise ValueError."""
    if encode := state.encoder("value"):
        data = Encoded(encode(decode_text(data, "strict").encode()))
    return Record(-1, state.options.now_ms, None, data)


def element_records(
    lines: Iterable[str], max_chars: int, first_line: int, state: ImportState
) -> Iterator[Record]:
    """Yield a record for each element of an array, and for each document outside of one. Raise ValueError.

    An element on one line keeps its bytes. One that spans lines is written on one, because its indentation is the file's.
    """
    text = ""

    def keep_text(_element: Any, element_text: str) -> None:
        nonlocal text
        text = element_text

    key_field = state.options.form.key_column
    for line, element in parse_json_stream(lines, max_chars, first_line, JsonNumber, keep_text):
        try:
            value = json_text(element) if "\n" in text else text
            key = None if key_field is None else key_of(element, value, key_field, state)
            yield plain_record(key, value.encode(), state)
        except ValueError as error:
            raise ValueError(f"line {line}: {error}") from None
        except RecursionError:
            raise ValueError(f"line {line}: it is nested too deeply") from None


def key_of(element: Any, text: str, field: str, state: ImportState) -> bytes | None:
    """Return a field of an element as its key. A string loses its quotes, unless the key is then encoded."""
    if not isinstance(element, dict) or field not in element:
        closest = closest_name(field, element) if isinstance(element, dict) else None
        raise ValueError(
            f"it has no field {field!r} for the key" + (f"; did you mean {closest}?" if closest else "")
        )
    key = element[field]
    if key is None:
        return None
    if isinstance(key, str) and state.encoder("key") is None:
        return key.encode()
    return dict(member_texts(text))[field].encode()
