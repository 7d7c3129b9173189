"""PushTelemetry (key 72): receive a client's metrics, which the broker exposes at /metrics (KIP-714).

Kafka counterpart: ClientMetricsManager.processPushTelemetryRequest.
"""

from __future__ import annotations

from pykbroker.api.client_telemetry import get_or_register_client, require_telemetry
from pykbroker.api.context import Context
from pykbroker.core.telemetry.otlp import DataPoint, MalformedMetrics, parse_metrics
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.push_telemetry import PushTelemetryRequest, PushTelemetryResponse
from wire.records.batch import Codec, CorruptBatch
from wire.records.compression import TooLarge, decompress

RESERVED_IDS = bytes(16), bytes(15) + b"\1"  # never assigned to a client


async def handle(ctx: Context, request: PushTelemetryRequest) -> PushTelemetryResponse:
    telemetry = require_telemetry(ctx)
    clock = ctx.broker.clock
    if request.client_instance_id in RESERVED_IDS:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "Invalid client instance ID; request one with GetTelemetrySubscriptions.",
        )
    client = await get_or_register_client(ctx, telemetry, request.client_instance_id)
    now_ms = clock.monotonic_ms()
    client.record_push(now_ms, request.subscription_id, request.compression_type, request.terminating)
    if len(request.metrics) > telemetry.max_bytes:
        raise too_large(telemetry.max_bytes)
    if request.metrics:
        points = await ctx.run_in_thread(
            decode_metrics, request.compression_type, request.metrics, telemetry.max_bytes
        )
        telemetry.pushed.record(client.id, client.attributes, points, now_ms, now_ms + client.expiry_ms)
    return PushTelemetryResponse()


def decode_metrics(codec: int, data: bytes, max_bytes: int) -> list[DataPoint]:
    """Decompress and parse the metrics, or raise TELEMETRY_TOO_LARGE or INVALID_RECORD."""
    try:
        return parse_metrics(bytes(decompress(Codec(codec), data, max_bytes)))
    except TooLarge:
        raise too_large(max_bytes) from None
    except (CorruptBatch, MalformedMetrics) as error:
        raise ApiError(ErrorCode.INVALID_RECORD, f"The metrics are malformed: {error}") from None


def too_large(max_bytes: int) -> ApiError:
    return ApiError(ErrorCode.TELEMETRY_TOO_LARGE, f"The metrics exceed telemetry.max.bytes={max_bytes}.")
