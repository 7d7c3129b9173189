"""Incremental fetch sessions (KIP-227): a response contains only the partitions that changed."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.server.partitions.record_deletion import delete_records
from tests.support.handlers.fetch_requests import (
    append_values,
    fetch,
    fetch_topic,
    only_partition,
    partitions_of,
    timed,
)
from tests.support.handlers.storage_broker import StorageBroker, topic
from wire.errors import ErrorCode
from wire.messages.fetch import ForgottenTopic


@pytest.mark.parametrize("version", [7, 12, 13, 18])
def test_incremental_response_has_only_changed_partitions(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t", 3))
    first = fetch(broker, *[fetch_topic("t", index) for index in range(3)], version=version, session_epoch=0)
    assert (first.error_code, len(partitions_of(first))) == (0, 3)
    assert first.session_id > 0
    append_values(broker, b"v", index=2)
    second = fetch(broker, version=version, session_id=first.session_id, session_epoch=1)
    assert (second.session_id, [each.partition_index for each in partitions_of(second)]) == (
        first.session_id,
        [2],
    )
    moved = fetch_topic("t", 2, offset=1)
    third = fetch(broker, moved, version=version, session_id=first.session_id, session_epoch=2)
    assert partitions_of(third) == []


def test_session_forgets_partitions(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    session = fetch(broker, fetch_topic("t", 0), fetch_topic("t", 1), session_epoch=0).session_id
    append_values(broker, b"v", index=0)
    append_values(broker, b"v", index=1)
    forget = [ForgottenTopic(topic="t", partitions=[0])]
    response = fetch(broker, session_id=session, session_epoch=1, forgotten_topics_data=forget)
    assert [each.partition_index for each in partitions_of(response)] == [1]


def test_session_errors_have_no_partitions(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    session = fetch(broker, fetch_topic("t"), session_epoch=0).session_id
    for options, code in (
        ({"session_id": 12345, "session_epoch": 1}, ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
        ({"session_id": session, "session_epoch": 5}, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        ({"session_id": session, "session_epoch": 1, "version": 13}, ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR),
    ):
        response = fetch(broker, **options)
        assert (response.error_code, response.session_id, partitions_of(response)) == (code, 0, [])


def test_recreated_topic_is_inconsistent_in_a_session_and_unknown_outside(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    session = fetch(broker, fetch_topic("t"), version=13, session_epoch=0).session_id
    broker.set_topics(topic("t", generation=1))
    response = fetch(broker, version=13, session_id=session, session_epoch=1)
    assert only_partition(response).error_code == ErrorCode.INCONSISTENT_TOPIC_ID
    assert (
        only_partition(fetch(broker, fetch_topic("t"), version=13)).error_code == ErrorCode.UNKNOWN_TOPIC_ID
    )
    broker.delete_topics("t")
    response = fetch(broker, version=13, session_id=session, session_epoch=2)
    assert only_partition(response).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def test_delayed_incremental_fetch_expires_with_an_empty_response(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t"))
    session = fetch(broker, fetch_topic("t"), session_epoch=0).session_id
    response, seconds = await timed(
        fetch(broker, session_id=session, session_epoch=1, min_bytes=1, max_wait_ms=500)
    )
    assert (partitions_of(response), seconds) == ([], pytest.approx(0.5))


def test_changed_log_start_offset_is_reported(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"a", b"b")
    session = fetch(broker, fetch_topic("t", offset=2), session_epoch=0).session_id
    assert partitions_of(fetch(broker, session_id=session, session_epoch=1)) == []
    delete_records(broker.partition(), 1)
    assert only_partition(fetch(broker, session_id=session, session_epoch=2)).log_start_offset == 1
