"""A bounded cache of recently used entries, for keys that clients can invent without limit.

It has two generations. A lookup moves its entry into the young one. When that is full or has reached its age, it
replaces the old one, whose entries are dropped. So eviction needs no sorting or scanning.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class RecentCache(Generic[K, V]):
    """A two-generation cache.

    Args:
        make: Creates the value for a new key.
        max_size: The limit for each generation.
        retention_ms: How long an unused entry is kept at least, unless the cache is full.
    """

    def __init__(self, make: Callable[[], V], max_size: int, retention_ms: int) -> None:
        self._make = make
        self._max_size = max_size
        self._retention_ms = retention_ms
        self._rotate_at_ms = 0
        self._younger: dict[K, V] = {}
        self._older: dict[K, V] = {}

    def get_or_create(self, key: K, now_ms: int) -> V:
        value = self._younger.get(key)
        if value is not None and now_ms < self._rotate_at_ms:
            return value
        if now_ms >= self._rotate_at_ms or len(self._younger) >= self._max_size:
            self._older, self._younger = self._younger, {}
            self._rotate_at_ms = now_ms + self._retention_ms
        value = self._younger[key] = self._older.pop(key) if key in self._older else self._make()
        return value

    def __len__(self) -> int:
        return len(self._younger) + len(self._older)
