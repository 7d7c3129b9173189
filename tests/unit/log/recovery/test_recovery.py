"""Tests of log recovery after an unclean shutdown, and of opening logs that Kafka wrote."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.errors import StartError
from pykbroker.log.log import Log
from tests.support.log.log_contents import first_offsets
from tests.support.log.sample_log import BATCHES, SEGMENT, failed_marker, file_data, fill


@pytest.mark.parametrize("torn_bytes", range(1, len(BATCHES[-1]) + 1))
def test_tail_torn_at_any_byte_is_truncated(disk: Any, open_log: Callable[..., Log], torn_bytes: int) -> None:
    log = open_log(disk)
    fill(log)
    log.abandon()
    del file_data(disk)[-torn_bytes:]
    log = open_log(disk)
    assert log.log_end_offset == 21
    assert log.truncated_bytes == len(BATCHES[-1]) - torn_bytes
    assert first_offsets(log) == list(range(0, 21, 3))
    log.append(BATCHES[-1], 0, 1000)
    assert first_offsets(log) == list(range(0, 24, 3))


@pytest.mark.parametrize(
    "tail", [bytes(1), bytes(61), bytes(5000), b"\xff" * 100, b"\0\0\0\0\0\0\0\x18" + b"\x7f" * 70]
)
def test_zeros_and_garbage_after_the_last_batch_are_truncated(
    disk: Any, open_log: Callable[..., Log], tail: bytes
) -> None:
    """Preallocation leaves zeros, and so do file systems where data never reached the disk."""
    log = open_log(disk)
    fill(log)
    log.abandon()
    file_data(disk).extend(tail)
    log = open_log(disk)
    assert (log.log_end_offset, log.truncated_bytes) == (24, len(tail))
    assert len(file_data(disk)) == log.size_bytes


def test_log_is_truncated_at_a_corrupt_batch(disk: Any, open_log: Callable[..., Log]) -> None:
    """Later segments are removed too, so that the log has no gap."""
    log = open_log(disk, segment_bytes=450)
    fill(log)
    assert [segment.base_offset for segment in log.segments] == [0, 6, 12, 18]
    log.abandon()
    file_data(disk, "/d/t-0/00000000000000000006.log")[len(BATCHES[0]) + 65] ^= 1
    log = open_log(disk, segment_bytes=450)
    assert log.log_end_offset == 9
    assert first_offsets(log) == [0, 3, 6]
    assert sorted(name for name, _ in disk.listdir("/d/t-0") if name.endswith(".log")) == [
        "00000000000000000000.log",
        "00000000000000000006.log",
    ]
    log.append(BATCHES[0], 1, 1000)
    assert first_offsets(log) == [0, 3, 6, 9]


def test_records_below_the_recovery_point_are_not_scanned(disk: Any, open_log: Callable[..., Log]) -> None:
    """The startup time then depends only on the amount of unflushed data."""
    log = open_log(disk, segment_bytes=450)
    fill(log)
    log.flush()
    point = log.recovery_point
    log.append(BATCHES[0], 0, 1000)
    log.abandon()
    file_data(disk)[70] ^= 1
    log = open_log(disk, segment_bytes=450, recovery_point=point)
    assert log.log_end_offset == 27
    assert log.truncated_bytes == 0


def test_clean_startup_opens_only_the_last_segment(
    disk: Any, open_log: Callable[..., Log], monkeypatch: Any
) -> None:
    log = open_log(disk, segment_bytes=450)
    fill(log)
    log.close()
    opened: list[str] = []
    real = disk.open
    monkeypatch.setattr(disk, "open", lambda path, **options: opened.append(path) or real(path, **options))
    log = open_log(disk, segment_bytes=450, clean=True, recovery_point=24)
    assert (log.log_end_offset, log.recovery_point) == (24, 24)
    assert opened == ["/d/t-0/00000000000000000018.log"]
    assert first_offsets(log) == list(range(0, 24, 3))


def test_close_after_a_recovery_without_changes_needs_no_flush(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """A crash leaves most logs unchanged, and an fsync for each of thousands would delay the shutdown."""
    log = open_log(disk, segment_bytes=450, index_interval_bytes=10)
    fill(log)
    log.close()
    log = open_log(disk, segment_bytes=450, index_interval_bytes=10, recovery_point=24)
    assert (log.log_end_offset, log.begin_close()) == (24, None)
    log.end_close(None)
    log = open_log(disk, segment_bytes=450, index_interval_bytes=10, recovery_point=24)
    assert first_offsets(log) == list(range(0, 24, 3))
    log.append(BATCHES[0], 0, 1000)
    assert log.begin_close() is not None


def test_rebuilt_indexes_equal_the_originals(disk: Any, open_log: Callable[..., Log]) -> None:
    options = {"segment_bytes": 1000, "index_interval_bytes": 100}
    log = open_log(disk, **options)
    for _ in range(6):
        fill(log)
    log.close()
    names = [name for name, _ in disk.listdir("/d/t-0") if name.endswith("index")]
    before = {name: bytes(file_data(disk, f"/d/t-0/{name}")) for name in names}
    assert sum(map(len, before.values())) > 300
    for damage in (
        lambda name: disk.unlink(name),
        lambda name: file_data(disk, name).__setitem__(slice(0, 4), b"\xff" * 4),
    ):
        for name in names:
            damage(f"/d/t-0/{name}")
        log = open_log(disk, **options)
        log.close()
        assert {name: bytes(file_data(disk, f"/d/t-0/{name}")) for name in names} == before


@pytest.mark.parametrize("idle", [False, True])
def test_time_index_stays_correct_across_clean_restarts(
    disk: Any, open_log: Callable[..., Log], idle: bool
) -> None:
    """This also holds after a retention check, which does not keep the indexes of an idle log loaded."""
    open_log(disk).close()
    for number, batch in enumerate(BATCHES):
        log = open_log(disk, clean=True, recovery_point=3 * number)
        if idle:
            log.segments[-1].retention_timestamp()
        log.append(batch, 0, 1000)
        log.close()
    found = open_log(disk, clean=True, recovery_point=24).search_timestamp(1071).finish()
    assert found is not None
    assert found.offset == 22


def test_missing_index_is_rebuilt(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_bytes=450, index_interval_bytes=10)
    fill(log)
    log.close()
    before = bytes(file_data(disk, SEGMENT + ".index"))
    disk.unlink(SEGMENT + ".index")
    log = open_log(disk, segment_bytes=450, index_interval_bytes=10, recovery_point=24)
    assert first_offsets(log) == list(range(0, 24, 3))
    assert bytes(file_data(disk, SEGMENT + ".index")) == before


def test_preallocated_index_tails_of_a_crashed_kafka_are_ignored(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Kafka preallocates 10 MiB per index, and trims it when it rolls the segment or shuts down cleanly."""
    log = open_log(disk, index_interval_bytes=10)
    fill(log)
    log.close()
    sizes = {suffix: len(file_data(disk, SEGMENT + suffix)) for suffix in (".index", ".timeindex")}
    file_data(disk, SEGMENT + ".index").extend(bytes(8 * 1000))
    file_data(disk, SEGMENT + ".timeindex").extend(bytes(12 * 1000))
    log = open_log(disk, index_interval_bytes=10, clean=True, recovery_point=24)
    assert first_offsets(log) == list(range(0, 24, 3))
    found = log.search_timestamp(1040).finish()
    assert found is not None
    assert found.offset == 12
    log.append(BATCHES[0], 0, 1000)
    log.append(BATCHES[0], 0, 1000)
    log.close()
    assert sizes[".index"] < len(file_data(disk, SEGMENT + ".index")) < sizes[".index"] + 20


