"""ShareFetch (key 78): acquire records for a share group member (KIP-932).

The request may also acknowledge earlier records. That happens first, so that released records can be delivered again at
once. With fewer than min_bytes, the fetch waits for new or released records, at most for max_wait_ms.

Versions: v2 can make max_records a strict limit (KIP-1206), and can renew acquisition locks (KIP-1222).

Kafka counterpart: SharePartitionManager.fetchMessages and DelayedShareFetch.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial

import trio

from pykbroker.api.context import Context
from pykbroker.api.fetching.record_memory import read_limits
from pykbroker.api.metadata.stranded_clients import record_rejection
from pykbroker.api.partitions.partition_results import (
    LEADER_ERRORS,
    PARTITION_ERRORS,
    current_leader,
    node_endpoints,
)
from pykbroker.api.security.operations import AclOperation
from pykbroker.api.sharing.share_requests import (
    PER_PARTITION_ERRORS,
    acknowledge,
    check_share_groups_enabled,
    requested_partitions,
    session_key,
)
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.sharing.acquisition import AcquireRequest
from pykbroker.core.sharing.sessions import FINAL_EPOCH, INITIAL_EPOCH, ShareSession
from pykbroker.errors import ApiError
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.server.partitions.partition_reads import read_error_code
from pykbroker.server.partitions.waiters import RequestWaiter
from pykbroker.server.sharing.share_partition_manager import OpenSharePartition
from wire.errors import ErrorCode
from wire.messages.share_fetch import (
    AcquiredRecords,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareFetchableTopicResponse,
    ShareFetchRequest,
    ShareFetchResponse,
)

RECORD_LIMIT_MODE = 1  # the acquire mode in which max_records is strict


async def handle(ctx: Context, request: ShareFetchRequest) -> ShareFetchResponse:
    check_share_groups_enabled(ctx)
    member = session_key(request.group_id, request.member_id)
    manager = ctx.broker.sharing.manager
    if request.is_renew_ack and any(
        (request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms)
    ):
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "A request that renews locks must set max_bytes, min_bytes, max_records and max_wait_ms to 0.",
        )
    epoch = request.share_session_epoch
    partitions_in_request = requested_partitions(request.topics)
    has_acknowledgements = any(
        each.acknowledgement_batches for topic in request.topics for each in topic.partitions
    )
    if epoch == INITIAL_EPOCH:
        if has_acknowledgements:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, "A request that opens a share session cannot acknowledge records."
            )
        session = await open_session(ctx, request, partitions_in_request)
    else:
        forgotten = [
            (bytes(topic.topic_id), index)
            for topic in request.forgotten_topics_data
            for index in topic.partitions
        ]
        session = manager.sessions.update(member, epoch, partitions_in_request, forgotten)
    may_read = ctx.topic_authorizer(AclOperation.READ)
    codes: Mapping[TopicIdPartition, ErrorCode] = {}
    if has_acknowledgements:
        codes = await acknowledge(ctx, member, request.topics, request.is_renew_ack, may_read)
    rows: dict[TopicIdPartition, PartitionData] = {}
    if epoch == FINAL_EPOCH:
        await manager.close_session(member)
    elif not request.is_renew_ack:
        rows = await DelayedShareFetch(ctx, request, session, may_read).rows()
    for (topic_id, index), code in codes.items():
        row = rows.setdefault((topic_id, index), PartitionData(partition_index=index, records=b""))
        row.acknowledge_error_code = code
        row.acknowledge_error_message = code.meaning if code else None
    return build_response(ctx, rows, manager.settings(member.group_id).lock_ms)


async def open_session(
    ctx: Context, request: ShareFetchRequest, partitions_in_request: Sequence[TopicIdPartition]
) -> ShareSession:
    """Open a share session. If the cache is full, delay the error by max_wait_ms so that the client does not spin."""
    if ctx.connection.closed:  # Nothing would ever close the session.
        raise ApiError(ErrorCode.SHARE_SESSION_NOT_FOUND)
    member = session_key(request.group_id, request.member_id)
    try:
        return ctx.broker.sharing.manager.open_session(member, partitions_in_request, ctx.connection)
    except ApiError:
        await trio.sleep(max(0, request.max_wait_ms) / 1000)
        raise


class DelayedShareFetch:
    """One fetch, which polls its session's partitions until they have enough records.

    `may_read` is the result of `Context.topic_authorizer`.
    """

    def __init__(
        self,
        ctx: Context,
        request: ShareFetchRequest,
        session: ShareSession,
        may_read: Callable[[str], bool] | None,
    ) -> None:
        self._ctx = ctx
        self._manager = ctx.broker.sharing.manager
        self._group_id = request.group_id or ""
        self._may_read = may_read
        self._session = session
        self._partitions = session.rotated_partitions()
        self._visited: set[TopicIdPartition] = set()  # the partitions that the last attempt reached
        if ctx.quota_usage is not None:
            request = ctx.quota_usage.begin_fetch(request, False)
        self._max_bytes = min(request.max_bytes, ctx.broker.fetches.max_bytes)
        self._min_bytes = min(request.min_bytes, self._max_bytes)
        self._max_wait_ms = request.max_wait_ms
        self._acquire_request = AcquireRequest(
            request.member_id or "",
            request.max_records,
            request.share_acquire_mode == RECORD_LIMIT_MODE,
            max(1, request.batch_size),
        )
        self._isolation = self._manager.isolation(self._group_id)
        self._errors: dict[TopicIdPartition, ErrorCode] = {}

    async def rows(self) -> dict[TopicIdPartition, PartitionData]:
        """Return the entries of the partitions that have records or an error, or that are new in the session."""
        if self._max_wait_ms <= 0:
            self._min_bytes = 0
        rows = await self._try_acquire()
        if not rows and not self._cannot_wait:
            rows = await self._wait()
        for key, code in self._errors.items():
            rows[key] = error_row(self._ctx, key, code)
        for key in self._session.unreported & self._visited - rows.keys():
            rows[key] = PartitionData(partition_index=key[1], records=b"")
        self._session.unreported -= rows.keys()
        return rows

    @property
    def _cannot_wait(self) -> bool:
        """Whether waiting is pointless, because no records can arrive or the member must go to another leader."""
        return (
            self._max_wait_ms <= 0
            or self._acquire_request.max_records <= 0
            or len(self._errors) >= len(self._partitions)
            or any(code in LEADER_ERRORS for code in self._errors.values())
        )

    async def _wait(self) -> dict[TopicIdPartition, PartitionData]:
        ctx = self._ctx
        partitions = [each.partition for _, each in await self._open_partitions()]
        waiter = RequestWaiter(partitions, 1, ctx.broker.fetches.wakeup_queue, self._isolation)
        watched: set[OpenSharePartition] = set()
        with ExitStack() as cleanup:
            cleanup.callback(waiter.close)
            ctx.connection.when_ended(waiter.wake)
            with trio.move_on_after(self._max_wait_ms / 1000) as timeout:
                ctx.connection.when_evicted(timeout.cancel)
                while not ctx.connection.ended:
                    rows = await self._try_acquire(partial(self._watch, watched, cleanup, waiter))
                    if rows or self._cannot_wait:
                        return rows
                    await waiter.wait()
                    waiter.rearm(1)
            if ctx.connection.ended:
                return {}
            waiter.wake()  # Wake up through the queue, because thousands of fetches may time out at once.
            await waiter.wait()
            self._min_bytes = 0
            return await self._try_acquire()

    def _watch(
        self,
        watched: set[OpenSharePartition],
        cleanup: ExitStack,
        waiter: RequestWaiter,
        opened: OpenSharePartition,
    ) -> None:
        """Wake the waiter when the share partition has records again, or is closed."""
        if opened not in watched:
            watched.add(opened)
            opened.wakers[waiter.wake] = None
            cleanup.callback(opened.wakers.pop, waiter.wake, None)

    async def _open_partitions(self) -> list[tuple[TopicIdPartition, OpenSharePartition]]:
        """Return the share partitions that this broker leads, and record errors for the others."""
        turns = TimeSlice(self._ctx.broker.clock)
        opened = []
        self._errors.clear()
        for key in self._partitions:
            await turns.yield_if_due()
            try:
                self._authorize(key)
                opened.append((key, self._manager.get_or_open(self._group_id, key)))
            except PARTITION_ERRORS as error:
                self._errors[key] = read_error_code(error)
        return opened

    def _authorize(self, key: TopicIdPartition) -> None:
        """Raise ApiError unless the member may read the partition's topic."""
        if self._may_read is None:
            return
        topic_id, _ = key
        name = self._ctx.topic_name(topic_id)
        if name is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        if not self._may_read(name):
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    async def _try_acquire(
        self, watch: Callable[[OpenSharePartition], None] | None = None
    ) -> dict[TopicIdPartition, PartitionData]:
        """Acquire the available records if there are enough. `watch` is called for each partition before it is checked."""
        opened = await self._open_partitions()
        if watch is not None:
            for _, each in opened:
                watch(each)
        if (self._min_bytes > 1 or self._ctx.quota_usage is not None) and not await self._has_enough_bytes(
            opened
        ):
            return {}
        turns = TimeSlice(self._ctx.broker.clock)
        self._visited.clear()
        rows: dict[TopicIdPartition, PartitionData] = {}
        remaining_bytes = self._max_bytes
        remaining_records = self._acquire_request.max_records
        for key, each in opened:
            if remaining_records <= 0 or remaining_bytes <= 0:
                break
            await turns.yield_if_due()
            byte_count = self._max_bytes - remaining_bytes
            limit, inline_bytes = read_limits(
                self._ctx.connection, each.partition, remaining_bytes, byte_count
            )
            if limit <= 0:
                break

            self._visited.add(key)
            acquire_request = self._acquire_request._replace(max_records=remaining_records)
            try:
                records, acquired = self._manager.acquire(
                    each, acquire_request, limit, self._isolation, inline_bytes
                )
            except PARTITION_ERRORS as error:
                self._errors[key] = read_error_code(error)
                continue

            if isinstance(records, FileSlice):
                self._ctx.connection.allow_file_parts()
            if acquired:
                remaining_bytes -= len(records)
                remaining_records -= sum(last - first + 1 for first, last, _ in acquired)
                rows[key] = PartitionData(
                    partition_index=key[1],
                    records=records,
                    acquired_records=[
                        AcquiredRecords(first_offset=first, last_offset=last, delivery_count=count)
                        for first, last, count in acquired
                    ],
                )
        if rows and self._ctx.quota_usage is not None:
            self._ctx.quota_usage.charge_fetched(self._max_bytes - remaining_bytes)
        return rows

    async def _has_enough_bytes(self, opened: Sequence[tuple[TopicIdPartition, OpenSharePartition]]) -> bool:
        """Return whether min_bytes are available and the client's quota allows a response with records."""
        turns = TimeSlice(self._ctx.broker.clock)
        count = 0
        for key, each in opened:
            await turns.yield_if_due()
            try:
                count += self._manager.available_bytes(each, self._max_bytes - count, self._isolation)
            except PARTITION_ERRORS as error:
                self._errors[key] = read_error_code(error)
            if count >= self._max_bytes:
                break
        if count < self._min_bytes:
            return False
        if count and self._ctx.quota_usage is not None and self._ctx.quota_usage.throttle_fetch(0):
            self._max_wait_ms = 0  # respond now, with the throttle time
            return False
        return True


