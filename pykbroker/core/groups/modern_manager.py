"""Decides the commands of a modern group one at a time, and offloads expensive decisions to a worker thread.

A group may have ten thousand partitions and as many members. A decision that would block the event loop raises
`NeedsOffload`, and a worker thread repeats it on a copy of the group. Meanwhile further commands for that group wait in
a queue, and other groups are unaffected. The thread returns the updated group and its encoded records.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Decision, Ticket, Timer
from pykbroker.core.groups.commands import CommandForGroup, MemberTimedOut, SessionExpired
from pykbroker.core.groups.decision_context import SESSION, DecisionContext
from pykbroker.core.groups.group import Group, GroupManager, GroupTable
from pykbroker.core.groups.group_types import CLASSIC
from pykbroker.core.groups.membership import (
    GroupDraft,
    ModernGroup,
    NeedsOffload,
    RulesT,
    SettingsT,
    VolatileT,
    schedule_loaded_timeouts,
)
from pykbroker.core.groups.part_formats import EPOCH
from pykbroker.core.groups.records import GroupRecord, PartRecord
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TIMEOUT_RETRY_MS = 1_000  # The delay of a timeout that fires while its group has a queue.

GroupT = TypeVar("GroupT", bound=ModernGroup[Any, Any, Any, Any])
QueuedCommand = tuple[CommandForGroup, Ticket | None]


class OffloadedDecision(NamedTuple):
    """An effect that runs a decision in a worker thread. It completes with `OffloadedResult`.

    Attributes:
        run: Decides the command on `draft`, and returns its result.
        draft: A draft of a private copy of the group.
        version: The group's version when it was copied.
    """

    command: CommandForGroup
    run: Callable[[], object]
    draft: GroupDraft[Any, Any, Any, Any]
    version: int


class OffloadedResult(NamedTuple):
    """The outcome of an offloaded decision. `result` is None if there is no response."""

    decision: OffloadedDecision
    result: object

    @property
    def group_type(self) -> str:
        return str(self.decision.draft.before.group_type)

    @property
    def group_id(self) -> str:
        return self.decision.command.group_id


class ProcessNext(NamedTuple):
    """A timer command that processes the next entry of a group's queue."""

    group_type: str
    group_id: str


def run_offloaded(decision: OffloadedDecision) -> OffloadedResult:
    draft = decision.draft
    try:
        result = decision.run()
        group = draft.group
        group.volatile = draft.volatile
        # If the group has changed its type, the copy cannot replace it, so its records are applied instead.
        has_same_type = all(isinstance(record, PartRecord) for record in draft.out.records)
        draft.ctx.encode_records(group if has_same_type else None)
    except ApiError as error:
        return fail_offloaded(decision, error)
    return OffloadedResult(decision, result)


def fail_offloaded(decision: OffloadedDecision, error: ApiError) -> OffloadedResult:
    decision.draft.ctx.rollback()
    return OffloadedResult(decision, error)


