"""The log of one partition: its segments, producer state and leader epochs.

A log is a sequence of *segments*, each a file of batches that is named after its first offset. Only the last, *active*
one is appended to. The producer state, the leader epochs and the indexes are derived from the batches, and their files
only save reading the log again. The difficulty is that a change takes several file operations, any of which can fail or
be the last before a crash, and that flushes and compaction run in other threads meanwhile.

    log_start_offset          recovery_point              log_end_offset
    deleted  |     flushed       |    only in the page cache    |

An append validates the batch (validate.py), checks the producer's sequence number, and rolls the segment if necessary.
One call then writes a new 16-byte prefix and the rest of the batch as it was received. Large batches are written in advance
(batch_file.py). flush.py describes how records become durable. Retention and DeleteRecords remove segments at the start, a
follower truncates the end, and compaction replaces several segments with one (segment_swap.py).

A log is in one of three conditions:

    condition    since                                     it then
    open         `Log.open`                                does everything
    failed       a flush or a truncation failed            can be read, but rejects appends and flushes (`failure`)
    abandoned    `close` or `abandon`                      changes no file, whichever thread tries (fencing.py)

Invariants:

1. A crash between any two steps leaves a log without a gap, because recovery could not tell a gap from lost records. So
   deletion removes the oldest segment first, and truncation the newest.
2. State that describes removed records goes with them: leader epochs, producer state, snapshots and the recovery point.
   Otherwise a retried batch could pass for the duplicate of a record that no longer exists.
3. After a failed flush or truncation, the contents of the disk are unknown: a second fsync can succeed although the
   kernel has dropped the data. So the log stays failed until it is reopened. A log whose directory is missing also has a
   `failure`, but only until the directory is back (server/upkeep/missing_log_dirs.py).
4. Work that began before a truncation or `abandon` has no effect, because its offsets may now mean other records. Such
   work holds the `token` of its start, and both events expire that token.
5. `segments` is not empty. `log_start_offset` and `recovery_point` are at most `log_end_offset`.
6. The end offset and the producer state change only after the write. So a failed append, as on a full disk, leaves the
   log open and as it was, and the producer can retry.
7. The journal may hold recent appends (log/journal). So any other change of a segment first limits the log's link to it.

Example: a follower's segments begin at 0, 100 and 200, its log ends at 250, and a thread is flushing it. The leader's log
diverges at 150, so the follower calls `truncate_to(150)`. That marks the directory as having an unflushed truncation,
removes segment 200, and shortens segment 100, which becomes the active one. It then expires the token, drops the epochs
and snapshots after 150, and rebuilds the producer state from the last snapshot before. When the thread's flush ends, its
token has expired, so the recovery point does not move to 250.

Unless a method says otherwise, it must be called from the one thread that owns the log. Nothing here waits or reads a
clock, and any method that touches the disk can raise OSError.

Kafka counterparts: UnifiedLog and LocalLog. Unlike in Kafka, the high watermark and read isolation belong to `Partition`.
"""

from __future__ import annotations

import errno
import zlib
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from typing import NamedTuple

from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS, Buffer, Files, wait_for_busy_files
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES, BatchFile
from pykbroker.log.batches.validate import (
    CLIENT,
    AppendOrigin,
    ValidatedBatch,
    ValidationRules,
    header_of,
    validate_batch,
    validate_follower_batches,
)
from pykbroker.log.checkpoints import matches_topic_id, read_topic_id, write_topic_id
from pykbroker.log.fencing import LogFiles, LogToken
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.flushing.flush_state import FlushState
from pykbroker.log.recovery.loaded_log import LoadedLog
from pykbroker.log.recovery.loader import LogLoader
from pykbroker.log.recovery.truncation_replay import TruncationReplay
from pykbroker.log.segments import cold_data, segment_swap
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.index import MAX_RELATIVE_OFFSET
from pykbroker.log.segments.log_segments import LogSegments
from pykbroker.log.segments.quarantine import Quarantine, list_quarantine
from pykbroker.log.segments.segment import LogSegment, SegmentLimits
from pykbroker.log.segments.segment_shrink import SegmentShrink
from pykbroker.log.segments.segment_swap import CleanedSegment, SegmentSwap
from pykbroker.log.segments.timestamp_search import (
    TimestampOffset,
    TimestampSearch,
    first_record_at,
    max_timestamp_record,
)
from pykbroker.log.state.producers import BatchMetadata
from pykbroker.log.state.trusted_offsets import TrustedOffsets
from wire.errors import ErrorCode
from wire.records.batch import NO_TIMESTAMP, PREFIX, PREFIX_SIZE, BatchHeader

CHECKPOINT_SNAPSHOT_BYTES = 1024 * 1024  # recovering less than this costs less than a snapshot
CHECKPOINT_FLUSH_BYTES = 16 * 1024 * 1024  # after a kill, recovery compares unflushed bytes with the disk
DELETE_BATCH_SIZE = 32  # segments per call; each takes three or four renames


class LogAppendInfo(NamedTuple):
    """The result of an append."""

    base_offset: int
    last_offset: int
    log_append_time_ms: int  # -1 unless the topic uses LogAppendTime
    log_start_offset: int
    duplicate: bool  # the batch was already stored, and these are its original offsets
    size: int = 0  # the bytes stored, which recompression can make more than were received


_new_tuple = tuple.__new__  # saves a function call compared with the NamedTuple constructor


