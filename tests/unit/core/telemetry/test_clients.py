"""Tests of client metrics subscriptions and push intervals, after Kafka's ClientMetricsManagerTest."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker.core.telemetry.clients import ClientTelemetry, TelemetryClient
from pykbroker.core.telemetry.otlp import DataPoint
from pykbroker.core.telemetry.pushed import PushedMetrics
from pykbroker.core.telemetry.subscriptions import (
    ClientSubscription,
    parse_subscription,
    parse_subscriptions,
    subscription_for,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ID = bytes(range(16))
SUBSCRIPTION = ClientSubscription(("org.apache.kafka.producer.",), 1000)
ZSTD = 4


def resolve_subscription(settings: dict[str, dict[str, str]], **client: str) -> ClientSubscription:
    return subscription_for(client, parse_subscriptions(settings))


def test_matching_subscriptions_are_merged() -> None:
    settings = {
        "client-metrics/a": {"metrics": "one,two", "interval.ms": "5000"},
        "client-metrics/b": {"metrics": "three", "interval.ms": "1000", "match": "client_id=shop-.*"},
        "groups/g": {"metrics": "unrelated"},
    }
    assert resolve_subscription(settings, client_id="shop-1") == ClientSubscription(
        ("one", "three", "two"), 1000
    )
    assert resolve_subscription(settings, client_id="a shop-1") == ClientSubscription(("one", "two"), 5000)
    assert resolve_subscription({}, client_id="shop-1") == ClientSubscription((), 300_000)
    assert resolve_subscription({"client-metrics/all": {"metrics": "x,*"}}) == ClientSubscription(
        ("*",), 300_000
    )


def test_client_must_match_all_patterns() -> None:
    settings = {"client-metrics/a": {"metrics": "one", "match": "client_id=a,client_software_name=b"}}
    assert resolve_subscription(settings, client_id="a", client_software_name="b").metrics == ("one",)
    assert resolve_subscription(settings, client_id="a").metrics == ()


def test_patterns_have_javas_syntax() -> None:
    settings = {"client-metrics/a": {"metrics": "one", "match": r"client_id=(?!test)\p{Alpha}+"}}
    assert resolve_subscription(settings, client_id="shop").metrics == ("one",)
    assert resolve_subscription(settings, client_id="tests").metrics == ()


def test_invalid_pattern_is_rejected() -> None:
    for wrong in ("client_id=(", r"client_id=\Gx"):
        with pytest.raises(ValueError, match=r"missing|not supported"):
            parse_subscription({"match": wrong})


def test_subscription_id_is_the_same_on_every_broker() -> None:
    assert (
        SUBSCRIPTION.id_for(ID)
        == ClientSubscription(*SUBSCRIPTION).id_for(ID)
        != SUBSCRIPTION._replace(interval_ms=2000).id_for(ID)
    )
    assert all(-(1 << 31) <= SUBSCRIPTION.id_for(bytes([each]) * 16) < 1 << 31 for each in range(50))


Step = Callable[[TelemetryClient, int], None]


def subscribe(client: TelemetryClient, now_ms: int) -> None:
    client.record_subscription_request(now_ms)


def push(client: TelemetryClient, now_ms: int) -> None:
    client.record_push(now_ms, client.subscription_id, ZSTD, False)


def push_terminating(client: TelemetryClient, now_ms: int) -> None:
    client.record_push(now_ms, client.subscription_id, ZSTD, True)


def push_stale_id(client: TelemetryClient, now_ms: int) -> None:
    client.record_push(now_ms, client.subscription_id + 1, ZSTD, False)


def push_unknown_codec(client: TelemetryClient, now_ms: int) -> None:
    client.record_push(now_ms, client.subscription_id, 9, False)


OK, EARLY, INVALID = ErrorCode.NONE, ErrorCode.THROTTLING_QUOTA_EXCEEDED, ErrorCode.INVALID_REQUEST
STALE, BAD_CODEC = ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE


@pytest.mark.parametrize(
    "steps",
    [
        [(subscribe, 0, OK), (push, 500, OK), (push, 1499, EARLY), (push, 1500, OK)],
        [(subscribe, 0, OK), (subscribe, 999, EARLY), (subscribe, 1000, OK)],
        [(push, 0, OK), (push, 1, EARLY)],
        [(subscribe, 0, OK), (push_stale_id, 500, STALE), (subscribe, 501, OK), (subscribe, 502, EARLY)],
        [(subscribe, 0, OK), (push_unknown_codec, 500, BAD_CODEC), (subscribe, 501, OK)],
        [(subscribe, 0, OK), (push, 500, OK), (push_terminating, 501, OK), (push, 5000, INVALID)],
    ],
)
def test_request_sequences_get_the_expected_errors(steps: list[tuple[Step, int, ErrorCode]]) -> None:
    client = TelemetryClient(ID, {}, SUBSCRIPTION, 0)
    for number, (step, now_ms, expected) in enumerate(steps):
        try:
            step(client, now_ms)
            found = OK
        except ApiError as error:
            found = error.code
        assert found is expected, number


def test_client_is_dropped_on_subscription_change_or_expiry() -> None:
    telemetry = ClientTelemetry(1000)
    client = TelemetryClient(ID, {}, SUBSCRIPTION, telemetry.version)
    telemetry.add(client, 0)
    assert telemetry.client(ID, 60_000) is client
    assert telemetry.client(ID, 120_001) is None
    telemetry.update_subscriptions({})
    assert telemetry.client(ID, 60_000) is None


def test_deltas_accumulate_and_gauges_are_replaced() -> None:
    pushed = PushedMetrics()
    for value in (3.0, 4.0):
        points = [DataPoint("sum", (), value, True), DataPoint("gauge", (), value, False)]
        pushed.record(ID, {}, points, now_ms=0, expires_ms=100)
    assert [each.values for each in pushed] == [{("sum", ()): 7.0, ("gauge", ()): 4.0}]
    pushed.expire(100)
    assert not list(pushed)


def test_pushed_values_are_bounded_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.core.telemetry.pushed.MAX_BYTES", 3000)
    pushed = PushedMetrics()
    points = [DataPoint("m", (("topic", f"{number}" * 500),), 1.0, False) for number in range(5)]
    pushed.record(ID, {}, points, now_ms=0, expires_ms=10_000)
    pushed.record(b"another", {}, points, now_ms=5000, expires_ms=20_000)
    assert ([len(each.values) for each in pushed], pushed.dropped_count) == ([3], 7)

    # The first client has expired, so its memory goes to the other one.
    pushed.record(b"another", {}, points, now_ms=10_000, expires_ms=20_000)
    assert [(len(each.values), each.expires_ms) for each in pushed] == [(3, 20_000)]


def test_push_cost_is_independent_of_the_client_count() -> None:
    class Counting(PushedMetrics):
        scans = 0

        def expire(self, now_ms: int) -> None:
            self.scans += 1
            super().expire(now_ms)

    pushed = Counting()
    for number in range(100):
        pushed.record(bytes([number]), {}, [], now_ms=number, expires_ms=1000)
    assert pushed.scans == 1
