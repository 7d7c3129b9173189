"""The rules of Fetch that also hold for ShareFetch: sizes, waiting, sessions, quotas and removed records."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.cases.behaviour.groups.test_share_fetch import CASE, filled, offsets, refusal
from pykbroker_conformance.cases.behaviour.groups.test_share_offsets import alter
from pykbroker_conformance.cases.behaviour.settings.test_group_settings import DEAD_LETTERS, dead_letter_name
from pykbroker_conformance.frame import (
    Kafka,
    Topic,
    case,
    eventually,
    records_in,
)
from pykbroker_conformance.frame.admin import GROUP_CONFIG, override
from pykbroker_conformance.frame.logs import CLEANER, CompactedLog, recreate
from pykbroker_conformance.frame.partitions import deletion_of, part, topic_with
from pykbroker_conformance.frame.quotas import CLIENT_ID, QUOTA_APIS, quota, request_once
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    CLOSE,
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
from wire.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ForgottenTopic, ShareFetchRequest

share_case = partial(case, versions="latest", why="KIP-932; SharePartition", **CASE)


def acquired_counts(response: Any) -> dict[int, int]:
    """Return the number of acquired records of each partition that has any."""
    assert response.error_code == 0
    rows = [row for topic in response.responses for row in topic.partitions]
    return {row.partition_index: len(offsets(row)) for row in rows if row.acquired_records}


def reading_two_partitions(kafka: Kafka) -> tuple[ShareMember, Topic]:
    """Return a member whose session has both partitions of a topic, and that has acquired all their records."""
    topic = kafka.topic(2)
    member = sharing(kafka, topic)
    for index in 0, 1:
        kafka.produce(topic, b"a", partition=index)
        eventually(lambda index=index: acquired_counts(member.fetch(topic, partition=index)))
    return member, topic


@pytest.mark.parametrize("size", [2000, 900_000])
@share_case(ShareFetchRequest, versions="1+", why="KIP-74; KAFKA-18936")
def test_batch_above_max_bytes(kafka: Kafka, size: int) -> None:
    """The first batch is delivered even if it exceeds max_bytes, and the next one waits for the next request."""
    topic = filled(kafka, bytes(size), b"next")
    member = sharing(kafka, topic)
    row = member.take(topic, max_bytes=1000)
    assert (offsets(row), [len(record.value) for record in records_in(row.records)]) == ([0], [size])
    assert offsets(member.take(topic, max_bytes=1000)) == [1]


@share_case(ShareFetchRequest, why="DelayedShareFetch.isMinBytesSatisfied")
def test_min_bytes(kafka: Kafka) -> None:
    """A ShareFetch waits until min_bytes are available, and returns fewer when max_wait_ms has passed."""
    topic = filled(kafka, b"a")
    member = sharing(kafka, topic)
    member.take(topic)
    kafka.produce(topic, b"b")
    assert offsets(member.take(topic, min_bytes=1000, max_wait_ms=20)) == [1]
    kafka.produce(topic, b"c")
    request = member.fetch_request(topic, min_bytes=1000, max_wait_ms=25_000)
    waiting = kafka.connection(about=request)
    waiting.send(request)
    assert waiting.silent(0.1)
    kafka.produce(topic, bytes(1000))
    assert offsets(partition_of(waiting.receive())) == [2, 3]


@share_case(ShareFetchRequest)
def test_max_records_covers_all_partitions(kafka: Kafka) -> None:
    """max_records limits the whole response, and the other partition's records follow in later ones."""
    member, topic = reading_two_partitions(kafka)
    for index in 0, 1:
        kafka.produce(topic, b"b", partition=index)
    responses = [eventually(lambda: acquired_counts(member.fetch(topic, max_records=1))) for _ in range(2)]
    assert responses in ([{0: 1}, {1: 1}], [{1: 1}, {0: 1}])


