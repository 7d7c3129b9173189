"""A queue of deadlines for one timer. Kafka counterpart: TimingWheel.

Waking a task costs more than expiring a request. So long waits that end within the same `GROUP_S` form a group, which is
due at its latest deadline. Nothing is due early, and a wait that is short or alone in its group is exact.
"""

from __future__ import annotations

import heapq
import math
from typing import Generic, TypeVar

T = TypeVar("T")

GROUP_S = 0.01
MAX_EXACT_WAIT_S = 0.2
MAX_EXTRA_ENDS = 100


class Deadlines(Generic[T]):
    """Items with their deadlines, in seconds."""

    def __init__(self) -> None:
        self._groups: dict[float, dict[T, float]] = {}  # By the end of their interval.
        self._end_of: dict[T, float] = {}
        self._ends: list[float] = []  # A heap, which also has the ends of some removed groups.

    def add(self, item: T, deadline: float, now: float) -> None:
        """Add an item that is not in the queue."""
        end = deadline
        if deadline - now > MAX_EXACT_WAIT_S:
            end = math.ceil(deadline / GROUP_S) * GROUP_S
        self._end_of[item] = end
        if end in self._groups:
            self._groups[end][item] = deadline
            return
        self._groups[end] = {item: deadline}
        heapq.heappush(self._ends, end)
        if len(self._ends) > 2 * len(self._groups) + MAX_EXTRA_ENDS:
            self._ends = sorted(self._groups)

    def discard(self, item: T) -> None:
        end = self._end_of.pop(item, None)
        if end is not None:
            group = self._groups[end]
            del group[item]
            if not group:
                del self._groups[end]

    def next_due(self) -> float:
        """Return when the first group is due, or infinity."""
        while self._ends:
            group = self._groups.get(self._ends[0])
            if group is not None:
                return max(group.values())
            heapq.heappop(self._ends)
        return math.inf

    def pop_due(self, now: float) -> list[T]:
        """Remove the items that are due, and return them."""
        due: list[T] = []
        while self.next_due() <= now:
            due += self._groups.pop(heapq.heappop(self._ends))
        for item in due:
            del self._end_of[item]
        return due
