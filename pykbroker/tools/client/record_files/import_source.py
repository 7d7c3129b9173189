"""The input of `pykbroker import`: detection of its format, and reading it as chunks of records."""

from __future__ import annotations

import os
import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from io import BufferedReader
from itertools import chain, dropwhile, islice
from json import loads
from typing import Any, NamedTuple, cast

from pykbroker.base.processes.programs import quote_argument
from pykbroker.base.text.json_text import parse_json, parse_json_stream
from pykbroker.base.text.lines import InputLines, decode_lines
from pykbroker.base.text.paths import parse_path
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk, ordered_chunks
from pykbroker.tools.client.record_files.byte_encodings import TEXT, Origin
from pykbroker.tools.client.record_files.csv_records import (
    find_record_header,
    record_documents,
    table_documents,
    without_doubled_backslashes,
)
from pykbroker.tools.client.record_files.csv_rows import SEPARATOR_LINE, find_table_header, read_table
from pykbroker.tools.client.record_files.export_documents import convert_export, outline_export
from pykbroker.tools.client.record_files.foreign_records import SPARK_FIELD, JsonNumber, kcat_record
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.json_keys import keep_key_text
from pykbroker.tools.client.record_files.parquet_file import read_parquet
from pykbroker.tools.client.record_files.plain_values import element_records, file_record, line_record
from pykbroker.tools.client.record_files.record_documents import NumberedValue, convert_documents
from pykbroker.tools.client.record_files.segment_files import read_segments
from wire.records.record import Record

READ_BYTES = 1 << 20
MAX_LINE_BYTES = 128 << 20  # A whole JSON document may be on one line.
RECORDS_PER_CHUNK = 1000  # for multi-line documents

JSON_START = re.compile(rb"\s*(\{|\[\s*(\{|$))")
EXPORT_MARKER = b'"timestamp_type"'
"""A field that marks the output of `pykbroker export`."""
PARQUET_MAGIC = b"PAR1"
BLANK = b" \t\r\n\f\x1a"
"""The characters of a blank line. DOS ends a file with the last one."""
DECOMPRESSORS = {
    b"\x1f\x8b": "gunzip -c",
    b"\x28\xb5\x2f\xfd": "zstd -dc",
    b"\xfd7zXZ": "xz -dc",
    b"BZh": "bzip2 -dc",
}
"""Maps the magic bytes of compressed files to the command that decompresses them."""
UNSUPPORTED_FORMATS = {
    PARQUET_MAGIC: "Parquet cannot be read from standard input; give the file's name",
    b"PK\x03\x04": "it is a ZIP file or a workbook; unpack it, or save it as CSV",
    b"Obj\x01": "it is Avro; save it as Parquet or JSON Lines",
    b"ORC": "it is ORC; save it as Parquet or JSON Lines",
    b"ARROW1": "it is Arrow; save it as Parquet or JSON Lines",
}
"""Maps the magic bytes of unsupported files to the error message."""

PART_PREFIX = "part-"  # of the files in a folder that Spark has written


class Block(NamedTuple):
    """Consecutive lines, and the number of the first."""

    number: int
    lines: list[bytes]


def read_source(path: str, topic: str, state: ImportState) -> Iterator[RecordChunk]:
    """Read a file, a directory, or `-` for standard input. `topic` selects among the topics of a directory of segments.

    rpk and Spark omit the value of a tombstone. But a file without any value would delete all of its keys, and is more
    likely to be a dump of only the keys. So such tombstones are held back until a value has appeared.
    """
    held: list[RecordChunk] = []
    state.topic = topic
    for chunk in read_path(path, topic, state):
        if state.options.finds_ids and not chunk.is_aborted:
            state.found_ids.add_records(chunk.topic or topic, chunk.decode())
        held.append(chunk)
        if state.has_value or state.omitted_value is None:
            yield from held
            held.clear()
    if held:
        raise CommandError(
            f"{state.omitted_value}: neither this record nor any other has a value, so the import would delete every"
            ' key; write "value": null if that is intended'
        )


