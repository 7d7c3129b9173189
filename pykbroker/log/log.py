"""The log of one partition: segments, producers and leader epochs as one thing that is appended to and read.

An append is: check the batch (validate.py), check its producer's sequence, roll if the segment is full, write sixteen
fresh bytes and the rest as it was received with one call, and only then note offset, producer and epoch. A write that
fails leaves everything as it was. What is large was written before (batch_file.py).

A log is built in layers, and each uses only those above it in this list:

    log_state.py       all attributes, and their invariants
    flush.py           flushing and closing
    segmented_log.py   rolling, deleting, truncating and replacing segments
    log.py             appending and reading

A flush can run in another thread; everything else is called from one thread, and nothing here waits. Time comes in as an
argument.

The counterparts in Kafka are UnifiedLog, LocalLog and LogSegment. High watermark and who may read what are the
partition's business (server), not the log's.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batch_file import LARGE, BatchFile
from pykbroker.log.checkpoints import is_topic, read_topic_id, write_topic_id
from pykbroker.log.file_pool import FilePool
from pykbroker.log.file_slice import FileSlice
from pykbroker.log.index import MAX_RELATIVE
from pykbroker.log.producers import AppendedBatch
from pykbroker.log.recovery import Loader
from pykbroker.log.segment import Segment, SegmentLimits
from pykbroker.log.segmented_log import SegmentedLog
from pykbroker.log.timestamp_search import Search, TimestampOffset, first_record_at, latest_record
from pykbroker.log.validate import (
    CLIENT,
    AppendOrigin,
    Checked,
    check,
    check_run,
    header_of,
)
from pykbroker.machine.files import Buffer, Files
from wire.errors import ErrorCode
from wire.records.batch import NO_TIMESTAMP, PREFIX, PREFIX_SIZE, BatchHeader


class Appended(NamedTuple):
    """What an append gave."""

    base_offset: int
    last_offset: int
    log_append_time_ms: int  # -1 unless the topic has LogAppendTime
    log_start_offset: int
    duplicate: bool  # stored before: the offsets are those of the first time


_new_tuple = tuple.__new__  # calling a NamedTuple is a function call more


class Log(SegmentedLog):
    """The log of one partition. Offsets are absolute; log_end_offset is the next record's."""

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
        recovery_point: int = 0,
        log_start_offset: int = 0,
        clean: bool = False,
        pace: Callable[[int], None] = lambda _: None,
    ) -> Log:
        """Opens the log in directory `path`, which is made if it is missing.

        recovery_point, log_start_offset: as the checkpoints have them. clean: the last stop was clean, and nothing is
        scanned. pace: called while much is read, with the bytes read since; may raise. Raises: OSError; StartError for data
        that cannot be served.
        """
        is_new = files.mkdir(path)
        pool = FilePool(files) if pool is None else pool
        loader = Loader(pool, path, SegmentLimits.of(settings), now_ms, settings.is_compacted, pace, is_new)
        loaded = loader.load(recovery_point=recovery_point, log_start_offset=log_start_offset, clean=clean)
        return cls(pool, path, topic, partition, settings, loaded)

    # appending

    def append(
        self,
        records: Buffer,
        leader_epoch: int,
        now_ms: int,
        origin: AppendOrigin = CLIENT,
        checked: Checked | None = None,
        header: BatchHeader | None = None,
    ) -> Appended:
        """Appends one batch as the leader: offsets, leader epoch and, if the topic says so, the time are written into it.

        checked: what `check_long` gave for it a moment ago, if that was asked for already. header: what
        `header_of` gave for it, if somebody has read it.

        Raises: ApiError with Kafka's code for what is wrong with the batch; OSError if the disk fails, and nothing is
        stored then.
        """
        if checked is not None:
            if isinstance(checked, BatchFile) and checked.directory == self.path:
                return self._append_file(checked, records, leader_epoch, now_ms)
            header, size, tail = checked
        else:
            header, size, tail = check(records, header or header_of(records), self.rules, origin, now_ms)
        has_producer = header.producer_id >= 0
        if has_producer and origin is CLIENT:
            earlier = self.producers.check(header)
            if earlier is not None:
                return self._answer_again(earlier)
        base_offset = self.log_end_offset
        last_offset = base_offset + header.last_offset_delta
        max_timestamp = header.max_timestamp
        segment = self._segment_for(size, base_offset, last_offset, max_timestamp, now_ms)
        if leader_epoch != self.epochs.latest and leader_epoch >= 0:
            self.epochs.assign(leader_epoch, base_offset)
        prefix = PREFIX.pack(base_offset, header.batch_length, leader_epoch)
        segment.append([prefix, *tail], size, last_offset, max_timestamp)
        if has_producer:
            self.producers.take_in(header, base_offset, records, now_ms)
            if self.producers.aborted:
                self._note_aborted(segment)
        self._note_end(last_offset + 1)
        log_append_time = max_timestamp if self.rules.log_append_time else NO_TIMESTAMP
        return _new_tuple(Appended, (base_offset, last_offset, log_append_time, self.log_start_offset, False))

    def check_long(self, records: Buffer, header: BatchHeader | None, now_ms: int) -> Checked:
        """`check` for a client's batch with which that takes long: to be called in another thread, which also writes what is
        large. Raises: ApiError.
        """
        checked = check(records, header, self.rules, CLIENT, now_ms)
        _, size, _ = checked
        return checked if size < LARGE else BatchFile(checked).write(self.pool.files, self.path)

    def _append_file(self, file: BatchFile, records: Buffer, leader_epoch: int, now_ms: int) -> Appended:
        """As `append`, of a client's batch that stands in a file."""
        header = file.header
        if header.producer_id >= 0 and (earlier := self.producers.check(header)) is not None:
            return self._answer_again(earlier)
        offset = self.log_end_offset
        if leader_epoch != self.epochs.latest and leader_epoch >= 0:
            self.epochs.assign(leader_epoch, offset)
        found = [(0, header._replace(base_offset=offset, partition_leader_epoch=leader_epoch))]
        appended = self._append_run(records, found, now_ms, file)
        time = header.max_timestamp if self.rules.log_append_time else NO_TIMESTAMP
        return appended._replace(log_append_time_ms=time)

    def _answer_again(self, earlier: AppendedBatch) -> Appended:
        first = earlier.last_offset - earlier.offset_delta
        return Appended(first, earlier.last_offset, earlier.timestamp, self.log_start_offset, True)

    def _note_end(self, next_offset: int) -> None:
        self.log_end_offset = next_offset
        self.producers.map_end = next_offset

    def _note_aborted(self, segment: Segment) -> None:
        """Transactions were aborted: readers that want only what was committed are told which."""
        if self.producers.aborted:
            segment.aborted.append(self.producers.aborted)
            self.producers.aborted.clear()

    def aborted_transactions(self, offset: int, upto_offset: int) -> list[tuple[int, int]]:
        """(producer id, first offset) of aborted transactions that have records from `offset` to before `upto_offset`.

        Raises: OSError.
        """
        found: list[tuple[int, int]] = []
        for segment in self.segments[max(bisect_right(self._bases, offset) - 1, 0) :]:
            for entry in segment.aborted:
                if entry.last_offset >= offset and entry.first_offset < upto_offset:
                    found.append((entry.producer_id, entry.first_offset))
                if entry.last_stable_offset >= upto_offset:
                    return found
        return found

    def append_as_follower(
        self, records: Buffer, now_ms: int, file: BatchFile | None = None
    ) -> Appended | None:
        """Appends batches as a leader sent them: offsets and epochs stand in them. An incomplete last one is dropped.

        file: what `write_run` gave for them a moment ago. Returns None if there is no whole batch. Raises: ApiError
        CORRUPT_MESSAGE, INVALID_RECORD for what cannot follow; OSError.
        """
        if (
            file is not None
            and file.directory == self.path
            and file.header.base_offset >= self.log_end_offset
        ):
            return self._append_run(records, file.found, now_ms, file)
        found = check_run(records, self.log_end_offset)
        return self._append_run(records, found, now_ms) if found else None

    def write_run(self, records: Buffer, next_offset: int) -> BatchFile | None:
        """Checks and writes what is to be appended as a follower at `next_offset`; to be called in another thread. None if
        it cannot follow, which an append says.
        """
        with suppress(ApiError):
            if found := check_run(records, next_offset):
                (_, first), (last_position, last) = found[0], found[-1]
                size = last_position + last.size
                file = BatchFile((first, size, [memoryview(records)[PREFIX_SIZE:size]]))
                file.found = found
                return file.write(self.pool.files, self.path)
        return None

    def _append_run(
        self,
        records: Buffer,
        found: Sequence[tuple[int, BatchHeader]],
        now_ms: int,
        file: BatchFile | None = None,
    ) -> Appended:
        (_, first), (last_position, last) = found[0], found[-1]
        size = last_position + last.size
        newest = max(header.max_timestamp for _, header in found)
        segment = self._segment_for(size, first.base_offset, last.last_offset, newest, now_ms)
        if file is not None and segment.size:
            segment = self._roll_for(first.base_offset, last.last_offset, now_ms)
        for _, header in found:
            self.epochs.note(header.partition_leader_epoch, header.base_offset)
        try:
            self.epochs.save()
            if file is None:
                segment.append([memoryview(records)[:size]], size, last.last_offset, newest)
            else:
                prefix = PREFIX.pack(first.base_offset, first.batch_length, first.partition_leader_epoch)
                segment.begin_with(file.path(), prefix, size, last.last_offset, newest)
                self._directory_changed = True
        except OSError:
            # Or a follower would claim to have records of them. The disk may be full; the next `save` writes it.
            with suppress(OSError):
                self.epochs.truncate_end(self.log_end_offset)
            raise
        self.log_end_offset = last.next_offset
        for position, header in found:
            self.producers.replay(header, memoryview(records)[position : position + header.size], now_ms)
        self._note_aborted(segment)
        self._note_end(last.next_offset)
        return Appended(first.base_offset, last.last_offset, NO_TIMESTAMP, self.log_start_offset, False)

    # rolling

    def _segment_for(
        self, size: int, base_offset: int, last_offset: int, max_timestamp: int, now_ms: int
    ) -> Segment:
        """The segment that takes the next `size` bytes: the active one, or a new one if that is full or old enough."""
        active = self._active
        if self.failure is not None:
            raise self._refusal(self.failure)
        if (
            active.size + size > self.rules.segment_bytes
            or not 0 <= last_offset - active.base_offset <= MAX_RELATIVE
            or active.indexes_full
        ):
            return self._roll_for(base_offset, last_offset, now_ms)
        if active.size and not 0 <= max_timestamp <= self._young_upto:
            first = active.first_timestamp()
            age = max_timestamp - first if first >= 0 <= max_timestamp else now_ms - active.created_ms
            if age > self._roll_after_ms:
                return self._roll_for(base_offset, last_offset, now_ms)
            self._young_upto = NO_TIMESTAMP if first < 0 else first + self._roll_after_ms
        return active

    def _roll_for(self, base_offset: int, last_offset: int, now_ms: int) -> Segment:
        """A new segment for these offsets. It begins where the log ends, also where a leader's compaction has left a hole
        before them: the write may fail, and the next leader may have records there. Only a hole that is too wide for an
        index stays between the segments.
        """
        is_near = last_offset - self.log_end_offset <= MAX_RELATIVE
        return self.roll(self.log_end_offset if is_near else base_offset, now_ms)

    # reading

    def read(self, offset: int, max_bytes: int, upto_offset: int, min_one: bool = True) -> bytes:
        """As `read_or_point`, with all bytes read. Raises: ApiError OFFSET_OUT_OF_RANGE; OSError."""
        return bytes(self.read_or_point(offset, max_bytes, upto_offset, min_one))

    def read_or_point(
        self,
        offset: int,
        max_bytes: int,
        upto_offset: int,
        min_one: bool = True,
        at_once: int | None = None,
    ) -> bytes | FileSlice:
        """Whole batches from the one with `offset`, up to `max_bytes`, none that reaches `upto_offset`; b"" for none.

        They come from one segment, so a reader asks again behind the last. min_one: the first comes even if it is
        larger than `max_bytes`. The first may begin before `offset`: readers skip those records. at_once: more bytes than
        these come as a FileSlice, which the reader reads; None: never. Raises: ApiError OFFSET_OUT_OF_RANGE; OSError.
        """
        log_end = self.log_end_offset
        if offset < self.log_start_offset or offset > log_end:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is outside of {self.log_start_offset} to {log_end}",
            )
        upto = min(upto_offset, log_end)
        number = bisect_right(self._bases, offset) - 1
        while offset < upto and number < len(self.segments):
            segment = self.segments[number]
            number += 1
            end, end_offset = segment.size, upto
            if number < len(self.segments) and self._bases[number] <= upto:
                end_offset = self._bases[number]
            elif upto < log_end:
                end = self._position_of(segment, upto)
            data = segment.read(offset, max_bytes, end, end_offset, min_one, at_once)
            if data is not None:
                return data
        return b""

    @staticmethod
    def _position_of(segment: Segment, offset: int) -> int:
        place = segment.locate(offset)
        return segment.size if place is None else place.position

    @property
    def size_bytes(self) -> int:
        return sum(segment.size for segment in self.segments)

    # by time

    def search_timestamp(self, timestamp: int) -> Search:
        """For the first record at or after `timestamp` (ms), exact also inside compressed batches."""
        start = self.log_start_offset
        segments = self.segments[bisect_right(self._bases, start) - 1 :]
        return Search(first_record_at(segments, timestamp, start))

    def search_max_timestamp(self) -> Search:
        """For the record with the largest timestamp, the first of several; none if no record has one (KIP-734)."""
        start = self.log_start_offset
        return Search(latest_record(self.segments[max(bisect_right(self._bases, start) - 1, 0) :], start))

    def earliest(self) -> TimestampOffset:
        """The log's start, and the epoch that wrote it."""
        return TimestampOffset(
            NO_TIMESTAMP, self.log_start_offset, self.epochs.epoch_of(self.log_start_offset)
        )

    def latest(self) -> TimestampOffset:
        """The log's end, and the latest epoch."""
        return TimestampOffset(NO_TIMESTAMP, self.log_end_offset, self.epochs.latest)

    # leader epochs

    def assign_epoch(self, leader_epoch: int) -> None:
        """A leader begins its epoch, before it appends anything. The file follows with the next flush."""
        self.epochs.begin(leader_epoch, self.log_end_offset)

    # partition.metadata

    @property
    def topic_id(self) -> bytes | None:
        """The id of the topic that the log belongs to, 16 bytes; None if the directory does not say (before Kafka 2.8)."""
        if self._topic_id is None:
            self._topic_id = read_topic_id(self.pool.files, self.path)
        return self._topic_id

    def belongs_to(self, topic_id: bytes) -> bool:
        """False if the directory says that it is another topic's."""
        return is_topic(self.topic_id, topic_id)

    def set_topic_id(self, topic_id: bytes) -> None:
        """Writes partition.metadata."""
        write_topic_id(self.pool.files, self.path, topic_id)
        self._topic_id = topic_id
        self._directory_changed, self._is_id_durable = True, False
