"""What share groups give up goes to a topic of the group's choice (KIP-1191; Kafka: ShareGroupDLQStateManager).

Records that were rejected, or delivered too often, become new records there, whose headers say where they stand; key and
value come with them if the group wants it so. Until that is written they are given up, and not done: whoever leads the
partition next goes on with them, so that a record may come there twice. What cannot be written there, after some attempts,
is not written at all, and the group is done with it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import NamedTuple

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.core.groups.share.rules import ShareSettings
from pykbroker.core.sharing.partition import GivenUp
from pykbroker.errors import ApiError
from pykbroker.log.validate import AppendOrigin
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED
from pykbroker.server.partitions.replicas import Replicas
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.errors import ErrorCode, WireError
from wire.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from wire.records.batch import iterate_batches
from wire.records.parsing import decode_records
from wire.records.record import Record, build_batch, unpack_records

ENABLED = "errors.deadletterqueue.group.enable"
PRODUCE = PeerRequest(ProduceRequest, ProduceResponse, 9)
PAUSES_S = (1, 2, 4, 8)  # between attempts
LONGEST_S = 30.0  # of one
AT_ONCE = 500  # records of a batch
MOST_BYTES = 512 * 1024  # of a batch, unless its only record is longer
OVERHEAD = 250  # bytes of a record, and of its batch, beside key, value and what its headers say
REJECTED = b"Offset rejected by client."
TOO_OFTEN = b"Offset delivery count exceeded the threshold."

Content = tuple[bytes | None, bytes | None]  # key and value


class DeadLetters(NamedTuple):
    broker_id: int
    config: Callable[[], BrokerConfig]
    clock: Clock
    threads: Threads
    replicas: Replicas
    image: Callable[[], ClusterImage]
    peer: Callable[[int, str], Peer]
    create_topics: Callable[[Sequence[NewTopic]], Awaitable[Sequence[TopicImage | ApiError]]]

    async def write(
        self, group_id: str, settings: ShareSettings, source: Partition, given_up: Sequence[GivenUp]
    ) -> None:
        """As far as the topic takes them. Raises: ApiError, OSError."""
        too_large = None
        async with aclosing(self._batches(group_id, settings, source, given_up)) as batches:
            async for batch in batches:
                try:
                    await self._persist(settings.dead_letters, source.index, batch)
                except ApiError as error:
                    if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
                        raise
                    too_large = error
        if too_large is not None:
            raise too_large

    async def _persist(self, name: str, source_index: int, batch: bytes) -> None:
        """Raises: ApiError, OSError after the last attempt."""
        for pause_s in (*PAUSES_S, None):
            try:
                await self._append(name, source_index, batch)
                return
            except (ApiError, OSError) as error:
                if pause_s is None or (isinstance(error, ApiError) and not error.code.retriable):
                    raise
            await trio.sleep(pause_s)

    async def _topic(self, name: str) -> TopicImage:
        """Raises: ApiError with the reason why nothing may be written there."""
        config, topic = self.config(), self.image().topics.get(name)
        start = config.text("errors.deadletterqueue.topic.name.prefix") or ""
        problem = None
        if name.startswith("__") or not name.startswith(start):
            problem = f"its name has to begin with {start!r}, and not with two underscores"
        elif topic is not None and topic.config.get(ENABLED, "false").lower() != "true":
            problem = f"{ENABLED} is not true for it"
        elif topic is None and not config.boolean("errors.deadletterqueue.auto.create.topics.enable"):
            problem = "it does not exist, and errors.deadletterqueue.auto.create.topics.enable is false"
        if problem is not None:
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)
        if topic is None:
            wanted = NewTopic(name, config={ENABLED: "true", "message.timestamp.type": "CreateTime"})
            (made,) = await self.create_topics([wanted])
            if isinstance(made, ApiError):
                raise made
            topic = made
        return topic

    async def _append(self, name: str, source_index: int, batch: bytes) -> None:
        """Raises: ApiError, OSError."""
        topic = await self._topic(name)
        index = source_index % len(topic.partitions)
        leader = topic.partitions[index].leader
        if leader < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        if leader == self.broker_id:
            partition = self.replicas.partition(name, index)
            appended = partition.append_as_leader(batch, AppendOrigin.CLIENT)
            with trio.move_on_after(LONGEST_S) as waiting:
                await partition.wait_high_watermark(appended.last_offset + 1)
            if waiting.cancelled_caught:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
            return
        row = TopicProduceData(name=name, partition_data=[PartitionProduceData(index=index, records=batch)])
        request = ProduceRequest(acks=-1, timeout_ms=int(LONGEST_S * 1000), topic_data=[row])
        answer = await self.peer(leader, "share state").ask(PRODUCE, request, LONGEST_S)
        code = answer.responses[0].partition_responses[0].error_code
        if code:
            raise ApiError(ErrorCode(code))

    async def _batches(
        self, group_id: str, settings: ShareSettings, source: Partition, given_up: Sequence[GivenUp]
    ) -> AsyncGenerator[bytes, None]:
        """Raises: ApiError, OSError."""
        now_ms, size = self.clock.now_ms(), 0
        topic = self.image().topics.get(settings.dead_letters)
        taken = None if topic is None else topic.config.get("max.message.bytes")
        most = min(MOST_BYTES, int(taken or self.config().integer("message.max.bytes")))
        records: list[Record] = []
        contents: Mapping[int, Content] = {}
        known_upto = 0
        for first, last, deliveries, is_rejected in given_up:
            reason = REJECTED if is_rejected or deliveries < settings.most_deliveries else TOO_OFTEN
            for offset in range(first, last + 1):
                if settings.copies and offset >= known_upto:
                    contents, known_upto = await self._contents(source, offset, last)
                key, value = contents.get(offset, (None, None))
                headers = (
                    ("__dlq.errors.topic", source.topic.encode()),
                    ("__dlq.errors.partition", b"%d" % source.index),
                    ("__dlq.errors.offset", b"%d" % offset),
                    ("__dlq.errors.group", group_id.encode()),
                    ("__dlq.errors.delivery.count", b"%d" % deliveries),
                    ("__dlq.errors.message", reason),
                )
                more = OVERHEAD + len(key or b"") + len(value or b"") + sum(len(text) for _, text in headers)
                if records and (size + more > most or len(records) >= AT_ONCE):
                    yield build_batch(records)
                    records, size = [], 0
                records.append(Record(0, now_ms, key, value, headers))
                size += more
        if records:
            yield build_batch(records)

    async def _contents(self, source: Partition, first: int, last: int) -> tuple[Mapping[int, Content], int]:
        """Of records that are still there; and up to where that is all. Raises: ApiError, OSError.

        A short batch may unpack to very much, which is done beside the loop.
        """
        first = max(first, source.log_start_offset)
        if first > last or first >= source.high_watermark:
            return {}, last + 1
        data = bytes(source.read(first, MOST_BYTES, READ_UNCOMMITTED).records or b"")
        end = max((header.last_offset + 1 for _, header in iterate_batches(data)), default=last + 1)
        return await self.threads.run(unpacked, data, first, last), min(end, last + 1)


class Contents(dict[int, Content]):
    """Takes the records of a batch, and keeps those from `first` to `last`."""

    def __init__(self, first: int, last: int) -> None:
        super().__init__()
        self._wanted = range(first, last + 1)

    def append(self, record: Record) -> None:
        if record.offset in self._wanted:
            self[record.offset] = record.key, record.value


def unpacked(data: bytes, first: int, last: int) -> Contents:
    """Without records that cannot be read."""
    found = Contents(first, last)
    for position, header in iterate_batches(data):
        if header.base_offset <= last:
            with suppress(WireError):
                decode_records(unpack_records(data, header, position), header, found.append)
    return found
