"""Parses the metrics that clients push, which are OpenTelemetry (OTLP) MetricsData v1 messages in protobuf.

We need a dozen of OpenTelemetry's hundreds of fields, and importing the protobuf library with its classes takes longer
than starting the broker. So this module reads those fields directly and skips the rest. That includes histograms,
because Kafka's clients push only gauges and sums. Parsing takes time linear in the input.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import NamedTuple

VARINT = 0
FIXED_64 = 1
BYTES = 2
FIXED_32 = 5
DELTA = 1  # The aggregation temporality of a value that is the increase since the last push.
MAX_FIELDS = 100_000  # Per push. A megabyte could hold five times as many, which would take seconds.
MAX_POINTS = 10_000
MAX_ATTRIBUTES = 50  # Per resource or data point.
MAX_VARINT_BYTES = 10
DOUBLE = struct.Struct("<d")
SIGNED_64 = struct.Struct("<q")

Attributes = tuple[tuple[str, str], ...]


class MalformedMetrics(Exception):
    """The data is not a valid MetricsData message, or exceeds a limit."""


class DataPoint(NamedTuple):
    """One data point. `attributes` has those of the resource, then its own. A delta is added to the previous value."""

    name: str
    attributes: Attributes
    value: float
    is_delta: bool


class Field(NamedTuple):
    """A protobuf field. `value` is a varint's value, or the start of any other payload. `end` is the position after it."""

    number: int
    wire_type: int
    value: int
    end: int


class MetricsDataReader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._remaining_fields = MAX_FIELDS

    def points(self) -> list[DataPoint]:
        parsed: list[DataPoint] = []
        try:
            for resource in self._messages(0, len(self._data), 1):
                resource_attributes: Attributes = ()
                for each in self._messages(resource.value, resource.end, 1):
                    resource_attributes = self._attributes(each, 1)
                for scope in self._messages(resource.value, resource.end, 2):
                    for metric in self._messages(scope.value, scope.end, 2):
                        parsed += self._metric(metric, resource_attributes)
                        if len(parsed) > MAX_POINTS:
                            raise MalformedMetrics(f"the payload has more than {MAX_POINTS} data points")
        except (IndexError, struct.error, UnicodeDecodeError) as error:
            raise MalformedMetrics(f"the payload is not a valid OTLP message: {error}") from None
        return parsed

    def _metric(self, metric: Field, resource_attributes: Attributes) -> Iterator[DataPoint]:
        name = ""
        for field in self._fields(metric.value, metric.end):
            if field.wire_type != BYTES:
                continue
            if field.number == 1:
                name = self._text(field)
            elif field.number in (5, 7):  # Metric.gauge and Metric.sum.
                temporalities = [
                    each.value for each in self._fields(field.value, field.end) if each.number == 2
                ]
                for point in self._messages(field.value, field.end, 1):
                    value = self._value(point)
                    if value is not None:
                        is_delta = field.number == 7 and temporalities == [DELTA]
                        yield DataPoint(
                            name, resource_attributes + self._attributes(point, 7), value, is_delta
                        )

    def _value(self, point: Field) -> float | None:
        for field in self._fields(point.value, point.end):
            if field.wire_type == FIXED_64 and field.number in (4, 6):
                read = DOUBLE if field.number == 4 else SIGNED_64
                return float(read.unpack_from(self._data, field.value)[0])
        return None

    def _attributes(self, owner: Field, number: int) -> Attributes:
        parsed = []
        for message in self._messages(owner.value, owner.end, number):
            if (attribute := self._attribute(message)) is not None:
                parsed.append(attribute)
            if len(parsed) > MAX_ATTRIBUTES:
                raise MalformedMetrics(f"a resource or data point has more than {MAX_ATTRIBUTES} attributes")
        return tuple(parsed)

    def _attribute(self, pair: Field) -> tuple[str, str] | None:
        """Parse a KeyValue. Return None unless its value is a string, a boolean or an integer."""
        key = ""
        value = None
        for field in self._fields(pair.value, pair.end):
            if field.number == 1 and field.wire_type == BYTES:
                key = self._text(field)
            elif field.number == 2 and field.wire_type == BYTES:
                for value_field in self._fields(field.value, field.end):
                    if value_field.number == 1 and value_field.wire_type == BYTES:
                        value = self._text(value_field)
                    elif value_field.number in (2, 3) and value_field.wire_type == VARINT:
                        value = str(value_field.value - (1 << 64 if value_field.value >> 63 else 0))
        return None if value is None else (key, value)

    def _text(self, field: Field) -> str:
        return self._data[field.value : field.end].decode()

    def _messages(self, position: int, end: int, number: int) -> Iterator[Field]:
        """Yield the embedded messages with this field number."""
        return (
            each for each in self._fields(position, end) if each.number == number and each.wire_type == BYTES
        )

    def _fields(self, position: int, end: int) -> Iterator[Field]:
        while position < end:
            self._remaining_fields -= 1
            if self._remaining_fields < 0:
                raise MalformedMetrics(f"the payload has more than {MAX_FIELDS} fields")
            tag, position = self._varint(position)
            number = tag >> 3
            wire_type = tag & 7
            if wire_type == VARINT:
                value, position = self._varint(position)
                after = position
            elif wire_type == BYTES:
                length, value = self._varint(position)
                position = after = value + length
            elif wire_type in (FIXED_64, FIXED_32):
                value = position
                position = after = position + (8 if wire_type == FIXED_64 else 4)
            else:
                raise MalformedMetrics(f"a field has the unknown wire type {wire_type}")
            if position > end:
                raise MalformedMetrics("a field extends past the end of its message")
            yield Field(number, wire_type, value, after)

    def _varint(self, position: int) -> tuple[int, int]:
        """Return a varint and the position after it."""
        data = self._data
        value = 0
        for index in range(MAX_VARINT_BYTES):
            byte = data[position + index]
            value |= (byte & 0x7F) << 7 * index
            if byte < 0x80:
                return value, position + index + 1
        raise MalformedMetrics(f"a varint is longer than {MAX_VARINT_BYTES} bytes")


def parse_metrics(data: bytes) -> list[DataPoint]:
    """Return the data points of all gauges and sums in a MetricsData message. Raise `MalformedMetrics` if it is invalid."""
    return MetricsDataReader(data).points()
