"""Patterns run in slices, and only a few of them may take much memory at the same time."""

from __future__ import annotations

import tracemalloc
from itertools import repeat

import pytest
import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.patterns import compile_pattern
from pykbroker.server.coordinators.pattern_matching import (
    LARGE_BYTES,
    MAX_LARGE_PATTERNS,
    large_pattern_limiter,
    matching_names,
    validate_pattern,
)

LARGE = "orders|(a{1000}){400}"


def turns():
    return TimeSlice(SystemClock())


def test_large_pattern_waits_for_others_and_a_small_one_does_not() -> None:
    results = []

    async def match_large():
        results.append(await matching_names(turns(), LARGE, ["orders", "bills"]))

    async def main():
        async with trio.open_nursery() as outer, trio.open_nursery() as endless:
            for _ in range(MAX_LARGE_PATTERNS):
                endless.start_soon(matching_names, turns(), LARGE, repeat("bills"))
            while large_pattern_limiter().available_tokens:
                await trio.lowlevel.checkpoint()
            outer.start_soon(match_large)
            while not (results or large_pattern_limiter().statistics().tasks_waiting):
                await trio.lowlevel.checkpoint()
            assert await matching_names(turns(), "b.*", ["orders", "bills"]) == ["bills"]
            assert results == []
            endless.cancel_scope.cancel()

    trio.run(main)
    assert results == [["orders"]]


def test_compiler_announces_its_size_before_it_allocates() -> None:
    steps = compile_pattern(LARGE)
    tracemalloc.start()
    try:
        next(size for size in steps if size > LARGE_BYTES)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < LARGE_BYTES


def test_invalid_large_pattern_releases_the_limiter() -> None:
    async def main():
        with pytest.raises(ValueError, match="missing closing"):
            await validate_pattern(turns(), LARGE + "(")
        assert large_pattern_limiter().borrowed_tokens == 0

    trio.run(main)
