"""ShareFetch and ShareAcknowledge (KIP-932): record acquisition, acknowledgement, redelivery and share sessions."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, Setting, Topic, case, eventually, fetch_request, records_in
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    CLOSE,
    GAP,
    OPEN,
    REJECT,
    RELEASE,
    RENEW,
    SHARE_GROUPS,
    ShareMember,
    acquired,
    partition_of,
    share_group,
    sharing,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.errors import ErrorCode
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest

CASE: dict[str, Any] = {
    "feature": "share groups",
    "also": (ShareGroupHeartbeatRequest, ShareFetchRequest, ShareAcknowledgeRequest),
    "needs": SHARE_GROUPS,
}
SHORT_LOCKS = CASE | {
    "needs": (*SHARE_GROUPS, Setting("group.share.min.record.lock.duration.ms", at_most=1000)),
}
WHY = "KIP-932; SharePartition"
SESSIONS = "KIP-932; SharePartitionManager.newContext"


def filled(kafka: Kafka, *values: bytes) -> Topic:
    """Create a topic with one batch per value."""
    topic = kafka.topic()
    for value in values or (b"a", b"b", b"c"):
        assert kafka.produce(topic, value).error_code == 0
    return topic


def refusal(response: Any) -> int:
    """Return the partition's error code from a ShareAcknowledge response."""
    assert response.error_code == 0
    return int(partition_of(response).error_code)


def offsets(row: Any) -> list[int]:
    return [o for first, last, _ in acquired(row) for o in range(first, last + 1)]


@case(ShareFetchRequest, versions="1+", why=WHY, **CASE)
def test_records_are_acquired(kafka: Kafka) -> None:
    """ShareFetch returns the records, the acquired offset ranges with delivery count 1, and the acquisition lock timeout."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    row = member.take(topic)
    assert offsets(row) == [0, 1, 2]
    assert {count for *_, count in acquired(row)} == {1}
    assert [record.value for record in records_in(row.records)] == [b"a", b"b", b"c"]
    assert member.fetch(topic).acquisition_lock_timeout_ms > 0


@case(ShareFetchRequest, versions="1+", why=WHY, **CASE)
def test_others_do_not_get_them(kafka: Kafka) -> None:
    """Acquired records are not delivered again to any member of the group, but later records are delivered."""
    topic = filled(kafka)
    first = sharing(kafka, topic)
    second = sharing(kafka, topic, group=first.group)
    assert offsets(first.take(topic)) == [0, 1, 2]
    for member in (first, second):
        row = partition_of(member.fetch(topic))
        assert row is None or acquired(row) == []
    kafka.produce(topic, b"d")
    assert acquired(second.take(topic)) == [(3, 3, 1)]


@case(ShareFetchRequest, versions="1+", why=WHY, guards_data=True, **CASE)
def test_groups_do_not_share(kafka: Kafka) -> None:
    """Each share group receives all records, independently of other groups."""
    topic = filled(kafka)
    assert offsets(sharing(kafka, topic).take(topic)) == [0, 1, 2]
    assert offsets(sharing(kafka, topic).take(topic)) == [0, 1, 2]


@case(ShareAcknowledgeRequest, versions="1+", why=WHY, **CASE)
def test_released_records_come_again(kafka: Kafka) -> None:
    """A released record is redelivered to any member, with its delivery count increased by 1."""
    topic = filled(kafka)
    first = sharing(kafka, topic)
    second = sharing(kafka, topic, group=first.group)
    first.take(topic)
    assert refusal(first.acknowledge(topic, (0, 2, RELEASE))) == 0
    row = second.take(topic)
    assert offsets(row) == [0, 1, 2]
    assert {count for *_, count in acquired(row)} == {2}


@case(ShareAcknowledgeRequest, versions="1+", why=WHY, guards_data=True, **CASE)
@pytest.mark.parametrize("kind", [ACCEPT, REJECT])
def test_accepted_and_rejected_records_are_not_redelivered(kafka: Kafka, kind: int) -> None:
    """Accepted and rejected records are not redelivered, but a record released in the same request is."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 0, kind), (1, 1, RELEASE), (2, 2, kind))) == 0
    assert acquired(member.take(topic)) == [(1, 1, 2)]


