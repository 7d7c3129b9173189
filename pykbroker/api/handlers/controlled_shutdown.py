"""ControlledShutdown (key 7): a stopping broker asks the controller to move its partition leaderships to other brokers.

The response lists the partitions that it still leads because no other replica is in sync. Only v3 is supported.
A tagged field can limit the request to some partitions (server/peers/shutdown_batch_tag.py).

Kafka counterpart: KafkaController.controlledShutdown.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.server.peers.shutdown_batch_tag import tagged_batch
from wire.messages.controlled_shutdown import (
    ControlledShutdownRequest,
    ControlledShutdownResponse,
    RemainingPartition,
)


async def handle(ctx: Context, request: ControlledShutdownRequest) -> ControlledShutdownResponse:
    batch = tagged_batch(request.unknown_tags)
    remaining = await ctx.broker.controller.controlled_shutdown(
        request.broker_id, request.broker_epoch, batch
    )
    return ControlledShutdownResponse(
        remaining_partitions=[
            RemainingPartition(topic_name=topic, partition_index=index) for topic, index in remaining
        ]
    )
