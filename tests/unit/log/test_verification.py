"""The verifier finds the damage that changes what a consumer reads, and takes nothing that a broker does for damage."""

from __future__ import annotations

import errno

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log import checkpoints
from pykbroker.log.log import Log
from pykbroker.log.segments.segment import SEGMENT_SUFFIXES
from pykbroker.log.verification.listing import find_logs
from pykbroker.log.verification.segment_check import MAX_UNVERIFIED_BYTES
from pykbroker.log.verification.verifier import LogReport, LogVerifier
from tests.support.log.compacting import compact
from tests.support.log.log_directories import contents
from tests.support.log.sample_log import SEGMENT, file_data
from wire.records.batch import DELETE_HORIZON_BIT, TRANSACTIONAL_BIT, iterate_batches
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

KEY = ("t", 0)
LEADER_EPOCH_BYTES = range(12, 16)


def batch_at(offset, value=b"v", **fields):
    return build_batch([Record(0, 1000 + offset, b"k", value)], base_offset=offset, leader_epoch=0, **fields)


BATCH_SIZE = len(batch_at(0))


def append(log, count):
    for _ in range(count):
        log.append_as_follower(batch_at(log.log_end_offset), 1000)


def checkpoint(disk, name, offset):
    disk.atomic_write(f"/d/{name}", checkpoints.format_offsets({KEY: offset}))


def shut_down(disk, log):
    log.close()
    checkpoint(disk, checkpoints.RECOVERY_POINTS, log.log_end_offset)
    content = checkpoints.format_clean_shutdown(1, {KEY: log.log_start_offset})
    disk.atomic_write(f"/d/{checkpoints.CLEAN_SHUTDOWN}", content)


def verify(disk, pace=lambda size: None, pause=lambda: None):
    return LogVerifier(disk, pace, pause).verify("/d/t-0")


def findings(disk, **callbacks):
    report = verify(disk, **callbacks)
    assert not report.error
    return [(finding.kind, finding.offsets) for finding in report.findings]


def path_of(base, suffix=".log"):
    return f"/d/t-0/{base:020d}{suffix}"


def remove_segment(disk, base, suffixes=SEGMENT_SUFFIXES):
    for suffix in suffixes:
        disk.unlink(path_of(base, suffix))


@pytest.fixture
def log(disk, open_log):
    """An open log with segments at the offsets 0, 3 and 6, each with three batches."""
    log = open_log(disk, segment_bytes=3 * BATCH_SIZE, index_interval_bytes=1)
    append(log, 9)
    return log


def mutations(original):
    """Yield the file with a flipped bit at each byte, and with zeroed blocks and truncations throughout."""
    for position, byte in enumerate(original):
        yield original[:position] + bytes([byte ^ (1 << position % 8)]) + original[position + 1 :]
    for position in range(0, len(original), 5):
        yield original[:position]
        for size in 16, len(original):
            block = original[position : position + size]
            yield original[:position] + bytes(len(block)) + original[position + size :]


def test_intact_log_is_verified_without_a_write(disk, log):
    before = contents(disk)
    report = verify(disk)
    assert (report.start_offset, report.end_offset, report.findings, report.error) == (0, 9, [], "")
    assert contents(disk) == before


