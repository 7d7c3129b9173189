"""Writes the records that a share group could not process to its dead-letter topic (KIP-1191).

Each record that was rejected or reached the delivery count limit becomes a new record, whose headers identify the
original. The key and value are copied if the group enables that. The original stays in the ARCHIVING state until the
write completes, and the next leader resumes the work, so a dead letter may be duplicated. It also stays there while the
topic is unavailable, missing or not enabled, until an operator corrects that, and while the original cannot be read. Only if
the topic rejects the record itself is the original archived without a dead letter, because its group would otherwise stop
forever. An emulated Kafka also does that if the topic may not be used.

Kafka counterpart: ShareGroupDLQStateManager.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import NamedTuple

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.core.groups.share.rules import ShareSettings
from pykbroker.core.sharing.partition import DeadLetterBatch
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.errors import ErrorCode, WireError
from wire.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from wire.records.batch import iterate_batches
from wire.records.compression import DEFAULT_LIMIT
from wire.records.parsing import decode_records
from wire.records.record import Record, build_batch, decompress_records

logger = logging.getLogger(__name__)

ENABLE_SETTING = "errors.deadletterqueue.group.enable"
PRODUCE = PeerRequest(ProduceRequest, ProduceResponse, 9)
BACKOFFS_S = (1, 2, 4, 8)
WRITE_TIMEOUT_S = 30.0  # For each attempt.
MAX_BATCH_RECORDS = 500
MAX_BATCH_BYTES = 512 * 1024  # A single record may exceed it.
RECORD_OVERHEAD_BYTES = 250  # Bytes of a record and its batch, apart from the key, value and header values.
REJECTED_MESSAGE = b"Offset rejected by client."
DELIVERY_LIMIT_MESSAGE = b"Offset delivery count exceeded the threshold."

Content = tuple[bytes | None, bytes | None]  # The key and value.


class RetryLaterError(Exception):
    """Reading the originals or writing to the topic has failed, but can succeed later, at least after a correction."""


class DeadLetterWriter(NamedTuple):
    broker_id: int
    config: Callable[[], BrokerConfig]
    clock: Clock
    threads: Threads
    replicas: ReplicaManager
    image: Callable[[], ClusterImage]
    peer: Callable[[int, str], Peer]
    create_topics: Callable[[Sequence[NewTopic]], Awaitable[Sequence[TopicImage | ApiError]]]

    async def write(
        self,
        group_id: str,
        settings: ShareSettings,
        source: Partition,
        dead_letters: Sequence[DeadLetterBatch],
    ) -> None:
        """Write a dead letter for each record. One that is too large for the topic gets no key and no value.

        Raises:
            RetryLaterError: The caller should try again.
            ApiError: The topic has rejected a batch. The others are written.
        """
        rejection = None
        async with aclosing(self._batches(group_id, settings, source, dead_letters)) as batches:
            async for records in batches:
                try:
                    await self._append_what_fits(group_id, settings.dead_letter_topic, source, records)
                except ApiError as error:
                    rejection = error
        if rejection is not None:
            raise rejection

    async def _append_what_fits(
        self, group_id: str, name: str, source: Partition, records: Sequence[Record]
    ) -> None:
        try:
            await self._append_with_retries(name, source.index, records)
        except ApiError as error:
            if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
                raise
            logger.warning(
                "Share group %s is writing a record of %s to the dead-letter topic %s without its key and value: %s",
                group_id,
                source,
                name,
                error,
            )
            without_contents = [record._replace(key=None, value=None) for record in records]
            await self._append_with_retries(name, source.index, without_contents)

    async def _append_with_retries(self, name: str, source_index: int, records: Sequence[Record]) -> None:
        batch = build_batch(records)
        for backoff_s in (*BACKOFFS_S, None):
            try:
                await self._append(name, source_index, batch)
                return
            except (ApiError, OSError) as error:
                if isinstance(error, ApiError) and not self._can_wait_for(error):
                    raise
                if backoff_s is None:
                    raise RetryLaterError(error) from error
            await trio.sleep(backoff_s)

    def _can_wait_for(self, error: ApiError) -> bool:
        is_misconfigured = error.code is ErrorCode.INVALID_TOPIC_EXCEPTION
        return error.code.retriable or (
            is_misconfigured and self.config().behavior.waits_for_dead_letter_topic
        )

    async def _get_or_create_topic(self, name: str) -> TopicImage:
        """Return the dead-letter topic, creating it if that is enabled. Raise ApiError if it may not be used."""
        config = self.config()
        topic = self.image().topics.get(name)
        name_prefix = config.text("errors.deadletterqueue.topic.name.prefix") or ""
        problem = None
        if name.startswith("__") or not name.startswith(name_prefix):
            problem = f"the name of a dead-letter topic must start with {name_prefix!r}, and not with '__'"
        elif topic is not None and topic.config.get(ENABLE_SETTING, "false").lower() != "true":
            problem = f"the topic does not have {ENABLE_SETTING}=true"
        elif topic is None and not config.boolean("errors.deadletterqueue.auto.create.topics.enable"):
            problem = (
                "the topic does not exist, and errors.deadletterqueue.auto.create.topics.enable is false"
            )
        if problem is not None:
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)
        if topic is None:
            new_topic = NewTopic(
                name, config={ENABLE_SETTING: "true", "message.timestamp.type": "CreateTime"}
            )
            (created,) = await self.create_topics([new_topic])
            if isinstance(created, ApiError):
                raise created
            topic = created
        return topic

    async def _append(self, name: str, source_index: int, batch: bytes) -> None:
        """Append a batch through the local or remote leader, and wait until it is replicated."""
        topic = await self._get_or_create_topic(name)
        index = source_index % len(topic.partitions)
        leader = topic.partitions[index].leader
        if leader < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        if leader == self.broker_id:
            partition = self.replicas.partition(name, index)
            appended = partition.append_as_leader(batch, AppendOrigin.CLIENT)
            with trio.move_on_after(WRITE_TIMEOUT_S) as waiting:
                await partition.wait_high_watermark(appended.last_offset + 1)
            if waiting.cancelled_caught:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
            return
        row = TopicProduceData(name=name, partition_data=[PartitionProduceData(index=index, records=batch)])
        request = ProduceRequest(acks=-1, timeout_ms=int(WRITE_TIMEOUT_S * 1000), topic_data=[row])
        response = await self.peer(leader, "share state").request(PRODUCE, request, WRITE_TIMEOUT_S)
        code = response.responses[0].partition_responses[0].error_code
        if code:
            raise ApiError(ErrorCode(code))

    async def _batches(
        self,
        group_id: str,
        settings: ShareSettings,
        source: Partition,
        dead_letters: Sequence[DeadLetterBatch],
    ) -> AsyncGenerator[list[Record], None]:
        """Yield the dead letters in batches that fit the topic's size limit."""
        now_ms = self.clock.now_ms()
        size = 0
        topic = self.image().topics.get(settings.dead_letter_topic)
        topic_limit = None if topic is None else topic.config.get("max.message.bytes")
        max_bytes = min(MAX_BATCH_BYTES, int(topic_limit or self.config().integer("message.max.bytes")))
        records: list[Record] = []
        contents: Mapping[int, Content] = {}
        read_end_offset = 0
        for first, last, deliveries, is_rejected in dead_letters:
            reason = (
                REJECTED_MESSAGE
                if is_rejected or deliveries < settings.delivery_count_limit
                else DELIVERY_LIMIT_MESSAGE
            )
            for offset in range(first, last + 1):
                if settings.copies_dead_letters and offset >= read_end_offset:
                    contents, read_end_offset = await self._read_contents(source, offset, last)
                key, value = contents.get(offset, (None, None))
                headers = (
                    ("__dlq.errors.topic", source.topic.encode()),
                    ("__dlq.errors.partition", b"%d" % source.index),
                    ("__dlq.errors.offset", b"%d" % offset),
                    ("__dlq.errors.group", group_id.encode()),
                    ("__dlq.errors.delivery.count", b"%d" % deliveries),
                    ("__dlq.errors.message", reason),
                )
                record_bytes = (
                    RECORD_OVERHEAD_BYTES
                    + len(key or b"")
                    + len(value or b"")
                    + sum(len(text) for _, text in headers)
                )
                if records and (size + record_bytes > max_bytes or len(records) >= MAX_BATCH_RECORDS):
                    yield records
                    records = []
                    size = 0
                records.append(Record(0, now_ms, key, value, headers))
                size += record_bytes
        if records:
            yield records

    async def _read_contents(
        self, source: Partition, first: int, last: int
    ) -> tuple[Mapping[int, Content], int]:
        """Read keys and values by offset, omitting deleted records. Also return the offset after the range that was read.

        A small batch may decompress to a large size, so decoding runs in a worker thread.
        """
        first = max(first, source.log_start_offset)
        if first > last or first >= source.high_watermark:
            return {}, last + 1
        try:
            data = bytes(source.read(first, MAX_BATCH_BYTES, READ_UNCOMMITTED).records or b"")
        except (ApiError, OSError) as error:
            await trio.sleep(BACKOFFS_S[-1])
            raise RetryLaterError(f"the originals cannot be read: {error}") from error
        limit = source.settings.decompression_limit
        contents = await self.threads.run(decode_contents, data, first, last, limit)
        return contents, min(contents.end_offset, last + 1)


class ContentsByOffset(dict[int, Content]):
    def __init__(self, first: int, last: int) -> None:
        super().__init__()
        self._offsets = range(first, last + 1)
        self.end_offset = last + 1  # The offset after the last batch that was read.
        self.size = 0  # The bytes of the keys and values.

    def append(self, record: Record) -> None:
        if record.offset in self._offsets:
            self[record.offset] = record.key, record.value
            self.size += len(record.key or b"") + len(record.value or b"")


def decode_contents(data: bytes, first: int, last: int, limit: int = DEFAULT_LIMIT) -> ContentsByOffset:
    """Decode the keys and values in an offset range, skipping transaction markers and corrupt records.

    Stop after the batch that reaches MAX_BATCH_BYTES, because `data` can hold hundreds of highly compressed batches.
    """
    contents = ContentsByOffset(first, last)
    for position, header in iterate_batches(data):
        if header.base_offset <= last and not header.is_control:
            with suppress(WireError):
                records = decompress_records(data, header, position, limit)
                decode_records(records, header, contents.append, with_headers=False)
        contents.end_offset = header.next_offset
        if contents.size >= MAX_BATCH_BYTES:
            break
    return contents
