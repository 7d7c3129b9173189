"""Members, epochs, sessions and static membership of *modern* groups: consumer, share and streams groups.

The *group epoch* increases when the membership or the subscriptions change. The coordinator computes a *target
assignment* for that epoch. Each member *reconciles* its current assignment with the target through its heartbeats, and
its *member epoch* shows how far it is (KIP-848).

Durable state changes only through records, but each step of a decision must see the records of the earlier steps. So a
decision works on a `GroupDraft`, which applies them to a temporary copy of the group. That copy is shallow, so the
values in a group's dicts must be replaced and never mutated.

Kafka counterparts: ModernGroup, GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from typing import Any, Generic, NamedTuple, Protocol, Self, TypeVar

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Ticket, Timer
from pykbroker.core.groups.commands import MemberTimedOut, SessionExpired
from pykbroker.core.groups.decision_context import SESSION, DecisionContext, session_timer
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.part_formats import (
    CURRENT,
    EPOCH,
    MEMBER,
    TARGET,
    TARGET_EPOCH,
    GroupEpoch,
    MemberState,
    TargetEpoch,
)
from pykbroker.core.groups.records import PartRecord
from pykbroker.core.groups.rules import GroupTypeRules
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

# Special member epochs in a heartbeat.
JOIN_EPOCH = 0
LEAVE_EPOCH = -1
STATIC_LEAVE_EPOCH = -2
# The kinds of timeout besides the session: for revoking an assignment, and for a classic member's JoinGroup and
# SyncGroup.
REVOCATION = "revocation"
JOIN = "JoinGroup"
SYNC = "SyncGroup"
MAX_INLINE_WORK = 1_000  # Partitions, topics and members per decision on the event loop: a few milliseconds.


class Replaceable(Protocol):
    """A named tuple."""

    @property
    def _replace(self) -> Callable[..., Self]: ...


class Epoch(Replaceable, Protocol):
    @property
    def epoch(self) -> int: ...


class VolatileFields(Replaceable, Protocol):
    @property
    def image(self) -> ClusterImage | None: ...


class MemberEpochs(Epoch, Protocol):
    @property
    def previous_epoch(self) -> int: ...


class GroupSettings(Protocol):
    @property
    def session_timeout_ms(self) -> int: ...
    @property
    def heartbeat_interval_ms(self) -> int: ...
    @property
    def assignment_interval_ms(self) -> int: ...


SettingsT = TypeVar("SettingsT", bound=GroupSettings, covariant=True)


class ModernRules(GroupTypeRules, Protocol[SettingsT]):
    @property
    def max_size(self) -> int: ...
    def for_group(self, image: ClusterImage, group_id: str) -> SettingsT: ...


Metadata = TypeVar("Metadata")
Target = TypeVar("Target")
Current = TypeVar("Current", bound=MemberEpochs)
VolatileT = TypeVar("VolatileT", bound=VolatileFields)
Value = TypeVar("Value")


class NeedsOffload(Exception):
    """The decision is too expensive for the event loop and must run in a worker thread (modern_manager.py)."""


class GroupState(Enum):
    """The state of a modern group. The value is the name that clients see."""

    EMPTY = "Empty"
    NOT_READY = "NotReady"  # Topics are missing or have the wrong partition count.
    ASSIGNING = "Assigning"  # The target assignment is older than the group epoch.
    RECONCILING = "Reconciling"  # Some members have not reached their target.
    STABLE = "Stable"


class GroupMember(NamedTuple, Generic[Metadata, Current]):
    """A member's metadata from its heartbeats, and its current assignment with the member epoch."""

    metadata: Metadata
    current: Current


