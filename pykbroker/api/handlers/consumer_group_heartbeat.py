"""ConsumerGroupHeartbeat (key 68): join or leave a consumer group, stay in it, and receive an assignment (KIP-848).

Versions: in v1 the client generates its member ID (KIP-1082), and may subscribe with a regular expression
that the broker evaluates.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.groups.group_heartbeats import has_many_topics, heartbeat_response
from pykbroker.api.groups.group_protocols import check_consumer_protocol
from pykbroker.api.security.operations import AclOperation
from pykbroker.base.machine.clock import random_uuid
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.uuids import format_uuid
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.pattern_matching import validate_pattern
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)

FIRST_WITH_CLIENT_MEMBER_ID = 1


@eager
async def handle(ctx: Context, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse:
    check_consumer_protocol(ctx)
    if request.subscribed_topic_regex:
        await ctx.run_in_task(check_pattern, ctx, request.subscribed_topic_regex)
    owned = await ctx.maybe_offload(owned_partitions, request.topic_partitions)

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
    result = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    return await ctx.maybe_offload(build_response, result, is_large=has_many_topics(result))


async def check_pattern(ctx: Context, expression: str) -> None:
    """Raise INVALID_REGULAR_EXPRESSION unless the subscription pattern is valid."""
    try:
        await validate_pattern(TimeSlice(ctx.broker.clock), expression)
    except ValueError as error:
        message = f"The regular expression {expression!r:.200} is invalid or unsupported: {error}"
        # librdkafka shows only the error code.
        ctx.warn_about_client(ctx.connection, f"rejected the subscription of {ctx.connection.peer}", message)
        raise ApiError(ErrorCode.INVALID_REGULAR_EXPRESSION, message) from error


def owned_partitions(rows: Sequence[TopicPartitions] | None) -> dict[bytes, frozenset[int]] | None:
    return None if rows is None else {bytes(row.topic_id): frozenset(row.partitions) for row in rows}


def build_response(result: GroupHeartbeatResult) -> ConsumerGroupHeartbeatResponse:
    return heartbeat_response(ConsumerGroupHeartbeatResponse, Assignment, TopicPartitions, result)


def error_response(
    _ctx: Context, _request: ConsumerGroupHeartbeatRequest, error: ApiError
) -> ConsumerGroupHeartbeatResponse:
    return build_response(GroupHeartbeatResult(error.code, error.message or error.code.meaning))
