"""Which topics a log directory blocks, when deleting does not bring it below its size limit.

The first is the largest of those that cannot give way. That may be an idle archive, while a smaller topic keeps growing. So
when the others have grown by another step, the one that has grown most is blocked too. All of them are unblocked together,
when the directory is within its limit again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection


class Blocking:
    """The blocked topics of one directory."""

    def __init__(self) -> None:
        self.topics: frozenset[str] = frozenset()
        self._sizes_at_last_block: Counter[str] = Counter()

    def clear(self) -> None:
        self.topics = frozenset()

    def update(self, sizes: Counter[str], culprits: Collection[str], step_bytes: int) -> str | None:
        """Block another topic if that is due, and return it.

        Args:
            sizes: The bytes of each topic in the directory.
            culprits: The topics that keep it above the limit, because this broker may not delete their records.
        """
        self.topics = self.topics.intersection(sizes)  # A topic may have been deleted or reassigned.
        candidates = sorted(set(culprits) - self.topics)
        weights = sizes - self._sizes_at_last_block if self.topics else sizes
        if not candidates or (self.topics and sum(weights[topic] for topic in candidates) < step_bytes):
            return None

        chosen = max(candidates, key=weights.__getitem__)
        self.topics |= {chosen}
        self._sizes_at_last_block = sizes
        return chosen
