"""Requests that name several resources need permission for each. Here only one of them is restricted."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.cases.schema.requests import BUILDERS, Scene
from pykbroker_conformance.frame import (
    AUTHORIZER,
    ClusterChanges,
    Credentials,
    Exclusive,
    Kafka,
    Listener,
    NotSupported,
    Setting,
    api_name,
    case,
    eventually,
    make,
)
from pykbroker_conformance.frame import consumer_groups as consumers
from pykbroker_conformance.frame import share_groups as shares
from pykbroker_conformance.frame import streams_groups as streams
from pykbroker_conformance.frame.acls import (
    APIS,
    CLUSTER,
    CLUSTER_NAME,
    DENY,
    GROUPS,
    TOPICS,
    USERS,
    WRITE,
    acl,
    restricted,
    with_acls,
)
from pykbroker_conformance.frame.admin import GROUP_CONFIG, SET, alter, describe, replace
from pykbroker_conformance.frame.groups import commit
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.partitions import topic_with
from pykbroker_conformance.frame.transactions import init
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.create_delegation_token import CreateDelegationTokenRequest
from wire.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from wire.messages.delete_share_group_state import DeleteShareGroupStateRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.describe_quorum import DescribeQuorumRequest
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from wire.messages.offset_delete import OffsetDeleteRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.read_share_group_state import ReadShareGroupStateRequest
from wire.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest
from wire.messages.write_share_group_state import WriteShareGroupStateRequest
from wire.messages.write_txn_markers import WriteTxnMarkersRequest
from wire.schema import Message

NEEDS = (AUTHORIZER, Listener("SASL_PLAINTEXT"), Credentials("PLAIN", "alice"))
TOPIC_DENIED, GROUP_DENIED = {ErrorCode.TOPIC_AUTHORIZATION_FAILED}, {ErrorCode.GROUP_AUTHORIZATION_FAILED}

denial_case = partial(
    case, feature="authorization", versions="latest", why="KIP-11; KafkaApis", also=APIS, needs=NEEDS
)


def alice_of(kafka: Kafka) -> Kafka:
    return kafka.login("SASL_PLAINTEXT", "alice")


def errors_without(kafka: Kafka, api: Message, kind: int) -> set[int]:
    """Return the errors of a well-formed request for which alice lacks permission on the resource of this type."""
    topic, name = kafka.topic(), kafka.group()
    if api is OffsetDeleteRequest:
        assert commit(kafka, name, topic) == 0
    elif api is DeleteShareGroupOffsetsRequest:
        kafka.request(
            make(AlterShareGroupOffsetsRequest, BUILDERS["AlterShareGroupOffsets"](Scene(topic, name, 0)))
        )
    request = make(api, BUILDERS[api_name(api)](Scene(topic, name, kafka.home)))
    with restricted(kafka, (kind, {TOPICS: topic.name, GROUPS: name, CLUSTER: CLUSTER_NAME}[kind])):
        return error_codes(alice_of(kafka).request(request))


@denial_case(
    AddOffsetsToTxnRequest,
    TxnOffsetCommitRequest,
    ShareGroupDescribeRequest,
    ShareFetchRequest,
    ShareAcknowledgeRequest,
    DescribeShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequest,
    StreamsGroupHeartbeatRequest,
    StreamsGroupDescribeRequest,
)
def test_restricted_group(kafka: Kafka, api: Message) -> None:
    """A request that lacks only the permission for its group returns GROUP_AUTHORIZATION_FAILED."""
    assert errors_without(kafka, api, GROUPS) == GROUP_DENIED


@denial_case(
    OffsetFetchRequest,
    OffsetDeleteRequest,
    TxnOffsetCommitRequest,
    DescribeShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequest,
)
def test_restricted_topic(kafka: Kafka, api: Message) -> None:
    """A request about a group's offsets that lacks only the permission for the topic returns TOPIC_AUTHORIZATION_FAILED."""
    assert errors_without(kafka, api, TOPICS) == TOPIC_DENIED


@denial_case(
    WriteTxnMarkersRequest,
    AddPartitionsToTxnRequest,
    DescribeQuorumRequest,
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    WriteShareGroupStateRequest,
    DeleteShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest,
    needs=(*NEEDS, ClusterChanges()),
)
def test_request_of_a_broker(kafka: Kafka, api: Message, version: int) -> None:
    """A client without permission on the cluster gets CLUSTER_AUTHORIZATION_FAILED for the requests that brokers send."""
    if api is AddPartitionsToTxnRequest and version < 4:
        raise NotSupported("the broker does not advertise AddPartitionsToTxn v4")
    assert errors_without(kafka, api, CLUSTER) == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}


