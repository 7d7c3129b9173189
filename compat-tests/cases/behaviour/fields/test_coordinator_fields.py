"""Every field of the responses about groups and transactions, in each state and after an error."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import Kafka, case, consumer_groups, make, now_ms
from pykbroker_conformance.frame.every_field import ANY, assert_fields
from pykbroker_conformance.frame.groups import Member, commit, fetch_request, lasting_group, stable
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, init, transactional
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.describe_producers import DescribeProducersRequest
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest
from wire.messages.list_transactions import ListTransactionsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.sync_group import SyncGroupRequest

CLASSIC_APIS = (JoinGroupRequest, SyncGroupRequest, LeaveGroupRequest, OffsetCommitRequest)
PROTOCOLS = {"first": b"one", "second": b"two"}

fields_case = partial(case, feature="every field", why="The message definitions; GroupMetadataManager")


def static_member(kafka: Kafka, group: str, **options: Any) -> Member:
    return Member(kafka, group, instance="instance", protocols=PROTOCOLS, protocol_type="other", **options)


@fields_case(JoinGroupRequest, versions="5+", also=CLASSIC_APIS)
def test_join_group(kafka: Kafka, version: int) -> None:
    """JoinGroup returns the group's protocol and members to its leader, and none of these with an error."""
    member = static_member(kafka, lasting_group(kafka))
    response = member.join()
    row = {"member_id": member.id, "group_instance_id": "instance", "metadata": b"one"}
    protocol = {"protocol_type": "other", "protocol_name": "first"}
    assert_fields(
        response, version, generation_id=1, leader=member.id, member_id=member.id, members=[row], **protocol
    )
    fenced = static_member(kafka, member.group, id="another").join()
    assert_fields(fenced, version, error_code=ErrorCode.FENCED_INSTANCE_ID, member_id=ANY)


@fields_case(SyncGroupRequest, also=CLASSIC_APIS)
def test_sync_group(kafka: Kafka, version: int) -> None:
    """SyncGroup returns the protocol and the assignment, also when it is repeated, and neither with an error."""
    (member,) = stable(kafka, protocols=PROTOCOLS, protocol_type="other")
    assignment = b"for " + member.id.encode()
    assert_fields(member.sync(), version, protocol_type="other", protocol_name="first", assignment=assignment)
    assert_fields(member.sync(generation_id=7), version, error_code=ErrorCode.ILLEGAL_GENERATION)


@fields_case(LeaveGroupRequest, versions="3+", also=CLASSIC_APIS)
def test_leave_group(kafka: Kafka, version: int) -> None:
    """LeaveGroup repeats the identity of each member of the request with its result."""
    member = static_member(kafka, lasting_group(kafka))
    member.join()
    unknown = {"member_id": "", "group_instance_id": "another"}
    known = {"member_id": member.id, "group_instance_id": "instance"}
    response = kafka.request(make(LeaveGroupRequest, {"group_id": member.group, "members": [unknown, known]}))
    assert_fields(response, version, members=[unknown | {"error_code": ErrorCode.UNKNOWN_MEMBER_ID}, known])


@fields_case(DescribeGroupsRequest, also=CLASSIC_APIS)
def test_describe_groups(kafka: Kafka, version: int) -> None:
    """DescribeGroups has the protocol, the metadata and the assignments only while the group is Stable."""
    member = Member(kafka, lasting_group(kafka), protocols=PROTOCOLS, protocol_type="other")

    def check(state: str, **fields: Any) -> None:
        row = {"group_id": member.group, "group_state": state, **fields}
        assert_fields(kafka.request(DescribeGroupsRequest(groups=[member.group])), version, groups=[row])

    check("Empty")
    member.join()
    identity = {"member_id": member.id, "client_id": "conformance", "client_host": ANY}
    check("CompletingRebalance", protocol_type="other", members=[identity])
    member.sync({member.id: b"work"})
    details = identity | {"member_metadata": b"one", "member_assignment": b"work"}
    check("Stable", protocol_type="other", protocol_data="first", members=[details])
    member.leave()
    check("Empty", protocol_type="other")


@fields_case(OffsetFetchRequest, versions="1+", also=(OffsetCommitRequest,))
def test_offset_fetch(kafka: Kafka, version: int) -> None:
    """OffsetFetch returns all that was committed, and -1 and empty metadata for a partition without a commit."""
    group = kafka.group()
    topic = kafka.topic(2)
    assert commit(kafka, group, topic, 7, committed_leader_epoch=0, committed_metadata="note") == 0
    leader_epoch = 0 if kafka.version(OffsetCommitRequest) >= 6 else -1
    committed = {"committed_offset": 7, "committed_leader_epoch": leader_epoch, "metadata": "note"}
    for row in committed, {"partition_index": 1, "committed_offset": -1, "metadata": ""}:
        by_name = {"name": topic.name, "partitions": [row]}
        groups = [{"group_id": group, "topics": [by_name | {"topic_id": topic.id}]}]
        response = kafka.request(fetch_request(group, {topic: [row.get("partition_index", 0)]}))
        assert_fields(response, version, topics=[by_name], groups=groups)


