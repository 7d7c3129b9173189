"""Records in Parquet, one per row. This needs pyarrow, from the `parquet` extra."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import NoneType
from typing import Any

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk, chunks_of_columns
from pykbroker.tools.client.record_files.foreign_records import (
    canonical_field,
    is_ignored_field,
    parse_headers,
    parse_timestamp,
    parse_timestamp_type,
)
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_reader import FetchedRecord, RecordReader
from wire.records.batch import NO_TIMESTAMP
from wire.records.json_lines import (
    CREATE_TIME,
    FIELDS,
    KNOWN_FIELDS,
    LOG_APPEND_TIME,
    MAX_INT64,
    MAX_PARTITION,
    require_integer,
)
from wire.records.record import Header

MAX_ROW_GROUP_ROWS = 65_536
"""The size of a row group, which is smaller if the values are large."""
MAX_ROW_GROUP_BYTES = 64 * 1024 * 1024
READ_ROWS = 10_000


def import_pyarrow() -> Any:
    try:
        import pyarrow  # noqa: PLC0415
        import pyarrow.parquet  # noqa: PLC0415
    except ImportError:
        hint = f"install it with `{extra_install_command('parquet')}`, or use JSON Lines or segments"
        raise CommandError(f"Parquet needs pyarrow, which is not installed; {hint}") from None
    return pyarrow


def schema(pa: Any) -> Any:
    """Return the export's schema. Keys, values and headers are binary, so no reader takes them for formulas or numbers."""
    header = pa.struct([("name", pa.binary()), ("value", pa.binary())])
    return pa.schema(
        [
            pa.field("topic", pa.string(), nullable=False),
            pa.field("partition", pa.int32(), nullable=False),
            pa.field("offset", pa.int64(), nullable=False),
            pa.field("timestamp", pa.timestamp("ms", tz="UTC")),
            pa.field("timestamp_type", pa.string(), nullable=False),
            pa.field("key", pa.binary()),
            pa.field("value", pa.binary()),
            pa.field("headers", pa.list_(header), nullable=False),
        ]
    )


class ParquetFile:
    """An export to a Parquet file."""

    def __init__(self, path: str, topic: str) -> None:
        self._arrow = import_pyarrow()
        self._topic = topic
        self._schema = schema(self._arrow)
        self._writer = self._arrow.parquet.ParquetWriter(path, self._schema, compression="zstd")
        self._buffered: list[FetchedRecord] = []
        self._bytes = 0

    def write_next(self, reader: RecordReader) -> int:
        """Write the next records, and return their number."""
        records = reader.poll()
        self._buffered += records
        self._bytes += sum(len(each.record.value or b"") for each in records)
        if len(self._buffered) >= MAX_ROW_GROUP_ROWS or self._bytes >= MAX_ROW_GROUP_BYTES:
            self._flush()
        return len(records)

    def _flush(self) -> None:
        pa, rows = self._arrow, self._buffered
        columns: list[list[Any]] = [
            [self._topic] * len(rows),
            [row.partition for row in rows],
            [row.record.offset for row in rows],
            [None if row.record.timestamp == NO_TIMESTAMP else row.record.timestamp for row in rows],
            [LOG_APPEND_TIME if row.is_append_time else CREATE_TIME for row in rows],
            [row.record.key for row in rows],
            [row.record.value for row in rows],
            [
                [
                    {"name": name.encode("utf-8", "surrogateescape"), "value": value}
                    for name, value in row.record.headers
                ]
                for row in rows
            ],
        ]
        arrays = [pa.array(column, field.type) for column, field in zip(columns, self._schema, strict=True)]
        self._writer.write_table(pa.Table.from_arrays(arrays, schema=self._schema))
        self._buffered, self._bytes = [], 0

    def close(self) -> None:
        self._flush()
        self._writer.close()


def read_parquet(path: str, state: ImportState) -> Iterator[RecordChunk]:
    """Read an export, or any Parquet file with a `value` column."""
    pa = import_pyarrow()
    try:
        file = pa.parquet.ParquetFile(path)
        columns = map_columns(file.schema_arrow.names)
        for batch in file.iter_batches(READ_ROWS, columns=[*columns.values()]):
            topics = batch.column(columns["topic"]).unique().to_pylist() if "topic" in columns else [None]
            state.require_one_topic(path, topics)
            if state.options.keeps_topics and "topic" in columns:
                row_topics = batch.column(columns["topic"]).to_pylist()
                for topic in map(state.options.kept_topic, topics):
                    rows = batch.filter(pa.array([each == topic for each in row_topics]))
                    for chunk in table_chunks(pa, rows, columns, state.options.now_ms):
                        yield chunk._replace(topic=topic)
            else:
                yield from table_chunks(pa, batch, columns, state.options.now_ms)
    except pa.ArrowException as error:
        raise CommandError(f"{path}: {str(error).splitlines()[0]}") from error
    except ValueError as error:
        raise CommandError(f"{path}: {error}") from None


