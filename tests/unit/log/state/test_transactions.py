"""Tests of a log's transaction state: open transactions, the aborted transaction index, and restarts."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log
from pykbroker.log.segments.file_pool import MIN_SEGMENT_CHARGE_BYTES
from pykbroker.log.segments.index import ABORTED_ENTRY, AbortedTransaction, decode_aborted
from pykbroker.testing.clock import START_MS
from pykbroker.testing.simulated.disk import MemoryFile
from tests.support.log.sample_log import fill
from wire.errors import ErrorCode
from wire.records.batch import TRANSACTIONAL_BIT, Codec, iterate_batches, read_header
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch
from wire.records.retain import empty_batch


def write(log: Log, producer: int | None, count: int = 1) -> int:
    """Append records, transactional unless `producer` is None, and return the next offset."""
    attributes = (
        {}
        if producer is None
        else {"producer_id": producer, "producer_epoch": 0, "attributes": TRANSACTIONAL_BIT}
    )
    records = [Record(0, START_MS, None, b"x" * 100)] * count
    return (
        log.append(build_batch(records, **attributes), 0, START_MS, AppendOrigin.COORDINATOR).last_offset + 1
    )


def end(log: Log, producer: int, committed: bool) -> None:
    log.append(
        build_marker(EndMarker(committed, 3), producer, 0, START_MS), 0, START_MS, AppendOrigin.COORDINATOR
    )


def append_transactions(log: Log) -> None:
    """Append interleaved transactions: producer 1 aborts twice, 2 commits, and 3 stays open."""
    write(log, None)  # 0
    write(log, 1)  # 1
    write(log, 2)  # 2
    write(log, 1)  # 3
    end(log, 1, False)  # 4
    write(log, 3)  # 5
    end(log, 2, True)  # 6
    write(log, 1)  # 7
    write(log, None)  # 8
    end(log, 1, False)  # 9


def state(log: Log) -> Any:
    end_offset = log.log_end_offset
    return (
        [
            log.aborted_transactions(start, stop)
            for start in range(end_offset)
            for stop in range(start, end_offset + 1)
        ],
        dict(log.producers.ongoing),
        log.producers.last_stable_offset(end_offset),
    )


def client_batch(sequence: int) -> bytes:
    records = [Record(0, START_MS, None, b"x")]
    return build_batch(
        records, attributes=TRANSACTIONAL_BIT, producer_id=1, producer_epoch=0, base_sequence=sequence
    )


@pytest.mark.parametrize("committed", [False, True])
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("has_next_batch", [False, True])
def test_batch_is_no_duplicate_of_one_from_an_earlier_transaction(
    disk: Any, open_log: Callable[..., Log], committed: bool, restarts: bool, has_next_batch: bool
) -> None:
    log = open_log(disk)
    log.append(client_batch(0), 0, START_MS)
    log.append(client_batch(1), 0, START_MS)
    assert log.append(client_batch(0), 0, START_MS).duplicate
    end(log, 1, committed)
    if has_next_batch:
        log.append(client_batch(2), 0, START_MS)
    if restarts:
        log.close()
        log = open_log(disk)

    for sequence in 0, 1:
        with pytest.raises(ApiError) as raised:
            log.append(client_batch(sequence), 0, START_MS)
        assert raised.value.code is ErrorCode.TRANSACTION_ABORTABLE
    appended = log.append(client_batch(2), 0, START_MS)
    assert (appended.last_offset, appended.duplicate) == (3, has_next_batch)


def test_aborted_transactions_that_overlap_the_range_are_returned(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    append_transactions(log)
    assert log.aborted_transactions(0, 10) == [(1, 1), (1, 7)]
    assert log.aborted_transactions(0, 5) == [(1, 1)]
    assert log.aborted_transactions(5, 10) == [(1, 7)]
    assert log.aborted_transactions(0, 1) == []
    assert log.producers.last_stable_offset(10) == 5, "producer 3 has an open transaction"
    end(log, 3, False)
    assert log.producers.last_stable_offset(11) == 11
    assert log.aborted_transactions(0, 11) == [(1, 1), (1, 7), (3, 5)]


def test_markers_are_not_compressed_with_the_topic_codec(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, compression_type="gzip")
    append_transactions(log)
    assert log.aborted_transactions(0, 10) == [(1, 1), (1, 7)]
    found = [header for _, header in iterate_batches(log.read(0, 1 << 20, 1 << 62))]
    assert {header.is_control: header.codec for header in found} == {False: Codec.GZIP, True: Codec.NONE}


def test_commit_marker_emptied_by_compaction_does_not_abort_the_transaction(new_disk, open_log):
    """Apache Kafka as the leader can compact a marker while an offline follower has only the records."""
    leader, follower = open_log(new_disk()), open_log(new_disk())
    write(leader, 1)
    follower.append_as_follower(bytes(leader.read(0, 1 << 20, 1 << 62)), START_MS)
    end(leader, 1, True)
    marker = read_header(bytes(leader.read(1, 1 << 20, 1 << 62)))
    follower.append_as_follower(empty_batch(marker), START_MS)
    assert follower.aborted_transactions(0, 2) == []
    assert follower.producers.last_stable_offset(2) == 2


def test_aborted_indexes_of_old_segments_are_evicted_from_memory(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Only the recently used ones stay loaded, because a log can have millions of aborted transactions."""
    log = open_log(disk, segment_bytes=200)
    log.pool.max_index_bytes = 64 * MIN_SEGMENT_CHARGE_BYTES
    for _ in range(64):
        write(log, 1)
        end(log, 1, False)
        log.flush()
    in_memory = [segment for segment in log.segments if segment.aborted._entries]
    assert len(in_memory) <= 64 // 2 + 1
    assert len(log.aborted_transactions(0, log.log_end_offset)) == 64


