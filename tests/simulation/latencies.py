"""The simulated latencies of the network and the disks."""

from __future__ import annotations

import random
from itertools import permutations

import trio

LEAST_S = 0.0001
LOSSES = (0.0, 0.0, 0.003, 0.01)  # how many messages have to be sent again
AGAIN_S = (0.2, 0.2, 0.6, 1.4, 3.0)  # which TCP does after a time that doubles
HOSTS = ("b0", "b1", "b2", "zk")
# How many ways between two hosts are longer than all others, as in a cluster with several sites.
FAR = (0, 0, 1, 3)
FAR_S = (0.1, 0.4, 1.0)


class Links:
    """most_s, most_disk_s: the longest times while nothing is slow or far, and no packet is lost. held_until: until then
    some connections stand still. fingerprint: of all that was sent, in its order. lag_s: replica.lag.time.max.ms, which
    nobody sets so that followers are late on the ways that they always have.
    """

    def __init__(self, seed: int, most_s: float, most_disk_s: float, lag_s: float) -> None:
        self._rng = random.Random(seed)
        self._most_s, self._most_disk_s = most_s, most_disk_s
        self._slow_disks: dict[str, float] = {}
        self._lost = self._rng.choice(LOSSES)
        ways = [*permutations(HOSTS, 2)]
        far = self._rng.sample(ways, self._rng.choice(FAR))
        self._far = {way: min(self._rng.choice(FAR_S), lag_s / 5) for way in far}
        self._slow = dict(self._far)
        self.held_until = 0.0
        self._sent = 0

    def delay(self, start: str, end: str) -> float:
        self._sent = hash((self._sent, trio.current_time(), start, end))
        again_s = self._rng.choice(AGAIN_S) if self._rng.random() < self._lost else 0.0
        return again_s + self._rng.uniform(LEAST_S, self._slow.get((start, end), self._most_s))

    def work_s(self, host: str) -> float:
        """How long a host now takes for what it does with its disk."""
        most_s = self._slow_disks.get(host, self._most_disk_s)
        return self._rng.uniform(0, most_s) if most_s else 0.0

    @property
    def fingerprint(self) -> str:
        """A run that differs anywhere has another."""
        return f"{self._sent & 0xFFFFFFFF:08x}"

    def slow(self, start: str, end: str, most_s: float) -> None:
        """Until `speed_up`, messages in this direction take up to that long."""
        self._slow[start, end] = most_s

    def slow_disk(self, host: str, most_s: float) -> None:
        """Until `speed_up`, it takes up to that long each time."""
        self._slow_disks[host] = most_s

    def speed_up(self) -> None:
        """Nothing is slower any more than it always is."""
        self._slow = dict(self._far)
        self._slow_disks.clear()
