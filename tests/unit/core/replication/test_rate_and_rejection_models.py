"""Model tests of the replication throttle and of the errors for a producer's in-flight batches."""

from __future__ import annotations

import math
from types import SimpleNamespace

import pytest

from pykbroker.core.replication import rejected_batches
from pykbroker.core.replication.rejected_batches import MAX_IN_FLIGHT_MS, RejectedBatches
from pykbroker.core.replication.throttle import ReplicationThrottle
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode


def test_throttle_is_a_token_bucket_that_holds_one_second() -> None:
    """Bytes that were copied while there was no limit do not count against a later limit."""
    rng = seeded_random(1)
    for _ in range(100):
        throttle, now_ms, rate = ReplicationThrottle(), 0, rng.choice((0, 8, 1000))
        throttle.rate = int(str(throttle.rate))  # As if it was read from the settings.
        throttle.record(10**6, now_ms)
        throttle.rate, tokens = rate, 0.0
        for _ in range(20):
            step_ms, count = rng.choice((0, 125, 1000, 3000)), rng.choice((0, 1, rate, 2 * rate))
            now_ms += step_ms
            tokens = min(tokens + rate * step_ms / 1000, rate) - count
            if count:
                throttle.record(count, now_ms)
            assert throttle.wait_ms(now_ms) == (
                0 if tokens >= 0 else -1000 * tokens / rate if rate else math.inf
            )
        throttle.rate = ReplicationThrottle().rate
        assert throttle.wait_ms(now_ms) == 0
        throttle.rate = rate
        assert throttle.wait_ms(now_ms) == 0


@pytest.mark.parametrize("first_sequence", [0, 2**31 - 3])
def test_batch_gets_the_error_of_the_earliest_recent_rejection_before_it(
    monkeypatch: pytest.MonkeyPatch, first_sequence: int
) -> None:
    """The model numbers the batches from 0, and their sequence numbers may wrap around."""
    monkeypatch.setattr(rejected_batches, "MAX_ENTRIES", 2)
    rng, rejected, now_ms = seeded_random(first_sequence), RejectedBatches(), 0
    model: dict[tuple[str, int], tuple[int, int, ErrorCode, int]] = {}
    highest: dict[tuple[str, int], int] = {}
    for _ in range(3_000):
        now_ms += rng.choice((0, 0, 0, 0, 1, MAX_IN_FLIGHT_MS // 2))
        key, epoch, number = (
            (rng.choice("aab"), rng.choice((0, 0, 1, -1))),
            rng.choice((0, 1000, 1000)),
            rng.randrange(5),
        )
        sequence = (first_sequence + number) % 2**31
        batch = SimpleNamespace(producer_id=key[1], producer_epoch=int(str(epoch)), base_sequence=sequence)
        old_epoch, old_number, code, at_ms = model.get(key, (None, 0, None, 0))
        is_later = old_epoch == epoch and old_number < number and now_ms - at_ms <= MAX_IN_FLIGHT_MS
        assert rejected.is_retry(key[0], batch) == ((old_epoch, old_number) == (epoch, number))
        if rng.random() < 0.5:
            code = rng.choice((ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.KAFKA_STORAGE_ERROR))
            rejected.record(key[0], batch, code, now_ms)
            highest[key] = max(highest[key], number) if is_later else number
            if key[1] >= 0 and not is_later:
                model.pop(key, None)
                model = dict([*model.items(), (key, (epoch, number, code, now_ms))][-2:])
        else:
            stored = rng.choice((None, rng.randrange(5)))
            last_sequence = None if stored is None else (first_sequence + stored) % 2**31
            is_missing = stored is None or stored < old_number or stored < highest.get(key, 0) < number
            assert rejected.error_for(key[0], batch, last_sequence, now_ms) == (
                code if is_later and is_missing else None
            )
            model = {each: entry for each, entry in model.items() if now_ms - entry[3] <= MAX_IN_FLIGHT_MS}
