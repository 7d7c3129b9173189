"""Keyed timers in one heap, optimized for keys that are reset often.

Moving a timer to a later time, as every heartbeat does, only records the new time. Its heap position is corrected when
it reaches the top. Cancelled entries also stay until then, or until they outnumber the live ones.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

Command = TypeVar("Command")

OVERDUE_S = 0.25  # A timer that is noticed this late shows that its owner was blocked.
MAX_CAUSES = 2  # A request waits for the commit that is under way, and then for its own.


class _Entry(Generic[Command]):
    """One timer. It is due at `at`, and ordered in the heap by `queued_at`. `command` is None once it is cancelled."""

    __slots__ = ("at", "causes", "command", "grace_s", "key", "queued_at")

    def __init__(self, key: Hashable, at: float, command: Command, grace_s: float) -> None:
        self.key = key
        self.grace_s = grace_s
        self.causes: tuple[int, ...] = ()  # of its extensions
        self.at = self.queued_at = at
        self.command: Command | None = command

    def __lt__(self, other: _Entry[Command]) -> bool:
        return self.queued_at < other.queued_at


class Timers(Generic[Command]):
    """A set of timers. Times are seconds on the owner's clock."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, _Entry[Command]] = {}
        self._heap: list[_Entry[Command]] = []

    def __len__(self) -> int:
        return len(self._entries)

    def set(self, key: Hashable, at: float, command: Command, grace_s: float = 0.0) -> None:
        """Schedule `command` for the time `at`, replacing the key's previous timer.

        Args:
            grace_s: The first time that `pop_due` finds the timer overdue, it becomes due this much later instead.
        """
        entry = self._entries.get(key)
        if entry is not None:
            if entry.queued_at <= at:
                entry.at = at
                entry.command = command
                entry.grace_s = grace_s
                entry.causes = ()
                return
            entry.command = None
        entry = self._entries[key] = _Entry(key, at, command, grace_s)
        heapq.heappush(self._heap, entry)
        if len(self._heap) > 2 * len(self._entries) + 64:
            self._heap = [entry for entry in self._heap if entry.command is not None]
            heapq.heapify(self._heap)

    def cancel(self, key: Hashable) -> None:
        entry = self._entries.pop(key, None)
        if entry is not None:
            entry.command = None

    def clear(self) -> None:
        self._entries.clear()
        self._heap.clear()

    def extend(self, key: Hashable, seconds: float, cause: int | None = None) -> None:
        """Delay the key's timer, if it has one. Until it is set again, only MAX_CAUSES different causes can delay it."""
        entry = self._entries.get(key)
        if entry is None:
            return
        if cause is not None and cause not in entry.causes:
            if len(entry.causes) == MAX_CAUSES:
                return
            entry.causes += (cause,)
        entry.at += seconds

    def postpone(self, seconds: float, matches: Callable[[Command], bool]) -> None:
        """Prepare for a jump of the clock: delay the matching timers, and let the others fire without a grace period."""
        for entry in self._entries.values():
            if entry.command is not None and matches(entry.command):
                entry.at += seconds
            else:
                entry.grace_s = 0.0

    def pop_due(self, now: float) -> Command | None:
        """Remove the earliest timer that is due and return its command, or return None."""
        heap = self._heap
        while heap:
            entry = heap[0]
            if entry.command is None:
                heapq.heappop(heap)
            elif entry.at != entry.queued_at:
                entry.queued_at = entry.at
                heapq.heapreplace(heap, entry)
            elif entry.at > now:
                return None
            elif entry.grace_s and now - entry.at > OVERDUE_S:
                entry.at = now + entry.grace_s
                entry.grace_s = 0.0
            else:
                heapq.heappop(heap)
                del self._entries[entry.key]
                return entry.command
        return None

    @property
    def next_at(self) -> float | None:
        """A lower bound for the time of the next timer, or None if there are no timers."""
        heap = self._heap
        while heap and heap[0].command is None:
            heapq.heappop(heap)
        return heap[0].queued_at if heap else None