@share_case(ShareFetchRequest, why="KIP-932; ShareSession.update")
def test_session_remembers_partitions(kafka: Kafka) -> None:
    """A session keeps delivering from a partition that a request omits, until a request forgets it."""
    member, topic = reading_two_partitions(kafka)
    kafka.produce(topic, b"b", partition=1)
    assert eventually(lambda: acquired_counts(member.fetch(topic))) == {1: 1}
    kafka.produce(topic, b"c", partition=1)
    forgotten = [ForgottenTopic(topic_id=topic.id, partitions=[1])]
    assert acquired_counts(member.fetch(topic, forgotten_topics_data=forgotten, max_wait_ms=20)) == {}
    assert eventually(lambda: acquired_counts(member.fetch(topic, partition=1))) == {1: 1}


@share_case(ShareFetchRequest, why="KIP-932; SharePartitionManager.newContext")
def test_session_is_opened_again(kafka: Kafka) -> None:
    """Epoch 0 replaces the member's session, whose epochs then count from 1 again."""
    member, topic = reading_two_partitions(kafka)
    former_epoch = member.session
    assert member.fetch(topic, share_session_epoch=OPEN, max_wait_ms=0).error_code == 0
    assert (
        member.fetch(topic, share_session_epoch=former_epoch).error_code
        == ErrorCode.INVALID_SHARE_SESSION_EPOCH
    )
    assert member.fetch(topic, max_wait_ms=0).error_code == 0


@share_case(ShareFetchRequest, versions="2+", why="KIP-1222")
def test_fetch_that_renews(kafka: Kafka) -> None:
    """A ShareFetch with is_renew_ack acquires nothing, and returns INVALID_REQUEST unless all its limits are 0."""
    topic = filled(kafka, b"a")
    member = sharing(kafka, topic)
    member.take(topic)
    kafka.produce(topic, b"b")
    limits = dict.fromkeys(("max_bytes", "min_bytes", "max_records", "max_wait_ms"), 0)
    row = partition_of(member.fetch(topic, (0, 0, RENEW), is_renew_ack=True, **limits))
    assert (row.acknowledge_error_code, acquired(row)) == (0, [])
    assert member.fetch(topic, (0, 0, RENEW), is_renew_ack=True).error_code == ErrorCode.INVALID_REQUEST


@share_case(ShareAcknowledgeRequest)
def test_acknowledgement_of_undelivered_records(kafka: Kafka) -> None:
    """An acknowledgement fails as a whole if it has overlapping ranges or an offset that was never delivered."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    rejections = ErrorCode.INVALID_REQUEST, ErrorCode.INVALID_RECORD_STATE
    assert refusal(member.acknowledge(topic, (0, 3, ACCEPT))) in rejections
    assert refusal(member.acknowledge(topic, (0, 1, ACCEPT), (1, 2, ACCEPT))) in rejections
    assert refusal(member.acknowledge(topic, (0, 2, RELEASE))) == 0
    assert offsets(member.take(topic)) == [0, 1, 2]
    assert refusal(member.acknowledge(topic, (0, 2, ACCEPT))) == 0
    assert refusal(member.acknowledge(topic, (3, 3, ACCEPT))) in rejections
    assert refusal(member.acknowledge(kafka.topic(), (0, 0, ACCEPT))) != 0


@share_case(ShareFetchRequest, also=(*CASE["also"], DeleteRecordsRequest))
def test_records_are_deleted(kafka: Kafka) -> None:
    """The group continues at the new log start offset after DeleteRecords."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 2, RELEASE))) == 0
    assert part(kafka.request(deletion_of((topic, 0, 2))), topic).error_code == 0
    assert acquired(member.take(topic)) == [(2, 2, 2)]


@share_case(ShareFetchRequest, also=(*CASE["also"], *TRANSACTION_APIS))
def test_read_committed_waits_for_the_transaction(kafka: Kafka) -> None:
    """A read_committed group gets nothing after an open transaction. Small fetches skip it once it is aborted."""
    topic = kafka.topic()
    producer = transactional(kafka)
    producer.write(topic, bytes(200))
    kafka.produce(topic, b"later")
    member = sharing(kafka, topic, group=share_group(kafka, isolation_level="read_committed"))
    assert acquired_counts(member.fetch(topic)) == {}
    producer.abort()
    assert offsets(member.take(topic, max_bytes=100)) == [1]


