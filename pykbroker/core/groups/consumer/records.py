"""The records of consumer groups (KIP-848) and their formats (wire/stored/consumer_groups.py).

In addition to the common parts, a consumer group stores the topics that each regular expression resolves to.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pykbroker.core.groups.commands import JoinProtocol
from pykbroker.core.groups.part_formats import (
    CURRENT,
    EMPTY_MAP,
    EPOCH,
    MEMBER,
    TARGET,
    TARGET_EPOCH,
    ClassicMetadata,
    MemberState,
    PartFormat,
    Subscriber,
    group_epoch_format,
    target_epoch_format,
    target_format,
)
from wire.stored.consumer_groups import (
    ClassicMemberMetadata,
    ClassicProtocol,
    ConsumerGroupCurrentMemberAssignmentKey,
    ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue,
    ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue,
    ConsumerGroupPartitionMetadataKey,
    ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue,
    TopicPartition,
    TopicPartitions,
)

PATTERN = "pattern"
PARTITION_METADATA = "partition metadata"
"""Kafka up to 4.0 wrote the partition metadata instead of a metadata hash. It is read only so that it can be deleted."""

PartitionEpochs = Mapping[bytes, Mapping[int, int]]
"""Topic ID -> partition -> the member epoch in which the partition was assigned (KIP-1251)."""


class CurrentAssignment(NamedTuple):
    """A member's epoch and partitions. `revoking` has the partitions that are pending revocation."""

    epoch: int = 0
    previous_epoch: int = 0
    state: MemberState = MemberState.STABLE
    assigned: PartitionEpochs = EMPTY_MAP
    revoking: PartitionEpochs = EMPTY_MAP


class MatchedTopics(NamedTuple):
    """The topics that a regular expression matched, and when."""

    topics: frozenset[str]
    matched_ms: int


# --- conversions ------------------------------------------------------------------------------------------------------


def metadata_to_wire(stored: Subscriber) -> ConsumerGroupMemberMetadataValue:
    classic = stored.classic
    return ConsumerGroupMemberMetadataValue(
        instance_id=stored.instance_id,
        rack_id=stored.rack_id,
        client_id=stored.client_id,
        client_host=stored.client_host,
        subscribed_topic_names=stored.topics,
        subscribed_topic_regex=stored.pattern or None,
        rebalance_timeout_ms=stored.rebalance_timeout_ms,
        server_assignor=stored.assignor,
        classic_member_metadata=None
        if classic is None
        else ClassicMemberMetadata(
            session_timeout_ms=classic.session_timeout_ms,
            supported_protocols=[
                ClassicProtocol(name=each.name, metadata=each.metadata) for each in classic.protocols
            ],
        ),
    )


def metadata_from_wire(value: ConsumerGroupMemberMetadataValue) -> Subscriber:
    classic = value.classic_member_metadata
    return Subscriber(
        value.instance_id,
        value.rack_id,
        value.client_id,
        value.client_host,
        tuple(sorted(set(value.subscribed_topic_names))),
        value.subscribed_topic_regex or "",
        value.rebalance_timeout_ms,
        value.server_assignor,
        None
        if classic is None
        else ClassicMetadata(
            classic.session_timeout_ms,
            tuple(JoinProtocol(each.name, bytes(each.metadata)) for each in classic.supported_protocols),
        ),
    )


def current_to_wire(stored: CurrentAssignment) -> ConsumerGroupCurrentMemberAssignmentValue:
    return ConsumerGroupCurrentMemberAssignmentValue(
        member_epoch=stored.epoch,
        previous_member_epoch=stored.previous_epoch,
        state=stored.state,
        assigned_partitions=partition_epoch_rows(stored.assigned),
        partitions_pending_revocation=partition_epoch_rows(stored.revoking),
    )


def partition_epoch_rows(partitions: PartitionEpochs) -> list[TopicPartitions]:
    return [
        TopicPartitions(
            topic_id=topic_id, partitions=list(epochs.keys()), assignment_epochs=list(epochs.values())
        )
        for topic_id, epochs in partitions.items()
    ]


def current_from_wire(value: ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment:
    """Decode an assignment. An unknown state becomes UNREVOKED, so the member must report its partitions to proceed."""
    states = {int(state): state for state in MemberState}
    default_epoch = max(value.member_epoch, 0)
    return CurrentAssignment(
        value.member_epoch,
        value.previous_member_epoch,
        states.get(value.state, MemberState.UNREVOKED),
        read_partition_epochs(value.assigned_partitions, default_epoch),
        read_partition_epochs(value.partitions_pending_revocation, default_epoch),
    )


def read_partition_epochs(rows: Iterable[TopicPartitions], default_epoch: int) -> PartitionEpochs:
    """Decode partitions with their assignment epochs, using `default_epoch` for rows that lack them."""
    partitions = {}
    for row in rows:
        epochs = row.assignment_epochs
        if epochs is None or len(epochs) != len(row.partitions):
            partitions[bytes(row.topic_id)] = dict.fromkeys(row.partitions, default_epoch)
        else:
            partitions[bytes(row.topic_id)] = dict(zip(row.partitions, epochs, strict=True))
    return partitions


def pattern_to_wire(stored: MatchedTopics) -> ConsumerGroupRegularExpressionValue:
    """Encode the topics with metadata version 0, so that a Kafka broker that takes over resolves the expression again."""
    return ConsumerGroupRegularExpressionValue(
        topics=sorted(stored.topics), version=0, timestamp=stored.matched_ms
    )


def pattern_from_wire(value: ConsumerGroupRegularExpressionValue) -> MatchedTopics:
    return MatchedTopics(frozenset(value.topics), value.timestamp)


FORMS = {
    EPOCH: group_epoch_format(3, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue),
    PARTITION_METADATA: PartFormat(4, ConsumerGroupPartitionMetadataKey),
    MEMBER: PartFormat(
        5,
        ConsumerGroupMemberMetadataKey,
        ConsumerGroupMemberMetadataValue,
        metadata_to_wire,
        metadata_from_wire,
    ),
    TARGET_EPOCH: target_epoch_format(
        6, ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue
    ),
    TARGET: target_format(
        7, ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue, TopicPartition
    ),
    CURRENT: PartFormat(
        8,
        ConsumerGroupCurrentMemberAssignmentKey,
        ConsumerGroupCurrentMemberAssignmentValue,
        current_to_wire,
        current_from_wire,
    ),
    PATTERN: PartFormat(
        16,
        ConsumerGroupRegularExpressionKey,
        ConsumerGroupRegularExpressionValue,
        pattern_to_wire,
        pattern_from_wire,
    ),
}