@denial_case(
    DescribeConfigsRequest,
    AlterConfigsRequest,
    IncrementalAlterConfigsRequest,
    needs=(*NEEDS, *consumers.CONSUMER_GROUPS),
)
def test_settings_of_a_restricted_group(kafka: Kafka, api: Message) -> None:
    """Reading or changing the settings of an unauthorized group returns GROUP_AUTHORIZATION_FAILED."""
    group, alice, name = kafka.name("group"), alice_of(kafka), "consumer.session.timeout.ms"
    with restricted(kafka, (GROUPS, group)):
        if api is DescribeConfigsRequest:
            result = describe(alice, GROUP_CONFIG, group)
        elif api is AlterConfigsRequest:
            result = replace(alice, GROUP_CONFIG, group, (name, "50000"))
        else:
            result = alter(alice, GROUP_CONFIG, group, (name, SET, "50000"))
    assert {result.error_code} == GROUP_DENIED


def check_subscription(kafka: Kafka, topic: str, settled: Any, joining: Any, describe_group: Any) -> None:
    with restricted(kafka, (TOPICS, topic)):
        assert {joining.join().error_code} == TOPIC_DENIED
        found = describe_group(alice_of(kafka), settled.group)
    assert ({found.error_code}, list(found.members)) == (TOPIC_DENIED, [])


@denial_case(
    ConsumerGroupHeartbeatRequest,
    also=(*APIS, ConsumerGroupDescribeRequest),
    needs=(*NEEDS, *consumers.CONSUMER_GROUPS),
)
def test_consumer_group_of_a_restricted_topic(kafka: Kafka) -> None:
    """Subscribing to an unauthorized topic, or describing a group that reads it, returns TOPIC_AUTHORIZATION_FAILED."""
    member = consumers.joined(kafka, topic := kafka.topic())
    check_subscription(
        kafka,
        topic.name,
        member,
        consumers.Consumer(alice_of(kafka), member.group, topic),
        consumers.described,
    )


@denial_case(
    ShareGroupHeartbeatRequest, also=(*APIS, ShareGroupDescribeRequest), needs=(*NEEDS, *shares.SHARE_GROUPS)
)
def test_share_group_of_a_restricted_topic(kafka: Kafka) -> None:
    """Subscribing to an unauthorized topic, or describing a group that reads it, returns TOPIC_AUTHORIZATION_FAILED."""
    member = shares.sharing(kafka, topic := kafka.topic())
    check_subscription(
        kafka, topic.name, member, shares.ShareMember(alice_of(kafka), member.group, topic), shares.described
    )


@denial_case(
    StreamsGroupHeartbeatRequest,
    also=(*APIS, StreamsGroupDescribeRequest),
    needs=(*NEEDS, *streams.STREAMS_GROUPS),
)
def test_streams_group_of_a_restricted_topic(kafka: Kafka) -> None:
    """Joining or describing a group whose topology has an unauthorized topic returns TOPIC_AUTHORIZATION_FAILED."""
    topic, group = kafka.topic(), kafka.group()
    member, other = (
        streams.StreamsMember(each, group, streams.topology("sub", topic))
        for each in (kafka, alice_of(kafka))
    )
    assert member.join().error_code == 0
    check_subscription(kafka, topic.name, member, other, streams.described)


@denial_case(ShareFetchRequest, also=(*APIS, ShareAcknowledgeRequest), needs=(*NEEDS, *shares.SHARE_GROUPS))
def test_share_session_of_a_restricted_topic(kafka: Kafka) -> None:
    """Once a topic is restricted, fetching or acknowledging its records returns TOPIC_AUTHORIZATION_FAILED."""
    topic = topic_with(kafka, b"x")
    member = shares.sharing(alice_of(kafka), topic, group=shares.share_group(kafka))
    member.take(topic)
    with restricted(kafka, (TOPICS, topic.name)):
        assert error_codes(member.fetch(topic, max_wait_ms=0)) == TOPIC_DENIED
        assert error_codes(member.acknowledge(topic, (0, 0, shares.ACCEPT))) == TOPIC_DENIED


@denial_case(InitProducerIdRequest, why="KIP-679", needs=(*NEEDS, Exclusive()))
def test_idempotence_without_any_topic(kafka: Kafka) -> None:
    """Without IDEMPOTENT_WRITE on the cluster or WRITE on any topic, InitProducerId returns CLUSTER_AUTHORIZATION_FAILED."""
    alice, name = alice_of(kafka), kafka.name("topic")
    with restricted(kafka, (CLUSTER, CLUSTER_NAME)), with_acls(kafka, acl("User:alice", WRITE, TOPICS, name)):
        assert init(alice, None).error_code == 0
        with with_acls(kafka, acl("User:alice", WRITE, TOPICS, "*", permission=DENY)):
            assert init(alice, None).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        eventually(lambda: init(alice, None).error_code == 0)


@denial_case(
    CreateDelegationTokenRequest,
    versions="3+",
    why="KIP-373",
    needs=(*NEEDS, Setting("delegation.token.max.lifetime.ms", at_least=1)),
)
def test_token_for_a_restricted_user(kafka: Kafka) -> None:
    """Creating a token for another user without CREATE_TOKENS returns DELEGATION_TOKEN_AUTHORIZATION_FAILED."""
    owner = kafka.name("user")
    request = CreateDelegationTokenRequest(
        owner_principal_type="User", owner_principal_name=owner, max_lifetime_ms=1000
    )
    with restricted(kafka, (USERS, f"User:{owner}")):
        assert alice_of(kafka).request(request).error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
