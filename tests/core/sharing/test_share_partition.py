"""Records of a partition are handed out to the members of a share group, and answered for."""

from __future__ import annotations

import random
from typing import Any

import pytest

from pykbroker.core.groups.share.rules import ShareSettings
from pykbroker.core.share_state.records import ACKNOWLEDGED, ACQUIRED, ARCHIVED, AVAILABLE, StateBatch
from pykbroker.core.sharing.acknowledgements import ACCEPT, REJECT, RELEASE, RENEW, AcknowledgementBatch
from pykbroker.core.sharing.acquisition import AcquireRequest, BatchSpan
from pykbroker.core.sharing.in_flight import AcquiredRecords
from pykbroker.core.sharing.partition import DeadLetterBatch, SharePartition
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

SETTINGS = ShareSettings(lock_ms=1_000)


class Leader:
    """A partition whose log has so many batches of `size` records. now_ms: virtual."""

    def __init__(self, batches: int = 10, size: int = 1, **settings: int) -> None:
        self.spans = [BatchSpan(at * size, at * size + size - 1) for at in range(batches)]
        self.settings = SETTINGS._replace(**settings)
        self.shared = SharePartition(0)
        self.now_ms = 0
        self.written: list[StateBatch] = []

    def take(self, member: str = "a", most: int = 500, **wish: bool | int) -> list[AcquiredRecords]:
        shared = self.shared
        if not shared.can_acquire(self.settings):
            return []
        offset = shared.next_offset
        spans = [span for span in self.spans if span.last >= offset]
        return shared.acquire(AcquireRequest(member, most, **wish), self.settings, offset, spans, self.now_ms)

    def say(self, first: int, last: int, *types: int, member: str = "a", is_written: bool = True) -> None:
        changes = self.shared.acknowledge(
            member, [AcknowledgementBatch(first, last, types)], self.settings, self.now_ms
        )
        self.shared.complete_write(changes, is_written)
        if is_written:
            self.written += changes

    def restart(self) -> None:
        self.shared = SharePartition(0, self.written)


def test_records_are_held_by_one_member_at_a_time() -> None:
    leader = Leader()
    assert leader.take(most=4) == [AcquiredRecords(0, 3, 1)]
    assert leader.take("b") == [AcquiredRecords(4, 9, 1)]
    assert leader.take() == []


def test_what_is_released_comes_again_and_the_rest_does_not() -> None:
    leader = Leader(4)
    leader.take()
    leader.say(0, 3, ACCEPT, RELEASE, REJECT, RELEASE)
    assert leader.shared.start == 1
    assert leader.take("b") == [AcquiredRecords(1, 1, 2), AcquiredRecords(3, 3, 2)]


def test_a_hold_ends_with_its_time_unless_it_is_renewed() -> None:
    leader = Leader(2)
    leader.take()
    leader.now_ms = 900
    leader.say(1, 1, RENEW)
    leader.now_ms = 1_000
    assert leader.shared.next_lock_expiry_ms == 1_000
    changes = leader.shared.expire_locks(leader.settings, 1_000)
    assert changes == [StateBatch(0, 0, AVAILABLE, 1)]
    assert leader.shared.next_lock_expiry_ms == 1_900
    with pytest.raises(ApiError):
        leader.say(0, 0, ACCEPT)
    assert leader.take("b") == []  # who accepts it could be overtaken by what is being written
    leader.shared.complete_write(changes, True)
    assert leader.take("b") == [AcquiredRecords(0, 0, 2)]


@pytest.mark.parametrize(
    ("said", "error"),
    [
        ((0, 0, "b"), ErrorCode.INVALID_RECORD_STATE),
        ((3, 9, "a"), ErrorCode.INVALID_REQUEST),
        ((9, 9, "a"), ErrorCode.INVALID_REQUEST),
    ],
)
def test_who_answers_for_what_he_does_not_hold(said: tuple[int, int, str], error: ErrorCode) -> None:
    leader = Leader()
    leader.take(most=4)
    first, last, member = said
    with pytest.raises(ApiError) as refusal:
        leader.say(first, last, ACCEPT, member=member)
    assert refusal.value.code is error
    leader.say(0, 3, ACCEPT)
    assert leader.shared.start == 4


