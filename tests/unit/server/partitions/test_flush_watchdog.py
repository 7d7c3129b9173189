"""The timers of the flush watchdog, and the device statistics that it reads."""

from __future__ import annotations

import math
from unittest.mock import Mock

import pytest
import trio

from pykbroker.base.machine.block_device import WriteCounter, find_write_counter
from pykbroker.server.partitions.flush_watchdog import FlushWatchdog
from pykbroker.testing.simulated.disk import MemoryDisk


async def test_watchdog_has_no_timer_while_no_flush_runs(autojump_clock):
    watchdog = FlushWatchdog("/data", Mock(), 18_000, Mock(), Mock())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watchdog.run)
        watchdog.end_flush(watchdog.begin_flush())
        await trio.sleep(3)
        assert trio.lowlevel.current_statistics().seconds_to_next_deadline == math.inf
        nursery.cancel_scope.cancel()


async def test_hang_outlasts_the_end_of_other_flushes(autojump_clock):
    watchdog = FlushWatchdog("/data", Mock(), 18_000, Mock(read=lambda: 1), Mock())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watchdog.run)
        first = watchdog.begin_flush()
        second = watchdog.begin_flush()
        await trio.sleep(30)
        watchdog.end_flush(first)
        watchdog.end_flush(watchdog.begin_flush())
        await trio.sleep(30)
        assert watchdog.is_hanging
        watchdog.end_flush(second)
        assert not watchdog.is_hanging
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("contents", "count"),
    [({"/stat": b"  1  2  3  4  5  6  7  8  0  10  11\n"}, 8), ({"/stat": b"1 2 3 4\n"}, None), ({}, None)],
)
def test_write_counter_is_the_duration_of_the_completed_writes(contents, count):
    assert WriteCounter(MemoryDisk.from_contents(contents), "/stat").read() == count


def test_disk_in_memory_has_no_write_counter():
    assert find_write_counter(MemoryDisk(), "/") is None
