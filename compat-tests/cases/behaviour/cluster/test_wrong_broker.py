"""Requests that reach a broker other than the leader, coordinator or controller, because the client's metadata is stale."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import (
    GROUP,
    LATEST,
    TRANSACTION,
    Brokers,
    Kafka,
    batch,
    case,
    eventually,
    fetch_request,
    produce_request,
    records_in,
)
from pykbroker_conformance.frame import groups as classic
from pykbroker_conformance.frame.admin import new_topic, topic_row
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS
from pykbroker_conformance.frame.failover import followers, partition_state
from pykbroker_conformance.frame.partitions import deletion_of, epochs_of, offsets_of, part, produce_to
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, added, committed_values, transactional
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from wire.messages.produce import ProduceRequest
from wire.messages.sync_group import SyncGroupRequest
from wire.schema import Message

NOT_LEADER, NOT_COORDINATOR = ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR

leader_case = partial(case, feature="wrong leader", needs=(Brokers(2),))
coordinator_case = partial(case, feature="wrong coordinator", versions="latest", needs=(Brokers(2),))


def other_than(kafka: Kafka, node: int | None) -> int:
    return next(each for each in kafka.nodes if each != node)


# --- leaders


@leader_case(ProduceRequest, versions="3+", why="Partition.appendRecordsToLeader")
def test_produce_to_a_follower(kafka: Kafka) -> None:
    """A follower rejects a Produce with NOT_LEADER_OR_FOLLOWER, and the record is not appended."""
    topic = kafka.topic(replicas=2)
    response = kafka.request(produce_request(topic, batch(b"stray"), acks=1), to=followers(kafka, topic)[0])
    assert part(response, topic).error_code == NOT_LEADER
    assert kafka.produce(topic, b"a").base_offset == 0


@leader_case(ProduceRequest, versions="10+", why="KIP-951")
def test_produce_response_names_the_leader(kafka: Kafka) -> None:
    """From v10, NOT_LEADER_OR_FOLLOWER comes with the leader's ID, epoch and address."""
    topic = kafka.topic(replicas=2)
    state = partition_state(kafka, topic)
    response = kafka.request(produce_request(topic, batch(b"a")), to=followers(kafka, topic)[0])
    leader = part(response, topic).current_leader
    assert (leader.leader_id, leader.leader_epoch) == (state.leader_id, state.leader_epoch)
    endpoints = {row.node_id: (row.host, row.port) for row in response.node_endpoints}
    assert endpoints == {state.leader_id: kafka.nodes[state.leader_id]}


@leader_case(ProduceRequest, versions="latest", why="KafkaApis.handleProduceRequest")
def test_produce_without_acks_to_a_follower(kafka: Kafka) -> None:
    """A follower closes the connection after a Produce with acks=0, which makes the producer refresh its metadata."""
    topic = kafka.topic(replicas=2)
    connection = kafka.connection(followers(kafka, topic)[0])
    connection.send(produce_request(topic, batch(b"a"), acks=0), expects_response=False)
    assert connection.wait_closed()


@leader_case(ProduceRequest, versions="latest", why="ReplicaManager.appendToLocalLog")
def test_produce_to_partitions_of_two_leaders(kafka: Kafka) -> None:
    """A broker appends to the partition that it leads, and returns NOT_LEADER_OR_FOLLOWER only for the other one."""
    own, name = kafka.topic(), kafka.name("topic")
    elsewhere = new_topic(name, -1, -1, assigned=[[other_than(kafka, kafka.leader(own))]])
    assert kafka.request(CreateTopicsRequest(topics=[elsewhere], timeout_ms=10_000)).topics[0].error_code == 0
    other = kafka.wait_for_leaders(name, 1)
    response = kafka.request(produce_to((own, 0, batch(b"a")), (other, 0, batch(b"b"))))
    assert (part(response, own).error_code, part(response, other).error_code) == (0, NOT_LEADER)
    assert (kafka.offset(own), kafka.offset(other)) == (1, 0)


@leader_case(FetchRequest, versions="4-10", why="KIP-392; FetchParams.fetchOnlyLeader")
def test_old_fetch_from_a_follower(kafka: Kafka) -> None:
    """Before v11, a follower rejects a consumer's Fetch with NOT_LEADER_OR_FOLLOWER."""
    topic = kafka.topic(replicas=2)
    response = kafka.request(fetch_request(topic), to=followers(kafka, topic)[0])
    assert part(response, topic).error_code == NOT_LEADER