def test_temporary_files_and_orphans_are_removed(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    fill(log)
    log.abandon()
    for name in (
        "00000000000000000009.index",
        "00000000000000000009.timeindex",
        "x.tmp",
        "00000000000000000000.log.deleted",
    ):
        disk.atomic_write(f"/d/t-0/{name}", b"12345678")
    open_log(disk)
    assert not {name for name, _ in disk.listdir("/d/t-0")} & {"00000000000000000009.index", "x.tmp"}
    assert not [name for name, _ in disk.listdir("/d/t-0") if name.endswith(".deleted")]


def test_recovery_removes_failed_markers_and_keeps_later_records(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    failed = failed_marker()
    log = open_log(disk)
    fill(log)
    log.abandon()
    whole, at = bytes(file_data(disk)), len(BATCHES[0])
    file_data(disk)[at:at] = failed * 3
    file_data(disk).extend(failed)
    log = open_log(disk)
    assert bytes(file_data(disk)) == whole
    assert first_offsets(log) == list(range(0, 24, 3))
    assert log.read(12, 1, 24) == whole[4 * at : 5 * at]
    log.append(BATCHES[0], 0, 1000)
    assert log.log_end_offset == 27


def test_failed_segment_rewrite_frees_its_disk_space(disk: Any, open_log: Callable[..., Log]) -> None:
    """The other logs need the remaining space."""
    log = open_log(disk)
    fill(log)
    log.abandon()
    file_data(disk).extend(failed_marker())
    before = disk.used_bytes
    disk.capacity = before + 100
    with pytest.raises(OSError, match="space"):
        open_log(disk)
    assert disk.used_bytes == before
    disk.capacity = None
    assert open_log(disk).log_end_offset == 24


def test_flush_after_removing_failed_markers_is_durable(disk: Any, open_log: Callable[..., Log]) -> None:
    """The segment is a new file, so its directory entry must be synced too."""
    log = open_log(disk)
    fill(log)
    log.close()
    file_data(disk)[len(BATCHES[0]) : len(BATCHES[0])] = failed_marker()
    log = open_log(disk, recovery_point=24)
    log.append(BATCHES[0], 0, 1000)
    log.flush()
    assert open_log(disk.after_crash(), recovery_point=27).log_end_offset == 27


@pytest.mark.parametrize("value", [b"value" * 20, b"abc"], ids=["long", "shorter than a v2 header"])
def test_old_message_format_stops_startup_without_truncation(
    disk: Any, open_log: Callable[..., Log], value: bytes
) -> None:
    """A v1 message with a valid checksum is data, and must not be treated as corruption."""
    from aiokafka.record.legacy_records import LegacyRecordBatchBuilder

    builder = LegacyRecordBatchBuilder(magic=1, compression_type=0, batch_size=1000)
    builder.append(0, timestamp=1000, key=b"key", value=value)
    message = bytes(builder.build())
    disk.mkdir("/d/t-0")
    disk.atomic_write(SEGMENT + ".log", message)
    with pytest.raises(StartError, match="format v1"):
        open_log(disk)
    assert bytes(file_data(disk)) == message


def test_log_that_ends_before_its_start_offset_restarts_there(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    fill(open_log(disk))
    log = open_log(disk, log_start_offset=100)
    assert (log.log_start_offset, log.log_end_offset) == (100, 100)
    log.append(BATCHES[0], 0, 1000)
    assert first_offsets(log) == [100]


def test_corrupt_epoch_checkpoint_is_rebuilt_from_the_batches(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    for epoch, batch in enumerate(BATCHES):
        log.append(batch, epoch, 1000)
    expected = (log.epochs.epochs, log.epochs.starts)
    log.abandon()
    for damage in (b"", b"0\n9\n", b"nonsense"):
        disk.atomic_write("/d/t-0/leader-epoch-checkpoint", damage)
        log = open_log(disk, recovery_point=24)
        assert (log.epochs.epochs, log.epochs.starts) == expected
        log.abandon()


def test_records_that_a_crash_undeletes_get_their_epochs_back(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    for epoch, batch in enumerate(BATCHES):
        log.append(batch, epoch, 1000)
    expected = [*log.epochs.epochs], [*log.epochs.starts]
    log.flush()
    log.increment_log_start_offset(log.epochs.starts[2])
    log.abandon()
    log = open_log(disk, recovery_point=log.log_end_offset)
    assert (log.log_start_offset, log.epochs.epochs, log.epochs.starts) == (0, *expected)


def test_preallocated_space_is_trimmed_at_roll_and_close(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, preallocate=True, segment_bytes=450)
    fill(log)
    assert len(file_data(disk, "/d/t-0/00000000000000000018.log")) == 450
    assert len(file_data(disk)) == 2 * len(BATCHES[0])
    log.abandon()
    log = open_log(disk, preallocate=True, segment_bytes=450)
    assert first_offsets(log) == list(range(0, 24, 3))
    log.close()
    assert len(file_data(disk, "/d/t-0/00000000000000000018.log")) == 2 * len(BATCHES[0])


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("written_under", ["delete", "compact"])
def test_log_is_truncated_at_a_segment_that_lost_its_tail(
    disk: Any, open_log: Callable[..., Log], written_under: str, policy: str
) -> None:
    """A power cut can lose the tail of one file and keep the next file. A follower would never fetch the gap."""
    options = {"segment_bytes": 450, "cleanup_policy": (policy,)}
    log = open_log(disk, segment_bytes=450, cleanup_policy=(written_under,))
    fill(log)
    log.abandon()
    open_log(disk, **options).abandon()  # A kill leaves the same data unflushed.
    del file_data(disk, "/d/t-0/00000000000000000006.log")[len(BATCHES[0]) :]
    log = open_log(disk, **options)
    assert (first_offsets(log), log.log_end_offset) == ([0, 3, 6], 9)


COMPACTED = {"segment_bytes": 450, "cleanup_policy": ("compact",)}


def follow(log: Log, *offsets: int) -> None:
    """Append a batch of three records at each offset, as a follower."""
    for offset in offsets:
        log.append_as_follower(offset.to_bytes(8, "big") + bytes(BATCHES[0][8:]), 1000)


def end_files(disk: Any) -> list[int]:
    return sorted(int(name[:20]) for name, _ in disk.listdir("/d/t-0") if name.endswith(".end"))


@pytest.mark.parametrize(("batches_left", "found"), [(2, [0, 3, 10, 13, 20]), (1, [0, 3, 10])])
def test_compaction_gaps_are_distinguished_from_lost_records(
    disk: Any, open_log: Callable[..., Log], batches_left: int, found: list[int]
) -> None:
    log = open_log(disk, **COMPACTED)
    follow(log, 0, 3, 10, 13, 20)
    log.abandon()
    del file_data(disk, "/d/t-0/00000000000000000006.log")[batches_left * len(BATCHES[0]) :]
    assert first_offsets(open_log(disk, **COMPACTED)) == found


@pytest.mark.parametrize("base_offset", [0, 6, 12])
@pytest.mark.parametrize("bytes_left", [0, 30, len(BATCHES[0])])
def test_recovery_leaves_no_end_file_after_the_log_end(
    disk: Any, open_log: Callable[..., Log], base_offset: int, bytes_left: int
) -> None:
    """A stale end file would make the next recovery take a valid gap for lost records."""
    log = open_log(disk, **COMPACTED)
    fill(log)
    log.abandon()
    del file_data(disk, f"/d/t-0/{base_offset:020}.log")[bytes_left:]
    end = open_log(disk, **COMPACTED).log_end_offset
    assert end < base_offset + 6
    assert [offset for offset in end_files(disk) if offset > end] == []


def test_follower_keeps_offset_gaps_of_a_topic_that_is_no_longer_compacted(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, segment_bytes=450)
    follow(log, 0, 3, 10, 13, 20)
    log.abandon()
    assert first_offsets(open_log(disk, segment_bytes=450)) == [0, 3, 10, 13, 20]


@pytest.mark.parametrize("after_gap", [12, 1 << 32])
def test_follower_can_fill_a_gap_after_a_failed_append_beyond_it(
    disk: Any, open_log: Callable[..., Log], after_gap: int
) -> None:
    log = open_log(disk, **COMPACTED)
    follow(log, 0, 3)
    log.flush()
    disk.capacity = disk.used_bytes + 100  # enough for the indexes only
    with pytest.raises(OSError, match="space"):
        follow(log, after_gap)
    assert len(log.segments) == 2
    disk.capacity = None
    follow(log, 6, 9, 12, 15)
    assert first_offsets(log) == [0, 3, 6, 9, 12, 15]
    log.abandon()
    assert first_offsets(open_log(disk, **COMPACTED)) == [0, 3, 6, 9, 12, 15]


def test_late_flush_of_a_deleted_log_keeps_the_end_files_of_its_successor(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    deleted = open_log(disk, **COMPACTED)
    fill(deleted)
    job = deleted.begin_flush()
    assert job is not None
    job.run()
    deleted.abandon()
    disk.rename("/d/t-0", "/d/gone")
    fill(open_log(disk, **COMPACTED))
    deleted.end_flush(job)
    assert end_files(disk) == [6, 12, 18]


def test_flush_removes_the_end_files_and_gaps_then_count_as_compaction(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Logs from Apache Kafka and from earlier versions have no end files either."""
    log = open_log(disk, **COMPACTED)
    fill(log)
    assert end_files(disk) == [6, 12, 18]
    log.flush()
    assert end_files(disk) == []
    log.abandon()
    del file_data(disk, "/d/t-0/00000000000000000006.log")[len(BATCHES[0]) :]
    assert first_offsets(open_log(disk, **COMPACTED)) == [0, 3, 6, 12, 15, 18, 21]


@pytest.mark.parametrize("truncated_by", ["follower", "recovery"])
def test_truncation_discards_the_recorded_end_of_a_segment(
    disk: Any, open_log: Callable[..., Log], truncated_by: str
) -> None:
    log = open_log(disk, **COMPACTED)
    fill(log)
    if truncated_by == "follower":
        log.truncate_to(9)
    else:
        log.abandon()
        del file_data(disk, "/d/t-0/00000000000000000006.log")[len(BATCHES[0]) :]
        log = open_log(disk, **COMPACTED)
    follow(log, 10, 20)
    log.abandon()
    assert first_offsets(open_log(disk, **COMPACTED)) == [0, 3, 6, 10, 20]


def test_topic_id_is_flushed_after_a_reset_to_the_log_start_offset(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    log.set_topic_id(b"0123456789abcdef")
    log.abandon()
    disk.sync_directory("/d")
    log = open_log(disk, log_start_offset=10)
    fill(log)
    log.flush()
    assert open_log(disk.after_crash()).topic_id == b"0123456789abcdef"