@share_case(ShareFetchRequest, needs=(*SHARE_GROUPS, *CLEANER), slow=True)
def test_released_records_are_compacted(kafka: Kafka) -> None:
    """If compaction removes a released record, the group continues with the remaining ones."""
    log = CompactedLog(kafka)
    log.append(log.record(b"key", b"old"))
    member = sharing(kafka, log.topic)
    member.take(log.topic)
    assert refusal(member.acknowledge(log.topic, (0, 0, RELEASE))) == 0
    log.append(log.record(b"key", b"new"))
    log.wait_removed(0)
    row = member.take(log.topic)
    assert (1 in offsets(row), records_in(row.records)[0].value) == (True, b"new")


@share_case(ShareFetchRequest, why="KIP-13; KIP-932", also=(*CASE["also"], *QUOTA_APIS))
def test_consumer_byte_rate(kafka: Kafka) -> None:
    """The records of a ShareFetch count against consumer_byte_rate."""
    topic = kafka.topic()
    group = sharing(kafka, topic).group
    client = kafka.name("client")

    def is_throttled() -> bool:
        kafka.produce(topic, bytes(50_000))
        return (
            request_once(kafka, ShareMember(kafka, group).fetch_request(topic), client).throttle_time_ms > 0
        )

    with quota(kafka, {CLIENT_ID: client}, consumer_byte_rate=1000):
        eventually(is_throttled)


@share_case(AlterShareGroupOffsetsRequest)
def test_delivery_after_a_reset(kafka: Kafka) -> None:
    """A group whose start offset was set begins its deliveries there."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    assert member.leave().error_code == 0
    assert alter(kafka, member.group, (topic.name, 0, 1)).error_code == 0
    assert acquired(sharing(kafka, topic, group=member.group).take(topic)) == [(1, 2, 1)]


@share_case(ShareAcknowledgeRequest, why="KIP-1191", needs=DEAD_LETTERS)
def test_dead_letters_from_a_part_of_a_batch(kafka: Kafka) -> None:
    """Exactly the rejected records of a batch reach the dead-letter topic, even if they do not fit into one batch there."""
    queue = kafka.topic(
        name=dead_letter_name(kafka), errors_deadletterqueue_group_enable="true", max_message_bytes=5000
    )
    values = [letter * 3000 for letter in (b"a", b"b", b"c", b"d")]
    topic = topic_with(kafka, *values)
    group = share_group(kafka)
    settings = {
        "errors.deadletterqueue.topic.name": queue.name,
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    override(kafka, GROUP_CONFIG, group, settings)
    member = sharing(kafka, topic, group=group)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 0, ACCEPT), (1, 2, REJECT), (3, 3, ACCEPT))) == 0
    eventually(lambda: {record.value for record in kafka.records(queue)} == set(values[1:3]))


@share_case(ShareFetchRequest, also=(*CASE["also"], DeleteTopicsRequest))
def test_topic_is_created_again(kafka: Kafka) -> None:
    """A group reads a new topic of the same name from its start, whatever it had accepted of the deleted one."""
    topic = filled(kafka)
    member = sharing(kafka, topic)
    member.take(topic)
    assert refusal(member.acknowledge(topic, (0, 2, ACCEPT), share_session_epoch=CLOSE)) == 0
    topic = recreate(kafka, topic)
    kafka.produce(topic, b"new")
    member.settle({topic.id: [0]})
    assert acquired(member.take(topic)) == [(0, 0, 1)]


@share_case(ShareFetchRequest, why="KIP-932; ShareSessionCache")
def test_connection_closes(kafka: Kafka) -> None:
    """When a member's connection closes, its records are released before their locks expire."""
    topic = filled(kafka)
    lost = sharing(kafka.as_client({}), topic)
    lost.take(topic)
    lost.kafka.close()
    assert offsets(sharing(kafka, topic, group=lost.group).take(topic)) == [0, 1, 2]
