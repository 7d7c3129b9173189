"""The state of a partition's idempotent and transactional producers, and its snapshots.

For each producer ID, the state has the epoch and the last five batches. A client's batch must continue the sequence without
a gap. A retry of one of the last five gets the original response and is not stored again. The state can always be rebuilt
from the log. A snapshot captures it at an offset, so that startup replays only the batches after that offset.

A transactional batch is a retry only while the transaction of the original is open. When librdkafka aborts, it discards a
batch that waits for its retry, and gives its sequence numbers to the next transaction, although the broker may have stored
it. Kafka takes the new batch for a duplicate, so the transaction commits without its records. Here it gets
TRANSACTION_ABORTABLE, because librdkafka treats DUPLICATE_SEQUENCE_NUMBER as success, and
OUT_OF_ORDER_SEQUENCE_NUMBER as fatal.

Kafka counterparts: ProducerStateManager, ProducerAppendInfo and ProducerStateEntry. Snapshots have Kafka's format:

    version int16 (1) | crc uint32 (CRC-32C of what follows) | count int32
    | { producer_id int64 | epoch int16 | last_sequence int32 | last_offset int64 | offset_delta int32 | timestamp int64
        | coordinator_epoch int32 | current_txn_first_offset int64 } ...

A snapshot thus has only the last batch of each producer. last_batches.py restores the other four from the log.
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from typing import NamedTuple

from pykbroker.base.machine.files import Buffer
from pykbroker.errors import ApiError
from pykbroker.log.segments.index import AbortedTransaction
from wire.errors import ErrorCode
from wire.records import batch as batches
from wire.records.batch import (
    CONTROL_BIT,
    NO_PRODUCER_EPOCH,
    NO_SEQUENCE,
    TRANSACTIONAL_BIT,
    BatchHeader,
    advance_sequence,
)
from wire.records.markers import read_marker
from wire.records.record import read_records

RETAINED_BATCHES = 5
STILL_RETAINED = slice(1 - RETAINED_BATCHES, None)  # the batches that stay when a new one is added
SNAPSHOT_SUFFIX = ".snapshot"
SNAPSHOT_HEAD = Struct(">hIi")
SNAPSHOT_ENTRY = Struct(">qhiqiqiq")
SNAPSHOT_VERSION = 1
FEW_PRODUCERS = 1000
# log bytes between snapshots, which keeps their cost at a few percent of the appends
BYTES_PER_PRODUCER = 1000
# how long a client may retry a batch; Kafka's give up after two minutes (delivery.timeout.ms)
RETRY_GRACE_MS = 600_000
CRC_FROM = 6  # the start of the checksummed part of a snapshot


class CorruptSnapshot(Exception):
    """A snapshot file is unusable. The state can still be rebuilt from an older one or from the log."""


class BatchMetadata(NamedTuple):
    """One of a producer's most recent batches."""

    first_sequence: int
    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int  # ms; the batch's max_timestamp

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta


_new_tuple = tuple.__new__  # saves a function call compared with the NamedTuple constructor


class ProducerStateEntry:
    """The state of one producer ID."""

    __slots__ = (
        "batches",
        "coordinator_epoch",
        "epoch",
        "last_timestamp",
        "txn_first_offset",
        "written_ms",
    )

    def __init__(self, epoch: int = NO_PRODUCER_EPOCH) -> None:
        self.epoch = epoch
        self.batches: tuple[BatchMetadata, ...] = ()  # a deque would take 600 bytes more
        self.last_timestamp = -1  # ms; the timestamp of its last record
        self.written_ms = -1  # the broker's time of that append; -1 if it was before startup
        self.coordinator_epoch = -1
        self.txn_first_offset = -1

    def is_in_open_transaction(self, batch: BatchMetadata) -> bool:
        return 0 <= self.txn_first_offset <= batch.last_offset


