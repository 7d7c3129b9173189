"""Tests of the share coordinator's state machine, and of replaying its records."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from pykbroker.core.coordinator_machine import ImageChanged, Ticket
from pykbroker.core.share_state.batches import combine_batches
from pykbroker.core.share_state.commands import (
    DeleteBefore,
    DeleteState,
    InitializeState,
    ReadResult,
    ReadState,
    ReadSummary,
    SnapshotAll,
    StateSummary,
    WriteState,
)
from pykbroker.core.share_state.machine import ShareCoordinatorRules, ShareStateMachine
from pykbroker.core.share_state.records import (
    ACKNOWLEDGED,
    AVAILABLE,
    ShareKey,
    SnapshotRecord,
    StateBatch,
    decode,
    encode,
)
from tests.support.core.group_driver import cluster, topic_id
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode

KEY = ShareKey("g", topic_id("t"), 0)
DONE = StateBatch(0, 4, ACKNOWLEDGED, 1)


class ShareCoordinator:
    """Runs a ShareStateMachine and keeps the records that it writes."""

    def __init__(self, updates_per_snapshot: int = 500) -> None:
        self.rules = ShareCoordinatorRules(updates_per_snapshot)
        self.machine = ShareStateMachine(self.rules)
        self.log: list[Any] = []
        self.effects: list[Any] = []
        self.call(ImageChanged(cluster(t=1)))

    def call(self, command: Any) -> Any:
        decision = self.machine.decide(command, 1_000, Ticket(1))
        for record in decision.records:
            self.machine.apply(record)
            self.log.append(encode(record))
        assert self.replayed() == self.machine.states
        self.effects += decision.effects
        return decision.replies[0].result

    def replayed(self) -> dict[ShareKey, Any]:
        other = ShareStateMachine(self.rules)
        for key, value in self.log:
            record = decode(key, value)
            assert record is not None
            other.apply(record)
        return other.states


def write(start: int, *batches: StateBatch, epoch: int = 1, leader: int = 3) -> WriteState:
    return WriteState(KEY, epoch, leader, start, 0, batches)


def initialized_coordinator(**rules: int) -> ShareCoordinator:
    coordinator = ShareCoordinator(**rules)
    assert coordinator.call(InitializeState(KEY, 1)) is ErrorCode.NONE
    assert coordinator.call(ReadState(KEY, 3)) == ReadResult(epoch=1)
    return coordinator


def test_written_state_is_readable_and_survives_replay() -> None:
    coordinator = initialized_coordinator()
    assert coordinator.call(write(0, DONE)) is ErrorCode.NONE
    assert coordinator.call(write(5, StateBatch(7, 7, AVAILABLE, 2))) is ErrorCode.NONE
    assert coordinator.call(ReadState(KEY, 3)) == ReadResult(
        epoch=1, start_offset=5, batches=(StateBatch(7, 7, AVAILABLE, 2),)
    )
    assert coordinator.replayed() == coordinator.machine.states


def test_summary_has_a_complete_count_only_with_a_start_offset() -> None:
    coordinator = ShareCoordinator()
    coordinator.call(InitializeState(KEY, 1))
    assert coordinator.call(ReadSummary(KEY)) == StateSummary(epoch=1)
    coordinator.call(InitializeState(KEY, 1, 5))
    assert coordinator.call(ReadSummary(KEY)) == StateSummary(epoch=1, start_offset=5, complete_count=0)


def test_late_write_does_not_lower_the_complete_count() -> None:
    """Otherwise the group's progress would appear to go backward."""
    coordinator = initialized_coordinator()
    coordinator.call(write(5, DONE)._replace(complete_count=3))
    for late in (write(2), write(5)):
        coordinator.call(late)
        assert coordinator.call(ReadSummary(KEY)).complete_count == 3
    coordinator.call(write(6))
    assert coordinator.call(ReadSummary(KEY)).complete_count == 0


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (write(0, DONE, leader=2), ErrorCode.FENCED_LEADER_EPOCH),
        (write(0, DONE, epoch=0), ErrorCode.FENCED_STATE_EPOCH),
        (write(0, DONE)._replace(key=KEY._replace(partition=1)), ErrorCode.INVALID_REQUEST),
        (InitializeState(KEY, 0), ErrorCode.FENCED_STATE_EPOCH),
        (InitializeState(KEY._replace(partition=1), 1), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        (ReadState(KEY, 2), ErrorCode.FENCED_LEADER_EPOCH),
        (write(0, DONE, leader=-1), ErrorCode.INVALID_REQUEST),
        (write(0, DONE, epoch=-1), ErrorCode.INVALID_REQUEST),
        (InitializeState(KEY, -1, 0), ErrorCode.INVALID_REQUEST),
        (ReadState(KEY, -1), ErrorCode.INVALID_REQUEST),
    ],
)
def test_stale_or_invalid_request_is_rejected_without_side_effects(command: Any, error: ErrorCode) -> None:
    coordinator = initialized_coordinator()
    before = dict(coordinator.machine.states)
    result = coordinator.call(command)
    assert (result.error if isinstance(result, ReadResult) else result) is error
    assert coordinator.machine.states == before


