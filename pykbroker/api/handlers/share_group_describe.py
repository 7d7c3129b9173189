"""ShareGroupDescribe (key 77): describe share groups, their members and assignments (KIP-932)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.groups.group_descriptions import TopicFilter, authorize_topics, describe_groups, error_row
from pykbroker.api.security.operations import AclOperation
from pykbroker.api.sharing.share_requests import check_share_groups_enabled
from pykbroker.core.groups.share.assignor import NAME
from pykbroker.core.groups.share.commands import (
    DescribedShareMember,
    DescribeShareGroup,
    ShareGroupDescription,
)
from pykbroker.errors import ApiError
from wire.messages.share_group_describe import (
    Assignment,
    DescribedGroup,
    Member,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
    TopicPartitions,
)

Names = Mapping[bytes, str]


async def handle(ctx: Context, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse:
    check_share_groups_enabled(ctx)
    names = ctx.broker.metadata.image.topic_names
    can_describe = ctx.topic_authorizer(AclOperation.DESCRIBE)
    row = partial(group_row, names, can_describe)
    rows = await describe_groups(ctx, request, "share", DescribeShareGroup, DescribedGroup, row)
    return ShareGroupDescribeResponse(groups=rows)


def group_row(
    names: Names,
    can_describe: TopicFilter,
    group_id: str,
    description: ShareGroupDescription,
    operations: int,
) -> DescribedGroup:
    """Build a group's entry, or raise TOPIC_AUTHORIZATION_FAILED if the client may not describe all assigned topics."""
    authorize_topics(
        can_describe,
        (names[topic_id] for each in description.members for topic_id in each.assigned if topic_id in names),
    )
    return DescribedGroup(
        error_code=0,
        group_id=group_id,
        group_state=description.state,
        group_epoch=description.epoch,
        assignment_epoch=description.target_epoch,
        assignor_name=NAME,
        members=[member_row(each, names) for each in description.members],
        authorized_operations=operations,
    )


def member_row(each: DescribedShareMember, names: Names) -> Member:
    """Build a member's entry, omitting deleted topics from its assignment."""
    assigned = [
        TopicPartitions(topic_id=topic_id, topic_name=names[topic_id], partitions=sorted(partitions))
        for topic_id, partitions in each.assigned.items()
        if topic_id in names
    ]
    return Member(
        member_id=each.member_id,
        rack_id=each.rack_id,
        member_epoch=each.epoch,
        client_id=each.client_id,
        client_host=each.client_host,
        subscribed_topic_names=each.topics,
        assignment=Assignment(topic_partitions=assigned),
    )


def error_response(
    _ctx: Context, request: ShareGroupDescribeRequest, error: ApiError
) -> ShareGroupDescribeResponse:
    return ShareGroupDescribeResponse(
        groups=[error_row(DescribedGroup, group_id, error) for group_id in request.group_ids]
    )
