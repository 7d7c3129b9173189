"""DescribeTopicPartitions (KIP-966): topic metadata with cursor-based pagination."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Brokers, Kafka, Topic, case, make
from pykbroker_conformance.frame.admin import create_one
from wire.errors import ErrorCode
from wire.messages.describe_topic_partitions import Cursor, DescribeTopicPartitionsRequest, TopicRequest

FEATURE = "topics in portions"
WHY = "KIP-966; DescribeTopicPartitionsRequestHandler"


def described(kafka: Kafka, *names: str, limit: int = 2000, cursor: tuple[str, int] | None = None) -> Any:
    start = None if cursor is None else Cursor(topic_name=cursor[0], partition_index=cursor[1])
    topics = [TopicRequest(name=name) for name in names]
    return kafka.request(
        DescribeTopicPartitionsRequest(topics=topics, response_partition_limit=limit, cursor=start)
    )


def pages(response: Any) -> list[tuple[str, list[int]]]:
    """Return the (topic name, partition indexes) pairs of a response."""
    return [(row.name, [each.partition_index for each in row.partitions]) for row in response.topics]


def next_of(response: Any) -> tuple[str, int] | None:
    cursor = response.next_cursor
    return None if cursor is None else (cursor.topic_name, cursor.partition_index)


def pair(kafka: Kafka) -> tuple[Topic, Topic]:
    """Create two topics, in name order, with 3 and 2 partitions."""
    base = kafka.name("pages")
    return kafka.topic(3, name=f"{base}-a"), kafka.topic(2, name=f"{base}-b")


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_the_whole_topic(kafka: Kafka) -> None:
    """A new topic has its ID and each partition's leader, replicas and ISR, but no eligible leader replicas."""
    topic = kafka.topic(2)
    (row,) = described(kafka, topic.name).topics
    assert (row.error_code, row.name, bytes(row.topic_id)) == (0, topic.name, topic.id)
    assert not row.is_internal
    for index, each in enumerate(row.partitions):
        assert (each.error_code, each.partition_index, each.leader_epoch) == (0, index, 0)
        assert list(each.replica_nodes) == list(each.isr_nodes) == [each.leader_id]
        assert not each.offline_replicas
        assert not each.eligible_leader_replicas
        assert not each.last_known_elr


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_order(kafka: Kafka) -> None:
    """Topics are sorted by name and listed once. If all partitions fit in the response, next_cursor is null."""
    first, second = pair(kafka)
    response = described(kafka, second.name, first.name, second.name)
    assert pages(response) == [(first.name, [0, 1, 2]), (second.name, [0, 1])]
    assert next_of(response) is None


@pytest.mark.parametrize(
    ("limit", "first", "rest", "following"),
    [
        (1, [0], None, "a1"),
        (2, [0, 1], None, "a2"),
        (3, [0, 1, 2], None, "b0"),
        (4, [0, 1, 2], [0], "b1"),
        (5, [0, 1, 2], [0, 1], None),
    ],
)
@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_limit(
    kafka: Kafka, limit: int, first: list[int], rest: list[int] | None, following: str | None
) -> None:
    """The response has at most response_partition_limit partitions, and next_cursor points to the first one omitted."""
    topics = pair(kafka)
    response = described(kafka, *(topic.name for topic in topics), limit=limit)
    expected = [(topics[0].name, first)] + ([(topics[1].name, rest)] if rest else [])
    assert pages(response) == expected
    where = None if following is None else (topics["ab".index(following[0])].name, int(following[1]))
    assert next_of(response) == where


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_pagination(kafka: Kafka) -> None:
    """A client that follows next_cursor receives every partition exactly once."""
    topics = pair(kafka)
    seen: list[tuple[str, int]] = []
    cursor = None
    for _ in range(10):
        response = described(kafka, *(topic.name for topic in topics), limit=2, cursor=cursor)
        seen += [(name, index) for name, indexes in pages(response) for index in indexes]
        cursor = next_of(response)
        if cursor is None:
            break
    assert seen == [(topic.name, index) for topic in topics for index in range(topic.partitions)]


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_cursor(kafka: Kafka) -> None:
    """The response starts at the cursor's topic and partition and omits everything before it."""
    first, second = pair(kafka)
    names = (first.name, second.name)
    assert pages(described(kafka, *names, cursor=(first.name, 2))) == [
        (first.name, [2]),
        (second.name, [0, 1]),
    ]
    assert pages(described(kafka, *names, cursor=(second.name, 1))) == [(second.name, [1])]


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_cursor_after_the_last_partition(kafka: Kafka) -> None:
    """A cursor after a topic's last partition returns that topic with no partitions, followed by the next topics."""
    first, second = pair(kafka)
    response = described(kafka, first.name, second.name, cursor=(first.name, 9))
    assert pages(response) == [(first.name, []), (second.name, [0, 1])]


