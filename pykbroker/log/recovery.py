"""Opening the log of one partition: what is on disk becomes segments, producers, epochs and the end offset.

After a clean stop everything is taken as it stands, if the last batch ends where the checkpoint says. After any other, the
segments from the recovery point on are scanned batch by batch: at the first one that is cut off, or whose checksum or offset
is wrong, the segment is cut, later segments go, and the indexes are made anew. What stands before the recovery point was
flushed and is trusted. What is cut is kept aside and told (damage.py).

A compaction that a crash interrupted is finished or undone first (segment_swap.py). Message formats v0 and v1 are not
understood yet: a log that holds them is refused, never cut.
"""

from __future__ import annotations

import zlib
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from pykbroker.errors import StartError
from pykbroker.log import segment_swap
from pykbroker.log.damage import Damage, is_blank
from pykbroker.log.epochs import LeaderEpochs
from pykbroker.log.file_pool import FilePool
from pykbroker.log.last_batches import recall
from pykbroker.log.producers import SNAPSHOT_SUFFIX, CorruptSnapshot, ProducerState
from pykbroker.log.segment import (
    DELETED_SUFFIX,
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    Segment,
    SegmentLimits,
    offset_name,
)
from pykbroker.log.segment_ends import END_SUFFIX, SegmentEnds
from pykbroker.machine.files import File
from pykbroker.program_log import get_logger
from wire.records import batch as batches
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    HEADER_SIZE,
    LEGACY_OVERHEAD_MIN,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    BatchHeader,
)

logger = get_logger(__name__)

SCAN_CHUNK = 1024 * 1024
DIGITS = 20
LEFTOVERS = (DELETED_SUFFIX, ".tmp")


@dataclass(slots=True)
class RecoveredLog:
    """An opened log's parts."""

    segments: list[Segment]
    epochs: LeaderEpochs
    ends: SegmentEnds
    producers: ProducerState
    log_start_offset: int
    log_end_offset: int
    recovery_point: int
    snapshots: list[int] = field(default_factory=list)  # offsets that have a snapshot file, rising
    truncated_bytes: int = 0  # that recovery cut off or removed
    changed: bool = False  # files were made, removed or written that are not durable yet


