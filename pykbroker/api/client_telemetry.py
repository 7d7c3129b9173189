"""Helpers for GetTelemetrySubscriptions and PushTelemetry (KIP-714).

Kafka counterpart: ClientMetricsManager.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.long_requests import take_in_turns
from pykbroker.core.telemetry.clients import ClientTelemetry, TelemetryClient
from pykbroker.core.telemetry.subscriptions import LONGEST_TEXT, asked_of
from pykbroker.errors import ApiError
from pykbroker.uuids import format_uuid
from wire.errors import ErrorCode


def receiver(ctx: Context) -> ClientTelemetry:
    """Return the telemetry state. If telemetry is off, raise UNSUPPORTED_VERSION; ApiVersions then omits both APIs."""
    if ctx.broker.telemetry is None:
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            "Client telemetry is disabled because pykbroker.metrics.listen is not set.",
        )
    return ctx.broker.telemetry


async def client_of(ctx: Context, telemetry: ClientTelemetry, instance_id: bytes) -> TelemetryClient:
    """Return the client instance. If it is unknown, match it against the current subscriptions and register it."""
    now_ms = ctx.broker.clock.monotonic_ms()
    client = telemetry.client(instance_id, now_ms)
    if client is None:
        name, version = ctx.software
        connection = ctx.connection
        attributes = {
            "client_instance_id": format_uuid(instance_id),
            "client_id": (ctx.client_id or "")[: LONGEST_TEXT + 1],
            "client_software_name": name,
            "client_software_version": version,
            "client_source_address": connection.peer_host,
            "client_source_port": str(connection.peer_port),
        }
        subscriptions_version = telemetry.round
        subscription = await take_in_turns(ctx.broker.clock, asked_of(attributes, telemetry.subscriptions))
        client = TelemetryClient(instance_id, attributes, subscription, subscriptions_version)
        telemetry.add(client, now_ms)
    return client
