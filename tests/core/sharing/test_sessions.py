"""Sessions of share group members: a request names only what changes."""

from __future__ import annotations

import pytest

from pykbroker.core.sharing.sessions import (
    FINAL_EPOCH,
    INITIAL_EPOCH,
    MAX_EPOCH,
    ShareSessionCache,
    ShareSessionKey,
)
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicIdPartition
from wire.errors import ErrorCode

A, B = ShareSessionKey("g", "a"), ShareSessionKey("g", "b")
PLACES: list[TopicIdPartition] = [(b"t" * 16, index) for index in range(3)]


def test_partitions_come_and_go_and_take_turns() -> None:
    sessions = ShareSessionCache(10)
    assert sessions.open(A, PLACES[:2]).rotated_partitions() == [PLACES[1], PLACES[0]]
    session = sessions.update(A, 1, PLACES[2:], PLACES[:1])
    assert session.rotated_partitions() == [PLACES[1], PLACES[2]]
    assert sessions.update(A, 2).rotated_partitions() == [PLACES[2], PLACES[1]]


def test_what_a_member_has_asked_for_the_first_time_is_known() -> None:
    sessions = ShareSessionCache(10)
    session = sessions.open(A, PLACES[:2])
    assert session.unreported == {*PLACES[:2]}
    session.unreported.clear()
    sessions.update(A, 1, PLACES)  # two of them are not new
    assert session.unreported == {PLACES[2]}
    sessions.update(A, 2, forgotten=PLACES[2:])
    assert not session.unreported


def test_a_request_out_of_order_changes_nothing() -> None:
    sessions = ShareSessionCache(10)
    sessions.open(A, PLACES)
    for epoch in (2, MAX_EPOCH):
        with pytest.raises(ApiError) as refusal:
            sessions.update(A, epoch, forgotten=PLACES)
        assert refusal.value.code is ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert len(sessions.update(A, 1).partitions) == 3
    with pytest.raises(ApiError) as refusal:
        sessions.update(B, 1)
    assert refusal.value.code is ErrorCode.SHARE_SESSION_NOT_FOUND


def test_epochs_begin_again_after_the_last() -> None:
    sessions = ShareSessionCache(10)
    sessions.open(A, PLACES).epoch = MAX_EPOCH
    assert sessions.update(A, MAX_EPOCH).epoch == INITIAL_EPOCH + 1


def test_there_is_room_for_so_many() -> None:
    sessions = ShareSessionCache(1)
    sessions.open(A, PLACES)
    sessions.open(A, PLACES)  # anew
    with pytest.raises(ApiError) as refusal:
        sessions.open(B, PLACES)
    assert refusal.value.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED
    assert sessions.update(A, FINAL_EPOCH) is sessions.close(A)
    assert not sessions.count_by_group
    sessions.open(B, PLACES)
