"""The fields of group responses that identify partitions and members, or that tools show."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import Kafka, Setting, case, eventually, make
from pykbroker_conformance.frame import consumer_groups as consumers
from pykbroker_conformance.frame import share_groups as shares
from pykbroker_conformance.frame import streams_groups as streams
from pykbroker_conformance.frame.acls import READ
from pykbroker_conformance.frame.admin import CONFIG_APIS, GROUP_CONFIG, TOPIC, override, wait_value
from pykbroker_conformance.frame.groups import commit, committed, stable
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    RENEW,
    SHARE_GROUPS,
    partition_of,
    share_group,
    sharing,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import (
    Endpoint,
    KeyValue,
    StreamsGroupHeartbeatRequest,
    TaskOffset,
    TopicInfo,
)
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

share_case = partial(
    case, feature="share groups", why="KIP-932", also=(ShareGroupHeartbeatRequest,), needs=SHARE_GROUPS
)
streams_case = partial(
    case,
    feature="streams groups",
    why="KIP-1071",
    also=(*CONFIG_APIS, StreamsGroupHeartbeatRequest, StreamsGroupDescribeRequest),
    needs=streams.STREAMS_GROUPS,
)
transaction_case = partial(
    case,
    TxnOffsetCommitRequest,
    feature="transactions",
    why="KIP-447; KIP-890",
    also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest, JoinGroupRequest),
)


@case(
    OffsetFetchRequest, versions="5+", feature="committed offsets", why="KIP-320", also=(OffsetCommitRequest,)
)
def test_committed_leader_epoch(kafka: Kafka) -> None:
    """From v5, OffsetFetch returns the leader epoch of the commit, with which a consumer detects truncation."""
    topic, group = kafka.topic(), kafka.group()
    assert commit(kafka, group, topic, committed_leader_epoch=7) == 0
    assert committed(kafka, group, topic).committed_leader_epoch == 7


@transaction_case(versions="3+")
def test_transactional_commit_of_a_replaced_static_member(kafka: Kafka) -> None:
    """A TxnOffsetCommit with an instance ID and another member ID returns FENCED_INSTANCE_ID."""
    (member,), producer = stable(kafka, instance="instance"), transactional(kafka)
    assert producer.add_offsets(member.group) == 0
    identity = {
        "generation_id_or_member_epoch": member.generation,
        "member_id": "former",
        "group_instance_id": "instance",
    }
    assert producer.commit_offset(member.group, kafka.topic(), 1, **identity) == ErrorCode.FENCED_INSTANCE_ID
    producer.abort()


@transaction_case(
    versions="latest", needs=(Setting("transaction.partition.verification.enable", one_of=("true",)),)
)
def test_transactional_commit_with_another_producer_id(kafka: Kafka) -> None:
    """A TxnOffsetCommit whose producer ID does not belong to the transactional ID returns INVALID_PRODUCER_ID_MAPPING."""
    producer = transactional(kafka)
    code = producer.commit_offset(kafka.group(), kafka.topic(), 1, producer_id=producer.id + 1_000_000)
    assert code == ErrorCode.INVALID_PRODUCER_ID_MAPPING


@case(ConsumerGroupDescribeRequest, feature="consumer groups", why="KIP-848", needs=consumers.CONSUMER_GROUPS)
def test_target_assignment_names_its_topics(kafka: Kafka) -> None:
    """A member's target assignment has each topic's name as well as its ID."""
    topic = kafka.topic()
    (member,) = consumers.described(kafka, consumers.joined(kafka, topic).group).members
    assert [(row.topic_name, bytes(row.topic_id)) for row in member.target_assignment.topic_partitions] == [
        topic[:2]
    ]


# --- share groups


def positions(response: Any) -> list[tuple[bytes, int]]:
    return [
        (bytes(topic.topic_id), row.partition_index)
        for topic in response.responses
        for row in topic.partitions
    ]


@share_case(ShareFetchRequest, versions="1+", also=(ShareGroupHeartbeatRequest, ShareAcknowledgeRequest))
def test_share_responses_name_the_partition(kafka: Kafka) -> None:
    """ShareFetch and ShareAcknowledge identify each result by its topic ID and partition."""
    topic = kafka.topic(2)
    kafka.produce(topic, b"x", partition=1)
    member = sharing(kafka, topic)
    response = eventually(
        lambda: (
            (found := member.fetch(topic, partition=1)).responses and partition_of(found).records and found
        )
    )
    assert positions(response) == [(topic.id, 1)]
    assert positions(member.acknowledge(topic, (0, 0, ACCEPT), partition=1)) == [(topic.id, 1)]


@share_case(
    ShareAcknowledgeRequest,
    versions="2+",
    why="KIP-1222",
    needs=(*SHARE_GROUPS, Setting("group.share.record.lock.duration.ms")),
)
def test_lock_timeout(kafka: Kafka) -> None:
    """ShareFetch and a renewing ShareAcknowledge return the lock's duration, by default the broker's setting."""
    topic = kafka.topic()
    kafka.produce(topic, b"x")
    member = sharing(kafka, topic)
    member.take(topic)
    responses = (
        member.fetch(topic, max_wait_ms=0),
        member.acknowledge(topic, (0, 0, RENEW), is_renew_ack=True),
    )
    expected = kafka.broker_info.number("group.share.record.lock.duration.ms")
    assert [each.acquisition_lock_timeout_ms for each in responses] == [expected, expected]


@share_case(ShareFetchRequest, versions="1+")
def test_fetch_that_acknowledges_too_much(kafka: Kafka) -> None:
    """A ShareFetch that acknowledges a record twice has INVALID_RECORD_STATE as its acknowledge_error_code."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b")
    member = sharing(kafka, topic)
    member.take(topic)
    rows = [partition_of(member.fetch(topic, (1, 1, ACCEPT), max_wait_ms=0)) for _ in range(2)]
    assert [row.acknowledge_error_code for row in rows] == [0, ErrorCode.INVALID_RECORD_STATE]


