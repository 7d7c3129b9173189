"""ConsumerGroupDescribe (key 69): describe consumer groups, with each member's current and target assignment (KIP-848).

Versions: v1 reports whether a member uses the classic protocol (KIP-1099).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.groups.group_descriptions import TopicFilter, authorize_topics, describe_groups, error_row
from pykbroker.api.groups.group_protocols import check_consumer_protocol
from pykbroker.api.security.operations import AclOperation
from pykbroker.core.groups.consumer.commands import (
    ConsumerGroupDescription,
    DescribeConsumerGroup,
    DescribedConsumer,
)
from pykbroker.errors import ApiError
from wire.messages.consumer_group_describe import (
    Assignment,
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    DescribedGroup,
    Member,
    TopicPartitions,
)

# member types
CLASSIC = 0
CONSUMER = 1

Names = Mapping[bytes, str]


async def handle(ctx: Context, request: ConsumerGroupDescribeRequest) -> ConsumerGroupDescribeResponse:
    check_consumer_protocol(ctx)
    names = ctx.broker.metadata.image.topic_names
    can_describe = ctx.topic_authorizer(AclOperation.DESCRIBE)
    row = partial(group_row, names, can_describe)
    rows = await describe_groups(ctx, request, "consumer", DescribeConsumerGroup, DescribedGroup, row)
    return ConsumerGroupDescribeResponse(groups=rows)


def group_row(
    names: Names,
    can_describe: TopicFilter,
    group_id: str,
    description: ConsumerGroupDescription,
    operations: int,
) -> DescribedGroup:
    """Build a group's entry, or raise TOPIC_AUTHORIZATION_FAILED if the client may not describe all assigned topics."""
    authorize_topics(can_describe, topics_of(description, names))
    return DescribedGroup(
        error_code=0,
        group_id=group_id,
        group_state=description.state,
        group_epoch=description.epoch,
        assignment_epoch=description.target_epoch,
        assignor_name=description.assignor,
        members=[member_row(each, names) for each in description.members],
        authorized_operations=operations,
    )


def topics_of(description: ConsumerGroupDescription, names: Names) -> Iterator[str]:
    for member in description.members:
        for partitions in (member.assigned, member.target):
            yield from (names[topic_id] for topic_id in partitions if topic_id in names)


def member_row(each: DescribedConsumer, names: Names) -> Member:
    return Member(
        member_id=each.member_id,
        instance_id=each.instance_id,
        rack_id=each.rack_id,
        member_epoch=each.epoch,
        client_id=each.client_id,
        client_host=each.client_host,
        subscribed_topic_names=each.topics,
        subscribed_topic_regex=each.pattern,
        assignment=to_assignment(each.assigned, names),
        target_assignment=to_assignment(each.target, names),
        member_type=CLASSIC if each.is_classic else CONSUMER,
    )


def to_assignment(partitions: Mapping[bytes, Collection[int]], names: Names) -> Assignment:
    """Convert an assignment, omitting deleted topics."""
    return Assignment(
        topic_partitions=[
            TopicPartitions(topic_id=topic_id, topic_name=names[topic_id], partitions=sorted(each))
            for topic_id, each in partitions.items()
            if topic_id in names
        ]
    )


def error_response(
    _ctx: Context, request: ConsumerGroupDescribeRequest, error: ApiError
) -> ConsumerGroupDescribeResponse:
    return ConsumerGroupDescribeResponse(
        groups=[error_row(DescribedGroup, group_id, error) for group_id in request.group_ids]
    )
