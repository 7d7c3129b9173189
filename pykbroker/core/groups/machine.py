"""The group coordinator's state machine for one partition of __consumer_offsets (see core/coordinator_machine.py).

    group_types.py      the group types                  group.py           the interface of every type
    commands.py         commands and results             membership.py      members and epochs of modern groups
    records.py          stored records                   subscribers.py     topic subscriptions
    offsets.py          committed offsets                modern_manager.py  queuing and offloading of decisions
    pending_offsets.py  offsets of open transactions     classic/  consumer/  share/  streams/
    blocked_members.py  timers during a slow commit

This module routes each command to the manager of its group type, and handles what all types share: offsets, listing,
deletion and expiration. Kafka counterpart: GroupCoordinatorShard.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import (
    EXPIRE_KEY,
    BlockedTimer,
    Decision,
    Expire,
    ImageChanged,
    Marker,
    Producer,
    Ticket,
    Timer,
)
from pykbroker.core.groups import offsets, records
from pykbroker.core.groups.blocked_members import blocked_timers
from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.classic.machine import ClassicGroupManager
from pykbroker.core.groups.classic.member_sessions import heartbeat
from pykbroker.core.groups.commands import (
    COMMAND_GROUP_TYPES,
    READ_ONLY_COMMANDS,
    ClassicCommand,
    CommandForGroup,
    CommitOffsets,
    CommitResult,
    DeleteGroup,
    DeleteOffsets,
    EndGroupTransaction,
    FetchOffsets,
    Heartbeat,
    ListedGroup,
    ListGroups,
    OffsetCommand,
    RevokeAll,
    ValidateOffsetFetch,
)
from pykbroker.core.groups.consumer.commands import ConsumerCommand, ConsumerHeartbeat
from pykbroker.core.groups.consumer.machine import ConsumerGroupManager
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group import Group, GroupManager, GroupTable
from pykbroker.core.groups.group_types import CLASSIC, CONSUMER, SHARE, STREAMS
from pykbroker.core.groups.modern_manager import OffloadedResult, ProcessNext
from pykbroker.core.groups.offset_migration import OffsetMigration
from pykbroker.core.groups.offsets import Offsets
from pykbroker.core.groups.records import EncodedRecord, GroupRecord, OffsetRecord, PartRecord, Record
from pykbroker.core.groups.rules import GroupRules
from pykbroker.core.groups.share.commands import ShareCommand, ShareHeartbeat
from pykbroker.core.groups.share.machine import ShareGroupManager
from pykbroker.core.groups.streams.commands import StreamsCommand, StreamsHeartbeat
from pykbroker.core.groups.streams.machine import StreamsGroupManager
from wire.errors import ErrorCode

GroupCommand = (
    ClassicCommand
    | ConsumerCommand
    | ShareCommand
    | StreamsCommand
    | OffsetCommand
    | ListGroups
    | DeleteGroup
    | RevokeAll
    | OffloadedResult
    | ProcessNext
    | ImageChanged
    | Expire
)
MANAGERS: dict[str, type[GroupManager]] = {
    CLASSIC: ClassicGroupManager,
    CONSUMER: ConsumerGroupManager,
    SHARE: ShareGroupManager,
    STREAMS: StreamsGroupManager,
}
HEARTBEATS = (Heartbeat, ConsumerHeartbeat, ShareHeartbeat, StreamsHeartbeat)


class GroupMachine:
    """All groups of one coordinator shard."""

    last_record_wins = True

    def __init__(self, rules: GroupRules) -> None:
        self.rules = rules
        self.directory = GroupTable(rules)
        self.groups: dict[str, Group] = self.directory.by_id
        self.offsets = Offsets()
        self._migration = OffsetMigration(self.offsets)
        self._managers: dict[str, GroupManager] = {}  # Created on first use.
        self._is_expiration_scheduled = False
        # The groups with a record that may not be committed. Offsets do not count, because no heartbeat reads them.
        self._uncommitted_group_ids: set[str] = set()
        self._handlers: dict[type, Callable[[DecisionContext, Any], object]] = {
            CommitOffsets: self._commit,
            EndGroupTransaction: self._end_transaction,
            FetchOffsets: lambda _turn, command: offsets.fetch(self.offsets, command),
            ValidateOffsetFetch: self._validate_offset_fetch,
            ListGroups: self._list,
            DeleteGroup: self._delete_group,
            DeleteOffsets: self._delete_offsets,
            ImageChanged: self._image_changed,
            Expire: self._expire,
        }

    def _manager(self, group_type: str) -> GroupManager:
        manager = self._managers.get(group_type)
        if manager is None:
            manager = self._managers[group_type] = MANAGERS[group_type](self.directory)
        return manager

    # --- the state machine interface ---------------------------------------------------------------------------------

    def decide(self, command: Any, now_ms: int, ticket: Ticket | None = None) -> Decision[Record]:
        kind: type = type(command)
        group_id = getattr(command, "group_id", "")
        group = self.groups.get(group_id)
        if kind is Heartbeat and isinstance(group, ClassicGroup) and group_id:
            out: Decision[Record] = Decision()  # The fast path for the most frequent command.
            out.reply(ticket, heartbeat(out, group, command))
            return out
        ctx = DecisionContext(self.rules, now_ms, Decision())
        is_overridden = group is not None and group.handles(kind)
        if not is_overridden and (handler := self._handlers.get(kind)) is not None:
            ctx.out.reply(ticket, handler(ctx, command))
        else:
            was_discardable = group is not None and group.is_discardable
            group_type = group.group_type if group and is_overridden else COMMAND_GROUP_TYPES.get(kind)
            self._manager(group_type or command.group_type).decide(ctx, command, ticket)
            # A group that was already discardable stays until the next expiration check.
            if not was_discardable:
                self._discard_if_unused(group_id)
        if not self._is_expiration_scheduled and (self.groups or ctx.out.records):
            self._schedule_expiration(ctx)
        return ctx.out

    def _schedule_expiration(self, ctx: DecisionContext) -> None:
        self._is_expiration_scheduled = True
        ctx.out.timers.append(Timer(EXPIRE_KEY, self.rules.offsets_check_interval_ms, Expire()))

    def is_read_only(self, command: GroupCommand) -> bool:
        return type(command) in READ_ONLY_COMMANDS

    def apply(self, record: Record, producer: Producer | None = None) -> None:
        if isinstance(record, EncodedRecord):
            if record.group is not None:
                self.groups[record.group.group_id] = record.group
                self._uncommitted_group_ids.add(record.group.group_id)
                return
            record = record.record
        group_id = record.group_id
        if not isinstance(record, OffsetRecord):
            self._apply_to_group(record)
            self._uncommitted_group_ids.add(group_id)
            if group_id in self.offsets.by_group and group_id not in self.groups:
                self.groups[group_id] = ClassicGroup(group_id, -1)
            return
        if not self.directory.is_loaded:
            self._migration.note_loaded(record)
        if producer is None:
            self.offsets.apply(record)
        else:
            self.offsets.apply_pending(record, producer.id)
        if record.stored is not None:
            if group_id not in self.groups:
                self.groups[group_id] = ClassicGroup(group_id, -1)
        elif not self.directory.is_loaded:
            self._discard_if_unused(group_id)

    def _apply_to_group(self, record: GroupRecord | PartRecord) -> None:
        """Apply a group record. The latest record determines the group's type."""
        group_type = record.group_type
        group_id = record.group_id
        group = self.groups.get(group_id)
        is_other_type = group is not None and group.group_type != group_type
        # Ignore a tombstone of another type. The exception is a classic tombstone during replay: then an older broker
        # that does not know the modern type has deleted the group, and left the modern records in the log.
        if is_other_type and record.stored is None and (self.directory.is_loaded or group_type != CLASSIC):
            return
        after = self._manager(group_type).replay(record)
        if after is None:
            self.groups.pop(group_id, None)
        else:
            self.groups[group_id] = after

    def apply_marker(self, producer: Producer, committed: bool) -> None:
        self.offsets.end_transaction(producer.id, committed)

    def on_loaded(self, now_ms: int) -> Decision[Record]:
        """Start the sessions of the loaded members."""
        self.directory.is_loaded = True
        ctx = DecisionContext(self.rules, now_ms, Decision())
        for group in self.groups.values():
            self._manager(group.group_type).on_loaded(ctx, group)
        if self.groups:
            self._schedule_expiration(ctx)
        return ctx.out

    def parked(self) -> Iterator[Ticket]:
        for manager in self._managers.values():
            yield from manager.parked()

    def encode(self, record: records.Record) -> tuple[bytes, bytes | None]:
        return records.encode(record, self.rules.offset_value_version)

    decode = staticmethod(records.decode)

    def _discard_if_unused(self, group_id: str) -> None:
        """Drop a group that exists only in memory, for example for a pending member that never rejoined."""
        group = self.groups.get(group_id)
        if group is not None and group.is_discardable and group_id not in self.offsets.by_group:
            del self.groups[group_id]

    # --- sessions during a slow commit (MachineWithSessions) ---------------------------------------------------------

    def decide_heartbeat(self, command: Any, now_ms: int, ticket: Ticket) -> Decision[Record] | None:
        kind: type = type(command)
        if kind not in HEARTBEATS or not command.group_id or command.group_id in self._uncommitted_group_ids:
            return None
        group = self.groups.get(command.group_id)
        if group is None or not (group.handles(kind) or COMMAND_GROUP_TYPES[kind] == group.group_type):
            return None

        ctx = DecisionContext(self.rules, now_ms, Decision())
        is_decided = self._manager(group.group_type).try_without_writing(ctx, command, ticket)
        return ctx.out if is_decided else None

    def on_committed(self) -> None:
        self._uncommitted_group_ids.clear()

    def blocked_timers(self, commands: Iterable[Any], waited_ms: float) -> Iterator[BlockedTimer]:
        by_group: dict[Group, list[CommandForGroup]] = {}
        for command in commands:
            group = self.groups.get(getattr(command, "group_id", ""))
            if group is not None:
                by_group.setdefault(group, []).append(command)
        for group, waiting in by_group.items():
            yield from blocked_timers(group, waiting, waited_ms)

    # --- offsets -----------------------------------------------------------------------------------------------------

    def _commit(self, ctx: DecisionContext, command: CommitOffsets) -> CommitResult:
        group = self.groups.get(command.group_id)
        if group is not None:
            error = group.validate_offset_commit(ctx, command, self.directory.image or ClusterImage())
        else:
            error = ErrorCode.NONE if command.generation < 0 else ErrorCode.GROUP_ID_NOT_FOUND
        return error if error is not ErrorCode.NONE else offsets.commit_offsets(ctx, command)

    def _end_transaction(self, ctx: DecisionContext, command: EndGroupTransaction) -> ErrorCode:
        ctx.out.batches.append(Marker(*command))
        return ErrorCode.NONE

    def _validate_offset_fetch(self, _turn: DecisionContext, command: ValidateOffsetFetch) -> ErrorCode:
        group = self.groups.get(command.group_id)
        return ErrorCode.NONE if group is None else group.validate_offset_fetch(command)

    def _delete_offsets(self, ctx: DecisionContext, command: DeleteOffsets) -> ErrorCode | list[ErrorCode]:
        if not command.group_id:
            return ErrorCode.INVALID_GROUP_ID
        group = self.groups.get(command.group_id)
        if group is None or not group.keeps_offsets:
            return ErrorCode.GROUP_ID_NOT_FOUND
        return offsets.delete(ctx, group, self.offsets, command)

    def _image_changed(self, ctx: DecisionContext, command: ImageChanged) -> None:
        """Adopt the new metadata image, and delete the offsets of deleted topics."""
        image, deleted = command
        self.directory.image = image
        ctx.out.records.extend(self._migration.records(image.topics))  # Tombstones must follow these.
        if deleted:
            ctx.out.records.extend(self.offsets.tombstones_of_topics(deleted, image.topics))
            deleted_ids = frozenset(deleted.values())
            for group in self.groups.values():
                ctx.out.records.extend(group.on_topics_deleted(deleted_ids))

    def _expire(self, ctx: DecisionContext, _command: Expire) -> None:
        """Delete expired offsets, and then empty groups without offsets. `decide` restarts the timer while groups exist."""
        self._is_expiration_scheduled = False
        if self.directory.image is not None:
            ctx.out.records.extend(self._migration.records(self.directory.image.topics))
        for group in self.groups.values():
            if group.keeps_offsets and offsets.expire_offsets(ctx, group, self.offsets) and group.can_expire:
                ctx.out.records.extend(group.tombstones())

    # --- ListGroups and DeleteGroups ---------------------------------------------------------------------------------

    def _list(self, _turn: DecisionContext, command: ListGroups) -> list[ListedGroup]:
        """List the matching groups. Filters ignore case, states are trimmed, and unknown names match nothing."""
        types = {name.lower() for name in command.types}
        # In a filter, Kafka spells the state NotReady as not_ready.
        states = {state.strip().lower().replace("not_ready", "notready") for state in command.states}
        return [
            ListedGroup(group_id, group.protocol, group.state.value, group.group_type)
            for group_id, group in self.groups.items()
            if (not types or group.group_type in types)
            and (not states or group.state.value.lower() in states)
        ]

    def _delete_group(self, ctx: DecisionContext, command: DeleteGroup) -> ErrorCode:
        """Delete an empty group and its offsets (KIP-229)."""
        group = self.groups.get(command.group_id)
        if group is None:
            return ErrorCode.GROUP_ID_NOT_FOUND
        if not group.is_empty:
            return ErrorCode.NON_EMPTY_GROUP
        ctx.out.records.extend(self.offsets.tombstones(command.group_id))
        ctx.out.records.extend(group.tombstones())
        return ErrorCode.NONE