@dataclass(slots=True)
class Loader:
    """One attempt to open a log directory."""

    pool: FilePool
    directory: str
    limits: SegmentLimits
    now_ms: int
    compacted: bool = False  # the topic is: there may be holes between its segments
    # Called now and then with the bytes read since; may raise to end it.
    pace: Callable[[int], None] = lambda _: None
    is_new: bool = False  # the directory was made just now
    names: list[str] = field(default_factory=list)

    def load(self, *, recovery_point: int, log_start_offset: int, clean: bool) -> RecoveredLog:
        """Opens the directory. recovery_point and log_start_offset: as the checkpoints have them, 0 if they do not.

        Raises: OSError; StartError for formats that are not served.
        """
        if not self.is_new:
            self._list_names()
        epochs = LeaderEpochs(self.pool.files, self.directory)
        ends = SegmentEnds(self.pool.files, self.directory, self._offsets_of(END_SUFFIX))
        if not self.names:
            loaded = RecoveredLog([], epochs, ends, ProducerState(), log_start_offset, 0, recovery_point)
            self._begin_at(loaded, log_start_offset)
            self._tell_lost(loaded, recovery_point)
            return loaded
        swapped = segment_swap.finish(self.pool.files, self.directory, self.names, self._end_of)
        if swapped:
            self._list_names()
        segments = self._segments()
        self._remove_leftovers({segment.base_offset for segment in segments})
        try:
            epochs.load()
        except ValueError:
            clean, recovery_point = False, 0  # the batches know their epochs
        if not clean and not epochs.epochs and any(segment.size for segment in segments):
            # The file was replaced shortly before the machine stopped, and lost its content.
            recovery_point = 0
        loaded = RecoveredLog(segments, epochs, ends, ProducerState(), log_start_offset, 0, recovery_point)
        loaded.snapshots = self._offsets_of(SNAPSHOT_SUFFIX)
        loaded.changed = swapped
        if not segments:
            self._begin_anew(loaded, log_start_offset)
            self._tell_lost(loaded, recovery_point)
            return loaded
        if clean and not self._take_as_it_stands(loaded):
            clean = False
            loaded.recovery_point = min(recovery_point, segments[-1].base_offset)
        if not clean:
            self._recover(loaded)
            self._tell_lost(loaded, recovery_point)
        if loaded.log_end_offset < log_start_offset:
            self._begin_anew(loaded, log_start_offset)
            return loaded
        loaded.log_start_offset = max(log_start_offset, segments[0].base_offset)
        loaded.recovery_point = loaded.log_end_offset if clean else min(recovery_point, loaded.log_end_offset)
        with suppress(OSError):  # they are as they should be in memory, and written with the next flush
            epochs.truncate_end(loaded.log_end_offset)
        with suppress(OSError):
            epochs.truncate_start(loaded.log_start_offset)
        self._remove_stray_snapshots(loaded)
        return loaded

    def _tell_lost(self, loaded: RecoveredLog, flushed_upto: int) -> None:
        if loaded.log_end_offset < flushed_upto:
            logger.warning(
                "%s ends at offset %d, and was flushed up to %d: the disk has lost the records between",
                self.directory,
                loaded.log_end_offset,
                flushed_upto,
            )

    # files

    def _list_names(self) -> None:
        self.names = [
            name for name, is_directory in self.pool.files.listdir(self.directory) if not is_directory
        ]

    def _end_of(self, name: str, base_offset: int) -> int:
        """The offset behind the last batch of a segment that is not one of the log's yet."""
        size = self.pool.files.size(f"{self.directory}/{name}")
        file = self.pool.files.open(f"{self.directory}/{name}", write=False)
        try:
            ends = [header.next_offset for _, header, _ in scan(file, 0, size, verify=False)]
        finally:
            file.close()
        return ends[-1] if ends else base_offset

    def _segments(self) -> list[Segment]:
        found: list[Segment] = []
        for name in self.names:
            stem = name[:DIGITS]
            if name[DIGITS:] == LOG_SUFFIX and stem.isdigit():
                size = self.pool.files.size(f"{self.directory}/{name}")
                found.append(Segment(self.pool, self.directory, int(stem), size, self.limits, self.now_ms))
        found.sort(key=lambda segment: segment.base_offset)
        for segment in found[:-1]:
            segment.sealed = True
        return found

    def _remove_leftovers(self, bases: set[int]) -> None:
        """Removes temporary files, and indexes whose segment is gone."""
        for name in self.names:
            stem, suffix = name[:DIGITS], name[DIGITS:]
            orphan = (
                suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)
                and stem.isdigit()
                and int(stem) not in bases
            )
            if orphan or name.endswith(LEFTOVERS):
                self.pool.files.unlink(f"{self.directory}/{name}")

    def _offsets_of(self, suffix: str) -> list[int]:
        return sorted(
            int(name[:DIGITS]) for name in self.names if name[DIGITS:] == suffix and name[:DIGITS].isdigit()
        )

    def _remove_snapshot(self, loaded: RecoveredLog, offset: int) -> None:
        loaded.snapshots.remove(offset)
        self.pool.files.unlink(f"{self.directory}/{offset_name(offset)}{SNAPSHOT_SUFFIX}")

    def _remove_stray_snapshots(self, loaded: RecoveredLog) -> None:
        """Keeps one snapshot for each segment's base, and the latest: a clean stop writes that one."""
        bases = {segment.base_offset for segment in loaded.segments}
        for offset in loaded.snapshots[:-1]:
            if offset not in bases:
                self._remove_snapshot(loaded, offset)

    def _begin_anew(self, loaded: RecoveredLog, offset: int) -> None:
        """For a log whose files end before its start offset, or hold no records: nothing of them can be read any more."""
        damage = Damage(self.pool, self.directory)
        damage.note(f"the log begins at {offset}, and its files end before")
        self._drop(loaded, loaded.segments, damage)
        damage.report(loaded.log_end_offset)
        for snapshot in list(loaded.snapshots):
            self._remove_snapshot(loaded, snapshot)
        loaded.epochs.truncate_end(0)
        loaded.ends.truncate_end(0)
        self._begin_at(loaded, offset)

    def _begin_at(self, loaded: RecoveredLog, offset: int) -> None:
        """With one segment, which is empty."""
        segment = Segment(self.pool, self.directory, offset, 0, self.limits, self.now_ms)
        segment.create()
        loaded.changed = True
        loaded.segments[:] = [segment]
        loaded.producers = ProducerState(offset)
        loaded.log_start_offset = loaded.log_end_offset = loaded.recovery_point = offset

    # after a clean stop

    def _take_as_it_stands(self, loaded: RecoveredLog) -> bool:
        """Finds the end offset and the producers without a scan. False if the last segment does not bear it out.

        A clean stop flushes, so the recovery point that it leaves is the end offset.
        """
        try:
            loaded.log_end_offset = loaded.segments[-1].next_offset()
        except OSError:
            return False
        if loaded.log_end_offset != loaded.recovery_point:
            return False
        loaded.segments[-1].drop_indexes()  # thousands of idle logs must not fill the memory with them
        self.load_producers(loaded, loaded.log_end_offset, trust_absence=True)
        return True

    def load_producers(
        self, loaded: RecoveredLog, end_offset: int, *, trust_absence: bool, flushed_upto: int = 0
    ) -> None:
        """The producers at `end_offset`: the latest snapshot up to there, and the batches behind it.

        Later snapshots go, but for one at `flushed_upto`, which a clean stop has left. trust_absence: a log without
        snapshots has no producers (so Kafka takes it after a clean stop, to scan nothing).
        """
        for offset in [
            offset for offset in loaded.snapshots if offset > end_offset and offset != flushed_upto
        ]:
            self._remove_snapshot(loaded, offset)
        state = None
        for offset in [offset for offset in reversed(loaded.snapshots) if offset <= end_offset]:
            state = self._read_snapshot(loaded, offset)
            if state is not None:
                recall(self.pool.files, loaded.segments, state)
                break
        if state is None:
            start = end_offset if trust_absence else loaded.segments[0].base_offset
            state = ProducerState(start)
        for segment in loaded.segments:
            if segment.base_offset < end_offset and state.map_end < end_offset:
                self._replay(segment, state, end_offset)
        state.map_end = end_offset
        state.aborted.clear()  # the indexes have them
        loaded.producers = state

    def _read_snapshot(self, loaded: RecoveredLog, offset: int) -> ProducerState | None:
        """The state in a snapshot file; a corrupt file is removed."""
        path = f"{self.directory}/{offset_name(offset)}{SNAPSHOT_SUFFIX}"
        try:
            return ProducerState.decode(self.pool.files.read(path), offset)
        except (CorruptSnapshot, FileNotFoundError):
            self._remove_snapshot(loaded, offset)
            return None

    def _replay(self, segment: Segment, state: ProducerState, end_offset: int) -> None:
        place = segment.locate(state.map_end) if segment.size else None
        if place is None:
            return
        file = segment.handle.open()
        for _, header, batch in self._scan(file, place.position, segment.size, verify=False):
            if header.base_offset >= end_offset:
                return
            state.replay(header, batch)

    def _scan(
        self, file: File, position: int, end: int, *, verify: bool
    ) -> Iterator[tuple[int, BatchHeader, memoryview]]:
        """As `scan`, at the pace that is asked for."""
        told = position
        for found in scan(file, position, end, verify=verify):
            yield found
            reached, _, _ = found
            if reached - told >= SCAN_CHUNK:
                self.pace(reached - told)
                told = reached
        self.pace(end - told)

    # after any other stop

    def _recover(self, loaded: RecoveredLog) -> None:
        """Scans from the segment that holds the recovery point."""
        loaded.changed = True
        segments = loaded.segments
        damage = Damage(self.pool, self.directory)
        first = first_unflushed([segment.base_offset for segment in segments], loaded.recovery_point)
        base_offset, flushed_upto = segments[first].base_offset, loaded.recovery_point
        self.load_producers(loaded, base_offset, trust_absence=False, flushed_upto=flushed_upto)
        unsaved_bytes = 0
        for number in range(first, len(segments)):
            segment = segments[number]
            if number > first and not self._follows(segment, loaded):
                damage.note(f"the next segment begins at {segment.base_offset}")
                self._drop_after(loaded, number - 1, damage)
                break
            unsaved_bytes += segment.size
            if loaded.producers.is_snapshot_due(unsaved_bytes):
                with suppress(OSError):  # the next recovery looks further back
                    self._save_snapshot(loaded, segment.base_offset)
                unsaved_bytes = 0
            if self._recover_segment(segment, loaded, damage):
                self._drop_after(loaded, number, damage)
                break
            if segment.sealed:
                with suppress(OSError):  # a log can be read on a full disk; the next flush writes the indexes
                    segment.seal()
        damage.report(loaded.log_end_offset)
        loaded.ends.truncate_end(loaded.log_end_offset)
        if flushed_upto > loaded.log_end_offset and flushed_upto in loaded.snapshots:
            self._remove_snapshot(loaded, flushed_upto)
        with suppress(OSError):
            loaded.epochs.save()
        if first == len(segments) - 1 and loaded.recovery_point == loaded.log_end_offset:
            epochs = loaded.epochs
            is_same = segments[first].adopt_indexes() and not (epochs.unsaved or epochs.unsynced)
            # The process that died may have replaced the file of aborted transactions, and not synced it.
            loaded.changed = not is_same or loaded.truncated_bytes > 0 or any(segments[first].aborted)

    def _follows(self, segment: Segment, loaded: RecoveredLog) -> bool:
        """Whether a segment goes on where the one before it ends.

        A machine may lose the last writes to one file and keep a later file. What is behind the hole goes too: a log
        is all or a first part of what was written to it, on that replicas rely. Compaction makes holes of its own
        (segment_ends.py).
        """
        base, end_offset = segment.base_offset, loaded.log_end_offset
        if self.compacted and base > end_offset:
            return not loaded.ends.has_lost(end_offset, base)
        return base == end_offset

    def _save_snapshot(self, loaded: RecoveredLog, offset: int) -> None:
        """Writes the producers as they are before a segment, so that the next recovery of it does not look further back."""
        if offset and offset not in loaded.snapshots:
            path = f"{self.directory}/{offset_name(offset)}{SNAPSHOT_SUFFIX}"
            self.pool.files.atomic_write(path, loaded.producers.encode())
            loaded.snapshots.append(offset)
            loaded.snapshots.sort()

    def _recover_segment(self, segment: Segment, loaded: RecoveredLog, damage: Damage) -> bool:
        """Makes the indexes anew and takes in every batch up to the first bad one; whether there was one."""
        state, epochs = loaded.producers, loaded.epochs
        file = segment.handle.open()
        end = segment.size
        segment.reset_indexes()
        segment.aborted.clear()
        valid = taken_out = 0
        failed_markers: list[tuple[int, int]] = []  # where they begin and end
        next_offset = segment.base_offset
        for position, header, batch in self._scan(file, 0, end, verify=True):
            if header.is_control and header.attributes & CODEC_MASK:
                valid = position + len(batch)
                failed_markers.append((position, valid))
                taken_out += len(batch)
                continue
            if header.base_offset < next_offset or header.last_offset - segment.base_offset >= 1 << 31:
                break
            next_offset = header.next_offset
            segment.note_batch(position - taken_out, len(batch), header.last_offset, header.max_timestamp)
            if header.partition_leader_epoch > epochs.latest:
                epochs.note(header.partition_leader_epoch, header.base_offset)
            if header.producer_id >= 0:
                state.replay(header, batch)
                if state.aborted:
                    segment.aborted.append(state.aborted)
                    state.aborted.clear()
            valid = position + len(batch)
        loaded.log_end_offset = next_offset
        state.map_end = next_offset
        segment.size = valid
        is_cut = valid < end and not is_blank(file, valid, end)
        if is_cut:
            damage.note(
                f"there is no valid batch at byte {valid} of {offset_name(segment.base_offset)}{LOG_SUFFIX}"
            )
            damage.next_offset = end_of_batches(file, valid, end)
            damage.keep_tail(segment, end, next_offset)
        elif valid < end and not self.limits.preallocate_bytes:
            logger.warning(
                "%s ends at offset %d, and %d bytes of zeros stood behind it: if the machine has stopped, records were there"
                " that it had not written to the disk yet, and they are lost here",
                self.directory,
                next_offset,
                end - valid,
            )
        if valid < end:
            loaded.truncated_bytes += end - valid
            segment.trim()
        if failed_markers:
            self._take_out(failed_markers, segment)
            loaded.truncated_bytes += taken_out
        return is_cut

    def _take_out(self, failed_markers: list[tuple[int, int]], segment: Segment) -> None:
        """Writes the segment anew without markers that were compressed. Commits up to 6b1df3b9 wrote such ones where a topic
        had a codec of its own, and gave their offsets to the records that came next. Raises: OSError.
        """
        files, path = self.pool.files, segment.handle.path
        source, beside = segment.handle.open(), path + ".tmp"
        target = files.open(beside, create=True)
        try:
            position = size = 0
            for begin, end in [*failed_markers, (segment.size, segment.size)]:
                while position < begin:
                    data = source.pread(min(SCAN_CHUNK, begin - position), position)
                    target.pwritev([data], len(data), size)
                    position, size = position + len(data), size + len(data)
                position = end
            target.fsync()
        except OSError:
            files.unlink(beside)  # a disk that is nearly full has other logs, too
            raise
        finally:
            target.close()
        segment.handle.close()
        files.rename(beside, path)
        segment.size = size
        logger.warning(
            "%s had %d markers of transactions that had failed to end: they are taken out",
            self.directory,
            len(failed_markers),
        )

    def _drop(self, loaded: RecoveredLog, doomed: list[Segment], damage: Damage) -> None:
        for segment in doomed:
            loaded.truncated_bytes += segment.size
            damage.keep_segment(segment)

    def _drop_after(self, loaded: RecoveredLog, number: int, damage: Damage) -> None:
        self._drop(loaded, loaded.segments[number + 1 :], damage)
        del loaded.segments[number + 1 :]
        loaded.segments[-1].sealed = False
        for offset in [offset for offset in loaded.snapshots if offset > loaded.log_end_offset]:
            self._remove_snapshot(loaded, offset)


