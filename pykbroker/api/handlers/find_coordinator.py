"""FindCoordinator (key 10): which broker looks after a group or a transactional id.

The topic that holds their state is created by the first who asks, and the answer waits for it; Kafka answers
COORDINATOR_NOT_AVAILABLE and has the client ask again for a second or two. An emulation returns that error once.

Key types: 0 group; 1 transaction; 2 a partition of a share group, GROUP:TOPIC ID:PARTITION. v1: key type, error message. v3:
flexible. v4: many keys at once (KIP-699). v6: share groups (KIP-932).
"""

from __future__ import annotations

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.controller.duplicate_names import mentions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse

SHARE_PARTITION, FIRST_WITH_SHARES = 2, 6
TOPICS = {
    0: OFFSETS_TOPIC,
    1: TRANSACTION_STATE_TOPIC,
    SHARE_PARTITION: SHARE_GROUP_STATE_TOPIC,
}  # by key type
NO_NODE = -1
FEW = 50  # keys that are answered at once


def handle(ctx: Context, request: FindCoordinatorRequest) -> AtOnceOrLater[FindCoordinatorResponse]:
    topic = TOPICS.get(request.key_type) if is_known(ctx, request.key_type) else None
    if topic is not None and topic not in ctx.broker.metadata.image.topics:
        return create_and_answer(ctx, request, topic)
    if len(request.coordinator_keys) > FEW:
        return ctx.run_in_thread(answer, ctx, request)
    return answer(ctx, request)


async def create_and_answer(
    ctx: Context, request: FindCoordinatorRequest, topic: str
) -> FindCoordinatorResponse:
    await ctx.broker.controller.topic_auto_creation.ensure_coordinators(topic)
    if not ctx.broker.config.behavior.waits_for_coordinator:
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
    return await ctx.compute(answer, ctx, request)


def answer(ctx: Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse:
    if ctx.version >= 4:
        return FindCoordinatorResponse(
            coordinators=[
                coordinator(ctx, key, request.key_type) for key in mentions(request.coordinator_keys)
            ]
        )
    found = coordinator(ctx, request.key, request.key_type)
    return FindCoordinatorResponse(
        error_code=found.error_code,
        error_message=found.error_message or ErrorCode.NONE.name,
        node_id=found.node_id,
        host=found.host,
        port=found.port,
    )


def coordinator(ctx: Context, key: str, key_type: int) -> Coordinator:
    """One key's row."""
    try:
        node_id, host, port = locate(ctx, key, key_type)
    except ApiError as error:
        return refused(key, error)
    return Coordinator(key=key, node_id=node_id, host=host, port=port, error_code=0, error_message="")


def locate(ctx: Context, key: str, key_type: int) -> tuple[int, str, int]:
    """Broker id and address, as this client reaches it. Raises: ApiError."""
    if not is_known(ctx, key_type):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"there is no coordinator of type {key_type}")
    if key_type == SHARE_PARTITION and key.count(":") < 2:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, "the key of a share group's partition is GROUP:TOPIC ID:PARTITION"
        )
    image = ctx.broker.metadata.image
    topic = TOPICS[key_type]
    count = len(image.topics[topic].partitions) if topic in image.topics else 0
    partition = image.partition(topic, partition_of(key, count)) if count else None
    endpoint = ctx.endpoint(partition.leader) if partition is not None and partition.leader >= 0 else None
    if partition is None or endpoint is None:
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "its partition has no leader now")
    return partition.leader, endpoint[0], endpoint[1]


def is_known(ctx: Context, key_type: int) -> bool:
    if key_type == SHARE_PARTITION:
        return ctx.version >= FIRST_WITH_SHARES and bool(ctx.broker.feature_level("share.version"))
    return key_type in TOPICS


def refused(key: str, error: ApiError) -> Coordinator:
    return Coordinator(
        key=key,
        node_id=NO_NODE,
        host="",
        port=-1,
        error_code=error.code,
        error_message=error.message or error.code.meaning,
    )


def refuse(ctx: Context, request: FindCoordinatorRequest, error: ApiError) -> FindCoordinatorResponse:
    """The whole request failed."""
    if ctx.version >= 4:
        return FindCoordinatorResponse(coordinators=[refused(key, error) for key in request.coordinator_keys])
    row = refused(request.key, error)
    return FindCoordinatorResponse(
        error_code=row.error_code, error_message=row.error_message, node_id=NO_NODE, host="", port=-1
    )
