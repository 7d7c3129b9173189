"""A minimal DER parser for certificates and Java key stores. Each value follows its tag and its length."""

from __future__ import annotations

from collections.abc import Iterator


def elements(data: bytes, at: int, end: int) -> Iterator[tuple[int, int, int]]:
    """Yield (tag, start, end) for each value in a range. Malformed data raises IndexError or yields an end after `end`."""
    while at < end:
        tag, length, at = data[at], data[at + 1], at + 2
        if length & 0x80:
            size = length & 0x7F
            length, at = int.from_bytes(data[at : at + size], "big"), at + size
        yield tag, at, at + length
        at += length


def decode_oid(oid: bytes) -> str:
    """Convert a DER object identifier to its dotted form, such as 1.2.840."""
    numbers, number = [], 0
    for byte in oid:
        number = number << 7 | byte & 0x7F
        if not byte & 0x80:
            numbers.append(number)
            number = 0
    first = min(numbers[0] // 40, 2)
    return ".".join(map(str, (first, numbers[0] - 40 * first, *numbers[1:])))