def first_unflushed(bases: list[int], recovery_point: int) -> int:
    """Number of the first segment of which something may not be durable: the one that holds the last flushed record.

    Its batches are, but it may have been sealed since, and its indexes written.
    """
    return max(bisect_left(bases, recovery_point) - 1, 0)


def scan(
    file: File, position: int, end: int, *, verify: bool
) -> Iterator[tuple[int, BatchHeader, memoryview]]:
    """(position, header, bytes) of every whole batch from `position` on; stops at the first that is not one.

    verify: also at the first whose checksum is wrong. No length that stands in the file is believed further than `end`.
    Raises: StartError at a message of format v0 or v1.
    """
    while end - position >= HEADER_SIZE:
        chunk = memoryview(file.pread(min(SCAN_CHUNK, end - position), position))
        at = 0
        while len(chunk) - at >= HEADER_SIZE:
            header = batches.read_header(chunk, at)
            size = header.batch_length + LOG_OVERHEAD
            if position + at + size > end:
                return
            if at + size > len(chunk):
                if at:
                    break
                chunk = memoryview(file.pread(size, position))
                if len(chunk) < size:
                    return
            batch = chunk[at : at + size]
            if header.magic != MAGIC_V2 or size < HEADER_SIZE:
                refuse_legacy(batch)
                return
            if verify and batches.crc32c(batch[ATTRIBUTES_OFFSET:]) != header.crc:
                return
            yield position + at, header, batch
            at += size
        if not at:
            return
        position += at
    # What is left is shorter than a batch's header; an old message may be.
    rest = memoryview(file.pread(end - position, position))
    refuse_legacy(rest[: LOG_OVERHEAD + int.from_bytes(rest[LOG_OVERHEAD - 4 : LOG_OVERHEAD], "big")])


def end_of_batches(file: File, position: int, end: int) -> int:
    """The offset behind the last of the batches from `position` on whose headers follow each other; 0 if there is none."""
    next_offset = 0
    try:
        for _, header, _ in scan(file, position, end, verify=False):
            if header.base_offset < next_offset:
                break
            next_offset = header.next_offset
    except StartError:
        return next_offset
    return next_offset


def refuse_legacy(batch: memoryview) -> None:
    """Raises: StartError if it is a whole message of format v0 or v1, with the right checksum, and not just damage."""
    if len(batch) >= LOG_OVERHEAD + LEGACY_OVERHEAD_MIN and batch[MAGIC_OFFSET] < MAGIC_V2:
        stated = int.from_bytes(batch[LOG_OVERHEAD:MAGIC_OFFSET], "big")
        if stated == zlib.crc32(batch[MAGIC_OFFSET:]):
            raise StartError(
                f"a log holds message format v{batch[MAGIC_OFFSET]}, which is not served yet: the oldest is v2 (Kafka 0.11)"
            )
