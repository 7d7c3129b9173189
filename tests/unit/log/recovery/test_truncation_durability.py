"""Recovery after a power cut that keeps only a part of a truncation."""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 1000, b"key", b"value")])


def test_removed_segments_do_not_return_after_the_truncated_one(open_log: Callable[..., Log]) -> None:
    disk = MemoryDisk()
    log = open_log(disk, segment_bytes=2 * len(BATCH))
    for _ in range(4):
        log.append(BATCH, 0, 1000)
    log.flush()
    log.truncate_to(1)
    disk.open(log.segments[0].handle.path).fsync()

    log = open_log(disk.after_crash(), recovery_point=4)

    assert (len(log.segments), log.log_end_offset) == (1, 1)
