"""DescribeTransactions (key 65): return the coordinator's state of transactional IDs (KIP-664)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import limit_duplicates
from pykbroker.core.transactions.commands import DescribeTransaction
from pykbroker.core.transactions.records import by_topic
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    TopicData,
    TransactionState,
)


async def handle(ctx: Context, request: DescribeTransactionsRequest) -> DescribeTransactionsResponse:
    states = []
    turns = TimeSlice(ctx.broker.clock)
    for transactional_id in await ctx.maybe_offload(list, limit_duplicates(request.transactional_ids)):
        await turns.yield_if_due()
        states.append(await describe(ctx, transactional_id))
    return DescribeTransactionsResponse(transaction_states=states)


def error_response(
    _ctx: Context, request: DescribeTransactionsRequest, error: ApiError
) -> DescribeTransactionsResponse:
    states = [error_row(transactional_id, error.code) for transactional_id in request.transactional_ids]
    return DescribeTransactionsResponse(transaction_states=states)


async def describe(ctx: Context, transactional_id: str) -> TransactionState:
    if not transactional_id:
        return error_row(transactional_id, ErrorCode.INVALID_REQUEST)
    try:
        transaction = await ctx.broker.transactions.submit(
            transactional_id, DescribeTransaction(transactional_id)
        )
    except ApiError as error:
        return error_row(transactional_id, error.code)
    if transaction is None:
        return error_row(transactional_id, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
    return TransactionState(
        transactional_id=transactional_id,
        transaction_state=transaction.state.label,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_start_time_ms=transaction.started_ms,
        producer_id=transaction.producer.id,
        producer_epoch=transaction.producer.epoch,
        topics=[
            TopicData(topic=topic, partitions=indexes)
            for topic, indexes in by_topic(transaction.partitions).items()
        ],
    )


def error_row(transactional_id: str, code: ErrorCode) -> TransactionState:
    return TransactionState(transactional_id=transactional_id, error_code=code)
