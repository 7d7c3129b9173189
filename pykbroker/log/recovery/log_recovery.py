"""The recovery of a log that was not closed at its recovery point. Kafka counterpart: LogLoader.recoverLog.

Recovery resumes at the latest flushed producer snapshot (snapshots.py). It verifies each batch from there on, and adds
it to the indexes, the producer state and the leader epochs.

Invariants:

1. Recovery removes no record below the recovery point. It skips and keeps a damaged batch there, and marks the log
   (damage_marker.py). The log ends earlier only if the disk has lost the end of the flushed data.
2. Recovery reads the batches after that snapshot, and a constant amount before it. It reads more only to rebuild a
   checkpoint, snapshot or index that is missing or corrupt.
3. From the recovery point on, the log is a prefix of what was written to it. Replication relies on this, so recovery
   truncates at the first invalid or lost batch there, even if valid ones follow.
4. Recovery quarantines the records that it removes, and logs a warning (quarantine.py).
5. Recovery needs no free disk space.
6. Message formats v0 and v1 are not supported on disk. A log that contains them is rejected, never truncated.
7. The next flush makes everything durable that recovery has accepted, even after a failed fsync (unflushed_files.py).
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import pairwise

from pykbroker.base.program_log import get_logger
from pykbroker.log.flushing.flush_state import first_unflushed
from pykbroker.log.recovery.failed_markers import remove_failed_markers
from pykbroker.log.recovery.loaded_log import LoadedLog
from pykbroker.log.recovery.replay import (
    close_damaged_transactions,
    producer_state_at,
    read_batches,
    replay_until,
)
from pykbroker.log.recovery.segment_reader import Damage, SegmentReader, is_failed_marker, starts_with_batch
from pykbroker.log.recovery.unflushed_files import rewrite_metadata_files, rewrite_unflushed_batches
from pykbroker.log.segments.batch_scan import end_of_batches
from pykbroker.log.segments.quarantine import Quarantine, is_all_zeros
from pykbroker.log.segments.segment import LOG_SUFFIX, LogSegment, offset_name

logger = get_logger("pykbroker.log.recovery")  # Operators set its level by this name.


class LogRecovery:
    """The recovery of `loaded`, which has at least one segment. `LogLoader` describes the other arguments."""

    def __init__(
        self, directory: str, loaded: LoadedLog, compacted: bool, pace: Callable[[int], None]
    ) -> None:
        self._files = loaded.files
        self._directory = directory
        self._loaded = loaded
        self._compacted = compacted
        self._pace = pace
        self._quarantine = Quarantine(loaded.files, directory)
        self._reported: set[tuple[int, int]] = set()  # the segments and positions of the damage

    def run(self) -> None:
        loaded = self._loaded
        # A killed process may not have synced the directory and the leader epochs.
        loaded.needs_sync = True
        loaded.epochs.unsynced = True

        first = self._first_segment_to_scan()
        self._rebuild_lost_indexes(first)
        position, loaded.log_end_offset = self._resume(loaded.segments[first])
        snapshot_offset = loaded.producers.map_end_offset
        rewrite_metadata_files(loaded, self._directory)

        self._recover_segments(first, position)
        self._quarantine.report(loaded.log_end_offset)
        loaded.ends.truncate_end(loaded.log_end_offset)

        if loaded.log_end_offset < snapshot_offset:
            # The snapshot describes records that the disk has lost.
            self._rewind_producer_state()
        loaded.producers.map_end_offset = loaded.log_end_offset

        if loaded.lacks_epochs():
            self._rebuild_first_epochs()
        with suppress(OSError):  # The disk may be full (invariant 5), and the next flush writes the file.
            loaded.epochs.save()

    def _first_segment_to_scan(self) -> int:
        """Return the index of the segment with the last flushed record."""
        segments = self._loaded.segments
        base_offsets = [segment.base_offset for segment in segments]
        index = first_unflushed(base_offsets, self._loaded.recovery_point)
        # A file that does not start with a batch may be foreign. Its offsets are then in the segment before it.
        while index > 0 and not starts_with_batch(segments[index]):
            index -= 1
        return index

    def _recover_segments(self, first: int, position: int) -> None:
        """Scan from `position` in segment `first` until the log ends, and quarantine the segments after that."""
        index = first
        while self._recover_segment(index, position):
            index += 1
            position = 0
        self._quarantine_after(index)

    def _rewind_producer_state(self) -> None:
        """Rebuild the producer state at the log end offset, from an earlier snapshot."""
        loaded = self._loaded
        loaded.segments[-1].aborted.truncate(loaded.log_end_offset)
        loaded.snapshots.remove_after(loaded.log_end_offset)
        loaded.producers = producer_state_at(
            loaded.log_end_offset, loaded.segments, loaded.snapshots, self._pace
        )

    def _rebuild_lost_indexes(self, count: int) -> None:
        """Rebuild the missing indexes of the first `count` segments, which are flushed.

        Without aborted transactions a segment has no transaction index, so only its `.aborts` file or a missing offset
        index shows that one may be lost. The offset index is therefore written last.
        """
        loaded = self._loaded
        state = None
        for segment, following in pairwise(loaded.segments[: count + 1]):
            start = segment.base_offset
            end = following.base_offset
            if start not in loaded.unindexed:
                continue
            if state is None or state.map_end_offset != start:
                state = producer_state_at(start, loaded.segments, loaded.snapshots, self._pace)
            replay_until(end, state, loaded.segments, self._pace, self._report_damage)
            segment.aborted.append(state.aborted)
            state.aborted.clear()
            with suppress(OSError):  # The entries stay in memory, and the next startup rebuilds them again.
                segment.aborted.save_durably()
                segment.rebuild_indexes()
                segment.save_withheld_indexes()

    def _resume(self, segment: LogSegment) -> tuple[int, int]:
        """Load the state up to the batch of `segment` at which the scan begins. Return its position and offset."""
        resumed = self._resume_at_snapshot(segment)
        if resumed is not None:
            return resumed
        self._resume_at_start(segment)
        return 0, segment.base_offset

    def _resume_at_snapshot(self, segment: LogSegment) -> tuple[int, int] | None:
        """Like `_resume`, from the latest flushed snapshot inside `segment`. Return None if none is usable."""
        loaded = self._loaded
        for offset in reversed(loaded.snapshots.offsets_upto(loaded.recovery_point)):
            if not loaded.ends.is_flushed(offset):
                continue  # The index entries before this snapshot may be incomplete.
            if offset <= segment.base_offset:
                return None
            if segment.base_offset in loaded.unindexed or segment.aborted.is_emptied():
                return None  # Only a scan of the whole segment restores its transaction index.
            batch = segment.resume_indexes(offset)
            if batch is None:
                continue  # The indexes do not lead to this offset.
            state = loaded.snapshots.load(offset, loaded.segments)
            if state is None:
                continue  # The snapshot is corrupt.
            loaded.snapshots.remove_after(offset)
            loaded.producers = state
            if batch.position == 0:
                # No earlier batch confirms this one's base offset, which its checksum does not cover.
                return 0, segment.base_offset
            return batch.position, batch.base_offset
        return None

    def _resume_at_start(self, segment: LogSegment) -> None:
        loaded = self._loaded
        base_offset = segment.base_offset
        loaded.snapshots.remove_after(base_offset)
        loaded.producers = producer_state_at(
            base_offset, loaded.segments, loaded.snapshots, self._pace, self._report_damage
        )
        if segment is not loaded.segments[0]:
            self._take_snapshot(base_offset, base_offset)
        segment.reset_indexes()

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
        loaded = self._loaded
        segment = self._loaded.segments[index]
        following = loaded.segments[index + 1] if index + 1 < len(loaded.segments) else None
        rewrite_unflushed_batches(loaded, segment, position, self._pace)
        reader = SegmentReader(
            loaded.segments,
            index,
            position=position,
            next_offset=loaded.log_end_offset,
            flushed_upto=loaded.recovery_point,
            pace=self._pace,
        )
        failed_markers = self._index_and_replay(segment, reader)
        loaded.bytes_since_snapshot += reader.position - position
        loaded.log_end_offset = reader.next_offset
        if not self._compacted:
            self._mark_suspect(reader.suspect_offsets)

        has_invalid_tail = reader.position < segment.size
        has_lost_batch = False
        if following is not None and self._is_flushed_gap(reader.next_offset, following.base_offset):
            # Compaction or damage has left this gap. The flushed records after it stay (invariant 1).
            if has_invalid_tail or not self._compacted:
                self._report_damage(segment, reader.damage_until(segment.size, following.base_offset))
            loaded.log_end_offset = following.base_offset
        elif has_invalid_tail:
            has_lost_batch = self._truncate(segment, reader.position)
        if failed_markers:
            self._remove_failed_markers(failed_markers, segment)

        # After a lost batch or a gap, no later segment may stay (invariant 3).
        if following is None or has_lost_batch or not self._is_contiguous(following):
            return False
        self._roll(segment, following)
        return True

    def _mark_suspect(self, offsets: range) -> None:
        """Mark a last batch whose offset damage may have raised, because a follower would never fetch the gap before it.

        The batch stays, because the gap can also be from a time when the topic was compacted.
        """
        first_offset = max(offsets.start, self._loaded.log_start_offset)
        self._loaded.damage.add(range(first_offset, offsets.stop), "the last batch has an unexpected offset")

    def _roll(self, segment: LogSegment, following: LogSegment) -> None:
        """Seal a recovered segment, and prepare the scan of the next one."""
        loaded = self._loaded
        with suppress(OSError):  # The next flush writes the indexes.
            segment.seal()
        if loaded.producers.is_snapshot_due(loaded.bytes_since_snapshot):
            self._take_snapshot(loaded.log_end_offset, following.base_offset)
        following.reset_indexes()
        loaded.log_end_offset = following.base_offset

    def _index_and_replay(self, segment: LogSegment, reader: SegmentReader) -> list[tuple[int, int]]:
        """Apply the batches of `reader`, and return the start and end positions of the failed markers among them."""
        state = self._loaded.producers
        epochs = self._loaded.epochs
        # The snapshot already covers the batches before this offset, which are only indexed.
        replay_from = max(state.map_end_offset, segment.base_offset)
        # The stored entries tell how a transaction ended if its flushed marker turns out to be damaged.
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
                # The damage is exactly one batch, so it gets an index entry. Its timestamp cannot be trusted.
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
        file = segment.handle.open()
        end = segment.size
        loaded = self._loaded
        segment.size = position
        is_damaged = not is_all_zeros(file, position, end)
        if is_damaged:
            loaded.unflushed_truncation.set()
            name = offset_name(segment.base_offset) + LOG_SUFFIX
            self._quarantine.set_reason(f"no valid batch at byte {position} of {name}")
            self._quarantine.next_offset = end_of_batches(file, position, end)
            self._quarantine.add_tail(segment, end, loaded.log_end_offset)
        elif not segment.limits.preallocate_bytes:
            logger.warning(
                "Log %s ends at offset %d, followed by %d bytes of zeros: if the machine crashed, these were unflushed"
                " records, and this replica has lost them",
                self._directory,
                loaded.log_end_offset,
                end - position,
            )
        loaded.truncated_bytes += end - position
        segment.trim()
        return is_damaged

    def _is_flushed_gap(self, end_offset: int, next_base: int) -> bool:
        """Return whether the offsets between two segments were flushed. Compaction may have removed the last one."""
        loaded = self._loaded
        if end_offset >= next_base:
            return False  # There is no gap.
        if end_offset >= loaded.recovery_point:
            return False  # None of its offsets was flushed.
        if next_base <= loaded.recovery_point:
            return True
        # The recovery point is inside the gap. Compaction explains that, unless an end file shows a lost tail.
        return self._compacted and not loaded.ends.has_lost_tail(end_offset, next_base)

    def _is_contiguous(self, segment: LogSegment) -> bool:
        """Return whether `segment` continues where the recovered part of the log ends.

        A machine crash can lose the last writes to one file and keep a later file. Everything after such a gap has to
        go (invariant 3). Compaction leaves legitimate gaps, which segment_ends.py distinguishes from losses.
        """
        base = segment.base_offset
        end_offset = self._loaded.log_end_offset
        if self._compacted and base > end_offset:
            return not self._loaded.ends.has_lost_tail(end_offset, base)
        return base == end_offset

    def _quarantine_after(self, index: int) -> None:
        segments = self._loaded.segments
        for segment in segments[index + 1 :]:
            self._loaded.unflushed_truncation.set()
            self._quarantine.set_reason(f"the next segment starts at offset {segment.base_offset}")
            self._loaded.truncated_bytes += segment.size
            self._quarantine.add_segment(segment)
        del segments[index + 1 :]
        segments[-1].sealed = False

    def _report_damage(self, segment: LogSegment, damage: Damage) -> None:
        location = segment.base_offset, damage.position
        is_deleted = damage.next_offset <= self._loaded.log_start_offset
        if not is_deleted and location not in self._reported:
            self._reported.add(location)
            if damage.size:  # A gap alone is no evidence, because the topic may have been compacted.
                first_offset = max(damage.offset, self._loaded.log_start_offset)
                self._loaded.damage.add(
                    range(first_offset, damage.next_offset), "recovery found a corrupt batch"
                )
            logger.error(
                "Log %s has damaged or missing flushed records from offset %d to %d (%d bytes at byte %d of %s). All other"
                " records are kept. Consumers cannot read these correctly: replace this replica, or skip or delete them",
                self._directory,
                damage.offset,
                damage.next_offset - 1,
                damage.size,
                damage.position,
                offset_name(segment.base_offset) + LOG_SUFFIX,
            )

    def _rebuild_first_epochs(self) -> None:
        """Add the epochs of the batches before the first entry.

        The checkpoint was lost, or version 1.2.0 or earlier trimmed it to a log start offset that a crash then undid.
        Without these epochs, a follower's diverging records would go unnoticed.
        """
        loaded = self._loaded
        epochs = self._loaded.epochs
        end_offset = epochs.starts[0] if epochs.starts else loaded.log_end_offset
        starts: dict[int, int] = {}
        latest = -1
        # `end_offset` may follow a compaction gap, which the reader would take for damage if it had to end there.
        batches = read_batches(loaded.segments, 0, loaded.log_end_offset, self._pace, self._report_damage)
        for header, _ in batches:
            if header.base_offset >= end_offset:
                break
            epoch = header.partition_leader_epoch
            precedes_known_epochs = not epochs.epochs or epoch <= epochs.epochs[0]
            if epoch > latest and precedes_known_epochs:
                starts[epoch] = header.base_offset
                latest = epoch
        epochs.prepend(starts)

    def _remove_failed_markers(self, markers: list[tuple[int, int]], segment: LogSegment) -> None:
        self._loaded.truncated_bytes += remove_failed_markers(self._files, segment, markers)
        logger.warning(
            "Removed %d transaction markers from log %s: they were left by appends that failed",
            len(markers),
            self._directory,
        )
