"""The fast path for a consumer's Fetch without a session, which is what librdkafka sends.

Such a request lists all of the consumer's partitions each time, in a rotating order, and so does its response. This module
looks up the bytes of each entry in the `FetchCache`, and joins the rows that it finds. Only an entry without a row is
parsed and read. So no Python code runs for an idle partition, and consumers at the same offset share one read.

The response is byte for byte that of handlers/fetch.py, which gets every request with anything unusual: an error, an aborted
transaction, a rack, a `min_bytes` other than 1, or more records than fit into memory. ACLs and topic IDs are checked at
every read. The path is off while quotas exist, and while a handler wrapper other than the authorizer must see the requests.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import lru_cache
from itertools import compress, count
from operator import not_
from struct import Struct
from struct import error as StructError
from typing import Any

import trio

from pykbroker.api.bound_apis import BoundApi
from pykbroker.api.context import Context
from pykbroker.api.delayed_operations import DelayedOperation
from pykbroker.api.handlers import fetch
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.operations import AclOperation, ResourceType
from pykbroker.core.fetch_sessions import requested_partitions
from pykbroker.errors import ApiError
from pykbroker.log.epochs import NO_EPOCH
from pykbroker.machine.transport import Buffer
from pykbroker.server.net.connection import SEND_ABOVE, Answer
from pykbroker.server.partitions.fetch_cache import TableKey
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS
from pykbroker.server.partitions.waiters import FetchWaiter
from wire.errors import WireError
from wire.messages.fetch import FetchRequest, FetchResponse
from wire.runtime import uvarint, varint

VERSIONS = range(12, 19)  # The layouts below apply to these.
FIRST_WITH_TOPIC_IDS, FIRST_WITHOUT_REPLICA_ID = 13, 15
CONSUMER_ID = b"\xff" * 4
TOPIC_ID_SIZE = 16
NO_SESSION = bytes(4) + b"\xff" * 4  # session ID 0 and epoch -1
# max wait, min bytes, max bytes, isolation level, session, number of topics + 1
REQUEST_HEAD = Struct(">iiib8sB")
# index, leader epoch, offset, last fetched epoch, max bytes, number of tagged fields
ENTRY = Struct(">iiqi8xiB")
REQUEST_TAIL = b"\x01\x01\x00"  # no forgotten topics, no rack, no tagged fields
# length, correlation ID, no tags, throttle time, error or session, number of topics + 1
RESPONSE_HEAD = Struct(">ii11xB")
# index, high watermark, last stable offset, log start, aborted transactions, read replica
ROW_HEAD = Struct(">i2xqqqBi")
IDLE_ROW_SIZE = ROW_HEAD.size + 2
NO_TAGS = b"\x00"
NO_RECORDS = b"\x01" + NO_TAGS
NO_ROWS: dict[bytes, bytes] = {}

# These bound the time for which one request keeps the event loop.
MAX_TOPICS = 126
MAX_REQUEST_BYTES = 64 * 1024
MAX_READS = 200


EncodeLater = Callable[[BoundApi, Any, Any, Any], Coroutine[Any, Any, Answer]]


class NeedsHandler(Exception):
    """The request or its result is unusual."""


UNUSUAL = (NeedsHandler, ApiError, OSError, WireError, StructError, LookupError, UnicodeDecodeError)


@lru_cache(maxsize=32)
def entry_layouts(number: int) -> tuple[Struct, Struct]:
    """Return the layouts that split an array into its entries, and into their partition indexes."""
    return Struct(f"{ENTRY.size}s" * number), Struct(">" + f"i{ENTRY.size - 4}x" * number)


def try_fetch(
    bound: BoundApi,
    ctx: Context,
    buffer: Buffer,
    at: int,
    end: int,
    encode_later: EncodeLater,
) -> Answer | CachedFetch | None:
    """Respond to the request whose body is `buffer[at:end]`, or return None if it needs the handler.

    `encode_later` awaits and encodes the handler's response, for a fetch that becomes unusual while it waits.
    """
    handle = getattr(bound.handle, "authorized_handler", bound.handle)
    if handle is not fetch.handle or ctx.version not in VERSIONS or end - at > MAX_REQUEST_BYTES:
        return None
    try:
        request = CachedFetch(bound, ctx, bytes(buffer[at:end]), encode_later)
        return request.read(request.max_wait_ms <= 0) or request
    except UNUSUAL:
        return None


class CachedFetch(DelayedOperation[Answer]):
    """One request, split into its entries.

    Attributes:
        topics: For each topic its key in the cache, the bytes before its entries, and the entries. The response repeats
            those bytes.
        indexes: The requested partitions of each topic.
        names: The name of each topic, once it has been read.
    """

    def __init__(self, bound: BoundApi, ctx: Context, body: bytes, encode_later: EncodeLater) -> None:
        self.bound, self.ctx, self.body, self.encode_later = bound, ctx, body, encode_later
        at = 0 if ctx.version >= FIRST_WITHOUT_REPLICA_ID else len(CONSUMER_ID)
        self.max_wait_ms, min_bytes, self.max_bytes, isolation, session, topics = REQUEST_HEAD.unpack_from(
            body, at
        )
        if (
            session != NO_SESSION
            or min_bytes != 1
            or self.max_bytes <= 0
            or isolation not in ISOLATION_LEVELS
            or not 0 < topics - 1 <= MAX_TOPICS
            or (at and body[:at] != CONSUMER_ID)
        ):
            raise NeedsHandler
        at += REQUEST_HEAD.size
        self.isolation: int = isolation
        self.topics: list[tuple[TableKey, bytes, tuple[bytes, ...]]] = []
        self.indexes: dict[bytes | str, set[int]] = {}
        self.names: dict[bytes | str, str] = {}
        self.idle_size = len(NO_TAGS)  # of the response after its head, if there are no records
        for _ in range(topics - 1):
            at = self._add_topic(at)
        if body[at:] != REQUEST_TAIL:
            raise NeedsHandler

    def _add_topic(self, start: int) -> int:
        """Split the topic at this position of the body, and return the position after it."""
        body = self.body
        topic: bytes | str
        if self.ctx.version >= FIRST_WITH_TOPIC_IDS:
            at = start + TOPIC_ID_SIZE
            topic = body[start:at]
        else:
            length, name_at = varint(body, start)
            at = name_at + length - 1
            topic = body[name_at:at].decode()
        number, at = varint(body, at)
        number -= 1
        end = at + number * ENTRY.size
        key = topic, self.isolation
        # The handler merges consecutive entries of one topic, and keeps only the last entry of a partition.
        if number <= 0 or body[end] or (self.topics and self.topics[-1][0] == key):
            raise NeedsHandler
        entries, indexes = entry_layouts(number)
        distinct = self.indexes.setdefault(topic, set())
        expected = len(distinct) + number
        distinct.update(indexes.unpack_from(body, at))
        if len(distinct) != expected:
            raise NeedsHandler
        self.topics.append((key, body[start:at], entries.unpack_from(body, at)))
        self.idle_size += at - start + number * IDLE_ROW_SIZE + len(NO_TAGS)
        return end + len(NO_TAGS)

    def read(self, must_respond: bool) -> Answer | None:
        """Return the response frame, or None if there are no records and the fetch may wait. Raises one of UNUSUAL."""
        ctx = self.ctx
        broker = ctx.broker
        cache = broker.fetches.cache
        unread_bytes = max_bytes = min(self.max_bytes, broker.fetches.max_bytes, SEND_ABOVE)
        reads = 0
        parts: list[Any] = []
        for key, head, entries in self.topics:
            topic = key[0]
            name = self.names[topic] = (
                topic if isinstance(topic, str) else broker.metadata.image.topic_names[topic]
            )
            if not ctx.allows(AclOperation.READ, ResourceType.TOPIC, name):
                raise NeedsHandler
            rows = [*map(cache.tables.get(key, NO_ROWS).get, entries)]
            partitions = broker.replicas.open_partitions(topic)
            for position in compress(count(), map(not_, rows)):
                entry = entries[position]
                index, epoch, offset, last_epoch, limit, tags = ENTRY.unpack(entry)
                partition = partitions[index]
                reads += 1
                if tags or reads > MAX_READS or 0 <= epoch != partition.leader_epoch:
                    raise NeedsHandler
                row = rows[position] = read_row(
                    partition, offset, last_epoch, limit, self.isolation, unread_bytes
                )
                unread_bytes -= len(row) - IDLE_ROW_SIZE
                cache.add(partition.log, key, entry, row)
            parts.append(head)
            parts += rows
            parts.append(NO_TAGS)
        parts.append(NO_TAGS)
        body = b"".join(parts)
        size = len(body)
        if size == self.idle_size and not must_respond:
            return None
        if size - self.idle_size >= max_bytes:
            raise NeedsHandler
        return [
            RESPONSE_HEAD.pack(RESPONSE_HEAD.size - 4 + size, ctx.correlation_id, len(self.topics) + 1),
            body,
        ]

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        """Wait for the partitions. The dispatcher calls this directly after `read`, so no append is missed."""
        broker = self.ctx.broker
        partitions: list[Partition] = []
        for topic, indexes in self.indexes.items():
            partitions += map(broker.replicas.open_partitions(topic).__getitem__, indexes)
        self.deadline = trio.current_time() + self.max_wait_ms / 1000
        self.waiter = FetchWaiter(partitions, 1, broker.fetches.wakeup_queue, self.isolation, on_resume)
        self.ctx.connection.when_ended(self.waiter.wake)

    def try_complete(self) -> Answer | Coroutine[Any, Any, Answer] | None:
        try:
            answer = self.read(self.is_expired or self.ctx.connection.ended)
            if answer is None and self.waiter.has_closed_partition():
                answer = self.read(must_respond=True)
        except UNUSUAL:
            return self._pass_to_handler()
        if answer is None:
            self.waiter.rearm(1)
        return answer

    async def _pass_to_handler(self) -> Answer:
        self.waiter.close()
        request, _ = self.bound.parse(self.body, 0, len(self.body))
        wait_s = 0 if self.waiter.has_closed_partition() else self.deadline - trio.current_time()
        request.max_wait_ms = round(wait_s * 1000)
        return await self.encode_later(self.bound, self.ctx, request, self._handle(request))

    async def _handle(self, request: FetchRequest) -> FetchResponse:
        requested = requested_partitions(request, self.ctx.version >= FIRST_WITH_TOPIC_IDS)
        for (topic, _), each in requested.items():
            # The error for a deleted topic depends on whether its name is known.
            each.topic = self.names[topic]
        return await maybe_await(fetch.fetch(self.ctx, request, requested))


def read_row(
    partition: Partition, offset: int, last_epoch: int, max_bytes: int, isolation: int, max_in_memory: int
) -> bytes:
    """Read a partition, and return a row that does not depend on the other partitions of the request.

    The isolation level doubles as the array of aborted transactions, which is null (0) or empty (1).
    """
    if not partition.is_leader or partition.high_watermark < partition.epoch_start_offset:
        raise NeedsHandler
    log = partition.log
    if (
        offset == partition.high_watermark == log.log_end_offset
        and last_epoch < 0
        and not log.producers.ongoing
    ):
        return (
            ROW_HEAD.pack(partition.index, offset, offset, log.log_start_offset, isolation, -1) + NO_RECORDS
        )
    records, high_watermark, stable, log_start, diverging, aborted = partition.read(
        offset, max_bytes, isolation, True, last_epoch if last_epoch >= 0 else NO_EPOCH, max_in_memory
    )
    if (
        diverging
        or aborted
        or not isinstance(records, bytes)
        or len(records) > max_bytes
        or (not records and offset < stable)
    ):
        raise NeedsHandler
    head = ROW_HEAD.pack(partition.index, high_watermark, stable, log_start, isolation, -1)
    return b"".join((head, uvarint(len(records) + 1), records, NO_TAGS))
