"""The shared implementation of ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence, Sized
from typing import TYPE_CHECKING, Protocol, TypeVar

from pykbroker.api.context import Context
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.api.security.operations import OPERATIONS_OMITTED, group_operations
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import limit_duplicates
from pykbroker.errors import ApiError, shorten
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.core.coordinator_machine import CommandWithResult

MAX_INLINE_MEMBERS = 100  # a larger group is described in a worker thread

TopicFilter = Callable[[str], bool] | None
"""Returns whether the client may describe a topic. None allows all topics."""


class DescribeRequest(Protocol):
    @property
    def group_ids(self) -> Sequence[str]: ...
    @property
    def include_authorized_operations(self) -> bool: ...


class Description(Protocol):
    @property
    def members(self) -> Sized: ...


DescriptionT = TypeVar("DescriptionT", bound=Description)
Row = TypeVar("Row")
RowT_co = TypeVar("RowT_co", covariant=True)


class RowType(Protocol[RowT_co]):
    """The constructor of an API's DescribedGroup."""

    def __call__(
        self, *, error_code: int, error_message: str | None = None, group_id: str = ""
    ) -> RowT_co: ...


def has_many_members(description: Description) -> bool:
    return len(description.members) > MAX_INLINE_MEMBERS


async def describe_groups(
    ctx: Context,
    request: DescribeRequest,
    group_type: str,
    make_command: Callable[[str], CommandWithResult[DescriptionT | None]],
    row_type: RowType[Row],
    row: Callable[[str, DescriptionT, int], Row],
    is_large: Callable[[DescriptionT], bool] = has_many_members,
) -> list[Row]:
    """Return a DescribedGroup for each group of the request.

    Args:
        group_type: The type of group, for error messages.
        make_command: Creates the coordinator command for a group ID.
        row: Builds the entry from the group ID, its description and the authorized operations. It may raise ApiError.
        is_large: Returns whether the entry should be built in a worker thread.
    """
    operations = group_operations(ctx) if request.include_authorized_operations else OPERATIONS_OMITTED
    rows = []
    turns = TimeSlice(ctx.broker.clock)
    for group_id in await ctx.maybe_offload(list, limit_duplicates(request.group_ids)):
        await turns.yield_if_due()
        try:
            description = await fetch_description(ctx, group_id, group_type, make_command)
            if is_large(description):
                rows.append(await ctx.run_in_thread(row, group_id, description, operations))
            else:
                rows.append(row(group_id, description, operations))
        except ApiError as error:
            rows.append(error_row(row_type, group_id, error))
    return rows


async def fetch_description(
    ctx: Context,
    group_id: str,
    group_type: str,
    make_command: Callable[[str], CommandWithResult[DescriptionT | None]],
) -> DescriptionT:
    """Return the coordinator's description of the group, or raise ApiError."""
    require_group_id(group_id)
    description = await ctx.broker.groups.submit(group_id, make_command(group_id))
    if description is None:
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"Group {group_id} not found: no {group_type} group has this ID.",
        )
    return description


def authorize_topics(can_describe: TopicFilter, topics: Iterable[str]) -> None:
    """Raise TOPIC_AUTHORIZATION_FAILED, which hides the whole group, unless the client may describe all its topics."""
    if can_describe is not None and not all(map(can_describe, set(topics))):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def error_row(row_type: RowType[Row], group_id: str, error: ApiError) -> Row:
    message = shorten(error.message or error.code.meaning)
    return row_type(error_code=error.code, error_message=message, group_id=group_id)
