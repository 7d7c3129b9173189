"""Client telemetry (KIP-714): subscriptions, and the metrics that clients push."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.cases.behaviour.admin.otlp import metrics_data
from pykbroker_conformance.frame import (
    Codec,
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import CLIENT_METRICS, CONFIG_APIS, override
from pykbroker_conformance.frame.quotas import CLIENT_ID, QUOTA_APIS, quota, request_once
from wire.errors import ErrorCode
from wire.messages.get_telemetry_subscriptions import GetTelemetrySubscriptionsRequest
from wire.messages.push_telemetry import PushTelemetryRequest
from wire.records.compression import compress
from wire.schema import Message

PREFIX, INTERVAL_MS = "org.apache.kafka.producer.", 200_000

telemetry_case = partial(
    case,
    feature="client telemetry",
    why="KIP-714; ClientMetricsManager",
    also=(*CONFIG_APIS, GetTelemetrySubscriptionsRequest),
    profile="connections",
)


@pytest.fixture
def client(kafka: Kafka) -> Iterator[str]:
    """Yield a client ID that a subscription matches."""
    name = kafka.name("client")
    settings = {"metrics": PREFIX, "interval.ms": INTERVAL_MS, "match": f"client_id={name}"}
    override(kafka, CLIENT_METRICS, name, settings)
    eventually(lambda: PREFIX in subscribe(kafka, name).requested_metrics)
    yield name
    override(kafka, CLIENT_METRICS, name, dict.fromkeys(settings))


def subscribe(kafka: Kafka, client: str) -> Any:
    return kafka.request(GetTelemetrySubscriptionsRequest(), client_id=client)


def push(kafka: Kafka, client: str, subscribed: Any, **changes: Any) -> int:
    fields = {
        "client_instance_id": bytes(subscribed.client_instance_id),
        "subscription_id": subscribed.subscription_id,
    }
    return int(kafka.request(PushTelemetryRequest(**fields | changes), client_id=client).error_code)


@telemetry_case(GetTelemetrySubscriptionsRequest, needs=(Setting("telemetry.max.bytes"),))
def test_subscription(kafka: Kafka, client: str) -> None:
    """A client that a subscription matches gets an instance ID, the metrics and the interval. Other clients do not."""
    response = subscribe(kafka, client)
    assert (response.error_code, list(response.requested_metrics)) == (0, [PREFIX])
    assert any(response.client_instance_id)
    assert (response.push_interval_ms, response.delta_temporality) == (INTERVAL_MS, True)
    assert response.telemetry_max_bytes == kafka.broker_info.number("telemetry.max.bytes")
    assert sorted(response.accepted_compression_types) == [1, 2, 3, 4]
    assert PREFIX not in subscribe(kafka, kafka.name("client")).requested_metrics


@telemetry_case(PushTelemetryRequest)
def test_push_interval(kafka: Kafka, client: str) -> None:
    """A second push within the interval returns THROTTLING_QUOTA_EXCEEDED, unless it is the client's last."""
    subscribed = subscribe(kafka, client)
    codes = [push(kafka, client, subscribed, terminating=is_last) for is_last in (False, False, True, True)]
    assert codes == [0, ErrorCode.THROTTLING_QUOTA_EXCEEDED, 0, ErrorCode.INVALID_REQUEST]


@telemetry_case(PushTelemetryRequest)
def test_push_after_a_change(kafka: Kafka, client: str) -> None:
    """A push returns UNKNOWN_SUBSCRIPTION_ID after its subscription has changed."""
    subscribed = subscribe(kafka, client)
    override(kafka, CLIENT_METRICS, client, {"interval.ms": INTERVAL_MS + 1})
    eventually(lambda: subscribe(kafka, client).push_interval_ms == INTERVAL_MS + 1)
    assert push(kafka, client, subscribed) == ErrorCode.UNKNOWN_SUBSCRIPTION_ID


@telemetry_case(PushTelemetryRequest, needs=(Setting("telemetry.max.bytes", at_most=2_000_000),))
def test_invalid_push(kafka: Kafka, client: str) -> None:
    """A push above telemetry.max.bytes returns TELEMETRY_TOO_LARGE, and an unknown codec UNSUPPORTED_COMPRESSION_TYPE."""
    too_large = bytes(kafka.broker_info.number("telemetry.max.bytes") + 1)
    assert push(kafka, client, subscribe(kafka, client), metrics=too_large) == ErrorCode.TELEMETRY_TOO_LARGE
    assert (
        push(kafka, client, subscribe(kafka, client), compression_type=9)
        == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
    )


@telemetry_case(GetTelemetrySubscriptionsRequest, PushTelemetryRequest, why="KIP-124", also=QUOTA_APIS)
def test_request_quota(kafka: Kafka, api: Message) -> None:
    """A client above its request_percentage gets a throttle time."""
    with quota(kafka, {CLIENT_ID: (name := kafka.name("client"))}, request_percentage=1e-9):
        eventually(lambda: request_once(kafka, api(), name).throttle_time_ms > 0)


@pytest.mark.parametrize("codec", Codec, ids=lambda codec: codec.name.lower())
@telemetry_case(PushTelemetryRequest)
def test_push_with_metrics(kafka: Kafka, client: str, codec: Codec) -> None:
    """The broker accepts gauges, sums and histograms, in each codec that it offers."""
    subscribed = subscribe(kafka, client)
    payload = {"compression_type": int(codec), "metrics": bytes(compress(codec, metrics_data(PREFIX)))}
    assert [push(kafka, client, subscribed, terminating=is_last, **payload) for is_last in (False, True)] == [
        0,
        0,
    ]


@telemetry_case(PushTelemetryRequest)
def test_push_that_cannot_be_decompressed(kafka: Kafka, client: str) -> None:
    """Metrics that are not in the declared codec return INVALID_RECORD."""
    code = push(
        kafka,
        client,
        subscribe(kafka, client),
        compression_type=int(Codec.GZIP),
        metrics=metrics_data(PREFIX),
    )
    assert code == ErrorCode.INVALID_RECORD


@telemetry_case(GetTelemetrySubscriptionsRequest)
def test_repeated_subscription_request(kafka: Kafka, client: str) -> None:
    """A second request of an instance within its push interval returns THROTTLING_QUOTA_EXCEEDED."""
    request = GetTelemetrySubscriptionsRequest(
        client_instance_id=bytes(subscribe(kafka, client).client_instance_id)
    )
    assert kafka.request(request, client_id=client).error_code == ErrorCode.THROTTLING_QUOTA_EXCEEDED
