"""JoinGroup (key 11): join a classic group or its next generation. The response waits for the other members.

Versions: v1 adds the rebalance timeout. From v4 on, a new member first receives its member ID (KIP-394). v5 adds static
membership (KIP-345). v6 is flexible. v7 returns the protocol type and allows a null protocol name (KIP-559). v8 adds
the reason (KIP-800). v9 can make the leader skip the assignment (KIP-814).

Kafka counterpart: GroupMetadataManager.classicGroupJoin.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.core.groups.commands import Join, JoinProtocol, JoinResult
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember

KNOWN_ID_REQUIRED = 4
NULL_PROTOCOL_NAME = 7
SKIP_ASSIGNMENT = 9

MAX_PROTOCOLS = 1000  # Per member, because every join iterates over them. Real clients have one to three.


@eager
async def handle(ctx: Context, request: JoinGroupRequest) -> JoinGroupResponse:
    require_group_id(request.group_id)
    version = ctx.version
    if len(request.protocols) > MAX_PROTOCOLS:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"A member may list at most {MAX_PROTOCOLS} protocols.")
    command = Join(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        client_id=ctx.client_id or "",
        client_host="/" + ctx.connection.peer_host,  # Java's InetAddress format
        session_timeout_ms=request.session_timeout_ms,
        rebalance_timeout_ms=rebalance_timeout_ms(request),
        protocol_type=request.protocol_type,
        protocols=tuple(JoinProtocol(each.name, bytes(each.metadata)) for each in request.protocols),
        fresh_uuid="" if request.member_id else uuid_text(ctx.broker.clock),
        requires_known_id=version >= KNOWN_ID_REQUIRED,
        supports_skip_assignment=version >= SKIP_ASSIGNMENT,
        reason=request.reason,
    )
    ctx.connection.release_request()  # It waits for the other members, and the group keeps its data anyway.
    result = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    return await ctx.maybe_offload(build_response, version, result)


def rebalance_timeout_ms(request: JoinGroupRequest) -> int:
    """Return the rebalance timeout, or the session timeout if there is none, as in v0. KafkaJS sends 0 for none."""
    timeout_ms: int = request.rebalance_timeout_ms
    return timeout_ms if timeout_ms > 0 else request.session_timeout_ms


def build_response(version: int, result: JoinResult) -> JoinGroupResponse:
    name = result.protocol_name
    return JoinGroupResponse(
        error_code=result.error,
        generation_id=result.generation,
        protocol_type=result.protocol_type,
        protocol_name="" if name is None and version < NULL_PROTOCOL_NAME else name,
        leader=result.leader,
        skip_assignment=result.skip_assignment,
        member_id=result.member_id,
        members=[
            JoinGroupResponseMember(
                member_id=member.member_id, group_instance_id=member.instance_id, metadata=member.metadata
            )
            for member in result.members
        ],
    )


def error_response(ctx: Context, request: JoinGroupRequest, error: ApiError) -> JoinGroupResponse:
    return build_response(ctx.version, JoinResult(error.code, request.member_id))


def uuid_text(clock: Clock) -> str:
    """Return a random UUID in its 36-character form."""
    digits = random_uuid(clock).hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
