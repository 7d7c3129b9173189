"""Keep a broker's figures independent of the broker that was measured before it."""

from __future__ import annotations

import random
import tempfile
from collections.abc import Sequence
from typing import TypeVar

T = TypeVar("T")

CHUNK = bytes(1024 * 1024)
RECORD_OVERHEAD = 32


def in_order_of_round(brokers: Sequence[T], round_number: int) -> list[T]:
    """Return the brokers in a random order, which every second round reverses.

    A rotation would not do, because each broker would always follow the same one.
    """
    order = random.Random(round_number // 2).sample(brokers, len(brokers))
    return order[::-1] if round_number % 2 else order


def warm_page_cache(records: int, size: int) -> None:
    """Write and delete a file, so that so many records of `size` bytes are cached in memory that was just in use.

    A virtual machine can return free memory to its host after two seconds. Writing to such memory takes several times
    as much CPU time. So a broker would gain from a predecessor that deletes its topic at once, and lose after Kafka,
    which waits for a minute.
    """
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(records * (size + RECORD_OVERHEAD) // len(CHUNK)):
            file.write(CHUNK)
