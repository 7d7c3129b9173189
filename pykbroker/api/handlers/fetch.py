"""Fetch (key 1): read record batches for consumers and followers, waiting until there are enough.

api/fetch_reading.py reads the partitions. If fewer than min_bytes are available, the fetch waits for appends, at most for
max_wait_ms, and reads again. An error or a diverging epoch is returned at once. The exception is an unknown partition,
which a consumer would otherwise retry in a tight loop. In a fetch session, the response omits unchanged partitions.

Any client can send a replica ID. The request counts as a follower's only if it also has that broker's epoch, which
clients are never sent. A follower reads up to the log end offset, and its fetch offset advances the high watermark. Any
other fetch with a replica ID is rejected.

A follower fetches once for each acks=all request, and most of its partitions are idle. Recording those changes only the
time of their last fetch, so a session does that once per `IDLE_RECORD_INTERVAL_MS`. A fetch that omits it waits no longer
than that interval, so that the next one follows soon.

Versions:

- v0 to v3 return message sets (message_sets.py). Up to v2 the size limit applies even to the first batch. v3 adds
  max_bytes.
- v4 adds record batches and the isolation level, and v5 the log start offset.
- v6 can return KAFKA_STORAGE_ERROR. Older clients get NOT_LEADER_OR_FOLLOWER, which they retry.
- v7 adds fetch sessions (KIP-227), v9 the leader epoch (KIP-320), and v10 zstd.
- v11 lets a consumer read from any replica, and may redirect it to one in its rack (KIP-392).
- v12 adds diverging epochs (KIP-595), v13 topic IDs (KIP-516), and v16 the current leader (KIP-951).

Kafka counterpart: ReplicaManager.fetchMessages and DelayedFetch.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import TypeVar

import trio

from pykbroker.api.context import Context, MaybeAwaitable
from pykbroker.api.delayed_operations import DelayedOperation
from pykbroker.api.fetch_reading import (
    FIRST_WITH_BATCHES,
    FIRST_WITH_CURRENT_LEADER,
    FIRST_WITH_TOPIC_IDS,
    UNKNOWN_TOPIC_ERRORS,
    FetchPass,
    error_row,
    find_partition,
    read_partitions,
    skip_idle,
)
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.message_sets import read_message_sets
from pykbroker.api.partitions import LEADER_ERRORS, PARTITION_ERRORS, node_endpoints
from pykbroker.core.fetch_sessions import (
    NO_SESSION,
    FetchPlan,
    PartitionResponses,
    SessionKey,
    SessionPartition,
    record_sent,
    requested_partitions,
    restore_sent,
)
from pykbroker.errors import ApiError
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.machine.time_slice import TimeSlice
from pykbroker.server.partitions.cold_reads import LOAD_ROUNDS
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL
from pykbroker.server.partitions.waiters import FetchWaiter
from wire.errors import ErrorCode
from wire.messages.fetch import (
    FetchableTopicResponse,
    FetchRequest,
    FetchResponse,
    NodeEndpoint,
    PartitionData,
    ReplicaState,
)

T = TypeVar("T")

FIRST_WITH_BROKER_EPOCH = 15
PER_PARTITION_ERRORS = (*UNKNOWN_TOPIC_ERRORS, *LEADER_ERRORS, ErrorCode.TOPIC_AUTHORIZATION_FAILED)

PARTITIONS_PER_YIELD = 50  # reading 1,000 partitions takes 10 ms
IDLE_RECORD_INTERVAL_MS = 100
MAX_INLINE_PARTITIONS = 1000  # a larger response is built in a worker thread

new_topic = FetchableTopicResponse.cls
new_response = FetchResponse.cls


def handle(ctx: Context, request: FetchRequest) -> MaybeAwaitable[FetchResponse]:
    if ctx.is_large:
        return handle_large(ctx, request)
    return fetch(
        ctx,
        request,
        requested_partitions(request, ctx.version >= FIRST_WITH_TOPIC_IDS) if request.topics else {},
    )


async def handle_large(ctx: Context, request: FetchRequest) -> FetchResponse:
    requested_by_key = await ctx.run_in_thread(
        requested_partitions, request, ctx.version >= FIRST_WITH_TOPIC_IDS
    )
    return await maybe_await(fetch(ctx, request, requested_by_key))


def fetch(
    ctx: Context, request: FetchRequest, requested_by_key: Mapping[SessionKey, SessionPartition]
) -> MaybeAwaitable[FetchResponse]:
    broker = ctx.broker
    version = ctx.version
    if request.isolation_level not in ISOLATION_LEVELS:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Unknown isolation level {request.isolation_level}; expected 0 or 1."
        )
    replica_id = request.replica_id if version < FIRST_WITH_BROKER_EPOCH else request.replica_state.replica_id
    is_follower = replica_id >= 0 and has_valid_broker_epoch(ctx, request)
    if ctx.quota_usage is not None:
        request = ctx.quota_usage.begin_fetch(request, is_follower)
    plan = broker.fetches.sessions.begin(
        request, requested_by_key, version >= FIRST_WITH_TOPIC_IDS, is_follower, broker.clock.monotonic_ms()
    )
    if plan.error:
        return FetchResponse(error_code=int(plan.error))
    isolation = request.isolation_level
    if replica_id >= 0:
        if not is_follower:
            return reject_follower(ctx, plan, replica_id)
        isolation = READ_ALL
        if ctx.follower_progress:
            restore_sent(plan.partitions, ctx.follower_progress)
            ctx.follower_progress = None
        update_follower_state(ctx, partitions_to_record(ctx, request, plan), request.replica_state)
    fetch_pass = read_at_once(ctx, request, plan, isolation, skips_cold=True)
    if fetch_pass is None:
        return fetch_in_chunks(ctx, request, plan, isolation)
    if fetch_pass.cold:
        return load_and_fetch(ctx, request, plan, isolation, fetch_pass)
    if can_complete(ctx, request, fetch_pass):
        return respond(ctx, plan, fetch_pass)
    return DelayedFetch(ctx, request, plan, fetch_pass, isolation)


def read_at_once(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int, skips_cold: bool = False
) -> FetchPass | None:
    """Read the partitions, or return None if that would keep the event loop too long."""
    fetch_pass = FetchPass(skips_cold)
    changed = skip_idle(ctx, plan.partitions, isolation, fetch_pass) if plan.session else plan.partitions
    if len(changed) > PARTITIONS_PER_YIELD or ctx.version < FIRST_WITH_BATCHES:
        return None
    return read_partitions(ctx, request, changed, isolation, fetch_pass)


async def fetch_in_chunks(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int
) -> FetchResponse:
    fetch_pass = await read_in_chunks(ctx, request, plan.partitions, isolation, skips_cold=True)
    return await load_and_fetch(ctx, request, plan, isolation, fetch_pass)


async def load_and_fetch(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int, fetch_pass: FetchPass
) -> FetchResponse:
    """Load the cold data that `fetch_pass` has skipped, and read again. Then respond, or wait for more records."""
    rounds_left = LOAD_ROUNDS
    while fetch_pass.cold:
        fetch_pass.responses.clear()  # They would keep memory and files during the wait.
        is_loaded = await ctx.broker.replicas.options.cold_data.load(fetch_pass.cold)
        rounds_left -= 1
        skips_cold = is_loaded and rounds_left > 0
        fetch_pass = await read_in_chunks(ctx, request, plan.partitions, isolation, skips_cold)
    if can_complete(ctx, request, fetch_pass):
        return await respond_offloaded(ctx, plan, fetch_pass)
    return await DelayedFetch(ctx, request, plan, fetch_pass, isolation)


async def read_in_chunks(
    ctx: Context,
    request: FetchRequest,
    partitions: Sequence[SessionPartition],
    isolation: int,
    skips_cold: bool = False,
) -> FetchPass:
    """Read the partitions in chunks, letting other tasks run in between."""
    if ctx.version < FIRST_WITH_BATCHES:
        return await read_message_sets(ctx, request, partitions)
    fetch_pass = FetchPass(skips_cold)
    if request.session_epoch > 0:
        partitions = skip_idle(ctx, partitions, isolation, fetch_pass)
    read_partitions(ctx, request, partitions[:PARTITIONS_PER_YIELD], isolation, fetch_pass)
    for at in range(PARTITIONS_PER_YIELD, len(partitions), PARTITIONS_PER_YIELD):
        await trio.lowlevel.checkpoint()
        read_partitions(ctx, request, partitions[at : at + PARTITIONS_PER_YIELD], isolation, fetch_pass)
    return fetch_pass


def has_valid_broker_epoch(ctx: Context, request: FetchRequest) -> bool:
    """Return whether the request has the broker epoch of its replica ID, which proves that it is a follower's (KIP-903)."""
    if ctx.version < FIRST_WITH_BROKER_EPOCH:
        return False
    state = request.replica_state
    broker = ctx.broker.metadata.image.brokers.get(state.replica_id)
    return broker is not None and broker.epoch == state.replica_epoch


