"""Planned changes of many leaders and ISRs, in batches.

A write waits from the moment that one replica of its partition knows of a change until all do. If thousands of partitions
change together, that takes seconds. So a controlled shutdown and a preferred election change one batch at a time, and
wait until the brokers have it. The writer's lock is free in between, so a crash is handled before the next batch.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import trio

T = TypeVar("T")

PARTITIONS_PER_BATCH = 100
# A batch that takes this long has met a hung or distant broker, and each further one would too.
SLOW_BATCH_S = 1.0
# The time for all batches. It grows for thousands of partitions, as far as the caller allows.
MIN_BATCHING_S = 5.0
MAX_BATCHING_S = 10.0
BATCHING_S_PER_PARTITION = 0.002


def needs_batches(partitions: Sequence[object]) -> bool:
    return len(partitions) > PARTITIONS_PER_BATCH


async def change_in_batches(
    partitions: Sequence[T], change: Callable[[Sequence[T]], Awaitable[bool]], max_s: float
) -> None:
    """Call `change` with one batch after another, until it returns False or the batches are too slow.

    The caller then changes the rest at once. That includes a list that fits into one batch. No batch starts after `max_s`.
    """
    if not needs_batches(partitions):
        return
    allowed_s = max(MIN_BATCHING_S, BATCHING_S_PER_PARTITION * len(partitions))
    deadline = trio.current_time() + min(allowed_s, max_s)
    for at in range(0, len(partitions), PARTITIONS_PER_BATCH):
        batch_deadline = min(deadline, trio.current_time() + SLOW_BATCH_S)
        may_continue = await change(partitions[at : at + PARTITIONS_PER_BATCH])
        if not may_continue or trio.current_time() >= batch_deadline:
            return
