"""Share sessions, in which a leader remembers the partitions that a member fetches (KIP-932).

A request lists only added and forgotten partitions. The session epoch counts requests: 0 opens a session, and -1 closes
it. Kafka counterparts: ShareSessionCache, SharePartitionManager.newContext.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

INITIAL_EPOCH = 0
FINAL_EPOCH = -1
MAX_EPOCH = 2**31 - 1


class ShareSessionKey(NamedTuple):
    group_id: str
    member_id: str


class ShareSession:
    """One member's session.

    Attributes:
        epoch: The epoch that the next request must have.
        unreported: The partitions that have not been in a response yet. They are included even without records.
    """

    __slots__ = ("epoch", "partitions", "unreported")

    def __init__(self, partitions: Iterable[TopicIdPartition]) -> None:
        self.epoch = 1
        self.partitions = dict.fromkeys(partitions)
        self.unreported = set(self.partitions)

    def rotated_partitions(self) -> list[TopicIdPartition]:
        """Return the partitions, starting with a different one for each request so that none starves."""
        ordered = list(self.partitions)
        start = self.epoch % len(ordered) if ordered else 0
        return ordered[start:] + ordered[:start]


class ShareSessionCache:
    """The share sessions of a broker."""

    def __init__(self, max_sessions: int) -> None:
        self._max_sessions = max_sessions
        self.by_member: dict[ShareSessionKey, ShareSession] = {}
        self.count_by_group: Counter[str] = Counter()

    def open(self, key: ShareSessionKey, partitions: Iterable[TopicIdPartition]) -> ShareSession:
        """Open or replace a member's session. Raise SHARE_SESSION_LIMIT_REACHED if the cache is full."""
        if key not in self.by_member:
            if len(self.by_member) >= self._max_sessions:
                raise ApiError(ErrorCode.SHARE_SESSION_LIMIT_REACHED)
            self.count_by_group[key.group_id] += 1
        session = self.by_member[key] = ShareSession(partitions)
        return session

    def update(
        self,
        key: ShareSessionKey,
        epoch: int,
        added: Iterable[TopicIdPartition] = (),
        forgotten: Collection[TopicIdPartition] = (),
    ) -> ShareSession:
        """Validate the request's epoch and update the session. The final epoch changes nothing until `close` is called."""
        session = self.by_member.get(key)
        if session is None:
            raise ApiError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if epoch == FINAL_EPOCH:
            return session
        if epoch != session.epoch:
            raise ApiError(
                ErrorCode.INVALID_SHARE_SESSION_EPOCH,
                f"expected share session epoch {session.epoch}, not {epoch}",
            )
        session.epoch = 1 if epoch == MAX_EPOCH else epoch + 1
        session.unreported.update(partition for partition in added if partition not in session.partitions)
        session.partitions.update(dict.fromkeys(added))
        for partition in forgotten:
            session.partitions.pop(partition, None)
            session.unreported.discard(partition)
        return session

    def close(self, key: ShareSessionKey) -> ShareSession | None:
        session = self.by_member.pop(key, None)
        if session is not None:
            self.count_by_group[key.group_id] -= 1
            if not self.count_by_group[key.group_id]:
                del self.count_by_group[key.group_id]
        return session