@leader_case(FetchRequest, versions="11+", why="KIP-392", also=(ProduceRequest,))
def test_fetch_from_a_follower(kafka: Kafka) -> None:
    """From v11, a consumer can fetch replicated records from a follower."""
    topic = kafka.topic(replicas=2)
    kafka.produce(topic, b"a", b"b")
    follower = followers(kafka, topic)[0]

    def values() -> list[bytes | None]:
        result = part(kafka.request(fetch_request(topic), to=follower), topic)
        return [record.value for record in records_in(result.records)]

    eventually(lambda: values() == [b"a", b"b"])


@leader_case(FetchRequest, versions="4+", why="ReplicaManager.getPartitionOrError")
def test_fetch_from_a_broker_without_a_replica(kafka: Kafka) -> None:
    """A broker that has no replica of an existing partition returns NOT_LEADER_OR_FOLLOWER."""
    topic = kafka.topic()
    response = kafka.request(fetch_request(topic), to=other_than(kafka, kafka.leader(topic)))
    assert part(response, topic).error_code == NOT_LEADER


@leader_case(
    ListOffsetsRequest,
    OffsetForLeaderEpochRequest,
    DeleteRecordsRequest,
    versions="latest",
    why="Partition.localLogWithEpochOrThrow; redpanda-data/redpanda#6400",
)
def test_offset_request_to_a_follower(kafka: Kafka, api: Message) -> None:
    """A follower, whose offsets may be stale, returns NOT_LEADER_OR_FOLLOWER."""
    topic = kafka.topic(replicas=2)
    requests: dict[Message, Any] = {
        ListOffsetsRequest: offsets_of((topic, 0, LATEST)),
        OffsetForLeaderEpochRequest: epochs_of((topic, 0, 0)),
        DeleteRecordsRequest: deletion_of((topic, 0, 0)),
    }
    assert part(kafka.request(requests[api], to=followers(kafka, topic)[0]), topic).error_code == NOT_LEADER


# --- coordinators


@coordinator_case(FindCoordinatorRequest, why="KafkaApis.getCoordinator")
def test_brokers_agree_on_the_coordinator(kafka: Kafka, version: int) -> None:
    """Every broker names the same coordinator for a group."""
    group = kafka.group()
    request = FindCoordinatorRequest(key=group, key_type=GROUP, coordinator_keys=[group])

    def coordinators() -> set[int]:
        responses = [kafka.request(request, to=node) for node in kafka.nodes]
        return {(each.coordinators[0] if version >= 4 else each).node_id for each in responses}

    eventually(lambda: coordinators() == {kafka.coordinator(group)})