def read_path(path: str, topic: str, state: ImportState) -> Iterator[RecordChunk]:
    try:
        if path == "-":
            yield from read_records_file(cast(BufferedReader, sys.stdin.buffer), path, topic, state)
            return
        path = parse_path(path)
        if parts := spark_parts(path):
            for part in parts:
                deque(read_path(part, topic, state), maxlen=0)  # Validate all parts before any is written.
            for part in parts:
                yield from read_path(part, topic, state)
        elif os.path.isdir(path) or path.endswith(".log"):
            state.options.require_text(path, "a Kafka log")
            yield from read_segments(path, topic)
        else:
            with open(path, "rb") as file:
                yield from read_records_file(file, path, topic, state)
    except OSError as error:
        raise CommandError(f"{error.filename or path}: {error.strerror}") from error
    except ValueError as error:
        raise CommandError(f"{path}: {error}") from None


def spark_parts(path: str) -> list[str]:
    """Return the files in a folder that Spark has written, in order. Any other path has none."""
    if not os.path.isdir(path):
        return []
    paths = (os.path.join(path, name) for name in sorted(os.listdir(path)) if name.startswith(PART_PREFIX))
    return [each for each in paths if os.path.isfile(each)]


def read_records_file(
    file: BufferedReader, path: str, topic: str, state: ImportState
) -> Iterator[RecordChunk]:
    """Read Parquet, JSON or CSV from an open file."""
    name = "standard input" if path == "-" else path
    if state.options.form.form == "file":
        yield from read_whole_file(file, name, state)
        return
    head = file.peek(READ_BYTES)
    if head.startswith(PARQUET_MAGIC) and path != "-":
        state.options.require_text(path, "Parquet")
        yield from read_parquet(path, state)
        return
    for magic, tool in DECOMPRESSORS.items():
        if head.startswith(magic):
            hint = f"`{tool} {quote_argument(path)} | pykbroker import - --topic {topic}` reads it"
            raise CommandError(f"{name}: it is compressed; {hint}")
    for magic, reason in UNSUPPORTED_FORMATS.items():
        if head.startswith(magic):
            raise CommandError(f"{name}: {reason}")
    read = {"lines": read_value_lines, "array": read_elements}.get(state.options.form.form, read_text)
    is_plain_export = read is read_text and EXPORT_MARKER in head and state.options.encoders is None
    if not is_plain_export and file.seekable():
        position = file.tell()  # A script may already have read the first lines of standard input.
        for _ in read(file, name, state):
            pass  # Validate a file from another tool before any of it is written.
        file.seek(position)
    yield from read(file, name, state)


def read_text(file: BufferedReader, name: str, state: ImportState) -> Iterator[RecordChunk]:
    """Read JSON Lines, JSON documents or CSV. Errors name the line."""
    blocks = numbered_blocks(InputLines(lambda _: file.read1(READ_BYTES), MAX_LINE_BYTES))
    try:
        first = next(blocks, Block(1, []))
        blocks = chain([first], blocks)
        if first.lines and JSON_START.match(first.lines[0]):
            state.options.require_csv(name, "JSON")
        state.fitting_form = "lines"
        if not first.lines or is_json_lines(first.lines[0]):
            for block in blocks:
                yield from line_chunks(block, name, state)
            return
        begin = first.number
        line = first.lines[0]
        texts = block_texts(blocks)
        if line.lstrip()[:1] in (b"{", b"[") and not state.options.is_table:
            state.fitting_form = form_of_json(first.lines)
            documents = parse_json_stream(texts, MAX_LINE_BYTES, begin, JsonNumber, keep_key_text)
            origin = Origin.JSON
        else:
            documents, origin = csv_documents(texts, begin, line, state)
        yield from document_chunks(documents, name, state, origin)
    except ValueError as error:
        raise CommandError(f"{name}, {error}") from None