@share_case(ShareAcknowledgeRequest, versions="1+", also=(ShareGroupHeartbeatRequest, ShareFetchRequest))
def test_acknowledgement_for_an_unknown_partition(kafka: Kafka) -> None:
    """Acknowledging a record of an unknown partition returns UNKNOWN_TOPIC_OR_PARTITION."""
    topic = kafka.topic()
    member = sharing(kafka, topic)
    member.fetch(topic, max_wait_ms=0)
    response = member.acknowledge(topic, (0, 0, ACCEPT), partition=9)
    assert partition_of(response).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@share_case(ShareGroupDescribeRequest, versions="1+")
def test_share_member_details(kafka: Kafka) -> None:
    """A share group is described with its ID and its operations, and a member with its host, rack and topic IDs."""
    topic, group = kafka.topic(), share_group(kafka)
    member = shares.ShareMember(kafka, group, topic)
    member.join(rack_id="rack")
    member.settle({topic.id: [0]})
    (found,) = kafka.request(
        ShareGroupDescribeRequest(group_ids=[group], include_authorized_operations=True)
    ).groups
    assert (found.group_id, found.authorized_operations >> READ & 1) == (group, 1)
    (row,) = found.members
    assert (row.rack_id, row.client_host[:1]) == ("rack", "/")
    assert [bytes(each.topic_id) for each in row.assignment.topic_partitions] == [topic.id]


