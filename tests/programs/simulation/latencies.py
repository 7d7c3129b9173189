"""The simulated latencies of the network and the disks."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import permutations

import trio

MIN_DELAY_S = 0.0001
FAST_DELAY_S = 0.05
LOSSES = (0.0, 0.0, 0.003, 0.01)  # Each run draws one probability of packet loss.
RETRANSMISSIONS_S = (0.2, 0.2, 0.6, 1.4, 3.0)  # TCP doubles its retransmission timeout.
HOSTS = ("b0", "b1", "b2", "zk")
# The number of routes between two hosts that are slower than the others, as in a cluster with several sites.
FAR = (0, 0, 1, 3)
FAR_S = (0.1, 0.4, 1.0)
# The logs are tiny, but real jobs of these tasks outlast an operator's steps: a compaction pass can take minutes.
LONG_TASKS = ("LogCleaner", "FileDeleter", "Upkeep._run_retention", "Upkeep._purge_deleted")
IS_LONG = 0.25  # a probability
LONG_JOB_S = 6.0


class Latencies:
    """Draws the duration of each message and of each disk job.

    Args:
        max_s, max_disk_s: The longest durations without faults, distant hosts and packet loss.
        lag_s: replica.lag.time.max.ms, which stays well above the latency of every route.

    Attributes:
        stalled_until: Some connections are stalled until this time.
    """

    def __init__(self, seed: int, max_s: float, max_disk_s: float, lag_s: float) -> None:
        self._rng = random.Random(seed)
        self._max_delay_s, self._max_disk_s = max_s, max_disk_s
        self._slow_disks: dict[str, float] = {}
        self._lost = self._rng.choice(LOSSES)
        routes = [*permutations(HOSTS, 2)]
        far = self._rng.sample(routes, self._rng.choice(FAR))
        self._far = {route: min(self._rng.choice(FAR_S), lag_s / 5) for route in far}
        self._slow_network = dict(self._far)
        self.stalled_until = 0.0
        self._sent = 0

    def delay(self, start: str, end: str) -> float:
        self._sent = hash((self._sent, trio.current_time(), start, end))
        retransmission_s = self._rng.choice(RETRANSMISSIONS_S) if self._rng.random() < self._lost else 0.0
        return retransmission_s + self._rng.uniform(
            MIN_DELAY_S, self._slow_network.get((start, end), self._max_delay_s)
        )

    def work_s(self, host: str) -> float:
        """Return the duration of the host's next disk job."""
        max_s = self._slow_disks.get(host, self._max_disk_s)
        task_name = trio.lowlevel.current_task().name
        if any(name in task_name for name in LONG_TASKS) and self._rng.random() < IS_LONG:
            max_s += LONG_JOB_S
        return self._rng.uniform(0, max_s) if max_s else 0.0

    @property
    def fingerprint(self) -> str:
        """A hash of the time and the route of every message so far, which differs between different runs."""
        return f"{self._sent & 0xFFFFFFFF:08x}"

    def slow(self, start: str, end: str, max_s: float) -> None:
        """Let messages in this direction take up to `max_s`, until `reset`."""
        self._slow_network[start, end] = max_s

    def slow_disk(self, host: str, max_s: float) -> None:
        """Let the host's disk jobs take up to `max_s`, until `reset`."""
        self._slow_disks[host] = max_s

    @contextmanager
    def fast(self) -> Iterator[None]:
        """Make the network a local one without packet loss, on which no broker's wait for another times out."""
        usual = self._lost, self._max_delay_s, self._slow_network
        self._lost = 0.0
        self._max_delay_s = min(self._max_delay_s, FAST_DELAY_S)
        self._slow_network = {}
        try:
            yield
        finally:
            self._lost, self._max_delay_s, self._slow_network = usual

    def reset(self) -> None:
        """End the effects of `slow` and `slow_disk`."""
        self._slow_network = dict(self._far)
        self._slow_disks.clear()
