"""The group, client and transactional IDs that frameworks generate. Unlike a topic's name, each can be any string."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import TRANSACTION, Kafka, batch, case, eventually, produce_request
from pykbroker_conformance.frame import consumer_groups as consumers
from pykbroker_conformance.frame.groups import Member, committed, described, lasting_group, stable
from pykbroker_conformance.frame.partitions import part
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, committed_values, transactional
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

UUID = "3f2b8c1e-7d4a-4e5b-9c6d-0a1b2c3d4e5f"
IDS = {
    "spark": f"spark-kafka-source-{UUID}--1234567890-driver-0-{{}}",
    "flink": "Source: orders -> Map -> (Sink: Writer, Sink: Committer) (1/4)#0-7df19f87deec5680128845fd9a6ca18d-{}",
    "connect": "connect-My Sink|jdbc:postgresql://db/orders?ssl=true-{}",
    "mirror-maker": "primary->backup.MirrorSourceConnector-0@{}",
    "punctuation": "$Default/../%2F\\*'\";,{{=}}[#]+{} ",
    "unicode": "Bestellübersicht-订单-📦-{}",
    "long": "{}" + "-0123456789" * 100,
}

id_case = partial(case, feature="generated IDs", versions="latest")
each_id = pytest.mark.parametrize("pattern", IDS.values(), ids=IDS)


def new_group(kafka: Kafka, pattern: str) -> str:
    group = pattern.format(kafka.name("id"))
    kafka.broker_info.groups.append(group)
    kafka.wait_coordinator(group)
    return group


@each_id
@id_case(
    JoinGroupRequest,
    why="GroupCoordinatorService.isGroupIdNotEmpty",
    also=(
        OffsetCommitRequest,
        OffsetFetchRequest,
        DescribeGroupsRequest,
        ListGroupsRequest,
        DeleteGroupsRequest,
    ),
)
def test_group_id(kafka: Kafka, pattern: str) -> None:
    """A group with any ID can rebalance and commit offsets, and is described, listed and deleted under that ID."""
    topic, group = kafka.topic(), new_group(kafka, pattern)
    (member,) = stable(kafka, group=group)
    assert (member.heartbeat(), member.commit(topic, 7)) == (0, 0)
    assert committed(kafka, group, topic).committed_offset == 7
    assert (described(kafka, group).group_id, described(kafka, group).group_state) == (group, "Stable")
    assert group in [
        each.group_id for each in kafka.request(ListGroupsRequest(), to=kafka.coordinator(group)).groups
    ]
    assert member.leave() == 0
    (result,) = kafka.request(DeleteGroupsRequest(groups_names=[group])).results
    assert (result.group_id, result.error_code) == (group, 0)


@id_case(OffsetCommitRequest, why="GroupCoordinatorService", also=(OffsetFetchRequest,), guards_data=True)
def test_similar_group_ids(kafka: Kafka) -> None:
    """Groups whose IDs differ only in case, punctuation or a late character have separate offsets."""
    topic, base = kafka.topic(), kafka.name("id") + "x" * 300
    groups = [
        new_group(kafka, base + end) for end in ("", "a.b", "A.B", "a_b", "a/b", "a%2Fb", "a b", "a.b ")
    ]
    assert [Member(kafka, group).commit(topic, offset) for offset, group in enumerate(groups)] == [0] * len(
        groups
    )
    assert [committed(kafka, group, topic).committed_offset for group in groups] == [*range(len(groups))]


@each_id
@id_case(
    ConsumerGroupHeartbeatRequest,
    why="KIP-848",
    also=(ConsumerGroupDescribeRequest,),
    needs=consumers.CONSUMER_GROUPS,
)
def test_consumer_group_id(kafka: Kafka, pattern: str) -> None:
    """With the consumer protocol, a group's ID and a member's instance ID can be any string."""
    group, instance = new_group(kafka, pattern), pattern.format("instance")
    member = consumers.joined(kafka, kafka.topic(), group=group, instance=instance)
    found = consumers.described(kafka, group)
    assert (found.group_id, [each.instance_id for each in found.members]) == (group, [instance])
    assert member.leave().error_code == 0


@each_id
@id_case(JoinGroupRequest, why="RequestHeader.json: ClientId", also=(ProduceRequest, DescribeGroupsRequest))
def test_client_id(kafka: Kafka, pattern: str) -> None:
    """A client with any ID can produce and join a group, where it is described with that ID."""
    topic = kafka.topic()
    client = pattern.format(0)
    member = Member(kafka, lasting_group(kafka))
    assert part(kafka.request(produce_request(topic, batch(b"x")), client_id=client), topic).error_code == 0
    for _ in range(2):  # The first response may only assign the member ID.
        member.connection.send(member.join_request(), client_id=client)
        member.id = (response := member.receive_join()).member_id
    assert (response.error_code, member.sync().error_code) == (0, 0)
    assert [each.client_id for each in described(kafka, member.group).members] == [client]
    assert member.leave() == 0


@each_id
@id_case(
    InitProducerIdRequest,
    why="KIP-98; TransactionCoordinator.handleInitProducerId",
    also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetFetchRequest),
)
def test_transactional_id(kafka: Kafka, pattern: str) -> None:
    """A producer with any transactional ID can commit records, and offsets for a group with any ID."""
    topic, group = kafka.topic(), new_group(kafka, pattern)
    kafka.coordinator(key := pattern.format(kafka.name("txn")), TRANSACTION)
    producer = transactional(kafka, key)
    producer.write(topic, b"x")
    assert (producer.add_offsets(group), producer.commit_offset(group, topic, 1)) == (0, 0)
    producer.commit()
    assert producer.described().transactional_id == key
    assert committed_values(kafka, topic) == [b"x"]
    eventually(lambda: committed(kafka, group, topic).committed_offset == 1)
