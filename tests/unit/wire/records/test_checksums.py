"""`BatchVerifier` finds the intact batches, however the data is split, and the C extension agrees with plain Python."""

from __future__ import annotations

from itertools import product
from pathlib import Path
from runpy import run_path
from unittest.mock import Mock

import pytest

import wire.records
from tests.support.log.sample_log import BATCHES, failed_marker
from wire.records.batch import HEADER_SIZE
from wire.records.checksums import BatchVerifier
from wire.records.record import Record, build_batch

PlainVerifier = run_path(str(Path(wire.records.__file__).with_name("checksums.py")))["BatchVerifier"]
SIZE = len(BATCHES[0])
LARGE = build_batch([Record(0, 0, None, bytes(5000))])
EPOCH_BYTES = range(12, 16)


def at(*offsets):
    return b"".join(offset.to_bytes(8, signed=True) + BATCHES[0][8:] for offset in offsets)


def verify(data, end_offset=100, chunk_bytes=1 << 20):
    """Return whether `data` is damaged, and the size and next offset of its intact batches."""
    results = set()
    for implementation, joins_batches in product((BatchVerifier, PlainVerifier), (False, True)):
        verifier = implementation(len(data), 0, end_offset)
        verifier.joins_batches = joins_batches
        while verifier.position < len(data) and not verifier.is_damaged:
            verifier.feed(data[verifier.position : verifier.position + chunk_bytes])
        results.add((verifier.is_damaged, verifier.intact_size, verifier.next_offset))
    (result,) = results
    return result


CASES = {
    "consecutive": (at(0, 3, 6), (False, 3 * SIZE, 9)),
    "gaps": (at(5, 50, 97), (False, 3 * SIZE, 100)),
    "large batch": (LARGE + at(1), (False, len(LARGE) + SIZE, 4)),
    "failed marker": (at(0) + failed_marker() + at(3), (False, 2 * SIZE + len(failed_marker()), 6)),
    "raised offset": (at(0, 67, 6), (True, SIZE, 3)),
    "lowered offset": (at(0, 3, 4), (True, 2 * SIZE, 6)),
    "after the end": (at(0, 98), (True, SIZE, 3)),
    "largest offset": (at(0, 2**63 - 1), (True, SIZE, 3)),
    "negative offset": (at(0, -3), (True, SIZE, 3)),
    "zeros": (at(0) + bytes(SIZE) + at(6), (True, SIZE, 3)),
    "incomplete header": (at(0, 3)[: SIZE + 20], (True, SIZE, 3)),
    "incomplete batch": (at(0, 3)[:-1], (True, SIZE, 3)),
}


@pytest.mark.parametrize("chunk_bytes", [HEADER_SIZE, 100, SIZE, SIZE + 1, 3000, 1 << 20])
@pytest.mark.parametrize(("data", "expected"), CASES.values(), ids=CASES)
def test_verifier_stops_before_the_damage(data, expected, chunk_bytes):
    assert verify(data, chunk_bytes=chunk_bytes) == expected


def test_run_of_small_batches_takes_one_call():
    data = at(*range(0, 90, 3))
    verifier = PlainVerifier(len(data), 0, 100)
    verifier.joins_batches = True
    verifier._crc32c = Mock(wraps=verifier._crc32c)
    verifier.feed(data)
    assert (verifier.intact_size, verifier._crc32c.call_count) == (len(data), 2)


def test_equal_damage_in_two_batches_does_not_cancel_out():
    data = bytearray(at(0, 3, 6, 9))
    data[2 * SIZE - 1] ^= 1
    data[3 * SIZE - 1] ^= 1
    assert verify(bytes(data)) == (True, SIZE, 3)


def test_every_changed_bit_outside_the_leader_epoch_is_found():
    for position in set(range(SIZE)).difference(EPOCH_BYTES):
        for bit in range(8):
            data = bytearray(at(0, 3, 6))
            data[SIZE + position] ^= 1 << bit
            assert verify(bytes(data), end_offset=2**63 - 1) == (True, SIZE, 3)
