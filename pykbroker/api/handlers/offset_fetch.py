"""OffsetFetch (key 9): return the committed offsets of groups, or -1 where there is none.

Versions:

- v0 reads the offsets from znodes (znode_offsets.py).
- From v2 on, a null topic list selects all topics, and a group error has its own field instead of each partition's.
- v5 adds the leader epoch. v6 is flexible.
- v7 adds require_stable, which withholds offsets that an open transaction may replace (KIP-447).
- v8 takes several groups (KIP-709).
- v9 adds the member ID and epoch, which only consumer groups check (KIP-848). v10 uses topic IDs.

Kafka counterpart: OffsetMetadataManager.fetchOffsets.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar, TypeVarTuple

from pykbroker.api.context import Context
from pykbroker.api.controller.controller_requests import translate_store_errors
from pykbroker.api.error_codes import client_code
from pykbroker.api.groups import offset_fetches
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import (
    NO_EPOCH,
    NO_OFFSET,
    FetchedOffset,
    ValidateOffsetFetch,
)
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.znode_offsets import ZnodeOffsets
from wire.errors import ErrorCode
from wire.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

ZNODE_VERSION = 0
FIRST_WITH_GROUP_ERROR = 2
FIRST_BATCHED = 8
FIRST_WITH_TOPIC_IDS = 10
PARTITIONS_PER_CHUNK = 1000

Topics = Sequence[OffsetFetchRequestTopics]


async def handle(ctx: Context, request: OffsetFetchRequest) -> OffsetFetchResponse:
    if ctx.version == ZNODE_VERSION:
        return await fetch_from_znodes(ctx, request)
    if ctx.version < FIRST_BATCHED:
        return await fetch_single_group(ctx, request)
    by_id = ctx.version >= FIRST_WITH_TOPIC_IDS
    groups = []
    turns = TimeSlice(ctx.broker.clock)
    for group in request.groups:
        await turns.yield_if_due()
        try:
            await check_member(ctx, group)
            topics = await (fetch_by_id if by_id else fetch_by_name)(
                ctx, group.group_id, group.topics, request.require_stable
            )
        except ApiError as error:
            code = client_code("OffsetFetch", ctx.version, error.code)
            groups.append(OffsetFetchResponseGroup(group_id=group.group_id, error_code=code))
        else:
            groups.append(OffsetFetchResponseGroup(group_id=group.group_id, topics=topics))
    return OffsetFetchResponse(groups=groups)


async def check_member(ctx: Context, group: OffsetFetchRequestGroup) -> None:
    """Validate the member ID and epoch, or raise ApiError. Only the coordinator can, so other brokers skip the check."""
    groups = ctx.broker.groups
    if (group.member_id is None and group.member_epoch < 0) or groups.partition_for(group.group_id) < 0:
        return
    command = ValidateOffsetFetch(group.group_id, group.member_id or "", group.member_epoch)
    try:
        error = await groups.submit(group.group_id, command)
    except ApiError as failure:
        if failure.code is not ErrorCode.NOT_COORDINATOR:
            raise
        return
    if error is not ErrorCode.NONE:
        raise ApiError(error)


async def fetch(
    ctx: Context,
    group_id: str,
    topics: Sequence[OffsetFetchRequestTopic] | Topics | None,
    require_stable: bool,
) -> list[FetchedOffset]:
    """Fetch the offsets of the named topics, or of all topics if `topics` is None."""
    if topics is None:
        return await offset_fetches.fetch(ctx, group_id, None, require_stable)
    return await fetch_in_chunks(
        ctx, group_id, ((each.name, each.partition_indexes) for each in topics), require_stable
    )


async def fetch_in_chunks(
    ctx: Context, group_id: str, topics: Iterable[tuple[str, Sequence[int]]], require_stable: bool
) -> list[FetchedOffset]:
    """Fetch the offsets in request order, with one coordinator command per chunk."""
    fetched: list[FetchedOffset] = []
    turns = TimeSlice(ctx.broker.clock)
    for requested in split_into_chunks(topics):
        await turns.yield_if_due()
        fetched += await offset_fetches.fetch(ctx, group_id, requested, require_stable)
    return fetched


def split_into_chunks(
    topics: Iterable[tuple[str, Sequence[int]]],
) -> Iterator[tuple[tuple[str, tuple[int, ...]], ...]]:
    """Split the partitions into chunks, at least one, so that an empty request gets coordinator errors too."""
    chunk: list[tuple[str, tuple[int, ...]]] = []
    count = 0
    for name, indexes in topics:
        for at in range(0, len(indexes), PARTITIONS_PER_CHUNK):
            indexes_slice = tuple(indexes[at : at + PARTITIONS_PER_CHUNK])
            if count + len(indexes_slice) > PARTITIONS_PER_CHUNK:
                yield tuple(chunk)
                chunk = []
                count = 0
            chunk.append((name, indexes_slice))
            count += len(indexes_slice)
    yield tuple(chunk)


async def offload_if_many(
    ctx: Context, rows: int, work: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    """Use a worker thread only for a group with many entries, because a large request may have 100,000 small groups."""
    return await ctx.maybe_offload(work, *arguments) if rows > PARTITIONS_PER_CHUNK else work(*arguments)


async def fetch_by_name(
    ctx: Context, group_id: str, topics: Topics | None, require_stable: bool
) -> list[OffsetFetchResponseTopics]:
    fetched = await fetch(ctx, group_id, topics, require_stable)
    return await offload_if_many(ctx, len(fetched), rows_by_name, fetched)


def rows_by_name(fetched: list[FetchedOffset]) -> list[OffsetFetchResponseTopics]:
    return [
        OffsetFetchResponseTopics(name=name, partitions=[partition_row(each) for each in offsets])
        for name, offsets in by_topic(fetched)
    ]


async def fetch_by_id(
    ctx: Context, group_id: str, topics: Topics | None, require_stable: bool
) -> list[OffsetFetchResponseTopics]:
    """Fetch offsets by topic ID. A deleted topic gets UNKNOWN_TOPIC_ID if it was requested, and is omitted otherwise."""
    image = ctx.broker.metadata.image
    if topics is None:
        fetched = await fetch(ctx, group_id, None, require_stable)
        return [
            OffsetFetchResponseTopics(
                topic_id=image.topics[name].topic_id, partitions=[partition_row(each) for each in offsets]
            )
            for name, offsets in by_topic(fetched)
            if name in image.topics
        ]
    names, requested = await offload_if_many(ctx, len(topics), resolve_names, image, topics)
    fetched = await fetch_in_chunks(ctx, group_id, requested, require_stable)
    return await offload_if_many(ctx, len(topics) + len(fetched), rows_by_id, names, topics, fetched)


def resolve_names(
    image: ClusterImage, topics: Topics
) -> tuple[list[str | None], list[tuple[str, Sequence[int]]]]:
    """Return each topic's name (None for an unknown ID), and the requested partitions of the known topics."""
    names = [image.topic_names.get(topic.topic_id) for topic in topics]
    return names, [(name, topic.partition_indexes) for name, topic in zip(names, topics, strict=True) if name]


