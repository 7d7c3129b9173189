"""ReadShareGroupStateSummary (key 87): return the start offsets of share partitions, without per-record state (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.share_states import all_refused, ask_each, outcome
from pykbroker.core.share_state.commands import Summarize, Summary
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
    rows = await ask_each(ctx, request, to_command, partition_result, Summary, ReadStateSummaryResult)
    return ReadShareGroupStateSummaryResponse(results=rows)


def to_command(key: ShareKey, _partition: PartitionData) -> Summarize:
    return Summarize(key)


def partition_result(index: int, result: Summary) -> PartitionResult:
    return PartitionResult(
        partition=index,
        state_epoch=result.epoch,
        leader_epoch=result.leader_epoch,
        start_offset=result.start_offset,
        delivery_complete_count=result.done,
        **outcome(result.error),
    )


def refuse(
    _ctx: Context, request: ReadShareGroupStateSummaryRequest, error: ApiError
) -> ReadShareGroupStateSummaryResponse:
    return ReadShareGroupStateSummaryResponse(
        results=all_refused(request, PartitionResult, ReadStateSummaryResult, error)
    )
