"""Fetch: read whole batches from each partition, wait for more if there are too few, leave out what a session knows.

What partitions give stands in api/fetch_reading.py. Fewer than min_bytes: the fetch waits until appends may have brought
them, for max_wait_ms at most, and reads again. An error, or a log that parts from the reader's, is answered at once; a
partition that is not known at all is not, or its reader would ask in a tight loop.

Versions: 0-1 want message sets of format v0, 2-3 of v1 (message_sets.py). 0-2 get no more than they ask for, not even a
first batch; 3: max_bytes for all partitions together. 4 record batches v2, isolation level. 5 log start offset; up to 5, a
storage error is told as NOT_LEADER_OR_FOLLOWER, which those clients retry. 7 sessions (KIP-227). 9 leader epoch (KIP-320).
10 zstd. 11 rack (KIP-392): a consumer may read from any replica, and may be sent to one that is nearer. 12 diverging epochs
(KIP-595). 13 topic ids (KIP-516). 16 current leader (KIP-951).

A replica id is a claim that any client can make. Only with the epoch of that broker's registration, which clients are not
told, is it a follower: it reads to the log's end, and what it asks for moves the high watermark. Any other such fetch is
refused.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import trio

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.fetch_reading import FIRST_WITH_BATCHES, UNKNOWN, Reading, find, reached, read, refused
from pykbroker.api.long_requests import settled
from pykbroker.api.partitions import FAILURES, LEADER_ERRORS, node_endpoints
from pykbroker.core.fetch_sessions import Answers, FetchPlan, SessionKey, SessionPartition, partitions_of
from pykbroker.errors import ApiError
from pykbroker.log.epochs import NO_EPOCH
from pykbroker.machine.turns import Turns
from pykbroker.server.partitions.fetch_waiters import FetchWaiter
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL
from wire.errors import ErrorCode
from wire.messages.fetch import (
    FetchableTopicResponse,
    FetchRequest,
    FetchResponse,
    NodeEndpoint,
    PartitionData,
    ReplicaState,
)

FIRST_WITH_BROKER_EPOCH = 15
OF_PARTITIONS = (*UNKNOWN, *LEADER_ERRORS, ErrorCode.TOPIC_AUTHORIZATION_FAILED)

READ_AT_ONCE = 50  # partitions; a thousand take 10 ms
LONG_ANSWER = 1000  # partitions; it is made beside the loop

new_topic = FetchableTopicResponse.cls
new_response = FetchResponse.cls


def handle(ctx: Context, request: FetchRequest) -> AtOnceOrLater[FetchResponse]:
    if ctx.is_long:
        return handle_long(ctx, request)
    return serve(ctx, request, partitions_of(request, ctx.version >= 13) if request.topics else {})


async def handle_long(ctx: Context, request: FetchRequest) -> FetchResponse:
    named = await ctx.run_in_thread(partitions_of, request, ctx.version >= 13)
    return await settled(serve(ctx, request, named))


def serve(
    ctx: Context, request: FetchRequest, named: Mapping[SessionKey, SessionPartition]
) -> AtOnceOrLater[FetchResponse]:
    broker, version = ctx.broker, ctx.version
    if request.isolation_level not in ISOLATION_LEVELS:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"there is no isolation level {request.isolation_level}")
    replica_id = request.replica_id if version < 15 else request.replica_state.replica_id
    follows = replica_id >= 0 and is_broker(ctx, request)
    if ctx.cost is not None:
        ctx.cost.begin_fetch(request, follows)
    plan = broker.fetches.sessions.begin(request, named, version >= 13, follows, broker.clock.monotonic_ms())
    if plan.error:
        return FetchResponse(error_code=int(plan.error))
    isolation = request.isolation_level
    if replica_id >= 0:
        if not follows:
            return refuse_follower(ctx, plan, replica_id)
        isolation = READ_ALL
        hear_follower(ctx, plan.partitions, request.replica_state)
    if len(plan.partitions) > READ_AT_ONCE or version < FIRST_WITH_BATCHES:
        return read_many(ctx, request, plan, isolation)
    reading = read(ctx, request, plan.partitions, isolation, Reading())
    if is_enough(ctx, request, reading):
        return answer(ctx, plan, reading)
    return wait(ctx, request, plan, reading, isolation)


async def read_many(ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int) -> FetchResponse:
    reading = await read_in_turns(ctx, request, plan.partitions, isolation)
    if is_enough(ctx, request, reading):
        return await answer_many(ctx, plan, reading)
    return await wait(ctx, request, plan, reading, isolation)


async def read_in_turns(
    ctx: Context, request: FetchRequest, partitions: Sequence[SessionPartition], isolation: int
) -> Reading:
    """As `read`, with others served in between if there are many."""
    if ctx.version < FIRST_WITH_BATCHES:
        from pykbroker.api.message_sets import read_message_sets

        return await read_message_sets(ctx, request, partitions)
    reading = read(ctx, request, partitions[:READ_AT_ONCE], isolation, Reading())
    for at in range(READ_AT_ONCE, len(partitions), READ_AT_ONCE):
        await trio.lowlevel.checkpoint()
        read(ctx, request, partitions[at : at + READ_AT_ONCE], isolation, reading)
    return reading


def is_broker(ctx: Context, request: FetchRequest) -> bool:
    """A follower names the epoch of its registration, which no client is told (KIP-903)."""
    if ctx.version < FIRST_WITH_BROKER_EPOCH:
        return False
    state = request.replica_state
    broker = ctx.broker.metadata.image.brokers.get(state.replica_id)
    return broker is not None and broker.epoch == state.replica_epoch


def hear_follower(ctx: Context, partitions: Sequence[SessionPartition], state: ReplicaState) -> None:
    """What it asks for says how far its logs go."""
    for wanted in partitions:
        try:
            partition = find(ctx, wanted)
            if wanted.current_leader_epoch != partition.leader_epoch or partition.followers is None:
                continue
            if record_follower_fetch(
                partition,
                state.replica_id,
                wanted.fetch_offset,
                wanted.log_start_offset,
                state.replica_epoch,
                max(NO_EPOCH, wanted.last_fetched_epoch),
            ):
                ctx.broker.follower_caught_up(partition)
        except FAILURES:
            continue  # it is told when the partition is read


def is_enough(ctx: Context, request: FetchRequest, reading: Reading) -> bool:
    return (
        reading.byte_count >= min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)
        or reading.at_once
        or not reading.watched
        or request.max_wait_ms <= 0
    )


def refuse(ctx: Context, request: FetchRequest, error: ApiError) -> FetchResponse:
    """The answer to a request of which nothing is served. What is wrong with partitions is told of each of them. Any other
    code stands in the answer itself from version 7 on, and with each partition up to 12."""
    code = int(error.code)
    of_partitions = error.code in OF_PARTITIONS
    topics = [
        FetchableTopicResponse(
            topic=topic.topic,
            topic_id=topic.topic_id,
            partitions=[
                PartitionData(
                    partition_index=asked.partition,
                    error_code=code,
                    high_watermark=-1,
                    last_stable_offset=-1,
                    records=b"",
                )
                for asked in topic.partitions
            ],
        )
        for topic in (request.topics if of_partitions or ctx.version < 13 else ())
    ]
    return FetchResponse(error_code=0 if of_partitions else code, responses=topics)


async def refuse_follower(ctx: Context, plan: FetchPlan, replica_id: int) -> FetchResponse:
    """No partition has a replica on that broker as far as we serve it."""
    reading = Reading()
    reading.at_once = True
    turns = Turns(ctx.broker.clock)
    for wanted in plan.partitions:
        await turns.others()
        try:
            find(ctx, wanted)
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {replica_id} does not replicate from here"
            )
        except FAILURES as error:
            reading.answers.append((wanted, refused(ctx, wanted, error)))
    return await answer_many(ctx, plan, reading)


async def wait(
    ctx: Context, request: FetchRequest, plan: FetchPlan, reading: Reading, isolation: int
) -> FetchResponse:
    """Answer when there is enough, or what there is at the deadline, or when the client has ended its stream."""
    wanted_bytes = min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)
    watched = [partition for partition, _ in reading.watched]
    until = trio.current_time() + request.max_wait_ms / 1000
    awakening = ctx.broker.fetches.awakening
    waiter = FetchWaiter(watched, wanted_bytes - reading.byte_count, awakening, isolation)
    try:
        with trio.move_on_at(until) as scope:
            ctx.connection.when_ended(waiter.wake)  # in line with the others: thousands may go at once
            while True:
                if isolation == READ_ALL and not reading.rests:
                    # A follower that finds nothing asks for a long wait, which is for partitions in which nothing moves.
                    usual_s = ctx.broker.config.integer("replica.fetch.wait.max.ms") / 1000
                    scope.deadline = min(until, trio.current_time() + usual_s)
                # Since the reading began other connections may have had their turn.
                if all(reached(partition, isolation) == seen for partition, seen in reading.watched):
                    await waiter.wait()
                reading = await read_in_turns(ctx, request, plan.partitions, isolation)
                if is_enough(ctx, request, reading) or ctx.connection.ended:
                    break
                waiter.rearm(wanted_bytes - reading.byte_count)
        if scope.cancelled_caught:
            waiter.wake()  # in line with the others, for thousands may have come, and be due, at once
            await waiter.wait()
            reading = await read_in_turns(ctx, request, plan.partitions, isolation)
    finally:
        waiter.close()
    return await answer_many(ctx, plan, reading)


def answer(ctx: Context, plan: FetchPlan, reading: Reading) -> FetchResponse:
    return response_of(ctx, reading.at_once, *finished(ctx, plan, reading))


async def answer_many(ctx: Context, plan: FetchPlan, reading: Reading) -> FetchResponse:
    found = finished(ctx, plan, reading)
    ctx.is_long = ctx.is_long or len(found[2]) > LONG_ANSWER
    return await ctx.compute(response_of, ctx, reading.at_once, *found)


def finished(ctx: Context, plan: FetchPlan, reading: Reading) -> tuple[ErrorCode, int, Answers]:
    """See `FetchSessions.finish`. Who is over his quota gets nothing now."""
    broker = ctx.broker
    if ctx.cost is not None and ctx.cost.holds_back(reading.byte_count):
        return broker.fetches.sessions.hold_back(plan)
    if reading.throttled_bytes:
        broker.replicas.throttles.sending.copied(reading.throttled_bytes, broker.clock.monotonic_ms())
    return broker.fetches.sessions.finish(
        plan, reading.answers, ctx.version >= 13, broker.clock.monotonic_ms()
    )


def response_of(
    ctx: Context, at_once: bool, error: ErrorCode, session_id: int, sent: Answers
) -> FetchResponse:
    response = new_response()
    response.error_code = int(error)
    response.session_id = session_id
    response.responses = by_topic(sent)
    if ctx.version >= 16 and at_once:
        leaders = {row.current_leader.leader_id for _, row in sent if row.error_code in LEADER_ERRORS}
        response.node_endpoints = node_endpoints(ctx, leaders, NodeEndpoint)
    return response


def by_topic(sent: Answers) -> list[FetchableTopicResponse]:
    """Neighbouring partitions of one topic share an entry; the order of the partitions stays."""
    topics = []
    last: str | bytes | None = None
    rows: list[PartitionData] = []
    for wanted, row in sent:
        key = wanted.key[0]
        if key != last:
            last, rows = key, []
            topic = new_topic()
            topic.topic = wanted.topic or ""
            topic.topic_id = wanted.topic_id
            topic.partitions = rows
            topics.append(topic)
        rows.append(row)
    return topics
