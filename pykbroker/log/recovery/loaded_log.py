"""The state of a log while it is loaded and recovered."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from pykbroker.log.fencing import LogFiles
from pykbroker.log.flushing.segment_ends import SegmentEnds
from pykbroker.log.flushing.truncation_marker import TruncationMarker
from pykbroker.log.segments.batch_scan import header_at
from pykbroker.log.segments.quarantine import QuarantineFile
from pykbroker.log.segments.segment import CorruptSegmentError, LogSegment
from pykbroker.log.state.damage_marker import DamageMarker
from pykbroker.log.state.epochs import LeaderEpochCache
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.log.state.snapshots import ProducerSnapshots


@dataclass(slots=True)
class LoadedLog:
    """The parts of a loaded log, from which `Log` is built."""

    files: LogFiles
    segments: list[LogSegment]
    epochs: LeaderEpochCache
    ends: SegmentEnds
    snapshots: ProducerSnapshots
    damage: DamageMarker
    unflushed_truncation: TruncationMarker
    log_start_offset: int
    recovery_point: int
    log_end_offset: int = 0
    producers: ProducerStateManager = field(default_factory=ProducerStateManager)
    # The base offsets of the segments whose transaction index is missing, or may be.
    unindexed: set[int] = field(default_factory=set)
    quarantine: Sequence[QuarantineFile] = ()
    bytes_since_snapshot: int = 0
    truncated_bytes: int = 0  # removed by recovery
    needs_sync: bool = False  # loading created, removed or wrote files, and did not sync them
    failure: OSError | None = None  # why no flush can make the recovered records durable

    def lacks_epochs(self) -> bool:
        """Return whether the first record of the log has a leader epoch that is not in the checkpoint."""
        starts = self.epochs.starts
        if starts and starts[0] <= self.log_start_offset:
            return False
        try:
            for segment in self.segments:
                batch = segment.locate(self.log_start_offset) if segment.size else None
                if batch is None:
                    continue
                if starts and starts[0] <= batch.base_offset:
                    return False  # Compaction has removed the earlier offsets.
                header = header_at(segment.handle.open(), batch.position, segment.size)
                return header is None or header.partition_leader_epoch >= 0
        except CorruptSegmentError:
            return True
        return False
