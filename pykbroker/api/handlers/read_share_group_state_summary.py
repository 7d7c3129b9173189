"""ReadShareGroupStateSummary (key 87): return the start offsets of share partitions, without per-record state (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_states import error_fields, error_topics, submit_per_partition
from pykbroker.core.share_state.commands import ReadSummary, StateSummary
from pykbroker.core.share_state.records import ShareKey
from pykbroker.errors import ApiError
from wire.messages.read_share_group_state_summary import (
    PartitionData,
    PartitionResult,
    ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse,
    ReadStateSummaryResult,
)


async def handle(
    ctx: Context, request: ReadShareGroupStateSummaryRequest
) -> ReadShareGroupStateSummaryResponse:
    rows = await submit_per_partition(
        ctx, request, to_command, partition_result, StateSummary, ReadStateSummaryResult
    )
    return ReadShareGroupStateSummaryResponse(results=rows)


def to_command(key: ShareKey, _partition: PartitionData) -> ReadSummary:
    return ReadSummary(key)


def partition_result(index: int, result: StateSummary) -> PartitionResult:
    return PartitionResult(
        partition=index,
        state_epoch=result.epoch,
        leader_epoch=result.leader_epoch,
        start_offset=result.start_offset,
        delivery_complete_count=result.complete_count,
        **error_fields(result.error),
    )


def error_response(
    _ctx: Context, request: ReadShareGroupStateSummaryRequest, error: ApiError
) -> ReadShareGroupStateSummaryResponse:
    return ReadShareGroupStateSummaryResponse(
        results=error_topics(request, PartitionResult, ReadStateSummaryResult, error)
    )
