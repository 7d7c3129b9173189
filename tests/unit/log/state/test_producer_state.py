"""Tests of idempotent producer state (KIP-98, KIP-360): sequences, epochs, duplicates and snapshots."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log, LogAppendInfo
from pykbroker.log.state.producers import RETRY_GRACE_MS, CorruptSnapshot, ProducerStateManager
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT, read_header
from wire.records.record import Record, build_batch

TIME = 1_700_000_000_000


def batch(sequence: int, size: int = 1, producer: int = 7, epoch: int = 0, **options: Any) -> bytes:
    records = [Record(0, TIME, None, b"%d" % (sequence + i)) for i in range(size)]
    return build_batch(records, producer_id=producer, producer_epoch=epoch, base_sequence=sequence, **options)


def send(log: Log, sequence: int, size: int = 1, producer: int = 7, epoch: int = 0) -> LogAppendInfo:
    return log.append(batch(sequence, size, producer, epoch), 0, TIME)


def rejection_code(log: Log, sequence: int, size: int = 1, producer: int = 7, epoch: int = 0) -> ErrorCode:
    end = log.log_end_offset
    with pytest.raises(ApiError) as caught:
        send(log, sequence, size, producer, epoch)
    assert log.log_end_offset == end
    return caught.value.code


def test_duplicate_batch_returns_its_original_offsets(disk: Any, open_log: Callable[..., Log]) -> None:
    """Kafka responds with no error and the original base offset."""
    log = open_log(disk)
    first = send(log, 0, 3)
    send(log, 3, 2)
    again = send(log, 0, 3)
    assert again == LogAppendInfo(first.base_offset, first.last_offset, TIME, 0, True)
    assert log.log_end_offset == 5


def test_duplicates_are_detected_among_the_last_five_batches(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    for sequence in range(6):
        send(log, sequence)
    assert [send(log, sequence).base_offset for sequence in range(1, 6)] == [1, 2, 3, 4, 5]
    assert rejection_code(log, 0) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_duplicate_must_match_both_first_and_last_sequence(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    send(log, 0, 3)
    send(log, 3, 3)
    assert rejection_code(log, 0, 2) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert rejection_code(log, 1, 2) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_sequence_gap_is_rejected(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    send(log, 0)
    assert rejection_code(log, 2) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert send(log, 1).base_offset == 1


def test_unknown_producer_can_start_at_any_sequence(disk: Any, open_log: Callable[..., Log]) -> None:
    """Its earlier records may have been deleted. Kafka no longer returns UNKNOWN_PRODUCER_ID (KIP-360)."""
    log = open_log(disk)
    assert send(log, 55).base_offset == 0
    assert send(log, 56).base_offset == 1


def test_new_epoch_starts_at_sequence_0_and_fences_the_old_one(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    send(log, 0, epoch=3)
    assert rejection_code(log, 1, epoch=2) is ErrorCode.INVALID_PRODUCER_EPOCH
    assert rejection_code(log, 1, epoch=4) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    send(log, 0, epoch=4)
    assert rejection_code(log, 1, epoch=3) is ErrorCode.INVALID_PRODUCER_EPOCH
    send(log, 1, epoch=4)
    assert send(log, 0, epoch=4).duplicate
    assert rejection_code(log, 0, epoch=3) is ErrorCode.INVALID_PRODUCER_EPOCH


def test_sequence_numbers_wrap_around(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    send(log, 2**31 - 2, 3)
    assert send(log, 2**31 - 2, 3).duplicate
    assert send(log, 1).base_offset == 3
    log.close()
    log = open_log(disk, clean=True, recovery_point=4)
    assert send(log, 1).duplicate
    send(log, 2, 2**4)
    top = open_log(type(disk)())
    send(top, 2**31 - 1)
    assert send(top, 0).base_offset == 1


def test_producers_have_independent_sequences(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    send(log, 0, producer=1)
    send(log, 0, producer=2)
    assert rejection_code(log, 5, producer=1) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert send(log, 1, producer=1).base_offset == 2
    assert log.append(build_batch([Record(0, TIME, None, b"")]), 0, TIME).base_offset == 3


@pytest.mark.parametrize(
    "shutdown", ["clean", "kill", "kill without snapshots", "corrupt snapshots", "flushed"]
)
def test_producer_state_survives_a_restart(disk: Any, open_log: Callable[..., Log], shutdown: str) -> None:
    """Replaying the log restores the last five batches. A snapshot holds only the last one, as in Kafka."""
    log = open_log(disk, segment_bytes=700)
    rng = seeded_random(3)
    last: dict[int, tuple[int, int, int]] = {}
    for _ in range(80):
        producer, size = rng.randint(1, 5), rng.randint(1, 3)
        epoch, sequence, _ = last.get(producer, (0, 0, 0))
        if rng.random() < 0.1:
            epoch, sequence = epoch + 1, 0
        appended = send(log, sequence, size, producer, epoch)
        last[producer] = (epoch, sequence + size, appended.base_offset)
    assert len(log.segments) > 5
    point = 0
    if shutdown == "flushed":
        log.flush()
        point = log.recovery_point
    if shutdown == "clean":
        log.close()
        point = log.recovery_point
    else:
        log.abandon()
    for name, _ in disk.listdir("/d/t-0"):
        if name.endswith(".snapshot") and shutdown == "kill without snapshots":
            disk.unlink(f"/d/t-0/{name}")
        if name.endswith(".snapshot") and shutdown == "corrupt snapshots":
            disk.names[f"/d/t-0/{name}"].data[-1] ^= 1
    log = open_log(disk, segment_bytes=700, clean=shutdown == "clean", recovery_point=point)
    assert {producer: entry.epoch for producer, entry in log.producers.entries.items()} == {
        producer: epoch for producer, (epoch, _, _) in last.items()
    }
    for producer, (epoch, sequence, base_offset) in last.items():
        entry = log.producers.entries[producer].batches[-1]
        size = entry.offset_delta + 1
        again = send(log, sequence - size, size, producer, epoch)
        assert (again.duplicate, again.base_offset) == (True, base_offset)
        assert rejection_code(log, sequence + 1, 1, producer, epoch) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
        assert not send(log, sequence, 1, producer, epoch).duplicate


def test_snapshots_are_written_at_segment_rolls_and_at_close(disk: Any, open_log: Callable[..., Log]) -> None:
    def snapshots() -> list[int]:
        return sorted(int(name[:20]) for name, _ in disk.listdir("/d/t-0") if name.endswith(".snapshot"))

    log = open_log(disk, segment_bytes=300)
    for sequence in range(9):
        send(log, sequence)
    bases = [segment.base_offset for segment in log.segments]
    assert snapshots() == bases[1:]
    log.close()
    assert snapshots() == [*bases[1:], 9]
    log = open_log(disk, segment_bytes=300, clean=True, recovery_point=9)
    send(log, 9)
    log.increment_log_start_offset(bases[-1])
    log.close()
    log = open_log(disk, segment_bytes=300, clean=True, recovery_point=10)
    assert snapshots()[-1] == 10
    assert set(snapshots()[:-1]) <= {segment.base_offset for segment in log.segments}


def test_truncation_rolls_back_the_producer_state(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_bytes=300)
    for sequence in range(9):
        send(log, sequence)
    log.truncate_to(5)
    assert log.producers.entries[7].batches[-1].last_sequence == 4
    assert rejection_code(log, 6) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert send(log, 5).base_offset == 5
    log.truncate_to(0)
    assert not log.producers.entries
    log.close()


def test_snapshot_format_matches_kafka() -> None:
    """An int16 version, a CRC of the rest, and an array of fixed-size entries (ProducerSnapshot.json, version 1)."""
    state = ProducerStateManager()
    state.replay(read_header(batch(5, 3, producer=1234, epoch=2)), b"")
    data = state.encode()
    assert data.hex() == (
        "0001" + data[2:6].hex() + "00000001"
        "00000000000004d2"
        "0002"
        "00000007"
        "0000000000000002"
        "00000002" + f"{TIME:016x}" + "ffffffff"
        "ffffffffffffffff"
    )
    decoded = ProducerStateManager.decode(data, 3)
    assert decoded.entries[1234].batches == state.entries[1234].batches
    assert decoded.encode() == data
    assert ProducerStateManager.decode(ProducerStateManager().encode(), 3).entries == {}


@pytest.mark.parametrize("damage", [b"", b"\0\1", b"\0\2" + bytes(8), b"\0\1" + bytes(8), None])
def test_corrupt_snapshot_raises(damage: bytes | None) -> None:
    state = ProducerStateManager()
    data = damage if damage is not None else state.encode() + b"x"
    with pytest.raises(CorruptSnapshot):
        ProducerStateManager.decode(data, 0)


def test_idle_producers_expire(disk: Any, open_log: Callable[..., Log]) -> None:
    """Expiry uses the time of the append, because record timestamps can be old or absent."""
    log = open_log(disk)
    send(log, 0, producer=1)
    old = build_batch([Record(0, -1, None, b"")], producer_id=2, producer_epoch=0, base_sequence=0)
    log.append(old, 0, TIME + 5000)
    assert log.producers.remove_expired(TIME + 5999, 6000) == 0
    assert log.producers.remove_expired(TIME + 6000, 6000) == 1
    assert list(log.producers.entries) == [2]
    assert send(log, 77, producer=1).base_offset == 2


def test_producer_with_old_timestamps_gets_a_grace_period_after_a_restart(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """The time of its last append is unknown after the restart, but its retries must still be deduplicated."""
    day_ms = 86_400_000
    now_ms = TIME + 2 * day_ms
    log = open_log(disk)
    log.append(batch(0), 0, now_ms)
    log.close()
    log = open_log(disk, clean=True, recovery_point=1)
    assert log.producers.remove_expired(now_ms + 1000, day_ms) == 0
    assert send(log, 0).duplicate
    assert log.producers.remove_expired(now_ms + 1000 + RETRY_GRACE_MS, day_ms) == 1


def test_recovery_restores_the_transaction_fields_of_a_producer(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """The recovered state encodes to the same snapshot as the live state."""
    log = open_log(disk)
    data = batch(0, 2, epoch=1, attributes=TRANSACTIONAL_BIT)
    log.append(data, 0, TIME, AppendOrigin.COORDINATOR)
    assert log.producers.entries[7].txn_first_offset == 0
    marker = build_batch(
        [Record(0, TIME + 9, b"\0\0\0\1", b"\0\0\0\0\0\5")],
        producer_id=7,
        producer_epoch=1,
        attributes=TRANSACTIONAL_BIT | CONTROL_BIT,
    )
    log.append(marker, 0, TIME, AppendOrigin.COORDINATOR)
    live = log.producers.encode()
    log.abandon()
    log = open_log(disk)
    assert log.producers.encode() == live
    entry = log.producers.entries[7]
    assert (entry.txn_first_offset, entry.coordinator_epoch, entry.last_timestamp) == (-1, 5, TIME + 9)
    assert send(log, 2, epoch=1).base_offset == 3