@pytest.mark.parametrize("base", [0, 3, 6])
def test_every_change_of_a_segment_is_found_except_in_a_leader_epoch(disk, log, base):
    shut_down(disk, log)
    data = file_data(disk, path_of(base))
    original = bytes(data)
    for mutated in mutations(original):
        data[:] = mutated
        changed = [at for at in range(len(original)) if mutated[at : at + 1] != original[at : at + 1]]
        damaged = {base + at // BATCH_SIZE for at in changed if at % BATCH_SIZE not in LEADER_EPOCH_BYTES}
        reported = {offset for _, offsets in findings(disk) for offset in offsets}
        assert damaged <= reported <= {base, base + 1, base + 2}, changed


@pytest.mark.parametrize("suffixes", [[".log"], SEGMENT_SUFFIXES], ids=["alone", "with indexes"])
@pytest.mark.parametrize("base", [0, 3, 6])
def test_removed_segment_is_found(disk, log, base, suffixes):
    shut_down(disk, log)
    remove_segment(disk, base, suffixes)
    assert [offsets for _, offsets in findings(disk)] == [range(base, base + 3)]


def test_removed_partition_is_found_after_a_clean_shutdown(disk, log):
    shut_down(disk, log)
    disk.rename("/d/t-0", "/elsewhere")
    assert find_logs(disk, "/d") == ["/d/t-0"]
    assert verify(disk).findings[0].offsets == range(9)


def test_indexes_show_losses_among_compacted_segments(disk, log):
    checkpoint(disk, checkpoints.CLEANED_UPTO, 6)
    remove_segment(disk, 0, [".log"])
    del file_data(disk, path_of(3))[BATCH_SIZE:]
    assert findings(disk) == [("missing", range(3)), ("missing", range(4, 6))]


@pytest.mark.parametrize(("cleaned_upto", "expected"), [(3, [("gap", range(3, 6))]), (6, [])])
def test_cleaner_checkpoint_explains_only_earlier_gaps(disk, log, cleaned_upto, expected):
    checkpoint(disk, checkpoints.CLEANED_UPTO, cleaned_upto)
    remove_segment(disk, 3)
    assert findings(disk) == expected


def test_copy_of_a_compacted_log_is_intact(disk, log):
    log.roll_segment(20, 1000)  # Kafka's followers roll at the next batch.
    for offset in 20, 25, 40, 50:
        log.append_as_follower(batch_at(offset), 1000)
    shut_down(disk, log)
    assert findings(disk) == []


@pytest.mark.parametrize("offset", [6, 7, 8])
def test_flipped_bit_is_found_before_any_checkpoint(disk, log, offset):
    file_data(disk, path_of(6))[(offset - 5) * BATCH_SIZE - 2] ^= 1
    assert findings(disk) == [("corrupt", range(offset, offset + 1))]


@pytest.mark.parametrize("preallocated", [0, 200])
def test_unfinished_append_is_no_damage(disk, log, preallocated):
    checkpoint(disk, checkpoints.HIGH_WATERMARKS, 9)
    for size in range(BATCH_SIZE):
        file_data(disk, path_of(6))[3 * BATCH_SIZE :] = batch_at(9)[:size] + bytes(preallocated)
        assert findings(disk) == []


def test_appends_to_a_preallocated_file_are_no_damage(disk, open_log):
    log = open_log(disk, segment_bytes=10_000, preallocate=True)
    assert findings(disk, pace=lambda size: append(log, 2)) == []


def test_damage_in_deleted_records_is_ignored(disk, log):
    file_data(disk)[BATCH_SIZE - 2] ^= 1
    checkpoint(disk, checkpoints.LOG_STARTS, 1)
    assert findings(disk) == []
    file_data(disk)[-2] ^= 1
    assert findings(disk) == [("corrupt", range(2, 3))]


def compact_into_one_segment(log):
    log.update_settings(TopicSettings(cleanup_policy=("compact",)))
    assert compact(log, 2000)


def diverge(log):
    log.truncate_to(4)
    log.append_as_follower(batch_at(4, b"a longer value"), 1000)


CHANGES = {
    "roll": lambda log: append(log, 4),
    "retention": lambda log: log.increment_log_start_offset(6),
    "truncation": diverge,
    "restart at a later offset": lambda log: log.truncate_fully_and_start_at(50),
    "compaction": compact_into_one_segment,
}


@pytest.mark.parametrize("at_read", [1, 3, 5])
@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_concurrent_change_is_no_damage(disk, log, change, at_read):
    reads = []

    def on_read(size):
        reads.append(size)
        if len(reads) == at_read:
            change(log)

    def write_checkpoint():
        checkpoint(disk, checkpoints.RECOVERY_POINTS, log.recovery_point)

    log.flush()
    write_checkpoint()
    assert findings(disk, pace=on_read, pause=write_checkpoint) == []
    assert len(reads) >= at_read


def test_log_with_an_unfinished_swap_is_verified_only_after_it(disk, log):
    disk.rename(path_of(0), path_of(0, ".log.swap"))
    report = verify(disk)
    assert not report.findings
    assert "a compaction is unfinished" in report.error
    assert findings(disk, pause=lambda: disk.rename(path_of(0, ".log.swap"), path_of(0))) == []


def test_log_that_is_deleted_meanwhile_is_skipped(disk, log):
    def delete(size):
        if disk.exists("/d/t-0"):
            disk.rename("/d/t-0", "/d/t-0.1-delete")

    assert verify(disk, pace=delete) is None


def test_read_error_leaves_the_log_unverified(disk, log):
    def fail(size):
        raise OSError(errno.EIO, "Input/output error")

    assert "Input/output error" in verify(disk, pace=fail).error


def test_only_a_valid_large_batch_is_read_in_one_piece(disk, open_log):
    open_log(disk).append_as_follower(batch_at(0, bytes(MAX_UNVERIFIED_BYTES)) + batch_at(1), 1000)
    assert verify(disk).end_offset == 2
    file_data(disk)[11] ^= 1  # the length
    sizes = []
    assert findings(disk, pace=sizes.append) == [("corrupt", range(1))]
    assert max(sizes) <= MAX_UNVERIFIED_BYTES


def committed_offsets(log: Log, offset: int) -> list[int]:
    """Return the offsets that a read_committed consumer delivers from one fetch."""
    aborted = log.aborted_transactions(offset, log.log_end_offset)
    delivered = []
    for _, header in iterate_batches(log.read(offset, 10_000, log.log_end_offset)):
        begun = [each for each in aborted if each[0] == header.producer_id and each[1] <= header.base_offset]
        if header.is_control:
            aborted = [each for each in aborted if each not in begun]
        elif not begun:
            delivered.append(header.base_offset)
    return delivered


@pytest.mark.parametrize("suffix", [".index", ".txnindex"])
def test_every_change_of_an_index_that_misleads_a_consumer_is_found(disk, open_log, suffix):
    log = open_log(disk, index_interval_bytes=1)
    for sequence, committed in enumerate([True, False, True]):
        offset = log.log_end_offset
        batch = batch_at(
            offset, producer_id=7, producer_epoch=0, base_sequence=sequence, attributes=TRANSACTIONAL_BIT
        )
        marker = build_marker(EndMarker(committed, 0), 7, 0, 1000)
        log.append_as_follower(batch + (offset + 1).to_bytes(8, "big") + marker[8:], 1000)
    log.roll_segment(6, 1000)
    expected = [committed_offsets(log, offset) for offset in range(6)]
    assert expected[0] == [0, 4]
    shut_down(disk, log)
    assert findings(disk) == []
    for mutated in mutations(disk.read(SEGMENT + suffix)):
        disk.atomic_write(SEGMENT + suffix, mutated)
        if not findings(disk):
            log = open_log(disk, recovery_point=6)
            assert [committed_offsets(log, offset) for offset in range(6)] == expected


def append_transaction(log, sequence, committed):
    """Append a transactional batch and a plain one, and then the marker."""
    offset = log.log_end_offset
    batch = batch_at(
        offset, producer_id=7, producer_epoch=0, base_sequence=sequence, attributes=TRANSACTIONAL_BIT
    )
    log.append_as_follower(batch + batch_at(offset + 1), 1000)
    marker = build_marker(EndMarker(committed, 0), 7, 0, 1000)
    log.append_as_follower((offset + 2).to_bytes(8, "big") + marker[8:], 1000)


def test_abort_that_compaction_removes_during_the_scan_is_no_damage(disk, open_log):
    """Two passes remove an aborted batch, which the scan has read, and the index entry in the next segment."""
    log = open_log(disk, cleanup_policy=("compact",), min_cleanable_dirty_ratio=0.0, segment_bytes=1)
    append_transaction(log, 0, committed=False)
    append_transaction(log, 1, committed=True)
    disk.unlink(path_of(2, ".snapshot"))  # A log with many producers skips snapshots.
    log.flush()
    checkpoint(disk, checkpoints.RECOVERY_POINTS, log.log_end_offset)
    report = LogReport("/d/t-0")
    steps = LogVerifier(disk, lambda size: None, lambda: None).verify_in_steps(report)
    assert next(steps) == 2

    for _ in range(2):
        append(log, 2)
        assert compact(log, 2000)
    assert log.segments.base_offsets[:2] == [0, 2]
    assert not list(log.segments[1].aborted)

    list(steps)
    assert report.findings == []


def test_marker_that_compaction_removes_during_the_scan_is_no_damage(disk, open_log):
    """The scan reads a batch but never its marker, and must not match that batch with the producer's next abort."""
    log = open_log(
        disk,
        cleanup_policy=("compact",),
        min_cleanable_dirty_ratio=0.0,
        delete_retention_ms=0,
        segment_bytes=1,
    )
    batch = batch_at(0, producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT)
    log.append_as_follower(batch + batch_at(1), 1000)
    # A plain batch follows the marker, because compaction keeps the header of a segment's last batch.
    marker = build_marker(EndMarker(False, 0), 7, 0, 1000)
    log.append_as_follower((2).to_bytes(8, "big") + marker[8:] + batch_at(3), 1000)
    append_transaction(log, 1, committed=False)
    append(log, 1)  # The scan does not check the active segment's indexes.
    disk.unlink(path_of(2, ".snapshot"))  # Compaction keeps a marker whose transaction is open in a snapshot.
    log.flush()
    checkpoint(disk, checkpoints.RECOVERY_POINTS, log.log_end_offset)
    report = LogReport("/d/t-0")
    steps = LogVerifier(disk, lambda size: None, lambda: None).verify_in_steps(report)
    assert next(steps) == 2

    # The passes remove the batch, set the marker's delete horizon, and remove the marker.
    for _ in range(3):
        append(log, 2)
        assert compact(log, 2000)
    assert [header.base_offset for _, header in iterate_batches(disk.read(path_of(2)))] == [3]
    assert [entry.last_offset for segment in log.segments for entry in segment.aborted] == [6]

    list(steps)
    assert report.findings == []


def test_marker_after_the_recovery_point_is_no_damage(disk, open_log):
    """The scan skips a commit marker, and must not match its transaction with the producer's next abort."""
    log = open_log(disk, cleanup_policy=("compact",), min_cleanable_dirty_ratio=0.0, segment_bytes=1000)

    def append_kept(size, **fields):
        """Append a record with a key of its own. Compaction does not merge a segment with a large one."""
        offset = log.log_end_offset
        record = Record(0, 1000, b"%d" % offset, bytes(size))
        log.append_as_follower(build_batch([record], base_offset=offset, leader_epoch=0, **fields), 1000)

    append_kept(800, producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT)
    log.roll_segment(1, 1000)
    log.flush()
    checkpoint(disk, checkpoints.RECOVERY_POINTS, 1)
    marker = build_marker(EndMarker(True, 0), 7, 0, 1000)
    log.append_as_follower((1).to_bytes(8, "big") + marker[8:], 1000)
    append_kept(800)
    log.roll_segment(3, 1000)
    append_transaction(log, 1, committed=False)
    log.roll_segment(6, 1000)
    append_kept(10)
    log.roll_segment(7, 1000)
    report = LogReport("/d/t-0")
    steps = LogVerifier(disk, lambda size: None, lambda: None).verify_in_steps(report)
    assert [next(steps), next(steps)] == [1, 3]

    # The merged segment makes the scan list the log again, so it sees the new recovery point.
    assert compact(log, 2000)
    assert log.segments.base_offsets == [0, 1, 3, 7]
    log.flush()
    checkpoint(disk, checkpoints.RECOVERY_POINTS, log.log_end_offset)

    list(steps)
    assert report.findings == []


def test_lost_abort_is_found_if_its_batch_is_in_an_earlier_segment(disk, open_log):
    log = open_log(disk, segment_bytes=1)
    append_transaction(log, 0, committed=False)
    append(log, 1)
    shut_down(disk, log)
    assert findings(disk) == []
    disk.unlink(path_of(2, ".txnindex"))
    assert findings(disk) == [("index", range(2, 3))]


def test_lost_abort_is_found_if_its_marker_has_a_delete_horizon(new_disk, open_log):
    """A follower copies an aborted batch before its leader compacts it, and the marker afterwards."""
    leader = open_log(new_disk(), cleanup_policy=("compact",), min_cleanable_dirty_ratio=0.0)
    append_transaction(leader, 0, committed=False)
    append_transaction(leader, 1, committed=True)
    disk = new_disk()
    follower = open_log(disk, cleanup_policy=("compact",))
    follower.append_as_follower(leader.read(0, 10_000, upto_offset=2), 1000)

    for _ in range(2):
        append(leader, 1)
        leader.roll_segment(leader.log_end_offset, 1000)
        assert compact(leader, 2000)
    compacted = leader.read(2, 10_000, leader.log_end_offset)
    _, marker = next(iterate_batches(compacted))
    assert marker.base_offset == 2
    assert marker.attributes & DELETE_HORIZON_BIT

    follower.append_as_follower(compacted, 1000)
    follower.roll_segment(follower.log_end_offset, 1000)
    shut_down(disk, follower)
    assert findings(disk) == []
    disk.unlink(path_of(0, ".txnindex"))
    assert findings(disk) == [("index", range(2, 3))]


def test_time_index_that_skips_records_is_found(disk, log):
    shut_down(disk, log)
    file_data(disk, SEGMENT + ".timeindex")[6] ^= 1
    assert findings(disk) == [("index", range(1, 2))]
