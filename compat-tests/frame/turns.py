"""A lock across the workers that share one broker, so that a case with the need `Alone` runs while no other check does."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def can_take_turns() -> bool:
    """Return whether this process can run a check alone. The lock needs `flock`, which Windows lacks."""
    return sys.platform != "win32" or "PYTEST_XDIST_WORKER" not in os.environ


@contextmanager
def turn(folder: Path, is_alone: bool) -> Iterator[None]:
    """Wait until a check may run, and hold the lock meanwhile. All workers pass the same folder."""
    with open(folder / "running.lock", "a") as running:
        if sys.platform != "win32":
            import fcntl

            # A check that waits to run alone keeps the queue locked, so that later checks cannot starve it.
            with open(folder / "queue.lock", "a") as queue:
                fcntl.flock(queue, fcntl.LOCK_EX)
                fcntl.flock(running, fcntl.LOCK_EX if is_alone else fcntl.LOCK_SH)
        yield
