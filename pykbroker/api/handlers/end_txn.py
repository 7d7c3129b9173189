"""EndTxn (key 26): commit or abort a transaction.

The response is sent once the decision is in the transaction log. The markers are written afterwards.

Versions: v3 is flexible. From v5 on, each transaction bumps the producer's epoch, or assigns a new producer ID when the
epochs are exhausted (KIP-890).

Kafka counterpart: TransactionCoordinator.handleEndTransaction.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import EndTransaction
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.end_txn import EndTxnRequest, EndTxnResponse

FIRST_WITH_EPOCH_BUMP = 5


@eager
async def handle(ctx: Context, request: EndTxnRequest) -> EndTxnResponse:
    if not request.transactional_id:
        return EndTxnResponse(error_code=ErrorCode.INVALID_REQUEST)
    producer = Producer(request.producer_id, request.producer_epoch)
    command = EndTransaction(
        request.transactional_id, producer, request.committed, ctx.version >= FIRST_WITH_EPOCH_BUMP
    )
    result = await ctx.call_coordinator(ctx.broker.transactions, request.transactional_id, command)
    return EndTxnResponse(
        error_code=client_code("EndTxn", ctx.version, result.error),
        producer_id=result.producer.id,
        producer_epoch=result.producer.epoch,
    )


def error_response(_ctx: Context, _request: EndTxnRequest, error: ApiError) -> EndTxnResponse:
    return EndTxnResponse(error_code=error.code)
