"""Helpers for GetTelemetrySubscriptions and PushTelemetry (KIP-714).

Kafka counterpart: ClientMetricsManager.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.base.uuids import format_uuid
from pykbroker.core.telemetry.clients import ClientTelemetry, TelemetryClient
from pykbroker.core.telemetry.subscriptions import MAX_ATTRIBUTE_LENGTH, subscription_for
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def require_telemetry(ctx: Context) -> ClientTelemetry:
    """Return the telemetry state. If telemetry is off, raise UNSUPPORTED_VERSION; ApiVersions then omits both APIs."""
    if ctx.broker.telemetry is None:
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            "Client telemetry is disabled because pykbroker.metrics.listen is not set.",
        )
    return ctx.broker.telemetry


async def get_or_register_client(
    ctx: Context, telemetry: ClientTelemetry, instance_id: bytes
) -> TelemetryClient:
    """Return the client instance. If it is unknown, match it against the current subscriptions and register it."""
    now_ms = ctx.broker.clock.monotonic_ms()
    client = telemetry.client(instance_id, now_ms)
    if client is None:
        name, version = ctx.client.software
        connection = ctx.connection
        attributes = {
            "client_instance_id": format_uuid(instance_id),
            "client_id": (ctx.client_id or "")[: MAX_ATTRIBUTE_LENGTH + 1],
            "client_software_name": name,
            "client_software_version": version,
            "client_source_address": connection.peer_host,
            "client_source_port": str(connection.peer_port),
        }
        subscriptions_version = telemetry.version
        subscription = await ctx.run_in_thread(subscription_for, attributes, telemetry.subscriptions)
        client = TelemetryClient(instance_id, attributes, subscription, subscriptions_version)
        telemetry.add(client, now_ms)
    return client