def block_texts(blocks: Iterable[Block]) -> Iterator[str]:
    return decode_lines(chain.from_iterable(enumerate(each.lines, each.number) for each in blocks))


def form_of_json(lines: Sequence[bytes]) -> str:
    """Return the form that reads JSON with these first lines as values. It is not JSON Lines of objects."""
    filled = [line for line in lines if line.strip(BLANK)]
    if len(filled) > 1 and is_json(filled[0]):
        return "lines"
    is_one_object = filled[0].lstrip().startswith(b"{") and is_json(b"\n".join(filled))
    return "file" if is_one_object else "array"


def is_json(text: bytes) -> bool:
    try:
        loads(text)
    except (ValueError, RecursionError):
        return False
    return True


def read_value_lines(file: BufferedReader, name: str, state: ImportState) -> Iterator[RecordChunk]:
    """Read each line that is not blank as a value, after an optional key and its separator."""
    for block in numbered_blocks(InputLines(lambda _: file.read1(READ_BYTES), MAX_LINE_BYTES)):
        records = []
        for number, line in enumerate(block.lines, block.number):
            try:
                if line.strip(BLANK):
                    records.append(line_record(line, state))
            except ValueError as error:
                raise CommandError(f"{name}, line {number}: {error}") from None
        yield from unplaced_chunks(records)


def read_elements(file: BufferedReader, name: str, state: ImportState) -> Iterator[RecordChunk]:
    blocks = numbered_blocks(InputLines(lambda _: file.read1(READ_BYTES), MAX_LINE_BYTES))
    try:
        first = next(blocks, Block(1, []))
        records = element_records(block_texts(chain([first], blocks)), MAX_LINE_BYTES, first.number, state)
        while part := [*islice(records, RECORDS_PER_CHUNK)]:
            yield from unplaced_chunks(part)
    except ValueError as error:
        raise CommandError(f"{name}, {error}") from None


def read_whole_file(file: BufferedReader, name: str, state: ImportState) -> Iterator[RecordChunk]:
    data = file.read(MAX_LINE_BYTES + 1)
    if len(data) > MAX_LINE_BYTES:
        raise CommandError(f"{name}: it is too long for one record")
    try:
        return unplaced_chunks([file_record(data, state)])
    except ValueError as error:
        raise CommandError(f"{name}: {error}") from None


def unplaced_chunks(records: Iterable[Record]) -> Iterator[RecordChunk]:
    return ordered_chunks(((None, record) for record in records), ())


def numbered_blocks(lines: InputLines) -> Iterator[Block]:
    """Yield blocks of numbered lines as they arrive, without leading blank lines. Raise ValueError."""
    has_started = False
    while not lines.is_at_end:
        block = lines.read_lines()
        if not has_started:
            block = [*dropwhile(lambda line: not line.strip(), block)]
            has_started = bool(block)
        if block:
            yield Block(lines.count - len(block) + 1, block)


def is_json_lines(first: bytes) -> bool:
    """Return whether the first line is a complete JSON object, rather than the start of a multi-line document."""
    try:
        return isinstance(loads(first), dict)
    except (ValueError, RecursionError):
        # Treat a malformed object as a line too, so that the error is about that line.
        return first.rstrip().endswith(b"}") and first.lstrip().startswith(b"{")


