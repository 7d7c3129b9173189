"""The partition counts that a streams group derives from its topology, and the topologies that it rejects (KIP-1071)."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Credentials,
    Exclusive,
    Kafka,
    Listener,
    Topic,
    case,
    eventually,
    make,
)
from pykbroker_conformance.frame.acls import (
    APIS,
    CLUSTER,
    CLUSTER_NAME,
    DESCRIBE,
    TOPICS,
    acl,
    restricted,
    with_acls,
)
from pykbroker_conformance.frame.admin import topic_row
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.streams_groups import STREAMS_GROUPS, StreamsMember
from wire.errors import ErrorCode
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, Topology

# Status codes.
INCORRECTLY_PARTITIONED = 2
MISSING_INTERNAL_TOPICS = 3

TOPOLOGY_ERRORS = (
    ErrorCode.STREAMS_INVALID_TOPOLOGY,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.UNKNOWN_SERVER_ERROR,
)

topology_case = partial(
    case,
    StreamsGroupHeartbeatRequest,
    versions="latest",
    feature="streams groups",
    why="KIP-1071; InternalTopicManager",
    needs=STREAMS_GROUPS,
)


def stage(
    *sources: Topic, reads: dict[str, int] | None = None, writes: str = "", joins: bool = False
) -> dict[str, Any]:
    """Describe a subtopology. `reads` has its repartition topics with their partition counts, or 0 to derive them."""
    repartitioned = [{"name": name, "partitions": count} for name, count in (reads or {}).items()]
    all_inputs = {
        "source_topics": [*range(len(sources))],
        "repartition_source_topics": [*range(len(repartitioned))],
    }
    return {
        "source_topics": [topic.name for topic in sources],
        "repartition_source_topics": repartitioned,
        "repartition_sink_topics": [writes] if writes else [],
        "copartition_groups": [all_inputs] if joins else [],
    }


def application(kafka: Kafka, *stages: dict[str, Any]) -> StreamsMember:
    rows = [{"subtopology_id": str(number)} | fields for number, fields in enumerate(stages)]
    return StreamsMember(kafka, undelayed_group(kafka, "streams"), make(Topology, {"subtopologies": rows}))


def check_task_counts(member: StreamsMember, *counts: int) -> None:
    assert member.join().error_code == 0
    member.settle({str(number): list(range(count)) for number, count in enumerate(counts)})


def check_status(member: StreamsMember, code: int, detail: str = "") -> None:
    assert member.join().error_code == 0
    eventually(
        lambda: any(
            row.status_code == code and detail in row.status_detail for row in member.run().status or ()
        )
    )
    assert member.active == {}


@topology_case()
def test_chain_of_repartition_topics(kafka: Kafka) -> None:
    """A repartition topic gets the partition count of its writer's largest input, in any order of the subtopologies."""
    first, second = (kafka.name("topic") for _ in range(2))
    source = stage(kafka.topic(1), kafka.topic(2), writes=first)
    check_task_counts(
        application(kafka, stage(reads={second: 0}), stage(reads={first: 0}, writes=second), source), 2, 2, 2
    )
    eventually(lambda: len(topic_row(kafka, second).partitions) == 2)


@topology_case()
def test_join_with_a_source_topic(kafka: Kafka) -> None:
    """A repartition topic that is copartitioned with a source topic gets that topic's partition count."""
    name = kafka.name("topic")
    join = stage(kafka.topic(1), reads={name: 0}, joins=True)
    check_task_counts(application(kafka, stage(kafka.topic(2), writes=name), join), 2, 1)


@pytest.mark.parametrize(("fixed", "expected"), [(0, 2), (1, 1)], ids=["derived", "fixed"])
@topology_case()
def test_join_of_repartition_topics(kafka: Kafka, fixed: int, expected: int) -> None:
    """Copartitioned repartition topics get the count that one of them specifies, or else the largest derived one."""
    left, right = (kafka.name("topic") for _ in range(2))
    writers = stage(kafka.topic(1), writes=left), stage(kafka.topic(2), writes=right)
    check_task_counts(
        application(kafka, *writers, stage(reads={left: fixed, right: 0}, joins=True)), 1, 2, expected
    )
    eventually(lambda: [len(topic_row(kafka, name).partitions) for name in (left, right)] == [expected] * 2)