def map_columns(names: Sequence[str]) -> dict[str, str]:
    """Map record fields to columns. Raise ValueError, also for a column whose data would be lost."""
    columns: dict[str, str] = {}
    for name in names:
        if canonical_field(name) in columns:
            raise ValueError(
                f"the columns {columns[canonical_field(name)]!r} and {name!r} are both the field {canonical_field(name)}"
            )
        columns[canonical_field(name)] = name
    if "value" not in columns:
        raise ValueError(f"it has no `value` column; its columns are {', '.join(sorted(names))}")
    unknown = [
        name
        for field, name in columns.items()
        if field not in KNOWN_FIELDS and not is_ignored_field(name) and not name.startswith("__index")
    ]
    if unknown:
        raise ValueError(
            f"the columns {', '.join(unknown)} are not fields of a record ({', '.join(sorted(FIELDS))}); remove them,"
            " or move their data into the value or the headers"
        )
    return {field: name for field, name in columns.items() if field in FIELDS}


def table_chunks(pa: Any, batch: Any, columns: Mapping[str, str], now_ms: int) -> list[RecordChunk]:
    """Convert a batch of rows to chunks. Raise ArrowException or ValueError if a column has the wrong type."""
    count = len(batch)

    def column(name: str, values_of: Callable[[Any], list[Any]], default: Any) -> list[Any]:
        if name not in columns:
            return [default] * count
        array = batch.column(columns[name])
        return values_of(array)

    has_timestamp_types = "timestamp_type" in columns
    offsets = column("offset", lambda found: integer_column(pa, found, "offset", -1, MAX_INT64), None)
    fields = (
        [-1 if offset is None else offset for offset in offsets],
        column("timestamp", lambda found: timestamp_column(pa, found, has_timestamp_types), now_ms),
        column("key", lambda found: bytes_column(found, columns["key"]), None),
        column("value", lambda found: bytes_column(found, columns["value"]), None),
        column("headers", headers_column, ()),
    )
    partitions = column(
        "partition", lambda found: integer_column(pa, found, "partition", 0, MAX_PARTITION), None
    )
    return chunks_of_columns(partitions, column("timestamp_type", timestamp_type_column, CREATE_TIME), fields)


def timestamp_type_column(column: Any) -> list[str]:
    distinct = column.unique().to_pylist()
    parsed = [parse_timestamp_type(CREATE_TIME if each is None else each) for each in distinct]
    if len(parsed) == 1:
        return parsed * len(column)
    return [parsed[distinct.index(each)] for each in column.to_pylist()]


def headers_column(column: Any) -> list[Sequence[Header]]:
    return [convert_headers(each) if each else () for each in column.to_pylist()]


def integer_column(pa: Any, column: Any, name: str, minimum: int, maximum: int) -> list[int | None]:
    values: list[Any] = column.cast(pa.int64()).to_pylist()
    if distinct := {*values} - {None}:
        require_integer(min(distinct), name, minimum, maximum)
        require_integer(max(distinct), name, minimum, maximum)
    return values


def timestamp_column(pa: Any, column: Any, is_in_ms: bool) -> list[Any]:
    """Convert a column to milliseconds, dropping any finer precision."""
    if pa.types.is_timestamp(column.type) or pa.types.is_date(column.type):
        in_ms = column.cast(pa.timestamp("ms", tz="UTC"), safe=False)
        return [NO_TIMESTAMP if each is None else each for each in in_ms.cast(pa.int64()).to_pylist()]
    values = [parse_timestamp(each, is_in_ms) for each in column.to_pylist()]
    return [require_integer(each, "timestamp", NO_TIMESTAMP, MAX_INT64) for each in values]


def bytes_column(column: Any, name: str) -> list[bytes | None]:
    """Convert a text or binary column to bytes. Raise ValueError for other types, since a number is ambiguous."""
    values: list[Any] = column.to_pylist()
    if {*map(type, values)} <= {bytes, NoneType}:
        return values
    invalid = next((each for each in values if not isinstance(each, str | bytes | None)), None)
    if type(invalid) in (int, float):
        meanings = f"the text {str(invalid)!r} or the bytes that a serializer would write"
        raise ValueError(
            f"{name} has the type {column.type}, which could mean {meanings}; cast it to text or binary"
        )
    if invalid is not None:
        raise ValueError(f"{name} has the type {column.type}; cast it to text or binary")
    return [each.encode() if isinstance(each, str) else each for each in values]


def convert_headers(value: Any) -> list[Header]:
    headers: list[Header] = []
    for name, content in parse_headers(value):
        if not isinstance(name, str | bytes) or not isinstance(content, str | bytes | None):
            raise ValueError("the name and the value of a header must be text or binary")
        text = name if isinstance(name, str) else name.decode("utf-8", "surrogateescape")
        headers.append((text, content.encode() if isinstance(content, str) else content))
    return headers