class ModernGroup(Group, Generic[Metadata, Target, Current, VolatileT]):
    """The state that consumer, share and streams groups have in common.

    A subclass defines the empty values `no_metadata`, `no_target` and `no_current`.

    Attributes:
        static_ids: The member ID for each instance ID.
        volatile: A named tuple with the state that is not stored.
        version: The number of records applied.
    """

    first_epoch: Epoch = GroupEpoch(1)  # The epoch of a new group. It is never stored.
    no_metadata: Metadata
    no_target: Target
    no_current: Current

    def __init__(self, group_id: str, volatile: VolatileT) -> None:
        self.group_id = group_id
        self.epoch = self.first_epoch
        self.target_epoch = TargetEpoch(self.first_epoch.epoch)
        self.members: dict[str, GroupMember[Metadata, Current]] = {}
        self.targets: dict[str, Target] = {}
        self.static_ids: dict[str, str] = {}
        self.volatile = volatile
        self.version = 0

    def copy(self) -> Self:
        """Return a copy to which records can be applied without affecting this group."""
        clone = type(self).__new__(type(self))
        for name, value in self.__dict__.items():
            clone.__dict__[name] = value.copy() if type(value) is dict else value
        return clone

    # --- records -----------------------------------------------------------------------------------------------------

    def apply(self, record: PartRecord) -> None:
        """Apply any record except the tombstone of the group itself."""
        self.version += 1
        _, part, _, name, stored = record
        if part == CURRENT:
            # In a compacted log, a member's assignment may precede its metadata.
            old = self.members.get(name)
            current = self.no_current if stored is None else stored
            if old is not None or current != self.no_current:
                self._put(name, old, GroupMember(old.metadata if old else self.no_metadata, current))
        elif part == MEMBER:
            old = self.members.get(name)
            current = old.current if old else self.no_current
            self._put(name, old, None if stored is None else GroupMember(stored, current))
        elif part == TARGET:
            set_or_delete(self.targets, name, stored)
        elif part == EPOCH:
            self.epoch = stored or self.first_epoch
        elif part == TARGET_EPOCH:
            self.target_epoch = stored or TargetEpoch(self.first_epoch.epoch)
        else:
            self.apply_extra_part(part, name, stored)

    def _put(
        self,
        member_id: str,
        old: GroupMember[Metadata, Current] | None,
        new: GroupMember[Metadata, Current] | None,
    ) -> None:
        set_or_delete(self.members, member_id, new)
        before, after = (getattr(each and each.metadata, "instance_id", None) for each in (old, new))
        if before != after and self.static_ids.get(before or "") == member_id:
            del self.static_ids[before or ""]
        if after is not None:
            self.static_ids[after] = member_id
        self.on_member_changed(member_id, old, new)

    def apply_extra_part(self, part: str, name: str, stored: Any) -> None:
        """Apply a record that only this group type has."""
        raise AssertionError(f"a {self.group_type} group has no {part}")

    def on_member_changed(
        self,
        member_id: str,
        old: GroupMember[Metadata, Current] | None,
        new: GroupMember[Metadata, Current] | None,
    ) -> None:
        """Update the subclass's indexes after a member was added, changed or removed."""

    def tombstones(self) -> Iterator[PartRecord]:
        """Yield the tombstones in the order that Kafka requires."""
        parts: tuple[tuple[str, Iterable[str]], ...] = (
            (CURRENT, self.members),
            (TARGET, self.targets),
            (TARGET_EPOCH, ("",)),
            (MEMBER, self.members),
            *self.extra_parts(),
            (EPOCH, ("",)),
        )
        for part, names in parts:
            for name in names:
                yield PartRecord(self.group_type, part, self.group_id, name, None)

    def extra_parts(self) -> Iterator[tuple[str, Iterable[str]]]:
        """Yield each part that only this group type has, with the names of its records."""
        yield from ()

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def state(self) -> GroupState:
        if not self.members:
            return GroupState.EMPTY
        if self.epoch.epoch > self.target_epoch.epoch:
            return GroupState.ASSIGNING
        if all(map(self.is_reconciled, self.members.values())):
            return GroupState.STABLE
        return GroupState.RECONCILING

    def is_reconciled(self, member: GroupMember[Metadata, Current]) -> bool:
        state = getattr(member.current, "state", MemberState.STABLE)  # Share group members never revoke.
        return state is MemberState.STABLE and member.current.epoch == self.target_epoch.epoch

    def handles(self, command: type) -> bool:
        return command in (SessionExpired, MemberTimedOut)

    def target(self, member_id: str) -> Target:
        return self.targets.get(member_id, self.no_target)

    def owns_only_assigned(self, _current: Current, _owned: Target | None) -> bool:
        """Return whether everything that the member claims to own is in its current assignment."""
        return True

    def is_replaceable(self, member: GroupMember[Metadata, Current]) -> bool:
        """Return whether a new member with the same instance ID may replace this one."""
        return member.current.epoch == STATIC_LEAVE_EPOCH


def set_or_delete(entries: dict[str, Value], name: str, value: Value | None) -> None:
    """Set an entry, or delete it if the value is None."""
    if value is None:
        entries.pop(name, None)
    else:
        entries[name] = value


GroupT = TypeVar("GroupT", bound=ModernGroup[Any, Any, Any, Any], covariant=True)
RulesT = TypeVar("RulesT", bound=ModernRules[Any], covariant=True)