class Log:
    """The log of one partition. Offsets are absolute, and `log_end_offset` is the offset of the next record."""

    def __init__(
        self,
        pool: FilePool,
        path: str,
        topic: str,
        partition: int,
        settings: TopicSettings,
        loaded: LoadedLog,
    ) -> None:
        """Use `Log.open` to create a log."""
        # Identity
        self.pool = pool
        self.files = loaded.files
        self.token = LogToken()
        self.path = path
        self.topic = topic
        self.partition = partition
        self.name = f"{topic}-{partition}"
        self._topic_id: bytes | None = None  # read from partition.metadata at first use

        # Contents
        self.segments = LogSegments(loaded.segments)
        self.log_start_offset = loaded.log_start_offset
        self.log_end_offset = loaded.log_end_offset
        self.epochs = loaded.epochs
        self.producers = loaded.producers
        self._snapshots = loaded.snapshots
        # `_bytes_since_snapshot` minus the size of the active segment, so that an append need not update it.
        self._snapshot_bytes_before_active = loaded.bytes_since_snapshot - self.segments.active.size

        # Fetches that skip or cache their reads (`invalidate_reads`)
        self.version = 0
        # Each is removed and called at the next change.
        self.watchers: dict[Callable[[Log], None], None] = {}

        self.trusted = TrustedOffsets()  # what consumers get without verification

        # Truncation, deletion and compaction
        self.truncated_bytes = loaded.truncated_bytes  # by recovery, when the log was opened
        self.truncations = 0  # the number of truncations since then. Unlike `token`, it survives a move.
        self._truncation_replay = TruncationReplay(loaded.snapshots)
        self.quarantine = loaded.quarantine
        # The records below this offset predate a metadata recovery, and may be committed despite the high watermark.
        self.protected_end = 0
        self.cleaned_upto = 0  # compaction has processed all offsets below this
        # Files that have left the log. The caller that takes this list deletes them, or else the next startup does.
        self.files_to_delete: list[str] = []
        self._pending_swap: SegmentSwap | None = None  # an unfinished replacement of compacted segments

        # Durability
        self.unflushed_truncation = loaded.unflushed_truncation
        self.flush_state = FlushState(
            loaded.epochs,
            loaded.snapshots,
            loaded.ends,
            loaded.unflushed_truncation,
            recovery_point=loaded.recovery_point,
            log_start_offset=loaded.log_start_offset,
            directory_changed=loaded.needs_sync,
            active_size=self.segments.active.size,
        )

        # Failure
        self.damage = loaded.damage
        self._failure = loaded.failure
        # The failure was that of a truncation, so the disk has lost nothing that it had accepted.
        self.truncation_failed = False

        # Set by `update_settings`
        self.settings: TopicSettings
        self.rules: ValidationRules
        self._limits: SegmentLimits
        self._roll_after_ms: int  # the age at which the active segment is rolled
        self._no_roll_upto: int  # timestamps from 0 up to this are known not to cause a roll
        self.update_settings(settings)

    @classmethod
    def open(
        cls,
        files: Files,
        path: str,
        topic: str,
        partition: int,
        settings: TopicSettings,
        now_ms: int,
        *,
        pool: FilePool | None = None,
        recovery_point: int | None = 0,
        log_start_offset: int = 0,
        start_at_shutdown: int | None = None,
        pace: Callable[[int], None] | None = lambda _: None,
    ) -> Log:
        """Open the log in the directory `path`, creating it if necessary. `LogLoader` describes the options and errors."""
        pool = FilePool(files) if pool is None else pool
        limits = SegmentLimits.of(settings)
        loader = LogLoader(
            pool, LogFiles(files), path, limits, now_ms, settings.is_compacted, pace, start_at_shutdown
        )
        return cls(pool, path, topic, partition, settings, loader.load(recovery_point, log_start_offset))

    def relocate(self, pool: FilePool, path: str) -> None:
        """Continue in another thread's pool, or after the directory was renamed to `path`."""
        self.pool = pool
        self.path = path
        self._snapshots.directory = path
        self.damage.directory = path
        self.unflushed_truncation.directory = path
        self.epochs.relocate(path)
        self.flush_state.ends.relocate(path)
        for segment in self.segments:
            segment.relocate(pool, path)
        names = [old_path.rpartition("/")[2] for old_path in self.files_to_delete]
        self.files_to_delete = [f"{path}/{name}" for name in names]

    def invalidate_reads(self) -> None:
        """Report that a read may now have another result.

        The log calls this when records leave it, and `Partition` when records become readable or its role changes.
        """
        self.version += 1
        while self.watchers:
            watcher, _ = self.watchers.popitem()
            watcher(self)

    def update_settings(self, settings: TopicSettings) -> None:
        """Apply the topic's settings, from the next append on."""
        self.settings = settings
        self.rules = ValidationRules(settings)
        self._limits = SegmentLimits.of(settings)
        active = self.segments.active
        active.limits = self._limits._replace(preallocate_bytes=active.limits.preallocate_bytes)
        self._set_roll_time()

    def _set_roll_time(self) -> None:
        """Compute segment.ms minus a jitter, which is derived from the segment's name and so needs no randomness."""
        self._no_roll_upto = NO_TIMESTAMP
        jitter = self.settings.segment_jitter_ms
        self._roll_after_ms = self.settings.segment_ms
        if self.settings.is_compacted:  # the active segment cannot be compacted
            self._roll_after_ms = min(self._roll_after_ms, self.settings.max_compaction_lag_ms)
        if jitter > 0:
            name = f"{self.topic}-{self.partition}-{self.segments.active.base_offset}"
            self._roll_after_ms -= zlib.crc32(name.encode()) % min(jitter, self._roll_after_ms + 1)

    @property
    def failure(self) -> OSError | None:
        """The error because of which the log rejects appends and flushes."""
        return self._failure

    def fail(self, error: OSError) -> None:
        """Reject appends and flushes from now on. An earlier failure remains the reason."""
        if self._failure is None:
            self._failure = error

    def clear_failure(self, kind: type[OSError]) -> None:
        """Accept appends again if the failure is of this kind. A failed truncation lasts until the log is reopened."""
        if isinstance(self._failure, kind) and not self.truncation_failed:
            self._failure = None

    def _offline_error(self, failure: OSError) -> OSError:
        return OSError(errno.EIO, f"the log is offline after an earlier disk error: {failure}", self.path)

    # Appending

    def append(
        self,
        records: Buffer,
        leader_epoch: int,
        now_ms: int,
        origin: AppendOrigin = CLIENT,
        checked: ValidatedBatch | None = None,
        header: BatchHeader | None = None,
    ) -> LogAppendInfo:
        """Append one batch as the leader, and assign its offsets, its leader epoch and, if configured, the append time.

        Args:
            checked: The result of `validate_in_thread`, if the caller has just validated the batch.
            header: The result of `header_of`, if the caller has already parsed it.

        Raises:
            ApiError: The batch is invalid. The code is the one that Kafka returns.
            OSError: The write failed, and nothing was stored.
        """
        if checked is not None:
            if isinstance(checked, BatchFile) and checked.files is self.files:
                return self._append_file(checked, records, leader_epoch, now_ms)
            header, size, tail = checked
        else:
            header, size, tail = validate_batch(
                records, header or header_of(records), self.rules, origin, now_ms
            )

        has_producer = header.producer_id >= 0
        if has_producer and origin is CLIENT:
            earlier = self.producers.check(header)
            if earlier is not None:
                return self._duplicate_result(earlier)

        base_offset = self.log_end_offset
        last_offset = base_offset + header.last_offset_delta
        max_timestamp = header.max_timestamp
        segment = self._segment_for(size, base_offset, last_offset, max_timestamp, now_ms)
        if leader_epoch != self.epochs.latest and leader_epoch >= 0:
            self.epochs.assign(leader_epoch, base_offset)
        prefix = PREFIX.pack(base_offset, header.batch_length, leader_epoch)
        segment.append([prefix, *tail], size, last_offset, max_timestamp)

        # The batch is stored, so the state may change now (invariant 6).
        if has_producer:
            self.producers.update(header, base_offset, records, now_ms)
            if self.producers.aborted:
                self._index_aborted(segment)
        self._set_end_offset(last_offset + 1)
        log_append_time = max_timestamp if self.rules.log_append_time else NO_TIMESTAMP
        return _new_tuple(
            LogAppendInfo, (base_offset, last_offset, log_append_time, self.log_start_offset, False, size)
        )

    def validate_in_thread(
        self,
        records: Buffer,
        header: BatchHeader | None,
        now_ms: int,
        limit: int | None = None,
        check_cancelled: Callable[[], None] | None = None,
        origin: AppendOrigin = CLIENT,
    ) -> ValidatedBatch:
        """Validate a client's batch in a worker thread, and write it to a file if it is large. Raise ApiError if invalid."""
        checked = validate_batch(records, header, self.rules, origin, now_ms, limit, check_cancelled)
        _, size, _ = checked
        return checked if size < LARGE_BATCH_BYTES else BatchFile(checked).write(self.files, self.path)

    def _append_file(self, file: BatchFile, records: Buffer, leader_epoch: int, now_ms: int) -> LogAppendInfo:
        """Like `append`, for a client's batch that was already written to a file."""
        header = file.header
        if header.producer_id >= 0 and (earlier := self.producers.check(header)) is not None:
            return self._duplicate_result(earlier)
        offset = self.log_end_offset
        if leader_epoch != self.epochs.latest and leader_epoch >= 0:
            self.epochs.assign(leader_epoch, offset)
        batches = [(0, header._replace(base_offset=offset, partition_leader_epoch=leader_epoch))]
        appended = self._append_batches(records, batches, now_ms, file)
        append_time_ms = header.max_timestamp if self.rules.log_append_time else NO_TIMESTAMP
        return appended._replace(log_append_time_ms=append_time_ms)

    def _duplicate_result(self, earlier: BatchMetadata) -> LogAppendInfo:
        first = earlier.last_offset - earlier.offset_delta
        return LogAppendInfo(first, earlier.last_offset, earlier.timestamp, self.log_start_offset, True)

    def _set_end_offset(self, next_offset: int) -> None:
        self.log_end_offset = next_offset
        self.producers.map_end_offset = next_offset

    def _index_aborted(self, segment: LogSegment) -> None:
        """Move newly aborted transactions from the producer state to the segment's transaction index."""
        if self.producers.aborted:
            segment.aborted.append(self.producers.aborted)
            self.producers.aborted.clear()

    def aborted_transactions(self, offset: int, upto_offset: int) -> list[tuple[int, int]]:
        """Return (producer ID, first offset) for the aborted transactions that overlap [`offset`, `upto_offset`)."""
        aborted: list[tuple[int, int]] = []
        for segment in self.segments.from_offset(offset):
            for entry in segment.aborted:
                if entry.last_offset >= offset and entry.first_offset < upto_offset:
                    aborted.append((entry.producer_id, entry.first_offset))
                # An Apache Kafka follower can write a last stable offset that is too high (index_check.py).
                if entry.last_stable_offset >= upto_offset and entry.last_offset + 1 >= upto_offset:
                    return aborted
        return aborted

    def append_as_follower(
        self, records: Buffer, now_ms: int, file: BatchFile | None = None
    ) -> LogAppendInfo | None:
        """Append batches with the offsets and epochs that the leader assigned. Ignore an incomplete last batch.

        `file` is the result of `write_large_batches`, if the caller has just written them. Return None if there
        is no complete batch.

        Raises:
            ApiError: CORRUPT_MESSAGE, or INVALID_RECORD if the offsets are out of order.
        """
        if file is not None:
            # The log may have moved or grown while the file was written.
            is_current = file.files is self.files and file.header.base_offset >= self.log_end_offset
            if is_current:
                return self._append_batches(records, file.batches, now_ms, file)
        batches = validate_follower_batches(records, self.log_end_offset)
        return self._append_batches(records, batches, now_ms) if batches else None

    def write_large_batches(self, records: Buffer, next_offset: int) -> BatchFile | None:
        """Validate and write, in a worker thread, batches that a follower will append at `next_offset`.

        Return None if they are invalid. `append_as_follower` then raises the error.
        """
        with suppress(ApiError):
            if batches := validate_follower_batches(records, next_offset):
                _, first = batches[0]
                last_position, last = batches[-1]
                size = last_position + last.size
                file = BatchFile((first, size, [memoryview(records)[PREFIX_SIZE:size]]))
                file.batches = batches
                return file.write(self.files, self.path)
        return None

    def _append_batches(
        self,
        records: Buffer,
        batches: Sequence[tuple[int, BatchHeader]],
        now_ms: int,
        file: BatchFile | None = None,
    ) -> LogAppendInfo:
        _, first = batches[0]
        last_position, last = batches[-1]
        size = last_position + last.size
        max_timestamp = max(header.max_timestamp for _, header in batches)
        segment = self._segment_for(size, first.base_offset, last.last_offset, max_timestamp, now_ms)
        if file is not None and segment.size:
            segment = self._roll_for(first.base_offset, last.last_offset, now_ms)

        for _, header in batches:
            self.epochs.assign_if_later(header.partition_leader_epoch, header.base_offset)
        try:
            self.epochs.save()
            if file is None:
                segment.append([memoryview(records)[:size]], size, last.last_offset, max_timestamp)
            else:
                prefix = PREFIX.pack(first.base_offset, first.batch_length, first.partition_leader_epoch)
                segment.adopt_file(file.path(), prefix, size, last.last_offset, max_timestamp)
                self.flush_state.directory_changed = True
        except OSError:
            # Otherwise the follower would claim to have records in these epochs. If the disk is full, the next `save`
            # writes the file.
            with suppress(OSError):
                self.epochs.truncate_end(self.log_end_offset)
            raise

        self.log_end_offset = last.next_offset
        for position, header in batches:
            self.producers.replay(header, memoryview(records)[position : position + header.size], now_ms)
        self._index_aborted(segment)
        self._set_end_offset(last.next_offset)
        return LogAppendInfo(
            first.base_offset, last.last_offset, NO_TIMESTAMP, self.log_start_offset, False, size
        )

    # Rolling

    def _segment_for(
        self, size: int, base_offset: int, last_offset: int, max_timestamp: int, now_ms: int
    ) -> LogSegment:
        """Return the segment for the next `size` bytes, rolling first if the active one is full or too old."""
        active = self.segments.active
        if self._failure is not None:
            raise self._offline_error(self._failure)

        is_full = active.size + size > self.rules.segment_bytes or active.indexes_full
        fits_index = 0 <= last_offset - active.base_offset <= MAX_RELATIVE_OFFSET
        if is_full or not fits_index:
            return self._roll_for(base_offset, last_offset, now_ms)

        # A segment's age is measured in its records' timestamps, or by the clock if they have none.
        if active.size and not 0 <= max_timestamp <= self._no_roll_upto:
            first_timestamp = active.first_timestamp()
            has_timestamps = first_timestamp >= 0 and max_timestamp >= 0
            age_ms = max_timestamp - first_timestamp if has_timestamps else now_ms - active.created_ms
            if age_ms > self._roll_after_ms:
                return self._roll_for(base_offset, last_offset, now_ms)
            if first_timestamp < 0:
                self._no_roll_upto = NO_TIMESTAMP
            else:
                self._no_roll_upto = first_timestamp + self._roll_after_ms
        return active

    def _roll_for(self, base_offset: int, last_offset: int, now_ms: int) -> LogSegment:
        """Roll a new segment for these offsets.

        It starts at the log end offset even if the leader's compaction left a gap before `base_offset`, because the
        write may fail and the next leader may have records in that gap. Only a gap that is too wide for the index stays
        between the segments.
        """
        fits_index = last_offset - self.log_end_offset <= MAX_RELATIVE_OFFSET
        return self.roll_segment(self.log_end_offset if fits_index else base_offset, now_ms)

    def roll_segment(self, base_offset: int, now_ms: int, saves_space: bool = False) -> LogSegment:
        """Start a new segment at `base_offset`, which is at least the log end offset. It replaces an empty active one.

        With `saves_space`, the old segment is about to be deleted from a full disk. It then gets no index files, and the
        snapshot is optional.
        """
        if self._failure is not None:
            raise self._offline_error(self._failure)
        old = self.segments.active
        if not old.size and old.base_offset == base_offset:
            return old

        new = LogSegment(self.pool, self.files, self.path, base_offset, 0, self._limits, now_ms)
        try:
            if old.size:
                old.seal(saves_indexes=not saves_space)
                if self.recovery_point < self.log_end_offset:
                    self.flush_state.ends.record(self.log_end_offset)
                if self.producers.is_snapshot_due(self._bytes_since_snapshot()):
                    with suppress(OSError) if saves_space else nullcontext():
                        self._take_snapshot(base_offset)
            new.create()
        except OSError:
            old.sealed = False  # it remains the active segment
            raise

        self.segments.append(new)
        self._snapshot_bytes_before_active += old.size
        self.flush_state.directory_changed = True
        self._set_roll_time()
        if not old.size:
            # This comes last because it can fail, and a segment that has lost a file must not remain active.
            self._remove_segments([old])
        return new

    # Reading

    def read(self, offset: int, max_bytes: int, upto_offset: int, min_one: bool = True) -> bytes:
        """Like `read_or_slice`, but always read the batches into memory."""
        return bytes(self.read_or_slice(offset, max_bytes, upto_offset, min_one))

    def read_or_slice(
        self,
        offset: int,
        max_bytes: int,
        upto_offset: int,
        min_one: bool = True,
        max_in_memory: int | None = None,
    ) -> bytes | FileSlice:
        """Return complete batches from the one that contains `offset` on, or b"" if there are none.

        All come from one segment, so the reader has to call again for the next. The first batch may start before
        `offset`, and readers skip those records.

        Args:
            upto_offset: Only batches that end before this offset are returned.
            min_one: Return the first batch even if it exceeds `max_bytes`.
            max_in_memory: Return a larger result as a `FileSlice`. None means no limit.

        Raises:
            ApiError: OFFSET_OUT_OF_RANGE.
        """
        log_end = self.log_end_offset
        if offset < self.log_start_offset or offset > log_end:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is outside the log's range {self.log_start_offset} to {log_end}",
            )
        upto = upto_offset if upto_offset < log_end else log_end
        if offset >= upto:
            return b""

        base_offsets = self.segments.base_offsets
        index = self.segments.index_of(offset)
        # Compaction may have removed all records from `offset` to the end of its segment. The read then tries the next.
        while index < len(base_offsets):
            segment = self.segments[index]
            next_index = index + 1
            end_position = segment.size
            end_offset = upto
            if next_index < len(base_offsets) and base_offsets[next_index] <= upto:
                end_offset = base_offsets[next_index]
            elif upto < log_end:
                end_position = segment.position_of(upto)
            data = segment.read(offset, max_bytes, end_position, end_offset, min_one, max_in_memory)
            if data is not None:
                return data
            index = next_index
        return b""

    def loads_for_read(self, offset: int, max_bytes: int) -> Sequence[cold_data.Load]:
        """Return the jobs that load what such a read would otherwise wait for."""
        if self.log_start_offset <= offset < self.log_end_offset:
            return cold_data.loads_for_read(
                self.pool.files, self.segments, offset, self.log_end_offset, max_bytes
            )
        return ()

    @property
    def size_bytes(self) -> int:
        return sum(segment.size for segment in self.segments)

    # Timestamp and offset lookups

    def search_timestamp(self, timestamp: int) -> TimestampSearch:
        """Start a search for the first record with a timestamp of at least `timestamp` (ms)."""
        start = self.log_start_offset
        segments = self.segments.from_offset(start)
        return TimestampSearch(first_record_at(segments, timestamp, start, self.rules.decompression_limit))

    def search_max_timestamp(self) -> TimestampSearch:
        """Start a search for the first record with the largest timestamp (KIP-734)."""
        start = self.log_start_offset
        segments = self.segments.from_offset(start)
        return TimestampSearch(max_timestamp_record(segments, start, self.rules.decompression_limit))

    def earliest(self) -> TimestampOffset:
        """Return the log start offset and its leader epoch."""
        return TimestampOffset(
            NO_TIMESTAMP, self.log_start_offset, self.epochs.epoch_of(self.log_start_offset)
        )

    def latest(self) -> TimestampOffset:
        """Return the log end offset and the latest leader epoch."""
        return TimestampOffset(NO_TIMESTAMP, self.log_end_offset, self.epochs.latest)

    # Leader epochs

    def assign_epoch(self, leader_epoch: int) -> None:
        """Start a leader epoch at the log end offset, before the leader appends. The next flush writes the checkpoint."""
        self.epochs.begin(leader_epoch, self.log_end_offset)

    # partition.metadata

    @property
    def topic_id(self) -> bytes | None:
        """The 16-byte topic ID from partition.metadata, or None if there is none (as before Kafka 2.8)."""
        if self._topic_id is None:
            self._topic_id = read_topic_id(self.files, self.path)
        return self._topic_id

    def belongs_to(self, topic_id: bytes) -> bool:
        """Return False if partition.metadata names another topic."""
        return matches_topic_id(self.topic_id, topic_id)

    def set_topic_id(self, topic_id: bytes) -> None:
        """Write the topic ID to partition.metadata. The next flush makes it durable, unless records are durable already."""
        write_topic_id(self.files, self.path, topic_id, durable=self.recovery_point > 0)
        self._topic_id = topic_id
        self.flush_state.on_topic_id_written()

    # Deleting, truncating and replacing

    @property
    def replicated_start_offset(self) -> int:
        """The log start offset for other replicas to adopt. It is lower if this log has lost its first segments."""
        if self.damage.offsets:
            return min(self.log_start_offset, self.damage.offsets.start)
        return self.log_start_offset

    def increment_log_start_offset(self, offset: int) -> None:
        """Raise the log start offset to `offset`, and delete the segments that are entirely below it.

        One call deletes at most DELETE_BATCH_SIZE segments, and retention deletes the rest. This needs no free
        disk space. The new offset is durable only after a checkpoint (`FlushState.durable_log_start`).

        Raises:
            ApiError: OFFSET_OUT_OF_RANGE if `offset` is above the log end offset.
        """
        if offset > self.log_end_offset:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is above the log end offset {self.log_end_offset}",
            )

        if offset > self.log_start_offset:
            self.damage.delete_before(offset)
        self.log_start_offset = max(self.log_start_offset, offset)
        self.epochs.truncate_start(self.log_start_offset, self.segments.first_offset)

        obsolete_count = self.segments.index_of(self.log_start_offset)
        self._remove_segments(self.segments[: min(obsolete_count, DELETE_BATCH_SIZE)])
        self._snapshots.remove_before(self.segments.first_offset)
        self.flush_state.ends.remove_upto(self.segments.first_offset)

    def plan_shrink(self) -> SegmentShrink | None:
        """Return how to free the deleted records in the first segment, or None if it has no such batches."""
        segment = self.segments[0]
        if self.log_start_offset <= segment.base_offset or self._pending_swap is not None:
            return None
        first = segment.locate(self.log_start_offset)
        if first is None or not first.position or first.base_offset <= segment.base_offset:
            return None
        # The copy must not start after the log start offset, which a restart would raise over a compaction gap.
        base_offset = min(first.base_offset, self.log_start_offset)
        return SegmentShrink(self.files, segment, first.position, base_offset, self.token)

    def shrink(self, shrink: SegmentShrink) -> bool:
        """Replace the first segment with its synced copy. Return False if the log has changed since `plan_shrink`."""
        old = self.segments[0]
        is_usable = self._failure is None and self._pending_swap is None and not self.needs_journal([old])
        is_unchanged = shrink.token.is_current and old is shrink.segment and old.size == shrink.end
        if not (is_usable and is_unchanged):
            return False

        self._unlink_from_journal([old])
        self.flush_state.directory_changed = True
        # A snapshot needs the batches after it, and the index entries before it.
        if old is self.segments.active:
            self._snapshots.remove_all()
        else:
            self._snapshots.remove_before(self.segments[1].base_offset)

        base_offset = shrink.replace()
        new = LogSegment(
            self.pool, self.files, self.path, base_offset, shrink.size, old.limits, old.created_ms
        )
        old.retire()
        new.sealed = old.sealed
        if new.base_offset == old.base_offset:  # The file of that name may lack the latest entries.
            new.aborted = old.aborted
        if old is self.segments.active:
            self._snapshot_bytes_before_active += old.size - new.size
        self.segments.replace([old], new)
        self.invalidate_reads()

        with suppress(OSError):  # The indexes are rebuilt at their first use, and the snapshot is optional.
            new.rebuild_indexes()
            self._take_snapshot(self.log_end_offset)
        return True

    def refresh_quarantine(self) -> None:
        with suppress(OSError):
            self.quarantine = list_quarantine(self.files, self.path)

    def segment_split_by(self, offset: int) -> LogSegment | None:
        """Return the segment of which `truncate_to` would remove only the end, if there is one."""
        return self.segments.last_starting_before(offset)

    def prepare_truncation(self, offset: int) -> bool:
        """Do one short step of the reading that `truncate_to` would need. Return False once that call is short too."""
        return offset < self.log_end_offset and self._truncation_replay.step(offset, self.segments)

    def truncate_to(self, offset: int, quarantine: Quarantine | None = None) -> None:
        """Remove the batch that contains `offset` and all later ones, as a follower does where it diverges.

        The caller must flush the log before it appends again (truncation_marker.py).

        Args:
            quarantine: Takes the segments that are removed entirely.

        Raises:
            OSError: If records may have been removed, the log then rejects appends until it is reopened.
        """
        if offset >= self.log_end_offset:
            self.epochs.truncate_end(offset)  # an empty epoch that starts here is not in the leader's log
            return

        is_marked = self.unflushed_truncation.set()
        if quarantine is not None:
            with self.truncating():
                self.finish_swap()
                # The newest segment goes first (invariant 1).
                for segment in reversed(self.segments.starting_at_or_after(offset)):
                    quarantine.take_file(segment)

        with self.truncating():
            if offset > self.segments.first_offset:
                self._truncate_to(offset, is_marked)
            else:
                # A quarantine may follow an unclean election, after which the deleted records can diverge too.
                shares_deleted_records = offset == self.log_start_offset and quarantine is None
                self._restart_at(offset, keeps_producers=shares_deleted_records)

    @contextmanager
    def truncating(self) -> Iterator[None]:
        """Guard a step of a truncation: if it fails, the log rejects appends until it is reopened."""
        try:
            with wait_for_busy_files():
                yield
        except OSError as error:
            self._renew_token()
            if self._failure is None:
                self._failure = error
                self.truncation_failed = True
            raise

    def _renew_token(self) -> None:
        if self.token.is_current:  # An abandoned log gets no new one.
            self.token.expire()
            self.token = LogToken()

    def _truncate_to(self, offset: int, is_marked: bool) -> None:
        self._limit_journal(offset)
        removed = self.segments.starting_at_or_after(offset)
        removed.reverse()  # The newest segment goes first (invariant 1).
        had_snapshots = self._snapshots.remove_after(offset)
        self._remove_segments(removed)
        has_marker = self.flush_state.link is not None
        if (removed or had_snapshots or has_marker) and offset < self.recovery_point:
            # Otherwise a power cut could restore these files and keep the shortened segment. Recovery would not notice,
            # because it scans nothing before the latest flushed snapshot. A replay would report a loss.
            self.files.sync_directory(self.path)

        active = self.segments.active
        active.sealed = False
        active.truncate(offset)
        if not is_marked:  # Nothing would tell the next startup to flush this truncation.
            self._sync_truncation()
        self._after_truncation(active.next_offset())

    def _sync_truncation(self) -> None:
        file = self.segments.active.handle.open()
        self.files.sync_directory(self.path)
        try:
            file.fsync()
        except OSError as error:
            self._failure = error  # Unlike after a failed truncation, the disk may have lost records.
            raise

    def truncate_fully_and_start_at(self, offset: int) -> None:
        """Remove all records, and continue with an empty log at `offset`. Failures are handled as in `truncate_to`.

        Appends need not wait for a flush: they go to a new file, and directory changes reach the disk in order.
        """
        with self.truncating():
            self._restart_at(offset)

    def _restart_at(self, offset: int, keeps_producers: bool = False) -> None:
        self._limit_journal(0)
        new = LogSegment(
            self.pool, self.files, self.path, offset, 0, self._limits, self.segments.active.created_ms
        )
        if keeps_producers:
            self._snapshots.remove_after(offset)
        else:
            self._snapshots.remove_all()
        try:
            self._remove_segments(self.segments[::-1])
        finally:
            if not self.segments:  # a log always has a segment, whatever fails
                self.segments.append(new)
        new.create()

        has_moved = offset != self.log_start_offset
        self.log_start_offset = offset
        self._after_truncation(offset)
        if has_moved:  # The records before `offset` may have other epochs than this log has seen.
            self.epochs.truncate_end(0)

    def _after_truncation(self, end_offset: int) -> None:
        """Update the state that depends on the records after the log was truncated to `end_offset` (invariant 2)."""
        self.protected_end = min(self.protected_end, end_offset)
        self.truncations += 1
        self._renew_token()
        self.damage.truncate_end(end_offset)
        self.log_end_offset = end_offset
        self.log_start_offset = min(self.log_start_offset, end_offset)
        self.flush_state.truncate(self.log_start_offset, end_offset)
        self.cleaned_upto = min(self.cleaned_upto, end_offset)
        self.epochs.truncate_end(end_offset)
        self.flush_state.ends.truncate_end(end_offset)
        self.flush_state.directory_changed = True
        self._set_roll_time()
        self._snapshots.remove_after(end_offset)
        self._snapshot_bytes_before_active = 0
        self.producers = self._truncation_replay.finish(end_offset, self.segments)

    def _remove_segments(self, removed: list[LogSegment]) -> None:
        self.invalidate_reads()  # Every truncation and every new log start offset gets here, even without a segment.
        self.finish_swap()
        for segment in removed:
            self.files_to_delete += segment.rename_to_deleted()
            self.segments.remove(segment)
        if removed:
            self.flush_state.directory_changed = True

    def replace_segments(self, cleaned: CleanedSegment, token: LogToken) -> list[str] | None:
        """Replace segments with their compacted version, and return the paths of the files to delete.

        Return None, and change nothing, if the pass's `token` has expired or these segments no longer exist.

        Raises:
            OSError: The log is still complete, with either the old segments or the new one.
        """
        bases = cleaned.bases
        old = self.segments.from_offset(bases[0])[: len(bases)]
        are_unchanged = token.is_current and [each.base_offset for each in old] == bases
        if not are_unchanged or old[-1] is self.segments.active or self.needs_journal(old):
            return None

        self._unlink_from_journal(old)
        self.invalidate_reads()
        self._truncation_replay.discard()
        created_ms = old[-1].created_ms
        new = LogSegment(
            self.pool,
            self.files,
            self.path,
            bases[0],
            cleaned.size,
            self._limits,
            created_ms,
            suffix=segment_swap.SWAP_SUFFIX,
        )
        new.sealed = True

        self._pending_swap = SegmentSwap(self.files, old, new, cleaned.suffix)
        self.segments.replace(old, new)
        self.flush_state.directory_changed = True
        self.finish_swap()
        self._snapshots.remove_at(set(bases[1:]))  # These offsets are now inside the new segment.

        return self.take_files_to_delete()

    def take_files_to_delete(self) -> list[str]:
        obsolete = self.files_to_delete
        self.files_to_delete = []
        return obsolete

    def snapshot_paths(self, end_offset: int) -> dict[int, str]:
        """Return the paths of the producer snapshots before `end_offset`, by offset."""
        return {each: self._snapshots.path(each) for each in self._snapshots.offsets if each < end_offset}

    def finish_swap(self) -> None:
        """Finish a segment swap that a disk error interrupted. If this raises OSError, the next call tries again."""
        if self._pending_swap is not None:
            self._pending_swap.finish(self.files_to_delete)
            self._pending_swap = None

    def needs_journal(self, segments: Container[LogSegment]) -> bool:
        """Return whether one of these segments has records that only the journal makes durable, until the next flush."""
        link = self.flush_state.link
        return link is not None and not link.is_synced and link.segment in segments

    def _unlink_from_journal(self, replaced: Container[LogSegment]) -> None:
        link = self.flush_state.link
        if link is not None and link.segment in replaced:
            link.limit_to(0)

    def _limit_journal(self, offset: int) -> None:
        """Keep a replay from restoring the batch that contains `offset`, and all later ones."""
        link = self.flush_state.link
        if link is None:
            return
        is_kept = link.segment is self.segments.last_starting_before(offset)
        if is_kept:
            link.limit_to(link.segment.position_of(offset))
        elif offset <= link.segment.base_offset:
            link.limit_to(0)

    # Flushing and closing

    @property
    def recovery_point(self) -> int:
        """The offset below which all records and their indexes are flushed."""
        return self.flush_state.recovery_point

    @property
    def flushed_offset(self) -> int:
        """The offset below which all records survive a power cut."""
        return self.flush_state.flushed_offset

    def prepare_checkpoint(self) -> bool:
        """Return whether a flush should precede the next checkpoint, because recovery would otherwise read too much.

        That is so after a roll, and if many flushed records or very many unflushed ones follow the last snapshot. This
        then takes another.
        """
        snapshots = self._snapshots
        active_offset = self.segments.active.base_offset
        has_rolled = self.recovery_point < active_offset or bool(snapshots.unsynced)
        resume_offset = max(active_offset, snapshots.latest_offset)
        has_flushed_more = self.recovery_point > resume_offset

        size = self._bytes_since_snapshot()
        is_long = size >= CHECKPOINT_SNAPSHOT_BYTES and self.producers.is_snapshot_due(size)
        if is_long and (has_rolled or has_flushed_more or size >= CHECKPOINT_FLUSH_BYTES):
            with suppress(OSError):  # Recovery does not need it.
                snapshots.remove_superseded(set(self.segments.base_offsets), self.recovery_point)
                self._take_snapshot(self.log_end_offset)
        return has_rolled or bool(snapshots.unsynced)

    def begin_flush(self) -> FlushJob | None:
        """Return a job that flushes the appended records, or None if there is nothing to do. `end_flush` must follow.

        A job covers only a few segments, so the caller repeats until it gets None. After a failed flush this always
        raises OSError (invariant 3).
        """
        self._check_flushable()
        if self.flush_state.is_flushed(self.log_end_offset):
            return None
        return self.flush_state.create_job(
            self.pool, self.path, self.segments, self.log_end_offset, self.token
        )

    def begin_segment_flush(self) -> FlushJob:
        """Like `begin_flush`, for a job that needs no free space. It advances only `flushed_offset`."""
        self._check_flushable()
        return self.flush_state.create_segment_job(
            self.pool, self.path, self.segments, self.log_end_offset, self.token
        )

    def _check_flushable(self) -> None:
        if self._failure is not None:
            raise self._offline_error(self._failure)
        self.files.check_access(self.path)

    def end_flush(self, job: FlushJob) -> None:
        """Apply a job's result. After a failed fsync the disk's contents are unknown, so the log rejects appends."""
        job.release()
        if job.done:
            self.flush_state.complete(job)
            self.flush_state.remove_flushed_ends()
        else:
            self.flush_state.take_back(job)
            # If the directory could not even be opened, nothing was lost.
            if job.error is not None and job.error.errno not in OUT_OF_DESCRIPTORS:
                self._failure = job.error

    def flush(self) -> None:
        """Make all appended records durable."""
        while (job := self.begin_flush()) is not None:
            try:
                job.run()
            finally:
                self.end_flush(job)

    def close(self) -> None:
        """Flush and close the log cleanly: write the indexes, and a producer snapshot at the end offset.

        The files are closed even if this raises OSError.
        """
        job = self.begin_close()
        if job is None:
            self.end_close(None)
        while job is not None:
            try:
                job.run()
            finally:
                job = self.end_close(job)

    def begin_close(self) -> FlushJob | None:
        """Return the first flush job of a close, or None if there is nothing to do. `end_close` must follow.

        If this raises OSError, the files are closed.
        """
        if self._failure is not None:
            return None
        try:
            has_written_indexes = self.segments.active.seal()
            if has_written_indexes:
                self.flush_state.directory_changed = True
            self._take_snapshot(self.log_end_offset)
            return self.begin_flush()
        except OSError:
            self.abandon()
            raise

    def end_close(self, job: FlushJob | None) -> FlushJob | None:
        """Apply a job's result, and return the next job if one is needed. Otherwise close the files.

        An error is stored in `failure`, not raised.
        """
        if job is not None:
            self.end_flush(job)
            if job.error is not None:  # There will be no retry.
                self.fail(job.error)
        if job is not None and job.done:
            try:
                next_job = self.begin_flush()
            except OSError as error:
                self.fail(error)
            else:
                if next_job is not None:
                    return next_job
        self.abandon()
        return None

    def abandon(self) -> None:
        """Close the files without writing anything, and end all jobs. Another log may then take this path."""
        self.token.expire()
        self.files.revoke()
        for segment in self.segments:
            segment.retire()

    def _bytes_since_snapshot(self) -> int:
        return self._snapshot_bytes_before_active + self.segments.active.size

    def _take_snapshot(self, offset: int) -> None:
        """Write a snapshot of the producer state, for the log end offset or a segment that is about to follow it."""
        if self._snapshots.is_needed_at(offset):
            self.flush_state.directory_changed = True
            self.flush_state.ends.record(self.log_end_offset)
            self._snapshots.take(offset, self.producers)
            self._snapshot_bytes_before_active = -self.segments.active.size
