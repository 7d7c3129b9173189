"""AllocateProducerIds (key 67): a broker requests a block of producer IDs from the controller (KIP-730).

Only Apache Kafka brokers send this request. pykbroker brokers allocate their blocks directly from the same znode.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.allocate_producer_ids import AllocateProducerIdsRequest, AllocateProducerIdsResponse
from zk.errors import ZkError


async def handle(ctx: Context, request: AllocateProducerIdsRequest) -> AllocateProducerIdsResponse:
    broker = ctx.broker.metadata.image.brokers.get(request.broker_id)
    if not ctx.broker.controller.active:
        raise ApiError(ErrorCode.NOT_CONTROLLER)
    if broker is None or broker.epoch != request.broker_epoch:
        raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
    try:
        start, end = await ctx.broker.producer_ids.allocate(request.broker_id)
    except ZkError as error:
        raise ApiError(ErrorCode.NOT_CONTROLLER, f"The metadata store is unavailable: {error}") from error
    return AllocateProducerIdsResponse(producer_id_start=start, producer_id_len=end - start)
