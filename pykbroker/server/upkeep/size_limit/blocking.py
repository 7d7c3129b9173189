"""Which topics a log directory blocks, when deleting does not bring it below its size limit.

The first is the topic that should have given way, or else the largest. That may be an idle archive, while a smaller topic
keeps growing. So after each further step of growth, the topic that has grown most is blocked too. All of them are unblocked
together, when the directory is within its limit again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from pykbroker.core.cluster.topics import is_internal


class Blocking:
    """The blocked topics of one directory."""

    def __init__(self) -> None:
        self.topics: frozenset[str] = frozenset()
        self._sizes_at_last_block: Counter[str] = Counter()

    def clear(self) -> None:
        self.topics = frozenset()

    def extend(self, sizes: Counter[str], overdue: Collection[str], step_bytes: int) -> str | None:
        """Block another topic if that is due, and return it.

        Args:
            sizes: The bytes of each topic in the directory.
            overdue: The topics with segments that should have been deleted, but that this broker cannot delete.
        """
        self.topics = self.topics.intersection(sizes)  # A topic may have been deleted or reassigned.
        candidates = [topic for topic in sizes if topic not in self.topics and not is_internal(topic)]
        if self.topics:
            weights = sizes - self._sizes_at_last_block
            if sum(weights[topic] for topic in candidates) < step_bytes:
                return None
        else:
            weights = sizes
            candidates = sorted(overdue) or candidates

        chosen = max(candidates, key=weights.__getitem__, default=None)
        if chosen is not None:
            self.topics |= {chosen}
            self._sizes_at_last_block = sizes
        return chosen