def test_records_whose_state_nobody_knows_are_free() -> None:
    leader = Leader(3)
    leader.shared = SharePartition(0, [StateBatch(0, 0, ACQUIRED, 1), StateBatch(1, 1, 99, 1)])
    assert [handed.first for handed in leader.take()] == [0, 1, 2]


def test_of_millions_of_records_only_those_that_are_held_are_looked_at() -> None:
    leader = Leader(4)
    leader.take(most=4)
    leader.say(0, 0, ACCEPT)

    class Types(list[int]):
        """Of which all but a few are never asked for."""

        def __getitem__(self, at: Any) -> Any:
            assert isinstance(at, slice)
            assert at.stop - at.start <= 5
            return super().__getitem__(at)

    with pytest.raises(ApiError) as refusal:
        leader.shared.acknowledge(
            "a", [AcknowledgementBatch(0, 9_999, Types([ACCEPT, RELEASE] * 5_000))], SETTINGS, 0
        )
    assert refusal.value.code is ErrorCode.INVALID_REQUEST
    leader.say(0, 3, RELEASE, ACCEPT, RELEASE, ACCEPT)
    assert leader.take("b") == [AcquiredRecords(2, 2, 2)]


def test_one_wrong_answer_changes_nothing_of_the_others() -> None:
    leader = Leader(4)
    leader.take()
    twice = [AcknowledgementBatch(0, 1, [ACCEPT]), AcknowledgementBatch(1, 1, [ACCEPT])]
    with pytest.raises(ApiError):
        leader.shared.acknowledge("a", twice, SETTINGS, 0)
    leader.say(0, 3, ACCEPT)
    assert not leader.shared.in_flight


def test_what_could_not_be_written_is_held_still() -> None:
    leader = Leader(2)
    leader.take()
    leader.say(0, 1, ACCEPT, is_written=False)
    assert leader.take("b") == []
    leader.say(0, 1, ACCEPT)
    assert leader.shared.start == 2


def test_while_it_is_written_nobody_gets_it() -> None:
    leader = Leader(1)
    leader.take()
    shared = leader.shared
    changes = shared.acknowledge("a", [AcknowledgementBatch(0, 0, [RELEASE])], SETTINGS, 0)
    assert (leader.take("b"), shared.expire_locks(SETTINGS, 5_000)) == ([], [])
    shared.complete_write(changes, True)
    assert leader.take("b") == [AcquiredRecords(0, 0, 2)]


def test_a_record_that_is_never_accepted_is_given_up() -> None:
    leader = Leader(2, delivery_count_limit=3)
    leader.take()
    leader.say(1, 1, ACCEPT)
    for deliveries in (2, 3):
        leader.say(0, 0, RELEASE)
        assert leader.take() == [AcquiredRecords(0, 0, deliveries)]
    leader.say(0, 0, RELEASE)
    assert leader.written[-1] == StateBatch(0, 0, ARCHIVED, 3)
    assert (leader.take(), leader.shared.start) == ([], 2)


def test_a_batch_that_comes_back_often_comes_in_ever_smaller_parts() -> None:
    leader = Leader(1, size=8)
    sizes = []
    for _ in range(5):
        first, last, _ = leader.take()[0]
        sizes.append(last - first + 1)
        leader.say(first, last, RELEASE)
    assert sizes == [8, 8, 8, 4, 1]


def test_an_ended_session_gives_everything_back_as_if_it_had_released_it() -> None:
    leader = Leader(3, delivery_count_limit=2)
    leader.take()
    leader.say(0, 0, ACCEPT)
    for left in ([AcquiredRecords(1, 2, 2)], []):
        leader.shared.complete_write(leader.shared.release("a", leader.settings), True)
        assert leader.take() == left


def test_limits() -> None:
    leader = Leader(4, size=3, max_record_locks=5)
    assert leader.take(most=1) == [AcquiredRecords(0, 2, 1)]
    assert leader.take(most=1, is_strict=True) == [AcquiredRecords(3, 3, 1)]
    assert leader.take() == [AcquiredRecords(4, 5, 1)]
    assert leader.take() == []
    leader.say(0, 2, ACCEPT)
    assert leader.take(batch_size=1) == [AcquiredRecords(6, 8, 1)]


