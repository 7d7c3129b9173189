"""Build the response of a Fetch from its last pass, and record in its session what is sent."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.fetching.reading import FetchPass
from pykbroker.api.fetching.request import FIRST_WITH_CURRENT_LEADER, FIRST_WITH_TOPIC_IDS
from pykbroker.api.fetching.rows import error_row
from pykbroker.api.metadata.stranded_clients import record_fetch
from pykbroker.api.partitions.partition_results import LEADER_ERRORS, node_endpoints
from pykbroker.core.fetch_sessions import NO_SESSION, PartitionResponses, record_sent
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.fetch import FetchableTopicResponse, FetchResponse, NodeEndpoint, PartitionData

MAX_INLINE_PARTITIONS = 1000  # a larger response is built in a worker thread

new_topic = FetchableTopicResponse.cls
new_response = FetchResponse.cls


@eager
async def respond(fetch_pass: FetchPass) -> FetchResponse:
    ctx = fetch_pass.fetch.ctx
    if fetch_pass.unchecked:
        await fetch_pass.check_records()
    error, session_id, responses = finish_session(fetch_pass)
    if len(responses) > MAX_INLINE_PARTITIONS:
        return await ctx.run_in_thread(
            build_response, ctx, fetch_pass.has_error, error, session_id, responses
        )
    return build_response(ctx, fetch_pass.has_error, error, session_id, responses)


def finish_session(fetch_pass: FetchPass) -> tuple[ErrorCode, int, PartitionResponses]:
    """Update the fetch session and return what to send. A client over its quota gets no records."""
    ctx = fetch_pass.fetch.ctx
    plan = fetch_pass.fetch.plan
    broker = ctx.broker
    if ctx.quota_usage is not None and ctx.quota_usage.throttle_fetch(fetch_pass.byte_count):
        return broker.fetches.sessions.finish_throttled(plan)
    if not plan.privileged and broker.replicas.options.session_may_have_expired():
        record_fetch(ctx, fetch_pass.readable_partitions())
    if fetch_pass.cut_off or ctx.client.has_fetched_nothing:
        reject_stranded_consumer(ctx, fetch_pass)
    if plan.privileged:
        ctx.connection.record_replicated(fetch_pass.byte_count)
    if fetch_pass.throttled_bytes:
        broker.replicas.throttles.sending.record(fetch_pass.throttled_bytes, broker.clock.monotonic_ms())
    error, session_id, responses = broker.fetches.sessions.finish(
        plan, fetch_pass.responses, ctx.version >= FIRST_WITH_TOPIC_IDS, broker.clock.monotonic_ms()
    )
    if plan.privileged and session_id == NO_SESSION:
        ctx.client.follower_progress = record_sent(responses)
    return error, session_id, responses


def reject_stranded_consumer(ctx: Context, fetch_pass: FetchPass) -> None:
    """Apply rule 2 of api/metadata/stranded_clients.py to the last pass of a Fetch."""
    has_nothing = bool(fetch_pass.cut_off) and not fetch_pass.byte_count
    if has_nothing and ctx.client.has_fetched_nothing:
        error = ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        for position in fetch_pass.cut_off:
            requested, _ = fetch_pass.responses[position]
            fetch_pass.responses[position] = requested, error_row(ctx, requested, error)
    ctx.client.has_fetched_nothing = has_nothing


def build_response(
    ctx: Context, has_error: bool, error: ErrorCode, session_id: int, responses: PartitionResponses
) -> FetchResponse:
    response = response_of(error, session_id, by_topic(responses))
    if ctx.version >= FIRST_WITH_CURRENT_LEADER and has_error:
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