class ModernGroupManager(GroupManager, Generic[GroupT, VolatileT, RulesT, SettingsT]):
    """The base class of the managers of consumer, share and streams groups.

    Attributes:
        initial_volatile: The volatile state of a new group.
        read_commands: The commands that go straight to `read` and bypass the queue.
    """

    group_class: type[GroupT]
    rules_class: type[RulesT]
    initial_volatile: VolatileT
    read_commands: ClassVar[tuple[type, ...]]

    def __init__(self, directory: GroupTable) -> None:
        super().__init__(directory)
        self.rules = directory.rules.of_type(self.group_class.group_type, self.rules_class)
        # The first entry of a group's queue is being decided in a thread, or is next.
        self._queues: dict[str, list[QueuedCommand]] = {}

    # --- hooks for each group type -----------------------------------------------------------------------------------

    @staticmethod
    @abstractmethod
    def handle(draft: GroupDraft[GroupT, VolatileT, RulesT, SettingsT], command: CommandForGroup) -> object:
        """Decide a command and return its result, or None if it has none yet.

        This may run in a worker thread, so it must use only its arguments. It may raise `ApiError` or `NeedsOffload`.
        """

    @abstractmethod
    def read(self, group: GroupT | None, command: CommandForGroup) -> object:
        """Return the result of a read-only command. `group` is None if there is no group of this type."""

    @abstractmethod
    def error_result(self, command: CommandForGroup, error: ApiError) -> object:
        """Wrap the error in the command's result type."""

    @abstractmethod
    def creates_group(self, command: CommandForGroup) -> bool:
        """Return whether the command creates its group if that does not exist."""

    def validate(self, command: CommandForGroup) -> None:
        """Raise `ApiError` if the command is invalid regardless of the group's state."""

    def queue_entries(self, command: CommandForGroup, ticket: Ticket | None) -> list[QueuedCommand]:
        """Return the entries to queue: the command, followed by any parked commands that it unblocks."""
        return [(command, ticket)]

    def park(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket) -> None:
        """Park a command that has no result yet."""

    def convert_group(self, ctx: DecisionContext, other: Group) -> GroupT:
        """Replace an empty classic group with a group of this type, which inherits its offsets."""
        if other.group_type != CLASSIC or not other.is_empty:
            raise ApiError(
                ErrorCode.GROUP_ID_NOT_FOUND,
                f"group {other.group_id} is a {other.group_type} group, not a {self.group_class.group_type} group",
            )
        ctx.out.records.extend(other.tombstones())
        return self.group_class(other.group_id, self.initial_volatile)

    # --- the queue ---------------------------------------------------------------------------------------------------

    def decide(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket | None) -> None:
        queue = self._queues.get(command.group_id)
        if type(command) in self.read_commands:
            ctx.out.reply(ticket, self.read(self._find(command.group_id), command))
        elif queue is None:
            self._decide_first(ctx, self.queue_entries(command, ticket))
        elif isinstance(command, OffloadedResult):
            self._finish_offloaded(ctx, command)
        elif isinstance(command, ProcessNext):
            self._decide_first(ctx, self._queues.pop(command.group_id))
        elif isinstance(command, SessionExpired | MemberTimedOut):
            # The member's heartbeat may be waiting in the queue. If so, it resets this timer when it is processed.
            kind = command.timeout_kind if isinstance(command, MemberTimedOut) else SESSION
            key = kind, command.group_id, command.member_id
            ctx.out.timers.append(Timer(key, TIMEOUT_RETRY_MS, command))
        else:
            queue.extend(self.queue_entries(command, ticket))

    def try_without_writing(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket) -> bool:
        group = self._find(command.group_id)
        if group is None or command.group_id in self._queues or self.directory.image is None:
            return False

        draft = self.draft(ctx, group, ticket)
        try:
            self.validate(command)
            result = self.handle(draft, command)
        except NeedsOffload:
            return False
        except ApiError as error:
            ctx.rollback()
            ctx.out.reply(ticket, self.error_result(command, error))
            return True

        if result is None or ctx.out.records or ctx.out.effects:
            return False
        group.volatile = draft.volatile
        ctx.out.reply(ticket, result)
        return True

    def _decide_first(self, ctx: DecisionContext, queue: list[QueuedCommand]) -> None:
        """Decide the first command of the queue, or offload it."""
        command, ticket = queue[0]
        out = ctx.out
        group = None
        kept = (0, 0)
        try:
            self.validate(command)
            if self.directory.image is None and ticket is not None:
                raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            group = self._group_for(ctx, command)
            # Keep the records of a conversion from another type even if the rest is offloaded.
            if group.version:
                kept = len(out.records), len(out.timers)
            draft = self.draft(ctx, group, ticket)
            result = self.handle(draft, command)
            ctx.encode_records()
        except NeedsOffload:
            assert group is not None
            ctx.rollback(*kept)
            self._adopt(ctx, group, group.volatile)
            self._queues[command.group_id] = queue
            thread_ctx = DecisionContext(ctx.rules, ctx.now_ms, Decision())
            thread_draft = self.draft(thread_ctx, group.copy(), ticket, is_offloaded=True)
            run = partial(self.handle, thread_draft, command)
            out.effects.append(OffloadedDecision(command, run, thread_draft, group.version))
            return
        except ApiError as error:
            ctx.rollback()
            result = self.error_result(command, error)
        else:
            self._adopt(ctx, group, draft.volatile)
        self._complete_first(ctx, queue, result)

    def _finish_offloaded(self, ctx: DecisionContext, decided: OffloadedResult) -> None:
        """Adopt the thread's decision, or decide again if the group was changed or deleted meanwhile."""
        (command, _, draft, changes), result = decided
        queue = self._queues.pop(command.group_id)
        try:
            group = self._group_for(ctx, command)
        except ApiError:
            group = None
        if group is None or group.version != changes:
            ctx.rollback()
            self._decide_first(ctx, queue)
            return
        if isinstance(result, ApiError):
            ctx.rollback()
            result = self.error_result(command, result)
        else:
            ctx.out.records.extend(draft.out.records)
            ctx.out.timers.extend(draft.out.timers)
            ctx.out.effects.extend(draft.out.effects)
            ctx.out.log_messages.extend(draft.out.log_messages)
            self._adopt(ctx, group, draft.volatile)
        self._complete_first(ctx, queue, result)

    def _complete_first(self, ctx: DecisionContext, queue: list[QueuedCommand], result: object) -> None:
        """Complete the first command, and schedule the next as a separate decision so that it sees this one applied."""
        command, ticket = queue.pop(0)
        if result is not None:
            ctx.out.reply(ticket, result)
        elif ticket is not None:
            self.park(ctx, command, ticket)
        if queue:
            group_id = command.group_id
            self._queues[group_id] = queue
            next_command = ProcessNext(self.group_class.group_type, group_id)
            ctx.out.timers.append(Timer(("process next", group_id), 0, next_command))

    def draft(
        self, ctx: DecisionContext, group: GroupT, ticket: Ticket | None = None, is_offloaded: bool = False
    ) -> GroupDraft[GroupT, VolatileT, RulesT, SettingsT]:
        image = self.directory.image or ClusterImage()
        return GroupDraft(ctx, group, image, self.rules, ticket, is_offloaded)

    # --- groups ------------------------------------------------------------------------------------------------------

    def _find(self, group_id: str) -> GroupT | None:
        group = self.directory.by_id.get(group_id)
        return group if isinstance(group, self.group_class) else None

    def _group_for(self, ctx: DecisionContext, command: CommandForGroup) -> GroupT:
        """Return the command's group, or a new one if the command creates it. Raise GROUP_ID_NOT_FOUND otherwise."""
        group_id = command.group_id
        group = self._find(group_id)
        if group is not None:
            return group
        if not self.creates_group(command):
            group_type = self.group_class.group_type
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"{group_type} group {group_id} does not exist")
        other = self.directory.by_id.get(group_id)
        return (
            self.group_class(group_id, self.initial_volatile)
            if other is None
            else self.convert_group(ctx, other)
        )

    def _adopt(self, ctx: DecisionContext, group: GroupT, volatile: VolatileT) -> None:
        """Register a new group and set its volatile state. Durable state changes when the records are applied."""
        known = self._find(group.group_id)
        if known is None and ctx.out.records:
            known = self.directory.by_id[group.group_id] = self.group_class(
                group.group_id, self.initial_volatile
            )
        if known is not None:
            known.volatile = volatile

    def replay(self, record: GroupRecord | PartRecord) -> Group | None:
        """Apply a record. Tombstones of an unknown group are ignored, because compaction may have left nothing else."""
        assert isinstance(record, PartRecord)
        group = self._find(record.group_id)
        if record.stored is None and (group is None or record.part == EPOCH):
            return None
        updated = group or self.group_class(record.group_id, self.initial_volatile)
        updated.apply(record)
        return updated

    def on_loaded(self, ctx: DecisionContext, group: Group) -> None:
        assert isinstance(group, self.group_class)
        schedule_loaded_timeouts(self.draft(ctx, group))

    def parked(self) -> Iterator[Ticket]:
        for _, ticket in chain.from_iterable(self._queues.values()):
            if ticket is not None:
                yield ticket
