"""AddOffsetsToTxn (key 25): add a group's __consumer_offsets partition to a transaction that will commit offsets.

Versions: v3 is flexible.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import AddPartitions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse


@eager
async def handle(ctx: Context, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse:
    if not request.transactional_id:
        return AddOffsetsToTxnResponse(error_code=ErrorCode.INVALID_REQUEST)
    if ctx.broker.groups.partition_for(request.group_id) < 0:
        await ctx.run_in_task(ctx.broker.controller.topic_auto_creation.ensure_coordinators, OFFSETS_TOPIC)

    partition = OFFSETS_TOPIC, ctx.broker.groups.partition_for(request.group_id)
    producer = Producer(request.producer_id, request.producer_epoch)
    command = AddPartitions(request.transactional_id, producer, frozenset((partition,)))
    code = await ctx.call_coordinator(ctx.broker.transactions, request.transactional_id, command)
    return AddOffsetsToTxnResponse(error_code=client_code("AddOffsetsToTxn", ctx.version, code))


def error_response(
    _ctx: Context, _request: AddOffsetsToTxnRequest, error: ApiError
) -> AddOffsetsToTxnResponse:
    return AddOffsetsToTxnResponse(error_code=error.code)
