"""Tests of incremental fetch sessions (KIP-227)."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import count
from typing import Any

import pytest

from pykbroker.core.fetch_sessions import (
    EVICTION_MS,
    MAX_EPOCH,
    FetchPlan,
    FetchSessionCache,
    next_epoch,
    requested_partitions,
)
from wire.errors import ErrorCode


@dataclass
class FetchPartition:
    partition: int
    fetch_offset: int = 0
    partition_max_bytes: int = 1000
    current_leader_epoch: int = -1
    last_fetched_epoch: int = -1
    log_start_offset: int = -1


@dataclass
class Topic:
    topic: str
    partitions: list[Any]
    topic_id: bytes = bytes(16)


@dataclass
class Request:
    session_id: int = 0
    session_epoch: int = 0
    topics: list[Topic] = field(default_factory=list)
    forgotten_topics_data: list[Topic] = field(default_factory=list)


@dataclass
class Diverging:
    epoch: int = -1


@dataclass
class PartitionResponse:
    high_watermark: int = 0
    log_start_offset: int = 0
    records: bytes = b""
    error_code: int = 0
    preferred_read_replica: int = -1
    diverging_epoch: Diverging = field(default_factory=Diverging)


def full(*indexes: int, topic: str = "t", epoch: int = 0, session_id: int = 0) -> Request:
    return Request(session_id, epoch, [Topic(topic, [FetchPartition(index) for index in indexes])])


class Broker:
    """Calls a FetchSessionCache as the Fetch handler does."""

    def __init__(self, slots: int = 10) -> None:
        self.ids = count(100)
        self.sessions = FetchSessionCache(slots, lambda: next(self.ids))
        self.now_ms = 0
        self.responses: dict[tuple[Any, int], PartitionResponse] = {}

    def begin(self, request: Request, topic_ids: bool = False, privileged: bool = False) -> FetchPlan:
        return self.sessions.begin(
            request, requested_partitions(request, topic_ids), topic_ids, privileged, self.now_ms
        )

    def finish(self, plan: FetchPlan, topic_ids: bool = False) -> tuple[ErrorCode, int, list[int]]:
        responses = [
            (each, self.responses.get(each.key, PartitionResponse())) for each in plan.active_partitions()
        ]
        error, session_id, sent = self.sessions.finish(plan, responses, topic_ids, self.now_ms)
        return error, session_id, [each.index for each, _ in sent]

    def fetch(self, request: Request, **options: bool) -> tuple[ErrorCode, int, list[int]]:
        return self.finish(self.begin(request, **options), options.get("topic_ids", False))

    def open(self, *indexes: int, **options: Any) -> int:
        privileged = options.pop("privileged", False)
        error, session_id, _ = self.fetch(full(*indexes, **options), privileged=privileged)
        assert error == ErrorCode.NONE
        return session_id


def test_full_fetch_opens_a_session_and_returns_every_partition() -> None:
    broker = Broker()
    assert broker.fetch(full(0, 1, 2)) == (ErrorCode.NONE, 100, [0, 1, 2])
    assert broker.sessions.partition_count == 3


def test_final_epoch_and_old_versions_are_sessionless() -> None:
    broker = Broker()
    assert broker.fetch(full(0, 1, epoch=-1)) == (ErrorCode.NONE, 0, [0, 1])
    assert broker.sessions.partition_count == 0


def test_incremental_fetch_returns_only_changes() -> None:
    broker = Broker()
    session = broker.open(0, 1, 2, 3)
    assert broker.fetch(Request(session, 1)) == (ErrorCode.NONE, session, [])
    broker.responses = {
        ("t", 0): PartitionResponse(records=b"x"),
        ("t", 2): PartitionResponse(high_watermark=7),
        ("t", 3): PartitionResponse(log_start_offset=2),
    }
    assert broker.fetch(Request(session, 2)) == (ErrorCode.NONE, session, [0, 2, 3])
    broker.responses[("t", 0)] = PartitionResponse()
    assert broker.fetch(Request(session, 3)) == (ErrorCode.NONE, session, []), (
        "the changes were already reported"
    )


def test_diverging_epoch_and_preferred_replica_are_always_returned() -> None:
    broker = Broker()
    session = broker.open(0, 1, 2)
    broker.responses = {
        ("t", 0): PartitionResponse(diverging_epoch=Diverging(3)),
        ("t", 1): PartitionResponse(preferred_read_replica=2),
    }
    assert broker.fetch(Request(session, 1)) == (ErrorCode.NONE, session, [0, 1])
    assert broker.fetch(Request(session, 2)) == (ErrorCode.NONE, session, [0, 1])


def test_partition_error_is_repeated_and_its_recovery_is_reported() -> None:
    broker = Broker()
    broker.responses = {("t", 0): PartitionResponse(high_watermark=5)}
    session = broker.open(0)
    broker.responses = {("t", 0): PartitionResponse(high_watermark=-1, error_code=6)}
    assert broker.fetch(Request(session, 1))[2] == [0]
    assert broker.fetch(Request(session, 2))[2] == [0]
    broker.responses = {("t", 0): PartitionResponse(high_watermark=5)}
    assert broker.fetch(Request(session, 3))[2] == [0]
    assert broker.fetch(Request(session, 4))[2] == []


def test_partitions_are_added_changed_and_forgotten() -> None:
    broker = Broker()
    session = broker.open(0, 1)
    request = Request(
        session, 1, [Topic("t", [FetchPartition(1, fetch_offset=9, last_fetched_epoch=4), FetchPartition(5)])]
    )
    request.forgotten_topics_data = [Topic("t", [0]), Topic("other", [3])]
    plan = broker.begin(request)
    assert [
        (each.index, each.fetch_offset, each.last_fetched_epoch) for each in plan.active_partitions()
    ] == [
        (1, 9, 4),
        (5, 0, -1),
    ]
    assert broker.finish(plan) == (ErrorCode.NONE, session, [5]), "a new partition's offsets are reported"


def test_partition_with_records_moves_to_the_end() -> None:
    broker = Broker()
    session = broker.open(0, 1, 2)
    broker.responses = {("t", 0): PartitionResponse(records=b"x")}
    broker.fetch(Request(session, 1))
    assert [each.index for each in broker.begin(Request(session, 2)).active_partitions()] == [1, 2, 0]


def test_last_entry_of_a_duplicate_partition_wins() -> None:
    broker = Broker()
    plan = broker.begin(
        Request(topics=[Topic("t", [FetchPartition(0, 1), FetchPartition(1), FetchPartition(0, 2)])])
    )
    assert [(each.index, each.fetch_offset) for each in plan.active_partitions()] == [(0, 2), (1, 0)]


def test_epochs_increase_and_a_wrong_one_is_rejected() -> None:
    broker = Broker()
    session = broker.open(0)
    assert broker.fetch(Request(session, 2)) == (ErrorCode.INVALID_FETCH_SESSION_EPOCH, 0, [])
    assert broker.fetch(Request(session, 1))[0] == ErrorCode.NONE
    assert broker.fetch(Request(session, 1))[0] == ErrorCode.INVALID_FETCH_SESSION_EPOCH, "a repeated request"
    assert broker.fetch(Request(session, 2))[0] == ErrorCode.NONE


def test_epoch_wraps_to_one() -> None:
    assert [next_epoch(1), next_epoch(MAX_EPOCH - 1), next_epoch(MAX_EPOCH)] == [2, MAX_EPOCH, 1]


def test_unknown_session_is_rejected() -> None:
    assert Broker().fetch(Request(77, 1)) == (ErrorCode.FETCH_SESSION_ID_NOT_FOUND, 0, [])


def test_session_cannot_switch_between_topic_names_and_ids() -> None:
    broker = Broker()
    by_name = broker.open(0)
    assert broker.fetch(Request(by_name, 1), topic_ids=True)[0] == ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    by_id = broker.fetch(full(0), topic_ids=True)[1]
    assert broker.fetch(Request(by_id, 1))[0] == ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    assert broker.fetch(Request(by_id, 1), topic_ids=True)[0] == ErrorCode.NONE, "an error changes nothing"


def test_fetch_overtaken_by_another_connection_gets_an_error() -> None:
    broker = Broker()
    session = broker.open(0)
    waiting = broker.begin(Request(session, 1))
    assert broker.fetch(Request(session, 2))[0] == ErrorCode.NONE
    assert broker.finish(waiting) == (ErrorCode.INVALID_FETCH_SESSION_EPOCH, session, [])


@pytest.mark.parametrize("epoch", [0, -1])
def test_full_fetch_that_names_a_session_closes_it(epoch: int) -> None:
    broker = Broker()
    session = broker.open(0)
    broker.fetch(full(0, session_id=session, epoch=epoch))
    assert broker.fetch(Request(session, 1))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_session_without_partitions_is_closed() -> None:
    broker = Broker()
    session = broker.open(0)
    request = Request(session, 1, forgotten_topics_data=[Topic("t", [0])])
    assert broker.fetch(request) == (ErrorCode.NONE, 0, [])
    assert broker.fetch(Request(session, 2))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_fetch_that_empties_its_session_is_sessionless() -> None:
    broker = Broker()
    session = broker.open(0)
    request = Request(session, 1, [Topic("t", [FetchPartition(0, fetch_offset=5), FetchPartition(1)])])
    request.forgotten_topics_data = [Topic("t", [0, 1])]
    plan = broker.begin(request)
    assert [(each.index, each.fetch_offset) for each in plan.active_partitions()] == [(0, 5), (1, 0)]
    assert broker.finish(plan) == (ErrorCode.NONE, 0, [0, 1])
    assert broker.fetch(Request(session, 2))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_full_cache_of_young_sessions_gives_no_session() -> None:
    broker = Broker(slots=2)
    broker.open(0)
    broker.open(0)
    assert broker.fetch(full(0, 1, 2)) == (ErrorCode.NONE, 0, [0, 1, 2])


def test_cache_without_slots_gives_no_session() -> None:
    assert Broker(slots=0).fetch(full(0)) == (ErrorCode.NONE, 0, [0])


def test_stale_session_is_evicted_by_any_new_one() -> None:
    broker = Broker(slots=2)
    stale, used = broker.open(0, 1, 2), broker.open(0)
    broker.now_ms = EVICTION_MS
    broker.fetch(Request(used, 1))
    broker.now_ms = EVICTION_MS + 1
    assert broker.open(0) != 0
    assert broker.fetch(Request(stale, 1))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert broker.fetch(Request(used, 2))[0] == ErrorCode.NONE


def test_smallest_old_session_is_evicted_by_a_larger_one() -> None:
    broker = Broker(slots=2)
    small, big = broker.open(0), broker.open(0, 1, 2)
    broker.now_ms = EVICTION_MS
    for session in (small, big):
        broker.fetch(Request(session, 1))
    broker.now_ms = EVICTION_MS + 1
    assert broker.open(0, 1) != 0
    assert broker.fetch(Request(small, 2))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert broker.open(5) == 0, "the new session is smaller than the remaining old one"


def test_follower_evicts_a_young_consumer_but_no_young_follower() -> None:
    broker = Broker(slots=2)
    consumer = broker.open(0, 1, 2)
    broker.open(0, privileged=True)
    assert broker.open(0, privileged=True) != 0
    assert broker.fetch(Request(consumer, 1))[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert broker.open(0, 1, privileged=True) == 0


def test_session_id_is_nonzero_and_unique() -> None:
    ids = iter([0, 5, 5, 0, 1 << 31, 6 | 1 << 40])
    sessions = FetchSessionCache(10, lambda: next(ids))
    session_ids = [
        sessions.finish(sessions.begin(full(0), {}, False, False, 0), [], False, 0)[1],
        sessions.finish(sessions.begin(full(0), {}, False, False, 0), [], False, 0)[1],
    ]
    assert session_ids == [5, 6]


def test_total_cached_partitions_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request over the limit gets no session. A session that grows past it is closed, which frees its share."""
    monkeypatch.setattr("pykbroker.core.fetch_sessions.MAX_CACHED_PARTITIONS", 5)
    broker = Broker(slots=10)
    first, second = broker.open(0, 1), broker.open(0, 1)
    assert 0 not in (first, second)
    assert broker.open(0, 1) == 0
    assert broker.open(0) != 0
    grown = broker.fetch(Request(first, 1, topics=[Topic("t", [FetchPartition(7)])]))
    assert grown[0] == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert broker.open(0, 1) != 0  # The closed session's share is free.
    assert broker.open(*range(6)) == 0


