"""ShareAcknowledge (key 79): a share group member accepts, releases or rejects acquired records (KIP-932).

The response is sent once the acknowledgements are durable, so they survive a leader change.

Versions: v2 can renew acquisition locks (KIP-1222).

Kafka counterpart: SharePartitionManager.acknowledge.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import LEADER_ERRORS, current_leader, node_endpoints
from pykbroker.api.security.operations import AclOperation
from pykbroker.api.sharing.share_requests import (
    PER_PARTITION_ERRORS,
    acknowledge,
    check_share_groups_enabled,
    requested_partitions,
    session_key,
)
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.sharing.sessions import FINAL_EPOCH, INITIAL_EPOCH
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.share_acknowledge import (
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
)


async def handle(ctx: Context, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse:
    check_share_groups_enabled(ctx)
    member = session_key(request.group_id, request.member_id)
    manager = ctx.broker.sharing.manager
    epoch = request.share_session_epoch
    if epoch == INITIAL_EPOCH:
        raise ApiError(
            ErrorCode.INVALID_SHARE_SESSION_EPOCH,
            "ShareAcknowledge cannot open a share session (epoch 0); send a ShareFetch first.",
        )
    manager.sessions.update(member, epoch)
    may_read = ctx.topic_authorizer(AclOperation.READ)
    codes = await acknowledge(ctx, member, request.topics, request.is_renew_ack, may_read)
    if epoch == FINAL_EPOCH:
        await manager.close_session(member)
    return build_response(ctx, codes, manager.settings(member.group_id).lock_ms)


def build_response(
    ctx: Context, codes: Mapping[TopicIdPartition, ErrorCode], lock_ms: int
) -> ShareAcknowledgeResponse:
    names = ctx.broker.metadata.image.topic_names
    topics: dict[bytes, list[PartitionData]] = {}
    leaders = set()
    for (topic_id, index), code in codes.items():
        row = PartitionData(
            partition_index=index, error_code=code, error_message=code.meaning if code else None
        )
        if code in LEADER_ERRORS:
            leader_id, epoch = current_leader(ctx, names.get(topic_id), index)
            row.current_leader = LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=epoch)
            leaders.add(leader_id)
        topics.setdefault(topic_id, []).append(row)
    return ShareAcknowledgeResponse(
        acquisition_lock_timeout_ms=lock_ms,
        responses=[
            ShareAcknowledgeTopicResponse(topic_id=topic_id, partitions=rows)
            for topic_id, rows in topics.items()
        ],
        node_endpoints=node_endpoints(ctx, leaders, NodeEndpoint),
    )


def error_response(
    ctx: Context, request: ShareAcknowledgeRequest, error: ApiError
) -> ShareAcknowledgeResponse:
    if error.code not in PER_PARTITION_ERRORS:
        return ShareAcknowledgeResponse(
            error_code=error.code, error_message=error.message or error.code.meaning
        )
    return build_response(ctx, dict.fromkeys(requested_partitions(request.topics), error.code), 0)
