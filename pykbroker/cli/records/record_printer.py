"""The output formats of `pykbroker consume`.

Characters that would control a terminal are escaped, except with `--output raw`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from pykbroker.base.text.terminal import decode_for_display, escape_line, escape_lines, escape_utf8_lines
from pykbroker.cli.common.decoded_records import decoded_fields, decoded_text
from pykbroker.tools.client.record_reader import RecordRun
from pykbroker.tools.client.record_receiver import ConsumedRecord
from wire.records import json_lines
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

AnyRecord = TypeVar("AnyRecord", Record, ConsumedRecord)


@dataclass
class RecordPrinter:
    """Prints records to standard output.

    Attributes:
        schemas: Decodes keys and values, except in the raw output.
        shows_topic: Begin each line with the topic, unless it is JSON, which always has it.
        remaining: The number of records that may still be printed, or None for all.
    """

    output: str
    keys: bool
    headers: bool
    schemas: RegistryClient | None
    remaining: int | None
    shows_topic: bool = False

    @property
    def is_done(self) -> bool:
        return self.remaining == 0

    def write_run(self, topic: str, run: RecordRun) -> None:
        self._write(run.records, partial(self._line, topic, run.partition, run.is_append_time))

    def write_consumed(self, records: Sequence[ConsumedRecord]) -> None:
        self._write(records, self._consumed_line)

    def _write(self, records: Sequence[AnyRecord], line_of: Callable[[AnyRecord], bytes]) -> None:
        if self.remaining is not None:
            records = records[: self.remaining]
            self.remaining -= len(records)
        if not records:
            return

        stdout = sys.stdout.buffer
        if self.output == "text" and not (self.keys or self.headers or self.schemas or self.shows_topic):
            # This gives the same lines as `_text_line`, several times as fast.
            values = [b"null" if each.value is None else each.value for each in records]
            stdout.writelines((escape_utf8_lines(b"\n".join(values)), b"\n"))
        else:
            stdout.writelines(map(line_of, records))
        stdout.flush()

    def _consumed_line(self, received: ConsumedRecord) -> bytes:
        # librdkafka fails for some header names, so it decodes them only if they are used.
        uses_headers = self.headers or self.output == "json" or (self.schemas and self.output == "text")
        headers = received.headers if uses_headers else ()
        record = Record(received.offset, received.timestamp, received.key, received.value, headers)
        return self._line(received.topic, received.partition, received.is_append_time, record)

    def _line(self, topic: str, partition: int, is_append_time: bool, record: Record) -> bytes:
        if self.output != "json":
            line = self._raw_line(record) if self.output == "raw" else self._text_line(topic, record)
            return b"%s\t%s" % (topic.encode(), line) if self.shows_topic else line
        decoded = (
            decoded_fields(self.schemas, topic, record.key, record.value, record.headers)
            if self.schemas
            else ""
        )
        return json_lines.to_json_line(topic, partition, record, is_append_time, decoded).encode()

    def _raw_line(self, record: Record) -> bytes:
        parts = [record.key or b""] if self.keys else []
        if self.headers:
            pairs = (
                name.encode("utf-8", "surrogateescape") + b"=" + (value or b"")
                for name, value in record.headers
            )
            parts.append(b",".join(pairs))
        parts.append(record.value or b"")
        return b"\t".join(parts) + b"\n"

    def _text_line(self, topic: str, record: Record) -> bytes:
        def text_of(part: str, data: bytes | None, escape: Callable[[str], str]) -> str:
            if data is None:
                return "null"
            text = decoded_text(self.schemas, topic, part, data, record.headers) if self.schemas else None
            return escape(decode_for_display(data)) if text is None else text

        parts = []
        if self.keys:
            parts.append(text_of("key", record.key, escape_line))
        if self.headers:
            pairs = (f"{name}={decode_for_display(value or b'')}" for name, value in record.headers)
            parts.append(",".join(map(escape_line, pairs)))
        parts.append(text_of("value", record.value, escape_lines))
        return "\t".join(parts).encode("utf-8", "backslashreplace") + b"\n"
