"""Tests that the last five batches of each active producer are restored after a clean shutdown."""

from __future__ import annotations

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log
from pykbroker.log.state.last_batches import MAX_BATCHES
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.sample_log import file_data
from tests.support.seeds import seeded_random
from wire.records.batch import HEADER_SIZE, TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

PRODUCERS = 10


@pytest.mark.parametrize("size", [10, 3_000, 20_000])
@pytest.mark.parametrize("segment_bytes", [100_000, 1_000_000_000])
def test_recent_batches_of_interleaved_producers_survive_a_clean_shutdown(
    size: int, segment_bytes: int
) -> None:
    disk, settings = MemoryDisk(), TopicSettings(segment_bytes=segment_bytes)
    log = Log.open(disk, "/t-0", "t", 0, settings, 1000)
    for number in range(100 * PRODUCERS):
        sequence, producer_id = divmod(number, PRODUCERS)
        records = [Record(0, 1000, None, bytes(size), ())]
        log.append(
            build_batch(records, producer_id=producer_id, producer_epoch=0, base_sequence=sequence), 0, 1000
        )
    before = {each: entry.batches for each, entry in log.producers.entries.items()}
    end = log.log_end_offset
    log.close()
    log = Log.open(disk, "/t-0", "t", 0, settings, 1000, recovery_point=end, pace=None)
    assert {each: entry.batches for each, entry in log.producers.entries.items()} == before


@pytest.mark.parametrize("seed", range(5))
def test_recent_batches_survive_a_clean_shutdown_after_every_step(seed: int) -> None:
    """A batch or a marker with a new epoch empties a producer's recent batches, and a restart must not restore them."""
    rng, disk, settings = seeded_random(seed), MemoryDisk(), TopicSettings(segment_bytes=500)
    log = Log.open(disk, "/t-0", "t", 0, settings, 1000)
    epochs, sequences = [0] * 3, [0] * 3
    for _ in range(40):
        producer = rng.randrange(3)
        if rng.random() < 0.2:
            epochs[producer], sequences[producer] = epochs[producer] + 1, 0
        if rng.random() < 0.3:
            marker = build_marker(EndMarker(False, 0), producer, epochs[producer], 1000)
            log.append(marker, 0, 1000, AppendOrigin.COORDINATOR)
        else:
            records = [Record(0, 1000, None, b"")]
            batch = build_batch(
                records,
                producer_id=producer,
                producer_epoch=epochs[producer],
                base_sequence=sequences[producer],
            )
            log.append(batch, 0, 1000)
            sequences[producer] += 1
        before = {each: entry.batches for each, entry in log.producers.entries.items()}
        log.close()
        log = Log.open(disk, "/t-0", "t", 0, settings, 1000, recovery_point=log.log_end_offset, pace=None)
        assert {each: entry.batches for each, entry in log.producers.entries.items()} == before


def test_restart_does_not_restore_the_batches_of_an_expired_producer(disk, open_log):
    """A repeated marker makes the producer known again, in the epoch of its old batches but without them."""
    records = [Record(0, 1000, None, b"")]
    batch = build_batch(
        records, producer_id=1, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT
    )
    marker = build_marker(EndMarker(True, 0), 1, 0, 1000)
    log = open_log(disk)
    log.append(batch, 0, 1000)
    log.append(marker, 0, 1000, AppendOrigin.COORDINATOR)
    assert log.producers.remove_expired(2000, expiration_ms=1000) == 1
    log.append(marker, 0, 2000, AppendOrigin.COORDINATOR)
    log.close()
    log = open_log(disk, recovery_point=3, clean=True)
    assert log.append(batch, 0, 2000).base_offset == 3, "the batch was taken for a retry"