def error_row(ctx: Context, key: TopicIdPartition, code: ErrorCode) -> PartitionData:
    topic_id, index = key
    row = PartitionData(partition_index=index, error_code=code, error_message=code.meaning, records=b"")
    if code in LEADER_ERRORS:
        name = ctx.broker.metadata.image.topic_names.get(topic_id)
        record_rejection(ctx, name, index)
        leader, epoch = current_leader(ctx, name, index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
    return row


def build_response(
    ctx: Context, rows: Mapping[TopicIdPartition, PartitionData], lock_ms: int
) -> ShareFetchResponse:
    topics: dict[bytes, list[PartitionData]] = {}
    for (topic_id, _), row in rows.items():
        topics.setdefault(topic_id, []).append(row)
    leaders = {row.current_leader.leader_id for row in rows.values() if row.error_code in LEADER_ERRORS}
    return ShareFetchResponse(
        acquisition_lock_timeout_ms=lock_ms,
        responses=[
            ShareFetchableTopicResponse(topic_id=topic_id, partitions=each)
            for topic_id, each in topics.items()
        ],
        node_endpoints=node_endpoints(ctx, leaders, NodeEndpoint),
    )


def error_response(ctx: Context, request: ShareFetchRequest, error: ApiError) -> ShareFetchResponse:
    if error.code not in PER_PARTITION_ERRORS:
        return ShareFetchResponse(error_code=error.code, error_message=error.message or error.code.meaning)
    return build_response(
        ctx, {key: error_row(ctx, key, error.code) for key in requested_partitions(request.topics)}, 0
    )
