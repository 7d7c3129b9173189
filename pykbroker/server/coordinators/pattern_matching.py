"""Runs the regular expressions of clients on the event loop, without blocking it or exhausting memory.

The work proceeds in slices of a millisecond. A pattern can take about 15 MB meanwhile, so only a few may grow beyond
LARGE_BYTES at the same time. Smaller ones never wait for them.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import AsyncExitStack
from typing import TypeVar

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.text.re2_compiler import SizedSteps
from pykbroker.core.patterns import compile_pattern

T = TypeVar("T")

LARGE_BYTES = 1024 * 1024
MAX_LARGE_PATTERNS = 4

_large_patterns: trio.lowlevel.RunVar[trio.CapacityLimiter] = trio.lowlevel.RunVar("large_patterns")


async def validate_pattern(turns: TimeSlice, expression: str) -> None:
    """Raise ValueError if the expression is invalid or too large."""
    await matching_names(turns, expression, ())


async def matching_names(turns: TimeSlice, expression: str, names: Iterable[str]) -> list[str]:
    """Return the names that match entirely. Raise ValueError if the expression is invalid or too large."""
    return await run_sized(turns, filter_names(expression, names))


def filter_names(expression: str, names: Iterable[str]) -> SizedSteps[list[str]]:
    pattern = yield from compile_pattern(expression)
    matches = []
    for name in names:
        if (yield from pattern.matches(name)):
            matches.append(name)
    return matches


async def run_sized(turns: TimeSlice, steps: SizedSteps[T]) -> T:
    """Run the steps and return their result. Once they become large, they count as large until they end."""
    is_large = False
    async with AsyncExitStack() as stack:
        stack.callback(steps.close)
        while True:
            try:
                size_bytes = next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            if size_bytes > LARGE_BYTES and not is_large:
                is_large = True
                await stack.enter_async_context(large_pattern_limiter())
            await turns.yield_if_due()


def large_pattern_limiter() -> trio.CapacityLimiter:
    """Return the limiter that all requests and coordinators on this event loop share."""
    try:
        return _large_patterns.get()
    except LookupError:
        limiter = trio.CapacityLimiter(MAX_LARGE_PATTERNS)
        _large_patterns.set(limiter)
        return limiter