def partitions_to_record(ctx: Context, request: FetchRequest, plan: FetchPlan) -> list[SessionPartition]:
    """Return the partitions whose fetch offsets must be recorded now. If that omits some, shorten the request's wait."""
    session = plan.session
    now_ms = ctx.broker.clock.monotonic_ms()
    if session is None:
        return plan.partitions
    if now_ms - session.recorded_ms < IDLE_RECORD_INTERVAL_MS:
        active = [each for each in plan.partitions if each.idle_isolation != READ_ALL]
        if len(active) < len(plan.partitions):
            request.max_wait_ms = min(request.max_wait_ms, IDLE_RECORD_INTERVAL_MS)
            return active
    session.recorded_ms = now_ms
    return plan.partitions


def update_follower_state(ctx: Context, partitions: Sequence[SessionPartition], state: ReplicaState) -> None:
    """Record the follower's fetch offsets as its log end offsets."""
    for requested in partitions:
        try:
            partition = find_partition(ctx, requested)
            if requested.current_leader_epoch != partition.leader_epoch or partition.followers is None:
                continue
            if record_follower_fetch(
                partition,
                state.replica_id,
                requested.fetch_offset,
                requested.log_start_offset,
                state.replica_epoch,
                max(NO_EPOCH, requested.last_fetched_epoch),
                requested.sent_high_watermark,
            ):
                ctx.broker.follower_caught_up(partition)
        except PARTITION_ERRORS:
            continue  # the read reports the error


