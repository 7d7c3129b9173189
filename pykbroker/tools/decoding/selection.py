"""The option `--where FIELD=VALUE` of `consume`, `export` and `copy`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pykbroker.base.text.words import pluralize
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.decoding.field_filter import FieldFilter
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

# The remains of an operator such as `!=`, `>=` or ` = `, which would otherwise silently match nothing.
OTHER_OPERATOR = re.compile(r"[<>]|[!~\s]$|^\s")


class Selection:
    """Selects the records that meet all conditions, and counts them.

    Attributes:
        undecoded_count: The records that might match, but could not be decoded. They are not selected.
        undecided: Those of the last `select` that only lack their schema, each with the reason.
    """

    def __init__(self, conditions: Sequence[str], schemas: RegistryClient | None) -> None:
        self.conditions = conditions
        self.read_count = 0
        self.match_count = 0
        self.undecoded_count = 0
        self.undecided: list[tuple[Record, str]] = []
        self._filters = [parse_condition(each) for each in conditions]
        self._schemas = schemas
        self._first_failure = ""

    def select(self, topic: str, partition: int, records: list[Record]) -> list[Record]:
        self.read_count += len(records)
        self.undecided = []
        if self._filters:
            for field_filter in self._filters:
                records = field_filter.candidates(records, self._schemas is not None)
            records = [
                each
                for each in records
                if self._matches(DecodedRecord(topic, partition, each, self._schemas))
            ]
        self.match_count += len(records)
        return records

    def count_unfiltered(self, record_count: int) -> None:
        """Count records that were not decoded, because there is no condition."""
        self.read_count += record_count
        self.match_count += record_count

    def _matches(self, record: DecodedRecord) -> bool:
        failed_parts = []
        for field_filter in self._filters:
            if not field_filter.accepts(record):
                if field_filter.part not in record.errors:
                    return False
                failed_parts.append(field_filter.part)
        if not failed_parts:
            return True

        failure = record.errors[failed_parts[0]]
        self.undecoded_count += 1
        position = f"{record.topic}-{record.partition} at offset {record.record.offset}"
        self._first_failure = self._first_failure or f"{position}: {failure}"
        if all(map(record.lacks_schema, failed_parts)):
            hint = "" if self._schemas else "; --schema-registry is missing"
            self.undecided.append((record.record, failure.removesuffix(".") + hint))
        return False

    def describe_matches(self) -> str:
        return f"{self.match_count:,} of {self.read_count:,} records match"

    def describe_undecoded(self) -> str:
        """Return a sentence about the records that could not be decoded, after a space, or nothing if there are none."""
        if not self.undecoded_count:
            return ""
        hint = "" if self._schemas else " --schema-registry decodes Avro, Protobuf and JSON Schema."
        count = pluralize(self.undecoded_count, "record")
        return f" {count} could not be decoded, and may match too, such as {self._first_failure}.{hint}"

    def summary(self) -> str:
        return f"{self.describe_matches()}.{self.describe_undecoded()}"


def parse_condition(text: str) -> FieldFilter:
    path, has_value, expected = text.partition("=")
    if not path or OTHER_OPERATOR.search(path) or expected.startswith("="):
        raise CommandError(
            f"--where {text}: give FIELD=VALUE, such as customer.id=c3, key=42 or header.error=timeout, or only a FIELD"
            " that must exist; there are no other operators",
            exit_code=2,
        )
    if has_value and not expected:  # An unset shell variable must not select all records.
        raise CommandError(
            f"--where {text}: the value is missing; '{path}=\"\"' selects an empty string", exit_code=2
        )
    return FieldFilter(path, expected)
