"""What ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe have in common: a row for each group."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence, Sized
from typing import TYPE_CHECKING, Protocol, TypeVar

from pykbroker.api.context import Context
from pykbroker.api.operations import NOT_ASKED, group_operations
from pykbroker.core.controller.duplicate_names import mentions
from pykbroker.errors import ApiError, shortened
from pykbroker.machine.turns import Turns
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.core.coordinator_machine import AnsweredCommand

FEW = 100  # members that are shown at once; more of them beside the loop

Sees = Callable[[str], bool] | None
"""Whether the client may know of a topic; None: of all."""


class DescribeRequest(Protocol):
    @property
    def group_ids(self) -> Sequence[str]: ...
    @property
    def include_authorized_operations(self) -> bool: ...


class Description(Protocol):
    @property
    def members(self) -> Sized: ...


Found = TypeVar("Found", bound=Description)
Row = TypeVar("Row")
MadeRow = TypeVar("MadeRow", covariant=True)


class RowType(Protocol[MadeRow]):
    """The DescribedGroup of an API."""

    def __call__(
        self, *, error_code: int, error_message: str | None = None, group_id: str = ""
    ) -> MadeRow: ...


def has_many_members(found: Description) -> bool:
    return len(found.members) > FEW


async def describe_groups(
    ctx: Context,
    request: DescribeRequest,
    kind: str,
    question: Callable[[str], AnsweredCommand[Found | None]],
    row_type: RowType[Row],
    row: Callable[[str, Found, int], Row],
    takes_long: Callable[[Found], bool] = has_many_members,
) -> list[Row]:
    """kind: of the groups. question: for the coordinator of a group. row: what is told of a group, with the operations that
    its client may do; it may raise ApiError. takes_long: to write that down.
    """
    operations = group_operations(ctx) if request.include_authorized_operations else NOT_ASKED
    rows = []
    turns = Turns(ctx.broker.clock)
    for group_id in await ctx.compute(list, mentions(request.group_ids)):
        await turns.others()
        try:
            found = await find(ctx, group_id, kind, question)
            if takes_long(found):
                rows.append(await ctx.run_in_thread(row, group_id, found, operations))
            else:
                rows.append(row(group_id, found, operations))
        except ApiError as error:
            rows.append(refused(row_type, group_id, error))
    return rows


async def find(
    ctx: Context, group_id: str, kind: str, question: Callable[[str], AnsweredCommand[Found | None]]
) -> Found:
    """Raises: ApiError."""
    if not group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID)
    found = await ctx.broker.groups.submit(group_id, question(group_id))
    if found is None:
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"Group {group_id} not found: there is no {kind} group of this name.",
        )
    return found


def check_topics(sees: Sees, topics: Iterable[str]) -> None:
    """Who may not know of a topic that a group has to do with is told nothing of the group.

    Raises: ApiError TOPIC_AUTHORIZATION_FAILED.
    """
    if sees is not None and not all(map(sees, set(topics))):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def refused(row_type: RowType[Row], group_id: str, error: ApiError) -> Row:
    message = shortened(error.message or error.code.meaning)
    return row_type(error_code=error.code, error_message=message, group_id=group_id)
