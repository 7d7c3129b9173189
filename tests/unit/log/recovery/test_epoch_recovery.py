"""Recovery of the leader epochs after a power cut that has left the checkpoint and the segments in different states."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker.log.checkpoints import format_checkpoint
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.sample_log import BATCHES
from wire.records.batch import PREFIX
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 1000, b"key", b"value")])
CHECKPOINT = "/d/t-0/leader-epoch-checkpoint"


@pytest.mark.parametrize("content", [b"", b"0\n"])
def test_emptied_checkpoint_is_rebuilt_after_a_clean_shutdown(
    open_log: Callable[..., Log], content: bytes
) -> None:
    disk = MemoryDisk()
    log = open_log(disk)
    for epoch in (0, 0, 2):
        log.append(BATCH, epoch, 1000)
    log.close()
    disk.atomic_write(CHECKPOINT, content)

    log = open_log(disk, recovery_point=3)

    assert (log.epochs.epochs, log.epochs.starts) == ([0, 2], [0, 2])


@pytest.mark.parametrize(("epochs", "expected"), [((1, 1, 1), ([1], [0])), ((1, 1, 3), ([1, 3], [0, 2]))])
def test_truncated_records_that_return_keep_their_epochs(
    open_log: Callable[..., Log], epochs: tuple[int, ...], expected: tuple[list[int], list[int]]
) -> None:
    """A follower that kept the epoch of their replacements would never detect that they diverge."""
    disk = MemoryDisk()
    log = open_log(disk)
    for epoch in epochs:
        log.append(BATCH, epoch, 1000)
    log.flush()
    log.truncate_to(1)
    log.append(BATCH, 5, 1000)
    disk.open(CHECKPOINT).fsync()
    disk.sync_directory("/d/t-0")

    log = open_log(disk.after_crash(), recovery_point=1)

    assert log.log_end_offset == 3
    assert (log.epochs.epochs, log.epochs.starts) == expected


@pytest.mark.parametrize("stale", [["1 0", "2 4"], ["1 0", "2 3", "5 7"]], ids=str)
def test_recovery_corrects_an_epoch_that_starts_inside_a_batch(
    disk: MemoryDisk, open_log: Callable[..., Log], stale: list[str]
) -> None:
    log = open_log(disk)
    for epoch, batch in zip((1, 2, 2), BATCHES, strict=False):
        log.append(batch, epoch, 1000)
    log.abandon()
    disk.atomic_write("/d/t-0/leader-epoch-checkpoint", format_checkpoint(stale))
    log = open_log(disk, recovery_point=3)
    assert (log.epochs.epochs, log.epochs.starts) == ([1, 2], [0, 3])


def test_rebuild_reports_no_damage_for_a_last_batch_after_a_compaction_gap(
    disk: MemoryDisk, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk)
    for offset, epoch in ((0, 1), (2, 3)):
        log.append_as_follower(PREFIX.pack(offset, len(BATCH) - 12, epoch) + BATCH[PREFIX.size :], 0)
    log.close()
    disk.atomic_write(CHECKPOINT, format_checkpoint(["3 2"]))

    log = open_log(disk, recovery_point=3)

    assert (log.epochs.epochs, log.epochs.starts) == ([1, 3], [0, 2])
    assert "damaged" not in caplog.text