def test_update_of_its_own_partitions_keeps_a_session_in_a_full_cache(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pykbroker.core.fetch_sessions.MAX_CACHED_PARTITIONS", 4)
    broker = Broker()
    sessions = [broker.open(0, 1), broker.open(0, 1)]
    for session in sessions:
        assert broker.fetch(full(0, 1, session_id=session, epoch=1)) == (ErrorCode.NONE, session, [])


@pytest.mark.parametrize(
    ("is_other_alive", "is_follower", "survives"),
    [(False, False, True), (True, True, True), (True, False, False)],
)
def test_growing_session_evicts_like_a_new_one(
    monkeypatch: pytest.MonkeyPatch, is_other_alive: bool, is_follower: bool, survives: bool
) -> None:
    monkeypatch.setattr("pykbroker.core.fetch_sessions.MAX_CACHED_PARTITIONS", 4)
    broker = Broker()
    growing = broker.open(0, privileged=is_follower)
    other = broker.open(0, 1, 2)
    broker.now_ms += EVICTION_MS + 1
    if is_other_alive:
        broker.fetch(Request(other, 1))
    error, _, _ = broker.fetch(full(1, session_id=growing, epoch=1), privileged=is_follower)
    assert error == (ErrorCode.NONE if survives else ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
    assert broker.sessions.partition_count == (2 if survives else 3)


def test_session_that_outgrows_the_whole_cache_evicts_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.core.fetch_sessions.MAX_CACHED_PARTITIONS", 4)
    broker = Broker()
    growing = broker.open(0, 1)
    other = broker.open(0)
    broker.now_ms += EVICTION_MS + 1
    broker.fetch(Request(other, 1))
    error, _, _ = broker.fetch(full(2, 3, 4, session_id=growing, epoch=1))
    assert error == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert broker.fetch(Request(other, 2)) == (ErrorCode.NONE, other, [])


def test_partition_tracks_whether_its_request_was_reported() -> None:
    """A reported partition is left out of responses until it changes."""
    broker = Broker()
    session = broker.open(0, 1, 2)
    broker.finish(broker.begin(Request(session, 1)))
    plan = broker.begin(Request(session, 2, [Topic("t", [FetchPartition(1, fetch_offset=5)])]))
    assert {each.index: each.is_reported for each in plan.active_partitions()} == {0: True, 1: False, 2: True}
    broker.responses["t", 2] = PartitionResponse(error_code=6)
    broker.finish(plan)
    reported = {
        each.index: each.is_reported for each in broker.begin(Request(session, 3)).active_partitions()
    }
    assert reported == {0: True, 1: True, 2: False}


@pytest.mark.parametrize("is_follower", [False, True])
def test_new_leader_epoch_repeats_the_offsets_only_for_a_follower(is_follower: bool) -> None:
    """A follower drops a response of the former epoch."""
    cache = FetchSessionCache(10, lambda: 7)
    counts = []
    for session_epoch, leader_epoch in enumerate([3, 3, 4]):
        request = Request(
            7, session_epoch, [Topic("t", [FetchPartition(0, current_leader_epoch=leader_epoch)])]
        )
        plan = cache.begin(request, requested_partitions(request, False), False, is_follower, 0)
        responses = [(each, PartitionResponse(high_watermark=5)) for each in plan.active_partitions()]
        _, _, sent = cache.finish(plan, responses, False, 0)
        counts.append(len(sent))
    assert counts == [1, 0, int(is_follower)]
