"""ConsumerGroupHeartbeat (key 68): join or leave a consumer group, stay in it, and receive an assignment (KIP-848).

Versions: in v1 the client generates its member ID (KIP-1082), and may subscribe with a regular expression that the
broker evaluates.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.api.context import Context, MaybeAwaitable
from pykbroker.api.group_heartbeats import has_many_topics, heartbeat_response
from pykbroker.api.group_protocols import check_consumer_protocol
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.operations import AclOperation
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.errors import ApiError
from pykbroker.machine.clock import random_uuid
from pykbroker.machine.time_slice import TimeSlice
from pykbroker.server.coordinators.pattern_matching import validate_pattern
from pykbroker.uuids import format_uuid
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)

FIRST_WITH_CLIENT_MEMBER_ID = 1


def handle(
    ctx: Context, request: ConsumerGroupHeartbeatRequest
) -> MaybeAwaitable[ConsumerGroupHeartbeatResponse]:
    check_consumer_protocol(ctx)
    if ctx.is_large or request.subscribed_topic_regex:
        return handle_slowly(ctx, request)
    return submit(ctx, request, owned_partitions(request.topic_partitions))


async def check_pattern(ctx: Context, expression: str) -> None:
    """Raise INVALID_REGULAR_EXPRESSION unless the subscription pattern is valid."""
    try:
        await validate_pattern(TimeSlice(ctx.broker.clock), expression)
    except ValueError as error:
        message = f"The regular expression {expression!r:.200} is invalid or unsupported: {error}"
        # librdkafka shows only the error code.
        ctx.warn_about_client(ctx.connection, f"rejected the subscription of {ctx.connection.peer}", message)
        raise ApiError(ErrorCode.INVALID_REGULAR_EXPRESSION, message) from error


async def handle_slowly(
    ctx: Context, request: ConsumerGroupHeartbeatRequest
) -> ConsumerGroupHeartbeatResponse:
    if request.subscribed_topic_regex:
        await check_pattern(ctx, request.subscribed_topic_regex)
    owned = await ctx.maybe_offload(owned_partitions, request.topic_partitions)
    return await maybe_await(submit(ctx, request, owned))


def submit(
    ctx: Context, request: ConsumerGroupHeartbeatRequest, owned: dict[bytes, frozenset[int]] | None
) -> MaybeAwaitable[ConsumerGroupHeartbeatResponse]:
    needs_id = (
        ctx.version < FIRST_WITH_CLIENT_MEMBER_ID and not request.member_id and not request.member_epoch
    )
    command = ConsumerHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        client_id=ctx.client_id or "",
        client_host="/" + ctx.connection.peer_host,  # Java's InetAddress format
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topics=request.subscribed_topic_names,
        pattern=request.subscribed_topic_regex,
        assignor=request.server_assignor,
        owned=owned,
        fresh_id=format_uuid(random_uuid(ctx.broker.clock)) if needs_id else "",
        can_describe=ctx.topic_authorizer(AclOperation.DESCRIBE),
    )
    return ctx.call_coordinator(ctx.broker.groups, request.group_id, command, build_response, has_many_topics)


def owned_partitions(rows: Sequence[TopicPartitions] | None) -> dict[bytes, frozenset[int]] | None:
    return None if rows is None else {bytes(row.topic_id): frozenset(row.partitions) for row in rows}


def build_response(result: GroupHeartbeatResult) -> ConsumerGroupHeartbeatResponse:
    return heartbeat_response(ConsumerGroupHeartbeatResponse, Assignment, TopicPartitions, result)


def error_response(
    _ctx: Context, _request: ConsumerGroupHeartbeatRequest, error: ApiError
) -> ConsumerGroupHeartbeatResponse:
    return build_response(GroupHeartbeatResult(error.code, error.message or error.code.meaning))
