"""ShareAcknowledge (key 79): a share group member accepts, releases or rejects acquired records (KIP-932).

The response is sent once the acknowledgements are durable, so they survive a leader change.

Versions: v2 can renew acquisition locks (KIP-1222).

Kafka counterpart: SharePartitionManager.acknowledge.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.operations import AclOperation
from pykbroker.api.partitions import LEADER_ERRORS, current_leader, node_endpoints
from pykbroker.api.sharing import OF_PARTITIONS, acknowledge, check_served, places_of, sharer
from pykbroker.core.sharing.sessions import BEGIN, END
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicIdPartition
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
    check_served(ctx)
    member = sharer(request.group_id, request.member_id)
    manager = ctx.broker.sharing.leader
    epoch = request.share_session_epoch
    if epoch == BEGIN:
        raise ApiError(
            ErrorCode.INVALID_SHARE_SESSION_EPOCH,
            "ShareAcknowledge cannot open a share session (epoch 0); send a ShareFetch first.",
        )
    manager.sessions.go_on(member, epoch)
    may_read = ctx.allowed_topics(AclOperation.READ)
    codes = await acknowledge(ctx, member, request.topics, request.is_renew_ack, may_read)
    if epoch == END:
        await manager.end_session(member)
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


def refuse(ctx: Context, request: ShareAcknowledgeRequest, error: ApiError) -> ShareAcknowledgeResponse:
    if error.code not in OF_PARTITIONS:
        return ShareAcknowledgeResponse(
            error_code=error.code, error_message=error.message or error.code.meaning
        )
    return build_response(ctx, dict.fromkeys(places_of(request.topics), error.code), 0)