def rows_by_id(
    names: list[str | None], topics: Topics, fetched: list[FetchedOffset]
) -> list[OffsetFetchResponseTopics]:
    rows = iter(fetched)
    topic_rows = []
    # As in Kafka, unknown topics come last.
    for name, topic in sorted(zip(names, topics, strict=True), key=lambda each: each[0] is None):
        if name is None:
            partitions = [error_row(index, ErrorCode.UNKNOWN_TOPIC_ID) for index in topic.partition_indexes]
        else:
            partitions = [partition_row(next(rows)) for _ in topic.partition_indexes]
        topic_rows.append(OffsetFetchResponseTopics(topic_id=topic.topic_id, partitions=partitions))
    return topic_rows


def by_topic(fetched: list[FetchedOffset]) -> list[tuple[str, list[FetchedOffset]]]:
    """Group the offsets by topic, keeping their order."""
    topics: dict[str, list[FetchedOffset]] = {}
    for each in fetched:
        topics.setdefault(each.topic, []).append(each)
    return list(topics.items())


def partition_row(each: FetchedOffset) -> OffsetFetchResponsePartitions:
    return OffsetFetchResponsePartitions(
        partition_index=each.partition,
        committed_offset=each.offset,
        committed_leader_epoch=each.leader_epoch,
        metadata=each.metadata,
        error_code=ErrorCode.UNSTABLE_OFFSET_COMMIT if each.is_unstable else ErrorCode.NONE,
    )


