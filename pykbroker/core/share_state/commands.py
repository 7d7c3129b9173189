"""Commands and results of the share coordinator (KIP-932).

Partition leaders and group coordinators send the requests. Each command covers one share-partition: one topic-partition
of one share group.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.core.coordinator_machine import ImageChanged
from pykbroker.core.share_state.records import UNKNOWN, ShareKey, StateBatch
from wire.errors import ErrorCode


class InitializeState(NamedTuple):
    """An InitializeShareGroupState request, which creates or resets the state. The leader resolves a start offset of -1."""

    key: ShareKey
    epoch: int
    start_offset: int = UNKNOWN

    def result_type(self) -> ErrorCode: ...


class ReadState(NamedTuple):
    """A ReadShareGroupState request, which a leader sends before it delivers records. It fences earlier leaders."""

    key: ShareKey
    leader_epoch: int

    def result_type(self) -> ReadResult: ...


class ReadResult(NamedTuple):
    error: ErrorCode = ErrorCode.NONE
    epoch: int = 0
    start_offset: int = UNKNOWN
    batches: tuple[StateBatch, ...] = ()


class WriteState(NamedTuple):
    """A WriteShareGroupState request. `ShareState` describes the fields."""

    key: ShareKey
    epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int
    batches: tuple[StateBatch, ...]

    def result_type(self) -> ErrorCode: ...


class DeleteState(NamedTuple):
    key: ShareKey

    def result_type(self) -> ErrorCode: ...


class ReadSummary(NamedTuple):
    key: ShareKey

    def result_type(self) -> StateSummary: ...


class StateSummary(NamedTuple):
    """A ReadShareGroupStateSummary response. The defaults describe a share-partition without state."""

    error: ErrorCode = ErrorCode.NONE
    epoch: int = 0
    leader_epoch: int = 0
    start_offset: int = UNKNOWN
    complete_count: int = UNKNOWN


class PruneLog(NamedTuple):
    """A timer command that starts a check for redundant records in the log."""


class MeasureLog(NamedTuple):
    """An effect that sends `SnapshotAll` with the log end offset if the log has more than `max_records` records."""

    max_records: int


class SnapshotAll(NamedTuple):
    """A command that snapshots every share-partition, so that the records before `end_offset` become redundant."""

    end_offset: int


class DeleteBefore(NamedTuple):
    """An effect that deletes the log's records before `offset`."""

    offset: int


StateCommand = (
    InitializeState
    | ReadState
    | WriteState
    | DeleteState
    | ReadSummary
    | ImageChanged
    | PruneLog
    | SnapshotAll
)
