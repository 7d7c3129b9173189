"""Invariants of a segment's indexes, and of what is known about a log that is not open, in random histories.

An index that lacks entries still gives correct results, only slowly, so tests of reads cannot notice it. This test
compares the indexes with the batches after every append, truncation, eviction and restart.
"""

from __future__ import annotations

from contextlib import closing
from itertools import accumulate, count, pairwise, product
from random import Random
from unittest.mock import Mock, patch

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.log_discovery import extent_of
from pykbroker.log.log import Log
from pykbroker.log.segments.index import OFFSET_ENTRY_SIZE, TIME_ENTRY_SIZE, OffsetIndex, TimeIndex
from pykbroker.log.segments.segment import INDEX_SUFFIX, TIME_INDEX_SUFFIX, LogSegment
from pykbroker.log.state.epochs import EPOCH_FILE
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.records.batch import HEADER_SIZE, MAGIC_OFFSET, iterate_batches
from wire.records.record import Record, build_batch

PATH = "/d/t-0"
NOW_MS = 1_000


def check_indexes(disk: MemoryDisk, segment: LogSegment, interruptions: int) -> None:
    """Compare a segment's indexes with its batches. Each of the `interruptions` may postpone the next entry once."""
    headers = dict(iterate_batches(disk.read(segment.handle.path)[: segment.size]))
    index, times, base, limits = segment.index, segment.time_index, segment.base_offset, segment.limits
    assert [base + each for each in index.offsets] == [headers[each].last_offset for each in index.positions]
    gaps = [later - earlier for earlier, later in pairwise([0, *index.positions])]
    assert all(gap > limits.interval_bytes for gap in gaps)
    longest = (limits.interval_bytes + max((each.size for each in headers.values()), default=0)) * (
        1 + interruptions
    )
    assert max([*gaps, segment.size - sum(gaps) - longest]) <= longest

    # For each position, the largest timestamp so far, and the last offset of the first batch that has it.
    pairs = ((each.max_timestamp, each.last_offset - base) for each in headers.values())
    largest = dict(zip(headers, accumulate(pairs, lambda a, b: b if b[0] > a[0] else a), strict=True))
    entries = set(zip(times.timestamps, times.offsets, strict=True))
    assert (
        {largest[each] for each in index.positions if largest[each][0] >= 0} <= entries <= {*largest.values()}
    )
    timestamp, offset = largest[max(largest)] if largest else (-1, 0)
    assert segment.largest_timestamp() == timestamp
    assert segment.max_timestamp_offset == base + (offset if timestamp >= 0 else 0)
    assert segment.first_timestamp() == (headers[0].max_timestamp if headers else -1)
    assert segment.next_offset() == (headers[max(headers)].next_offset if headers else base)

    # A lookup may skip only older batches, and scans no more than the index requires.
    for wanted in range(0, 70, 9):
        first = next((at for at, each in headers.items() if each.max_timestamp >= wanted), segment.size)
        assert segment.position_of_timestamp(wanted, base) <= first
    for position, header in headers.items():
        assert index.lookup(header.last_offset - base) == max(
            at for at in (0, *index.positions) if at <= position
        )
        assert index.boundary_at_or_before(position) == index.lookup(header.last_offset - base)

    if segment.sealed and not (index.stale or times.stale):
        assert disk.read(segment.prefix + INDEX_SUFFIX) == index.encode()
        assert disk.read(segment.prefix + TIME_INDEX_SUFFIX) == times.encode()
    for each, kind, size in ((index, OffsetIndex, OFFSET_ENTRY_SIZE), (times, TimeIndex, TIME_ENTRY_SIZE)):
        data = each.encode()
        if any(data):  # Kafka leaves preallocated zeros after the entries when it crashes.
            decoded, padded = kind.decode(data), kind.decode(data + bytes(2 * size))
            assert (decoded.encode(), decoded.saved, decoded.stale) == (data, len(each), False)
            assert (padded.encode(), padded.saved, padded.stale) == (data, len(each), True)
            assert kind.decode(data + b"\1") is None
            assert kind.decode(data + data[-size:]) is None
            assert kind.decode(b"\xff" + data[1:]) is None


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.disk = rng, MemoryDisk()
        self.settings = TopicSettings(
            segment_bytes=rng.choice((700, 2_000)),
            index_interval_bytes=rng.choice((0, 69, 200)),
            segment_index_bytes=rng.choice((48, 1_000)),
        )
        self.log = Log.open(self.disk, PATH, "t", 0, self.settings, NOW_MS)
        self.epoch = self.interruptions = 0
        self.has_timestamps = rng.random() < 0.75
        self.written: list[tuple[int, int]] = []  # The leader epoch and the next offset of each batch.

    def append(self) -> None:
        rng = self.rng
        timestamp = rng.choice((-1, rng.randint(1, 60), min(len(self.written) + 1, 69)))
        records = [Record(0, timestamp if self.has_timestamps else -1, None, b"v")] * rng.choice((1, 1, 3))
        self.epoch += rng.random() < 0.1
        active, before = self.log.segments[-1], len(self.log.segments)
        size, entries, time_entries = active.size, len(active.index), len(active.time_index)
        self.log.append(data := build_batch(records), self.epoch, NOW_MS)
        self.written.append((self.epoch, self.log.log_end_offset))
        limit = self.settings.segment_index_bytes
        # The time index keeps one entry free for the largest timestamp.
        is_full = entries >= limit // OFFSET_ENTRY_SIZE or time_entries >= limit // TIME_ENTRY_SIZE - 1
        has_rolled, is_large = len(self.log.segments) > before, size + len(data) > self.settings.segment_bytes
        may_have_been_sealed = self.interruptions and time_entries == limit // TIME_ENTRY_SIZE - 1
        assert has_rolled == (is_large or is_full) or (may_have_been_sealed and not (has_rolled or is_large))

    def flush(self) -> None:
        unflushed = [each for each in self.log.segments[:-1] if each.base_offset >= self.log.recovery_point]
        self.log.flush()
        for segment, suffix in product(unflushed, (INDEX_SUFFIX, TIME_INDEX_SUFFIX)):
            assert self.disk.is_synced(segment.prefix + suffix)

    def truncate(self) -> None:
        self.log.truncate_to(max(self.log.log_end_offset - self.rng.randint(1, 8), 0))
        self.written = [each for each in self.written if each[1] <= self.log.log_end_offset]
        self.interruptions += 1

    def evict(self) -> None:
        for segment in self.log.segments:
            was_loaded = segment._index is not None
            is_saved = was_loaded and not (segment.index.stale or segment.time_index.stale)
            segment.evict_indexes()
            assert (segment._index is None) == (
                not was_loaded or bool(is_saved and segment.sealed and segment.size)
            )

    def restart(self) -> None:
        clean = self.rng.random() < 0.5
        self.log.close() if clean else self.log.abandon()
        assert self.disk.open_files == 0
        self.check_extent()
        if not clean and (offsets := [end for _, end in self.written if end > self.log.recovery_point]):
            self.maybe_corrupt(self.rng.choice(offsets) - 1)
        self.log = Log.open(
            self.disk,
            PATH,
            "t",
            0,
            self.settings,
            NOW_MS,
            pace=None if clean else lambda _: None,
            recovery_point=self.log.recovery_point,
        )
        self.interruptions += 1
        active = self.log.segments[-1]
        if clean and active.size:  # An idle log holds no indexes, even after retention has examined it.
            active.retention_timestamp()
            assert (active._index, active._time_index) == (None, None)
        if clean:
            with patch.object(
                LogSegment, "rebuild_indexes", side_effect=AssertionError("an intact index is rebuilt")
            ):
                for segment in self.log.segments:
                    segment.locate(segment.base_offset)

    def maybe_corrupt(self, offset: int) -> None:
        """Damage the batch with this unflushed offset, so that recovery truncates the log there."""
        if self.rng.random() < 0.5:
            segment = [each for each in self.log.segments if each.base_offset <= offset][-1]
            headers = iterate_batches(self.disk.read(segment.handle.path))
            position = next(at for at, header in headers if header.last_offset == offset)
            with closing(self.disk.open(segment.handle.path)) as file:
                file.pwritev([b"?"], 1, position + HEADER_SIZE)
            self.written = [each for each in self.written if each[1] <= offset]

    def check_extent(self) -> None:
        """Check that discovery finds the end of the closed log, whatever a crash has done to the other files."""
        active, copy = self.log.segments[-1], self.disk.contents()
        epoch, end = self.written[-1] if self.written else (-1, 0)
        assert extent_of(self.disk, PATH) == (
            epoch,
            end,
            max(epoch, self.log.epochs.latest),
            self.log.segments[0].base_offset,
        )
        batch = build_batch([Record(0, 1, None, b"v")])
        old_format = batch[:MAGIC_OFFSET] + b"\1" + batch[MAGIC_OFFSET + 1 :]
        too_short = batch[:8] + (HEADER_SIZE - 13).to_bytes(4) + batch[12:]
        copy[active.handle.path] += self.rng.choice(
            (batch[:-1], batch[:20], bytes(100), old_format, too_short)
        )
        copy[active.prefix + INDEX_SUFFIX] = self.rng.choice(
            (b"", b"\1", (1).to_bytes(4) + (10**6).to_bytes(4))
        )
        if active.size:
            copy[f"{PATH}/{EPOCH_FILE}"] = self.rng.choice((b"", b"corrupt", b"0\n1\n0 0\n"))
        assert extent_of(MemoryDisk.from_contents(copy), PATH)[:2] == (epoch, end)

    def check(self) -> None:
        assert [each.sealed for each in self.log.segments] == [True] * (len(self.log.segments) - 1) + [False]
        for segment in (self.log.segments[-1], self.rng.choice(self.log.segments)):
            check_indexes(self.disk, segment, self.interruptions)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(12))