@pytest.mark.parametrize("segment_bytes", [200, 1_000, 1_000_000])
@pytest.mark.parametrize("clean", [False, True])
def test_transaction_state_survives_a_restart(
    disk: Any, open_log: Callable[..., Log], segment_bytes: int, clean: bool
) -> None:
    log = open_log(disk, segment_bytes=segment_bytes)
    append_transactions(log)
    before = state(log)
    if clean:
        log.close()
    else:
        log.abandon()
    again = open_log(disk, segment_bytes=segment_bytes, clean=clean, recovery_point=log.recovery_point)
    assert state(again) == before


@pytest.mark.parametrize("segment_bytes", [200, 1_000, 1_000_000])
@pytest.mark.parametrize(
    "suffixes", [(".index", ".timeindex", ".txnindex"), (".index", ".timeindex"), (".txnindex",)]
)
def test_transaction_state_survives_the_deletion_of_all_indexes(
    disk: Any, open_log: Callable[..., Log], segment_bytes: int, suffixes: tuple[str, ...]
) -> None:
    """Operators delete `*index` or `*.index` on a stopped broker, to have the indexes rebuilt."""
    log = open_log(disk, segment_bytes=segment_bytes)
    append_transactions(log)
    before = state(log)
    log.close()
    for segment in log.segments:
        for suffix in suffixes:
            with suppress(FileNotFoundError):
                disk.unlink(segment.prefix + suffix)

    # The second start needs no recovery, so it shows that the first one has saved the indexes.
    for clean in (False, True):
        log = open_log(disk, segment_bytes=segment_bytes, clean=clean, recovery_point=log.recovery_point)
        assert state(log) == before
        log.close()


def bases_with(disk: Any, log: Log, suffix: str) -> list[str]:
    return sorted(name.removesuffix(suffix) for name, _ in disk.listdir(log.path) if name.endswith(suffix))


@pytest.mark.parametrize("segment_bytes", [200, 1_000_000])
def test_deleted_transaction_index_is_rebuilt_after_a_kill(
    disk: Any, open_log: Callable[..., Log], segment_bytes: int
) -> None:
    log = open_log(disk, segment_bytes=segment_bytes)
    append_transactions(log)
    log.flush()
    before = state(log)
    log.abandon()
    for segment in log.segments:
        disk.unlink(segment.aborted.path)
    assert state(open_log(disk, segment_bytes=segment_bytes, recovery_point=log.recovery_point)) == before


def close_and_delete_transaction_indexes(disk: Any, log: Log) -> Any:
    """Append transactions, of which only sealed segments have the markers, and return the log's `state`."""
    append_transactions(log)
    for _ in range(10):
        write(log, None)
    before = state(log)
    log.close()
    for segment in log.segments:
        disk.unlink(segment.aborted.path)
    return before


@pytest.mark.parametrize("free_bytes", [0, 20, 50])
@pytest.mark.parametrize("segment_bytes", [200, 1_000])
def test_rebuild_on_a_full_disk_leaves_no_incomplete_transaction_index(
    disk: Any, open_log: Callable[..., Log], segment_bytes: int, free_bytes: int
) -> None:
    log = open_log(disk, segment_bytes=segment_bytes)
    before = close_and_delete_transaction_indexes(disk, log)
    options = {"segment_bytes": segment_bytes, "recovery_point": log.recovery_point}
    disk.capacity = disk.used_bytes + free_bytes
    log = open_log(disk, **options)
    assert state(log) == before
    with suppress(OSError):
        log.close()

    disk.capacity = None
    assert state(open_log(disk, **options)) == before


