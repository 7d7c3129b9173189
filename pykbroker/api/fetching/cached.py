"""Reuse the encoded partitions of a consumer's Fetch without a session, which is what librdkafka sends.

Such a request lists all of the consumer's partitions each time, in a rotating order, and so does its response. This module
looks up the bytes of each entry in the `FetchCache`. Only an entry without a row is decoded, read by rows.py and
encoded. So no Python code runs for an idle partition, and consumers at the same offset share one read.

The response is byte for byte that of handlers/fetch.py, and `must_respond` decides for both when it is sent. The handler's
steps take over if anything is unusual: an error, a partition that may redirect the consumer, an oversized batch, records
that are not in the page cache, or more than fit into memory. ACLs and topic IDs are checked at every read.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from itertools import compress, count
from operator import itemgetter, not_
from typing import Any

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Cache, Encoded, ResponseBody
from pykbroker.api.fetching.delayed import DelayedFetch, WaitingFetch, must_respond, read_and_respond
from pykbroker.api.fetching.reading import Findings
from pykbroker.api.fetching.request import FIRST_WITH_TOPIC_IDS, FIRST_WITH_ZSTD, Fetch
from pykbroker.api.fetching.responses import response_of, topic_of
from pykbroker.api.fetching.rows import read_authorizer, read_partition, row_of
from pykbroker.api.metadata.stranded_clients import record_fetch
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS
from pykbroker.api.partitions.recovering_logs import is_unopened
from pykbroker.core.fetch_sessions import FINAL_EPOCH, NO_SESSION, requested_partitions
from pykbroker.core.replication.nearest_replica import has_follower_among
from pykbroker.errors import ApiError
from pykbroker.server.net.response_queue import SEND_ABOVE
from pykbroker.server.partitions.fetch_cache import Row, TableKey
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.roles import Role
from pykbroker.server.partitions.waiters import RequestWaiter
from pykbroker.server.peers.log_requests import DEBUGGING_REPLICA_ID
from wire.encoded_elements import element_of, with_encoded
from wire.errors import ErrorCode, WireError
from wire.messages.fetch import FetchPartition, FetchRequest, FetchResponse, PartitionData

UNCACHED_FETCHES = 8  # After a Fetch that needed the handler, so many more go there directly.
MAX_READS = 200  # With `max_request_bytes`, this bounds the time for which one request keeps the event loop.
NO_ROWS: dict[bytes, Row] = {}
encoded_of, partition_of, size_of = map(itemgetter, range(3))  # the fields of a `Row`

Topic = tuple[str, TableKey, bytes, Sequence[bytes]]  # Its name, key in the cache, ID and entries.
TopicRows = tuple[Topic, list[Row], int]  # A topic, the row of each entry, and the size of their records.


class NeedsHandler(Exception):
    """The request or its result is unusual."""


class CachedFetches(Cache):
    def __init__(self, bound: BoundApi) -> None:
        super().__init__(bound)
        version = bound.version
        self.uncached_left = 0
        # Whether an older version may read a partition depends on the topic's settings.
        self.max_request_bytes = 64 * 1024 if version >= FIRST_WITH_ZSTD else 0
        self.parse_request = with_encoded(FetchRequest, FetchPartition).parser(version)
        self.parse_entry = element_of(FetchRequest, FetchPartition).parser(version)
        self.build_row = element_of(FetchResponse, PartitionData).builder(version)
        self.build_response = with_encoded(FetchResponse, PartitionData).builder(version)

    def respond(self, ctx: Context, body: bytes) -> ResponseBody | CachedFetch:
        if self.uncached_left:
            self.uncached_left -= 1
            return None
        try:
            operation = CachedFetch(self, ctx, body)
            response = operation.read()
        except (NeedsHandler, ApiError, WireError):
            self.uncached_left = UNCACHED_FETCHES
            return None
        if self.bound.cache_observers:
            self.bound.on_cached(ctx, body)
        return operation if response is None else response


class CachedFetch(WaitingFetch[ResponseBody]):
    """One request, whose partition entries are still encoded.

    Attributes:
        partitions: The requested partitions, once they have been read.
        missing_bytes: By how much the last read fell short of min_bytes.
    """

    def __init__(self, cache: CachedFetches, ctx: Context, body: bytes) -> None:
        request, _ = cache.parse_request(body)
        if request.session_id != NO_SESSION or request.session_epoch != FINAL_EPOCH or not request.topics:
            raise NeedsHandler
        fetch = Fetch(ctx, request)
        if fetch.replica_id >= 0 or fetch.replica_id == DEBUGGING_REPLICA_ID:
            raise NeedsHandler
        self.fetch = fetch
        self.cache = cache
        self.ctx = ctx
        self.body = body
        self.max_bytes = min(fetch.max_bytes, SEND_ABOVE)
        self.missing_bytes = fetch.min_bytes
        self.partitions: set[Partition] | None = None
        self.topics: list[Topic] = []
        last_key = None
        for topic in request.topics:
            name = topic.topic or ctx.broker.metadata.image.topic_names.get(topic.topic_id)
            key = topic.topic or topic.topic_id, fetch.isolation, ctx.version, fetch.nearer_brokers
            # The handler merges consecutive entries of one topic.
            if not name or not topic.partitions or key == last_key:
                raise NeedsHandler
            self.topics.append((name, key, topic.topic_id, topic.partitions))
            last_key = key

    def read(self, is_waiting: bool = False) -> ResponseBody:
        """Return the response, or None if the fetch must wait for `missing_bytes`. Raise NeedsHandler."""
        fetch = self.fetch
        topic_rows, byte_count = self._find_rows()
        found = Findings()
        found.has_partitions = True
        found.available_bytes = byte_count
        if 0 < byte_count < fetch.min_bytes:
            self._count_unread(topic_rows, found)
        if must_respond(fetch, found, self if is_waiting else None):
            return self._build_response(topic_rows, byte_count)
        self.missing_bytes = fetch.min_bytes - found.available_bytes
        return None

    def _find_rows(self) -> tuple[list[TopicRows], int]:
        """Return the rows of all topics, reading those that are not cached, and the size of their records."""
        ctx = self.ctx
        if ctx.connection.memory.budget.responses.is_crowded:
            raise NeedsHandler
        tables = ctx.broker.fetches.cache.tables
        may_read = read_authorizer(ctx)
        total = 0
        reads = 0
        topic_rows = []
        all_rows: list[Row] = []
        for topic in self.topics:
            name, key, _, entries = topic
            if may_read is not None and not may_read(name):
                raise NeedsHandler
            # `map` keeps the loops over a topic's partitions out of the interpreter. A row that is not cached is None.
            cached_rows = tables.get(key, NO_ROWS)
            rows: list[Any] = [*map(cached_rows.get, entries)]
            read_bytes = total
            missing_positions = compress(count(), map(not_, rows))
            for position in missing_positions:
                reads += 1
                if reads > MAX_READS or read_bytes >= self.max_bytes:
                    raise NeedsHandler
                row = self._read_row(key, entries[position])
                rows[position] = row
                read_bytes += size_of(row)
            size = sum(map(size_of, rows))
            total += size
            if total >= self.max_bytes:
                raise NeedsHandler
            all_rows += rows
            topic_rows.append((topic, rows, size))
        if self.partitions is None:
            self.partitions = set(map(partition_of, all_rows))
            # The handler keeps only the last entry of a partition.
            if len(self.partitions) < len(all_rows):
                raise NeedsHandler
        return topic_rows, total

    def _count_unread(self, topic_rows: list[TopicRows], found: Findings) -> None:
        """Record what follows each row's records. That is not cached, because a new segment invalidates no row."""
        lookups = 0
        for (_, _, _, entries), rows, _ in topic_rows:
            for entry, (_, partition, size) in zip(entries, rows, strict=True):
                if not size:
                    continue
                lookups += 1
                if lookups > MAX_READS:  # Each may read batch headers from the segment.
                    raise NeedsHandler
                requested, _ = self.cache.parse_entry(entry)
                try:
                    found.count_unread(
                        self.fetch, partition, requested.fetch_offset, requested.partition_max_bytes, size
                    )
                except PARTITION_ERRORS:
                    raise NeedsHandler from None

    def _build_response(self, topic_rows: list[TopicRows], byte_count: int) -> ResponseBody:
        quota_usage = self.ctx.quota_usage
        if quota_usage is not None and quota_usage.throttle_fetch(byte_count):
            return response_of(ErrorCode.NONE, NO_SESSION, [])
        if self.partitions and self.ctx.broker.replicas.options.session_may_have_expired():
            record_fetch(self.ctx, self.partitions)
        topics = []
        fetched = []
        for (name, key, topic_id, _), rows, size in topic_rows:
            topics.append(topic_of(name, topic_id, [*map(encoded_of, rows)]))
            fetched.append((key[0], len(rows), size))
        response = response_of(ErrorCode.NONE, NO_SESSION, topics)
        return Encoded(self.cache.build_response(response), (), fetched)

    def _read_row(self, key: TableKey, entry: bytes) -> Row:
        """Read a partition, and cache its row. The row must not depend on the other partitions of the request."""
        ctx = self.ctx
        topic, isolation, _, nearer_brokers = key
        requested, _ = self.cache.parse_entry(entry)
        index = requested.partition
        limit = requested.partition_max_bytes
        replicas = ctx.broker.replicas
        if is_unopened(ctx, topic, index):
            raise NeedsHandler
        try:
            partition = (
                replicas.partition(topic, index)
                if isinstance(topic, str)
                else replicas.partition_by_id(topic, index)
            )
            if nearer_brokers and has_follower_among(partition.followers, nearer_brokers):
                raise NeedsHandler
            if partition.log.loads_for_read(requested.fetch_offset, min(limit, self.max_bytes)):
                raise NeedsHandler
            read = read_partition(self.fetch, partition, requested, limit, 0)
            if read.check is not None and type(read.records) is bytes:
                read = partition.finish_check(read, isolation)
        except PARTITION_ERRORS:
            raise NeedsHandler from None
        records, high_watermark, _, _, diverging, _, _ = read
        size = len(records)
        is_serving = partition.is_leader or partition.role is Role.FOLLOWER
        is_settled = is_serving and high_watermark >= partition.epoch_start_offset
        is_withheld = not size and requested.fetch_offset < partition.readable_end_offset(isolation)
        # Whether an oversized first batch is returned depends on the other partitions of the request.
        has_oversized_batch = size > limit or is_withheld
        is_in_memory = type(records) is bytes
        if not is_settled or diverging or has_oversized_batch or not is_in_memory:
            raise NeedsHandler
        row = b"".join(self.cache.build_row(row_of(index, read, isolation))), partition, size
        ctx.broker.fetches.cache.add(partition.log, key, entry, row)
        return row

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        self.start_timer()
        assert self.partitions is not None
        # The connection keeps its waiter, because the next fetch usually has the same partitions.
        isolation = self.fetch.isolation
        waiter = self.ctx.client.fetch_waiter
        if waiter is None or not waiter.reuse(self.partitions, self.missing_bytes, isolation, on_resume):
            waiter = RequestWaiter(
                self.partitions,
                self.missing_bytes,
                self.ctx.broker.fetches.wakeup_queue,
                isolation,
                on_resume,
            )
            self.ctx.client.fetch_waiter = waiter
        self.waiter = waiter
        self.watch_connection()

    def finish(self) -> None:
        if self.ctx.connection.closed:
            self.waiter.close()
        else:
            self.waiter.suspend()

    async def wait(self) -> ResponseBody:
        """Read again first, because other connections have run since `read` if a task waits for this."""
        self.watch(None)
        return await self.complete_in_task(self.try_complete())

    def try_complete(self) -> ResponseBody | Coroutine[object, None, FetchResponse]:
        try:
            response = self.read(is_waiting=True)
        except NeedsHandler:
            if self.fetch.min_bytes > 1:
                # This consumer waits for large responses. If they do not fit into the cache, each would be read twice.
                self.cache.uncached_left = UNCACHED_FETCHES
            return self._pass_to_handler()
        if response is None:
            self.waiter.rearm(self.missing_bytes)
        return response

    async def _pass_to_handler(self) -> FetchResponse:
        """Continue as an ordinary fetch, which may wait for the rest of the time."""
        is_wait_over = self.is_expired or self.waiter.has_closed_partition()
        wait_s = 0 if is_wait_over else self.deadline - trio.current_time()
        self.waiter.close()

        request = self.cache.bound.decode(self.body, 0, len(self.body))
        requested = requested_partitions(request, self.ctx.version >= FIRST_WITH_TOPIC_IDS)
        names = {topic_id: name for name, _, topic_id, _ in self.topics}
        for each in requested.values():  # The error for a deleted topic depends on whether its name is known.
            each.topic = each.topic or names[each.topic_id]

        fetch = Fetch(self.ctx, request)
        fetch.max_wait_ms = round(wait_s * 1000)
        fetch.open_session(requested)
        result = await read_and_respond(fetch)
        return await result.wait() if isinstance(result, DelayedFetch) else result