@case(ShareFetchRequest, versions="1+", why=WHY, **CASE)
def test_a_fetch_that_acknowledges(kafka: Kafka) -> None:
    """A ShareFetch can acknowledge previously acquired records and returns the result in acknowledge_error_code."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    row = partition_of(member.fetch(topic, (0, 1, ACCEPT), (2, 2, RELEASE)))
    assert (row.error_code, row.acknowledge_error_code) == (0, 0)
    assert acquired(row) == [(2, 2, 2)] or acquired(member.take(topic)) == [(2, 2, 2)]


@case(ShareAcknowledgeRequest, versions="1+", why=WHY, **CASE)
def test_one_type_each(kafka: Kafka) -> None:
    """An acknowledgement batch can have a separate acknowledgement type for each offset."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 2, [ACCEPT, RELEASE, ACCEPT]))) == 0
    assert acquired(member.take(topic)) == [(1, 1, 2)]


@case(ShareAcknowledgeRequest, versions="1+", why="KIP-932: INVALID_RECORD_STATE", **CASE)
def test_records_of_others(kafka: Kafka) -> None:
    """Acknowledging records that another member acquired returns INVALID_RECORD_STATE for the partition."""
    topic = filled(kafka)
    first = sharing(kafka, topic)
    second = sharing(kafka, topic, group=first.group)
    first.take(topic)
    second.fetch(topic)
    assert refusal(second.acknowledge(topic, (0, 0, ACCEPT))) == ErrorCode.INVALID_RECORD_STATE
    assert refusal(first.acknowledge(topic, (0, 2, ACCEPT))) == 0


@case(
    ShareAcknowledgeRequest,
    versions="1+",
    why="SharePartitionManager; KafkaApis.validateAcknowledgementBatches",
    **CASE,
)
@pytest.mark.parametrize(
    "rows", [[(0, 0, 9)], [(0, 0, -1)], [(2, 0, ACCEPT)]], ids=["type", "negative", "order"]
)
def test_invalid_acknowledgements(kafka: Kafka, rows: list[tuple[int, int, int]]) -> None:
    """An unknown acknowledgement type, or a last offset below the first, returns INVALID_REQUEST for the partition."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, *rows)) == ErrorCode.INVALID_REQUEST
    assert refusal(member.acknowledge(topic, (0, 2, ACCEPT))) == 0


@case(ShareAcknowledgeRequest, versions="2+", why="KIP-1222", **CASE)
def test_a_lock_is_renewed(kafka: Kafka) -> None:
    """From v2, acknowledgement type 4 (RENEW) succeeds if is_renew_ack is set and returns INVALID_REQUEST otherwise."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 2, RENEW))) == ErrorCode.INVALID_REQUEST
    assert refusal(member.acknowledge(topic, (0, 2, RENEW), is_renew_ack=True)) == 0
    assert refusal(member.acknowledge(topic, (0, 2, ACCEPT))) == 0


@case(ShareFetchRequest, versions="1+", why="KIP-932: share.record.lock.duration.ms", **SHORT_LOCKS)
def test_locks_expire(kafka: Kafka) -> None:
    """When an acquisition lock expires, the records are redelivered with a higher delivery count, and a late
    acknowledgement returns INVALID_RECORD_STATE.
    """
    topic = filled(kafka)
    first = sharing(kafka, topic, group=share_group(kafka, record_lock_duration_ms=1000))
    second = sharing(kafka, topic, group=first.group)
    first.take(topic)
    row = second.take(topic, max_wait_ms=500)
    assert offsets(row) == [0, 1, 2]
    assert {count for *_, count in acquired(row)} == {2}
    assert refusal(first.acknowledge(topic, (0, 2, ACCEPT))) == ErrorCode.INVALID_RECORD_STATE


