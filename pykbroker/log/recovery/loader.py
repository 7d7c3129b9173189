"""The loading of one partition's log from its directory. Kafka counterpart: LogLoader.

A log needs no scan if its files are as a close at its recovery point leaves them, whether or not the broker shut
down cleanly. Any other log needs recovery (log_recovery.py). That can take long, so a caller on the event loop
forbids it, and gets `RecoveryNeeded`.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field

from pykbroker.base.program_log import get_logger
from pykbroker.log.fencing import LogFiles
from pykbroker.log.flushing.journal_link import MARKER_PREFIX
from pykbroker.log.flushing.segment_ends import END_SUFFIX, SegmentEnds
from pykbroker.log.flushing.truncation_marker import TruncationMarker
from pykbroker.log.recovery.loaded_log import LoadedLog
from pykbroker.log.recovery.log_recovery import LogRecovery
from pykbroker.log.recovery.missing_segments import missing_offsets, orphaned_indexes
from pykbroker.log.segments import segment_swap
from pykbroker.log.segments.batch_scan import scan_batches
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.index import ABORTS_SUFFIX, TXN_INDEX_SUFFIX, update_aborts_marker
from pykbroker.log.segments.quarantine import Quarantine, list_quarantine
from pykbroker.log.segments.segment import (
    DELETED_SUFFIX,
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    LogSegment,
    SegmentLimits,
    offset_name,
)
from pykbroker.log.state.damage_marker import DamageMarker
from pykbroker.log.state.epochs import LeaderEpochCache
from pykbroker.log.state.producers import SNAPSHOT_SUFFIX, ProducerStateManager
from pykbroker.log.state.snapshots import ProducerSnapshots

logger = get_logger("pykbroker.log.loader")  # Operators set its level by this name.

OFFSET_DIGITS = 20
LEFTOVER_SUFFIXES = (DELETED_SUFFIX, ".tmp")


class RecoveryNeeded(OSError):
    """The log cannot be used until a worker thread has recovered it."""

    def __init__(self, path: str) -> None:
        super().__init__(errno.EBUSY, "the log is being recovered", path)


@dataclass(slots=True)
class LogLoader:
    """One attempt to load the log in `directory`.

    Attributes:
        compacted: The topic is compacted, so there may be offset gaps between segments.
        pace: Called during recovery with the bytes read since the last call, and may raise to abort
            it. None forbids recovery.
        start_at_shutdown: The log start offset at the last clean shutdown, if it is known.
    """

    pool: FilePool
    files: LogFiles
    directory: str
    limits: SegmentLimits
    now_ms: int
    compacted: bool
    pace: Callable[[int], None] | None
    start_at_shutdown: int | None = None
    _names: list[str] = field(default_factory=list)
    _segments: list[LogSegment] = field(default_factory=list)  # all that this attempt may have opened

    def load(self, recovery_point: int | None, log_start_offset: int) -> LoadedLog:
        """Load or create the log. The offsets come from the checkpoints, and None means that there is no entry.

        Raises:
            RecoveryNeeded: Only if `pace` is None.
            StartError: The log contains an unsupported message format.
        """
        try:
            return self._load(recovery_point, log_start_offset)
        except BaseException:
            for segment in self._segments:
                segment.retire()
            raise

    def _load(self, recovery_point: int | None, log_start_offset: int) -> LoadedLog:
        files = self.files
        is_new = files.mkdir(self.directory)
        has_swapped = False if is_new else self._list_names()
        ends = SegmentEnds(files, self.directory, self._offsets_of(END_SUFFIX))
        snapshots = ProducerSnapshots(files, self.directory, self._offsets_of(SNAPSHOT_SUFFIX))
        if recovery_point is None:  # A flushed snapshot proves as much as the checkpoint would.
            recovery_point = max(filter(ends.is_flushed, snapshots.offsets), default=0)
        loaded = LoadedLog(
            files,
            [self._new_segment(base) for base in self._offsets_of(LOG_SUFFIX)],
            LeaderEpochCache(files, self.directory),
            ends,
            snapshots,
            DamageMarker(files, self.directory, self._names),
            TruncationMarker(files, self.directory, self._names),
            log_start_offset,
            recovery_point,
            needs_sync=has_swapped,
        )
        if loaded.unflushed_truncation.is_set and self.pace is None:
            raise RecoveryNeeded(self.directory)  # The job flushes the log, so that no append is rejected.
        if loaded.segments:
            self._mark_missing_segments(loaded)
        self._remove_leftovers({segment.base_offset for segment in loaded.segments})
        if self._names:
            loaded.epochs.load()
        if loaded.segments:
            self._load_segments(loaded)
        if not loaded.segments or loaded.log_end_offset < log_start_offset:
            self._reset(loaded, log_start_offset)
        if loaded.log_end_offset < recovery_point:
            logger.warning(
                "Log %s ends at offset %d but was flushed up to offset %d: the disk has lost the records in between",
                self.directory,
                loaded.log_end_offset,
                recovery_point,
            )
        loaded.damage.truncate_end(loaded.log_end_offset)
        if marked := loaded.damage.offsets:
            # If these records were deleted on purpose, the leader's log start offset ends the marker.
            loaded.damage.add(range(marked.stop, loaded.log_start_offset), "segment files are missing")
        loaded.quarantine = list_quarantine(
            files, self.directory, None if loaded.truncated_bytes else self._names
        )
        return loaded

    def _mark_missing_segments(self, loaded: LoadedLog) -> None:
        """Mark the offsets of removed segments. This must precede `_remove_leftovers`, which removes the evidence."""
        first_base = loaded.segments[0].base_offset
        # Recovery truncates the log at a gap after the recovery point, and the checkpoints show a lost end.
        limit = max(first_base, min(loaded.recovery_point, loaded.segments[-1].base_offset))
        expected = sorted(base for base in orphaned_indexes(self._offsets_of) if base < limit)
        if self.start_at_shutdown is not None and self.start_at_shutdown < first_base:
            expected.append(self.start_at_shutdown)
        if not expected:
            return
        if self.pace is None and max(expected) > first_base:
            raise RecoveryNeeded(self.directory)  # Finding the end of a segment may rebuild its index.
        deleted_upto = max(loaded.log_start_offset, self.start_at_shutdown or 0)
        for gap in missing_offsets(loaded.segments, expected):
            loaded.damage.add(range(max(gap.start, deleted_upto), gap.stop), "segment files are missing")
        if loaded.damage.offsets:
            with suppress(OSError):  # The next startup would have no evidence.
                self.files.sync_directory(self.directory)

    def _load_segments(self, loaded: LoadedLog) -> None:
        for segment in loaded.segments[:-1]:
            segment.sealed = True
        indexed = {*self._offsets_of(INDEX_SUFFIX), *self._offsets_of(TXN_INDEX_SUFFIX)}
        loaded.unindexed = {each.base_offset for each in loaded.segments[:-1] if each.size} - indexed
        loaded.unindexed |= self._lost_transaction_indexes(loaded.segments)
        first_base = loaded.segments[0].base_offset
        loaded.log_start_offset = max(loaded.log_start_offset, first_base)
        if loaded.unindexed or not self._load_closed(loaded):
            if self.pace is None:
                raise RecoveryNeeded(self.directory)
            LogRecovery(self.directory, loaded, self.compacted, self.pace).run()
        loaded.recovery_point = min(loaded.recovery_point, loaded.log_end_offset)
        with suppress(OSError):  # The epochs are correct in memory, and the next flush writes them.
            loaded.epochs.truncate_end(loaded.log_end_offset)
        loaded.epochs.truncate_start(loaded.log_start_offset, first_base)
        loaded.snapshots.remove_superseded(
            {each.base_offset for each in loaded.segments}, loaded.recovery_point
        )

    def _lost_transaction_indexes(self, segments: list[LogSegment]) -> set[int]:
        """Return the base offsets of the segments that have an `.aborts` file, but no transaction index.

        An index that Kafka or an earlier version has written gets its `.aborts` file here.
        """
        marked = set(self._offsets_of(ABORTS_SUFFIX))
        indexed = set(self._offsets_of(TXN_INDEX_SUFFIX))
        lost = set()
        for segment in segments:
            if segment.base_offset in indexed and segment.base_offset not in marked:
                update_aborts_marker(self.files, segment.aborted.path)
            elif segment.base_offset in marked and segment.base_offset not in indexed:
                lost.add(segment.base_offset)
                if self.pace is not None:  # Otherwise another attempt follows.
                    logger.warning(
                        "Rebuilding %s from its segment: the file is missing", segment.aborted.path
                    )
        return lost

    def _load_closed(self, loaded: LoadedLog) -> bool:
        """Load the end offset and the producer state without a scan. Return False if the log needs recovery."""
        segments = loaded.segments
        end_offset = loaded.recovery_point
        if end_offset < loaded.log_start_offset or not loaded.ends.is_flushed(end_offset):
            return False
        if not segments[-1].is_closed_at(end_offset) or loaded.lacks_epochs():
            return False
        state = loaded.snapshots.load(end_offset, segments)
        if state is None and any(segment.size for segment in segments):
            return False
        loaded.needs_sync |= loaded.snapshots.remove_after(end_offset)
        loaded.ends.truncate_end(end_offset)
        loaded.producers = state or ProducerStateManager(end_offset)
        loaded.log_end_offset = end_offset
        return True

    def _reset(self, loaded: LoadedLog, offset: int) -> None:
        """Start an empty log at `offset`, because there are no segments or they end before that log start offset."""
        quarantine = Quarantine(self.files, self.directory, offset + 1)
        quarantine.set_reason(f"the segments end before the log start offset {offset}")
        for segment in loaded.segments:
            loaded.truncated_bytes += segment.size
            quarantine.add_segment(segment)
        quarantine.report(loaded.log_end_offset)
        loaded.snapshots.remove_all()
        loaded.epochs.truncate_end(0)
        loaded.ends.truncate_end(0)
        loaded.segments[:] = [self._new_segment(offset, 0)]
        loaded.segments[0].create()
        loaded.needs_sync = True
        loaded.producers = ProducerStateManager(offset)
        loaded.log_start_offset = offset
        loaded.log_end_offset = offset
        loaded.recovery_point = offset

    # Files

    def _list_names(self) -> bool:
        """List the files, after completing or rolling back an interrupted compaction. Return whether there was one."""
        files = self.files
        self._names = [name for name, is_directory in files.listdir(self.directory) if not is_directory]
        if self.pace is None and any(name.endswith(segment_swap.SWAP_SUFFIX) for name in self._names):
            raise RecoveryNeeded(self.directory)
        names = [name for name in self._names if not name.startswith(MARKER_PREFIX)]
        if not segment_swap.recover_swaps(files, self.directory, names, self._end_of):
            return False
        self._names = [name for name, is_directory in files.listdir(self.directory) if not is_directory]
        return True

    def _end_of(self, name: str, base_offset: int) -> int:
        """Return the offset after the last batch of a segment file that is not part of the log yet."""
        with closing(self.files.open(f"{self.directory}/{name}", write=False)) as file:
            ends = [header.next_offset for _, header, _ in scan_batches(file, 0, file.size(), verify=False)]
        return ends[-1] if ends else base_offset

    def _offsets_of(self, suffix: str) -> list[int]:
        return sorted(
            int(name[:OFFSET_DIGITS])
            for name in self._names
            if name[OFFSET_DIGITS:] == suffix and name[:OFFSET_DIGITS].isdigit()
        )

    def _new_segment(self, base_offset: int, size: int | None = None) -> LogSegment:
        """Return the segment at `base_offset`. Without a `size`, its file must exist."""
        if size is None:
            size = self.files.size(f"{self.directory}/{offset_name(base_offset)}{LOG_SUFFIX}")
        segment = LogSegment(
            self.pool, self.files, self.directory, base_offset, size, self.limits, self.now_ms
        )
        self._segments.append(segment)
        return segment

    def _remove_leftovers(self, bases: set[int]) -> None:
        """Remove temporary files, and indexes whose segment no longer exists."""
        for name in self._names:
            stem = name[:OFFSET_DIGITS]
            suffix = name[OFFSET_DIGITS:]
            is_orphan = (
                suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, ABORTS_SUFFIX)
                and stem.isdigit()
                and int(stem) not in bases
            )
            if is_orphan or name.endswith(LEFTOVER_SUFFIXES):
                self.files.unlink(f"{self.directory}/{name}")
