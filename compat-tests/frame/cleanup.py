"""The removal of what a run has created on a broker that the suite did not start.

Each process removes its own resources. Error codes are ignored, and a step ends at the first request without a valid
response, because the cases have already reported such a broker.

A controller may handle one change at a time, and the other processes may still be running cases or cleaning up. Topics are
therefore deleted in batches, and a change may take longer than a case would wait.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from typing import Any

from pykbroker_conformance.frame.admin import CLIENT_METRICS, GROUP_CONFIG
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.cases import NotObservable
from pykbroker_conformance.frame.foreign_changes import is_foreign
from pykbroker_conformance.frame.groups import commit, fetched
from pykbroker_conformance.frame.housekeeping import (
    UNUSED_METADATA,
    has_offsets,
    listed_groups,
    listed_topics,
    listed_transactions,
)
from pykbroker_conformance.frame.kafka import NO_ID, Kafka, Topic
from pykbroker_conformance.frame.names import is_own
from pykbroker_conformance.frame.polling import eventually
from pykbroker_conformance.frame.transactions import init
from wire.errors import ErrorCode, WireError
from wire.messages.alter_configs import AlterConfigsRequest, AlterConfigsResource
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from wire.messages.list_config_resources import ListConfigResourcesRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest

LEAVE_EPOCH = -1
DELETION_TIMEOUT_S = 120  # Another process's cleanup can keep a broker busy with thousands of logs.
TOPICS_PER_REQUEST = 100
VERSIONS_WITH_TOPIC_NAMES = {"OffsetCommit": 9, "OffsetFetch": 9}
# LookupError and ValueError come from a response that lacks a row or names an unknown broker.
BROKER_FAILURES = AssertionError, LookupError, NotObservable, OSError, ValueError, WireError
HEARTBEAT_PROTOCOLS = (
    (ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest),
    (ShareGroupDescribeRequest, ShareGroupHeartbeatRequest),
    (StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest),
)


def clean_up(broker_info: BrokerInfo) -> None:
    """Abort the transactions of this process, and delete its groups, configurations and topics."""
    for step in (
        _abort_transactions,
        _delete_groups,
        _delete_configurations,
        _mark_own_offsets_unused,
        _delete_topics,
        _delete_unnamed_group,
    ):
        with closing(Kafka(broker_info)) as kafka, suppress(*BROKER_FAILURES):
            step(kafka)


def _abort_transactions(kafka: Kafka) -> None:
    """Fence each producer with an open transaction, whose pending offsets would keep a group alive."""
    for state in listed_transactions(kafka):
        if is_own(state.transactional_id) and state.transaction_state == "Ongoing":
            init(kafka, state.transactional_id)


def _delete_groups(kafka: Kafka) -> None:
    if not kafka.announces(DeleteGroupsRequest):
        return
    for group in _created(kafka, kafka.broker_info.groups, listed_groups(kafka)):
        request = DeleteGroupsRequest(groups_names=[group])
        codes = [result.error_code for result in kafka.request(request).results]
        if ErrorCode.NON_EMPTY_GROUP in codes:
            for leave_request in _leave_requests(kafka, group):
                kafka.request(leave_request)
            kafka.request(request)


def _leave_requests(kafka: Kafka, group: str) -> Iterator[Any]:
    """Yield a request that removes each member. Only the protocol of the group describes any."""
    for describe_api, heartbeat_api in HEARTBEAT_PROTOCOLS:
        for member in _members(kafka, describe_api(group_ids=[group])):
            yield heartbeat_api(group_id=group, member_id=member.member_id, member_epoch=LEAVE_EPOCH)
    # These come last, because a consumer group becomes a classic one when only classic members remain.
    for member in _members(kafka, DescribeGroupsRequest(groups=[group])):
        identity = MemberIdentity(member_id=member.member_id, group_instance_id=member.group_instance_id)
        yield LeaveGroupRequest(group_id=group, member_id=member.member_id, members=[identity])


def _members(kafka: Kafka, describe_request: Any) -> list[Any]:
    if not kafka.announces(describe_request._group):
        return []
    return [member for row in kafka.request(describe_request).groups for member in row.members]


def _delete_configurations(kafka: Kafka) -> None:
    """Delete the settings of groups, which outlive their group, and the subscriptions to client metrics."""
    if not kafka.announces(ListConfigResourcesRequest, 1):
        return
    request = ListConfigResourcesRequest(resource_types=[GROUP_CONFIG, CLIENT_METRICS])
    resources = [
        AlterConfigsResource(resource_type=each.resource_type, resource_name=each.resource_name)
        for each in kafka.request(request).config_resources
        if is_own(each.resource_name)
    ]
    if resources:
        kafka.request(AlterConfigsRequest(resources=resources), timeout_s=DELETION_TIMEOUT_S)


def _delete_topics(kafka: Kafka) -> None:
    names = _created(kafka, kafka.broker_info.topics, listed_topics(kafka))
    if not names or not kafka.announces(DeleteTopicsRequest):
        return
    batch_size = TOPICS_PER_REQUEST
    while names:
        batch, names = names[:batch_size], names[batch_size:]
        states = [DeleteTopicState(name=name) for name in batch]
        request = DeleteTopicsRequest(topics=states, topic_names=batch, timeout_ms=30_000)
        for row in kafka.request(request, timeout_s=DELETION_TIMEOUT_S).responses:
            if row.error_code == ErrorCode.REQUEST_TIMED_OUT:
                batch_size = len(names)  # Each further request would wait for its timeout too.


def _must_delete_unnamed_group(kafka: Kafka) -> bool:
    if is_foreign(kafka.broker_info, ""):
        return False
    return kafka.announces(DeleteGroupsRequest) and "" in listed_groups(kafka)


def _mark_own_offsets_unused(kafka: Kafka) -> None:
    """Mark the offsets of this process in the group with the empty ID as unused.

    Otherwise they count as in use while their topics are listed, and Kafka can list deleted topics for minutes.
    """
    if not _must_delete_unnamed_group(kafka):
        return
    client = kafka.as_client(VERSIONS_WITH_TOPIC_NAMES)
    _, rows = fetched(client, "", None)
    for row in rows:
        if is_own(row.name):
            topic = Topic(row.name, NO_ID, len(row.partitions))
            for partition in row.partitions:
                index = partition.partition_index
                commit(client, "", topic, partition=index, committed_metadata=UNUSED_METADATA)


def _delete_unnamed_group(kafka: Kafka) -> None:
    """Delete the group with the empty ID, which all processes share, once none of them has offsets in use."""
    if _must_delete_unnamed_group(kafka):
        # After a timeout, the process that still has offsets deletes the group.
        eventually(lambda: not has_offsets(kafka, ""), every_s=0.2)
        kafka.request(DeleteGroupsRequest(groups_names=[""]))


def _created(kafka: Kafka, registered: Iterable[str], listed: Iterable[str | bytes]) -> list[str]:
    own = {name for name in listed if isinstance(name, str) and is_own(name)}
    return sorted(own | {name for name in registered if not is_foreign(kafka.broker_info, name)})
