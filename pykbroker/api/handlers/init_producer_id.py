"""InitProducerId (key 22): assign a producer ID and epoch.

An idempotent producer gets a new ID with epoch 0, and bumps the epoch itself. As in Kafka, it gets a new ID even if it
sends its current one. For a transactional ID, the coordinator keeps the producer ID and bumps the epoch, which fences
the previous producer.

Versions: v3 adds the current producer ID and epoch to the request (KIP-360).

Kafka counterpart: TransactionCoordinator.handleInitProducerId.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import InitProducerId
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse


@eager
async def handle(ctx: Context, request: InitProducerIdRequest) -> InitProducerIdResponse:
    if (request.producer_id == -1) != (request.producer_epoch == -1):
        raise ApiError(ErrorCode.INVALID_REQUEST, "The producer ID and epoch must both be set or both be -1.")

    transactional_id = request.transactional_id
    if transactional_id is None:
        producer_id = ctx.broker.producer_ids.next_nowait()
        if producer_id is None:  # The next block of producer IDs is not allocated yet.
            producer_id = await ctx.run_in_task(ctx.broker.producer_ids.next)
        return InitProducerIdResponse(producer_id=producer_id, producer_epoch=0)

    if not transactional_id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The transactional ID must not be empty.")
    expected = None if request.producer_id == -1 else Producer(request.producer_id, request.producer_epoch)
    command = InitProducerId(transactional_id, request.transaction_timeout_ms, expected)
    result = await ctx.call_coordinator(ctx.broker.transactions, transactional_id, command)
    return InitProducerIdResponse(
        error_code=client_code("InitProducerId", ctx.version, result.error),
        producer_id=result.producer.id,
        producer_epoch=result.producer.epoch,
    )


def error_response(ctx: Context, request: InitProducerIdRequest, error: ApiError) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=int(error.code), producer_id=-1, producer_epoch=-1)
