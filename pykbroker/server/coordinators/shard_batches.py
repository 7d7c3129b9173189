"""Builds the record batches that one turn of a coordinator shard appends."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pykbroker.core.coordinator_machine import Marker, Producer
from wire.records.batch import HEADER_SIZE, TRANSACTIONAL_BIT, Codec
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch, record_size

# Four varints of five bytes, the attributes, a timestamp delta of 0, and no headers.
MAX_RECORD_OVERHEAD = 23

_new_tuple = tuple.__new__  # saves a function call compared with the NamedTuple constructor


class RecordRun(NamedTuple):
    """Consecutive records that can share a batch. `producer` is None unless they are transactional."""

    producer: Producer | None
    records: list[Record]


Batches = list[RecordRun | Marker]
"""The records of a turn in log order. Each marker has its own batch."""


def add_records(
    batches: Batches,
    encoded: Iterable[tuple[bytes, bytes | None]],
    now_ms: int,
    producer: Producer | None = None,
) -> None:
    records = [_new_tuple(Record, (0, now_ms, key, value, ())) for key, value in encoded]
    last = batches[-1] if batches else None
    if isinstance(last, RecordRun) and last.producer == producer:
        last.records.extend(records)
    else:
        batches.append(RecordRun(producer, records))


def build_batches(batches: Batches, now_ms: int, max_bytes: int, codec: Codec) -> Iterator[bytes]:
    """Yield the encoded batches. A run above `max_bytes` is split, which happens only with many tombstones."""
    for batch in batches:
        if isinstance(batch, Marker):
            end = EndMarker(batch.committed, batch.coordinator_epoch)
            yield build_marker(end, *batch.producer, now_ms)
            continue
        producer, records = batch
        for chunk in split_by_size(records, max_bytes):
            if producer is None:
                yield build_batch(chunk, codec=codec)
            else:
                yield build_batch(
                    chunk,
                    codec=codec,
                    producer_id=producer.id,
                    producer_epoch=producer.epoch,
                    attributes=TRANSACTIONAL_BIT,
                )


def split_by_size(records: list[Record], max_bytes: int) -> Iterator[list[Record]]:
    contents = sum([len(key or b"") + len(value or b"") for _, _, key, value, _ in records])
    if HEADER_SIZE + contents + MAX_RECORD_OVERHEAD * len(records) <= max_bytes:  # The common case.
        yield from filter(None, [records])
        return
    start = 0
    size = HEADER_SIZE
    for i, (_, _, key, value, _) in enumerate(records):
        lengths = [-1 if text is None else len(text) for text in (key, value)]
        length = record_size(i - start, *lengths)
        if size + length > max_bytes and i > start:
            yield records[start:i]
            start = i
            size = HEADER_SIZE
        size += length
    if records:
        yield records[start:]
