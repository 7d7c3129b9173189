"""The comparison of a segment's indexes with its batches.

Brokers index different batches, so an entry counts as wrong only if it would mislead a read. An offset or time index that
is missing or cannot be parsed is no damage, because the broker rebuilds it.
"""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass, field

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.index import TXN_INDEX_SUFFIX, OffsetIndex, TimeIndex, decode_aborted
from pykbroker.log.segments.segment import INDEX_SUFFIX, TIME_INDEX_SUFFIX
from wire.records.batch import BatchHeader, CorruptBatch, InvalidRecord
from wire.records.markers import read_marker
from wire.records.record import read_records


@dataclass(slots=True)
class Transactions:
    """The transaction state of a log's producers during a scan.

    Attributes:
        first_offsets: The first offset of each open transaction, by producer ID and in log order.
        last_markers: The offset of each producer's last transaction marker.
        sources: The version of each segment file that an open transaction may come from, by path.
    """

    first_offsets: dict[int, int] = field(default_factory=dict)
    last_markers: dict[int, int] = field(default_factory=dict)
    sources: dict[str, object] = field(default_factory=dict)

    def copy(self) -> Transactions:
        return Transactions(dict(self.first_offsets), dict(self.last_markers), dict(self.sources))


class IndexCheck:
    """The indexes of the segment whose paths start with `prefix`. It updates `transactions`.

    Attributes:
        wrong: By file suffix, the first batch for which that index is wrong.
        raised_stable_offset: The first abort marker that leaves no transaction open, but whose entry has a later last
            stable offset. An Apache Kafka follower writes such entries, because it indexes a whole Fetch response at once.
    """

    def __init__(self, files: Files, prefix: str, base_offset: int, transactions: Transactions) -> None:
        self._base_offset = base_offset
        self._transactions = transactions
        self._index = OffsetIndex.decode(_read(files, prefix + INDEX_SUFFIX)) or OffsetIndex()
        self._times = TimeIndex.decode(_read(files, prefix + TIME_INDEX_SUFFIX)) or TimeIndex()
        aborted = decode_aborted(_read(files, prefix + TXN_INDEX_SUFFIX))
        self._aborted = {entry.last_offset: entry for entry in aborted}
        # Startup rebuilds the transaction index of a segment that has neither file.
        self._is_indexed = files.exists(prefix + INDEX_SUFFIX) or files.exists(prefix + TXN_INDEX_SUFFIX)
        self._slot = 0  # the next entry of the offset index
        self._previous_end = base_offset
        self._max_timestamp = -1
        self.wrong: dict[str, BatchHeader] = {}
        self.raised_stable_offset: BatchHeader | None = None

    def has_entry_from(self, offset: int) -> bool:
        """Return whether an index shows that the segment had a record at or after `offset`."""
        last_entries = self._index.offsets[-1:] + self._times.offsets[-1:]
        # An entry of 0 may be preallocated space.
        return any(entry > 0 and self._base_offset + entry >= offset for entry in last_entries)

    def add(self, position: int, header: BatchHeader, batch: memoryview) -> None:
        """Check the entries for the next batch that a consumer can read."""
        positions = self._index.positions
        while self._slot < len(positions) and positions[self._slot] < position + len(batch):
            if positions[self._slot] >= position:  # Earlier entries belong to deleted records.
                self._check_entry(position, header)
            self._slot += 1
        self._previous_end = header.next_offset
        if header.count and header.max_timestamp > self._max_timestamp:
            self._max_timestamp = header.max_timestamp
        if header.is_control:
            self._check_marker(header, batch)
        elif header.is_transactional and header.count:
            self._transactions.first_offsets.setdefault(header.producer_id, header.base_offset)

    def _check_entry(self, position: int, header: BatchHeader) -> None:
        """Check that a read or a search by time that starts at the current entry skips nothing that it needs."""
        relative_offset = self._index.offsets[self._slot]
        skips_records = self._base_offset + relative_offset < self._previous_end
        if skips_records or self._index.positions[self._slot] != position:
            self.wrong.setdefault(INDEX_SUFFIX, header)
            return
        time_slot = bisect_left(self._times.offsets, relative_offset)
        if time_slot < len(self._times) and self._times.timestamps[time_slot] < self._max_timestamp:
            self.wrong.setdefault(TIME_INDEX_SUFFIX, header)

    def _check_marker(self, header: BatchHeader, batch: memoryview) -> None:
        """Check that a read_committed consumer skips the records that this marker aborts, and no others."""
        transactions = self._transactions
        first_offset = transactions.first_offsets.pop(header.producer_id, None)
        if first_offset is None:
            return
        previous_marker = transactions.last_markers.get(header.producer_id, -1)
        transactions.last_markers[header.producer_id] = header.base_offset
        if not self._is_indexed or not _is_abort(header, batch):
            return
        stable_offset = next(iter(transactions.first_offsets.values()), header.next_offset)
        entry = self._aborted.get(header.base_offset)
        has_transaction = (
            entry is not None
            and entry.producer_id == header.producer_id
            and previous_marker < entry.first_offset <= first_offset
        )
        is_raised = entry is not None and entry.last_stable_offset > stable_offset
        if not has_transaction or (is_raised and transactions.first_offsets):
            self.wrong.setdefault(TXN_INDEX_SUFFIX, header)
        elif is_raised and self.raised_stable_offset is None:
            self.raised_stable_offset = header


def _is_abort(header: BatchHeader, batch: memoryview) -> bool:
    try:
        markers = [read_marker(record) for record in read_records(batch, header)]
    except (CorruptBatch, InvalidRecord):
        return False  # The checksum is valid, so it was written like this.
    return any(marker is not None and not marker.committed for marker in markers)


def _read(files: Files, path: str) -> bytes:
    try:
        return files.read(path)
    except FileNotFoundError:
        return b""
