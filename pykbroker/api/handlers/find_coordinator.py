"""FindCoordinator (key 10): find the coordinator of a group, a transactional ID or a share partition.

The first request creates the coordinator's internal topic and waits for it. Kafka returns COORDINATOR_NOT_AVAILABLE
instead, and clients retry for a second or two. An emulation returns that error once.

The key types are 0 (group), 1 (transaction) and 2 (share partition, with the key GROUP:TOPIC_ID:PARTITION).

Versions: v1 adds the key type and error messages. v3 is flexible. v4 takes several keys (KIP-699). v6
adds share partitions (KIP-932).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.security.operations import FIRST_WITH_SHARE_KEYS, SHARE_KEY_TYPE
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.controller.duplicate_names import limit_duplicates
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse

# The coordinator's topic, by key type.
TOPICS = {0: OFFSETS_TOPIC, 1: TRANSACTION_STATE_TOPIC, SHARE_KEY_TYPE: SHARE_GROUP_STATE_TOPIC}
NO_NODE = -1
MAX_INLINE_KEYS = 50  # more are looked up in a worker thread


@eager
async def handle(ctx: Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse:
    topic = TOPICS.get(request.key_type) if is_supported_key_type(ctx, request.key_type) else None
    if topic is not None and topic not in ctx.broker.metadata.image.topics:
        await ctx.run_in_task(ctx.broker.controller.topic_auto_creation.ensure_coordinators, topic)
        if not ctx.broker.config.behavior.waits_for_coordinator:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
    is_large = len(request.coordinator_keys) > MAX_INLINE_KEYS
    return await ctx.maybe_offload(build_response, ctx, request, is_large=is_large)


def build_response(ctx: Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse:
    if ctx.version >= 4:
        return FindCoordinatorResponse(
            coordinators=[
                coordinator_row(ctx, key, request.key_type)
                for key in limit_duplicates(request.coordinator_keys)
            ]
        )
    row = coordinator_row(ctx, request.key, request.key_type)
    return FindCoordinatorResponse(
        error_code=row.error_code,
        error_message=row.error_message or ErrorCode.NONE.name,
        node_id=row.node_id,
        host=row.host,
        port=row.port,
    )


def coordinator_row(ctx: Context, key: str, key_type: int) -> Coordinator:
    try:
        node_id, host, port = locate(ctx, key, key_type)
    except ApiError as error:
        return error_row(key, error)
    return Coordinator(key=key, node_id=node_id, host=host, port=port, error_code=0, error_message="")


def locate(ctx: Context, key: str, key_type: int) -> tuple[int, str, int]:
    """Return the coordinator's broker ID, and its host and port on this client's listener, or raise ApiError."""
    if not is_supported_key_type(ctx, key_type):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unsupported coordinator key type {key_type}.")
    if key_type == SHARE_KEY_TYPE and key.count(":") < 2:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, "A share partition key must have the format GROUP:TOPIC_ID:PARTITION."
        )
    image = ctx.broker.metadata.image
    topic = TOPICS[key_type]
    count = len(image.topics[topic].partitions) if topic in image.topics else 0
    partition = image.partition(topic, partition_of(key, count)) if count else None
    endpoint = ctx.endpoint(partition.leader) if partition is not None and partition.leader >= 0 else None
    if partition is None or endpoint is None:
        raise ApiError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE,
            f"The coordinator is not available: its partition of {topic} has no leader on this listener.",
        )
    return partition.leader, endpoint[0], endpoint[1]


def is_supported_key_type(ctx: Context, key_type: int) -> bool:
    if key_type == SHARE_KEY_TYPE:
        return ctx.version >= FIRST_WITH_SHARE_KEYS and bool(ctx.broker.feature_level("share.version"))
    return key_type in TOPICS


def error_row(key: str, error: ApiError) -> Coordinator:
    return Coordinator(
        key=key,
        node_id=NO_NODE,
        host="",
        port=-1,
        error_code=error.code,
        error_message=error.message or error.code.meaning,
    )


def error_response(ctx: Context, request: FindCoordinatorRequest, error: ApiError) -> FindCoordinatorResponse:
    if ctx.version >= 4:
        return FindCoordinatorResponse(
            coordinators=[error_row(key, error) for key in request.coordinator_keys]
        )
    row = error_row(request.key, error)
    return FindCoordinatorResponse(
        error_code=row.error_code, error_message=row.error_message, node_id=NO_NODE, host="", port=-1
    )
