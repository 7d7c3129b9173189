"""A producer that writes batches byte for byte, for `import` and `replay`.

librdkafka replaces a timestamp of 0 with the current time, and rejects header names that are not UTF-8. A broker that stops
or loses leadership may have appended a batch without acknowledging it, so batches are idempotent and safe to retry.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from pykbroker.tools.client.cluster import Cluster, attempts
from pykbroker.tools.client.errors import (
    AdvertisedAddressUnreachable,
    BrokerUnavailable,
    CommandError,
    broker_error,
    error_of,
)
from pykbroker.tools.client.record_chunks import RecordChunk, estimated_size
from pykbroker.tools.client.topic_lookup import require_topics
from wire.errors import ErrorCode
from wire.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.batch import HEADER_SIZE, Codec, advance_sequence, pack_header, read_header
from wire.records.record import Record, build_batch

DELIVERY_TIMEOUT_MS = 300_000  # for unavailable brokers; the same as librdkafka's default
REQUEST_TIMEOUT_MS = 20_000  # shorter than the connection's response timeout
ACKS_ALL = -1
NO_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.LEADER_NOT_AVAILABLE
BATCH_BYTES = 512 * 1024


class BatchTooLarge(CommandError):
    """A batch exceeds the topic's max.message.bytes."""


class RecordWriter:
    """Writes batches to one topic.

    Attributes:
        written: The number of acknowledged records.
        has_replaced_timestamps: The broker has replaced timestamps with its LogAppendTime.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        codec: int = Codec.NONE,
        delivery_timeout_ms: int = DELIVERY_TIMEOUT_MS,
    ) -> None:
        self._cluster = cluster
        self._topic = topic
        self._codec = Codec(codec)
        self._delivery_timeout_ms = delivery_timeout_ms
        self._producer: InitProducerIdResponse | None = None
        self._sequences: dict[int, int] = {}  # the next sequence number of each partition
        self.written = 0
        self.has_replaced_timestamps = False
        self._find_leaders()

    @property
    def partitions(self) -> int:
        return len(self._leaders)

    def write_chunk(self, partition: int, chunk: RecordChunk) -> int:
        """Write a chunk, as its stored batch unless that is too large. Return the offset of its first record."""
        if chunk.batch is not None:
            try:
                return self.send(partition, chunk.batch, chunk.count)
            except BatchTooLarge:
                if chunk.count == 1:
                    raise
        return self.write_records(partition, chunk.decode())

    def write_records(self, partition: int, records: Sequence[Record]) -> int:
        """Write records to a partition, and return the offset of the first."""
        offset, *_ = [self._write(partition, batch) for batch in split_batches(records)]
        return offset

    def _write(self, partition: int, records: Sequence[Record]) -> int:
        """Write records as one batch, and split it in half for as long as it is too large."""
        try:
            return self.send(partition, build_batch(records, codec=self._codec), len(records))
        except BatchTooLarge:
            if len(records) == 1:
                raise
            half = len(records) // 2
            offset = self._write(partition, records[:half])
            self._write(partition, records[half:])
            return offset

    def send(self, partition: int, batch: bytes, count: int) -> int:
        """Send a batch of `count` records, retrying while the partition has no leader. Return its base offset."""
        is_idempotent = self._is_idempotent()
        if is_idempotent:
            batch = self._with_sequence(partition, batch)
        data = [
            TopicProduceData(
                name=self._topic, partition_data=[PartitionProduceData(index=partition, records=batch)]
            )
        ]
        request = ProduceRequest(acks=ACKS_ALL, timeout_ms=REQUEST_TIMEOUT_MS, topic_data=data)
        name = f"{self._topic}-{partition}"
        failure, is_retry = broker_error(ErrorCode.LEADER_NOT_AVAILABLE, None, name), False
        for _ in attempts(self._delivery_timeout_ms):
            if partition not in self._leaders:
                raise CommandError(
                    f"topic {self._topic} has no partition {partition}; it has {sorted(self._leaders)}"
                )
            leader = self._leaders[partition]
            if leader >= 0:
                try:
                    response = self._cluster.send_once(request, leader)
                except BrokerUnavailable as error:
                    if not is_idempotent and not isinstance(error, AdvertisedAddressUnreachable):
                        raise
                    failure = error  # Retry until the broker is back or has been replaced as the leader.
                else:
                    row = response.responses[0].partition_responses[0]
                    if not row.error_code:
                        self.written += count
                        self._sequences[partition] = advance_sequence(
                            self._sequences.get(partition, 0), count
                        )
                        # For a duplicate batch, a broker returns a timestamp whatever the timestamp type.
                        self.has_replaced_timestamps |= row.log_append_time_ms >= 0 and not is_retry
                        return row.base_offset
                    failure = broker_error(row.error_code, row.error_message, name, "WRITE")
                    if row.error_code == ErrorCode.MESSAGE_TOO_LARGE:
                        raise BatchTooLarge(str(failure))
                    expects_failover = is_idempotent and row.error_code == ErrorCode.KAFKA_STORAGE_ERROR
                    if row.error_code not in NO_LEADER and not expects_failover:
                        break
            is_retry = True
            with suppress(BrokerUnavailable):
                self._find_leaders()
        raise failure

    def _is_idempotent(self) -> bool:
        if self._producer is None:
            for _ in attempts():
                self._producer = self._cluster.send(InitProducerIdRequest(transactional_id=None))
                if not self._producer.error_code or not error_of(self._producer.error_code).retriable:
                    break
        # An error means that it is not authorized.
        return self._producer is not None and not self._producer.error_code

    def _with_sequence(self, partition: int, batch: bytes) -> bytes:
        """Stamp a batch with this producer's ID, epoch and next sequence number."""
        assert self._producer is not None
        header = read_header(batch)._replace(
            producer_id=self._producer.producer_id,
            producer_epoch=self._producer.producer_epoch,
            base_sequence=self._sequences.get(partition, 0),
        )
        records = memoryview(batch)[HEADER_SIZE:]
        return pack_header(header, [records]) + records

    def _find_leaders(self) -> None:
        (topic,) = require_topics(self._cluster, [self._topic])
        self._leaders = {each.partition_index: each.leader_id for each in topic.partitions}


def split_batches(records: Sequence[Record]) -> list[list[Record]]:
    """Split records into batches that brokers accept by default."""
    result: list[list[Record]] = [[]]
    size = 0
    for record in records:
        record_size = estimated_size(record)
        if size + record_size > BATCH_BYTES and result[-1]:
            result.append([])
            size = 0
        result[-1].append(record)
        size += record_size
    return result
