"""The offsets of open transactions, indexed so that the cost of a commit does not grow with their number.

For each group and partition, the index holds every producer's offset with a sequence number in log order. A committed
offset *supersedes* the pending offsets that precede it in the log. Their transactions continue, but no longer change
that partition's offset when they commit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from pykbroker.core.groups.records import StoredOffset

GroupPartition = tuple[str, str, int]  # Group ID, topic and partition.


class PendingOffsets:
    def __init__(self) -> None:
        # Group -> (topic, partition) -> producer ID -> (sequence number, offset or None if superseded).
        self._pending: dict[str, dict[tuple[str, int], dict[int, tuple[int, StoredOffset | None]]]] = {}
        self._keys_by_producer: dict[int, dict[GroupPartition, None]] = {}
        self._last_sequence = 0

    def add(self, key: GroupPartition, stored: StoredOffset | None, producer_id: int) -> None:
        group_id, topic, partition = key
        self._last_sequence += 1
        by_producer = self._pending.setdefault(group_id, {}).setdefault((topic, partition), {})
        by_producer[producer_id] = self._last_sequence, stored
        self._keys_by_producer.setdefault(producer_id, {})[key] = None

    def commit(self, producer_id: int) -> Iterator[tuple[GroupPartition, StoredOffset]]:
        """Remove the producer's transaction and yield the offsets that it commits. The caller must exhaust the iterator."""
        for key in self._keys_by_producer.pop(producer_id, ()):
            sequence, stored = self._pending[key[0]][key[1:]].pop(producer_id)
            if stored is not None:
                self._supersede_before(key, sequence)
                yield key, stored
            self._forget_if_empty(key)

    def abort(self, producer_id: int) -> None:
        for key in self._keys_by_producer.pop(producer_id, ()):
            del self._pending[key[0]][key[1:]][producer_id]
            self._forget_if_empty(key)

    def supersede(self, key: GroupPartition) -> None:
        """Supersede all pending offsets of the partition after a non-transactional commit."""
        if self._pending and key in self:
            self._supersede_before(key, self._last_sequence + 1)

    def _supersede_before(self, key: GroupPartition, sequence: int) -> None:
        by_producer = self._pending[key[0]][key[1:]]
        for producer_id, (other_sequence, _) in by_producer.items():
            if other_sequence < sequence:
                by_producer[producer_id] = other_sequence, None

    def drop(self, key: GroupPartition) -> None:
        """Discard all pending offsets of the partition, because its offset was deleted."""
        if key in self:
            for producer_id in self._pending[key[0]].pop(key[1:]):
                del self._keys_by_producer[producer_id][key]
            if not self._pending[key[0]]:
                del self._pending[key[0]]

    def _forget_if_empty(self, key: GroupPartition) -> None:
        partitions = self._pending[key[0]]
        if not partitions[key[1:]]:
            del partitions[key[1:]]
            if not partitions:
                del self._pending[key[0]]

    def __contains__(self, key: GroupPartition) -> bool:
        return key[1:] in self._pending.get(key[0], ())

    def partitions_of(self, group_id: str) -> Collection[tuple[str, int]]:
        return self._pending.get(group_id, {}).keys()

    @property
    def group_ids(self) -> Collection[str]:
        return self._pending.keys()

    def offsets_of(self, key: GroupPartition) -> list[StoredOffset | None]:
        """Return the partition's pending offsets, with None for each superseded one."""
        return [stored for _, stored in self._pending.get(key[0], {}).get(key[1:], {}).values()]