def can_complete(ctx: Context, request: FetchRequest, fetch_pass: FetchPass) -> bool:
    return (
        fetch_pass.available_bytes >= min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)
        or fetch_pass.respond_now
        or not (fetch_pass.watched or fetch_pass.skipped)
        or request.max_wait_ms <= 0
    )


def error_response(ctx: Context, request: FetchRequest, error: ApiError) -> FetchResponse:
    """Build the response to a request that failed as a whole.

    An error about partitions is reported for each of them. Any other error is reported at the top level from v7 on, and
    for each partition up to v12.
    """
    code = int(error.code)
    per_partition = error.code in PER_PARTITION_ERRORS
    topics = [
        FetchableTopicResponse(
            topic=topic.topic,
            topic_id=topic.topic_id,
            partitions=[
                PartitionData(
                    partition_index=requested.partition,
                    error_code=code,
                    high_watermark=-1,
                    last_stable_offset=-1,
                    records=b"",
                )
                for requested in topic.partitions
            ],
        )
        for topic in (request.topics if per_partition or ctx.version < FIRST_WITH_TOPIC_IDS else ())
    ]
    return FetchResponse(error_code=0 if per_partition else code, responses=topics)


async def reject_follower(ctx: Context, plan: FetchPlan, replica_id: int) -> FetchResponse:
    """Fail every partition of a fetch whose replica ID lacks the right broker epoch."""
    fetch_pass = FetchPass()
    fetch_pass.respond_now = True
    turns = TimeSlice(ctx.broker.clock)
    for requested in plan.partitions:
        await turns.yield_if_due()
        try:
            find_partition(ctx, requested)
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, f"Broker {replica_id} is not a follower of this partition."
            )
        except PARTITION_ERRORS as error:
            fetch_pass.responses.append((requested, error_row(ctx, requested, error)))
    return await respond_offloaded(ctx, plan, fetch_pass)


