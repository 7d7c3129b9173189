"""An uncached read returns what an ordinary one does, whatever its alignment."""

from __future__ import annotations

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.uncached_reads import read_uncached
from tests.support.seeds import seeded_random


@pytest.mark.parametrize("position", [0, 1, 4096, 9_999, 10_000, 10_001, 20_000])
def test_uncached_read_returns_the_requested_bytes(tmp_path, position):
    data = seeded_random(0).randbytes(10_000)
    path = tmp_path / "file"
    path.write_bytes(data)
    for length in 0, 1, 4096, 5000, 20_000:
        assert read_uncached(DiskFiles(), str(path), length, position) == data[position : position + length]
