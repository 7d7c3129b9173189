"""Tests that random damage to any file of a log never makes it return wrong records or raise an unexpected error."""

from __future__ import annotations

from contextlib import suppress
from random import Random

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.compaction.decisions import UncleanableError
from pykbroker.log.directories.log_discovery import extent_of
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.compacting import compact
from tests.support.log.log_contents import MAX_OFFSET, records_of
from tests.support.seeds import seeded_random
from wire.records.batch import TRANSACTIONAL_BIT, Codec
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

SEEDS = 200
SETTINGS = TopicSettings(segment_bytes=600, index_interval_bytes=100)
END = 40


@pytest.fixture(scope="module")
def original() -> tuple[dict[str, bytes], list[Record]]:
    """The files and records of a closed log with several segments, epochs, codecs and aborted transactions."""
    disk = MemoryDisk()
    log = Log.open(disk, "/d/t-0", "t", 0, SETTINGS, 1000)
    for offset in range(END):
        batch = build_batch(
            [Record(0, 1000 + offset, b"%d" % (offset % 3), b"value %d" % offset)],
            codec=Codec.GZIP if offset % 2 else Codec.NONE,
            producer_id=1,
            producer_epoch=0,
            attributes=TRANSACTIONAL_BIT,
        )
        if offset % 5 == 4:
            batch = build_marker(EndMarker(offset % 2 == 0, 0), 1, 0, 1000 + offset)
        log.append(batch, offset // 10, 1000, AppendOrigin.COORDINATOR)
    records = records_of(log)
    log.close()
    return disk.contents(), records


def damaged_disk(files: dict[str, bytes], rng: Random, segments: bool) -> MemoryDisk:
    """Return a disk on which one segment file, or one other file, has a flipped bit, lost bytes or zeros."""
    path = rng.choice([path for path, data in files.items() if data and path.endswith(".log") == segments])
    data = bytearray(files[path])
    at = rng.randrange(len(data))
    match rng.randrange(4):
        case 0:
            del data[at:]
        case 1:
            data[at:] = bytes(len(data) - at)
        case _:
            data[at] ^= 1 << rng.randrange(8)
    return MemoryDisk.from_contents(files | {path: bytes(data)})


def test_full_recovery_returns_a_prefix_of_the_records(
    original: tuple[dict[str, bytes], list[Record]],
) -> None:
    files, records = original
    for seed in range(SEEDS):
        in_segment = seed % 2 == 0
        disk = damaged_disk(files, seeded_random(seed), in_segment)
        log = Log.open(disk, "/d/t-0", "t", 0, SETTINGS, 1000)
        found = records_of(log)
        # The checksum does not cover the base offset, so a batch can end up at a higher one.
        assert [each[1:] for each in found] == [each[1:] for each in records[: len(found)]], seed
        if not in_segment:
            assert found == records, seed
            assert log.aborted_transactions(0, END) == [(1, first) for first in range(5, END, 10)], seed
        end = log.log_end_offset
        assert log.append(build_batch([Record(0, 1000, b"k", b"v")]), 9, 1000).base_offset == end


def test_damage_after_a_clean_shutdown_raises_only_expected_errors(
    original: tuple[dict[str, bytes], list[Record]],
) -> None:
    files, _ = original
    errors = 0
    for seed in range(SEEDS):
        disk = damaged_disk(files, seeded_random(seed), segments=seed % 4 > 0)
        extent_of(disk, "/d/t-0")
        settings = TopicSettings(
            segment_bytes=600, cleanup_policy=("compact",), min_cleanable_dirty_ratio=0.0
        )
        log = Log.open(disk, "/d/t-0", "t", 0, settings, 1000, recovery_point=END)
        for offset in range(0, min(log.log_end_offset, END), 2):
            with suppress(OSError):
                log.read(offset, 200, MAX_OFFSET, min_one=seed % 2 == 0)
            with suppress(OSError):
                log.search_timestamp(1000 + offset).finish()
        try:
            compact(log, 1000)
        except (OSError, UncleanableError):
            errors += 1
    assert errors > SEEDS // 4
