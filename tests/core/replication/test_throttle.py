"""Copies at a bounded rate: what is owed is paid off, and idle time is credited for a second at most."""

from __future__ import annotations

import math

import pytest

from pykbroker.core.replication.throttle import UNLIMITED_RATE, ReplicationThrottle, is_throttled_replica


@pytest.mark.parametrize("size", [1, 1_000, 250_000])
def test_in_the_long_run_the_rate_is_reached_and_kept(size: int) -> None:
    pace, copied, now_ms = ReplicationThrottle(100_000), 0, 5_000
    while now_ms < 65_000:
        if pace.wait_ms(now_ms) == 0:
            pace.record(size, now_ms)
            copied += size
        now_ms += 1 if size == 1 else 7
    most = 100_000 * 61 + size
    assert (60_000 if size == 1 else 100_000 * 57) <= copied <= most


def test_an_hour_of_silence_is_no_licence_for_a_flood() -> None:
    pace = ReplicationThrottle(1_000)
    pace.record(1, 0)
    pace.record(3_000, 3_600_000)
    assert pace.wait_ms(3_600_000) == 2_000


def test_another_rate_counts_at_once() -> None:
    pace = ReplicationThrottle(10)
    pace.record(1_000, 0)
    assert pace.wait_ms(0) == 100_000
    pace.rate = 1_000
    assert pace.wait_ms(0) == 1_000
    pace.rate = 0
    assert pace.wait_ms(0) == math.inf
    pace.rate = UNLIMITED_RATE
    assert pace.wait_ms(0) == 0
    pace.rate = 10
    assert pace.wait_ms(0) == 0


def test_which_replicas_are_throttled() -> None:
    assert is_throttled_replica(("*",), 3, 7)
    assert is_throttled_replica(("0:1", "3:7"), 3, 7)
    assert not is_throttled_replica(("0:1", "3:7"), 3, 1)
    assert not is_throttled_replica((), 0, 0)