def test_late_release_does_not_undo_an_acknowledgement() -> None:
    """The response to the release was lost, so the leader repeated it and then wrote the next acknowledgement."""
    coordinator = initialized_coordinator()
    release = write(0, StateBatch(0, 9, AVAILABLE, 1))
    accepted = StateBatch(3, 4, ACKNOWLEDGED, 2)
    for each in (release, write(0, accepted), release):
        assert coordinator.call(each) is ErrorCode.NONE
    expected = StateBatch(0, 2, AVAILABLE, 1), accepted, StateBatch(5, 9, AVAILABLE, 1)
    assert coordinator.call(ReadState(KEY, 3)).batches == expected
    assert coordinator.replayed() == coordinator.machine.states


def test_late_write_or_initialization_does_not_move_the_start_offset_back() -> None:
    coordinator = initialized_coordinator()
    coordinator.call(write(0, DONE))
    coordinator.call(write(5, StateBatch(5, 5, ACKNOWLEDGED, 1)))
    late = write(0, StateBatch(7, 7, ACKNOWLEDGED, 1))
    assert coordinator.call(late) is ErrorCode.NONE
    assert coordinator.call(InitializeState(KEY, 2)) is ErrorCode.NONE
    expected = StateBatch(5, 5, ACKNOWLEDGED, 1), StateBatch(7, 7, ACKNOWLEDGED, 1)
    assert coordinator.call(ReadState(KEY, 3)) == ReadResult(epoch=1, start_offset=5, batches=expected)
    assert coordinator.replayed() == coordinator.machine.states
    assert coordinator.call(InitializeState(KEY, 2, start_offset=0)) is ErrorCode.NONE
    assert coordinator.call(ReadState(KEY, 3)) == ReadResult(epoch=2, start_offset=0)


def test_snapshot_is_written_after_the_configured_number_of_updates() -> None:
    coordinator = initialized_coordinator(updates_per_snapshot=3)
    for offset in range(5):
        coordinator.call(write(offset))
    kinds = [isinstance(decode(*each), SnapshotRecord) for each in coordinator.log]
    assert kinds == [True, False, False, False, True, False, False]
    assert coordinator.replayed() == coordinator.machine.states


def test_records_before_a_full_snapshot_can_be_deleted() -> None:
    coordinator = initialized_coordinator()
    coordinator.call(write(0, DONE))
    end = len(coordinator.log)
    coordinator.call(SnapshotAll(end))
    assert coordinator.effects == [DeleteBefore(end)]
    del coordinator.log[:end]
    assert coordinator.replayed() == coordinator.machine.states


def test_state_is_removed_by_request_or_topic_deletion() -> None:
    for end in (DeleteState(KEY), ImageChanged(cluster(), {"t": topic_id("t")})):
        coordinator = initialized_coordinator()
        coordinator.call(end)
        assert coordinator.replayed() == {}
    assert coordinator.call(ReadSummary(KEY)) == StateSummary(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def test_combined_batches_match_a_per_offset_model() -> None:
    rng = seeded_random(932)
    for _ in range(300):
        known: dict[int, tuple[int, int]] = {}
        batches: tuple[StateBatch, ...] = ()
        start = 0
        for _ in range(rng.randrange(1, 8)):
            first = rng.randrange(20)
            new = StateBatch(first, first + rng.randrange(6), rng.choice((0, 2, 4)), rng.randrange(3))
            start = max(start, rng.randrange(8))
            known.update(dict.fromkeys(range(new.first, new.last + 1), new[2:]))
            known = {offset: each for offset, each in known.items() if offset >= start}
            batches = combine_batches(batches, [new], start)
        actual = {offset: each[2:] for each in batches for offset in range(each.first, each.last + 1)}
        assert actual == known
        ends = pairwise(batches)
        assert all(a.last < b.first and (a.last + 1 < b.first or a[2:] != b[2:]) for a, b in ends)