def test_what_is_given_up_is_done_when_it_stands_elsewhere() -> None:
    leader = Leader(3, delivery_count_limit=1)
    leader.settings = leader.settings._replace(dead_letter_topic="dlq.g")
    leader.take()
    leader.say(0, 2, REJECT, RELEASE, ACCEPT)
    assert leader.shared.pending_dead_letters == [
        DeadLetterBatch(0, 0, 1, True),
        DeadLetterBatch(1, 1, 1, False),
    ]
    assert (leader.take(), leader.shared.start, leader.shared.complete_count) == ([], 0, 1)
    leader.restart()
    given_up = leader.shared.pending_dead_letters
    assert given_up == [DeadLetterBatch(0, 1, 1, False)]
    changes = leader.shared.archive(given_up)
    assert (leader.shared.pending_dead_letters, leader.shared.start) == ([], 0)
    leader.shared.complete_write(changes, True)
    assert leader.shared.start == 3


def test_a_batch_that_was_cut_is_no_longer_new() -> None:
    leader = Leader(3, size=4, max_record_locks=2)
    assert leader.take(most=1, is_strict=True) == [AcquiredRecords(0, 0, 1)]
    assert leader.take(most=9, is_strict=True) == [AcquiredRecords(1, 3, 1)]
    assert leader.take() == []


def test_batches_come_back_whole_too() -> None:
    leader = Leader(2, size=6)
    leader.take()
    leader.say(0, 11, *[ACCEPT, RELEASE] * 6)
    assert leader.take(most=1, is_strict=True) == [AcquiredRecords(1, 1, 2)]
    assert leader.take(most=1) == [AcquiredRecords(3, 3, 2), AcquiredRecords(5, 5, 2)]


def test_rows_are_split_between_batches() -> None:
    assert Leader(4, size=3).take(batch_size=4) == [AcquiredRecords(0, 5, 1), AcquiredRecords(6, 11, 1)]


def test_what_nobody_gets_is_done() -> None:
    leader = Leader(4)
    leader.spans[0] = BatchSpan(0, 0, is_skipped=True)
    leader.spans[2] = BatchSpan(2, 2, is_skipped=True)
    del leader.spans[1]
    assert leader.take() == [AcquiredRecords(3, 3, 1)]
    assert leader.shared.start == 3


def test_the_log_begins_later() -> None:
    leader = Leader(5)
    leader.take(most=3)
    leader.shared.advance_start_offset(2)
    leader.say(0, 2, ACCEPT)
    assert leader.shared.start == 3
    leader.shared.advance_start_offset(9)
    assert (leader.shared.next_offset, leader.shared.in_flight) == (9, [])


def test_no_history_loses_a_record_or_gives_one_twice() -> None:
    """Whatever members do, and whoever leads: each record is held by one member, and is done when it was accepted."""
    for seed in range(150):
        rng = random.Random(seed)
        leader = Leader(
            12, size=rng.choice((1, 3)), delivery_count_limit=10, max_record_locks=rng.choice((4, 100))
        )
        holders: dict[int, str] = {}
        accepted: set[int] = set()
        for _ in range(60):
            member = rng.choice("abc")
            mine = sorted(offset for offset, holder in holders.items() if holder == member)
            step = rng.randrange(10)
            if step < 5:
                for first, last, _ in leader.take(member, rng.randrange(1, 9), is_strict=rng.random() < 0.5):
                    for offset in range(first, last + 1):
                        assert offset not in holders
                        assert offset not in accepted
                        holders[offset] = member
            elif step < 8 and mine:
                offset = rng.choice(mine)
                kind = rng.choice((ACCEPT, RELEASE))
                leader.say(offset, offset, kind, member=member)
                del holders[offset]
                accepted |= {offset} if kind == ACCEPT else set()
            elif step == 8:
                leader.restart()
                holders.clear()
            else:
                leader.now_ms += 600
                changes = leader.shared.expire_locks(leader.settings, leader.now_ms)
                leader.shared.complete_write(changes, True)
                for first, last, _, _ in changes:
                    for offset in range(first, last + 1):
                        del holders[offset]
        leader.restart()
        leader.settings = SETTINGS._replace(delivery_count_limit=10)
        while handed := leader.take():
            for first, last, _ in handed:
                assert accepted.isdisjoint(range(first, last + 1))
                leader.say(first, last, ACCEPT)
                accepted.update(range(first, last + 1))
        assert accepted == set(range(leader.spans[-1].last + 1))
        assert {each.state for each in leader.written} <= {AVAILABLE, ACKNOWLEDGED}
