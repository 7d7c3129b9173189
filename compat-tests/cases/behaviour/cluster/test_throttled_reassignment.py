"""Replication throttles (KIP-73), and a reassignment that is still in progress because of them."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.frame import Brokers, Exclusive, Kafka, Topic, case, eventually, make
from pykbroker_conformance.frame.admin import BROKER, CONFIG_APIS, TOPIC, overridden, override, topic_row
from pykbroker_conformance.frame.partitions import temporary_topic
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from wire.messages.create_partitions import CreatePartitionsRequest
from wire.messages.list_partition_reassignments import ListPartitionReassignmentsRequest

PARTITION = 1

reassignment_case = partial(
    case,
    ListPartitionReassignmentsRequest,
    feature="reassignments",
    why="KIP-73; KIP-455",
    also=(*CONFIG_APIS, AlterPartitionReassignmentsRequest),
    needs=(Brokers(2), Exclusive()),
    slow=True,
)


def reassign(kafka: Kafka, topic: Topic, replicas: list[int] | None) -> None:
    rows = [{"name": topic.name, "partitions": [{"partition_index": PARTITION, "replicas": replicas}]}]
    response = kafka.request(make(AlterPartitionReassignmentsRequest, {"topics": rows}))
    assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0)


def in_progress(kafka: Kafka, topic: Topic) -> list[Any]:
    response = kafka.request(ListPartitionReassignmentsRequest(topics=None))
    return [
        (row.partition_index, sorted(row.replicas), list(row.adding_replicas), list(row.removing_replicas))
        for each in response.topics
        for row in each.partitions
        if each.name == topic.name
    ]


def replicas(kafka: Kafka, topic: Topic) -> list[int]:
    return next(
        list(row.replica_nodes)
        for row in topic_row(kafka, topic.name).partitions
        if row.partition_index == PARTITION
    )


@contextmanager
def throttled_move(kafka: Kafka, topic: Topic, side: str) -> Iterator[int]:
    """Begin to move a partition of 5 MB at 1,000 bytes per second, and yield its new broker."""
    source, target = kafka.home, next(node for node in kafka.nodes if node != kafka.home)
    override(kafka, TOPIC, topic.name, {f"{side}.replication.throttled.replicas": "*"})
    for _ in range(6):
        assert kafka.produce(topic, os.urandom(900_000), partition=PARTITION).error_code == 0
    with overridden(
        kafka, BROKER, str(source if side == "leader" else target), f"{side}.replication.throttled.rate", 1000
    ):
        reassign(kafka, topic, [target])
        expected = [(PARTITION, sorted([source, target]), [target], [source])]
        eventually(lambda: in_progress(kafka, topic) == expected)
        time.sleep(1.5)  # An unthrottled reassignment takes less.
        assert in_progress(kafka, topic) == expected
        yield target


@pytest.mark.parametrize("side", ["leader", "follower"])
@reassignment_case()
def test_throttle_delays_a_reassignment(kafka: Kafka, side: str) -> None:
    """A throttled reassignment is listed with the replicas that it adds and removes, and ends without the throttle."""
    with temporary_topic(kafka, 2) as topic:
        with throttled_move(kafka, topic, side) as target:
            pass
        eventually(lambda: (in_progress(kafka, topic), replicas(kafka, topic)) == ([], [target]), 30)


@reassignment_case()
def test_cancelled_reassignment(kafka: Kafka) -> None:
    """Cancelling a reassignment in progress restores the former replicas, which keep their records."""
    with (
        temporary_topic(kafka, 2) as topic,
        throttled_move(kafka, topic, "leader"),
    ):
        reassign(kafka, topic, None)
        eventually(lambda: (in_progress(kafka, topic), replicas(kafka, topic)) == ([], [kafka.home]))
        eventually(lambda: kafka.offset(topic, partition=PARTITION) == 6)


@reassignment_case(
    why="KIP-195; ZkAdminManager.createPartitions",
    also=(*CONFIG_APIS, AlterPartitionReassignmentsRequest, CreatePartitionsRequest),
)
def test_more_partitions_during_a_reassignment(kafka: Kafka) -> None:
    """During a reassignment, CreatePartitions returns REASSIGNMENT_IN_PROGRESS in ZooKeeper mode and succeeds in KRaft."""
    with temporary_topic(kafka, 2) as topic, throttled_move(kafka, topic, "leader"):
        fields = {"topics": [{"name": topic.name, "count": 3, "assignments": None}], "timeout_ms": 10_000}
        (result,) = kafka.request(make(CreatePartitionsRequest, fields)).results
        reassign(kafka, topic, None)
    assert result.error_code in kafka.by_mode(zookeeper=ErrorCode.REASSIGNMENT_IN_PROGRESS, kraft=0)
