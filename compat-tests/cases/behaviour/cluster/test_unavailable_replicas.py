"""What clients see while a replica's broker is stopped. These cases run only on a cluster that the suite started."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.frame import LATEST, TRANSACTION, Brokers, Kafka, Topic, case, eventually, make
from pykbroker_conformance.frame.admin import (
    BROKER,
    CONFIG_APIS,
    DYNAMIC_DEFAULT_BROKER,
    TOPIC,
    entry,
    overridden,
    override,
)
from pykbroker_conformance.frame.failover import (
    ELECTION_APIS,
    FAILOVER_TIMEOUT_S,
    Outages,
    followers,
    partition_state,
)
from pykbroker_conformance.frame.groups import commit
from pykbroker_conformance.frame.partitions import offsets_of, part
from pykbroker_conformance.frame.transactions import LONG_TRANSACTION_MS, TRANSACTION_APIS, transactional
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from wire.messages.describe_log_dirs import DescribeLogDirsRequest
from wire.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from wire.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

PREFERRED, UNCLEAN = range(2)

outage_case = partial(case, feature="unavailable replicas", versions="latest", needs=(Brokers(3),), slow=True)
# Overrides --check-timeout, because the brokers' timeouts set the duration.
long_timeout = pytest.mark.timeout(300)


def stop_follower(kafka: Kafka, outages: Outages, topic: Topic) -> int:
    """Stop the last follower, and wait until it has left the ISR."""
    follower = followers(kafka, topic)[-1]
    outages.stop(follower)
    eventually(lambda: follower not in partition_state(kafka, topic).isr_nodes, FAILOVER_TIMEOUT_S)
    return follower


def elect(kafka: Kafka, topic: Topic, kind: int) -> int:
    request = ElectLeadersRequest(
        election_type=kind,
        topic_partitions=[TopicPartitions(topic=topic.name, partitions=[0])],
        timeout_ms=10_000,
    )
    return int(kafka.request(request).replica_election_results[0].partition_result[0].error_code)


@long_timeout
@outage_case(ProduceRequest, why="Partition.appendRecordsToLeader", also=CONFIG_APIS)
def test_too_few_in_sync_replicas(kafka: Kafka, outages: Outages) -> None:
    """Below min.insync.replicas, acks=all returns NOT_ENOUGH_REPLICAS and appends nothing, until the setting is lowered."""
    topic = kafka.topic(replicas=3, min_insync_replicas=3)
    stop_follower(kafka, outages, topic)
    assert kafka.produce(topic, b"rejected").error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert kafka.produce(topic, b"leader only", acks=1).base_offset == 0
    override(kafka, TOPIC, topic.name, {"min.insync.replicas": 2})
    eventually(lambda: kafka.produce(topic, b"accepted").error_code == 0)
    assert [each.value for each in kafka.records(topic)] == [b"leader only", b"accepted"]


@long_timeout
@outage_case(ProduceRequest, why="KIP-226", also=CONFIG_APIS)
def test_default_min_insync_replicas(kafka: Kafka, outages: Outages) -> None:
    """A topic without an override has the cluster's min.insync.replicas."""
    topic = kafka.topic(replicas=3)
    name = "min.insync.replicas"
    before = entry(kafka, TOPIC, topic.name, name)
    # The default is dynamic in every cluster of Kafka 4.1 or later.
    is_dynamic = before.config_source == DYNAMIC_DEFAULT_BROKER
    # All brokers must run during both changes. Kafka clears the eligible leader replicas at each one, so a partition
    # whose only replica is stopped would stay without a leader.
    override(kafka, BROKER, "", {name: 3})
    with ExitStack() as cleanup:
        cleanup.callback(override, kafka, BROKER, "", {name: before.value if is_dynamic else None})
        cleanup.callback(outages.restore)
        stop_follower(kafka, outages, topic)
        eventually(lambda: kafka.produce(topic, b"x").error_code == ErrorCode.NOT_ENOUGH_REPLICAS)


