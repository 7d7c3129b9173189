"""Order the parts of a quota response as the emulated Kafka release does."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TypeVar

T = TypeVar("T")


def ordered(items: Mapping[str, T], *orders: Sequence[str]) -> Iterable[tuple[str, T]]:
    """Return the items in the order that has exactly their keys, or unchanged if there is no such order."""
    for order in orders:
        if items.keys() == set(order):
            return [(key, items[key]) for key in order]
    return items.items()
