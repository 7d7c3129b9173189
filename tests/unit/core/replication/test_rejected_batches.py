"""Tests of rejecting a producer's pipelined batches after an earlier one was rejected."""

from __future__ import annotations

import pytest

from pykbroker.core.replication.rejected_batches import MAX_ENTRIES, MAX_IN_FLIGHT_MS, RejectedBatches
from wire.errors import ErrorCode
from wire.records.batch import BatchHeader, read_header
from wire.records.record import Record, build_batch

ERROR = ErrorCode.NOT_LEADER_OR_FOLLOWER


def header(sequence: int, producer_id: int = 1, epoch: int = 0) -> BatchHeader:
    records = [Record(0, 0, None, b"v", ())]
    return read_header(
        build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
    )


@pytest.mark.parametrize("first", [0, 7, 2**31 - 2])
def test_later_batches_are_rejected_until_the_rejected_one_is_retried(first: int) -> None:
    rejected = RejectedBatches()
    assert not rejected.entries
    for distance in (0, 1, 2):
        rejected.record("t-0", header((first + distance) % 2**31), ERROR, 0)
    assert rejected.entries
    later = header((first + 3) % 2**31)
    assert rejected.error_for("t-0", later, None, 1) == ERROR
    assert rejected.error_for("t-0", header(first), None, 1) is None
    assert rejected.error_for("t-0", header((first - 1) % 2**31), None, 1) is None, (
        "the batch is already in the log"
    )
    assert rejected.error_for("t-0", later, (first + 1) % 2**31, 1) == ERROR, "the last one is still missing"
    assert rejected.error_for("t-0", later, (first + 2) % 2**31, 1) is None, "all of them were retried"
    assert rejected.error_for("t-1", later, None, 1) is None
    assert rejected.error_for("t-0", header((first + 3) % 2**31, epoch=1), None, 1) is None
    assert rejected.error_for("t-0", header((first + 3) % 2**31, producer_id=2), None, 1) is None


def test_entry_expires_if_the_rejected_batch_is_never_retried() -> None:
    rejected = RejectedBatches()
    rejected.record("t-0", header(0), ERROR, 0)
    assert rejected.error_for("t-0", header(1), None, MAX_IN_FLIGHT_MS) == ERROR
    # The producer keeps retrying the later batch.
    rejected.record("t-0", header(1), ERROR, MAX_IN_FLIGHT_MS)
    assert rejected.error_for("t-0", header(1), None, MAX_IN_FLIGHT_MS + 1) is None
    assert not rejected.entries


def test_number_of_entries_is_bounded() -> None:
    rejected = RejectedBatches()
    for producer_id in range(MAX_ENTRIES + 1):
        rejected.record("t-0", header(0, producer_id), ERROR, 0)
    assert rejected.error_for("t-0", header(1, 0), None, 0) is None
    assert rejected.error_for("t-0", header(1, 1), None, 0) == ERROR


def test_only_idempotent_batches_are_tracked() -> None:
    rejected = RejectedBatches()
    for batch in (header(0, producer_id=-1), header(-1)):
        rejected.record("t-0", batch, ERROR, 0)
    assert not rejected.entries


def test_only_the_earliest_rejected_batch_counts_as_its_retry() -> None:
    rejected = RejectedBatches()
    for sequence in (4, 5):
        rejected.record("t-0", header(sequence), ERROR, 0)
    batches = header(4), header(5), header(4, epoch=1), header(4, producer_id=2)
    assert [rejected.is_retry("t-0", each) for each in batches] == [True, False, False, False]
