"""OffsetCommit (key 8): how far a group has come.

v0: kept as znodes (znode_offsets.py). v1: generation and member id, a commit time of the client's. v2-4: a
retention of the client's. v6: leader epoch (KIP-320). v7: static members. v8: flexible. v9: members of consumer groups, with
their epoch; GROUP_ID_NOT_FOUND for a member of an unknown group (KIP-848). v10: topics by id, UNKNOWN_TOPIC_ID.
"""

from __future__ import annotations

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.error_codes import told_each
from pykbroker.api.from_controller import asking_store
from pykbroker.api.offset_commits import Codes, OffsetCommitQuestion, refused, resolve, rows
from pykbroker.core.groups.commands import CommitOffsets, OffsetToCommit
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

IN_THE_STORE = 0
MEMBER_EPOCHS = 9
BY_TOPIC_ID = 10


def handle(ctx: Context, request: OffsetCommitRequest) -> AtOnceOrLater[OffsetCommitResponse]:
    if ctx.is_long:
        return commit_many(ctx, request)
    asked = resolve(ctx, request, ctx.version >= BY_TOPIC_ID)
    if not asked.offsets:
        return answer(request, asked.codes)
    if ctx.version == IN_THE_STORE:
        return store(ctx, request, asked)
    return ctx.ask(
        ctx.broker.groups,
        request.group_id,
        command_of(ctx, request, asked.offsets),
        lambda result: answer(request, asked.answered(client_codes(ctx, result))),
    )


async def commit_many(ctx: Context, request: OffsetCommitRequest) -> OffsetCommitResponse:
    asked = await ctx.run_in_thread(resolve, ctx, request, ctx.version >= BY_TOPIC_ID)
    if asked.offsets and ctx.version == IN_THE_STORE:
        return await store(ctx, request, asked)
    if asked.offsets:
        command = command_of(ctx, request, asked.offsets)
        result = await ctx.broker.groups.submit(request.group_id, command)
        await ctx.run_in_thread(asked.answered, client_codes(ctx, result))
    return await ctx.run_in_thread(answer, request, asked.codes)


def client_codes(ctx: Context, result: ErrorCode | list[ErrorCode]) -> ErrorCode | list[ErrorCode]:
    """Translate the coordinator's result into the error codes of this request version and Kafka release."""
    if result is ErrorCode.GROUP_ID_NOT_FOUND:
        result = ErrorCode(ctx.broker.config.behavior.unknown_group_commit_error)
    return told_each("OffsetCommit", ctx.version, result)


def command_of(ctx: Context, request: OffsetCommitRequest, wanted: list[OffsetToCommit]) -> CommitOffsets:
    return CommitOffsets(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id_or_member_epoch,
        offsets=tuple(wanted),
        retention_ms=request.retention_time_ms,
        knows_epochs=ctx.version >= MEMBER_EPOCHS,
    )


async def store(
    ctx: Context, request: OffsetCommitRequest, asked: OffsetCommitQuestion
) -> OffsetCommitResponse:
    from pykbroker.server.coordinators.znode_offsets import StoreOffsets

    offsets = StoreOffsets(ctx.broker.store, ctx.broker.groups.rules)
    with asking_store():
        results = [await offsets.commit(request.group_id, each) for each in asked.offsets]
    return answer(request, asked.answered(results))


def answer(request: OffsetCommitRequest, codes: Codes) -> OffsetCommitResponse:
    topics = rows(request, codes, OffsetCommitResponseTopic, OffsetCommitResponsePartition)
    return OffsetCommitResponse(topics=topics)


def refuse(ctx: Context, request: OffsetCommitRequest, error: ApiError) -> OffsetCommitResponse:
    return answer(request, refused(ctx, request, ctx.version >= BY_TOPIC_ID, error.code))
