"""Tests of the key map of log compaction."""

from __future__ import annotations

import tracemalloc
from itertools import count

import pytest

from tests.programs.fuzzing.extension import PLAIN
from wire.records.batch import HEADER_SIZE, BatchHeader, read_header
from wire.records.key_offsets import KeyOffsets
from wire.records.record import Record, build_batch

# This is enough to reach the test from any allocation of the map in plain Python.
TRACED_FRAMES = 10


def records_with(keys: list[bytes]) -> tuple[bytes, BatchHeader]:
    batch = build_batch([Record(0, 0, key, b"v") for key in keys])
    return batch[HEADER_SIZE:], read_header(batch)


def sizes_allocated_for(offsets: KeyOffsets, keys: list[bytes]) -> list[int]:
    """Add the keys, and return the sizes of the new allocations, without those of other threads."""
    data, header = records_with(keys)
    tracemalloc.start(TRACED_FRAMES)
    try:
        offsets.add_records(data, header, 0)
        snapshot = tracemalloc.take_snapshot()
    finally:
        tracemalloc.stop()
    own = snapshot.filter_traces([tracemalloc.Filter(True, __file__, all_frames=True)])
    return [trace.size for trace in own.traces]


def test_keys_keep_their_last_offsets_while_the_map_grows() -> None:
    keys = [b"%d" % (number * number % 3001) for number in range(3000)]
    offsets = KeyOffsets()
    offsets.add_records(*records_with(keys), 0)
    expected = dict(zip(keys, count()))
    assert {key: offsets.get(key) for key in keys} == expected
    assert offsets.count == len(expected)


def test_keys_with_the_same_hash_stay_distinct(monkeypatch) -> None:
    monkeypatch.setattr(PLAIN.key_offsets, "_HASH_MASK", 0)
    keys = [b"ab", b"c", b"a", b"", b"abc", b"ac", b"ab\0"]
    offsets = PLAIN.KeyOffsets()
    offsets.add_records(*records_with(keys), 0)
    assert [offsets.get(key) for key in keys] == list(range(len(keys)))
    assert offsets.get(b"ca") == -1


@pytest.mark.slower
def test_map_stays_within_the_memory_that_the_cleaner_counts() -> None:
    keys = [b"%036d" % number for number in range(3000)]
    offsets = KeyOffsets()
    allocated = sum(sizes_allocated_for(offsets, keys))
    assert sum(map(len, keys)) < allocated < offsets.size


def test_keys_with_neighboring_slots_need_few_probes() -> None:
    """A producer can find such keys quickly if PYTHONHASHSEED is fixed."""
    probes = count()

    class CountedSlots(list):
        def __getitem__(self, slot):
            next(probes)
            return super().__getitem__(slot)

    hashes = {b"%d" % number: number << 11 | number % 100 for number in range(1000)}
    offsets = PLAIN.KeyOffsets()
    for key, key_hash in hashes.items():
        assert not offsets._find(key, key_hash)
        offsets._insert(key, key_hash, 0)
    offsets._slots = CountedSlots(offsets._slots)
    assert all(offsets._find(key, key_hash) for key, key_hash in hashes.items())
    assert next(probes) < 10 * len(hashes)
