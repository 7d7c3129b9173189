"""Tests of quota resolution, rate measurement and throttle times."""

from __future__ import annotations

import pytest

from pykbroker.core.security.quotas import (
    ALL,
    DEFAULT,
    MAX_THROTTLE_MS,
    QuotaKey,
    Rate,
    ResolvedQuota,
    TokenBucket,
    Windows,
    resolve_quota,
)
from tests.support.seeds import seeded_random

ALICE, APP = "alice", "app"
EACH, USER, CLIENT = (ALICE, APP), (ALICE, ALL), (ALL, APP)
LEVELS: list[tuple[QuotaKey, QuotaKey]] = [
    ((ALICE, APP), EACH),
    ((ALICE, DEFAULT), EACH),
    ((ALICE, ALL), USER),
    ((DEFAULT, APP), EACH),
    ((DEFAULT, DEFAULT), EACH),
    ((DEFAULT, ALL), USER),
    ((ALL, APP), CLIENT),
    ((ALL, DEFAULT), CLIENT),
]
"""From most to least specific: the entity on which a quota is set, and the clients that share it."""
WINDOWS = Windows(11, 1000)


def test_most_specific_quota_applies() -> None:
    quotas: dict[QuotaKey, float] = {("bob", APP): 1.0, (ALL, "other"): 2.0}
    assert resolve_quota(quotas, ALICE, APP) is None
    for limit, (entity, sharers) in enumerate(reversed(LEVELS), 1):
        quotas[entity] = limit
        assert resolve_quota(quotas, ALICE, APP) == ResolvedQuota(limit, sharers)


def test_steady_usage_within_the_quota_is_never_throttled() -> None:
    rate = Rate(WINDOWS)
    for now_ms in range(0, 100_000, 100):
        rate.record(10, now_ms)
        assert rate.throttle_ms(110, now_ms) == 0


def test_client_that_honours_the_throttle_time_meets_its_quota() -> None:
    """The rate can be slightly higher, because usage is forgotten when its window expires."""
    for seed in range(50):
        rng = seeded_random(seed)
        rate, now_ms, used, limit = Rate(WINDOWS), 0, 0.0, rng.uniform(1, 1000)
        while now_ms < 1_000_000:
            amount = limit * rng.uniform(0, 5)
            rate.record(amount, now_ms)
            used += amount
            now_ms += rate.throttle_ms(limit, now_ms) + rng.randrange(200)
        assert used <= 1.15 * limit * (now_ms / 1000 + WINDOWS.number), seed


def test_throttle_time_matches_kafka() -> None:
    """The time is (O - T) / T * W. W covers ten full windows, even for a new client, plus the current partial one."""
    rate = Rate(WINDOWS)
    rate.record(300, 5_000)
    assert rate.throttle_ms(20, 5_000) == 5_000
    assert rate.throttle_ms(20, 5_500) == 4_500
    assert rate.throttle_ms(20, 5_500, extra=100) == 9_500
    assert rate.throttle_ms(20, 16_000) == 0
    assert rate.throttle_ms(20, 16_000, extra=1e9) == 0


def test_throttle_time_fits_an_int32() -> None:
    rate = Rate(WINDOWS)
    rate.record(1e18, 0)
    assert rate.throttle_ms(1, 0) == MAX_THROTTLE_MS


def test_rate_keeps_only_its_windows() -> None:
    rate = Rate(Windows(3, 1000))
    for now_ms in range(0, 1_000_000, 500):
        rate.record(1, now_ms)
        assert len(rate._samples) <= 4


def test_token_bucket_can_be_overdrawn_once() -> None:
    bucket = TokenBucket(WINDOWS)
    assert bucket.throttle_ms(5, 0) == 0
    bucket.consume(60, 5, 0)  # The bucket held 55 tokens.
    assert bucket.throttle_ms(5, 0) == 1000
    assert bucket.throttle_ms(5, 400) == 600
    assert bucket.throttle_ms(5, 1000) == 0
    bucket.consume(1, 5, 1000)
    assert bucket.throttle_ms(5, 1000) == 200


@pytest.mark.parametrize("rest_ms", [11_000, 10_000_000])
def test_token_bucket_capacity_is_what_the_windows_allow(rest_ms: int) -> None:
    bucket = TokenBucket(WINDOWS)
    bucket.consume(55, 5, 0)
    bucket.consume(55, 5, rest_ms)
    assert bucket.throttle_ms(5, rest_ms) == 0
    bucket.consume(1, 5, rest_ms)
    assert bucket.throttle_ms(5, rest_ms) == 200
