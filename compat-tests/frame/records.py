"""Helpers that build and read record batches."""

from __future__ import annotations

import struct
import time
from collections.abc import Sequence
from random import Random
from typing import Any

from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CRC_OFFSET,
    MAGIC_OFFSET,
    MAGIC_V2,
    BatchHeader,
    Codec,
    crc32c,
    iterate_batches,
)
from wire.records.legacy import decompress_wrapper, read_messages
from wire.records.record import Record, build_batch, read_records

__all__ = ["BatchHeader", "Codec", "Record", "batch", "batches_in", "now_ms", "records_in"]

# Byte positions in a v2 batch.
LAST_OFFSET_DELTA_AT = 23
MAX_TIMESTAMP_AT = 35
COUNT_AT = 57


def now_ms() -> int:
    return int(time.time() * 1000)


def batch(*values: bytes | Record | None, timestamp_ms: int | None = None, **options: Any) -> bytes:
    """Build a v2 batch. A plain value becomes a record without a key, with `timestamp_ms` or the current time.

    `options` are codec, producer_id, producer_epoch, base_sequence, attributes, leader_epoch and base_offset.
    """
    when = now_ms() if timestamp_ms is None else timestamp_ms
    records = [value if isinstance(value, Record) else Record(0, when, None, value) for value in values]
    return build_batch(records, **options)


def changed(data: bytes, at: int, fmt: str, value: int, *, crc: bool = True) -> bytes:
    """Return the batch with `value` packed in at byte `at`, and by default with a corrected CRC."""
    raw = bytearray(data)
    struct.pack_into(fmt, raw, at, value)
    if crc:
        struct.pack_into(">I", raw, CRC_OFFSET, crc32c(bytes(raw[ATTRIBUTES_OFFSET:])))
    return bytes(raw)


def prose(size: int, seed: int = 0) -> bytes:
    """Return text that compresses like real data: to less than half, and better at a higher level."""
    rng = Random(seed)
    words = [rng.randbytes(rng.randint(1, 5)).hex() for _ in range(300)]
    return " ".join(rng.choices(words, k=size // 3))[:size].encode()


def batches_in(records: Any) -> list[BatchHeader]:
    """Return the headers of all complete batches."""
    data = bytes(records or b"")
    return [header for _, header in iterate_batches(data)]


def records_in(records: Any, control: bool = False) -> Sequence[Record]:
    """Return the records of all complete batches or legacy message sets, by default without control records."""
    data = bytes(records or b"")
    if len(data) > MAGIC_OFFSET and data[MAGIC_OFFSET] < MAGIC_V2:
        return _messages_in(data)
    found: list[Record] = []
    for position, header in iterate_batches(data):
        if control or not header.is_control:
            found += read_records(data, header, position)
    return found


def _messages_in(data: bytes) -> list[Record]:
    """Decode v0 and v1 message sets, which a Fetch below v4 may return."""
    found = []
    for message in read_messages(data):
        inner = decompress_wrapper(message) if message.codec else (message,)
        found += [Record(each.offset, each.timestamp, each.key, each.value) for each in inner]
    return found
