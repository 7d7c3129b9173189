"""The start of a coordinator shard: what stands in its partition is applied to an empty machine.

Whole batches are read up to the log end, and others run in between. For most machines only the last record of each key
counts, as after a compaction, so only that one is decoded: a log that was not compacted for a while has very many of each.
What a transaction wrote counts when its marker comes, unless something newer is committed for the key by then; what open
transactions wrote is given to the machine as theirs.

Anyone who may write to the topic can leave records there that are none of a coordinator's. A batch or record that cannot be
read or applied is passed over, and one line tells how many there were and why the first: all other groups are served.
"""

from __future__ import annotations

import heapq
import struct
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.core.coordinator_machine import Machine, Producer
from pykbroker.program_log import get_logger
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

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

READ_BYTES = 32_768  # a millisecond of work between two looks at the sockets
AT_ONCE = 200  # records that are applied between two such looks, if they have no more than READ_BYTES
COMMIT_MARKER = b"\x00\x00\x00\x01"  # key of a control record: version 0, type 1 (KIP-98)
# Of a batch's header: base_offset, batch_length, magic, attributes, last_offset_delta, count.
FIELDS = struct.Struct(">qi4xb4xhi30xi")


async def replay(
    partition: Partition, machine: Machine[Any, Any], each_counts: bool = False
) -> tuple[int, int]:
    """Apply the records to the machine; how many there were, and the offset behind them.

    each_counts: also where later ones have the same key.

    Raises: ApiError, OSError, WireError.
    """
    source = partition.log
    end = source.log_end_offset
    offset = source.log_start_offset
    replaying = ReplayingAll(machine) if each_counts else Replaying(machine)
    while offset < end:
        try:
            data = source.read(offset, READ_BYTES, end, True)
        except OSError as error:
            partition.faults.record_read_failure(error, offset)  # another broker may take over
            raise
        before, offset = offset, replaying.read(data, offset)
        if offset == before:
            break  # compaction took what stood at the end
        await trio.lowlevel.checkpoint()
    for _ in replaying.apply():
        await trio.lowlevel.checkpoint()
    if replaying.skipped:
        logger.error(
            "%s-%d: %d records or batches that cannot be read or applied were passed over; the first is %s",
            partition.topic,
            partition.index,
            replaying.skipped,
            replaying.first_skipped,
        )
    return replaying.count, end


Found = tuple[int, Record | bytes]  # offset and record, or the batch that has no other


class Replaying:
    """Batches in, then `apply`. count: how many records were seen. skipped: records and batches of no use."""

    def __init__(self, machine: Machine[Any, Any]) -> None:
        self._machine = machine
        self._last: dict[bytes, Found] = {}  # by key, in the order in which they began to count
        self._open: dict[int, dict[bytes, Found]] = {}  # the same of open transactions, by producer id
        self.count = 0
        self.skipped = 0
        self.first_skipped = ""

    def read(self, data: bytes, next_offset: int) -> int:
        """Take whole batches in; the offset behind them, or `next_offset` if there is none. Raises: WireError.

        Most batches are one commit of one offset. There may be a million, so of those only the key is looked at.
        """
        last = self._last
        position, size = 0, len(data)
        while size - position >= HEADER_SIZE:
            offset, length, magic, attributes, last_delta, count = FIELDS.unpack_from(data, position)
            stop = position + LOG_OVERHEAD + length
            if (
                count == 1
                and magic == MAGIC_V2
                and not attributes
                and stop <= size
                and self._machine.replaces
            ):
                key = first_key(data, position + HEADER_SIZE, stop)
                if key is not None:
                    last.pop(key, None)
                    last[key] = offset, data[position:stop]
                    self.count += 1
                    position = stop
                    next_offset = offset + last_delta + 1
                    continue
            header = next((header for _, header in iterate_batches(data, position)), None)
            if header is None:
                break
            self._take(data, position, header)
            position += header.size
            next_offset = header.next_offset
        return next_offset

    def _take(self, data: bytes, position: int, header: BatchHeader) -> None:
        """Any batch."""
        try:
            records = read_records(data, header, position)
        except WireError as error:
            self._skip(f"the batch at offset {header.base_offset}", error)
            return
        if header.is_control:
            if header.is_transactional and records:
                self._end(header.producer_id, records[0].key == COMMIT_MARKER)
            return
        self.count += len(records)
        if not self._machine.replaces:
            for record in records:
                if record.key is not None:
                    self._apply(record.key, (record.offset, record), None)
            return
        latest = self._open.setdefault(header.producer_id, {}) if header.is_transactional else self._last
        for record in records:
            if record.key is not None:
                latest.pop(record.key, None)
                latest[record.key] = record.offset, record

    def _end(self, producer_id: int, committed: bool) -> None:
        """Of a transaction. Who has committed a key by a later record has overtaken it."""
        written = self._open.pop(producer_id, {})
        for key, found in written.items() if committed else ():
            if self._last.get(key, found)[0] <= found[0]:
                self._last.pop(key, None)
                self._last[key] = found

    def apply(self) -> Iterator[None]:
        """Give the machine what counts; a pause is due at each step."""
        done = size = 0
        for key, found, producer in self._in_order():
            size += self._apply(key, found, producer)
            done += 1
            if done == AT_ONCE or size >= READ_BYTES:
                yield
                done = size = 0

    def _in_order(self) -> Iterator[tuple[bytes, Found, Producer | None]]:
        """What open transactions wrote comes first, but behind what is committed for the key and older."""
        written = [
            [(found, key, producer_id) for key, found in each.items()]
            for producer_id, each in self._open.items()
        ]
        for found, key, producer_id in heapq.merge(*written, key=lambda row: row[0][0]):
            if key in self._last and self._last[key][0] < found[0]:
                yield key, self._last.pop(key), None
            yield key, found, Producer(producer_id, NO_PRODUCER_EPOCH)
        for key, found in self._last.items():
            yield key, found, None

    def _apply(self, key: bytes, found: Found, producer: Producer | None) -> int:
        """Returns: how many bytes it had."""
        offset, record = found
        try:
            if not isinstance(record, Record):
                (record,) = read_records(record)
            decoded = self._machine.decode(key, record.value)
            if decoded is not None:
                self._machine.apply(decoded, producer)
            return len(record.value or b"")
        except Exception as error:
            # What a machine asserts of its own records need not hold for those of others.
            self._skip(f"the record at offset {offset}", error)
            return 0

    def _skip(self, what: str, error: Exception) -> None:
        self.skipped += 1
        self.first_skipped = self.first_skipped or f"{what}: {error!r:.200}"


class ReplayingAll(Replaying):
    """For logs whose records build on each other, which are never compacted, and know no transactions. They are applied as
    they are read."""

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
    """The key of a batch's first record, if it has one and all is as usual; `read_records` says what is not."""
    try:
        while data[position] > 0x7F:  # its length
            position += 1
        if data[position + 2] or data[position + 3]:  # the time and the offset count from it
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
