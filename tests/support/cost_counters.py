"""Bounds the cost of code by counting lines, calls or bytes, which unlike timing is deterministic."""

from __future__ import annotations

import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

MEMORY_RUNS = 5


@contextmanager
def at_most_lines(limit: int) -> Iterator[None]:
    """Fail as soon as this thread executes more than `limit` lines of Python in the block."""
    left, before = limit, sys.gettrace()

    def count(_frame: FrameType, event: str, _argument: object) -> Any:
        nonlocal left
        left -= event == "line"
        assert left >= 0, f"the block executed more than {limit} lines"
        return count

    sys.settrace(count)
    try:
        yield
    finally:
        sys.settrace(before)
    assert left >= 0, f"the block executed more than {limit} lines"  # The code may catch the first error.


@contextmanager
def counting_builtins(calls: Counter[str]) -> Iterator[None]:
    """Count this thread's calls of C functions in the block, by function name."""
    before = sys.getprofile()

    def count(_frame: FrameType, event: str, called: Any) -> None:
        if event == "c_call":
            calls[called.__name__] += 1

    sys.setprofile(count)
    try:
        yield
    finally:
        sys.setprofile(before)


def peak_bytes(work: Callable[..., object], *arguments: object) -> int:
    """Return the peak memory of `work(*arguments)`, which must do the same work in each call.

    tracemalloc also counts other threads, such as those of pytest-xdist and of the session's broker.
    They can only raise a peak, so the result is the lowest of several.
    """
    peaks = []
    for _ in range(MEMORY_RUNS):
        tracemalloc.start()
        try:
            work(*arguments)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        peaks.append(peak)
    return min(peaks)
