"""What is refused because a batch before it was."""

from __future__ import annotations

import pytest

from pykbroker.core.replication.rejected_batches import MAX_ENTRIES, MAX_IN_FLIGHT_MS, RejectedBatches
from wire.errors import ErrorCode
from wire.records.batch import BatchHeader, read_header
from wire.records.record import Record, build_batch

REFUSED = ErrorCode.NOT_LEADER_OR_FOLLOWER


def sent(sequence: int, producer_id: int = 1, epoch: int = 0) -> BatchHeader:
    records = [Record(0, 0, None, b"v", ())]
    return read_header(
        build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
    )


@pytest.mark.parametrize("first", [0, 7, 2**31 - 2])
def test_what_was_sent_behind_a_refused_batch_is_refused_until_that_comes_again(first: int) -> None:
    pipelines = RejectedBatches()
    assert not pipelines.entries
    for distance in (0, 1, 2):
        pipelines.record("t-0", sent((first + distance) % 2**31), REFUSED, 0)
    assert pipelines.entries
    later = sent((first + 3) % 2**31)
    assert pipelines.error_for("t-0", later, None, 1) == REFUSED
    assert pipelines.error_for("t-0", sent(first), None, 1) is None
    assert pipelines.error_for("t-0", sent((first - 1) % 2**31), None, 1) is None, "it is in the log already"
    assert pipelines.error_for("t-0", later, (first + 1) % 2**31, 1) is None, "the refused one has come again"
    assert pipelines.error_for("t-1", later, None, 1) is None
    assert pipelines.error_for("t-0", sent((first + 3) % 2**31, epoch=1), None, 1) is None
    assert pipelines.error_for("t-0", sent((first + 3) % 2**31, producer_id=2), None, 1) is None


def test_a_producer_that_has_given_up_is_told_what_is_wrong() -> None:
    pipelines = RejectedBatches()
    pipelines.record("t-0", sent(0), REFUSED, 0)
    assert pipelines.error_for("t-0", sent(1), None, MAX_IN_FLIGHT_MS) == REFUSED
    pipelines.record("t-0", sent(1), REFUSED, MAX_IN_FLIGHT_MS)  # it tries again and again
    assert pipelines.error_for("t-0", sent(1), None, MAX_IN_FLIGHT_MS + 1) is None
    assert not pipelines.entries


def test_they_are_so_many_and_no_more() -> None:
    pipelines = RejectedBatches()
    for producer_id in range(MAX_ENTRIES + 1):
        pipelines.record("t-0", sent(0, producer_id), REFUSED, 0)
    assert pipelines.error_for("t-0", sent(1, 0), None, 0) is None
    assert pipelines.error_for("t-0", sent(1, 1), None, 0) == REFUSED


def test_only_idempotent_producers_have_pipelines() -> None:
    pipelines = RejectedBatches()
    for batch in (sent(0, producer_id=-1), sent(-1)):
        pipelines.record("t-0", batch, REFUSED, 0)
    assert not pipelines.entries