@long_timeout
@outage_case(
    TxnOffsetCommitRequest,
    why="CoordinatorOperationExceptionHelper; redpanda-data/redpanda#22618",
    also=(*CONFIG_APIS, *TRANSACTION_APIS, AddOffsetsToTxnRequest, OffsetCommitRequest),
)
def test_commit_that_cannot_be_replicated(kafka: Kafka, outages: Outages) -> None:
    """Below min.insync.replicas of __consumer_offsets, both kinds of commit return COORDINATOR_NOT_AVAILABLE."""
    topic, group = kafka.topic(replicas=3), kafka.group()
    producer = transactional(kafka, timeout_ms=LONG_TRANSACTION_MS)
    assert producer.add_offsets(group) == 0
    assert producer.commit_offset(group, topic, 1) == 0
    coordinators = {kafka.coordinator(group), kafka.coordinator(producer.transactional_id, TRANSACTION)}
    with overridden(kafka, TOPIC, "__consumer_offsets", "min.insync.replicas", 3):
        outages.stop(max(kafka.nodes.keys() - coordinators))
        eventually(lambda: commit(kafka, group, topic) == ErrorCode.COORDINATOR_NOT_AVAILABLE)
        response = kafka.request(producer.offset_commit_request(group, topic, 2))
        assert response.topics[0].partitions[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


@long_timeout
@outage_case(MetadataRequest, why="KIP-106", also=CONFIG_APIS)
def test_default_unclean_election(kafka: Kafka, outages: Outages) -> None:
    """A replica outside the ISR becomes the leader only if the topic or the cluster enables unclean elections."""
    name = "unclean.leader.election.enable"
    inheriting, clean = (
        kafka.topic(replicas=2, min_insync_replicas=1, **own) for own in ({}, {name: "false"})
    )
    leader, follower = kafka.home, stop_follower(kafka, outages, inheriting)
    eventually(lambda: list(partition_state(kafka, clean).isr_nodes) == [leader])
    assert [kafka.produce(each, b"leader only").error_code for each in (inheriting, clean)] == [0, 0]
    override(kafka, BROKER, "", {name: "true"})
    try:
        outages.stop(leader)
        outages.start(follower)
        eventually(lambda: kafka.leader(inheriting) == follower, FAILOVER_TIMEOUT_S)
        assert kafka.leader(clean) is None
    finally:
        outages.restore()
        override(kafka, BROKER, "", {name: None})


@long_timeout
@outage_case(MetadataRequest, why="KIP-112; KIP-460", also=(ElectLeadersRequest,))
def test_partition_without_its_preferred_leader(kafka: Kafka, outages: Outages) -> None:
    """A stopped broker's replicas are offline and cannot be elected. A partition with no other has LEADER_NOT_AVAILABLE."""
    alone, replicated = kafka.topic(), kafka.topic(replicas=3)
    outages.wait_in_sync()
    outages.stop(node := kafka.home)

    def state(row: Any) -> tuple[int, bool, list[int]]:
        return row.error_code, row.leader_id in kafka.nodes, list(row.offline_replicas)

    expected = [(ErrorCode.LEADER_NOT_AVAILABLE, False, [node]), (0, True, [node])]
    eventually(
        lambda: [state(partition_state(kafka, each)) for each in (alone, replicated)] == expected,
        FAILOVER_TIMEOUT_S,
    )
    assert partition_state(kafka, alone).leader_id == -1
    if kafka.announces(DescribeTopicPartitionsRequest):
        (found,) = kafka.request(
            make(DescribeTopicPartitionsRequest, {"topics": [{"name": replicated.name}]})
        ).topics
        assert [state(row) for row in found.partitions] == expected[1:]
    eventually(lambda: elect(kafka, replicated, PREFERRED) == ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE)
    assert elect(kafka, alone, UNCLEAN) == ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE


@long_timeout
@outage_case(ListOffsetsRequest, why="KIP-207; KIP-966", also=(*ELECTION_APIS, DescribeLogDirsRequest))
def test_new_leader_lists_no_uncommitted_end(kafka: Kafka, outages: Outages) -> None:
    """Until its high watermark reaches its epoch, a new leader returns OFFSET_NOT_AVAILABLE for the latest offset.

    Before v5, the error is LEADER_NOT_AVAILABLE.
    """
    topic = kafka.topic(replicas=3, min_insync_replicas=3)
    assert kafka.produce(topic, b"committed").error_code == 0
    leader, successor, _ = partition_state(kafka, topic).replica_nodes
    stopped = stop_follower(kafka, outages, topic)
    assert kafka.produce(topic, b"not committed", acks=1).error_code == 0

    def size_on(node: int) -> int:
        request = make(DescribeLogDirsRequest, {"topics": [{"topic": topic.name, "partitions": [0]}]})
        directories = kafka.request(request, to=node).results
        return sum(
            row.partition_size for each in directories for found in each.topics for row in found.partitions
        )

    eventually(lambda: size_on(successor) == size_on(leader))
    partitions = [{"partition_index": 0, "replicas": [successor, leader, stopped]}]
    kafka.request(
        make(AlterPartitionReassignmentsRequest, {"topics": [{"name": topic.name, "partitions": partitions}]})
    )
    eventually(lambda: elect(kafka, topic, PREFERRED) is not None and kafka.leader(topic) == successor)

    def latest(version: int | None = None) -> tuple[int, int]:
        row = part(kafka.request(offsets_of((topic, 0, LATEST)), version, to=successor), topic)
        return row.error_code, row.offset

    eventually(lambda: latest() == (ErrorCode.OFFSET_NOT_AVAILABLE, -1))
    assert latest(4) == (ErrorCode.LEADER_NOT_AVAILABLE, -1)
    outages.restore()
    eventually(lambda: kafka.offset(topic) == 2)
