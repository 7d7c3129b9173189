"""DescribeShareGroupOffsets (key 90): return the start offsets of share groups (KIP-932).

Versions: v1 adds the lag (KIP-1226).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_requests import check_share_groups_enabled
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.groups.share.commands import ListInitializedPartitions
from pykbroker.core.share_state.commands import ReadSummary, StateSummary
from pykbroker.core.share_state.records import UNKNOWN, ShareKey
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)

FIRST_WITH_LAG = 1


async def handle(
    ctx: Context, request: DescribeShareGroupOffsetsRequest
) -> DescribeShareGroupOffsetsResponse:
    check_share_groups_enabled(ctx)
    turns = TimeSlice(ctx.broker.clock)
    groups = []
    for requested in request.groups:
        await turns.yield_if_due()
        try:
            groups.append(await describe_group(ctx, requested))
        except ApiError as error:
            groups.append(error_row(requested.group_id, error))
    return DescribeShareGroupOffsetsResponse(groups=groups)


async def describe_group(
    ctx: Context, requested: DescribeShareGroupOffsetsRequestGroup
) -> DescribeShareGroupOffsetsResponseGroup:
    image = ctx.broker.metadata.image
    by_topic: dict[str, Collection[int]]
    if requested.topics is None:
        initialized = await ctx.broker.groups.submit(
            requested.group_id, ListInitializedPartitions(requested.group_id)
        )
        names = image.topic_names
        by_topic = {
            names[topic_id]: sorted(each) for topic_id, each in initialized.items() if topic_id in names
        }
    else:
        by_topic = {topic.topic_name: topic.partitions for topic in requested.topics}
    keys = {
        (name, index): ShareKey(requested.group_id, image.topics[name].topic_id, index)
        for name, partitions in by_topic.items()
        if name in image.topics
        for index in partitions
    }
    summaries = await ctx.broker.sharing.persister.submit_all(list(map(ReadSummary, keys.values())))
    by_partition = dict(zip(keys, summaries, strict=True))
    ends = await fetch_end_offsets(ctx, by_partition) if ctx.version >= FIRST_WITH_LAG else {}
    return DescribeShareGroupOffsetsResponseGroup(
        group_id=requested.group_id,
        topics=[
            DescribeShareGroupOffsetsResponseTopic(
                topic_name=name,
                topic_id=image.topics[name].topic_id if name in image.topics else bytes(16),
                partitions=[
                    partition_row(
                        index, by_partition.get((name, index), StateSummary()), ends.get((name, index))
                    )
                    for index in partitions
                ],
            )
            for name, partitions in by_topic.items()
        ],
    )


async def fetch_end_offsets(
    ctx: Context, summaries: Mapping[TopicPartition, StateSummary]
) -> Mapping[TopicPartition, int]:
    """Fetch from the leaders the readable end offset of each partition that the group has started to consume."""
    started = [
        partition
        for partition, each in summaries.items()
        if UNKNOWN not in (each.start_offset, each.complete_count)
    ]
    return await ctx.broker.sharing.fetch_high_watermarks(started)


def partition_row(
    index: int, summary: StateSummary, end: int | None
) -> DescribeShareGroupOffsetsResponsePartition:
    """Build a partition's entry. As in Kafka, an error is reported as if the group had not started to consume."""
    if summary.error:
        summary = StateSummary()
    lag = (
        UNKNOWN
        if end is None or summary.complete_count == UNKNOWN
        else max(0, end - summary.start_offset - summary.complete_count)
    )
    return DescribeShareGroupOffsetsResponsePartition(
        partition_index=index, start_offset=summary.start_offset, leader_epoch=summary.leader_epoch, lag=lag
    )


def error_row(group_id: str, error: ApiError) -> DescribeShareGroupOffsetsResponseGroup:
    return DescribeShareGroupOffsetsResponseGroup(
        group_id=group_id, error_code=error.code, error_message=error.message or error.code.meaning
    )


def error_response(
    _ctx: Context, request: DescribeShareGroupOffsetsRequest, error: ApiError
) -> DescribeShareGroupOffsetsResponse:
    """Report a topic authorization error for each named partition, and any other error for the group."""
    is_topic_error = error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
    return DescribeShareGroupOffsetsResponse(
        groups=[
            DescribeShareGroupOffsetsResponseGroup(
                group_id=each.group_id,
                topics=[
                    DescribeShareGroupOffsetsResponseTopic(
                        topic_name=topic.topic_name,
                        partitions=[unauthorized_row(index) for index in topic.partitions],
                    )
                    for topic in each.topics
                ],
            )
            if is_topic_error and each.topics is not None
            else error_row(each.group_id, error)
            for each in request.groups
        ]
    )


def unauthorized_row(index: int) -> DescribeShareGroupOffsetsResponsePartition:
    code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    return DescribeShareGroupOffsetsResponsePartition(
        partition_index=index, start_offset=UNKNOWN, error_code=code, error_message=code.meaning
    )
