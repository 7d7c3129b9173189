"""GetTelemetrySubscriptions (key 71): return which metrics a client should push, and how often (KIP-714).

A client without an instance ID is assigned one.

Kafka counterpart: ClientMetricsManager.processGetTelemetrySubscriptionRequest.
"""

from __future__ import annotations

from pykbroker.api.client_telemetry import get_or_register_client, require_telemetry
from pykbroker.api.context import Context
from pykbroker.base.machine.clock import random_uuid
from pykbroker.core.telemetry.clients import CODECS
from wire.messages.get_telemetry_subscriptions import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
)

NO_ID = bytes(16)


async def handle(
    ctx: Context, request: GetTelemetrySubscriptionsRequest
) -> GetTelemetrySubscriptionsResponse:
    telemetry = require_telemetry(ctx)
    clock = ctx.broker.clock
    instance_id = request.client_instance_id
    client = await get_or_register_client(
        ctx, telemetry, random_uuid(clock) if instance_id == NO_ID else instance_id
    )
    client.record_subscription_request(clock.monotonic_ms())
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=client.id,
        subscription_id=client.subscription_id,
        accepted_compression_types=[int(codec) for codec in CODECS],
        push_interval_ms=client.subscription.interval_ms,
        telemetry_max_bytes=telemetry.max_bytes,
        delta_temporality=True,
        requested_metrics=list(client.subscription.metrics),
    )
