"""Each row of the tables in fetch_timing.py."""

from __future__ import annotations

import pytest

from pykbroker.core.replication.fetch_timing import FetchTiming


@pytest.fixture
def timing():
    return FetchTiming(wait_ms=500, idle_wait_ms=5_000)


def next_wait(timing, now_ms=0, **situation):
    usual = {"has_session": True, "is_draining": False, "is_rate_exceeded": False, "retry_in_ms": None}
    return timing.next_wait_ms(now_ms, **usual | situation)


@pytest.mark.parametrize(
    ("is_idle", "situation", "expected"),
    [
        (True, {"is_draining": True, "retry_in_ms": 1}, 5),
        (True, {"retry_in_ms": 70}, 70),
        (True, {}, 5_000),
        (True, {"is_rate_exceeded": True}, 500),
        (False, {}, 500),
    ],
)
def test_first_matching_situation_gives_the_wait(timing, is_idle, situation, expected):
    timing.is_idle = is_idle
    assert next_wait(timing, **situation) == expected


def test_waits_grow_while_disk_work_makes_no_progress(timing):
    timing.record_disk_work_begun(1_000, count=2)
    assert [next_wait(timing, now_ms) for now_ms in (1_000, 1_800, 9_000)] == [5, 100, 500]
    timing.record_disk_work_ended(9_000)
    assert next_wait(timing, 9_080) == 10
    timing.record_disk_work_ended(9_080)
    assert next_wait(timing, 9_080) == 500


def test_waits_double_until_the_log_start_offsets_are_durable(timing):
    timing.is_idle = True
    waits = []
    for are_durable in [False] * 8 + [True, False]:
        timing.record_log_starts(are_durable)
        waits.append(next_wait(timing))
    assert waits == [10, 20, 40, 80, 160, 320, 500, 500, 5_000, 10]


@pytest.mark.parametrize(
    ("partition_count", "has_session", "now_ms", "expected"),
    [(100, True, 1_999, 20), (100, True, 2_000, 500), (99, True, 1_000, 500), (100, False, 1_000, 500)],
)
def test_large_session_asks_for_short_waits_after_a_change(
    timing, partition_count, has_session, now_ms, expected
):
    timing.record_change(1_000, partition_count)
    assert next_wait(timing, now_ms, has_session=has_session) == expected


def test_shortest_limit_applies(timing):
    timing.record_change(0, 100)
    timing.record_log_starts(are_durable=False)
    assert (next_wait(timing), next_wait(timing, retry_in_ms=3)) == (10, 3)


def test_change_waits_for_the_pending_request_as_long_as_cancelling_it_would_take(timing):
    next_wait(timing)
    timing.record_change(0, 100)
    assert [timing.cancel_after_s(reconnect_s) for reconnect_s in (0.01, 10)] == [pytest.approx(0.03), 2]
    next_wait(timing)
    assert timing.cancel_after_s(0.01) == 2


def test_request_is_held_back_for_disk_work_as_long_as_reconnecting_takes(timing):
    assert [timing.disk_work_wait_s(reconnect_s) for reconnect_s in (0, 0.1, 1)] == [0.02, 0.1, 0.2]
