"""A client that writes batches of every format to a topic with random settings, and looks up offsets.

The batches vary in their codec, message format, size, keys and timestamps, and some are invalid. The topic may
recompress them, overwrite their timestamps, and be compacted or limited in size. The client checks that:

1. An invalid batch is never acknowledged or stored.
2. Every acknowledged record is stored at its offset, unless retention or compaction may have removed it.
3. ListOffsets, OffsetForLeaderEpoch and a Fetch in an old message format agree with the stored records.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from itertools import count
from typing import Any, NamedTuple

import trio

from tests.programs.simulation.retrying_client import PAUSE_S, RetryingClient
from tests.programs.simulation.run_context import InvariantViolation, RunContext
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.offset_for_leader_epoch import OffsetForLeaderPartition, OffsetForLeaderTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    Codec,
    iterate_batches,
    pack_header,
    read_header,
)
from wire.records.legacy import build_wrapper, read_messages, write_message
from wire.records.record import Record, build_batch, read_records

TOPIC = "formats"
MAX_MESSAGE_BYTES = 3_000
SETTINGS = {  # Each run draws one value for each setting.
    "cleanup.policy": ("delete", "delete", "compact", "compact,delete"),
    "compression.type": ("producer", "producer", "uncompressed", "gzip", "lz4", "zstd"),
    "message.timestamp.type": ("CreateTime", "CreateTime", "CreateTime", "LogAppendTime"),
    "message.timestamp.before.max.ms": (str(2**63 - 1), "864000000"),
    "max.message.bytes": (str(MAX_MESSAGE_BYTES),),
    "internal.segment.bytes": ("3000", "6000", "1000000"),
    "segment.index.bytes": ("64", "10485760"),
    "segment.ms": ("5000", "604800000"),
    "segment.jitter.ms": ("0", "1000"),
    "index.interval.bytes": ("1", "300", "4096"),
    "preallocate": ("false", "true"),
    "flush.ms": ("3000", str(2**63 - 1)),
    "retention.bytes": ("-1", "-1", "6000"),
    "retention.ms": ("-1", "-1", "20000"),
    "file.delete.delay.ms": ("1000",),
    "min.cleanable.dirty.ratio": ("0.01",),
    "min.compaction.lag.ms": ("0", "2000"),
    "max.compaction.lag.ms": ("10000", str(2**63 - 1)),
    "delete.retention.ms": ("1000",),
}
AGES_MS = (0, 0, 0, 1_000, 60_000, 7_200_000)
FETCH_BYTES = (1, 700, 5_000, 1 << 20, 1 << 20)
LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
INVALID, OLD_FORMAT, UNUSUAL_HEADER = 0.25, 0.15, 0.2  # probabilities
INVALID_VALUE = b"invalid"
END_S = 120.0


class Stored(NamedTuple):
    """A record that a consumer has read, and the leader epoch of its batch."""

    record: Record
    epoch: int


class FormatClient(RetryingClient):
    """Writes without retries, and looks up a timestamp after each write."""

    def __init__(self, context: RunContext) -> None:
        super().__init__(context)
        self._rng = random.Random(f"{context.seed} formats")
        self.topic_settings = {name: self._rng.choice(values) for name, values in SETTINGS.items()}
        policy = self.topic_settings["cleanup.policy"]
        self._is_compacted, self._allows_deletion = "compact" in policy, "delete" in policy
        limits = self.topic_settings["retention.bytes"], self.topic_settings["retention.ms"]
        self._has_retention = self._allows_deletion and limits != ("-1", "-1")
        self._numbers = count()
        self._acknowledged: dict[int, Record] = {}  # by offset
        self._lookups: list[tuple[int, int]] = []  # the timestamp, and the offset that was found
        self._deleted_before = 0

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            await self._write()
            timestamp = self._cluster.record_time_ms() - self._rng.choice(AGES_MS)
            found = await self._list_offset(timestamp)
            if found is not None and found.offset >= 0:
                self._lookups.append((timestamp, found.offset))
            await self._pace.rest(3)

    async def _request_leader(self, api: str, version: int, **fields: Any) -> Any:
        leader = await self.leader(TOPIC, 0)
        return None if leader is None else await self.request(leader, api, version, **fields)

    def _accept(self, row: Any) -> Any:
        """Return a response's partition, or None if it has an error."""
        if row.error_code:
            self.forget_leader()
        return None if row.error_code else row

    # Writing

    async def _write(self) -> None:
        is_invalid = self._rng.random() < INVALID
        records = [self._record(is_invalid) for _ in range(self._rng.choice((1, 2, 8)))]
        if not is_invalid and self._rng.random() < OLD_FORMAT:
            version, data = 2, self._old_format(records)
        else:
            version, data = 9, self._invalid_batch(records) if is_invalid else self._batch(records)
        topic = TopicProduceData(name=TOPIC, partition_data=[PartitionProduceData(index=0, records=data)])
        response = await self._request_leader(
            "Produce", version, acks=-1, timeout_ms=3_000, topic_data=[topic]
        )
        if response is None:
            return
        (row,) = response.responses[0].partition_responses
        if self._accept(row) is None:
            code = ErrorCode(row.error_code)
            if not is_invalid and (code is ErrorCode.CORRUPT_MESSAGE or not code.retriable):
                raise InvariantViolation(f"{TOPIC}-0: a valid batch was rejected with {code.name}")
            return
        if is_invalid:
            raise InvariantViolation(f"{TOPIC}-0: an invalid batch was acknowledged: {data!r}")
        for offset, record in enumerate(records, row.base_offset):
            timestamp = record.timestamp if row.log_append_time_ms < 0 else row.log_append_time_ms
            self._acknowledged[offset] = record._replace(offset=offset, timestamp=timestamp)

    def _record(self, is_invalid: bool) -> Record:
        timestamp = self._cluster.record_time_ms() - self._rng.choice(AGES_MS)
        value = b"%d " % next(self._numbers) * self._rng.choice((1, 1, 40))
        value_or_tombstone = None if self._rng.random() < 0.1 else value
        key = b"key %d" % self._rng.randrange(12)
        return Record(0, timestamp, key, INVALID_VALUE if is_invalid else value_or_tombstone, ())

    def _batch(self, records: Sequence[Record]) -> bytes:
        """Return a valid batch. Some have a header that the broker must correct."""
        batch = build_batch(records, codec=self._rng.choice((Codec.NONE, Codec.NONE, *Codec)))
        if self._rng.random() >= UNUSUAL_HEADER:
            return batch
        header = read_header(batch)
        return with_header(
            batch,
            **self._rng.choice(
                ({"max_timestamp": 0}, {"attributes": header.attributes | DELETE_HORIZON_BIT})
            ),
        )

    def _old_format(self, records: Sequence[Record]) -> bytes:
        """Return a message set in format v1, which is sometimes compressed."""
        messages = bytearray()
        for offset, record in enumerate(records):
            write_message(messages, 1, offset, record.timestamp, record.key, record.value)
        if self._rng.random() < 0.5:
            return bytes(messages)
        return build_wrapper(
            messages, Codec.GZIP, 1, len(records) - 1, max(each.timestamp for each in records)
        )

    def _invalid_batch(self, records: Sequence[Record]) -> bytes:
        batch = build_batch(records)
        too_large = records[0]._replace(key=self._rng.randbytes(MAX_MESSAGE_BYTES))
        too_large_message = bytearray()
        write_message(too_large_message, 1, 0, too_large.timestamp, too_large.key, too_large.value)
        choices = [
            batch[:-1],
            batch[:-1] + b"\xff",
            batch + batch,
            bytes(too_large_message),
            build_batch(records, base_offset=1),
            build_batch(records, attributes=CONTROL_BIT),
            build_batch(records, producer_id=1, producer_epoch=0),
            build_batch([too_large]),
            with_header(batch, count=len(records) + 1),
            with_header(batch, count=len(records) + 1, last_offset_delta=len(records)),
            with_header(batch, attributes=Codec.ZSTD + 1),
        ]
        if self._is_compacted:
            choices += [build_batch([each._replace(key=None) for each in records])] * 3
        if self.topic_settings["message.timestamp.type"] == "CreateTime":
            choices += [build_batch([each._replace(timestamp=2 * each.timestamp) for each in records])] * 2
        return self._rng.choice(choices)

    # Reading

    async def _list_offset(self, timestamp: int) -> Any:
        topic = ListOffsetsTopic(name=TOPIC, partitions=[ListOffsetsPartition(timestamp=timestamp)])
        response = await self._request_leader("ListOffsets", 7, replica_id=-1, topics=[topic])
        return response and self._accept(response.topics[0].partitions[0])

    async def _fetch(self, version: int, offset: int) -> Any:
        partition = FetchPartition(
            partition=0, fetch_offset=offset, partition_max_bytes=self._rng.choice(FETCH_BYTES)
        )
        topics = [FetchTopic(topic=TOPIC, partitions=[partition])]
        response = await self._request_leader("Fetch", version, max_wait_ms=0, topics=topics)
        return response and self._accept(response.responses[0].partitions[0])

    async def _read_log(self) -> tuple[int, int, list[Stored]] | None:
        """Return the log start offset, the high watermark and the records, or None if a request fails."""
        earliest, latest = await self._list_offset(EARLIEST), await self._list_offset(LATEST)
        if earliest is None or latest is None:
            return None
        stored, offset = [], earliest.offset
        while offset < latest.offset:
            if (row := await self._fetch(11, offset)) is None:
                return None
            if not row.records:  # Compaction has removed the rest.
                break
            for position, header in iterate_batches(row.records):
                records = read_records(row.records, header, position)
                stored += [
                    Stored(each, header.partition_leader_epoch) for each in records if each.offset >= offset
                ]
                offset = header.next_offset
        return earliest.offset, latest.offset, stored

    # The final checks

    async def finish(self) -> None:
        """Check the log and the lookups, and again after deleting some records."""
        with trio.move_on_after(END_S):
            await self._check_when_stable()
            if self._allows_deletion and self._acknowledged:
                self._deleted_before = self._rng.choice([*self._acknowledged])
                partition = DeleteRecordsPartition(partition_index=0, offset=self._deleted_before)
                topics = [DeleteRecordsTopic(name=TOPIC, partitions=[partition])]
                await self._request_leader("DeleteRecords", 2, topics=topics, timeout_ms=4_000)
                await self._check_when_stable()
            return
        raise InvariantViolation(f"{TOPIC}-0 did not become readable again")

    async def _check_when_stable(self) -> None:
        """Repeat the lookups until retention and compaction have left the log unchanged during them."""
        while True:
            if (log := await self._read_log()) is not None:
                start, end, stored = log
                # A compaction between two fetches can remove a tombstone whose earlier value was already read.
                if not self._is_compacted:
                    self._check_records(start, stored)
                results = await self._look_up(end, stored)
                # As in Kafka, a lookup finds nothing if the record with the largest timestamp is not committed yet.
                leaders = [
                    each for each in self._cluster.partitions() if each.topic == TOPIC and each.is_leader
                ]
                is_committed = all(each.log.log_end_offset <= end for each in leaders)
                is_complete = all(found is not None for _, found, _ in results)
                if is_committed and is_complete and log == await self._read_log():
                    break
            await trio.sleep(PAUSE_S)
        self._check_records(start, stored)
        for lookup, found, expected in results:
            if found != expected:
                raise InvariantViolation(f"{TOPIC}-0: {lookup} returned {found} instead of {expected}")

    def _check_records(self, start: int, stored: Sequence[Stored]) -> None:
        records = {each.record.offset: each.record for each in stored}
        if start > self._deleted_before and not self._has_retention:
            raise InvariantViolation(f"{TOPIC}-0: the records before offset {start} were deleted")
        if any(each.value == INVALID_VALUE for each in records.values()):
            raise InvariantViolation(f"{TOPIC}-0: a rejected batch is stored")
        latest = {each.key: each.offset for each in records.values()}
        for offset, record in self._acknowledged.items():
            found = records.get(offset)
            # A key without records may have had a tombstone.
            is_compacted_away = self._is_compacted and latest.get(record.key, offset + 1) > offset
            if (found and found[:4]) != record[:4] and (found or (offset >= start and not is_compacted_away)):
                raise InvariantViolation(f"{TOPIC}-0: {record} was acknowledged, but the log has {found}")
        # An earlier leader may have compacted away more than the current one.
        kept = [
            each
            for each in records.values()
            if not self._is_compacted or (latest[each.key] == each.offset and each.value is not None)
        ]
        for timestamp, offset in self._lookups:
            first = next((each for each in kept if each.timestamp >= timestamp), None)
            if (first and first.offset < offset) or (
                offset in records and records[offset].timestamp < timestamp
            ):
                raise InvariantViolation(
                    f"{TOPIC}-0: ListOffsets returned offset {offset} for timestamp {timestamp}, instead of {first}"
                )

    async def _look_up(self, end: int, stored: Sequence[Stored]) -> list[tuple[str, object, object]]:
        """Return (description, result or None after an error, expected result) for each lookup."""
        results: list[tuple[str, object, object]] = []
        records = [each.record for each in stored]
        sample = self._rng.sample(stored, min(len(stored), 3))
        timestamps = [each.record.timestamp + self._rng.choice((0, 1)) for each in sample]
        newest = max((each.timestamp for each in records), default=0)
        for timestamp in (*timestamps, newest + 1, MAX_TIMESTAMP):
            lowest = newest if timestamp == MAX_TIMESTAMP else timestamp
            expected = next(
                ((each.offset, each.timestamp) for each in records if each.timestamp >= lowest), (-1, -1)
            )
            row = await self._list_offset(timestamp)
            results.append(
                (f"ListOffsets for timestamp {timestamp}", row and (row.offset, row.timestamp), expected)
            )
        for record, epoch in sample[:1]:
            if not (self._is_compacted or self._has_retention):
                partition = OffsetForLeaderPartition(partition=0, leader_epoch=epoch)
                topics = [OffsetForLeaderTopic(topic=TOPIC, partitions=[partition])]
                response = await self._request_leader("OffsetForLeaderEpoch", 3, replica_id=-1, topics=topics)
                row = response and self._accept(response.topics[0].partitions[0])
                epoch_end = next((each.record.offset for each in stored if each.epoch > epoch), end)
                results.append((f"OffsetForLeaderEpoch for epoch {epoch}", row and row.end_offset, epoch_end))
            if self.topic_settings["compression.type"] == "uncompressed":
                row = await self._fetch(3, record.offset)
                first = row and [(each.offset, each.value) for each in read_messages(bytes(row.records))][:1]
                results.append(
                    (f"Fetch v3 at offset {record.offset}", first, [(record.offset, record.value)])
                )
        partition_v0 = ListOffsetsPartition(timestamp=LATEST, max_num_offsets=3)
        response = await self._request_leader(
            "ListOffsets", 0, replica_id=-1, topics=[ListOffsetsTopic(name=TOPIC, partitions=[partition_v0])]
        )
        row = response and self._accept(response.topics[0].partitions[0])
        results.append(("ListOffsets v0", row and row.old_style_offsets[0], end))
        return results


def with_header(batch: bytes, **fields: int) -> bytes:
    """Return the batch with other header fields, and a valid checksum."""
    body = batch[HEADER_SIZE:]
    return bytes(pack_header(read_header(batch)._replace(**fields), [body])) + body
