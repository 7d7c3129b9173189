"""The shared implementation of the share group state APIs, which brokers send to a share coordinator (KIP-932).

Each partition has its own result.

Kafka counterpart: ShareCoordinatorService.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_requests import check_share_groups_enabled
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.coordinator_machine import CommandWithResult
from pykbroker.core.share_state.records import ShareKey
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.schema import Group, WireStruct

if TYPE_CHECKING:
    from wire.messages.delete_share_group_state import DeleteShareGroupStateRequest as Delete
    from wire.messages.initialize_share_group_state import InitializeShareGroupStateRequest as Initialize
    from wire.messages.read_share_group_state import ReadShareGroupStateRequest as Read
    from wire.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest as ReadSummary
    from wire.messages.write_share_group_state import WriteShareGroupStateRequest as Write

    Request = Delete | Initialize | Read | ReadSummary | Write

Result = TypeVar("Result")
Topic = TypeVar("Topic")


class ErrorFields(TypedDict):
    error_code: int
    error_message: str | None


async def submit_per_partition(
    ctx: Context,
    request: Request,
    command: Callable[[ShareKey, Any], CommandWithResult[Result]],
    row: Callable[[int, Result], WireStruct],
    error_result: Callable[[ErrorCode], Result],
    topic: Callable[..., Topic],
) -> list[Topic]:
    """Submit a command for each partition of the request, and return the response's topic list.

    Args:
        command: Creates the command from the share partition's key and its request entry.
        row: Builds a response entry from the partition index and the coordinator's result.
        error_result: Creates a coordinator result from an error code.
        topic: The API's topic result type.
    """
    check_share_groups_enabled(ctx)
    coordinator = ctx.broker.sharing.coordinator
    turns = TimeSlice(ctx.broker.clock)
    topics = []
    for requested in request.topics:
        rows = []
        for partition in requested.partitions:
            await turns.yield_if_due()
            key = ShareKey(request.group_id, bytes(requested.topic_id), partition.partition)
            try:
                if not key.group_id or key.partition < 0:
                    raise ApiError(ErrorCode.INVALID_REQUEST)
                result = await coordinator.submit(key.coordinator_key, command(key, partition))
            except ApiError as error:
                result = error_result(error.code)
            rows.append(row(partition.partition, result))
        topics.append(topic(topic_id=requested.topic_id, partitions=rows))
    return topics


def error_fields(code: ErrorCode) -> ErrorFields:
    """Return the error fields of a partition entry, as keyword arguments."""
    return {"error_code": code, "error_message": code.meaning if code else None}


def error_topics(request: Request, row: Group, topic: Callable[..., Topic], error: ApiError) -> list[Topic]:
    """Return a topic list with the same error for every partition."""
    return [
        topic(
            topic_id=each.topic_id,
            partitions=[
                row(partition=partition.partition, **error_fields(error.code))
                for partition in each.partitions
            ],
        )
        for each in request.topics
    ]