@coordinator_case(
    JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest, why="GroupCoordinatorService"
)
def test_member_request_to_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the group returns NOT_COORDINATOR, and the member stays in the group."""
    (member,) = classic.stable(kafka)
    requests: dict[Message, Any] = {
        JoinGroupRequest: member.join_request(),
        SyncGroupRequest: member.sync_request(),
        HeartbeatRequest: member.heartbeat_request(),
        LeaveGroupRequest: member.leave_request(),
    }
    response = kafka.request(requests[api], to=other_than(kafka, kafka.coordinator(member.group)))
    assert response.error_code == NOT_COORDINATOR
    assert member.heartbeat() == 0


@coordinator_case(ConsumerGroupHeartbeatRequest, why="KIP-848", needs=(Brokers(2), *CONSUMER_GROUPS))
def test_consumer_heartbeat_to_another_broker(kafka: Kafka) -> None:
    """A consumer cannot join its group on another broker, which returns NOT_COORDINATOR."""
    group = kafka.group()
    request = ConsumerGroupHeartbeatRequest(
        group_id=group,
        member_id=kafka.name("member"),
        rebalance_timeout_ms=30_000,
        subscribed_topic_names=[kafka.name("topic")],
        topic_partitions=[],
    )
    assert (
        kafka.request(request, to=other_than(kafka, kafka.coordinator(group))).error_code == NOT_COORDINATOR
    )


@coordinator_case(OffsetCommitRequest, why="GroupCoordinatorService", also=(OffsetFetchRequest,))
def test_commit_to_another_broker(kafka: Kafka) -> None:
    """An OffsetCommit to another broker returns NOT_COORDINATOR and does not change the committed offset."""
    topic, group = kafka.topic(), kafka.group()
    assert classic.commit(kafka, group, topic, 3) == 0
    response = kafka.request(
        classic.commit_request(group, topic, 7), to=other_than(kafka, kafka.coordinator(group))
    )
    assert response.topics[0].partitions[0].error_code == NOT_COORDINATOR
    assert classic.committed(kafka, group, topic).committed_offset == 3


@coordinator_case(
    OffsetFetchRequest,
    versions="2+",
    why="GroupCoordinatorService",
    also=(OffsetCommitRequest,),
    differs="offset-fetch-forwarding",
    guards_data=True,
)
def test_offset_fetch_from_another_broker(kafka: Kafka, version: int) -> None:
    """Another broker returns NOT_COORDINATOR or the committed offset. No offset would make the consumer start again."""
    topic, group = kafka.topic(), kafka.group()
    assert classic.commit(kafka, group, topic, 3) == 0
    request = classic.fetch_request(group, {topic: [0]})
    response = kafka.request(request, to=other_than(kafka, kafka.coordinator(group)))
    result = response.groups[0] if version >= classic.FIRST_BATCHED_FETCH else response
    if result.error_code != NOT_COORDINATOR:
        assert result.error_code == 0
        assert result.topics[0].partitions[0].committed_offset == 3


@coordinator_case(DescribeGroupsRequest, DeleteGroupsRequest, why="GroupCoordinatorService")
def test_group_administration_on_another_broker(kafka: Kafka, api: Message) -> None:
    """Another broker returns NOT_COORDINATOR, instead of reporting that the group does not exist."""
    group = classic.lasting_group(kafka)
    other = other_than(kafka, kafka.coordinator(group))
    if api is DescribeGroupsRequest:
        (result,) = kafka.request(DescribeGroupsRequest(groups=[group]), to=other).groups
    else:
        (result,) = kafka.request(DeleteGroupsRequest(groups_names=[group]), to=other).results
    assert result.error_code == NOT_COORDINATOR


@coordinator_case(
    InitProducerIdRequest,
    AddOffsetsToTxnRequest,
    EndTxnRequest,
    why="TransactionStateManager.getTransactionState",
    also=TRANSACTION_APIS,
)
def test_transaction_request_to_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the transactional ID returns NOT_COORDINATOR, and the transaction continues."""
    topic, key = kafka.topic(), kafka.transactional_id()
    producer = transactional(kafka, key)
    producer.write(topic, b"a")
    identity = {"transactional_id": key, "producer_id": producer.id, "producer_epoch": producer.epoch}
    requests: dict[Message, Any] = {
        InitProducerIdRequest: InitProducerIdRequest(transactional_id=key, transaction_timeout_ms=60_000),
        AddOffsetsToTxnRequest: AddOffsetsToTxnRequest(**identity, group_id=kafka.name("group")),
        EndTxnRequest: EndTxnRequest(**identity, committed=False),
    }
    response = kafka.request(requests[api], to=other_than(kafka, kafka.coordinator(key, TRANSACTION)))
    assert response.error_code == NOT_COORDINATOR
    producer.commit()
    eventually(lambda: committed_values(kafka, topic) == [b"a"])


@coordinator_case(
    AddPartitionsToTxnRequest, versions="0-3", why="TransactionCoordinator", also=(InitProducerIdRequest,)
)
def test_add_partitions_on_another_broker(kafka: Kafka) -> None:
    """A broker that does not coordinate the transactional ID returns NOT_COORDINATOR for each partition."""
    topic, key = kafka.topic(2), kafka.transactional_id()
    request = transactional(kafka, key).adding({topic.name: [0, 1]})
    response = kafka.request(request, to=other_than(kafka, kafka.coordinator(key, TRANSACTION)))
    assert added(response) == {(topic.name, 0): NOT_COORDINATOR, (topic.name, 1): NOT_COORDINATOR}


# --- the controller


@case(CreateTopicsRequest, versions="latest", feature="wrong controller", why="KIP-590", needs=(Brokers(2),))
def test_create_topics_on_every_broker(kafka: Kafka) -> None:
    """A broker either creates the topic, by forwarding the request if necessary, or returns NOT_CONTROLLER and does not."""
    codes = {}
    for node in kafka.nodes:
        name = kafka.name("topic")
        request = CreateTopicsRequest(topics=[new_topic(name)], timeout_ms=10_000)
        codes[name] = kafka.request(request, to=node).topics[0].error_code
    assert {0} <= {*codes.values()} <= {0, ErrorCode.NOT_CONTROLLER}
    for name, code in codes.items():
        if code == 0:
            kafka.wait_for_leaders(name, 1)
        else:
            assert topic_row(kafka, name).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
