"""The response of ConsumerGroupHeartbeat and ShareGroupHeartbeat, which declare the same fields in separate types."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from pykbroker.core.groups.commands import GroupHeartbeatResult
from wire.schema import WireStruct

Response = TypeVar("Response")


MAX_INLINE_TOPICS = 1_000  # a response with this many topics takes about a millisecond


def has_many_topics(result: GroupHeartbeatResult) -> bool:
    return result.assignment is not None and len(result.assignment) > MAX_INLINE_TOPICS


def heartbeat_response(
    response: Callable[..., Response],
    assignment: Callable[..., WireStruct],
    row: Callable[..., WireStruct],
    result: GroupHeartbeatResult,
) -> Response:
    """Build the response with the API's own response, Assignment and TopicPartitions types."""
    assigned = None
    if result.assignment is not None:
        rows = [
            row(topic_id=topic_id, partitions=sorted(each)) for topic_id, each in result.assignment.items()
        ]
        assigned = assignment(topic_partitions=rows)
    return response(
        error_code=result.error,
        error_message=result.message,
        member_id=result.member_id,
        member_epoch=result.epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        assignment=assigned,
    )