class WaitingFetch(DelayedOperation[T]):
    """A fetch that waits. The connection keeps its waiter, because the next fetch usually has the same partitions."""

    ctx: Context

    def watch_partitions(
        self, partitions: set[Partition], isolation: int, on_resume: Callable[[], None] | None
    ) -> None:
        """Wait for any new byte."""
        ctx = self.ctx
        waiter = self.ctx.fetch_waiter
        if waiter is None or not waiter.reuse(partitions, isolation, on_resume):
            queue = ctx.broker.fetches.wakeup_queue
            waiter = ctx.fetch_waiter = FetchWaiter(partitions, 1, queue, isolation, on_resume)
        self.waiter = waiter

    def watch_connection(self) -> None:
        """Wake up when the connection ends or expires the request. Call this last, because `rearm` would undo a wakeup."""
        # Wake up through the queue, because thousands of clients may disconnect at once.
        self.ctx.connection.when_ended(self.waiter.wake)
        self.ctx.connection.on_expire = self.expire

    def finish(self) -> None:
        if self.ctx.connection.closed:
            self.waiter.close()
        else:
            self.waiter.suspend()


class DelayedFetch(WaitingFetch[FetchResponse]):
    """A fetch that responds when there are enough bytes, when max_wait_ms has passed, or when the client closes its side."""

    def __init__(
        self, ctx: Context, request: FetchRequest, plan: FetchPlan, fetch_pass: FetchPass, isolation: int
    ) -> None:
        self.ctx = ctx
        self.request = request
        self.plan = plan
        self.isolation = isolation
        self._first_pass = fetch_pass
        self._min_bytes = min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        fetch_pass = self._first_pass
        del self._first_pass
        watched = {partition for partition, _ in fetch_pass.watched}
        watched.update(fetch_pass.skipped)
        self._last_deadline = trio.current_time() + self.request.max_wait_ms / 1000
        self.deadline = self._last_deadline
        self.watch_partitions(watched, self.isolation, on_resume)
        self._wait_again(fetch_pass)
        self.watch_connection()

    def _wait_again(self, fetch_pass: FetchPass) -> None:
        self.waiter.rearm(self._min_bytes - fetch_pass.available_bytes)
        if self.isolation == READ_ALL and not fetch_pass.is_idle:
            # An idle follower requests a long wait, which applies only while none of its partitions changes.
            normal_wait_s = self.ctx.broker.config.integer("replica.fetch.wait.max.ms") / 1000
            self.deadline = min(self._last_deadline, trio.current_time() + normal_wait_s)
        if has_changed(fetch_pass):  # Other connections may have run since the read began.
            self.waiter.wake()

    def try_complete(self) -> FetchResponse | Coroutine[object, None, FetchResponse | None] | None:
        fetch_pass = read_at_once(self.ctx, self.request, self.plan, self.isolation)
        if fetch_pass is None:
            return self._try_in_chunks()
        return respond(self.ctx, self.plan, fetch_pass) if self._ends_with(fetch_pass) else None

    async def _try_in_chunks(self) -> FetchResponse | None:
        fetch_pass = await read_in_chunks(self.ctx, self.request, self.plan.partitions, self.isolation)
        if not self._ends_with(fetch_pass):
            return None
        self.waiter.close()
        return await respond_offloaded(self.ctx, self.plan, fetch_pass)

    def _ends_with(self, fetch_pass: FetchPass) -> bool:
        if (
            self.is_expired
            or self.ctx.connection.ended
            or can_complete(self.ctx, self.request, fetch_pass)
            or self.waiter.has_closed_partition()
        ):
            return True
        self._wait_again(fetch_pass)
        return False


