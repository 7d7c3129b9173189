"""Tests of the key map of log compaction."""

from __future__ import annotations

import tracemalloc
from itertools import count

from tests.programs.fuzzing.extension import PLAIN
from wire.records.batch import HEADER_SIZE, BatchHeader, read_header
from wire.records.parsing import KeyOffsets
from wire.records.record import Record, build_batch


def records_with(keys: list[bytes]) -> tuple[bytes, BatchHeader]:
    batch = build_batch([Record(0, 0, key, b"v") for key in keys])
    return batch[HEADER_SIZE:], read_header(batch)


def test_keys_keep_their_last_offsets_while_the_map_grows() -> None:
    keys = [b"%d" % (number * number % 3001) for number in range(3000)]
    offsets = KeyOffsets()
    offsets.add_records(*records_with(keys), 0)
    expected = dict(zip(keys, count()))
    assert {key: offsets.get(key) for key in keys} == expected
    assert offsets.count == len(expected)


def test_keys_with_the_same_hash_stay_distinct(monkeypatch) -> None:
    monkeypatch.setattr(PLAIN, "_HASH_MASK", 0)
    keys = [b"ab", b"c", b"a", b"", b"abc", b"ac", b"ab\0"]
    offsets = PLAIN.KeyOffsets()
    offsets.add_records(*records_with(keys), 0)
    assert [offsets.get(key) for key in keys] == list(range(len(keys)))
    assert offsets.get(b"ca") == -1


def test_map_stays_within_the_memory_that_the_cleaner_counts() -> None:
    data, header = records_with([b"%036d" % number for number in range(3000)])
    offsets = KeyOffsets()
    tracemalloc.start()
    try:
        offsets.add_records(data, header, 0)
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size < offsets.size