class GroupDraft(Generic[GroupT, VolatileT, RulesT, SettingsT]):
    """A decision in progress, together with a view of the group that includes the records written so far.

    Attributes:
        before: The unchanged group.
        volatile: The group's volatile state if the decision succeeds.
        rules: The broker-level settings of the group type.
        settings: The group's effective settings.
    """

    def __init__(
        self,
        ctx: DecisionContext,
        group: GroupT,
        image: ClusterImage,
        rules: RulesT,
        ticket: Ticket | None = None,
        is_offloaded: bool = False,
    ) -> None:
        self.ctx = ctx
        self.out = ctx.out
        self.now_ms = ctx.now_ms
        self.image = image
        self.rules = rules
        self.settings: SettingsT = rules.for_group(image, group.group_id)
        self.before = self._group = group
        self.volatile: VolatileT = group.volatile
        self.ticket = ticket
        self._unapplied: list[PartRecord] = []
        self._is_offloaded = is_offloaded

    @property
    def group(self) -> GroupT:
        """The group with all written records applied. It is copied only if it is read after a write."""
        if self._unapplied:
            if self._group is self.before:
                self._group = self.before.copy()
            for record in self._unapplied:
                self._group.apply(record)
            self._unapplied.clear()
        return self._group

    def offload_if_large(self, count: int) -> None:
        """Raise `NeedsOffload` if processing `count` items would block the event loop."""
        if count > MAX_INLINE_WORK and not self._is_offloaded:
            raise NeedsOffload

    def write(self, part: str, stored: object, name: str = "") -> None:
        """Write a record, or a tombstone if `stored` is None."""
        record = PartRecord(self.before.group_type, part, self.before.group_id, name, stored)
        self._unapplied.append(record)
        self.out.records.append(record)

    def update_volatile(self, **changes: object) -> None:
        self.volatile = self.volatile._replace(**changes)

    # --- epochs ------------------------------------------------------------------------------------------------------

    def bump_epoch(self, **changes: object) -> None:
        """Increment the group epoch, and store `changes` with it.

        An empty group has nothing to assign, so its assignment epoch follows at once, and the next member does not wait
        for the assignment interval.
        """
        epoch = self.group.epoch._replace(epoch=self.group.epoch.epoch + 1, **changes)
        self.write(EPOCH, epoch)
        if not self.group.members:
            self.write(TARGET_EPOCH, TargetEpoch(epoch.epoch))

    @property
    def needs_target(self) -> bool:
        return self.group.epoch.epoch > self.group.target_epoch.epoch

    @property
    def is_in_assignment_interval(self) -> bool:
        """Whether the last target assignment is too recent to compute another."""
        computed_ms = self.group.target_epoch.computed_ms
        return bool(computed_ms) and 0 <= self.now_ms - computed_ms < self.settings.assignment_interval_ms

    def write_targets(self, targets: Mapping[str, object], computed_ms: int) -> None:
        """Write the target assignment for the group epoch. The assignment interval starts at `computed_ms`."""
        group = self.group
        epoch = self.group.epoch.epoch
        changed = [member_id for member_id, target in targets.items() if target != group.target(member_id)]
        for member_id in changed:
            self.write(TARGET, targets[member_id], member_id)
        self.write(TARGET_EPOCH, TargetEpoch(epoch, computed_ms))
        self.out.log_messages.append(
            f"Group {group.group_id} has a new target assignment for epoch {epoch}: {len(changed)} members changed"
        )

    # --- members -----------------------------------------------------------------------------------------------------

    def admit(
        self: DraftOf[ModernGroup[Metadata, Target, Current, VolatileT], VolatileT],
        member_id: str,
        epoch: int,
        instance_id: str | None = None,
        owned: Target | None = None,
    ) -> GroupMember[Metadata, Current] | None:
        """Validate the sender of a heartbeat and return its state, or None if it is a new member.

        A rejoining static member replaces its predecessor. `owned` is the assignment that the member reports.
        """
        group = self.group
        if epoch != JOIN_EPOCH:
            member = self.get_member(member_id, instance_id)
            self._check_epoch(member.current, epoch, owned)
            return member
        former_id = member_id if instance_id is None else group.static_ids.get(instance_id, member_id)
        former = group.members.get(former_id)
        if former is None:
            self.check_max_size()
            return None
        if former_id != member_id and not group.is_replaceable(former):
            raise ApiError(
                ErrorCode.UNRELEASED_INSTANCE_ID,
                f"instance {instance_id} is still in use by member {former_id}, which must leave first",
            )
        if former_id != member_id or former.current.epoch == STATIC_LEAVE_EPOCH:
            self.replace_static_member(former_id, member_id)
        return self.group.members[member_id]

    def check_max_size(self) -> None:
        """Raise GROUP_MAX_SIZE_REACHED if the group is full."""
        max_size = self.rules.max_size
        if len(self.group.members) >= max_size:
            raise ApiError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"group {self.group.group_id} has reached its maximum size of {max_size} members",
            )

    def get_member(
        self: DraftOf[ModernGroup[Metadata, Target, Current, VolatileT], VolatileT],
        member_id: str,
        instance_id: str | None,
    ) -> GroupMember[Metadata, Current]:
        """Return the member, or raise UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID."""
        group = self.group
        if instance_id is not None:
            owner = group.static_ids.get(instance_id)
            if owner is None:
                raise ApiError(
                    ErrorCode.UNKNOWN_MEMBER_ID,
                    f"group {group.group_id} has no static member with instance ID {instance_id}",
                )
            if owner != member_id:
                raise ApiError(
                    ErrorCode.FENCED_INSTANCE_ID,
                    f"member {member_id} is fenced: instance {instance_id} belongs to member {owner}",
                )
        member = group.members.get(member_id)
        if member is None:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"group {group.group_id} has no member {member_id}")
        return member

    def _check_epoch(self, current: MemberEpochs, epoch: int, owned: object) -> None:
        """Raise FENCED_MEMBER_EPOCH unless the epoch is current.

        The previous epoch is also accepted if the member owns only what it is still assigned, because the response with
        the new epoch may have been lost.
        """
        if epoch == current.epoch:
            return
        if (
            epoch == current.previous_epoch
            and epoch < current.epoch
            and self.group.owns_only_assigned(current, owned)
        ):
            return
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"the member epoch is {current.epoch}, not {epoch}; the member must abandon its assignment and rejoin",
        )

    def replace_static_member(self, former_id: str, member_id: str) -> None:
        """Transfer the state of a static member to its successor, which usually has a new member ID."""
        metadata, current = self.group.members[former_id]
        target = self.group.target(former_id)
        self.remove(former_id)
        self.write(MEMBER, metadata, member_id)
        self.write(TARGET, target, member_id)
        self.write(CURRENT, current._replace(epoch=0, previous_epoch=0), member_id)

    def leave_static_member(self, member_id: str, assigned: object) -> None:
        """Reserve a departing static member's assignment until its session expires.

        The caller resets the assignment epochs in `assigned`, so that the successor can commit offsets for all of it.
        """
        current = self.group.members[member_id].current
        departed = self.group.no_current._replace(
            epoch=STATIC_LEAVE_EPOCH, previous_epoch=current.previous_epoch, assigned=assigned
        )
        self.write(CURRENT, departed, member_id)
        self.cancel_timeout(REVOCATION, member_id)

    def remove(self, member_id: str) -> None:
        """Delete the member's records and cancel its timers."""
        for part in (CURRENT, TARGET, MEMBER):
            self.write(part, None, member_id)
        for kind in (SESSION, REVOCATION, JOIN, SYNC):
            self.cancel_timeout(kind, member_id)

    # --- timers ------------------------------------------------------------------------------------------------------

    def schedule_session_timeout(self, member_id: str, timeout_ms: int | None = None) -> None:
        """Restart the member's session timer, by default with the group's session timeout."""
        delay_ms = self.settings.session_timeout_ms if timeout_ms is None else timeout_ms
        self.out.timers.append(session_timer(self.before.group_id, member_id, delay_ms))

    def schedule_timeout(self, kind: str, member_id: str, delay_ms: int, epoch: int = -1) -> None:
        """Start a timer that fences the member. If `epoch` is given, it applies only while the member has that epoch."""
        timed_out = MemberTimedOut(self.before.group_id, member_id, kind, epoch)
        self.out.timers.append(Timer((kind, self.before.group_id, member_id), delay_ms, timed_out))

    def cancel_timeout(self, kind: str, member_id: str) -> None:
        self.out.cancel((kind, self.before.group_id, member_id))

    def expired_member(self, command: SessionExpired | MemberTimedOut) -> str | None:
        """Return the ID of the member to fence, or None if the timer is stale."""
        member = self.group.members.get(command.member_id)
        reason = "its session expired"
        if isinstance(command, MemberTimedOut):
            if member is not None and command.epoch not in (-1, member.current.epoch):
                return None
            reason = f"its {command.timeout_kind} timed out"
        if member is None:
            return None
        self.out.log_messages.append(
            f"Removing member {command.member_id} from group {command.group_id}: {reason}"
        )
        return command.member_id


DraftOf = GroupDraft[GroupT, VolatileT, ModernRules[GroupSettings], GroupSettings]
"""A draft, for code that needs only the settings that all types have."""


def schedule_loaded_timeouts(draft: DraftOf[GroupT, VolatileT]) -> None:
    """Start the session and revocation timers of all members of a loaded group."""
    for member_id, (metadata, current) in draft.group.members.items():
        classic = getattr(metadata, "classic", None)
        draft.schedule_session_timeout(member_id, classic and classic.session_timeout_ms)
        if classic is None and getattr(current, "state", None) is MemberState.UNREVOKED:
            draft.schedule_timeout(REVOCATION, member_id, metadata.rebalance_timeout_ms, current.epoch)
