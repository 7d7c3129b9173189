"""ListTransactions (key 66): list the transactional IDs that this broker coordinates, with filters (KIP-664).

Versions: v1 adds a duration filter (KIP-994). v2 adds a pattern that must match the whole transactional ID (KIP-1152).
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from pykbroker.api.context import Context
from pykbroker.api.dispatching.long_requests import Steps, run_cooperatively
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import distinct
from pykbroker.core.transactions.commands import ListTransactions
from pykbroker.core.transactions.records import Transaction
from pykbroker.core.transactions.states import TxnState
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.pattern_matching import matching_names
from wire.errors import ErrorCode
from wire.messages.list_transactions import (
    ListTransactionsRequest,
    ListTransactionsResponse,
    TransactionState,
)

STATE_NAMES = {state.label for state in TxnState}


async def handle(ctx: Context, request: ListTransactionsRequest) -> ListTransactionsResponse:
    shards = await ctx.broker.transactions.submit_to_all(ListTransactions())
    now_ms = ctx.broker.clock.now_ms()
    states = await ctx.maybe_offload(distinct, request.state_filters)
    producers = await ctx.maybe_offload(distinct, request.producer_id_filters)
    # An ID that never began a transaction has the start time -1.
    earliest_ms = -1 if ctx.broker.config.behavior.lists_idle_transactions else 0
    started_ms = (
        range(earliest_ms, now_ms - request.duration_filter) if request.duration_filter >= 0 else None
    )
    rows = await run_cooperatively(
        ctx.broker.clock, filter_transactions(shards, states, producers, started_ms)
    )
    if request.transactional_id_pattern:
        rows = await filter_by_pattern(ctx, rows, request.transactional_id_pattern)
    return ListTransactionsResponse(
        unknown_state_filters=await ctx.maybe_offload(unknown_states, states),
        transaction_states=rows,
    )


def unknown_states(states: Iterable[str]) -> list[str]:
    return [name for name in states if name not in STATE_NAMES]


def filter_transactions(
    shards: Iterable[Iterable[Transaction]],
    states: Container[str],
    producers: Container[int],
    started_ms: range | None,
) -> Steps[list[TransactionState]]:
    """Return an entry for each transaction that passes the filters. An empty or None filter matches everything."""
    matches = []
    for transactions in shards:
        for transaction in transactions:
            yield
            if (
                (not states or transaction.state.label in states)
                and (not producers or transaction.producer.id in producers)
                and (started_ms is None or transaction.started_ms in started_ms)
            ):
                row = TransactionState(
                    transactional_id=transaction.transactional_id,
                    producer_id=transaction.producer.id,
                    transaction_state=transaction.state.label,
                )
                matches.append(row)
    return matches


async def filter_by_pattern(
    ctx: Context, rows: list[TransactionState], expression: str
) -> list[TransactionState]:
    """Return the rows whose transactional ID matches, or raise INVALID_REGULAR_EXPRESSION."""
    ids = (row.transactional_id for row in rows)
    try:
        matched = set(await matching_names(TimeSlice(ctx.broker.clock), expression, ids))
    except ValueError as error:
        raise ApiError(ErrorCode.INVALID_REGULAR_EXPRESSION, str(error)) from error
    return await ctx.maybe_offload(lambda: [row for row in rows if row.transactional_id in matched])