@fields_case(FindCoordinatorRequest)
def test_find_coordinator(kafka: Kafka, version: int) -> None:
    """FindCoordinator returns the key with the ID of its coordinator."""
    group = kafka.group()
    node = {"node_id": kafka.coordinator(group), "host": ANY, "port": ANY}
    response = kafka.request(FindCoordinatorRequest(key=group, coordinator_keys=[group]))
    assert_fields(response, version, coordinators=[{"key": group, **node}], **node)


@fields_case(
    ConsumerGroupDescribeRequest,
    why="KIP-848",
    also=(ConsumerGroupHeartbeatRequest,),
    needs=consumer_groups.CONSUMER_GROUPS,
)
def test_consumer_group_describe(kafka: Kafka, version: int) -> None:
    """ConsumerGroupDescribe returns all that a member has sent, and its current and its target assignment."""
    topic = kafka.topic()
    member = consumer_groups.joined(
        kafka, topic, instance="instance", rack_id="rack", server_assignor="range"
    )
    assignment = {"topic_partitions": [{"topic_id": topic.id, "topic_name": topic.name, "partitions": [0]}]}
    row = {
        "member_id": member.id, "instance_id": "instance", "rack_id": "rack", "member_epoch": member.epoch,
        "client_id": "conformance", "client_host": ANY, "subscribed_topic_names": [topic.name],
        "assignment": assignment, "target_assignment": assignment, "member_type": 1,
    }  # fmt: skip
    group = {
        "group_id": member.group, "group_state": "Stable", "group_epoch": member.epoch,
        "assignment_epoch": member.epoch, "assignor_name": "range", "members": [row],
    }  # fmt: skip
    response = kafka.request(ConsumerGroupDescribeRequest(group_ids=[member.group]))
    assert_fields(response, version, groups=[group])


@fields_case(InitProducerIdRequest, versions="0-5", why="KIP-98; TransactionCoordinator")
def test_init_producer_id(kafka: Kafka, version: int) -> None:
    """InitProducerId returns the same ID with the next epoch, and -1 for both with an error."""
    producer = transactional(kafka)
    key = producer.transactional_id
    assert_fields(init(kafka, key), version, producer_id=producer.id, producer_epoch=1)
    error = ErrorCode.INVALID_TRANSACTION_TIMEOUT
    assert_fields(init(kafka, key, timeout_ms=2**31 - 1), version, error_code=error, producer_epoch=-1)


@fields_case(DescribeTransactionsRequest, why="KIP-664", also=TRANSACTION_APIS)
def test_describe_transactions(kafka: Kafka, version: int) -> None:
    """DescribeTransactions returns the producer and its timeout in each state, and partitions only while it has any."""
    topic = kafka.topic()
    producer = transactional(kafka, timeout_ms=54_321)

    def check(state: str, **fields: Any) -> None:
        row = {
            "transactional_id": producer.transactional_id, "transaction_state": state, "transaction_timeout_ms": 54_321,
            "producer_id": producer.id, "producer_epoch": producer.epoch, **fields,
        }  # fmt: skip
        response = kafka.request(DescribeTransactionsRequest(transactional_ids=[producer.transactional_id]))
        assert_fields(response, version, transaction_states=[row])

    check("Empty", transaction_start_time_ms=-1)
    producer.write(topic, b"x")
    started_ms = producer.described().transaction_start_time_ms
    check("Ongoing", transaction_start_time_ms=started_ms, topics=[{"topic": topic.name, "partitions": [0]}])
    producer.commit()
    check("CompleteCommit", transaction_start_time_ms=started_ms)


@fields_case(ListTransactionsRequest, why="KIP-664", also=TRANSACTION_APIS)
def test_list_transactions(kafka: Kafka, version: int) -> None:
    """ListTransactions returns a transaction's ID, producer and state, and repeats a state filter that it does not know."""
    producer = transactional(kafka)
    request = ListTransactionsRequest(producer_id_filters=[producer.id], state_filters=["Empty", "Other"])
    row = {
        "transactional_id": producer.transactional_id,
        "producer_id": producer.id,
        "transaction_state": "Empty",
    }
    assert_fields(kafka.request(request), version, unknown_state_filters=["Other"], transaction_states=[row])


@fields_case(DescribeProducersRequest, why="KIP-664", also=TRANSACTION_APIS)
def test_describe_producers(kafka: Kafka, version: int) -> None:
    """DescribeProducers returns the last sequence number and timestamp of a producer, and where its transaction starts."""
    topic = kafka.topic()
    producer = transactional(kafka)
    time_ms = now_ms()
    kafka.produce(topic, b"before")
    producer.write(topic, b"a", b"b", b"c", timestamp_ms=time_ms)
    state = {
        "producer_id": producer.id, "producer_epoch": producer.epoch, "last_sequence": 2, "last_timestamp": time_ms,
        "coordinator_epoch": -1, "current_txn_start_offset": 1,
    }  # fmt: skip
    request = make(DescribeProducersRequest, {"topics": [{"name": topic.name, "partition_indexes": [0]}]})
    expected = {"name": topic.name, "partitions": [{"active_producers": [state]}]}
    assert_fields(kafka.request(request), version, topics=[expected])
