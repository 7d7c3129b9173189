"""Requests of admin clients, share groups and streams groups that reach a broker other than the leader or coordinator."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.cases.schema.requests import BUILDERS, Scene
from pykbroker_conformance.frame import TRANSACTION, Brokers, Kafka, Setting, api_name, case, eventually, make
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS
from pykbroker_conformance.frame.failover import ELECTION_APIS, followers, move_leader, partition_state
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.share_groups import SHARE_GROUPS, partition_of, sharing
from pykbroker_conformance.frame.streams_groups import STREAMS_GROUPS
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, idempotent, transactional
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from wire.messages.describe_producers import DescribeProducersRequest
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.offset_delete import OffsetDeleteRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from wire.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest
from wire.messages.write_txn_markers import WriteTxnMarkersRequest
from wire.schema import Message

coordinator_case = partial(
    case,
    feature="wrong coordinator",
    versions="latest",
    why="CoordinatorRuntime.withActiveContextOrThrow",
    needs=(Brokers(2),),
)
leader_case = partial(case, feature="wrong leader", versions="latest", needs=(Brokers(2),))


def other_than(kafka: Kafka, node: int) -> int:
    return next(each for each in kafka.nodes if each != node)


def errors_of(kafka: Kafka, api: Message, name: str, to: int, **changes: object) -> set[int]:
    request = make(api, BUILDERS[api_name(api)](Scene(kafka.topic(), name, to)) | changes)
    return error_codes(kafka.request(request, to=to))


def check_not_coordinator(kafka: Kafka, api: Message, **changes: object) -> None:
    group = kafka.group()
    assert errors_of(kafka, api, group, other_than(kafka, kafka.coordinator(group)), **changes) == {
        ErrorCode.NOT_COORDINATOR
    }


@coordinator_case(OffsetDeleteRequest)
def test_offset_deletion_on_another_broker(kafka: Kafka, api: Message) -> None:
    """Another broker returns NOT_COORDINATOR, instead of reporting that the group does not exist."""
    check_not_coordinator(kafka, api)


@coordinator_case(ConsumerGroupDescribeRequest, needs=(Brokers(2), *CONSUMER_GROUPS))
def test_consumer_group_on_another_broker(kafka: Kafka, api: Message) -> None:
    """Another broker returns NOT_COORDINATOR, instead of reporting that the group does not exist."""
    check_not_coordinator(kafka, api)


@coordinator_case(
    ShareGroupHeartbeatRequest,
    ShareGroupDescribeRequest,
    AlterShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequest,
    needs=(Brokers(2), *SHARE_GROUPS),
)
def test_share_group_on_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the share group returns NOT_COORDINATOR."""
    check_not_coordinator(kafka, api)


@coordinator_case(DescribeShareGroupOffsetsRequest, needs=(Brokers(2), *SHARE_GROUPS))
def test_all_share_offsets_on_another_broker(kafka: Kafka, api: Message) -> None:
    """Another broker returns NOT_COORDINATOR for all offsets of a share group, instead of none."""
    group = kafka.group()
    codes = errors_of(
        kafka,
        api,
        group,
        other_than(kafka, kafka.coordinator(group)),
        groups=[{"group_id": group, "topics": None}],
    )
    assert codes == {ErrorCode.NOT_COORDINATOR}


@coordinator_case(
    StreamsGroupHeartbeatRequest, StreamsGroupDescribeRequest, needs=(Brokers(2), *STREAMS_GROUPS)
)
def test_streams_group_on_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the streams group returns NOT_COORDINATOR."""
    check_not_coordinator(kafka, api)


@coordinator_case(
    StreamsGroupTopologyDescriptionUpdateRequest,
    needs=(Brokers(2), *STREAMS_GROUPS, Setting("group.streams.topology.description.plugin.class")),
)
def test_topology_description_on_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the streams group returns NOT_COORDINATOR."""
    check_not_coordinator(kafka, api, topology_description={})


@coordinator_case(TxnOffsetCommitRequest, also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest))
def test_transactional_commit_on_another_broker(kafka: Kafka, api: Message) -> None:
    """A broker that does not coordinate the group returns NOT_COORDINATOR for a valid transaction's offsets."""
    group, producer = kafka.group(), transactional(kafka)
    assert producer.add_offsets(group) == 0
    identity = {
        "transactional_id": producer.transactional_id,
        "producer_id": producer.id,
        "producer_epoch": producer.epoch,
    }
    other = other_than(kafka, kafka.coordinator(group))
    # The broker first asks the transaction coordinator, which can fail with a retriable error.
    eventually(lambda: errors_of(kafka, api, group, other, **identity) == {ErrorCode.NOT_COORDINATOR})
    producer.abort()


@coordinator_case(DescribeTransactionsRequest, why="KIP-664")
def test_transaction_description_on_another_broker(kafka: Kafka, api: Message) -> None:
    """Another broker returns NOT_COORDINATOR, instead of reporting that the transactional ID does not exist."""
    key = kafka.transactional_id()
    assert errors_of(kafka, api, key, other_than(kafka, kafka.coordinator(key, TRANSACTION))) == {
        ErrorCode.NOT_COORDINATOR
    }


@leader_case(DescribeProducersRequest, why="KIP-664")
def test_producers_on_a_broker_without_a_replica(kafka: Kafka, api: Message) -> None:
    """A broker that has no replica of the partition returns NOT_LEADER_OR_FOLLOWER."""
    assert errors_of(kafka, api, "", other_than(kafka, kafka.home)) == {ErrorCode.NOT_LEADER_OR_FOLLOWER}


@leader_case(WriteTxnMarkersRequest, why="KIP-664: Admin.abortTransaction", also=TRANSACTION_APIS)
def test_marker_on_a_follower(kafka: Kafka, api: Message) -> None:
    """A follower returns NOT_LEADER_OR_FOLLOWER for a transaction marker."""
    topic = kafka.topic(replicas=2)
    markers = [
        {"producer_id": idempotent(kafka).id, "topics": [{"name": topic.name, "partition_indexes": [0]}]}
    ]
    assert errors_of(kafka, api, "", followers(kafka, topic)[0], markers=markers) == {
        ErrorCode.NOT_LEADER_OR_FOLLOWER
    }


@leader_case(
    ShareFetchRequest,
    why="KIP-932; KIP-951",
    also=(*ELECTION_APIS, ShareGroupHeartbeatRequest),
    needs=(Brokers(2), *SHARE_GROUPS),
)
def test_share_fetch_from_the_former_leader(kafka: Kafka) -> None:
    """The former leader returns NOT_LEADER_OR_FOLLOWER with the new leader's ID, epoch, address and rack."""
    topic = kafka.topic(replicas=2)
    kafka.produce(topic, b"x")
    member = sharing(kafka, topic)
    member.take(topic)
    move_leader(kafka, topic)
    request = member.fetch_request(topic)
    response, state = kafka.request(request, to=kafka.home), partition_state(kafka, topic)
    row = partition_of(response)
    assert row.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert (row.current_leader.leader_id, row.current_leader.leader_epoch) == (
        state.leader_id,
        state.leader_epoch,
    )
    brokers = [
        each for each in kafka.request(MetadataRequest(topics=[])).brokers if each.node_id == state.leader_id
    ]
    found, expected = (
        [(b.node_id, b.host, b.port, b.rack) for b in each] for each in (response.node_endpoints, brokers)
    )
    assert found == expected
