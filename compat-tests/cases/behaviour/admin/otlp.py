"""A payload of PushTelemetry: OpenTelemetry's MetricsData in protobuf, with the kinds of metric that KIP-714 lists."""

from __future__ import annotations

import struct

VARINT, FIXED_64, BYTES = range(3)  # wire types

# Fields of Metric
GAUGE = 5
SUM = 7
HISTOGRAM = 9

DELTA = 1
CUMULATIVE = 2


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def field(number: int, value: int | float | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3 | VARINT) + varint(value)
    if isinstance(value, float):
        return varint(number << 3 | FIXED_64) + struct.pack("<d", value)
    return varint(number << 3 | BYTES) + varint(len(value)) + value


def attribute(key: bytes, value: int | float | bytes) -> bytes:
    value_field = {bytes: 1, int: 3, float: 4}[type(value)]
    return field(1, key) + field(2, field(value_field, value))


def metrics_data(prefix: str) -> bytes:
    attributes = attribute(b"topic", b"orders"), attribute(b"partition", 300), attribute(b"ratio", 0.5)
    point = field(1, b"".join(field(7, pair) for pair in attributes) + field(4, 1.5))
    point_without_a_value = field(1, field(8, 1))
    kinds = {
        "gauge": field(GAUGE, point + point_without_a_value),
        "delta": field(SUM, point + field(2, DELTA)),
        "total": field(SUM, point + field(2, CUMULATIVE)),
        "histogram": field(HISTOGRAM, field(2, DELTA)),
    }
    scope = b"".join(field(2, field(1, f"{prefix}{name}".encode()) + data) for name, data in kinds.items())
    resource = field(1, attribute(b"client_rack", b"a"))
    return field(1, field(1, resource) + field(2, scope))
