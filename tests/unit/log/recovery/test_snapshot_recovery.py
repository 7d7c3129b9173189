"""Recovery of the producer state from a snapshot that is corrupt, or that is older than a compaction."""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.log.log import Log
from pykbroker.log.state.producers import FEW_PRODUCERS
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.compacting import compact
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

COMPACT = {"cleanup_policy": ("compact",), "min_cleanable_dirty_ratio": 0.0, "delete_retention_ms": 0}


def test_corrupt_snapshot_is_rebuilt_after_a_clean_shutdown(open_log: Callable[..., Log]) -> None:
    disk = MemoryDisk()
    batch = build_batch([Record(0, 1000, b"key", b"value")], producer_id=7, producer_epoch=0, base_sequence=0)
    log = open_log(disk)
    log.append(batch, 0, 1000)
    log.close()
    disk.atomic_write("/d/t-0/00000000000000000001.snapshot", b"")

    log = open_log(disk, recovery_point=1)

    assert log.append(batch, 0, 1000).duplicate


def test_transaction_that_is_open_in_the_last_snapshot_stays_complete_after_compaction(open_log):
    """A roll takes no snapshot if the log has many producers and few new bytes."""
    disk, record = MemoryDisk(), Record(0, 1000, b"key", b"value")
    log = open_log(disk, segment_bytes=100_000, **COMPACT)

    def append(producer_id, sequence, attributes=0):
        batch = build_batch(
            [record], producer_id=producer_id, producer_epoch=0, base_sequence=sequence, attributes=attributes
        )
        log.append(batch, 0, 1000)

    append(0, 0, TRANSACTIONAL_BIT)
    log.append(build_batch([Record(0, 1000, b"prevents a merge of segments", bytes(99_800))]), 0, 1000)
    log.roll_segment(log.log_end_offset, 1000)
    marker = build_marker(EndMarker(True, 0), 0, 0, 1000)
    log.append_as_follower(log.log_end_offset.to_bytes(8) + marker[8:], 1000)
    append(0, 1)
    for producer_id in range(1, FEW_PRODUCERS + 2):
        append(producer_id, 0)
    for sequence in range(1, 5):
        append(1, sequence)
        log.roll_segment(log.log_end_offset, 1000)
        assert compact(log, 10_000 * sequence)
    assert list(log.snapshot_paths(log.log_end_offset + 1)) == [2]

    log = open_log(disk, recovery_point=log.recovery_point, **COMPACT)

    assert not log.producers.ongoing


def test_checkpoint_flushes_a_long_segment_that_nothing_else_flushes(disk, open_log, monkeypatch):
    monkeypatch.setattr("pykbroker.log.log.CHECKPOINT_SNAPSHOT_BYTES", 100)
    monkeypatch.setattr("pykbroker.log.log.CHECKPOINT_FLUSH_BYTES", 5_000)
    log = open_log(disk)
    batch = build_batch([Record(0, 1000, None, bytes(3_000))])
    log.append(batch, 0, 1000)
    assert not log.prepare_checkpoint()
    log.append(batch, 0, 1000)
    assert log.prepare_checkpoint()