@pytest.mark.parametrize("kind", ["source", "repartition", "changelog"])
@topology_case()
def test_conflicting_partition_counts(kafka: Kafka, kind: str) -> None:
    """If a topic cannot have the required count, members get the status INCORRECTLY_PARTITIONED_TOPICS and no tasks."""
    small, large = (kafka.topic(count) for count in (1, 2))
    name = kafka.name("topic")
    stages = {
        "source": [stage(small, large, joins=True)],
        "repartition": [stage(small, writes=name), stage(large, reads={name: 3}, joins=True)],
        "changelog": [stage(small) | {"state_changelog_topics": [{"name": large.name}]}],
    }
    check_status(application(kafka, *stages[kind]), INCORRECTLY_PARTITIONED)


@topology_case(why="KIP-1071; AutoTopicCreationManager")
def test_internal_topic_cannot_be_created(kafka: Kafka) -> None:
    """If the creation of an internal topic fails, the status MISSING_INTERNAL_TOPICS names the cause."""
    changelog = {"name": kafka.name("topic"), "topic_configs": [{"key": "retention.ms", "value": "never"}]}
    member = application(kafka, stage(kafka.topic()) | {"state_changelog_topics": [changelog]})
    check_status(member, MISSING_INTERNAL_TOPICS, "retention.ms")


@topology_case(
    also=APIS,
    needs=(
        *STREAMS_GROUPS,
        AUTHORIZER,
        Exclusive(),
        Listener("SASL_PLAINTEXT"),
        Credentials("PLAIN", "alice"),
    ),
)
def test_internal_topic_needs_the_create_permission(kafka: Kafka) -> None:
    """The broker creates no internal topic for a member that has CREATE neither on it nor on the cluster."""
    name = kafka.name("topic")
    member = application(kafka, stage(kafka.topic()) | {"state_changelog_topics": [{"name": name}]})
    member.kafka = kafka.login("SASL_PLAINTEXT", "alice")
    with (
        restricted(kafka, (CLUSTER, CLUSTER_NAME)),
        with_acls(kafka, acl("User:alice", DESCRIBE, TOPICS, name)),
    ):
        check_status(member, MISSING_INTERNAL_TOPICS, "CREATE")
    assert topic_row(kafka, name).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("defect", ["cycle", "changelog count", "internal topic", "invalid name"])
@topology_case()
def test_rejected_topology(kafka: Kafka, defect: str) -> None:
    """A cycle, a changelog with a partition count, or a forbidden topic name returns STREAMS_INVALID_TOPOLOGY."""
    name = kafka.name("topic")
    stages = {
        "cycle": stage(reads={name: 0}, writes=name),
        "changelog count": {
            "source_topics": [name],
            "state_changelog_topics": [{"name": f"{name}-log", "partitions": 1}],
        },
        "internal topic": {"source_topics": ["__consumer_offsets"]},
        "invalid name": {"source_topics": [f"{name}/"]},
    }
    assert application(kafka, stages[defect]).join().error_code == ErrorCode.STREAMS_INVALID_TOPOLOGY


@pytest.mark.parametrize("defect", ["duplicate_id", "copartition_index"])
@topology_case()
def test_malformed_topology(kafka: Kafka, defect: str) -> None:
    """A member cannot join with a malformed topology."""
    valid = stage(kafka.topic())
    stages = {
        "duplicate_id": [valid, valid | {"subtopology_id": "0"}],
        "copartition_index": [valid | {"copartition_groups": [{"source_topics": [5]}]}],
    }[defect]
    member = application(kafka, *stages)
    # The coordinator checks copartition groups only once it knows the source topic.
    eventually(lambda: member.join().error_code in TOPOLOGY_ERRORS)


@topology_case()
def test_empty_copartition_group(kafka: Kafka) -> None:
    """A copartition group without topics has no effect."""
    check_task_counts(application(kafka, stage(kafka.topic(2)) | {"copartition_groups": [{}]}), 2)