@case(
    ShareFetchRequest,
    versions="latest",
    why="KIP-932: group.share.delivery.count.limit",
    **CASE | {"needs": (*SHARE_GROUPS, Setting("group.share.delivery.count.limit", at_most=10))},
)
def test_delivery_count_limit(kafka: Kafka) -> None:
    """A record that was delivered and released group.share.delivery.count.limit times is not delivered again."""
    limit = int(kafka.broker_info.setting("group.share.delivery.count.limit") or 0)
    topic = filled(kafka, b"poison", b"good")
    member = sharing(kafka, topic)
    member.take(topic)
    member.acknowledge(topic, (0, 0, RELEASE), (1, 1, ACCEPT))
    for count in range(2, limit + 1):
        assert acquired(member.take(topic)) == [(0, 0, count)]
        member.acknowledge(topic, (0, 0, RELEASE))
    kafka.produce(topic, b"next")
    assert acquired(member.take(topic)) == [(2, 2, 1)]


@case(ShareFetchRequest, versions="1+", why="KIP-932: share.auto.offset.reset", **CASE)
def test_a_group_begins_at_the_end(kafka: Kafka) -> None:
    """By default, a share group starts at the log end offset and receives only records that are produced later."""
    topic = filled(kafka)
    member = sharing(kafka, topic, group=kafka.group())

    def began() -> bool:
        row = partition_of(member.fetch(topic))
        return row is None or row.error_code == 0

    assert eventually(began)
    kafka.produce(topic, b"later")
    assert acquired(member.take(topic)) == [(3, 3, 1)]


@case(ShareFetchRequest, versions="2+", why="KIP-1206: share_acquire_mode", **CASE)
def test_a_strict_limit(kafka: Kafka) -> None:
    """From v2, share_acquire_mode 1 acquires at most max_records records, even if that splits a batch."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", b"c")
    member = sharing(kafka, topic)
    assert acquired(member.take(topic, max_records=2, share_acquire_mode=1)) == [(0, 1, 1)]
    assert acquired(member.take(topic, max_records=2, share_acquire_mode=1)) == [(2, 2, 1)]


@case(ShareFetchRequest, versions="1+", why=WHY, **CASE)
def test_a_batch_is_given_whole(kafka: Kafka) -> None:
    """By default, max_records is a soft limit, and the member acquires entire batches."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", b"c")
    assert offsets(sharing(kafka, topic).take(topic, max_records=1)) == [0, 1, 2]


@case(ShareFetchRequest, versions="1+", why="KafkaApis.handleShareFetchRequest", **CASE)
def test_unknown_partition(kafka: Kafka) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION."""
    topic = filled(kafka)
    row = partition_of(sharing(kafka, topic).fetch(topic, partition=7))
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@case(ShareFetchRequest, versions="1+", why="DelayedShareFetch", **CASE)
def test_a_fetch_waits_for_records(kafka: Kafka) -> None:
    """A ShareFetch with no available records waits up to max_wait_ms and returns as soon as a record is produced."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    second = sharing(kafka, topic, group=member.group)
    second.fetch(topic)
    waiting = kafka.connection(about=fetch_request(topic))
    waiting.send(second.fetch_request(topic, max_wait_ms=10_000))
    assert waiting.silent(0.1)
    kafka.produce(topic, b"d")
    assert acquired(partition_of(waiting.receive())) == [(3, 3, 1)]


# --- sessions


@case(ShareFetchRequest, versions="1+", why=SESSIONS, **CASE)
def test_unknown_session(kafka: Kafka) -> None:
    """A session epoch other than 0 returns SHARE_SESSION_NOT_FOUND if the member has no share session."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    for epoch in (1, CLOSE):
        response = member.fetch(topic, share_session_epoch=epoch)
        assert response.error_code == ErrorCode.SHARE_SESSION_NOT_FOUND


@case(ShareFetchRequest, versions="1+", why=SESSIONS, **CASE)
def test_a_wrong_session_epoch(kafka: Kafka) -> None:
    """An unexpected session epoch returns INVALID_SHARE_SESSION_EPOCH, and the session stays valid."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.fetch(topic)
    assert member.fetch(topic, share_session_epoch=7).error_code == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    assert member.fetch(topic).error_code == 0


