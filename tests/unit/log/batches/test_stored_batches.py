"""The verification of stored batches names the first offset that may be damaged."""

from __future__ import annotations

import pytest

from pykbroker.log.batches.stored_batches import first_damaged_offset
from tests.support.log.sample_log import BATCHES, failed_marker


def batch_at(offset):
    return offset.to_bytes(8) + BATCHES[0][8:]


CASES = {
    "gap": (batch_at(3) + batch_at(50), None),
    "failed marker of 0.1.0": (failed_marker() + batch_at(3), None),
    "wrong checksum": (batch_at(3)[:-1] + b"\x01", 3),
    "incomplete batch": (batch_at(3) + batch_at(6)[:-1], 6),
    "zeros": (bytes(100), 3),
    "raised offset": (batch_at(67) + batch_at(6), 3),
}


@pytest.mark.parametrize(("rest", "expected"), CASES.values(), ids=CASES)
def test_first_damaged_offset(rest, expected):
    assert first_damaged_offset(batch_at(0) + rest, 0) == expected