def has_changed(fetch_pass: FetchPass) -> bool:
    for partition, seen in fetch_pass.skipped.items():
        if partition.log.version != seen or partition.in_doubt:
            return True
    return any(partition.log.version != seen for partition, seen in fetch_pass.watched)


def respond(ctx: Context, plan: FetchPlan, fetch_pass: FetchPass) -> FetchResponse:
    error, session_id, responses = finish_session(ctx, plan, fetch_pass)
    return build_response(ctx, fetch_pass.respond_now, error, session_id, responses)


async def respond_offloaded(ctx: Context, plan: FetchPlan, fetch_pass: FetchPass) -> FetchResponse:
    error, session_id, responses = finish_session(ctx, plan, fetch_pass)
    if len(responses) > MAX_INLINE_PARTITIONS:
        ctx.is_large = True
    return await ctx.maybe_offload(build_response, ctx, fetch_pass.respond_now, error, session_id, responses)


def finish_session(
    ctx: Context, plan: FetchPlan, fetch_pass: FetchPass
) -> tuple[ErrorCode, int, PartitionResponses]:
    """Update the fetch session and return what to send. A client over its quota gets no records."""
    broker = ctx.broker
    if ctx.quota_usage is not None and ctx.quota_usage.throttle_fetch(fetch_pass.byte_count):
        return broker.fetches.sessions.finish_throttled(plan)
    if plan.privileged or (plan.session is not None and plan.session.privileged):
        ctx.connection.record_replicated(fetch_pass.byte_count)
    if fetch_pass.throttled_bytes:
        broker.replicas.throttles.sending.record(fetch_pass.throttled_bytes, broker.clock.monotonic_ms())
    error, session_id, responses = broker.fetches.sessions.finish(
        plan, fetch_pass.responses, ctx.version >= FIRST_WITH_TOPIC_IDS, broker.clock.monotonic_ms()
    )
    if plan.privileged and session_id == NO_SESSION:
        ctx.follower_progress = record_sent(responses)
    return error, session_id, responses


def build_response(
    ctx: Context, respond_now: bool, error: ErrorCode, session_id: int, responses: PartitionResponses
) -> FetchResponse:
    response = response_of(error, session_id, by_topic(responses))
    if ctx.version >= FIRST_WITH_CURRENT_LEADER and respond_now:
        leaders = {row.current_leader.leader_id for _, row in responses if row.error_code in LEADER_ERRORS}
        response.node_endpoints = node_endpoints(ctx, leaders, NodeEndpoint)
    return response


def response_of(error: ErrorCode, session_id: int, topics: list[FetchableTopicResponse]) -> FetchResponse:
    response = new_response()
    response.error_code = int(error)
    response.session_id = session_id
    response.responses = topics
    return response


def topic_of(name: str, topic_id: bytes, rows: list[PartitionData]) -> FetchableTopicResponse:
    return new_topic(name, topic_id, rows)


def by_topic(responses: PartitionResponses) -> list[FetchableTopicResponse]:
    """Group consecutive partitions of the same topic, keeping the order of the partitions."""
    topics = []
    last: str | bytes | None = None
    rows: list[PartitionData] = []
    for requested, row in responses:
        key = requested.key[0]
        if key != last:
            last = key
            rows = []
            topics.append(topic_of(requested.topic or "", requested.topic_id, rows))
        rows.append(row)
    return topics