def test_restart_reads_no_older_segment_once_it_has_enough_batches() -> None:
    def reads_at_startup(segments: int) -> int:
        records = [Record(0, 1000, None, b"")]
        disk, settings = MemoryDisk(), TopicSettings(segment_bytes=MAX_BATCHES * len(build_batch(records)))
        log = Log.open(disk, "/t-0", "t", 0, settings, 1000)
        for sequence in range(segments * MAX_BATCHES):
            log.append(build_batch(records, producer_id=1, producer_epoch=0, base_sequence=sequence), 0, 1000)
        log.close()
        calls: list[str] = []
        disk.before = calls.append
        Log.open(disk, "/t-0", "t", 0, settings, 1000, recovery_point=log.log_end_offset, pace=None)
        return calls.count("read")

    assert reads_at_startup(5) == reads_at_startup(2) >= MAX_BATCHES


@pytest.mark.parametrize("torn_bytes", [1, 50])
def test_recent_batches_before_a_snapshot_survive_a_torn_batch_after_it(disk, open_log, torn_bytes):
    records = [Record(0, 1000, None, b"")]
    batches = [build_batch(records, producer_id=1, producer_epoch=0, base_sequence=n) for n in range(4)]
    log = open_log(disk)
    for batch in batches[:3]:
        log.append(batch, 0, 1000)
    log.close()
    log = open_log(disk, clean=True, recovery_point=3)
    log.append(batches[3], 0, 1000)
    log.abandon()
    del file_data(disk)[-torn_bytes:]
    log = open_log(disk, recovery_point=3)
    assert [log.append(batch, 0, 1000).duplicate for batch in batches] == [True, True, True, False]


def test_batch_that_recovery_removes_is_not_taken_for_a_duplicate(disk, open_log):
    records = [Record(0, 1000, None, b"")]
    batches = [build_batch(records, producer_id=1, producer_epoch=0, base_sequence=n) for n in range(6)]
    log = open_log(disk)
    for batch in batches[:3]:
        log.append(batch, 0, 1000)
    log.close()
    log = open_log(disk, clean=True, recovery_point=3)
    for batch in batches[3:]:
        log.append(batch, 0, 1000)
    log.abandon()
    # The crash loses the end of batch 3, the base offset of batch 4, and the end of the file.
    data = file_data(disk)
    boundary = 4 * len(batches[0])
    data[boundary - 8 : boundary + 8] = bytes(16)
    del data[-1:]
    log = open_log(disk, recovery_point=3)
    assert log.log_end_offset == 3
    with pytest.raises(ApiError, match="the last sequence number was 2"):
        log.append(batches[4], 0, 1000)


def test_batch_at_the_start_of_damage_is_not_taken_for_a_duplicate(disk, open_log):
    records = [Record(0, 1000, None, bytes(5000))]
    batches = [build_batch(records, producer_id=1, producer_epoch=0, base_sequence=n) for n in range(6)]
    log = open_log(disk)
    for batch in batches:
        log.append(batch, 0, 1000)
    log.close()
    # The disk loses the records of batch 1 and the header of batch 2.
    size = len(batches[0])
    start = size + HEADER_SIZE
    file_data(disk)[start : start + size] = bytes(size)
    log = open_log(disk, recovery_point=6)
    with pytest.raises(ApiError, match="the last sequence number was 5"):
        log.append(batches[1], 0, 1000)


def test_recent_batches_survive_a_restart_just_after_a_roll(disk, open_log):
    records = [Record(0, 1000, None, bytes(50_000))]
    batches = [build_batch(records, producer_id=1, producer_epoch=0, base_sequence=n) for n in range(3)]
    log = open_log(disk, segment_bytes=2 * len(batches[0]))
    for batch in batches:
        log.append(batch, 0, 1000)
    log.close()
    log = open_log(disk, clean=True, recovery_point=3)
    assert [log.append(batch, 0, 1000).base_offset for batch in batches] == [0, 1, 2]


def test_truncation_to_the_log_start_keeps_the_producers_of_deleted_records(disk, open_log):
    records = [Record(0, 1000, None, b"")]
    batches = [build_batch(records, producer_id=1, producer_epoch=0, base_sequence=n) for n in range(2)]
    log = open_log(disk, segment_bytes=len(batches[0]))
    for batch in batches:
        log.append(batch, 0, 1000)
    log.increment_log_start_offset(1)
    log.truncate_to(1)
    assert [log.append(batch, 0, 1000).duplicate for batch in batches] == [True, False]
