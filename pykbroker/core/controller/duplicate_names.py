"""Single-pass handling of duplicates in a request, which may name a million items.

The functions use Python loops so that other threads can run. One call of `set`, `sorted` or `dict.fromkeys` on that
many items would hold the GIL until it returns.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import TypeVar

Item = TypeVar("Item", bound=Hashable)
T = TypeVar("T")

MAX_DUPLICATES = 100


def distinct(items: Iterable[Item]) -> dict[Item, None]:
    """Return the items in order, without duplicates."""
    unique: dict[Item, None] = {}
    for item in items:
        unique[item] = None
    return unique


def repeated(items: Iterable[Item]) -> dict[Item, None]:
    """Return the items that occur more than once, in the order of their second occurrence."""
    seen: set[Item] = set()
    duplicates: dict[Item, None] = {}
    for item in items:
        if item in seen:
            duplicates[item] = None
        seen.add(item)
    return duplicates


def limit_duplicates(items: Iterable[T], key: Callable[[T], Hashable] | None = None) -> Iterator[T]:
    """Yield the items, but at most `MAX_DUPLICATES` with the same key.

    The response for an item can be a thousand times larger than the item in the request.
    """
    seen: Counter[Hashable] = Counter()
    for item in items:
        identity = item if key is None else key(item)
        seen[identity] += 1
        if seen[identity] <= MAX_DUPLICATES:
            yield item
