"""Tests of share sessions, in which a request lists only the changed partitions."""

from __future__ import annotations

import pytest

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.sharing.sessions import (
    FINAL_EPOCH,
    INITIAL_EPOCH,
    MAX_EPOCH,
    ShareSessionCache,
    ShareSessionKey,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

A, B = ShareSessionKey("g", "a"), ShareSessionKey("g", "b")
PARTITIONS: list[TopicIdPartition] = [(b"t" * 16, index) for index in range(3)]


def test_partitions_are_added_forgotten_and_rotated() -> None:
    sessions = ShareSessionCache(10)
    assert sessions.open(A, PARTITIONS[:2]).rotated_partitions() == [PARTITIONS[1], PARTITIONS[0]]
    session = sessions.update(A, 1, PARTITIONS[2:], PARTITIONS[:1])
    assert session.rotated_partitions() == [PARTITIONS[1], PARTITIONS[2]]
    assert sessions.update(A, 2).rotated_partitions() == [PARTITIONS[2], PARTITIONS[1]]


def test_newly_added_partitions_are_tracked_as_unreported() -> None:
    sessions = ShareSessionCache(10)
    session = sessions.open(A, PARTITIONS[:2])
    assert session.unreported == {*PARTITIONS[:2]}
    session.unreported.clear()
    sessions.update(A, 1, PARTITIONS)  # Two of the partitions are already in the session.
    assert session.unreported == {PARTITIONS[2]}
    sessions.update(A, 2, forgotten=PARTITIONS[2:])
    assert not session.unreported


def test_wrong_epoch_or_unknown_session_is_rejected_without_side_effects() -> None:
    sessions = ShareSessionCache(10)
    sessions.open(A, PARTITIONS)
    for epoch in (2, MAX_EPOCH):
        with pytest.raises(ApiError) as refusal:
            sessions.update(A, epoch, forgotten=PARTITIONS)
        assert refusal.value.code is ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert len(sessions.update(A, 1).partitions) == 3
    with pytest.raises(ApiError) as refusal:
        sessions.update(B, 1)
    assert refusal.value.code is ErrorCode.SHARE_SESSION_NOT_FOUND


def test_session_epoch_wraps_around() -> None:
    sessions = ShareSessionCache(10)
    sessions.open(A, PARTITIONS).epoch = MAX_EPOCH
    assert sessions.update(A, MAX_EPOCH).epoch == INITIAL_EPOCH + 1


def test_number_of_sessions_is_limited() -> None:
    sessions = ShareSessionCache(1)
    sessions.open(A, PARTITIONS)
    sessions.open(A, PARTITIONS)  # Reopening takes no further slot.
    with pytest.raises(ApiError) as refusal:
        sessions.open(B, PARTITIONS)
    assert refusal.value.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED
    assert sessions.update(A, FINAL_EPOCH) is sessions.close(A)
    assert not sessions.count_by_group
    sessions.open(B, PARTITIONS)
