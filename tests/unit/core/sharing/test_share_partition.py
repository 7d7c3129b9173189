"""Tests of SharePartition: acquiring, acknowledging and redelivering records."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.core.groups.share.rules import ShareSettings
from pykbroker.core.share_state.records import ACKNOWLEDGED, ACQUIRED, ARCHIVED, AVAILABLE, StateBatch
from pykbroker.core.sharing.acknowledgements import ACCEPT, REJECT, RELEASE, RENEW, AcknowledgementBatch
from pykbroker.core.sharing.acquisition import AcquireRequest, BatchSpan
from pykbroker.core.sharing.in_flight import AcquiredRecords
from pykbroker.core.sharing.partition import DeadLetterBatch, SharePartition
from pykbroker.errors import ApiError
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode

SETTINGS = ShareSettings(lock_ms=1_000)


class Leader:
    """A share partition over a log of `batches` batches with `size` records each, on a virtual clock."""

    def __init__(self, batches: int = 10, size: int = 1, **settings: int) -> None:
        self.spans = [BatchSpan(at * size, at * size + size - 1) for at in range(batches)]
        self.settings = SETTINGS._replace(**settings)
        self.partition = SharePartition(0)
        self.now_ms = 0
        self.written: list[StateBatch] = []

    def acquire(
        self, member: str = "a", max_records: int = 500, **options: bool | int
    ) -> list[AcquiredRecords]:
        partition = self.partition
        if not partition.can_acquire(self.settings):
            return []
        offset = partition.next_offset
        spans = [span for span in self.spans if span.last >= offset]
        return partition.acquire(
            AcquireRequest(member, max_records, **options), self.settings, offset, spans, self.now_ms
        )

    def acknowledge(
        self, first: int, last: int, *types: int, member: str = "a", is_written: bool = True
    ) -> None:
        changes = self.partition.acknowledge(
            member, [AcknowledgementBatch(first, last, types)], self.settings, self.now_ms
        )
        self.partition.complete_write(changes, is_written)
        if is_written:
            self.written += changes

    def restart(self) -> None:
        self.partition = SharePartition(0, self.written)


def test_record_is_acquired_by_one_member_at_a_time() -> None:
    leader = Leader()
    assert leader.acquire(max_records=4) == [AcquiredRecords(0, 3, 1)]
    assert leader.acquire("b") == [AcquiredRecords(4, 9, 1)]
    assert leader.acquire() == []


def test_only_released_records_are_redelivered() -> None:
    leader = Leader(4)
    leader.acquire()
    leader.acknowledge(0, 3, ACCEPT, RELEASE, REJECT, RELEASE)
    assert leader.partition.start == 1
    assert leader.acquire("b") == [AcquiredRecords(1, 1, 2), AcquiredRecords(3, 3, 2)]


def test_acquisition_lock_expires_unless_renewed() -> None:
    leader = Leader(2)
    leader.acquire()
    leader.now_ms = 900
    leader.acknowledge(1, 1, RENEW)
    leader.now_ms = 1_000
    assert leader.partition.next_lock_expiry_ms == 1_000
    changes = leader.partition.expire_locks(leader.settings, 1_000)
    assert changes == [StateBatch(0, 0, AVAILABLE, 1)]
    assert leader.partition.next_lock_expiry_ms == 1_900
    with pytest.raises(ApiError):
        leader.acknowledge(0, 0, ACCEPT)
    assert leader.acquire("b") == []  # The pending write could overwrite the next member's acknowledgement.
    leader.partition.complete_write(changes, True)
    assert leader.acquire("b") == [AcquiredRecords(0, 0, 2)]


@pytest.mark.parametrize(
    ("acknowledgement", "error"),
    [
        ((0, 0, "b"), ErrorCode.INVALID_RECORD_STATE),
        ((3, 9, "a"), ErrorCode.INVALID_REQUEST),
        ((9, 9, "a"), ErrorCode.INVALID_REQUEST),
    ],
)
def test_acknowledgement_of_unacquired_records_is_rejected(
    acknowledgement: tuple[int, int, str], error: ErrorCode
) -> None:
    leader = Leader()
    leader.acquire(max_records=4)
    first, last, member = acknowledgement
    with pytest.raises(ApiError) as refusal:
        leader.acknowledge(first, last, ACCEPT, member=member)
    assert refusal.value.code is error
    leader.acknowledge(0, 3, ACCEPT)
    assert leader.partition.start == 4


def test_stored_acquired_or_unknown_state_loads_as_available() -> None:
    leader = Leader(3)
    leader.partition = SharePartition(0, [StateBatch(0, 0, ACQUIRED, 1), StateBatch(1, 1, 99, 1)])
    assert [acquired.first for acquired in leader.acquire()] == [0, 1, 2]


def test_huge_acknowledgement_range_is_read_only_for_in_flight_records() -> None:
    leader = Leader(4)
    leader.acquire(max_records=4)
    leader.acknowledge(0, 0, ACCEPT)

    class Types(list[int]):
        """Acknowledgement types that fail the test if more than a few are read."""

        def __getitem__(self, at: Any) -> Any:
            assert isinstance(at, slice)
            assert at.stop - at.start <= 5
            return super().__getitem__(at)

    with pytest.raises(ApiError) as refusal:
        leader.partition.acknowledge(
            "a", [AcknowledgementBatch(0, 9_999, Types([ACCEPT, RELEASE] * 5_000))], SETTINGS, 0
        )
    assert refusal.value.code is ErrorCode.INVALID_REQUEST
    leader.acknowledge(0, 3, RELEASE, ACCEPT, RELEASE, ACCEPT)
    assert leader.acquire("b") == [AcquiredRecords(2, 2, 2)]


def test_invalid_acknowledgement_batch_rolls_back_the_whole_request() -> None:
    leader = Leader(4)
    leader.acquire()
    twice = [AcknowledgementBatch(0, 1, [ACCEPT]), AcknowledgementBatch(1, 1, [ACCEPT])]
    with pytest.raises(ApiError):
        leader.partition.acknowledge("a", twice, SETTINGS, 0)
    leader.acknowledge(0, 3, ACCEPT)
    assert not leader.partition.in_flight


def test_records_stay_acquired_if_the_state_write_fails() -> None:
    leader = Leader(2)
    leader.acquire()
    leader.acknowledge(0, 1, ACCEPT, is_written=False)
    assert leader.acquire("b") == []
    leader.acknowledge(0, 1, ACCEPT)
    assert leader.partition.start == 2


def test_record_is_not_redelivered_during_its_state_write() -> None:
    leader = Leader(1)
    leader.acquire()
    partition = leader.partition
    changes = partition.acknowledge("a", [AcknowledgementBatch(0, 0, [RELEASE])], SETTINGS, 0)
    assert (leader.acquire("b"), partition.expire_locks(SETTINGS, 5_000)) == ([], [])
    partition.complete_write(changes, True)
    assert leader.acquire("b") == [AcquiredRecords(0, 0, 2)]


def test_record_is_archived_at_the_delivery_count_limit() -> None:
    leader = Leader(2, delivery_count_limit=3)
    leader.acquire()
    leader.acknowledge(1, 1, ACCEPT)
    for deliveries in (2, 3):
        leader.acknowledge(0, 0, RELEASE)
        assert leader.acquire() == [AcquiredRecords(0, 0, deliveries)]
    leader.acknowledge(0, 0, RELEASE)
    assert leader.written[-1] == StateBatch(0, 0, ARCHIVED, 3)
    assert (leader.acquire(), leader.partition.start) == ([], 2)


def test_repeatedly_redelivered_batch_is_delivered_in_smaller_parts() -> None:
    leader = Leader(1, size=8)
    sizes = []
    for _ in range(5):
        first, last, _ = leader.acquire()[0]
        sizes.append(last - first + 1)
        leader.acknowledge(first, last, RELEASE)
    assert sizes == [8, 8, 8, 4, 1]


def test_closing_a_session_releases_its_records() -> None:
    leader = Leader(3, delivery_count_limit=2)
    leader.acquire()
    leader.acknowledge(0, 0, ACCEPT)
    for left in ([AcquiredRecords(1, 2, 2)], []):
        leader.partition.complete_write(leader.partition.release("a", leader.settings), True)
        assert leader.acquire() == left


def test_acquisition_respects_max_records_and_the_lock_limit() -> None:
    leader = Leader(4, size=3, max_record_locks=5)
    assert leader.acquire(max_records=1) == [AcquiredRecords(0, 2, 1)]
    assert leader.acquire(max_records=1, is_strict=True) == [AcquiredRecords(3, 3, 1)]
    assert leader.acquire() == [AcquiredRecords(4, 5, 1)]
    assert leader.acquire() == []
    leader.acknowledge(0, 2, ACCEPT)
    assert leader.acquire(batch_size=1) == [AcquiredRecords(6, 8, 1)]


def test_dead_letter_record_is_complete_only_after_it_is_archived() -> None:
    leader = Leader(3, delivery_count_limit=1)
    leader.settings = leader.settings._replace(dead_letter_topic="dlq.g")
    leader.acquire()
    leader.acknowledge(0, 2, REJECT, RELEASE, ACCEPT)
    assert leader.partition.pending_dead_letters == [
        DeadLetterBatch(0, 0, 1, True),
        DeadLetterBatch(1, 1, 1, False),
    ]
    assert (leader.acquire(), leader.partition.start, leader.partition.complete_count) == ([], 0, 1)
    leader.restart()
    dead_letters = leader.partition.pending_dead_letters
    assert dead_letters == [DeadLetterBatch(0, 1, 1, False)]
    changes = leader.partition.archive(dead_letters)
    assert (leader.partition.pending_dead_letters, leader.partition.start) == ([], 0)
    leader.partition.complete_write(changes, True)
    assert leader.partition.start == 3


def test_rest_of_a_partly_acquired_batch_is_available_at_the_lock_limit() -> None:
    leader = Leader(3, size=4, max_record_locks=2)
    assert leader.acquire(max_records=1, is_strict=True) == [AcquiredRecords(0, 0, 1)]
    assert leader.acquire(max_records=9, is_strict=True) == [AcquiredRecords(1, 3, 1)]
    assert leader.acquire() == []


def test_redelivery_respects_batch_boundaries_unless_strict() -> None:
    leader = Leader(2, size=6)
    leader.acquire()
    leader.acknowledge(0, 11, *[ACCEPT, RELEASE] * 6)
    assert leader.acquire(max_records=1, is_strict=True) == [AcquiredRecords(1, 1, 2)]
    assert leader.acquire(max_records=1) == [AcquiredRecords(3, 3, 2), AcquiredRecords(5, 5, 2)]


def test_acquired_ranges_are_split_at_batch_boundaries() -> None:
    assert Leader(4, size=3).acquire(batch_size=4) == [AcquiredRecords(0, 5, 1), AcquiredRecords(6, 11, 1)]


def test_skipped_batches_and_offset_gaps_are_complete() -> None:
    leader = Leader(4)
    leader.spans[0] = BatchSpan(0, 0, is_skipped=True)
    leader.spans[2] = BatchSpan(2, 2, is_skipped=True)
    del leader.spans[1]
    assert leader.acquire() == [AcquiredRecords(3, 3, 1)]
    assert leader.partition.start == 3


def test_start_offset_follows_the_log_start_offset() -> None:
    leader = Leader(5)
    leader.acquire(max_records=3)
    leader.partition.advance_start_offset(2)
    leader.acknowledge(0, 2, ACCEPT)
    assert leader.partition.start == 3
    leader.partition.advance_start_offset(9)
    assert (leader.partition.next_offset, leader.partition.in_flight) == (9, [])


def test_random_histories_lose_no_record_and_redeliver_no_accepted_one() -> None:
    """Across lock expiries and leader restarts, each record has at most one holder and is finally accepted."""
    for seed in range(150):
        rng = seeded_random(seed)
        leader = Leader(
            12, size=rng.choice((1, 3)), delivery_count_limit=10, max_record_locks=rng.choice((4, 100))
        )
        holders: dict[int, str] = {}
        accepted: set[int] = set()
        for _ in range(60):
            member = rng.choice("abc")
            held = sorted(offset for offset, holder in holders.items() if holder == member)
            step = rng.randrange(10)
            if step < 5:
                for first, last, _ in leader.acquire(
                    member, rng.randrange(1, 9), is_strict=rng.random() < 0.5
                ):
                    for offset in range(first, last + 1):
                        assert offset not in holders
                        assert offset not in accepted
                        holders[offset] = member
            elif step < 8 and held:
                offset = rng.choice(held)
                kind = rng.choice((ACCEPT, RELEASE))
                leader.acknowledge(offset, offset, kind, member=member)
                del holders[offset]
                accepted |= {offset} if kind == ACCEPT else set()
            elif step == 8:
                leader.restart()
                holders.clear()
            else:
                leader.now_ms += 600
                changes = leader.partition.expire_locks(leader.settings, leader.now_ms)
                leader.partition.complete_write(changes, True)
                for first, last, _, _ in changes:
                    for offset in range(first, last + 1):
                        del holders[offset]
        leader.restart()
        leader.settings = SETTINGS._replace(delivery_count_limit=10)
        while acquired := leader.acquire():
            for first, last, _ in acquired:
                assert accepted.isdisjoint(range(first, last + 1))
                leader.acknowledge(first, last, ACCEPT)
                accepted.update(range(first, last + 1))
        assert accepted == set(range(leader.spans[-1].last + 1))
        assert {each.state for each in leader.written} <= {AVAILABLE, ACKNOWLEDGED}
