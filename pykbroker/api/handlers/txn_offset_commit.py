"""TxnOffsetCommit (key 28): commit a group's offsets in a transaction. They take effect when the transaction commits.

The group's __consumer_offsets partition must be in the transaction (KIP-890). Up to v4 the client has added it with
AddOffsetsToTxn, and from v5 on this handler adds it.

Versions: v3 is flexible, and adds the member ID and generation to fence zombies (KIP-447). v4 adds
TRANSACTION_ABORTABLE. v6 uses topic IDs, and can return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_codes
from pykbroker.api.groups.offset_commits import Codes, build_topics, failure_codes, resolve
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.groups.commands import CommitOffsets, CommitResult, OffsetToCommit
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.transaction_verification import PendingVerification
from wire.errors import ErrorCode
from wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

FIRST_WITH_IMPLICIT_ADD = 5
FIRST_WITH_TOPIC_IDS = 6
TRANSACTION_V2 = 2


async def handle(ctx: Context, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse:
    resolved = await ctx.maybe_offload(resolve, ctx, request, ctx.version >= FIRST_WITH_TOPIC_IDS)
    if resolved.offsets:
        result = await commit(ctx, request, resolved.offsets)
        resolved.apply_result(client_codes("TxnOffsetCommit", ctx.version, result))
    return await ctx.maybe_offload(build_response, request, resolved.codes)


async def commit(
    ctx: Context, request: TxnOffsetCommitRequest, offsets: list[OffsetToCommit]
) -> CommitResult:
    if not request.group_id:
        return ErrorCode.INVALID_GROUP_ID
    producer = Producer(request.producer_id, request.producer_epoch)
    try:
        code = await add_or_verify_partition(ctx, request, producer)
        if code is not ErrorCode.NONE:
            return code
        command = CommitOffsets(
            group_id=request.group_id,
            member_id=request.member_id,
            instance_id=request.group_instance_id,
            generation=request.generation_id_or_member_epoch,
            offsets=tuple(offsets),
            producer=producer,
        )
        result = await ctx.broker.groups.submit(request.group_id, command)
        return result
    except ApiError as error:
        return error.code


async def add_or_verify_partition(
    ctx: Context, request: TxnOffsetCommitRequest, producer: Producer
) -> ErrorCode:
    """Add the group's offsets partition to the transaction, or before v5 verify that it is there. Return the error code."""
    broker = ctx.broker
    partition = OFFSETS_TOPIC, broker.groups.partition_for(request.group_id)
    command: AddPartitions | VerifyPartitions
    if ctx.version >= FIRST_WITH_IMPLICIT_ADD:
        command = AddPartitions(request.transactional_id, producer, frozenset((partition,)), TRANSACTION_V2)
    else:
        command = VerifyPartitions(request.transactional_id, producer, (partition,))
    verification = broker.transactions.verify(command)
    result = await verification.wait() if isinstance(verification, PendingVerification) else verification
    return result if isinstance(result, ErrorCode) else result[0]


def build_response(request: TxnOffsetCommitRequest, codes: Codes) -> TxnOffsetCommitResponse:
    topics = build_topics(request, codes, TxnOffsetCommitResponseTopic, TxnOffsetCommitResponsePartition.cls)
    return TxnOffsetCommitResponse(topics=topics)


def error_response(ctx: Context, request: TxnOffsetCommitRequest, error: ApiError) -> TxnOffsetCommitResponse:
    return build_response(
        request, failure_codes(ctx, request, ctx.version >= FIRST_WITH_TOPIC_IDS, error.code)
    )
