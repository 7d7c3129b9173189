"""Share groups (KIP-932), whose members consume the same partitions cooperatively.

heartbeat.py  ShareGroupHeartbeat, target assignments    group.py     the state of a group
states.py     initialization and deletion of state       assignor.py  the simple assignor
commands.py   commands, results and effects              records.py   stored records
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from pykbroker.core.coordinator_machine import Ticket, Timer
from pykbroker.core.groups.commands import DeleteGroup, PartitionsResult
from pykbroker.core.groups.decisions import DecidedGroups, Waiting
from pykbroker.core.groups.group import Directory, Group
from pykbroker.core.groups.membership import JOINS
from pykbroker.core.groups.share.commands import (
    DescribedSharer,
    DescribeShareGroup,
    ForgetShareOffsets,
    MoveShareGroup,
    SharedPartitions,
    ShareGroupDescription,
    ShareHeartbeat,
    StateDropped,
    StateIsLate,
    StateMade,
)
from pykbroker.core.groups.share.group import Draft, ShareGroup, Volatile
from pykbroker.core.groups.share.heartbeat import check_request, heartbeat
from pykbroker.core.groups.share.rules import ShareRules
from pykbroker.core.groups.share.states import delete, forget, move, take_dropped, take_made
from pykbroker.core.groups.subscribers import fence
from pykbroker.core.groups.turn import Turn
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

LONGEST_WAIT_MS = 1_000  # How long a joining member waits for its partitions to be initialized.


class ShareGroups(DecidedGroups):
    group_class = ShareGroup
    rules_class = ShareRules
    new = Volatile()
    reads = (DescribeShareGroup, SharedPartitions)

    def __init__(self, directory: Directory) -> None:
        super().__init__(directory)
        self._joining: dict[str, list[Waiting]] = {}  # The parked heartbeats of each group.

    @staticmethod
    def change(draft: Draft, command: Any) -> Any:
        if isinstance(command, ShareHeartbeat):
            if command.epoch >= JOINS:
                return heartbeat(draft, command)
            draft.identified(command.member_id, None)
            fence(draft, command.member_id)
            return PartitionsResult(member_id=command.member_id, epoch=command.epoch)
        if isinstance(command, StateMade):
            return take_made(draft, command)
        if isinstance(command, StateDropped):
            return take_dropped(draft, command)
        if isinstance(command, MoveShareGroup):
            return move(draft, command)
        if isinstance(command, ForgetShareOffsets):
            return forget(draft, command)
        if isinstance(command, DeleteGroup):
            return delete(draft, command)
        if not isinstance(command, StateIsLate) and (expired_id := draft.late_member(command)) is not None:
            fence(draft, expired_id)
        return None

    def refused(self, command: Any, error: ApiError) -> PartitionsResult | ErrorCode:
        is_heartbeat = isinstance(command, ShareHeartbeat)
        return PartitionsResult(error.code, error.message) if is_heartbeat else error.code

    def check(self, command: Any) -> None:
        if isinstance(command, ShareHeartbeat):
            check_request(command)

    def makes_group(self, command: Any) -> bool:
        return isinstance(command, MoveShareGroup) or getattr(command, "epoch", None) == JOINS

    def take_over(self, _turn: Turn, other: Group) -> ShareGroup:
        """Refuse the conversion, because a share group cannot use committed offsets."""
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"group {other.group_id} is a {other.group_type} group, not a share group",
        )

    # --- requests that wait for the share coordinator ----------------------------------------------------------------

    def put_off(self, ctx: Turn, command: Any, ticket: Ticket) -> None:
        """Park a heartbeat. The ticket of an admin request travels with its effect instead."""
        if isinstance(command, ShareHeartbeat):
            group_id = command.group_id
            self._joining.setdefault(group_id, []).append((command._replace(waits=False), ticket))
            ctx.out.timers.append(Timer(("share", group_id), LONGEST_WAIT_MS, StateIsLate(group_id)))

    def follow(self, command: Any, ticket: Ticket | None) -> list[Waiting]:
        if isinstance(command, StateDropped):
            return [(command, command.dropped.ticket)]
        if isinstance(command, StateMade | StateIsLate):
            admin_ticket = command.made.ticket if isinstance(command, StateMade) else None
            return [(command, admin_ticket), *self._joining.pop(command.group_id, ())]
        return [(command, ticket)]

    def parked(self) -> Iterator[Ticket]:
        yield from super().parked()
        for waiting in self._joining.values():
            yield from (ticket for _, ticket in waiting if ticket is not None)

    # --- read-only commands ------------------------------------------------------------------------------------------

    def read(
        self, group: ShareGroup | None, command: Any
    ) -> ShareGroupDescription | Mapping[bytes, Collection[int]] | None:
        if isinstance(command, SharedPartitions):
            initialized = {} if group is None else group.states.made
            return {topic_id: each.partitions for topic_id, each in initialized.items()}
        if group is None:
            return None
        members = tuple(
            DescribedSharer(
                member_id,
                metadata.rack_id,
                current.epoch,
                metadata.client_id,
                metadata.client_host,
                metadata.topics,
                current.assigned,
            )
            for member_id, (metadata, current) in group.members.items()
        )
        return ShareGroupDescription(group.state.value, group.epoch.epoch, group.target_epoch.epoch, members)


GROUPS = ShareGroups