@pytest.mark.parametrize("limit", [0, -1])
@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_no_limit(kafka: Kafka, limit: int) -> None:
    """A response_partition_limit below 1 is treated as 1."""
    topic = kafka.topic(2)
    response = described(kafka, topic.name, limit=limit)
    assert (pages(response), next_of(response)) == ([(topic.name, [0])], (topic.name, 1))


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_large_limit(kafka: Kafka) -> None:
    """A response_partition_limit above the broker's own limit is not an error."""
    topic = kafka.topic(2)
    assert pages(described(kafka, topic.name, limit=2**31 - 1)) == [(topic.name, [0, 1])]


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_negative_cursor(kafka: Kafka) -> None:
    """A cursor with a negative partition index returns INVALID_REQUEST for each topic."""
    topic = kafka.topic()
    (row,) = described(kafka, topic.name, cursor=(topic.name, -1)).topics
    assert (row.error_code, list(row.partitions)) == (ErrorCode.INVALID_REQUEST, [])


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_cursor_of_another_topic(kafka: Kafka) -> None:
    """A cursor whose topic is not in the request returns INVALID_REQUEST for each topic."""
    first, second = pair(kafka)
    (row,) = described(kafka, second.name, cursor=(first.name, 0)).topics
    assert row.error_code == ErrorCode.INVALID_REQUEST


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION without affecting the other topics."""
    first, _ = pair(kafka)
    missing = first.name + "-zzz"
    rows = {row.name: row for row in described(kafka, first.name, missing).topics}
    assert (rows[first.name].error_code, len(rows[first.name].partitions)) == (0, 3)
    assert rows[missing].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert bytes(rows[missing].topic_id) == bytes(16)


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why="Topic.validate")
def test_invalid_name(kafka: Kafka) -> None:
    """An invalid topic name returns INVALID_TOPIC_EXCEPTION."""
    (row,) = described(kafka, "a b").topics
    assert row.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


@case(DescribeTopicPartitionsRequest, feature=FEATURE, why=WHY)
def test_all_topics(kafka: Kafka) -> None:
    """An empty topic list returns all topics, sorted by name."""
    topic = kafka.topic()
    names, cursor = [], None
    for _ in range(50):
        response = described(kafka, cursor=cursor)
        names += [name for name, _ in pages(response)]
        cursor = next_of(response)
        if cursor is None:
            break
    assert topic.name in names
    assert names == sorted(names)


@case(DescribeTopicPartitionsRequest, feature="authorized operations", why="KIP-430, KIP-966")
def test_operations(kafka: Kafka) -> None:
    """The response always includes topic_authorized_operations."""
    (row,) = described(kafka, kafka.topic().name).topics
    assert row.topic_authorized_operations > 0


@case(DescribeTopicPartitionsRequest, feature="internal topics", why="KIP-966")
def test_internal_topic(kafka: Kafka) -> None:
    """__consumer_offsets is marked as internal."""
    kafka.group()
    request = make(DescribeTopicPartitionsRequest, {"topics": [{"name": "__consumer_offsets"}]})
    assert [each.is_internal for each in kafka.request(request).topics] == [True]


@case(DescribeTopicPartitionsRequest, feature="metadata", why="KIP-966", needs=(Brokers(2),))
def test_leaders_on_several_brokers(kafka: Kafka) -> None:
    """Each partition is described with its own leader."""
    name, nodes = kafka.name("topic"), sorted(kafka.nodes, reverse=True)
    assert create_one(kafka, name, -1, -1, assigned=[[node] for node in nodes]).error_code == 0
    kafka.wait_for_leaders(name, len(nodes))
    (found,) = kafka.request(make(DescribeTopicPartitionsRequest, {"topics": [{"name": name}]})).topics
    assert [each.leader_id for each in found.partitions] == nodes