def test_interrupted_rebuild_of_a_transaction_index_is_repeated(
    disk: Any, open_log: Callable[..., Log], monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(disk, segment_bytes=200)
    before = close_and_delete_transaction_indexes(disk, log)
    options = {"segment_bytes": 200, "recovery_point": log.recovery_point}
    killed = []
    pwritev = MemoryFile.pwritev

    def copy_disk_and_write(*arguments: Any) -> None:
        killed.append(disk.after_kill())
        pwritev(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(MemoryFile, "pwritev", copy_disk_and_write)
        open_log(disk, **options)
    assert killed
    for each in killed:
        assert state(open_log(each, **options)) == before


def test_aborts_files_follow_the_transaction_indexes(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_bytes=200)
    append_transactions(log)
    log.close()
    indexed = bases_with(disk, log, ".txnindex")
    assert bases_with(disk, log, ".aborts") == indexed != []

    # A log of Kafka or of an earlier version gets them without a recovery.
    for base in indexed:
        disk.unlink(f"{log.path}/{base}.aborts")
    log = Log.open(disk, log.path, "t", 0, log.settings, 0, recovery_point=log.recovery_point, pace=None)
    assert bases_with(disk, log, ".aborts") == indexed

    log.increment_log_start_offset(log.log_end_offset)
    assert bases_with(disk, log, ".aborts") == bases_with(disk, log, ".txnindex") != indexed


@pytest.mark.parametrize("segment_bytes", [200, 1_000_000])
def test_wrong_aborts_file_costs_one_recovery(
    disk: Any, open_log: Callable[..., Log], segment_bytes: int
) -> None:
    log = open_log(disk, segment_bytes=segment_bytes)
    fill(log)
    log.close()
    for segment in log.segments:
        disk.atomic_write(segment.prefix + ".aborts", b"")
    log = open_log(disk, segment_bytes=segment_bytes, recovery_point=log.recovery_point)
    log.close()
    assert not bases_with(disk, log, ".aborts")
    assert not log.damage.offsets


def test_aborted_entries_below_the_recovery_point_survive_a_kill(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Recovery starts after them, so it must read them from the index."""
    log = open_log(disk, segment_bytes=200)
    append_transactions(log)
    log.flush()
    before = state(log)
    log.abandon()
    again = open_log(disk, segment_bytes=200, recovery_point=log.recovery_point)
    assert state(again) == before


def test_truncating_a_marker_removes_its_index_entry_and_reopens_the_transaction(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    append_transactions(log)
    log.flush()
    log.truncate_to(9)
    assert log.aborted_transactions(0, 9) == [(1, 1)]
    assert log.producers.ongoing == {5: 3, 7: 1}
    log.flush()
    log.abandon()
    again = open_log(disk, recovery_point=log.recovery_point)
    assert again.aborted_transactions(0, 9) == [(1, 1)]


def test_truncation_at_the_log_end_removes_an_epoch_without_records(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """A former leader must forget an epoch in which it wrote nothing, or it would diverge from the next forever."""
    log = open_log(disk)
    append_transactions(log)
    log.assign_epoch(4)
    log.truncate_to(10)
    assert (log.log_end_offset, log.epochs.latest) == (10, 0)


def test_aborted_index_format_matches_kafka() -> None:
    data = ABORTED_ENTRY.pack(0, 7, 1, 4, 2)
    assert (
        data.hex()
        == "0000" + "0000000000000007" + "0000000000000001" + "0000000000000004" + "0000000000000002"
    )
    assert decode_aborted(data + b"torn") == [AbortedTransaction(7, 1, 4, 2)]


def test_abort_succeeds_even_if_the_existing_index_is_unreadable(
    disk: Any, open_log: Callable[..., Log], monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the append failed after the write, a retry would repeat the offset, and recovery would truncate there."""
    log = open_log(disk)
    write(log, 1)
    end(log, 1, False)
    log.close()
    log = open_log(disk, recovery_point=2, clean=True)
    write(log, 1)
    with monkeypatch.context() as patch:
        patch.setattr(type(log.segments[-1].aborted), "_listed", Mock(side_effect=OSError("no descriptor")))
        end(log, 1, False)
    assert write(log, None) == 5
    assert log.aborted_transactions(0, 5) == [(1, 0), (1, 2)]
    log.abandon()
    assert open_log(disk).log_end_offset == 5


def test_emptied_aborted_index_is_rebuilt(disk: Any, open_log: Callable[..., Log]) -> None:
    """Versions up to 1.2.0 replaced the file, so a power cut could empty it although all records were flushed."""
    log = open_log(disk)
    write(log, 1)
    end(log, 1, False)
    log.close()
    disk.atomic_write(log.segments[0].aborted.path, b"")
    open_log(disk, recovery_point=2).close()
    assert open_log(disk, recovery_point=2, clean=True).aborted_transactions(0, 2) == [(1, 0)]
