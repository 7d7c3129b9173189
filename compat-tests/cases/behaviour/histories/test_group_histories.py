"""Seeded histories of group membership and of share delivery."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.cases.behaviour.histories.membership_model import (
    MixedConsumers,
    RangeConsumers,
    ShareMembers,
    StreamsMembers,
    UniformConsumers,
)
from pykbroker_conformance.cases.behaviour.histories.share_model import ShareDelivery
from pykbroker_conformance.cases.behaviour.histories.test_histories import seeds
from pykbroker_conformance.frame import (
    Kafka,
    case,
)
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, MIGRATION
from pykbroker_conformance.frame.histories import check_history
from pykbroker_conformance.frame.share_groups import SHARE_GROUPS
from pykbroker_conformance.frame.streams_groups import STREAMS_GROUPS
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest

LENGTH = 40

history_case = partial(case, feature="histories", versions="latest")


@seeds(6)
@history_case(
    ConsumerGroupHeartbeatRequest,
    why="KIP-848; CurrentAssignmentBuilder",
    also=(ConsumerGroupDescribeRequest,),
    needs=CONSUMER_GROUPS,
)
def test_consumer_membership(kafka: Kafka, seed: int) -> None:
    """While members join, leave and change their topics, no partition has two owners, and each one gets an owner."""
    check_history(kafka, RangeConsumers if seed % 3 == 2 else UniformConsumers, seed, LENGTH)


@seeds(4)
@history_case(
    ConsumerGroupHeartbeatRequest,
    why="KIP-848: online migration",
    also=(ConsumerGroupDescribeRequest,),
    needs=MIGRATION,
)
def test_membership_with_both_protocols(kafka: Kafka, seed: int) -> None:
    """A consumer group with classic members gives each partition an owner, and never two at once."""
    check_history(kafka, MixedConsumers, seed, LENGTH)


@seeds(3)
@history_case(
    ShareGroupHeartbeatRequest,
    why="KIP-932; SimpleAssignor",
    also=(ShareGroupDescribeRequest,),
    needs=SHARE_GROUPS,
)
def test_share_membership(kafka: Kafka, seed: int) -> None:
    """While members join, leave and change their topics, each partition is assigned, and only to its subscribers."""
    check_history(kafka, ShareMembers, seed, LENGTH)


@seeds(4)
@history_case(
    StreamsGroupHeartbeatRequest,
    why="KIP-1071; StickyTaskAssignor",
    also=(StreamsGroupDescribeRequest,),
    needs=STREAMS_GROUPS,
)
def test_streams_membership(kafka: Kafka, seed: int) -> None:
    """While members join and leave, no task is active twice, and each stateful task gets a standby in another process."""
    check_history(kafka, StreamsMembers, seed, LENGTH)


@seeds(8)
@history_case(
    ShareFetchRequest,
    why="KIP-932; SharePartition",
    also=(ShareGroupHeartbeatRequest, ShareAcknowledgeRequest),
    needs=SHARE_GROUPS,
)
def test_share_delivery(kafka: Kafka, seed: int) -> None:
    """A record goes to one member at a time, with a growing count, until it is accepted, rejected or out of attempts."""
    check_history(kafka, ShareDelivery, seed, LENGTH)
