"""Decides the commands of a modern group one at a time, and offloads expensive decisions to a worker thread.

A group may have ten thousand partitions and as many members. A decision that would block the event loop raises
`NeedsOffload`, and a worker thread repeats it on a copy of the group. Meanwhile further commands for that group wait in
a queue, and other groups are unaffected. The thread returns the updated group and its encoded records.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any, ClassVar, NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Decision, Ticket, Timer
from pykbroker.core.groups.commands import MemberIsLate, SessionExpired
from pykbroker.core.groups.group import Directory, Group, Groups
from pykbroker.core.groups.group_types import CLASSIC
from pykbroker.core.groups.membership import GroupDraft, Later, MemberGroup, begin_sessions
from pykbroker.core.groups.records import EPOCH, PartRecord
from pykbroker.core.groups.turn import SESSION, Turn
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

AGAIN_MS = 1_000  # The delay of a timeout that fires while its group has a queue.

Waiting = tuple[Any, Ticket | None]


class LongDecision(NamedTuple):
    """An effect that runs a decision in a worker thread. It completes with `OffloadedResult`.

    Attributes:
        draft: A draft of a private copy of the group.
        version: The group's version when it was copied.
    """

    command: Any
    change: Callable[[Any, Any], Any]
    draft: GroupDraft[Any]
    changes: int


class Decided(NamedTuple):
    """The outcome of an offloaded decision. `result` is None if there is no response."""

    decision: LongDecision
    result: Any

    @property
    def group_type(self) -> str:
        return str(self.decision.draft.before.group_type)

    @property
    def group_id(self) -> str:
        return str(self.decision.draft.before.group_id)


class NextInLine(NamedTuple):
    """A timer command that processes the next entry of a group's queue."""

    group_type: str
    group_id: str


def decide(decision: LongDecision) -> Decided:
    draft = decision.draft
    try:
        result = decision.change(draft, decision.command)
        group = draft.group
        group.volatile = draft.volatile
        # If the group has changed its type, the copy cannot replace it, so its records are applied instead.
        has_same_type = all(isinstance(record, PartRecord) for record in draft.out.records)
        draft.turn.write_down(group if has_same_type else None)
    except ApiError as error:
        return failed(decision, error)
    return Decided(decision, result)


def failed(decision: LongDecision, error: ApiError) -> Decided:
    decision.draft.turn.take_back()
    return Decided(decision, error)


