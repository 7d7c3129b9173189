"""When a client may push its metrics, and which (Kafka: ClientMetricsManagerTest)."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker.core.telemetry.clients import ClientTelemetry, TelemetryClient
from pykbroker.core.telemetry.otlp import Point
from pykbroker.core.telemetry.pushed import Pushed
from pykbroker.core.telemetry.subscriptions import AskedMetrics, asked_of, subscription, subscriptions_of
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ID = bytes(range(16))
ASKED = AskedMetrics(("org.apache.kafka.producer.",), 1000)
ZSTD = 4


def asked(settings: dict[str, dict[str, str]], **client: str) -> AskedMetrics:
    steps = asked_of(client, subscriptions_of(settings))
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value


def test_matching_subscriptions_are_merged() -> None:
    settings = {
        "client-metrics/a": {"metrics": "one,two", "interval.ms": "5000"},
        "client-metrics/b": {"metrics": "three", "interval.ms": "1000", "match": "client_id=shop-.*"},
        "groups/g": {"metrics": "none of these"},
    }
    assert asked(settings, client_id="shop-1") == AskedMetrics(("one", "three", "two"), 1000)
    assert asked(settings, client_id="a shop-1") == AskedMetrics(("one", "two"), 5000)
    assert asked({}, client_id="shop-1") == AskedMetrics((), 300_000)
    assert asked({"client-metrics/all": {"metrics": "x,*"}}) == AskedMetrics(("*",), 300_000)


def test_client_must_match_all_patterns() -> None:
    settings = {"client-metrics/a": {"metrics": "one", "match": "client_id=a,client_software_name=b"}}
    assert asked(settings, client_id="a", client_software_name="b").metrics == ("one",)
    assert asked(settings, client_id="a").metrics == ()


def test_invalid_pattern_is_rejected() -> None:
    for wrong in ("client_id=(", r"client_id=\bx"):
        with pytest.raises(ValueError, match=r"missing|not supported"):
            subscription({"match": wrong})


def test_subscription_id_is_the_same_on_every_broker() -> None:
    assert ASKED.id_for(ID) == AskedMetrics(*ASKED).id_for(ID) != ASKED._replace(interval_ms=2000).id_for(ID)
    assert all(-(1 << 31) <= ASKED.id_for(bytes([each]) * 16) < 1 << 31 for each in range(50))


Step = Callable[[TelemetryClient, int], None]


def ask(client: TelemetryClient, now_ms: int) -> None:
    client.ask(now_ms)


def push(client: TelemetryClient, now_ms: int) -> None:
    client.push(now_ms, client.subscription_id, ZSTD, False)


def push_last(client: TelemetryClient, now_ms: int) -> None:
    client.push(now_ms, client.subscription_id, ZSTD, True)


def push_old(client: TelemetryClient, now_ms: int) -> None:
    client.push(now_ms, client.subscription_id + 1, ZSTD, False)


def push_packed_oddly(client: TelemetryClient, now_ms: int) -> None:
    client.push(now_ms, client.subscription_id, 9, False)


FINE, EARLY, WRONG = ErrorCode.NONE, ErrorCode.THROTTLING_QUOTA_EXCEEDED, ErrorCode.INVALID_REQUEST
OLD, ODD = ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE


@pytest.mark.parametrize(
    "steps",
    [
        [(ask, 0, FINE), (push, 500, FINE), (push, 1499, EARLY), (push, 1500, FINE)],
        [(ask, 0, FINE), (ask, 999, EARLY), (ask, 1000, FINE)],
        [(push, 0, FINE), (push, 1, EARLY)],
        [(ask, 0, FINE), (push_old, 500, OLD), (ask, 501, FINE), (ask, 502, EARLY)],
        [(ask, 0, FINE), (push_packed_oddly, 500, ODD), (ask, 501, FINE)],
        [(ask, 0, FINE), (push, 500, FINE), (push_last, 501, FINE), (push, 5000, WRONG)],
    ],
)
def test_request_sequences_get_the_expected_errors(steps: list[tuple[Step, int, ErrorCode]]) -> None:
    client = TelemetryClient(ID, {}, ASKED, 0)
    for number, (step, now_ms, expected) in enumerate(steps):
        try:
            step(client, now_ms)
            found = FINE
        except ApiError as error:
            found = error.code
        assert found is expected, number


def test_client_is_dropped_on_subscription_change_or_expiry() -> None:
    telemetry = ClientTelemetry(1000)
    client = TelemetryClient(ID, {}, ASKED, telemetry.round)
    telemetry.add(client, 0)
    assert telemetry.client(ID, 60_000) is client
    assert telemetry.client(ID, 120_001) is None
    telemetry.take_settings({})
    assert telemetry.client(ID, 60_000) is None


def test_deltas_accumulate_and_gauges_are_replaced() -> None:
    pushed = Pushed()
    for value in (3.0, 4.0):
        points = [Point("sum", (), value, True), Point("gauge", (), value, False)]
        pushed.take(ID, {}, points, now_ms=0, until_ms=100)
    assert [each.values for each in pushed] == [{("sum", ()): 7.0, ("gauge", ()): 4.0}]
    pushed.expire(100)
    assert not list(pushed)


def test_pushed_values_are_bounded_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.core.telemetry.pushed.MAX_BYTES", 3000)
    pushed = Pushed()
    points = [Point("m", (("topic", f"{number}" * 500),), 1.0, False) for number in range(5)]
    pushed.take(ID, {}, points, now_ms=0, until_ms=10_000)
    pushed.take(b"another", {}, points, now_ms=5000, until_ms=20_000)
    assert ([len(each.values) for each in pushed], pushed.left_out) == ([3], 7)
    pushed.take(b"another", {}, points, now_ms=10_000, until_ms=20_000)
    assert [len(each.values) for each in pushed] == [3]


def test_push_cost_is_independent_of_the_client_count() -> None:
    class Counting(Pushed):
        looks = 0

        def expire(self, now_ms: int) -> None:
            self.looks += 1
            super().expire(now_ms)

    pushed = Counting()
    for number in range(100):
        pushed.take(bytes([number]), {}, [], now_ms=number, until_ms=1000)
    assert pushed.looks == 1
