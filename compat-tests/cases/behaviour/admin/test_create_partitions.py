"""CreatePartitions: partition counts, manual assignments and validation."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.admin import topic_row
from wire.errors import ErrorCode
from wire.messages.create_partitions import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)

FEATURE = "create partitions"
WHY = "KIP-195; ReplicationControlManager.createPartitions"


def wanted(name: str, count: int, assigned: list[list[int]] | None = None) -> Any:
    rows = None if assigned is None else [CreatePartitionsAssignment(broker_ids=ids) for ids in assigned]
    return CreatePartitionsTopic(name=name, count=count, assignments=rows)


def grow(kafka: Kafka, *topics: Any, validate_only: bool = False) -> list[Any]:
    request = CreatePartitionsRequest(topics=list(topics), timeout_ms=10_000, validate_only=validate_only)
    rows: list[Any] = kafka.request(request).results
    return rows


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_more(kafka: Kafka) -> None:
    """`count` is the new total number of partitions. Every partition gets a leader, and existing records are kept."""
    topic = kafka.topic()
    kafka.produce(topic, b"old")
    (row,) = grow(kafka, wanted(topic.name, 3))
    assert (row.name, row.error_code, row.error_message) == (topic.name, 0, None)
    grown = kafka.wait_for_leaders(topic.name, 3)
    assert (kafka.offset(grown), kafka.offset(grown, partition=2)) == (1, 0)


@pytest.mark.parametrize("count", [2, 1, 0, -1], ids=lambda count: f"to {count}")
@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_count_does_not_increase(kafka: Kafka, count: int) -> None:
    """A count that does not exceed the current number of partitions returns INVALID_PARTITIONS with an error message."""
    topic = kafka.topic(2)
    (row,) = grow(kafka, wanted(topic.name, count))
    assert row.error_code == ErrorCode.INVALID_PARTITIONS
    assert row.error_message


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION."""
    name = kafka.name("topic")
    (row,) = grow(kafka, wanted(name, 3))
    assert (row.name, row.error_code) == (name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_none(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics."""
    assert list(grow(kafka)) == []


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_twice_in_a_request(kafka: Kafka) -> None:
    """A duplicate topic returns a single entry with INVALID_REQUEST, and no partitions are created."""
    topic = kafka.topic()
    (row,) = grow(kafka, wanted(topic.name, 2), wanted(topic.name, 3))
    assert (row.name, row.error_code) == (topic.name, ErrorCode.INVALID_REQUEST)
    assert len(topic_row(kafka, topic.name).partitions) == 1


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_errors_are_per_entry(kafka: Kafka) -> None:
    """An error for one topic does not affect the other topics in the request."""
    good, bad = kafka.topic(), kafka.topic()
    rows = {row.name: row.error_code for row in grow(kafka, wanted(bad.name, 1), wanted(good.name, 2))}
    assert rows == {bad.name: ErrorCode.INVALID_PARTITIONS, good.name: 0}


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_validate_only(kafka: Kafka) -> None:
    """With validate_only, a valid request succeeds but creates no partitions."""
    topic = kafka.topic()
    (row,) = grow(kafka, wanted(topic.name, 3), validate_only=True)
    assert row.error_code == 0
    assert grow(kafka, wanted(topic.name, 2))[0].error_code == 0


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_validate_only_refuses(kafka: Kafka) -> None:
    """With validate_only, a count that adds no partitions still returns INVALID_PARTITIONS."""
    topic = kafka.topic()
    assert (
        grow(kafka, wanted(topic.name, 1), validate_only=True)[0].error_code == ErrorCode.INVALID_PARTITIONS
    )


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_assignment(kafka: Kafka) -> None:
    """The assignments in the request apply to the new partitions only."""
    topic, node = kafka.topic(), min(kafka.nodes)
    assert grow(kafka, wanted(topic.name, 3, [[node], [node]]))[0].error_code == 0
    kafka.wait_for_leaders(topic.name, 3)
    rows = {row.partition_index: list(row.replica_nodes) for row in topic_row(kafka, topic.name).partitions}
    assert (rows[1], rows[2]) == ([node], [node])


@pytest.mark.parametrize("count", [0, 1, 3])
@case(CreatePartitionsRequest, versions="latest", feature=FEATURE, why=WHY)
def test_wrong_number_of_assignments(kafka: Kafka, count: int) -> None:
    """Fewer (even 0) or more assignments than new partitions return INVALID_REPLICA_ASSIGNMENT."""
    topic = kafka.topic()
    (row,) = grow(kafka, wanted(topic.name, 3, [[min(kafka.nodes)]] * count))
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


@pytest.mark.parametrize("assigned", [[], [9999], [-1], "twice"], ids=str)
@case(CreatePartitionsRequest, versions="latest", feature=FEATURE, why=WHY)
def test_wrong_assignment(kafka: Kafka, assigned: list[int] | str) -> None:
    """An empty replica list or an unknown or duplicate broker returns INVALID_REPLICA_ASSIGNMENT and creates nothing."""
    topic = kafka.topic()
    brokers = [min(kafka.nodes)] * 2 if assigned == "twice" else list(assigned)
    (row,) = grow(kafka, wanted(topic.name, 2, [brokers]))
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert len(topic_row(kafka, topic.name).partitions) == 1


@case(CreatePartitionsRequest, feature=FEATURE, why="ReplicationControlManager.createPartitions")
def test_count_before_assignments(kafka: Kafka) -> None:
    """The count is validated before the assignments: if both are invalid, the broker returns INVALID_PARTITIONS."""
    topic = kafka.topic()
    (row,) = grow(kafka, wanted(topic.name, 1, [[9999]]))
    assert row.error_code == ErrorCode.INVALID_PARTITIONS


@case(CreatePartitionsRequest, feature=FEATURE, why=WHY)
def test_twice_one_after_the_other(kafka: Kafka) -> None:
    """Repeating a successful request returns INVALID_PARTITIONS, because CreatePartitions is not idempotent."""
    topic = kafka.topic()
    assert grow(kafka, wanted(topic.name, 2))[0].error_code == 0
    assert grow(kafka, wanted(topic.name, 2))[0].error_code == ErrorCode.INVALID_PARTITIONS
