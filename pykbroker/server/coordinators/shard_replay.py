"""Loads a coordinator shard by replaying its partition into an empty state machine.

Replay reads up to the log end offset, and yields to other tasks between reads. For most machines only the last record
of each key matters, so only that one is decoded: an uncompacted log may have very many per key. A transactional record
takes effect at its commit marker, unless a later record has committed the same key by then. Records of open
transactions are passed to the machine with their producer, unless a later tombstone has deleted their key.

Any client with write access to the topic can add foreign records. Replay skips a batch or record that it cannot read or
apply, so that all other groups remain available. It logs one line with the count and the first error.

A batch with a wrong checksum marks the replica as damaged. Replay still applies it, because this may be the last copy.

Kafka counterpart: CoordinatorLoaderImpl.
"""

from __future__ import annotations

import heapq
import struct
from collections.abc import Iterator
from typing import Generic, Never

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.coordinator_machine import Producer, StateMachine
from pykbroker.core.coordinator_machine import Record as MachineRecord
from pykbroker.log.batches.stored_batches import first_damaged_offset
from pykbroker.server.partitions.partition import Partition
from wire.errors import WireError
from wire.records.batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_V2,
    NO_PRODUCER_EPOCH,
    BatchHeader,
    iterate_batches,
)
from wire.records.record import Record, read_records

logger = get_logger(__name__)

READ_BYTES = 32_768  # About a millisecond of work between two yields.
RECORDS_PER_YIELD = 200  # Replay yields after this many records, or after READ_BYTES.
COMMIT_MARKER = b"\x00\x00\x00\x01"  # The key of a control record: version 0, type 1 (KIP-98).
TOMBSTONE_END = b"\x01\x00"  # The last bytes of a record with a null value and no headers.
# Fields of the batch header: base_offset, batch_length, magic, attributes, last_offset_delta, count.
HEADER_FIELDS = struct.Struct(">qi4xb4xhi30xi")


async def replay(
    partition: Partition, machine: StateMachine[Never, MachineRecord], replay_all: bool = False
) -> tuple[int, int]:
    """Apply the partition's records to the machine, and return the record count and the log end offset.

    With `replay_all`, also apply records that a later one with the same key supersedes. Raise ApiError, OSError or
    WireError if the log cannot be read.
    """
    end = partition.log.log_end_offset
    offset = partition.log.log_start_offset
    loader = SequentialLoader(machine) if replay_all else CompactingLoader(machine)
    while offset < end:
        try:
            # A log directory move may have replaced the log since the last read.
            data = partition.log.read(offset, READ_BYTES, end, True)
        except OSError as error:
            partition.faults.record_read_failure(error, offset)  # Another replica may take over.
            raise
        if (damaged := first_damaged_offset(data, offset)) is not None:
            partition.options.damaged.mark(partition, damaged, "its coordinator found a corrupt batch")
        before, offset = offset, loader.read(data, offset)
        if offset == before:
            break  # Compaction removed the last records.
        await trio.lowlevel.checkpoint()
    for _ in loader.apply():
        await trio.lowlevel.checkpoint()
    if loader.skipped:
        logger.error(
            "Skipped %d invalid records or batches while loading %s-%d; the first was %s",
            loader.skipped,
            partition.topic,
            partition.index,
            loader.first_skipped,
        )
    return loader.count, end


LogEntry = tuple[int, Record | bytes]  # An offset with its record, or with an undecoded batch of one record.