@share_case(
    DescribeShareGroupOffsetsRequest, also=(AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest)
)
def test_share_offsets_name_the_partition(kafka: Kafka) -> None:
    """Altering, describing and deleting a share group's offsets returns the group, the topic's ID and the partition."""
    topic, group = kafka.topic(2), kafka.group()

    def request(api: Any, **fields: Any) -> Any:
        return make(api, {"group_id": group, "topics": [{"topic_name": topic.name} | fields]})

    def alter() -> Any:
        partitions = [{"partition_index": 1, "start_offset": 0}]
        response = kafka.request(request(AlterShareGroupOffsetsRequest, partitions=partitions))
        assert [row.error_code for each in response.responses for row in each.partitions] == [0]
        return response

    # The coordinator may learn of the new topic later than its leader.
    assert positions(eventually(alter)) == [(topic.id, 1)]
    fields = {"groups": [{"group_id": group, "topics": [{"topic_name": topic.name, "partitions": [1]}]}]}
    (found,) = kafka.request(make(DescribeShareGroupOffsetsRequest, fields)).groups
    rows = [(bytes(each.topic_id), row.partition_index) for each in found.topics for row in each.partitions]
    assert (found.group_id, rows) == (group, [(topic.id, 1)])
    deleted = kafka.request(request(DeleteShareGroupOffsetsRequest))
    assert [bytes(each.topic_id) for each in deleted.responses] == [topic.id]


# --- streams groups


def stateful_topology(kafka: Kafka, topic: Any) -> Any:
    store = TopicInfo(
        name=kafka.name("store") + "-changelog",
        replication_factor=1,
        topic_configs=[KeyValue("cleanup.policy", "compact")],
    )
    return streams.topology("sub", topic, state_changelog_topics=[store])


def join_with_endpoint(member: streams.StreamsMember) -> None:
    """Join a group as its first member, which has a user endpoint and reads a new topic.

    Kafka 4.4 returns UNKNOWN_SERVER_ERROR to such a member until the coordinator knows the topic.
    """
    eventually(lambda: member.join().error_code == 0)


def check_standby(kafka: Kafka, group: str) -> None:
    topic = kafka.topic()
    topology = stateful_topology(kafka, topic)
    active, standby = (
        streams.StreamsMember(kafka, group, topology, user_endpoint=Endpoint("host", port)) for port in (1, 2)
    )
    join_with_endpoint(active)
    active.settle({"sub": [0]})
    responses = [standby.join()]

    def standby_tasks() -> Any:
        active.run()
        responses.append(standby.heartbeat())
        return [streams.tasks_of(each.standby_tasks) for each in responses if each.standby_tasks][-1:]

    eventually(lambda: standby_tasks() == [{"sub": [0]}])
    (row,) = (each for each in streams.described(kafka, group).members if each.member_id == standby.id)
    assert [streams.tasks_of(each.standby_tasks) for each in (row.assignment, row.target_assignment)] == [
        {"sub": [0]}
    ] * 2
    response = standby.heartbeat(endpoint_information_epoch=-1)
    hosts = {
        (each.user_endpoint.host, each.user_endpoint.port): [
            [(row.topic, list(row.partitions)) for row in rows]
            for rows in (each.active_partitions, each.standby_partitions)
        ]
        for each in response.partitions_by_user_endpoint
    }
    assert hosts == {("host", 1): [[(topic.name, [0])], []], ("host", 2): [[], [(topic.name, [0])]]}
    assert (
        standby.heartbeat(
            endpoint_information_epoch=response.endpoint_information_epoch
        ).partitions_by_user_endpoint
        is None
    )


@streams_case(StreamsGroupHeartbeatRequest)
def test_standby_tasks(kafka: Kafka) -> None:
    """With streams.num.standby.replicas=1, another process gets a standby task, and members learn who hosts which."""
    override(kafka, GROUP_CONFIG, group := kafka.group(), {"streams.num.standby.replicas": 1})
    check_standby(kafka, group)


@streams_case(
    StreamsGroupHeartbeatRequest,
    versions="latest",
    needs=(*streams.STREAMS_GROUPS, Setting("group.streams.num.standby.replicas", at_least=1)),
    profile="expiry",
)
def test_default_standby_tasks(kafka: Kafka) -> None:
    """A group without an override has group.streams.num.standby.replicas standby tasks."""
    override(kafka, GROUP_CONFIG, group := kafka.group(), {"streams.session.timeout.ms": 45_000})
    check_standby(kafka, group)