async def test_indexes_describe_the_batches(seed: int) -> None:
    history = History(seeded_random(seed))
    steps = {history.append: 20, history.truncate: 2, history.evict: 1, history.restart: 2, history.flush: 1}
    await run_history(history.rng, steps, 100, history.check)


def log_of_many_batches() -> tuple[MemoryDisk, Log]:
    disk = MemoryDisk()
    log = Log.open(disk, PATH, "t", 0, TopicSettings(), NOW_MS)
    for timestamp in range(1, 9):
        log.append(build_batch([Record(0, timestamp, None, bytes(20_000))]), 0, NOW_MS)
    return disk, log


def test_rebuild_is_repeated_after_any_failed_read() -> None:
    for reads in count():
        disk, log = log_of_many_batches()
        with patch.object(disk, "before", Mock(side_effect=[*[None] * reads, OSError("a read failed")])):
            try:
                log.segments[0].rebuild_indexes()
            except OSError:
                pass
            else:
                break
        check_indexes(disk, log.segments[0], 0)
    assert reads > 1


def test_rebuild_after_a_crash_reports_each_byte_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.log.recovery.segment_reader.SCAN_CHUNK_BYTES", 30_000)
    (disk, log), progress = log_of_many_batches(), []
    Log.open(disk.after_kill(), PATH, "t", 0, log.settings, NOW_MS, pace=progress.append)
    assert len(progress) > 2
    assert sum(progress) == log.segments[0].size