class DecidedGroups(Groups):
    """The base class of the managers of consumer, share and streams groups.

    Attributes:
        initial_volatile: The volatile state of a new group.
        read_commands: The commands that go straight to `read` and bypass the queue.
    """

    group_class: ClassVar[type[MemberGroup[Any, Any, Any]]]
    rules_class: ClassVar[Any]
    new: ClassVar[Any]
    reads: ClassVar[tuple[type, ...]]

    def __init__(self, directory: Directory) -> None:
        super().__init__(directory)
        self.rules = directory.rules.of_type(self.group_class.group_type, self.rules_class)
        # The first entry of a group's queue is being decided in a thread, or is next.
        self._queues: dict[str, list[Waiting]] = {}

    # --- hooks for each group type -----------------------------------------------------------------------------------

    @staticmethod
    @abstractmethod
    def change(draft: Any, command: Any) -> Any:
        """Decide a command and return its result, or None if it has none yet.

        This may run in a worker thread, so it must use only its arguments. It may raise `ApiError` or `NeedsOffload`.
        """

    @abstractmethod
    def read(self, group: Any, command: Any) -> Any:
        """Return the result of a read-only command. `group` is None if there is no group of this type."""

    @abstractmethod
    def refused(self, command: Any, error: ApiError) -> Any:
        """Wrap the error in the command's result type."""

    @abstractmethod
    def makes_group(self, command: Any) -> bool:
        """Return whether the command creates its group if that does not exist."""

    def check(self, command: Any) -> None:
        """Raise `ApiError` if the command is invalid regardless of the group's state."""

    def follow(self, command: Any, ticket: Ticket | None) -> list[Waiting]:
        """Return the entries to queue: the command, followed by any parked commands that it unblocks."""
        return [(command, ticket)]

    def put_off(self, ctx: Turn, command: Any, ticket: Ticket) -> None:
        """Park a command that has no result yet."""

    def take_over(self, ctx: Turn, other: Group) -> MemberGroup[Any, Any, Any]:
        """Replace an empty classic group with a group of this type, which inherits its offsets."""
        if other.group_type != CLASSIC or not other.is_empty:
            raise ApiError(
                ErrorCode.GROUP_ID_NOT_FOUND,
                f"group {other.group_id} is a {other.group_type} group, not a {self.group_class.group_type} group",
            )
        ctx.out.records.extend(other.tombstones())
        return self.group_class(other.group_id, self.new)

    # --- the queue ---------------------------------------------------------------------------------------------------

    def decide(self, ctx: Turn, command: Any, ticket: Ticket | None) -> None:
        queue = self._queues.get(command.group_id)
        if type(command) in self.reads:
            ctx.out.reply(ticket, self.read(self._find(command.group_id), command))
        elif queue is None:
            self._decide_first(ctx, self.follow(command, ticket))
        elif isinstance(command, Decided):
            self._finish_offloaded(ctx, command)
        elif isinstance(command, NextInLine):
            self._decide_first(ctx, self._queues.pop(command.group_id))
        elif isinstance(command, SessionExpired | MemberIsLate):
            # The member's heartbeat may be waiting in the queue. If so, it resets this timer when it is processed.
            kind = command.what if isinstance(command, MemberIsLate) else SESSION
            key = kind, command.group_id, command.member_id
            ctx.out.timers.append(Timer(key, AGAIN_MS, command))
        else:
            queue.extend(self.follow(command, ticket))

    def _decide_first(self, ctx: Turn, queue: list[Waiting]) -> None:
        """Decide the first command of the queue, or offload it."""
        command, ticket = queue[0]
        out, group, kept = ctx.out, None, (0, 0)
        try:
            self.check(command)
            if self.directory.image is None and ticket is not None:
                raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            group = self._group_for(ctx, command)
            # Keep the records of a conversion from another type even if the rest is offloaded.
            if group.changes:
                kept = len(out.records), len(out.timers)
            draft = self.draft(ctx, group, ticket)
            result = self.change(draft, command)
            ctx.write_down()
        except Later:
            assert group is not None
            ctx.take_back(*kept)
            self._adopt(ctx, group, group.volatile)
            self._queues[command.group_id] = queue
            thread_ctx = Turn(ctx.rules, ctx.now_ms, Decision())
            thread_draft = self.draft(thread_ctx, group.copy(), ticket, is_beside=True)
            out.effects.append(LongDecision(command, self.change, thread_draft, group.changes))
            return
        except ApiError as error:
            ctx.take_back()
            result = self.refused(command, error)
        else:
            self._adopt(ctx, group, draft.volatile)
        self._complete_first(ctx, queue, result)

    def _finish_offloaded(self, ctx: Turn, decided: Decided) -> None:
        """Adopt the thread's decision, or decide again if the group was changed or deleted meanwhile."""
        (command, _, draft, changes), result = decided
        queue = self._queues.pop(command.group_id)
        try:
            group = self._group_for(ctx, command)
        except ApiError:
            group = None
        if group is None or group.changes != changes:
            ctx.take_back()
            self._decide_first(ctx, queue)
            return
        if isinstance(result, ApiError):
            ctx.take_back()
            result = self.refused(command, result)
        else:
            for name in ("records", "timers", "effects", "notes"):
                getattr(ctx.out, name).extend(getattr(draft.out, name))
            self._adopt(ctx, group, draft.volatile)
        self._complete_first(ctx, queue, result)

    def _complete_first(self, ctx: Turn, queue: list[Waiting], result: Any) -> None:
        """Complete the first command, and schedule the next as a separate decision so that it sees this one applied."""
        command, ticket = queue.pop(0)
        if result is not None:
            ctx.out.reply(ticket, result)
        elif ticket is not None:
            self.put_off(ctx, command, ticket)
        if queue:
            group_id = command.group_id
            self._queues[group_id] = queue
            next_command = NextInLine(self.group_class.group_type, group_id)
            ctx.out.timers.append(Timer(("process next", group_id), 0, next_command))

    def draft(
        self, ctx: Turn, group: Any, ticket: Ticket | None = None, is_beside: bool = False
    ) -> GroupDraft[Any]:
        image = self.directory.image or ClusterImage()
        return GroupDraft(ctx, group, image, self.rules, ticket, is_beside)

    # --- groups ------------------------------------------------------------------------------------------------------

    def _find(self, group_id: str) -> MemberGroup[Any, Any, Any] | None:
        group = self.directory.by_id.get(group_id)
        return group if isinstance(group, self.group_class) else None

    def _group_for(self, ctx: Turn, command: Any) -> MemberGroup[Any, Any, Any]:
        """Return the command's group, or a new one if the command creates it. Raise GROUP_ID_NOT_FOUND otherwise."""
        group_id = command.group_id
        group = self._find(group_id)
        if group is not None:
            return group
        if not self.makes_group(command):
            group_type = self.group_class.group_type
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"{group_type} group {group_id} does not exist")
        other = self.directory.by_id.get(group_id)
        return self.group_class(group_id, self.new) if other is None else self.take_over(ctx, other)

    def _adopt(self, ctx: Turn, group: MemberGroup[Any, Any, Any], volatile: Any) -> None:
        """Register a new group and set its volatile state. Durable state changes when the records are applied."""
        known = self._find(group.group_id)
        if known is None and ctx.out.records:
            known = self.directory.by_id[group.group_id] = self.group_class(group.group_id, self.new)
        if known is not None:
            known.volatile = volatile

    def applied(self, group: Any, record: PartRecord) -> Group | None:
        """Apply a record. Tombstones of an unknown group are ignored, because compaction may have left nothing else."""
        if record.stored is None and (group is None or record.part == EPOCH):
            return None
        updated: MemberGroup[Any, Any, Any] = group or self.group_class(record.group_id, self.new)
        updated.apply(record)
        return updated

    def begin(self, ctx: Turn, group: Any) -> None:
        begin_sessions(self.draft(ctx, group))

    def parked(self) -> Iterator[Ticket]:
        for _, ticket in chain.from_iterable(self._queues.values()):
            if ticket is not None:
                yield ticket
