"""Tests that a truncation with a quarantine saves every batch that it removes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.log.log import Log
from pykbroker.log.segments.quarantine import Quarantine
from tests.support.log.log_contents import first_offsets
from wire.records.record import Record, build_batch

BATCHES = [build_batch([Record(0, 1000, None, b"value-%d" % number, ())]) for number in range(6)]


def three_segments(disk: Any, open_log: Callable[..., Log]) -> Log:
    log = open_log(disk)
    for offset, batch in enumerate(BATCHES):
        if offset in (2, 4):
            log.roll_segment(offset, 1000)
        log.append(batch, 0, 1000)
    return log


def quarantined(disk: Any) -> bytes:
    return b"".join(data for path, data in sorted(disk.contents().items()) if path.endswith(".cut"))


@pytest.mark.parametrize("offset", range(6))
def test_quarantine_has_exactly_the_removed_batches(
    disk: Any, open_log: Callable[..., Log], offset: int
) -> None:
    log = three_segments(disk, open_log)
    quarantine, split = Quarantine(log.files, log.path), log.segment_split_by(offset)
    if split is not None:
        quarantine.prepare_copy(split, offset)()
    log.truncate_to(offset, quarantine)
    assert [number for number in range(6) if b"value-%d" % number in quarantined(disk)] == [*range(offset, 6)]
    log.append(BATCHES[0], 0, 1000)
    log.abandon()
    assert first_offsets(open_log(disk)) == [*range(offset + 1)]


def test_copy_that_fails_leaves_no_file(disk: Any, open_log: Callable[..., Log]) -> None:
    log = three_segments(disk, open_log)
    disk.capacity = disk.used_bytes + 10
    with pytest.raises(OSError, match="space"):
        Quarantine(log.files, log.path).prepare_copy(log.segments[0], 1)()
    assert not any(path.endswith(".cut") for path in disk.contents())
