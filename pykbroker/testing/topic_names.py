"""Lets recorded requests look up topic IDs as of their arrival, without keeping a copy of all names for each.

Each new topic gives the broker a new mapping of all names. Recorded requests that kept those would need memory in the
square of the number of topics. Instead they share one history, and each has only the number of its version.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pykbroker.api.security.named_resources import TopicNames
from pykbroker.core.cluster.versioned_dict import changed_keys

SPARE_NAMES = 1000


class History:
    """The names of topics by ID, each with the version in which it appeared, and when the deleted ones disappeared."""

    def __init__(self) -> None:
        self.names: dict[bytes, tuple[str, int]] = {}
        self.deleted_in: dict[bytes, int] = {}


class NamesAtVersion(Mapping[bytes, str]):
    """The topic names of one version. Any thread may look one up."""

    __slots__ = ("_history", "_version")

    def __init__(self, history: History, version: int) -> None:
        self._history = history
        self._version = version

    def __getitem__(self, topic_id: bytes) -> str:
        name, created_in = self._history.names[topic_id]
        deleted_in = self._history.deleted_in.get(topic_id)
        is_deleted = deleted_in is not None and deleted_in <= self._version
        if created_in > self._version or is_deleted:
            raise KeyError(topic_id)
        return name

    def __iter__(self) -> Iterator[bytes]:
        return (each for each in [*self._history.names] if each in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class TopicNameVersions:
    """The versions of one broker's topic names. Only the broker's thread uses it."""

    def __init__(self) -> None:
        self._history = History()
        self._version = 0
        self._latest: TopicNames = {}
        self._view = NamesAtVersion(self._history, 0)

    def view_of(self, current: TopicNames) -> TopicNames:
        """Return a mapping that is equal to `current`, and does not keep it in memory."""
        if current is not self._latest:
            self._version += 1
            changed = changed_keys(self._latest, current)
            created = {each for each in changed if each not in self._latest}
            # A restarted broker may show a topic again. An old history is freed with the last request that uses it.
            is_back = not self._history.deleted_in.keys().isdisjoint(created)
            is_mostly_deleted = len(self._history.deleted_in) > len(current) + SPARE_NAMES
            if is_back or is_mostly_deleted:
                self._history = History()
                created = set(current)
            else:
                self._history.deleted_in |= {each: self._version for each in changed if each not in current}
            self._history.names |= {each: (current[each], self._version) for each in created}
            self._latest = current
            self._view = NamesAtVersion(self._history, self._version)
        return self._view