@case(ShareAcknowledgeRequest, versions="1+", why=SESSIONS, **CASE)
def test_an_acknowledgement_opens_no_session(kafka: Kafka) -> None:
    """ShareAcknowledge cannot open a session: epoch 0 returns INVALID_SHARE_SESSION_EPOCH, and epoch 1 without a
    session returns SHARE_SESSION_NOT_FOUND.
    """
    topic = filled(kafka)
    member = sharing(kafka, topic)
    wrong = member.acknowledge(topic, (0, 0, ACCEPT), share_session_epoch=OPEN)
    assert wrong.error_code == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    missing = member.acknowledge(topic, (0, 0, ACCEPT), share_session_epoch=1)
    assert missing.error_code == ErrorCode.SHARE_SESSION_NOT_FOUND


@case(ShareFetchRequest, versions="1+", why="SharePartitionManager.newContext", **CASE)
def test_the_first_fetch_acknowledges_nothing(kafka: Kafka) -> None:
    """A ShareFetch that opens a session returns INVALID_REQUEST if it contains acknowledgements."""
    topic = filled(kafka)
    response = sharing(kafka, topic).fetch(topic, (0, 0, ACCEPT))
    assert response.error_code == ErrorCode.INVALID_REQUEST


@case(ShareFetchRequest, versions="1+", why="SharePartitionManager.releaseSession", **CASE)
def test_the_end_of_a_session(kafka: Kafka) -> None:
    """Session epoch -1 closes the session and releases the member's unacknowledged records for redelivery."""
    topic = filled(kafka)
    first = sharing(kafka, topic)
    second = sharing(kafka, topic, group=first.group)
    first.take(topic)
    assert first.fetch(topic, (0, 0, ACCEPT), share_session_epoch=CLOSE).error_code == 0
    row = second.take(topic)
    assert offsets(row) == [1, 2]
    missing = first.fetch(topic, share_session_epoch=1)
    assert missing.error_code == ErrorCode.SHARE_SESSION_NOT_FOUND


@case(
    ShareFetchRequest, ShareAcknowledgeRequest, versions="1+", why="KafkaApis.handleShareFetchRequest", **CASE
)
@pytest.mark.parametrize("missing", ["group_id", "member_id"])
def test_group_and_member_ids_are_required(kafka: Kafka, api: Any, missing: str) -> None:
    """A null group ID or member ID returns INVALID_REQUEST."""
    topic = filled(kafka)
    member = ShareMember(kafka, kafka.group(), topic)
    send = member.fetch if api is ShareFetchRequest else member.acknowledge
    assert send(topic, share_session_epoch=1, **{missing: None}).error_code == ErrorCode.INVALID_REQUEST


@case(ShareFetchRequest, versions="1+", why=WHY, **CASE | {"also": (*CASE["also"], *TRANSACTION_APIS)})
@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
def test_transaction_markers_are_acquired(kafka: Kafka, isolation: str) -> None:
    """A member acquires transaction markers and acknowledges them as gaps; read_committed omits only aborted records."""
    topic, producer = kafka.topic(), transactional(kafka)
    for end in producer.commit, producer.abort:
        producer.write(topic, b"a")
        end()
    member = sharing(kafka, topic, group=share_group(kafka, isolation_level=isolation))
    assert offsets(member.take(topic)) == ([0, 1, 3] if isolation == "read_committed" else [0, 1, 2, 3])
    assert refusal(member.acknowledge(topic, (0, 1, [ACCEPT, GAP]), (3, 3, GAP))) == ErrorCode.NONE