def csv_documents(
    lines: Iterable[str], begin: int, first: bytes, state: ImportState
) -> tuple[Iterator[NumberedValue], Origin]:
    """Read CSV from line `begin` on, whose text is `first`. Without a header, say what the file looks like."""
    find_header = find_table_header if state.options.is_table else find_record_header
    table = read_table(lines, begin, find_header, MAX_LINE_BYTES, state.csv_escape)
    if table is None and state.options.is_table:
        raise ValueError(f"line {begin}: no header with the names of the columns follows")
    if table is None:
        alternatives = f"{state.options.form.recommend('table')}, and {state.options.form.recommend('lines')}"
        if re.search(rb"\w *[\"']?[,;\t|]", first) or SEPARATOR_LINE.match(first.decode(errors="replace")):
            raise ValueError(f"line {begin}: this is CSV without a `value` column; {alternatives}")
        raise ValueError(
            f"line {begin}: this is plain text, or a table without a `value` column;"
            f' give lines such as {{"key": "42", "value": "a book"}}; {alternatives}'
        )
    if table.has_title:
        state.notify(f"Skipping the text above the header in line {table.header_line}.")

    state.csv_escape = table.escape
    is_from_spark = SPARK_FIELD in table.names
    if is_from_spark and table.escape is None:
        table = table._replace(rows=without_doubled_backslashes(table.rows))
    if state.options.is_table:
        state.encodings = {"key": TEXT, "value": TEXT}
        return table_documents(table, state.options.form.key_column), Origin.CSV
    return record_documents(table), Origin.SPARK_CSV if is_from_spark else Origin.CSV


def document_chunks(
    values: Iterable[NumberedValue], name: str, state: ImportState, origin: Origin
) -> Iterator[RecordChunk]:
    """Convert the values of multi-line documents to chunks."""
    part: list[NumberedValue] = []
    for each in values:
        part.append(each)
        if len(part) == RECORDS_PER_CHUNK:
            yield from convert_documents(part, name, state, origin)
            part = []
    yield from convert_documents(part, name, state, origin)


def line_chunks(block: Block, name: str, state: ImportState) -> Iterator[RecordChunk]:
    """Convert JSON Lines to chunks. The records before a malformed line are yielded before the error is raised."""
    documents = None
    converted = outline_export(block.lines) if state.allows_outlines else None
    if converted is None:
        documents = parse_as_array(block.lines)
    if documents is not None and not state.encodings and state.options.encoders is None:
        converted = convert_export(documents)
    if converted is not None and state.options.keeps_topics and len(converted[0]) > 1:
        converted = None  # Its chunks mix the topics.

    if converted is not None:
        topics, chunks = converted
        state.require_one_topic(name, topics)
        state.has_value = True
        topic = state.options.kept_topic(next(iter(topics)))
        yield from (chunk._replace(topic=topic) for chunk in chunks)
    elif documents is not None:
        for document, line in zip(documents, block.lines, strict=True):
            keep_key_text(document, line.decode())
        yield from convert_documents([*enumerate(documents, block.number)], name, state)
    else:
        yield from single_line_chunks(block, name, state)


def single_line_chunks(block: Block, name: str, state: ImportState) -> Iterator[RecordChunk]:
    """Parse lines one by one, because some are blank or malformed."""
    lines = [(number, line) for number, line in enumerate(block.lines, block.number) if line.strip(BLANK)]
    parsed: list[NumberedValue] = []
    failure = None
    for number, line in lines:
        try:
            parsed.append((number, parse_line(line, number)))
        except ValueError as error:
            failure = str(error)
            break
    yield from convert_documents(parsed, name, state)
    if failure is not None:
        raise CommandError(f"{name}, {failure}")


def parse_line(line: bytes, number: int) -> Any:
    """Parse one line of JSON. Raise ValueError, which names the line."""
    with suppress(UnicodeDecodeError):
        text = line.decode("utf-8-sig")
        document = parse_json(text, number, JsonNumber)
        keep_key_text(document, text)
        return document
    with suppress(ValueError):
        if document := kcat_record(parse_json(line.decode("utf-8", "surrogateescape"))):
            return document
    raise ValueError(f"line {number}: it is not valid UTF-8; save the file as UTF-8")


def parse_as_array(lines: Sequence[bytes]) -> list[Any] | None:
    """Parse lines as one JSON array, which takes half the time. Return None if a line is not one valid value."""
    try:
        documents = loads((b"[%b]" % b",".join(lines)).decode(), parse_float=JsonNumber)
    except (ValueError, RecursionError):
        return None
    return documents if len(documents) == len(lines) else None
