"""Tests of topic and partition creation, with the errors of Kafka's ReplicationControlManagerTest."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.topic_creation_rules import (
    NewPartitions,
    NewTopic,
    TopicDefaults,
    plan_partitions,
    plan_topic,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

DEFAULTS = TopicDefaults(partitions=4, replication_factor=2)
TOPIC_ID = b"\x07" * 16


def cluster(brokers: int = 3) -> ClusterImage:
    image = ClusterImage(brokers={number: BrokerImage(number, 1, ()) for number in range(brokers)})
    return image.with_topics(
        [TopicImage("have.it", b"\x01" * 16, (PartitionImage(0, 1, 0, (1, 2), (1, 2)),))]
    )


def validate_config(config: Mapping[str, str | None]) -> dict[str, str]:
    if "bad" in config:
        raise ApiError(ErrorCode.INVALID_CONFIG, "Unknown topic config name: bad")
    return {name: value or "" for name, value in config.items()}


def plan(topic: NewTopic, image: ClusterImage | None = None) -> TopicImage:
    return plan_topic(image or cluster(), topic, DEFAULTS, TOPIC_ID, lambda bound: bound - 1, validate_config)


def error_for(topic: NewTopic, image: ClusterImage | None = None) -> tuple[ErrorCode, str]:
    with pytest.raises(ApiError) as refused:
        plan(topic, image)
    return refused.value.code, refused.value.message or ""


def test_omitted_counts_use_the_broker_defaults() -> None:
    topic = plan(NewTopic("t"))
    assert len(topic.partitions) == 4
    assert all(len(each.replicas) == 2 for each in topic.partitions)
    assert all(each.leader == each.replicas[0] and each.isr == each.replicas for each in topic.partitions)
    assert topic.topic_id == TOPIC_ID


def test_configuration_is_validated_and_stored() -> None:
    assert plan(NewTopic("t", config={"retention.ms": "1"})).config == {"retention.ms": "1"}
    assert error_for(NewTopic("t", config={"bad": "1"})) == (
        ErrorCode.INVALID_CONFIG,
        "Unknown topic config name: bad",
    )


@pytest.mark.parametrize(
    ("topic", "code", "expected_message"),
    [
        (NewTopic(""), ErrorCode.INVALID_TOPIC_EXCEPTION, "empty string"),
        (NewTopic("a b"), ErrorCode.INVALID_TOPIC_EXCEPTION, "ASCII alphanumerics"),
        (NewTopic("x" * 250), ErrorCode.INVALID_TOPIC_EXCEPTION, "max allowed length 249"),
        (NewTopic("have_it"), ErrorCode.INVALID_TOPIC_EXCEPTION, "collides with existing topic: have.it"),
        (NewTopic("have.it"), ErrorCode.TOPIC_ALREADY_EXISTS, "Topic 'have.it' already exists."),
        (NewTopic("__cluster_metadata"), ErrorCode.INVALID_REQUEST, "prohibited"),
        (NewTopic("t", partitions=0), ErrorCode.INVALID_PARTITIONS, "non-positive"),
        (NewTopic("t", partitions=-2), ErrorCode.INVALID_PARTITIONS, "non-positive"),
        (NewTopic("t", replication_factor=0), ErrorCode.INVALID_REPLICATION_FACTOR, "larger than 0"),
        (NewTopic("t", replication_factor=4), ErrorCode.INVALID_REPLICATION_FACTOR, "only 3 broker(s)"),
        (NewTopic("t", partitions=1, assignments=[(0, (0,))]), ErrorCode.INVALID_REQUEST, "numPartitions"),
        (
            NewTopic("t", replication_factor=1, assignments=[(0, (0,))]),
            ErrorCode.INVALID_REQUEST,
            "replication factor",
        ),
        (
            NewTopic("t", assignments=[(0, (0,)), (2, (1,))]),
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "consecutive",
        ),
        (NewTopic("t", assignments=[(0, (0,)), (0, (1,))]), ErrorCode.INVALID_REPLICA_ASSIGNMENT, "multiple"),
        (NewTopic("t", assignments=[(0, (0, 0))]), ErrorCode.INVALID_REPLICA_ASSIGNMENT, "more than once"),
        (NewTopic("t", assignments=[(0, (9,))]), ErrorCode.INVALID_REPLICA_ASSIGNMENT, "no such broker"),
        (NewTopic("t", assignments=[(0, ())]), ErrorCode.INVALID_REPLICA_ASSIGNMENT, "empty replica list"),
        (
            NewTopic("t", assignments=[(0, (0, 1)), (1, (1,))]),
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "not consistent",
        ),
    ],
)
def test_invalid_topic_is_rejected(topic: NewTopic, code: ErrorCode, expected_message: str) -> None:
    got, message = error_for(topic)
    assert got is code
    assert expected_message in message


def test_manual_assignment_is_used_unchanged() -> None:
    topic = plan(NewTopic("t", assignments=[(1, (2, 0)), (0, (1, 2))]))
    assert [each.replicas for each in topic.partitions] == [(1, 2), (2, 0)]


def cluster_with_offline_broker() -> ClusterImage:
    """Return a cluster in which broker 2 is offline, and known only as a replica of have.it."""
    return cluster()._replace(brokers=cluster(2).brokers)


def test_offline_broker_gets_replicas_if_live_brokers_are_too_few() -> None:
    two, three = (
        plan(NewTopic("t", replication_factor=count), cluster_with_offline_broker()) for count in (2, 3)
    )
    assert {each for partition in two.partitions for each in partition.replicas} == {0, 1}
    assert [(each.replicas[2], each.leader, len(each.isr)) for each in three.partitions] == [
        (2, each.replicas[0], 2) for each in three.partitions
    ]
    assert error_for(NewTopic("t", replication_factor=4), cluster_with_offline_broker())[0] == (
        ErrorCode.INVALID_REPLICATION_FACTOR
    )


def test_manual_assignment_may_include_an_offline_broker() -> None:
    (partition,) = plan(NewTopic("t", assignments=[(0, (2, 1))]), cluster_with_offline_broker()).partitions
    assert (partition.replicas, partition.leader, partition.isr) == ((2, 1), 1, (1,))
    code, message = error_for(NewTopic("t", assignments=[(0, (2,))]), cluster_with_offline_broker())
    assert code is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert "only offline brokers: [2]" in message
    _, added = plan_partitions(cluster_with_offline_broker(), NewPartitions("have.it", 2, [(2, 0)]))
    assert [(each.leader, each.isr) for each in added] == [(0, (0,))]


def test_topic_creation_fails_without_brokers() -> None:
    assert error_for(NewTopic("t"), ClusterImage())[0] is ErrorCode.INVALID_REPLICATION_FACTOR


def test_added_partitions_have_the_replication_factor_of_the_first() -> None:
    topic, added = plan_partitions(cluster(), NewPartitions("have.it", 4))
    assert len(topic.partitions) == 4
    assert topic.partitions[1:] == added
    assert [each.index for each in added] == [1, 2, 3]
    assert all(len(each.replicas) == 2 for each in added)


def test_added_partitions_may_be_assigned_manually() -> None:
    _, added = plan_partitions(cluster(), NewPartitions("have.it", 3, [(0, 1), (2, 0)]))
    assert [each.replicas for each in added] == [(0, 1), (2, 0)]


@pytest.mark.parametrize(
    ("name", "count", "assignments", "code", "expected_message"),
    [
        ("nope", 2, None, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "does not exist"),
        ("have.it", 1, None, ErrorCode.INVALID_PARTITIONS, "Topic already has 1 partition(s)."),
        ("have.it", 0, None, ErrorCode.INVALID_PARTITIONS, "would not be an increase"),
        ("have.it", 2_000_000_000, None, ErrorCode.POLICY_VIOLATION, "at most 10000"),
        ("have.it", 3, [(0, 1)], ErrorCode.INVALID_REPLICA_ASSIGNMENT, "only 1 assignment(s)"),
        ("have.it", 2, [(0,)], ErrorCode.INVALID_REPLICA_ASSIGNMENT, "not consistent"),
        ("have.it", 2, [(0, 8)], ErrorCode.INVALID_REPLICA_ASSIGNMENT, "no such broker"),
    ],
)
def test_invalid_partition_request_is_rejected(
    name: str, count: int, assignments: list[tuple[int, ...]] | None, code: ErrorCode, expected_message: str
) -> None:
    with pytest.raises(ApiError) as refused:
        plan_partitions(cluster(), NewPartitions(name, count, assignments))
    assert refused.value.code is code
    assert expected_message in (refused.value.message or "")


@pytest.mark.parametrize(
    ("moving", "factor"),
    [
        (PartitionImage(0, 0, 0, (0,), (0, 1), adding=(1,)), 2),
        (PartitionImage(0, 0, 0, (0,), (1, 0), adding=(1,), removing=(0,)), 1),
    ],
)
def test_partitions_added_during_a_reassignment_get_its_replication_factor(moving, factor) -> None:
    image = cluster().with_topics([TopicImage("m", b"\x02" * 16, (moving,))])
    topic, (added,) = plan_partitions(image, NewPartitions("m", 2))
    assert topic.partitions == (moving, added)
    assert len(added.replicas) == factor


def test_emulated_zookeeper_mode_adds_no_partitions_during_a_reassignment() -> None:
    moving = TopicImage("m", b"\x02" * 16, (PartitionImage(0, 0, 0, (0,), (0, 1), adding=(1,)),))
    behavior = BrokerConfig({"pykbroker.emulate": "3.9"}).behavior
    with pytest.raises(ApiError) as refused:
        plan_partitions(cluster().with_topics([moving]), NewPartitions("m", 2), behavior=behavior)
    assert refused.value.code is ErrorCode.REASSIGNMENT_IN_PROGRESS
