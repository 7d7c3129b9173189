"""The I/O limit of a compaction pass. Kafka counterpart: Throttler."""

from __future__ import annotations

from collections.abc import Callable

MIN_WAIT_S = 0.00001  # shorter waits are skipped
MAX_WAIT_S = 0.1  # a throttled pass checks this often whether it was aborted


def throttle(count: int, bytes_per_second: float, pause: Callable[[float], None]) -> None:
    """Wait for as long as `count` bytes may take. `pause` sleeps, and raises if the pass was aborted."""
    pause(0)
    wait_s = count / bytes_per_second
    while wait_s > MIN_WAIT_S:
        step_s = min(wait_s, MAX_WAIT_S)
        pause(step_s)
        wait_s -= step_s
