"""The one value, SEED, from which the tests derive their random choices. `make test SEED=7` selects another."""

from __future__ import annotations

import os
from collections.abc import Callable
from random import Random

from pykbroker.testing.simulated.world import MemoryWorld

MAX_SEED = 2**32 - 1  # It is also the PYTHONHASHSEED.
NUMBERS_PER_SEED = 1_000_000


def read_seed() -> int:
    text = os.environ.get("SEED") or "0"
    if not text.isdecimal() or int(text) > MAX_SEED:
        raise ValueError(f"SEED={text} is not a number from 0 to {MAX_SEED}")
    return int(text)


SEED = read_seed()


def derived_seed(number: int) -> int:
    """Return the seed of a test's history with this number. With the default SEED, that is the number itself."""
    return SEED * NUMBERS_PER_SEED + number


def seeded_random(number: int = 0) -> Random:
    return Random(derived_seed(number))


def seeded_world(number: int = 0, delay: Callable[[str, str], float] | None = None) -> MemoryWorld:
    return MemoryWorld(derived_seed(number), delay)