@pytest.fixture
def follower_log(disk, open_log):
    """A log with two appends of three batches each. Only the second append has an index entry."""
    batches = [
        build_batch([Record(0, timestamp, None, b"v")], base_offset=offset, leader_epoch=0)
        for offset, timestamp in enumerate([10, 30, 20, 15, 40, 50])
    ]
    log = open_log(disk, index_interval_bytes=100)
    log.append_as_follower(b"".join(batches[:3]), NOW_MS)
    log.append_as_follower(b"".join(batches[3:]), NOW_MS)
    assert list(log.segments.active.index.offsets) == [5]
    return log


@pytest.mark.parametrize(("end_offset", "largest_timestamp"), [(4, 30), (5, 40)])
def test_truncation_within_an_append_removes_its_entries(
    disk, open_log, follower_log, end_offset, largest_timestamp
):
    segment = follower_log.segments.active
    follower_log.truncate_to(end_offset)
    assert not segment.index.offsets
    assert segment.largest_timestamp() == largest_timestamp
    follower_log.close()
    assert open_log(disk, clean=True, recovery_point=end_offset).log_end_offset == end_offset


@pytest.mark.parametrize("damaged_offset", [0, 1, 2])
def test_truncation_within_an_append_succeeds_despite_earlier_damage(follower_log, damaged_offset):
    segment = follower_log.segments.active
    position = segment.position_of(damaged_offset) + MAGIC_OFFSET
    segment.handle.open().pwritev([b"\xff"], 1, position)
    follower_log.truncate_to(5)
    assert follower_log.log_end_offset == 5