@streams_case(StreamsGroupDescribeRequest)
def test_streams_member_details(kafka: Kafka) -> None:
    """A streams group is described with its ID and its operations, and a member with what its heartbeat reported."""
    fields = {
        "rack_id": "rack",
        "user_endpoint": Endpoint("host", 8080),
        "client_tags": [KeyValue("zone", "a")],
    }
    member = streams.StreamsMember(kafka, kafka.group(), streams.topology("sub", kafka.topic()), **fields)
    join_with_endpoint(member)
    request = StreamsGroupDescribeRequest(group_ids=[member.group], include_authorized_operations=True)
    (found,) = kafka.request(request).groups
    assert (found.group_id, found.authorized_operations >> READ & 1) == (member.group, 1)
    (row,) = found.members
    assert (row.client_id, row.client_host[:1], row.rack_id) == ("conformance", "/", "rack")
    assert (row.user_endpoint.host, row.user_endpoint.port) == ("host", 8080)
    assert [(each.key, each.value) for each in row.client_tags] == [("zone", "a")]


@streams_case(StreamsGroupDescribeRequest, versions="latest")
def test_internal_topics_of_a_topology(kafka: Kafka) -> None:
    """Repartition and changelog topics are created with the topology's settings, and described with their sizes."""
    shuffled = TopicInfo(
        name=kafka.name("shuffle"),
        partitions=3,
        replication_factor=1,
        topic_configs=[KeyValue("retention.ms", "-1")],
    )
    topology = stateful_topology(kafka, kafka.topic(2))
    topology.subtopologies[0].repartition_sink_topics = [shuffled.name]
    topology.subtopologies += streams.topology("next", repartition_source_topics=[shuffled]).subtopologies
    member = streams.StreamsMember(kafka, kafka.group(), topology)
    member.join()
    member.settle({"sub": [0, 1], "next": [0, 1, 2]})
    found = {
        each.subtopology_id: each for each in streams.described(kafka, member.group).topology.subtopologies
    }
    assert list(found["sub"].repartition_sink_topics) == [shuffled.name]
    (store,), (repartition,) = found["sub"].state_changelog_topics, found["next"].repartition_source_topics
    assert [(each.name, each.partitions, each.replication_factor) for each in (store, repartition)] == [
        (topology.subtopologies[0].state_changelog_topics[0].name, 2, 1),
        (shuffled.name, 3, 1),
    ]
    for each, key, value in (store, "cleanup.policy", "compact"), (repartition, "retention.ms", "-1"):
        assert [(row.key, row.value) for row in each.topic_configs] == [(key, value)]
        wait_value(kafka, TOPIC, each.name, key, value)


# Kafka rejects task offsets and instance IDs until 4.4, which also added version 1.
@streams_case(StreamsGroupDescribeRequest, versions="1+")
def test_task_offsets(kafka: Kafka) -> None:
    """A member is described with the task offsets and end offsets that it last reported."""
    member = streams.StreamsMember(kafka, kafka.group(), streams.topology("sub", kafka.topic(2)))
    member.join()
    member.settle({"sub": [0, 1]})
    response = member.heartbeat(
        task_offsets=[TaskOffset("sub", 1, 5)], task_end_offsets=[TaskOffset("sub", 1, 9)]
    )
    assert response.error_code == 0
    (row,) = streams.described(kafka, member.group).members
    found = [
        (each.subtopology_id, each.partition, each.offset)
        for each in (*row.task_offsets, *row.task_end_offsets)
    ]
    assert found == [("sub", 1, 5), ("sub", 1, 9)]


@streams_case(StreamsGroupHeartbeatRequest, versions="1+", why="KIP-345; KIP-1071")
def test_streams_instance_that_is_in_use(kafka: Kafka) -> None:
    """Joining with the instance ID of an active member returns UNRELEASED_INSTANCE_ID, and that member stays."""
    group, topology = kafka.group(), streams.topology("sub", kafka.topic())
    first, second = (streams.StreamsMember(kafka, group, topology, instance_id="instance") for _ in range(2))
    assert (first.join().error_code, second.join().error_code) == (0, ErrorCode.UNRELEASED_INSTANCE_ID)
    assert [(each.member_id, each.instance_id) for each in streams.described(kafka, group).members] == [
        (first.id, "instance")
    ]
