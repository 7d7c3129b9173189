"""From which replica a consumer reads (KIP-392)."""

from __future__ import annotations

from pykbroker.core.replication.in_sync_replicas import LeaderState
from pykbroker.core.replication.nearest_replica import preferred_read_replica

RACKS = {1: "a", 2: "b", 3: "b", 4: "c"}


def led_by_1(isr: tuple[int, ...] = (1, 2, 3, 4), **ends: int) -> LeaderState:
    led = LeaderState(1, (1, 2, 3, 4), isr, 0, 0, 0)
    for broker_id in (2, 3, 4):
        led.record_fetch(broker_id, ends.get(f"b{broker_id}", 10), 2, 9, 10, 0)
    return led


def test_the_one_that_has_most_of_those_in_the_rack() -> None:
    assert preferred_read_replica(led_by_1(b2=9), "b", 5, RACKS) == 3
    assert preferred_read_replica(led_by_1(b3=9), "b", 5, RACKS) == 2


def test_the_leader_where_nobody_is_nearer() -> None:
    assert preferred_read_replica(led_by_1(), "a", 5, RACKS) is None
    assert preferred_read_replica(led_by_1(), "elsewhere", 5, RACKS) is None
    assert preferred_read_replica(led_by_1(), "", 5, {1: "a", 2: ""}) is None


def test_none_that_lags_lacks_the_offset_or_is_gone() -> None:
    assert preferred_read_replica(led_by_1((1, 2)), "c", 5, RACKS) is None
    assert preferred_read_replica(led_by_1(b4=4), "c", 5, RACKS) is None
    assert preferred_read_replica(led_by_1(), "c", 1, RACKS) is None, "it begins at 2 there"
    assert preferred_read_replica(led_by_1(), "c", 5, {1: "a"}) is None