def error_row(index: int, error: ErrorCode) -> OffsetFetchResponsePartitions:
    return OffsetFetchResponsePartitions(
        partition_index=index,
        committed_offset=NO_OFFSET,
        committed_leader_epoch=NO_EPOCH,
        metadata="",
        error_code=error,
    )


# Requests for a single group: v0 to v7.


async def fetch_single_group(ctx: Context, request: OffsetFetchRequest) -> OffsetFetchResponse:
    return await ctx.maybe_offload(
        single_group_response, await fetch(ctx, request.group_id, request.topics, request.require_stable)
    )


def single_group_response(fetched: list[FetchedOffset]) -> OffsetFetchResponse:
    return OffsetFetchResponse(
        topics=[
            OffsetFetchResponseTopic(name=name, partitions=[single_group_row(each) for each in offsets])
            for name, offsets in by_topic(fetched)
        ]
    )


def single_group_row(each: FetchedOffset, error: ErrorCode = ErrorCode.NONE) -> OffsetFetchResponsePartition:
    return OffsetFetchResponsePartition(
        partition_index=each.partition,
        committed_offset=each.offset,
        committed_leader_epoch=each.leader_epoch,
        metadata=each.metadata,
        error_code=ErrorCode.UNSTABLE_OFFSET_COMMIT if each.is_unstable else error,
    )


async def fetch_from_znodes(ctx: Context, request: OffsetFetchRequest) -> OffsetFetchResponse:
    image = ctx.broker.metadata.image
    offsets = ZnodeOffsets(ctx.broker.store, ctx.broker.groups.rules)
    topics = []
    turns = TimeSlice(ctx.broker.clock)
    for topic in request.topics or ():
        rows = []
        for index in topic.partition_indexes:
            await turns.yield_if_due()
            exists = image.partition(topic.name, index) is not None
            with translate_store_errors():
                offset = await offsets.fetch(request.group_id, topic.name, index) if exists else None
            if offset is None:
                # v0 clients read this error as "no committed offset".
                row = single_group_row(FetchedOffset(topic.name, index), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            else:
                row = single_group_row(FetchedOffset(topic.name, index, offset))
            rows.append(row)
        topics.append(OffsetFetchResponseTopic(name=topic.name, partitions=rows))
    return OffsetFetchResponse(topics=topics)


def error_response(ctx: Context, request: OffsetFetchRequest, error: ApiError) -> OffsetFetchResponse:
    """Report an error about topics for each named partition, and any other error for the group.

    Before v2, every error is reported per partition.
    """
    is_topic_error = error.code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.UNKNOWN_TOPIC_ID)
    if ctx.version >= FIRST_BATCHED:
        return OffsetFetchResponse(
            groups=[
                OffsetFetchResponseGroup(group_id=each.group_id, topics=error_topics(each.topics, error.code))
                if is_topic_error and each.topics is not None
                else OffsetFetchResponseGroup(group_id=each.group_id, error_code=error.code)
                for each in request.groups
            ]
        )
    if request.topics is None or (ctx.version >= FIRST_WITH_GROUP_ERROR and not is_topic_error):
        return OffsetFetchResponse(error_code=error.code)
    return OffsetFetchResponse(
        topics=[
            OffsetFetchResponseTopic(
                name=topic.name,
                partitions=[
                    single_group_row(FetchedOffset(topic.name, index), error.code)
                    for index in topic.partition_indexes
                ],
            )
            for topic in request.topics
        ]
    )


def error_topics(topics: Topics, code: ErrorCode) -> list[OffsetFetchResponseTopics]:
    return [
        OffsetFetchResponseTopics(
            name=topic.name,
            topic_id=topic.topic_id,
            partitions=[error_row(index, code) for index in topic.partition_indexes],
        )
        for topic in topics
    ]
