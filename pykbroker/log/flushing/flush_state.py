"""What is durable in one log, and what its next flush has to sync. flush.py describes the steps of a flush."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence

from pykbroker.log.checkpoints import PARTITION_METADATA
from pykbroker.log.fencing import LogToken
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.flushing.journal_link import JournalLink
from pykbroker.log.flushing.segment_ends import SegmentEnds
from pykbroker.log.flushing.truncation_marker import TruncationMarker
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.log_segments import LogSegments
from pykbroker.log.segments.segment import INDEX_SUFFIX, TIME_INDEX_SUFFIX, LogSegment
from pykbroker.log.state.epochs import EPOCH_FILE, LeaderEpochCache
from pykbroker.log.state.snapshots import ProducerSnapshots

MAX_SEGMENTS_PER_FLUSH = 16  # per job, because `create_job` opens their files on the log's thread


class FlushState:
    """Hands the unsynced files of a log to flush jobs, and applies their results.

    Attributes:
        recovery_point: All offsets below this are flushed, with the files that are derived from their batches.
        flushed_offset: No crash loses the records below this offset. It is above the recovery point if the journal
            has them, or on a full disk.
        link: The link to the journal. Its segment is the first that may have unflushed records, so every job covers it.
        size_at_last_job: The size that the active segment had when the last job began.
        durable_log_start: No crash brings back the records below this offset.
        ends: The rolls and snapshots that are not flushed yet.
        directory_changed: A file was created, removed or renamed since the last job began.
        is_id_durable: partition.metadata is synced. That waits for the first records, because the topic ID of an empty
            log does not matter.
        unsynced_parents: After a log directory move, the two log directories. Until they are synced, a crash
            can undo the move.
    """

    __slots__ = (
        "_epochs",
        "_snapshots",
        "_truncation",
        "directory_changed",
        "durable_log_start",
        "ends",
        "flushed_offset",
        "is_id_durable",
        "link",
        "recovery_point",
        "size_at_last_job",
        "unsynced_parents",
    )

    def __init__(
        self,
        epochs: LeaderEpochCache,
        snapshots: ProducerSnapshots,
        ends: SegmentEnds,
        truncation: TruncationMarker,
        *,
        recovery_point: int,
        log_start_offset: int,
        directory_changed: bool,
        active_size: int,
    ) -> None:
        self._epochs = epochs
        self._snapshots = snapshots
        self._truncation = truncation
        self.ends = ends
        self.recovery_point = recovery_point
        self.flushed_offset = recovery_point
        self.durable_log_start = log_start_offset
        self.directory_changed = directory_changed
        self.is_id_durable = recovery_point > 0 and not directory_changed
        self.unsynced_parents: tuple[str, ...] = ()
        self.link: JournalLink | None = None
        self.size_at_last_job = active_size

    def is_flushed(self, log_end_offset: int) -> bool:
        has_changes = self.directory_changed or self._truncation.is_set
        return self.recovery_point >= log_end_offset and not has_changes

    def on_topic_id_written(self) -> None:
        self.directory_changed = True
        self.is_id_durable = False

    def truncate(self, log_start_offset: int, log_end_offset: int) -> None:
        """Lower the durable offsets to those of the truncated log."""
        self.durable_log_start = min(self.durable_log_start, log_start_offset)
        self.lower_recovery_point(log_end_offset)

    def lower_recovery_point(self, offset: int) -> None:
        """Count the records from `offset` on as unflushed."""
        self.recovery_point = min(self.recovery_point, offset)
        self.flushed_offset = min(self.flushed_offset, offset)

    def create_job(
        self, pool: FilePool, path: str, segments: LogSegments, log_end_offset: int, token: LogToken
    ) -> FlushJob:
        """Return a job for the oldest unflushed segments of the log in `path`. An OSError changes nothing here."""
        covered, end_offset = next_segments(segments, self.recovery_point, log_end_offset)
        job = self._new_job(pool, segments, end_offset, token)
        job.covers_truncation = self._truncation.is_set and covered[-1] is segments.active
        try:
            self._hand_over(job, pool, path, covered)
        except OSError:
            job.release()
            raise
        return job

    def create_segment_job(
        self, pool: FilePool, path: str, segments: LogSegments, log_end_offset: int, token: LogToken
    ) -> FlushJob:
        """Like `create_job`, but write no file. Recovery rebuilds what this job leaves out from the batches."""
        covered, end_offset = next_segments(segments, self.flushed_offset, log_end_offset)
        job = self._new_job(pool, segments, end_offset, token)
        job.covers_only_segments = True
        job.directory = path
        try:
            for segment in covered:
                job.pin(segment.handle)
            if not self.is_id_durable:
                job.pin_path(pool, f"{path}/{PARTITION_METADATA}")
        except OSError:
            job.release()
            raise
        return job

    def _new_job(self, pool: FilePool, segments: LogSegments, end_offset: int, token: LogToken) -> FlushJob:
        job = FlushJob(pool.files, end_offset, token)
        job.parents = self.unsynced_parents
        if self.link is not None:
            job.link = self.link
            # After a truncation, the entries can end beyond the segment.
            job.link_position = max(self.link.segment.size, self.link.journaled_position)
        self.size_at_last_job = segments.active.size
        return job

    def _hand_over(self, job: FlushJob, pool: FilePool, path: str, segments: Iterable[LogSegment]) -> None:
        """Add `segments` and the other unsynced files to `job`."""
        self._epochs.save()
        if self.directory_changed or self._epochs.unsynced or job.covers_truncation:
            job.directory = path
        job.snapshots = [offset for offset in self._snapshots.unsynced if offset <= job.end_offset]
        for segment in segments:
            job.pin(segment.handle)
            segment.aborted.save()
            if segment.aborted.unsynced:
                job.aborted.append(segment.aborted)
                job.directory = path
                job.pin_path(pool, segment.aborted.path)
            # Compaction has already synced the files that have a suffix.
            if (segment.sealed or job.snapshots) and not segment.suffix:
                segment.save_indexes()
                job.pin_path(pool, segment.prefix + INDEX_SUFFIX)
                job.pin_path(pool, segment.prefix + TIME_INDEX_SUFFIX)
        for offset in job.snapshots:
            job.pin_path(pool, self._snapshots.path(offset))
        if self._epochs.unsynced:
            job.pin_path(pool, f"{path}/{EPOCH_FILE}")
        if job.end_offset and not self.is_id_durable:
            job.pin_path(pool, f"{path}/{PARTITION_METADATA}")
            self.is_id_durable = True

        # Nothing can fail any more, so the job is now responsible for these files.
        self.directory_changed = False
        self._epochs.unsynced = False
        del self._snapshots.unsynced[: len(job.snapshots)]
        for transaction_index in job.aborted:
            transaction_index.unsynced = False

    def complete(self, job: FlushJob) -> None:
        """Apply a successful job."""
        self.unsynced_parents = ()
        if job.link is not None:
            job.link.on_synced(job.link_position, is_complete=not job.covers_only_segments)
        if job.token.is_current:  # Otherwise these offsets may hold other records by now.
            self.flushed_offset = max(self.flushed_offset, job.end_offset)
            if not job.covers_only_segments:
                self.recovery_point = max(self.recovery_point, job.end_offset)
            if job.covers_truncation:
                self._truncation.clear()

    def remove_flushed_ends(self) -> None:
        """Remove the end files of the rolls and snapshots that are durable now."""
        # A snapshot keeps its end file until it is synced.
        last_obsolete = self.recovery_point
        if self._snapshots.unsynced:
            last_obsolete = min(last_obsolete, self._snapshots.unsynced[0] - 1)
        self.ends.remove_upto(last_obsolete)

    def take_back(self, job: FlushJob) -> None:
        """Count the files of a job that did not complete as unsynced again."""
        self.directory_changed = True
        self._epochs.unsynced = True
        self.is_id_durable = False
        for transaction_index in job.aborted:
            transaction_index.unsynced = True
        unsynced = {*self._snapshots.unsynced, *job.snapshots}
        # Some of the job's snapshots may have been deleted since.
        self._snapshots.unsynced = sorted(unsynced.intersection(self._snapshots.offsets))


def next_segments(segments: LogSegments, flushed: int, log_end_offset: int) -> tuple[list[LogSegment], int]:
    """Return the segments of one job for the records from `flushed` on, and the offset at which they end."""
    first = first_unflushed(segments.base_offsets, flushed)
    stop = first + MAX_SEGMENTS_PER_FLUSH
    end_offset = segments.base_offsets[stop] if stop < len(segments) else log_end_offset
    return segments[first:stop], end_offset


def first_unflushed(base_offsets: Sequence[int], recovery_point: int) -> int:
    """Return the index of the first segment that may not be fully durable: the one with the last flushed record.

    Even if all its batches are flushed, it may have been sealed since then, which writes its indexes.
    """
    return max(bisect_left(base_offsets, recovery_point) - 1, 0)
