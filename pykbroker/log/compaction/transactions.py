"""The transaction state of a compaction pass, from the log start on. Kafka counterpart: CleanedTransactionMetadata.

Every transaction below the last stable offset is decided. The first pass removes aborted records, and they never
supersede an older value of their key. A marker stays as long as any batch of its transaction does, because it tells a
consumer where to stop skipping. The first pass that sees no such batch gives the marker a delete horizon, as for a
tombstone, and a pass after that time removes it.

A marker also stays as long as its transaction is open in a producer snapshot. Otherwise a recovery or a truncation that
starts from that snapshot would leave the transaction open permanently.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from operator import attrgetter

from pykbroker.log.segments.index import AbortedTransaction
from pykbroker.log.state.producers import ProducerStateManager
from wire.records.batch import BatchHeader

_marker_offset = attrgetter("last_offset")


class CleanedTransactions:
    """The transactions of one log. `aborted` are all entries of its transaction indexes."""

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._aborted: dict[int, list[AbortedTransaction]] = {}
        for entry in sorted(aborted, key=_marker_offset):
            self._aborted.setdefault(entry.producer_id, []).append(entry)
        self._ongoing: set[int] = set()  # producers with a batch since their last marker
        # The snapshot offset and the producer ID of each transaction that is open in a snapshot, in log order.
        self._in_snapshots: list[tuple[int, int]] = []
        self._passed = 0  # the number of those that `on_batch` has reached

    def add_snapshot(self, state: ProducerStateManager) -> None:
        """Keep the markers of the transactions that are open in a snapshot. Add the snapshots in offset order."""
        self._in_snapshots += [(state.map_end_offset, each) for each in state.ongoing.values()]

    def aborted_transaction_of(self, header: BatchHeader) -> AbortedTransaction | None:
        """Return the aborted transaction that a batch or marker belongs to, if any."""
        entries = self._aborted.get(header.producer_id)
        if entries is None or not header.is_transactional:
            return None
        index = bisect_left(entries, header.base_offset, key=_marker_offset)
        if index < len(entries) and entries[index].first_offset <= header.base_offset:
            return entries[index]
        return None

    def on_batch(self, header: BatchHeader) -> bool:
        """Process the log's next batch. Return whether it is discardable: aborted, or a marker that is not needed."""
        if not header.is_transactional:
            return False
        in_snapshots = self._in_snapshots
        while self._passed < len(in_snapshots) and in_snapshots[self._passed][0] <= header.base_offset:
            self._ongoing.add(in_snapshots[self._passed][1])
            self._passed += 1
        if header.is_control:
            is_needed = header.producer_id in self._ongoing
            self._ongoing.discard(header.producer_id)
            return not is_needed
        self._ongoing.add(header.producer_id)
        return self.aborted_transaction_of(header) is not None

    def save(self) -> tuple[frozenset[int], int]:
        """Return the current state, for `restore`."""
        return frozenset(self._ongoing), self._passed

    def restore(self, saved: tuple[frozenset[int], int]) -> None:
        ongoing, self._passed = saved
        self._ongoing = set(ongoing)
