"""The files of a log that its next flush has to sync, apart from the segments. flush.py describes the steps of a flush."""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.log.checkpoints import PARTITION_METADATA
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.segment import INDEX_SUFFIX, TIME_INDEX_SUFFIX, LogSegment
from pykbroker.log.state.epochs import EPOCH_FILE, LeaderEpochCache
from pykbroker.log.state.snapshots import ProducerSnapshots


class UnflushedFiles:
    """Hands the unsynced files of a log to flush jobs, and takes them back if a job fails.

    Attributes:
        directory_changed: A file was created, removed or renamed since the last job began.
        is_id_durable: partition.metadata is synced. That waits for the first records, because the topic ID of an empty
            log does not matter.
    """

    __slots__ = ("_epochs", "_snapshots", "directory_changed", "is_id_durable")

    def __init__(
        self,
        epochs: LeaderEpochCache,
        snapshots: ProducerSnapshots,
        directory_changed: bool,
        is_id_durable: bool,
    ) -> None:
        self._epochs = epochs
        self._snapshots = snapshots
        self.directory_changed = directory_changed
        self.is_id_durable = is_id_durable

    def hand_over(self, job: FlushJob, pool: FilePool, path: str, segments: Iterable[LogSegment]) -> None:
        """Add `segments` and the other unsynced files of the log in `path` to `job`. An OSError changes nothing here."""
        self._epochs.save()
        if self.directory_changed or self._epochs.unsynced:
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
        self.directory_changed = self._epochs.unsynced = False
        del self._snapshots.unsynced[: len(job.snapshots)]
        for each in job.aborted:
            each.unsynced = False

    def take_back(self, job: FlushJob) -> None:
        """Count the files of a job that did not complete as unsynced again."""
        self.directory_changed = self._epochs.unsynced = True
        self.is_id_durable = False
        for each in job.aborted:
            each.unsynced = True
        snapshots = self._snapshots
        snapshots.unsynced = sorted({*snapshots.unsynced, *job.snapshots}.intersection(snapshots.offsets))