class ProducerStateManager:
    """The producers of one partition, and their transactions.

    Attributes:
        map_end_offset: The offset up to which the state reflects the log.
        ongoing: The producer ID of each open transaction, by first offset, ascending.
        unreplicated: The marker offset of each transaction whose marker may be above the high watermark, by first offset.
        aborted: Newly aborted transactions. The caller adds them to the transaction index and clears this list.
    """

    __slots__ = ("aborted", "entries", "map_end_offset", "ongoing", "unreplicated")

    def __init__(self, map_end_offset: int = 0) -> None:
        self.entries: dict[int, ProducerStateEntry] = {}
        self.map_end_offset = map_end_offset
        self.ongoing: dict[int, int] = {}
        self.unreplicated: dict[int, int] = {}
        self.aborted: list[AbortedTransaction] = []

    def __len__(self) -> int:
        return len(self.entries)

    def check(self, header: BatchHeader) -> BatchMetadata | None:
        """Validate a client's batch. Return the earlier batch if it is a duplicate, and None if it is new.

        An unknown producer ID, whose records were deleted or whose state expired, may start at any sequence number.

        Raises:
            ApiError: INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_TXN_STATE or TRANSACTION_ABORTABLE.
        """
        entry = self.entries.get(header.producer_id)
        if entry is None:
            return None
        if entry.txn_first_offset >= 0 and not header.is_transactional:
            raise ApiError(
                ErrorCode.INVALID_TXN_STATE,
                f"producer {header.producer_id} has an open transaction here, but the batch is not transactional",
            )
        sequence = header.base_sequence
        if header.producer_epoch == entry.epoch and entry.batches:
            last = entry.batches[-1].last_sequence
            if sequence == last + 1:
                return None
            for earlier in entry.batches:
                if earlier.first_sequence == sequence and earlier.last_sequence == header.last_sequence:
                    if header.is_transactional and not entry.is_in_open_transaction(earlier):
                        raise _reused_sequence(header)
                    return earlier
            if sequence == advance_sequence(last, 1):
                return None
            raise _out_of_order(header, f"the last sequence number was {last}")
        if header.producer_epoch < entry.epoch:
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"the batch has epoch {header.producer_epoch}, but producer {header.producer_id} is at epoch {entry.epoch}",
            )
        if sequence != 0 and entry.epoch != NO_PRODUCER_EPOCH:
            raise _out_of_order(header, "a new epoch must start at sequence 0")
        return None

    def check_epoch(self, producer_id: int, producer_epoch: int) -> None:
        """Raise ApiError INVALID_PRODUCER_EPOCH if a coordinator writes for a producer that is fenced."""
        entry = self.entries.get(producer_id)
        if entry is not None and producer_epoch < entry.epoch:
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"the batch has epoch {producer_epoch}, but producer {producer_id} is at epoch {entry.epoch}",
            )

    def check_marker(
        self, producer_id: int, producer_epoch: int, coordinator_epoch: int, bumps_epoch: bool
    ) -> None:
        """Check that a coordinator may write a marker for this producer.

        `bumps_epoch` is true for transaction version 2, whose markers have a higher epoch than the records (KIP-1228).

        Raises:
            ApiError: INVALID_REQUEST, INVALID_PRODUCER_EPOCH or TRANSACTION_COORDINATOR_FENCED.
        """
        if producer_id < 0 or producer_epoch < 0:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"a transaction marker needs a valid producer, not ID {producer_id} with epoch {producer_epoch}",
            )
        entry = self.entries.get(producer_id)
        if entry is None:
            return
        has_open_transaction = entry.txn_first_offset >= 0
        min_epoch = entry.epoch + 1 if bumps_epoch and has_open_transaction else entry.epoch
        if producer_epoch < min_epoch:
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"the marker has epoch {producer_epoch}, but producer {producer_id} is at epoch {entry.epoch}",
            )
        if coordinator_epoch < entry.coordinator_epoch:
            raise ApiError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"coordinator epoch {coordinator_epoch} is fenced: epoch {entry.coordinator_epoch} has written a marker",
            )

    def update(self, header: BatchHeader, base_offset: int, batch: Buffer, now_ms: int) -> None:
        """Apply a producer's batch that was appended at `base_offset`.

        `batch` is read only if it is a marker. `now_ms` is the time of the append, or -1 during a replay.
        """
        attributes = header.attributes
        entry = self._entry_of(header)
        entry.written_ms = now_ms
        if attributes & CONTROL_BIT:
            self._end_transaction(entry, header, base_offset, batch)
            return
        sequence = header.base_sequence
        delta = header.last_offset_delta
        timestamp = header.max_timestamp
        # This is `advance_sequence` without the cost of a call. Sequence numbers wrap around.
        last = (sequence + delta) & 0x7FFF_FFFF if sequence >= 0 else NO_SEQUENCE
        appended = _new_tuple(BatchMetadata, (sequence, last, base_offset + delta, delta, timestamp))
        entry.batches = entry.batches[STILL_RETAINED] + (appended,)
        entry.last_timestamp = timestamp
        if attributes & TRANSACTIONAL_BIT and entry.txn_first_offset < 0:
            entry.txn_first_offset = base_offset
            self.ongoing[base_offset] = header.producer_id

    def restore_batches(self, headers: Iterable[BatchHeader]) -> None:
        """Restore the recent batches that a snapshot omits, from the `headers` before `map_end_offset`, in log order."""
        earlier = ProducerStateManager()
        for header in headers:
            if header.producer_id in self.entries and not header.attributes & CONTROL_BIT:
                earlier.update(header, header.base_offset, b"", -1)
        for producer_id, replayed in earlier.entries.items():
            entry = self.entries[producer_id]
            if entry.batches and replayed.epoch == entry.epoch:
                first_offset = entry.batches[0].first_offset
                before = [each for each in replayed.batches if each.last_offset < first_offset]
                entry.batches = (*before, *entry.batches)[-RETAINED_BATCHES:]

    def replay(self, header: BatchHeader, batch: Buffer, now_ms: int = -1) -> None:
        """Apply a batch that already has its offsets, without validation. `now_ms` is as in `update`."""
        if header.producer_id >= 0:
            self.update(header, header.base_offset, batch, now_ms)
        self.map_end_offset = header.next_offset

    def _entry_of(self, header: BatchHeader) -> ProducerStateEntry:
        """Return the producer's entry, after creating it or moving it to the batch's epoch if necessary."""
        entry = self.entries.get(header.producer_id)
        if entry is None:
            entry = self.entries[header.producer_id] = ProducerStateEntry(header.producer_epoch)
        elif entry.epoch != header.producer_epoch:
            entry.epoch = header.producer_epoch
            entry.batches = ()
        return entry

    def last_stable_offset(self, high_watermark: int) -> int:
        """Return the offset below which every transaction has a replicated marker. It is at most the high watermark."""
        if not self.ongoing and not self.unreplicated:
            return high_watermark
        self.on_high_watermark(high_watermark)
        return min(high_watermark, next(iter(self.ongoing), high_watermark), *self.unreplicated)

    def on_high_watermark(self, high_watermark: int) -> None:
        """Forget the transactions whose markers are below the high watermark. Call this regularly, or they accumulate."""
        replicated = [first for first, marker in self.unreplicated.items() if marker < high_watermark]
        for first in replicated:
            del self.unreplicated[first]

    def _end_transaction(
        self, entry: ProducerStateEntry, header: BatchHeader, marker_offset: int, batch: Buffer
    ) -> None:
        committed = True
        for record in read_records(batch, header):
            marker = read_marker(record)
            if marker is not None:
                committed, entry.coordinator_epoch = marker
            entry.last_timestamp = record.timestamp
        self.close_transaction(header.producer_id, marker_offset, committed)

    def close_transaction(self, producer_id: int, marker_offset: int, committed: bool) -> None:
        """End a producer's open transaction, if it has one."""
        entry = self.entries.get(producer_id)
        if entry is None or (first := entry.txn_first_offset) < 0:
            return
        entry.txn_first_offset = -1
        del self.ongoing[first]
        self.unreplicated[first] = marker_offset
        if not committed:
            stable = next(iter(self.ongoing), marker_offset + 1)
            self.aborted.append(AbortedTransaction(producer_id, first, marker_offset, stable))

    def remove_expired(self, now_ms: int, expiration_ms: int) -> int:
        """Remove the producers that were idle for producer.id.expiration.ms, and return their number.

        Idle time counts from the append, because a client that copies old records is active whatever their timestamps.
        For appends before startup, only the timestamp is known. A producer that seems expired by it still gets
        RETRY_GRACE_MS to retry unacknowledged batches.
        """
        expired = []
        for producer_id, entry in self.entries.items():
            if entry.written_ms < 0:
                entry.written_ms = max(entry.last_timestamp, now_ms - max(expiration_ms - RETRY_GRACE_MS, 0))
            if entry.txn_first_offset < 0 and now_ms - entry.written_ms >= expiration_ms:
                expired.append(producer_id)
        for producer_id in expired:
            del self.entries[producer_id]
        return len(expired)

    def is_snapshot_due(self, byte_count: int) -> bool:
        """Return whether a snapshot is worth its cost, `byte_count` appended bytes after the last one.

        Encoding 100,000 producers takes 45 ms. Without the snapshot, loading the log replays those bytes.
        """
        count = len(self.entries)
        return count <= FEW_PRODUCERS or byte_count >= count * BYTES_PER_PRODUCER

    def encode(self) -> bytes:
        """Return the content of a snapshot file."""
        body = b"".join(self._encode_entry(producer_id, entry) for producer_id, entry in self.entries.items())
        rest = len(self.entries).to_bytes(4, "big") + body
        return SNAPSHOT_HEAD.pack(SNAPSHOT_VERSION, batches.crc32c(rest), len(self.entries)) + body

    @staticmethod
    def _encode_entry(producer_id: int, entry: ProducerStateEntry) -> bytes:
        if entry.batches:
            last = entry.batches[-1]
            sequence = last.last_sequence
            offset = last.last_offset
            delta = last.offset_delta
        else:
            sequence = NO_SEQUENCE
            offset = -1
            delta = 0
        return SNAPSHOT_ENTRY.pack(
            producer_id,
            entry.epoch,
            sequence,
            offset,
            delta,
            entry.last_timestamp,
            entry.coordinator_epoch,
            entry.txn_first_offset,
        )

    @classmethod
    def decode(cls, data: bytes, map_end_offset: int) -> ProducerStateManager:
        """Parse the snapshot file for offset `map_end_offset`. Raise CorruptSnapshot if it is invalid."""
        if len(data) < SNAPSHOT_HEAD.size:
            raise CorruptSnapshot(f"too short: {len(data)} bytes")
        version, crc, count = SNAPSHOT_HEAD.unpack_from(data)
        if version != SNAPSHOT_VERSION:
            raise CorruptSnapshot(f"unknown version {version}")
        if batches.crc32c(data[CRC_FROM:]) != crc:
            raise CorruptSnapshot("checksum mismatch")
        if count < 0 or len(data) != SNAPSHOT_HEAD.size + count * SNAPSHOT_ENTRY.size:
            raise CorruptSnapshot(f"{count} entries do not match the size of {len(data)} bytes")
        state = cls(map_end_offset)
        for fields in SNAPSHOT_ENTRY.iter_unpack(data[SNAPSHOT_HEAD.size :]):
            producer_id, epoch, sequence, offset, delta, timestamp, coordinator_epoch, txn = fields
            entry = state.entries[producer_id] = ProducerStateEntry(epoch)
            entry.last_timestamp = timestamp
            entry.coordinator_epoch = coordinator_epoch
            entry.txn_first_offset = txn
            if offset >= 0:
                first = advance_sequence(sequence, -delta) if sequence >= 0 else NO_SEQUENCE
                entry.batches = (BatchMetadata(first, sequence, offset, delta, timestamp),)
        ongoing = [
            (entry.txn_first_offset, producer_id)
            for producer_id, entry in state.entries.items()
            if entry.txn_first_offset >= 0
        ]
        state.ongoing = dict(sorted(ongoing))
        return state


def _reused_sequence(header: BatchHeader) -> ApiError:
    return ApiError(
        ErrorCode.TRANSACTION_ABORTABLE,
        f"producer {header.producer_id} sent sequence {header.base_sequence} in epoch {header.producer_epoch},"
        " which it has already used before this transaction; abort the transaction",
    )


def _out_of_order(header: BatchHeader, expected: str) -> ApiError:
    return ApiError(
        ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
        f"producer {header.producer_id} sent sequence {header.base_sequence} in epoch {header.producer_epoch}: {expected}",
    )