class CompactingLoader(Generic[MachineRecord]):
    """Collects the last record of each key in `read`, and passes them to the machine in `apply`.

    Attributes:
        count: The number of records seen.
        skipped: The number of invalid records and batches.
    """

    def __init__(self, machine: StateMachine[Never, MachineRecord]) -> None:
        self._machine = machine
        self._last: dict[bytes, LogEntry] = {}  # By key, in the order in which they took effect.
        # The records of open transactions, by producer ID and key.
        self._open_transactions: dict[int, dict[bytes, LogEntry]] = {}
        self.count = 0
        self.skipped = 0
        self.first_skipped = ""

    def read(self, data: bytes, next_offset: int) -> int:
        """Collect the complete batches in `data`. Return the offset after them, or `next_offset` if there are none.

        Most batches commit a single offset. There may be a million of those, so only their key is parsed.
        """
        last = self._last
        position = 0
        size = len(data)
        while size - position >= HEADER_SIZE:
            offset, length, magic, attributes, last_delta, count = HEADER_FIELDS.unpack_from(data, position)
            stop = position + LOG_OVERHEAD + length
            if (
                count == 1
                and magic == MAGIC_V2
                and not attributes
                and stop <= size
                and self._machine.last_record_wins
            ):
                key = first_key(data, position + HEADER_SIZE, stop)
                may_delete_pending = self._open_transactions and data.endswith(TOMBSTONE_END, position, stop)
                if key is not None and not may_delete_pending:
                    last.pop(key, None)
                    last[key] = offset, data[position:stop]
                    self.count += 1
                    position = stop
                    next_offset = offset + last_delta + 1
                    continue
            header = next((header for _, header in iterate_batches(data, position)), None)
            if header is None:
                break
            self._read_batch(data, position, header)
            position += header.size
            next_offset = header.next_offset
        return next_offset

    def _read_batch(self, data: bytes, position: int, header: BatchHeader) -> None:
        """Collect a batch of any kind. This is the slow path."""
        try:
            records = read_records(data, header, position)
        except WireError as error:
            self._skip(f"the batch at offset {header.base_offset}", error)
            return
        if header.is_control:
            if header.is_transactional and records:
                self._end_transaction(header.producer_id, records[0].key == COMMIT_MARKER)
            return
        self.count += len(records)
        if not self._machine.last_record_wins:
            for record in records:
                if record.key is not None:
                    self._apply(record.key, (record.offset, record), None)
            return
        latest = (
            self._open_transactions.setdefault(header.producer_id, {})
            if header.is_transactional
            else self._last
        )
        for record in records:
            if record.key is not None:
                latest.pop(record.key, None)
                latest[record.key] = record.offset, record
                if record.value is None and not header.is_transactional:
                    for pending in self._open_transactions.values():
                        pending.pop(record.key, None)

    def _end_transaction(self, producer_id: int, committed: bool) -> None:
        """End a transaction. Its records do not replace later ones that are already committed."""
        pending = self._open_transactions.pop(producer_id, {})
        if not committed:
            return
        for key, entry in pending.items():
            if self._last.get(key, entry)[0] <= entry[0]:
                self._last.pop(key, None)
                self._last[key] = entry

    def apply(self) -> Iterator[None]:
        """Apply the collected records to the machine, yielding whenever the caller should let other tasks run."""
        done = size = 0
        for key, entry, producer in self._in_order():
            size += self._apply(key, entry, producer)
            done += 1
            if done == RECORDS_PER_YIELD or size >= READ_BYTES:
                yield
                done = size = 0

    def _in_order(self) -> Iterator[tuple[bytes, LogEntry, Producer | None]]:
        """Yield the records to apply: first those of open transactions, each after an older committed one for its key."""
        pending = [
            [(entry, key, producer_id) for key, entry in each.items()]
            for producer_id, each in self._open_transactions.items()
        ]
        for entry, key, producer_id in heapq.merge(*pending, key=lambda row: row[0][0]):
            if key in self._last and self._last[key][0] < entry[0]:
                yield key, self._last.pop(key), None
            yield key, entry, Producer(producer_id, NO_PRODUCER_EPOCH)
        for key, entry in self._last.items():
            yield key, entry, None

    def _apply(self, key: bytes, entry: LogEntry, producer: Producer | None) -> int:
        """Apply one record, and return the size of its value."""
        offset, record = entry
        try:
            if not isinstance(record, Record):
                (record,) = read_records(record)
            decoded = self._machine.decode(key, record.value)
            if decoded is not None:
                self._machine.apply(decoded, producer)
            return len(record.value or b"")
        except Exception as error:
            # Foreign records may violate any assertion of the machine.
            self._skip(f"the record at offset {offset}", error)
            return 0

    def _skip(self, what: str, error: Exception) -> None:
        self.skipped += 1
        self.first_skipped = self.first_skipped or f"{what}: {error!r:.200}"


class SequentialLoader(CompactingLoader[MachineRecord]):
    """Applies every record as it is read, for uncompacted, non-transactional logs whose records build on each other."""

    def read(self, data: bytes, next_offset: int) -> int:
        for position, header in iterate_batches(data):
            next_offset = header.next_offset
            try:
                records = read_records(data, header, position)
            except WireError as error:
                self._skip(f"the batch at offset {header.base_offset}", error)
                continue
            self.count += len(records)
            for record in records:
                if record.key is not None:
                    self._apply(record.key, (record.offset, record), None)
        return next_offset


def first_key(data: bytes, position: int, stop: int) -> bytes | None:
    """Return the key of a batch's first record, or None if it has none or needs the full parser, `read_records`."""
    try:
        while data[position] > 0x7F:  # Skip the record length.
            position += 1
        if data[position + 2] or data[position + 3]:  # The timestamp delta and the offset delta must be 0.
            return None
        length = data[position + 4]
        position += 5
        if length > 0x7F:
            length += (data[position] << 7) - 0x80
            position += 1
    except IndexError:
        return None
    end = position + (length >> 1)
    return data[position:end] if end < stop and not length & 1 else None
