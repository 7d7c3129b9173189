"""OffsetCommit (key 8): commit a group's offsets.

Versions: v0 stores the offsets in znodes (znode_offsets.py). v1 adds the generation, the member ID and a commit
timestamp. v2 to v4 have a retention time. v6 adds the leader epoch (KIP-320), and v7 static membership. v8 is flexible.
v9 adds member epochs, and GROUP_ID_NOT_FOUND for a member of an unknown group (KIP-848). v10 uses topic IDs.

Kafka counterpart: OffsetMetadataManager.commitOffset.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.controller.controller_requests import translate_store_errors
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_codes
from pykbroker.api.groups.offset_commits import Codes, ResolvedCommit, build_topics, failure_codes, resolve
from pykbroker.core.groups.commands import CommitOffsets, OffsetToCommit
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.znode_offsets import ZnodeOffsets
from wire.errors import ErrorCode
from wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

ZNODE_VERSION = 0
FIRST_WITH_MEMBER_EPOCHS = 9
FIRST_WITH_TOPIC_IDS = 10


@eager
async def handle(ctx: Context, request: OffsetCommitRequest) -> OffsetCommitResponse:
    commit = await ctx.maybe_offload(resolve, ctx, request, ctx.version >= FIRST_WITH_TOPIC_IDS)
    if not commit.offsets:
        return await ctx.maybe_offload(build_response, request, commit.codes)
    if ctx.version == ZNODE_VERSION:
        return await ctx.run_in_task(commit_to_znodes, ctx, request, commit)

    command = to_command(ctx, request, commit.offsets)
    result = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    codes = translate_result(ctx, result)
    return await ctx.maybe_offload(lambda: build_response(request, commit.apply_result(codes)))


def translate_result(ctx: Context, result: ErrorCode | list[ErrorCode]) -> ErrorCode | list[ErrorCode]:
    """Translate the coordinator's result into the error codes of this request version and Kafka release."""
    if result is ErrorCode.GROUP_ID_NOT_FOUND:
        result = ErrorCode(ctx.broker.config.behavior.unknown_group_commit_error)
    return client_codes("OffsetCommit", ctx.version, result)


def to_command(ctx: Context, request: OffsetCommitRequest, offsets: list[OffsetToCommit]) -> CommitOffsets:
    return CommitOffsets(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id_or_member_epoch,
        offsets=tuple(offsets),
        retention_ms=request.retention_time_ms,
        supports_member_epochs=ctx.version >= FIRST_WITH_MEMBER_EPOCHS,
    )


async def commit_to_znodes(
    ctx: Context, request: OffsetCommitRequest, commit: ResolvedCommit
) -> OffsetCommitResponse:
    offsets = ZnodeOffsets(ctx.broker.store, ctx.broker.groups.rules)
    with translate_store_errors():
        results = [await offsets.commit(request.group_id, each) for each in commit.offsets]
    return build_response(request, commit.apply_result(results))


def build_response(request: OffsetCommitRequest, codes: Codes) -> OffsetCommitResponse:
    topics = build_topics(request, codes, OffsetCommitResponseTopic, OffsetCommitResponsePartition.cls)
    return OffsetCommitResponse(topics=topics)


def error_response(ctx: Context, request: OffsetCommitRequest, error: ApiError) -> OffsetCommitResponse:
    return build_response(
        request, failure_codes(ctx, request, ctx.version >= FIRST_WITH_TOPIC_IDS, error.code)
    )
