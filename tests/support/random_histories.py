"""Run the steps of a model test in a seeded random order, and check the model after each one."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from random import Random

import trio.testing


async def run_history(
    rng: Random, weights: Mapping[Callable[[], object], float], count: int, check: Callable[[], object]
) -> None:
    """Run `count` steps, which may be async. After each one, let all other tasks run and then call `check`.

    A failure gets a note with the last steps.
    """
    done = []
    try:
        for step in rng.choices([*weights], [*weights.values()], k=count):
            done.append(step.__name__)
            if inspect.isawaitable(result := step()):
                await result
            await trio.testing.wait_all_tasks_blocked()
            check()
    except Exception as error:
        error.add_note(f"The last of {len(done)} steps: {', '.join(done[-12:])}")
        raise
