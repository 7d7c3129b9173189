"""The share coordinator's state machine for one partition of __share_group_state (see core/coordinator_machine.py).

For each share-partition it stores the start offset and the delivery state of the records from there on. A leader writes
here before it confirms an acknowledgement, so that its successor does not deliver the record again.

Each change is written as an update, or as a snapshot after `updates_per_snapshot` updates. When the log has grown, the
coordinator snapshots all share-partitions and deletes the earlier records. Kafka counterpart: ShareCoordinatorShard.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Decision, ImageChanged, Producer, Ticket, Timer
from pykbroker.core.share_state import records
from pykbroker.core.share_state.batches import combine_batches, drop_stale
from pykbroker.core.share_state.commands import (
    DeleteBefore,
    DeleteState,
    InitializeState,
    MeasureLog,
    PruneLog,
    ReadResult,
    ReadState,
    ReadSummary,
    SnapshotAll,
    StateCommand,
    StateSummary,
    WriteState,
)
from pykbroker.core.share_state.records import (
    UNKNOWN,
    Record,
    ShareKey,
    ShareState,
    ShareUpdate,
    SnapshotRecord,
    UpdateRecord,
)
from wire.errors import ErrorCode

PRUNE_TIMER = ("sweep",)
# The log is pruned when it has this many records more than two per share-partition.
PRUNE_SLACK_RECORDS = 1_000


class ShareCoordinatorRules(NamedTuple):
    """The share coordinator's settings, with Kafka's defaults."""

    updates_per_snapshot: int = 500
    prune_interval_ms: int = 300_000


class ShareStateMachine:
    last_record_wins = False  # Updates are incremental, so replay needs all of them.

    def __init__(self, rules: ShareCoordinatorRules) -> None:
        self._rules = rules
        self.states: dict[ShareKey, ShareState] = {}
        self._updates: dict[ShareKey, int] = {}  # The number of updates since the last snapshot.
        self._image: ClusterImage | None = None
        self._is_prune_scheduled = False
        self._handlers: dict[type, Callable[[Any, int, Decision[Record]], object]] = {
            InitializeState: self._initialize,
            ReadState: self._read,
            WriteState: self._write,
            DeleteState: self._delete,
            ReadSummary: self._summarize,
            ImageChanged: self._image_changed,
            PruneLog: self._prune,
            SnapshotAll: self._snapshot_all,
        }

    # --- the state machine interface ---------------------------------------------------------------------------------

    def decide(self, command: StateCommand, now_ms: int, ticket: Ticket | None = None) -> Decision[Record]:
        out: Decision[Record] = Decision()
        result = self._handlers[type(command)](command, now_ms, out)
        if ticket is not None:
            out.reply(ticket, result)
        if not self._is_prune_scheduled and (self.states or out.records):
            self._schedule_prune(out)
        return out

    def is_read_only(self, command: StateCommand) -> bool:
        return isinstance(command, ReadSummary)

    def apply(self, record: Record, _producer: Producer | None = None) -> None:
        key = record.key
        if isinstance(record, SnapshotRecord):
            self._updates.pop(key, None)
            if record.stored is None:
                self.states.pop(key, None)
            else:
                self.states[key] = record.stored
        elif record.stored is not None and key in self.states:
            self.states[key] = apply_update(self.states[key], record.stored)
            self._updates[key] = self._updates.get(key, 0) + 1

    def apply_marker(self, _producer: Producer, _committed: bool) -> None:
        """Do nothing, because this log has no transactions."""

    def on_loaded(self, _now_ms: int) -> Decision[Record]:
        out: Decision[Record] = Decision()
        if self.states:
            self._schedule_prune(out)
        return out

    def parked(self) -> Iterable[Ticket]:
        return ()

    encode = staticmethod(records.encode)
    decode = staticmethod(records.decode)

    # --- share-partitions --------------------------------------------------------------------------------------------

    def _partition_error(self, key: ShareKey) -> ErrorCode:
        """Return an error unless the topic-partition exists."""
        if not key.topic_id.strip(b"\0") or key.partition < 0:
            return ErrorCode.INVALID_REQUEST
        topic = None if self._image is None else self._image.topic_by_id(key.topic_id)
        if topic is None or key.partition >= len(topic.partitions):
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return ErrorCode.NONE

    def _initialize(self, command: InitializeState, now_ms: int, out: Decision[Record]) -> ErrorCode:
        key, epoch, start_offset = command
        old = self.states.get(key)
        if epoch < 0:
            return ErrorCode.INVALID_REQUEST
        if old is not None and old.epoch > epoch:
            return ErrorCode.FENCED_STATE_EPOCH
        error = self._partition_error(key)
        if old is not None and old.leader_epoch != UNKNOWN == start_offset:
            # This is a late retry. Members may have acknowledged records since, so the state is kept.
            return error
        if error is ErrorCode.NONE:
            next_epoch = 0 if old is None else old.snapshot_epoch + 1
            complete_count = UNKNOWN if start_offset == UNKNOWN else 0
            new = ShareState(
                epoch, start_offset, 0, complete_count, snapshot_epoch=next_epoch, created_ms=now_ms
            )
            out.records.append(SnapshotRecord(key, new))
        return error

    def _read(self, command: ReadState, now_ms: int, out: Decision[Record]) -> ReadResult:
        """Return the state and store the leader epoch, which fences earlier leaders."""
        key, leader_epoch = command
        state = self.states.get(key)
        if state is None or leader_epoch < 0:
            return ReadResult(ErrorCode.INVALID_REQUEST)
        if state.leader_epoch > leader_epoch:
            return ReadResult(ErrorCode.FENCED_LEADER_EPOCH)
        error = self._partition_error(key)
        if error is not ErrorCode.NONE:
            return ReadResult(error)
        if leader_epoch != state.leader_epoch:
            self._write_update(
                key,
                state,
                leader_epoch,
                WriteState(key, 0, 0, UNKNOWN, state.complete_count, ()),
                now_ms,
                out,
            )
        return ReadResult(ErrorCode.NONE, state.epoch, state.start_offset, state.batches)

    def _write(self, command: WriteState, now_ms: int, out: Decision[Record]) -> ErrorCode:
        state = self.states.get(command.key)
        if state is None or command.leader_epoch < 0 or command.epoch < 0:
            return ErrorCode.INVALID_REQUEST
        if state.leader_epoch > command.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        if state.epoch > command.epoch:
            return ErrorCode.FENCED_STATE_EPOCH
        error = self._partition_error(command.key)
        if error is ErrorCode.NONE:
            self._write_update(command.key, state, state.leader_epoch, command, now_ms, out)
        return error

    def _write_update(
        self,
        key: ShareKey,
        state: ShareState,
        leader_epoch: int,
        command: WriteState,
        now_ms: int,
        out: Decision[Record],
    ) -> None:
        # A retried write may arrive after a newer one, so the start offset never moves back.
        start_offset = command.start_offset if command.start_offset > state.start_offset else UNKNOWN
        complete_count = command.complete_count if start_offset != UNKNOWN else state.complete_count
        if command.start_offset == state.start_offset:
            complete_count = max(command.complete_count, state.complete_count)
        update = ShareUpdate(
            state.snapshot_epoch,
            leader_epoch,
            start_offset,
            complete_count,
            combine_batches(
                (), drop_stale(state.batches, command.batches), max(start_offset, state.start_offset)
            ),
        )
        if self._updates.get(key, 0) < self._rules.updates_per_snapshot:
            out.records.append(UpdateRecord(key, update))
        else:
            out.records.append(snapshot(key, apply_update(state, update), now_ms))

    def _delete(self, command: DeleteState, _now_ms: int, out: Decision[Record]) -> ErrorCode:
        """Delete the state. This succeeds if there is none."""
        error = self._partition_error(command.key)
        if error is ErrorCode.NONE and command.key in self.states:
            out.records.append(SnapshotRecord(command.key, None))
        return error

    def _summarize(self, command: ReadSummary, _now_ms: int, _out: Decision[Record]) -> StateSummary:
        error = self._partition_error(command.key)
        state = self.states.get(command.key)
        if error is not ErrorCode.NONE or state is None:
            return StateSummary(error)
        return StateSummary(
            ErrorCode.NONE, state.epoch, state.leader_epoch, state.start_offset, state.complete_count
        )

    def _image_changed(self, command: ImageChanged, _now_ms: int, out: Decision[Record]) -> None:
        """Delete the state of deleted topics."""
        self._image = command.image
        if not command.deleted_topics:
            return
        deleted_ids = set(command.deleted_topics.values())
        out.records.extend(SnapshotRecord(key, None) for key in self.states if key.topic_id in deleted_ids)

    # --- log pruning -------------------------------------------------------------------------------------------------

    def _schedule_prune(self, out: Decision[Record]) -> None:
        self._is_prune_scheduled = True
        out.timers.append(Timer(PRUNE_TIMER, self._rules.prune_interval_ms, PruneLog()))

    def _prune(self, _command: PruneLog, _now_ms: int, out: Decision[Record]) -> None:
        self._is_prune_scheduled = False
        out.effects.append(MeasureLog(2 * len(self.states) + PRUNE_SLACK_RECORDS))

    def _snapshot_all(self, command: SnapshotAll, now_ms: int, out: Decision[Record]) -> None:
        out.records.extend(snapshot(key, state, now_ms) for key, state in self.states.items())
        out.effects.append(DeleteBefore(command.end_offset))


def apply_update(state: ShareState, update: ShareUpdate) -> ShareState:
    start_offset = state.start_offset if update.start_offset == UNKNOWN else update.start_offset
    return state._replace(
        start_offset=start_offset,
        leader_epoch=state.leader_epoch if update.leader_epoch == UNKNOWN else update.leader_epoch,
        complete_count=update.complete_count,
        batches=combine_batches(state.batches, update.batches, start_offset),
    )


def snapshot(key: ShareKey, state: ShareState, now_ms: int) -> SnapshotRecord:
    new = state._replace(snapshot_epoch=state.snapshot_epoch + 1, created_ms=now_ms)
    return SnapshotRecord(key, new)
