"""The recovery of a log that was not closed at its recovery point. Kafka counterpart: LogLoader.recoverLog.

Recovery resumes at the latest flushed producer snapshot (snapshots.py). It verifies each batch from there on, and adds
it to the indexes, the producer state and the leader epochs.

Invariants:

1. Recovery removes no record below the recovery point. It reports a damaged batch there, skips it and keeps it, so only
   the readers of that batch get an error. The log ends earlier only if the disk has lost the end of the flushed data.
2. Recovery reads the batches after that snapshot, and a constant amount before it. It reads more only to rebuild a
   checkpoint, snapshot or index that is missing or corrupt.
3. From the recovery point on, the log is a prefix of what was written to it. Replication relies on this, so recovery
   truncates at the first invalid or lost batch there, even if valid ones follow.
4. Recovery quarantines the records that it removes, and logs a warning (quarantine.py).
5. Recovery needs no free disk space.
6. Message formats v0 and v1 are not supported on disk. A log that contains them is rejected, never truncated.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise

from pykbroker.log.flushing.segment_ends import SegmentEnds
from pykbroker.log.recovery.segment_reader import Damage, SegmentReader, is_failed_marker
from pykbroker.log.segments.batch_scan import SCAN_CHUNK_BYTES, end_of_batches, header_at
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.index import AbortedTransaction
from pykbroker.log.segments.quarantine import Quarantine, QuarantineFile, is_all_zeros
from pykbroker.log.segments.segment import LOG_SUFFIX, CorruptSegmentError, LogSegment, offset_name
from pykbroker.log.state.epochs import LeaderEpochCache
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.log.state.snapshots import ProducerSnapshots
from pykbroker.program_log import get_logger
from wire.records.batch import BatchHeader

logger = get_logger("pykbroker.log.recovery")  # Operators set its level by this name.


@dataclass(slots=True)
class LoadedLog:
    """The parts of a loaded log, from which `Log` is built."""

    segments: list[LogSegment]
    epochs: LeaderEpochCache
    ends: SegmentEnds
    snapshots: ProducerSnapshots
    log_start_offset: int
    recovery_point: int
    log_end_offset: int = 0
    producers: ProducerStateManager = field(default_factory=ProducerStateManager)
    unindexed: Collection[int] = ()  # the base offsets of the sealed segments whose index files are missing
    quarantine: Sequence[QuarantineFile] = ()
    bytes_since_snapshot: int = 0
    truncated_bytes: int = 0  # removed by recovery
    needs_sync: bool = False  # loading created, removed or wrote files, and did not sync them


class LogRecovery:
    """The recovery of `loaded`, which has at least one segment. `LogLoader` describes the other arguments."""

    def __init__(
        self, pool: FilePool, directory: str, loaded: LoadedLog, compacted: bool, pace: Callable[[int], None]
    ) -> None:
        self._pool = pool
        self._directory = directory
        self._loaded = loaded
        self._compacted = compacted
        self._pace = pace
        self._quarantine = Quarantine(pool, directory)
        self._reported: set[tuple[int, int]] = set()  # the segments and positions of the damage

    def run(self) -> None:
        loaded, segments = self._loaded, self._loaded.segments
        loaded.needs_sync = loaded.epochs.unsynced = True  # A killed process may not have synced them.
        first = first_unflushed([segment.base_offset for segment in segments], loaded.recovery_point)
        while first and header_at(segments[first].handle.open(), 0, segments[first].size) is None:
            first -= 1  # This may be a foreign file, whose offsets are in the segment before it.
        self._rebuild_lost_indexes(first)
        position, loaded.log_end_offset = self._resume(segments[first])
        resumed_at = loaded.producers.map_end_offset
        for index in range(first, len(segments)):
            if not self._recover_segment(index, position):
                self._quarantine_after(index)
                break
            position = 0
        self._quarantine.report(loaded.log_end_offset)
        loaded.ends.truncate_end(loaded.log_end_offset)
        if loaded.log_end_offset < resumed_at:  # The snapshot describes records that the disk has lost.
            segments[-1].aborted.truncate(loaded.log_end_offset)
            loaded.snapshots.remove_if(lambda offset: offset > loaded.log_end_offset)
            loaded.producers = producer_state_at(
                loaded.log_end_offset, segments, loaded.snapshots, self._pace
            )
        loaded.producers.map_end_offset = loaded.log_end_offset
        if lacks_epochs(loaded):
            self._rebuild_first_epochs()
        with suppress(OSError):
            loaded.epochs.save()

    def _rebuild_lost_indexes(self, count: int) -> None:
        """Rebuild the missing indexes of the first `count` segments, which are flushed.

        Without aborted transactions a segment has no transaction index, so only a missing offset index shows that one
        may be lost. The offset index is therefore written last.
        """
        loaded, state = self._loaded, None
        for segment, following in pairwise(loaded.segments[: count + 1]):
            start, end = segment.base_offset, following.base_offset
            if start not in loaded.unindexed:
                continue
            if state is None or state.map_end_offset != start:
                state = producer_state_at(start, loaded.segments, loaded.snapshots, self._pace)
            replay_until(end, state, loaded.segments, self._pace, self._report_damage)
            segment.aborted.append(state.aborted)
            state.aborted.clear()
            with suppress(OSError):  # The entries stay in memory, and the next startup rebuilds them again.
                segment.aborted.save()
                if segment.aborted.unsynced:
                    with closing(self._pool.files.open(segment.aborted.path)) as file:
                        file.fsync()
                segment.rebuild_indexes()

    def _resume(self, segment: LogSegment) -> tuple[int, int]:
        """Load the state up to the batch of `segment` at which the scan begins. Return its position and offset."""
        loaded, base_offset = self._loaded, segment.base_offset
        flushed = [each for each in loaded.snapshots.offsets if each <= loaded.recovery_point]
        for offset in filter(loaded.ends.is_flushed, reversed(flushed)):
            if offset <= base_offset or segment.aborted.is_emptied():
                break
            batch = segment.resume_indexes(offset)
            if batch is not None and (state := loaded.snapshots.load(offset, loaded.segments)) is not None:
                loaded.snapshots.remove_if(offset.__lt__)
                loaded.producers = state
                return batch.position, batch.base_offset if batch.position else base_offset
        loaded.snapshots.remove_if(base_offset.__lt__)
        loaded.producers = producer_state_at(
            base_offset, loaded.segments, loaded.snapshots, self._pace, self._report_damage
        )
        if segment is not loaded.segments[0]:
            self._take_snapshot(base_offset, base_offset)
        segment.reset_indexes()
        return 0, base_offset

    def _take_snapshot(self, end_offset: int, base_offset: int) -> None:
        """Do what the roll from `end_offset` to `base_offset` did, so that the next recovery need not replay as much."""
        loaded = self._loaded
        if loaded.snapshots.is_needed_at(base_offset):
            with suppress(OSError):
                loaded.ends.record(end_offset)
                loaded.snapshots.take(base_offset, loaded.producers)
        loaded.bytes_since_snapshot = 0

    def _recover_segment(self, index: int, position: int) -> bool:
        """Recover a segment from the batch at `position` on, and return whether the log continues after it."""
        loaded, segment = self._loaded, self._loaded.segments[index]
        following = loaded.segments[index + 1] if index + 1 < len(loaded.segments) else None
        reader = SegmentReader(
            loaded.segments,
            index,
            position,
            loaded.log_end_offset,
            loaded.recovery_point,
            self._pace,
            self._compacted,
        )
        failed_markers = self._index_and_replay(segment, reader)
        loaded.bytes_since_snapshot += reader.position - position
        loaded.log_end_offset = reader.next_offset
        if following is not None and self._is_flushed_gap(reader.next_offset, following.base_offset):
            # Compaction or damage has left this gap, and the next segment keeps the offsets in order.
            if reader.position < segment.size or not self._compacted:
                self._report_damage(segment, reader.damage_until(segment.size, following.base_offset))
            loaded.log_end_offset = following.base_offset
        elif reader.position < segment.size and self._truncate(segment, reader.position):
            following = None
        if failed_markers:
            self._remove_failed_markers(failed_markers, segment)
        if following is None or not self._is_contiguous(following):
            return False
        with suppress(OSError):  # The next flush writes the indexes.
            segment.seal()
        if loaded.producers.is_snapshot_due(loaded.bytes_since_snapshot):
            self._take_snapshot(loaded.log_end_offset, following.base_offset)
        following.reset_indexes()
        loaded.log_end_offset = following.base_offset
        return True

    def _index_and_replay(self, segment: LogSegment, reader: SegmentReader) -> list[tuple[int, int]]:
        """Apply the batches of `reader`, and return the start and end positions of the failed markers among them."""
        state, epochs = self._loaded.producers, self._loaded.epochs
        replay_from = max(state.map_end_offset, segment.base_offset)
        stored_aborts = list(segment.aborted) if replay_from < self._loaded.recovery_point else []
        if replay_from > segment.base_offset:
            segment.aborted.truncate(replay_from)
        else:
            segment.aborted.clear()
        failed_markers: list[tuple[int, int]] = []
        removed_bytes = 0

        def skip(damage: Damage) -> None:
            self._report_damage(segment, damage)
            if damage.next_offset > replay_from:
                close_damaged_transactions(state, damage, stored_aborts)
            if damage.header is not None and damage.header.size == damage.size:
                timestamp = min(damage.header.max_timestamp, segment.max_timestamp)
                segment.index_batch(
                    damage.position - removed_bytes, damage.size, damage.next_offset - 1, timestamp
                )
            segment.index_next_batch()

        for position, header, batch in reader.batches(skip):
            if is_failed_marker(header):
                failed_markers.append((position, position + len(batch)))
                removed_bytes += len(batch)
                continue
            last_offset = header.last_offset
            segment.index_batch(position - removed_bytes, len(batch), last_offset, header.max_timestamp)
            if last_offset >= replay_from:
                epochs.recover(header.partition_leader_epoch, header.base_offset, last_offset)
                if header.producer_id >= 0:
                    state.replay(header, batch)
        if state.aborted:
            segment.aborted.append(state.aborted)
            state.aborted.clear()
        return failed_markers

    def _truncate(self, segment: LogSegment, position: int) -> bool:
        """Remove the bytes from `position` on, and return whether they were more than zeros."""
        file, end, loaded = segment.handle.open(), segment.size, self._loaded
        segment.size = position
        is_damaged = not is_all_zeros(file, position, end)
        if is_damaged:
            name = offset_name(segment.base_offset) + LOG_SUFFIX
            self._quarantine.set_reason(f"no valid batch at byte {position} of {name}")
            self._quarantine.next_offset = end_of_batches(file, position, end)
            self._quarantine.add_tail(segment, end, loaded.log_end_offset)
        elif not segment.limits.preallocate_bytes:
            logger.warning(
                "Log %s ends at offset %d, followed by %d bytes of zeros: if the machine crashed, these were unflushed"
                " records, and this replica has lost them",
                *(self._directory, loaded.log_end_offset, end - position),
            )
        loaded.truncated_bytes += end - position
        segment.trim()
        return is_damaged

    def _is_flushed_gap(self, end_offset: int, next_base: int) -> bool:
        """Return whether the offsets between two segments were flushed. Compaction may have removed the last one."""
        loaded = self._loaded
        if end_offset >= min(next_base, loaded.recovery_point):
            return False
        return next_base <= loaded.recovery_point or (
            self._compacted and not loaded.ends.has_lost_tail(end_offset, next_base)
        )

    def _is_contiguous(self, segment: LogSegment) -> bool:
        """Return whether `segment` continues where the recovered part of the log ends.

        A machine crash can lose the last writes to one file and keep a later file. Everything after such a gap has to
        go (invariant 3). Compaction leaves legitimate gaps, which segment_ends.py distinguishes from losses.
        """
        base, end_offset = segment.base_offset, self._loaded.log_end_offset
        if self._compacted and base > end_offset:
            return not self._loaded.ends.has_lost_tail(end_offset, base)
        return base == end_offset

    def _quarantine_after(self, index: int) -> None:
        segments = self._loaded.segments
        for segment in segments[index + 1 :]:
            self._quarantine.set_reason(f"the next segment starts at offset {segment.base_offset}")
            self._loaded.truncated_bytes += segment.size
            self._quarantine.add_segment(segment)
        del segments[index + 1 :]
        segments[-1].sealed = False

    def _report_damage(self, segment: LogSegment, damage: Damage) -> None:
        place = segment.base_offset, damage.position
        if damage.next_offset > self._loaded.log_start_offset and place not in self._reported:
            self._reported.add(place)
            logger.error(
                "Log %s has damaged or missing flushed records from offset %d to %d (%d bytes at byte %d of %s). All other"
                " records are kept. Consumers cannot read these correctly: replace this replica, or skip or delete them",
                *(self._directory, damage.offset, damage.next_offset - 1, damage.size, damage.position),
                offset_name(segment.base_offset) + LOG_SUFFIX,
            )

    def _rebuild_first_epochs(self) -> None:
        """Add the epochs of the batches before the first entry.

        The checkpoint was lost, or version 1.2.0 or earlier trimmed it to a log start offset that a crash then undid.
        Without these epochs, a follower's diverging records would go unnoticed.
        """
        loaded, epochs = self._loaded, self._loaded.epochs
        end_offset = epochs.starts[0] if epochs.starts else loaded.log_end_offset
        starts: dict[int, int] = {}
        latest = -1
        # `end_offset` may follow a compaction gap, which the reader would take for damage if it had to end there.
        batches = read_batches(loaded.segments, 0, loaded.log_end_offset, self._pace, self._report_damage)
        for header, _ in batches:
            if header.base_offset >= end_offset:
                break
            epoch = header.partition_leader_epoch
            if latest < epoch and (not epochs.epochs or epoch <= epochs.epochs[0]):
                starts[epoch], latest = header.base_offset, epoch
        epochs.prepend(starts)

    def _remove_failed_markers(self, failed_markers: list[tuple[int, int]], segment: LogSegment) -> None:
        """Rewrite a segment without its compressed transaction markers.

        Commits up to 6b1df3b9 wrote such markers to topics with their own `compression.type`. The append then failed,
        and the following records reused the marker's offset.
        """
        files, path = self._pool.files, segment.handle.path
        source, temporary = segment.handle.open(), path + ".tmp"
        target = files.open(temporary, create=True)
        try:
            position = size = 0
            for begin, end in [*failed_markers, (segment.size, segment.size)]:
                while position < begin:
                    data = source.pread(min(SCAN_CHUNK_BYTES, begin - position), position)
                    target.pwritev([data], len(data), size)
                    position, size = position + len(data), size + len(data)
                position = end
            target.fsync()
        except OSError:
            files.unlink(temporary)  # other logs need the space if the disk is nearly full
            raise
        finally:
            target.close()
        segment.handle.close()
        files.rename(temporary, path)
        self._loaded.truncated_bytes += segment.size - size
        segment.size = size
        logger.warning(
            "Removed %d transaction markers from log %s: they were left by appends that failed",
            len(failed_markers),
            self._directory,
        )


def first_unflushed(bases: list[int], recovery_point: int) -> int:
    """Return the index of the first segment that may not be fully durable: the one with the last flushed record.

    Even if all its batches are flushed, it may have been sealed since then, which writes its indexes.
    """
    return max(bisect_left(bases, recovery_point) - 1, 0)


def lacks_epochs(loaded: LoadedLog) -> bool:
    """Return whether the first record of the log has a leader epoch that is not in the checkpoint."""
    starts, start_offset = loaded.epochs.starts, loaded.log_start_offset
    if starts and starts[0] <= start_offset:
        return False
    try:
        for segment in loaded.segments:
            if segment.size and (batch := segment.locate(start_offset)) is not None:
                if starts and starts[0] <= batch.base_offset:
                    return False  # Compaction has removed the earlier offsets.
                header = header_at(segment.handle.open(), batch.position, segment.size)
                return header is None or header.partition_leader_epoch >= 0
    except CorruptSegmentError:
        return True
    return False


def read_batches(
    segments: Sequence[LogSegment],
    offset: int,
    end_offset: int,
    pace: Callable[[int], None],
    on_damage: Callable[[LogSegment, Damage], None],
) -> Iterator[tuple[BatchHeader, memoryview]]:
    """Yield the valid batches from `offset` up to `end_offset`, which are known to have been written completely."""
    bases = [segment.base_offset for segment in segments]
    for index in range(max(bisect_right(bases, offset) - 1, 0), bisect_left(bases, end_offset)):
        segment, limit = segments[index], min([end_offset, *bases[index + 1 : index + 2]])
        position = segment.index.lookup(offset - segment.base_offset) if offset > segment.base_offset else 0
        reader = SegmentReader(segments, index, position, segment.base_offset, limit, pace)
        for _, header, batch in reader.batches(partial(on_damage, segment)):
            if header.base_offset >= end_offset:
                return
            if header.base_offset >= offset and not is_failed_marker(header):
                yield header, batch
        if reader.position < segment.size and reader.next_offset < limit:
            on_damage(segment, reader.damage_until(segment.size, limit))


def producer_state_at(
    end_offset: int,
    segments: Sequence[LogSegment],
    snapshots: ProducerSnapshots,
    pace: Callable[[int], None] = lambda _: None,
    on_damage: Callable[[LogSegment, Damage], None] = lambda segment, damage: None,
    state: ProducerStateManager | None = None,
) -> ProducerStateManager:
    """Return the producer state at `end_offset`, from `state` or else the latest snapshot, and the batches after it."""
    if state is None:
        state = snapshots.load_latest(end_offset, segments)
    replay_until(end_offset, state, segments, pace, on_damage)
    state.aborted.clear()  # They are already in the transaction indexes.
    return state


def replay_until(
    end_offset: int,
    state: ProducerStateManager,
    segments: Sequence[LogSegment],
    pace: Callable[[int], None],
    on_damage: Callable[[LogSegment, Damage], None],
) -> None:
    """Advance `state` to `end_offset` with batches that are known to have been written completely."""

    def skip(segment: LogSegment, damage: Damage) -> None:
        on_damage(segment, damage)
        if damage.next_offset > state.map_end_offset:
            close_damaged_transactions(state, damage, list(segment.aborted))

    if state.map_end_offset < end_offset:
        for header, batch in read_batches(segments, state.map_end_offset, end_offset, pace, skip):
            state.replay(header, batch)
    state.map_end_offset = end_offset


def close_damaged_transactions(
    state: ProducerStateManager, damage: Damage, stored_aborts: Sequence[AbortedTransaction]
) -> None:
    """End the transactions whose markers are damaged, as far as the transaction index and the header show them."""
    for entry in stored_aborts:
        if damage.offset <= entry.last_offset < damage.next_offset:
            state.close_transaction(entry.producer_id, entry.last_offset, committed=False)
    if damage.header is not None and damage.header.is_control:
        state.close_transaction(damage.header.producer_id, damage.offset, committed=True)
