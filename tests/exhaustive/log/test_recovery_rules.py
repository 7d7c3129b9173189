"""Model test of the rules in log/recovery/log_recovery.py, with random histories of a leader's or a follower's log.

1. No record below the recovery point is removed, whatever is damaged or lost, and only a damaged batch is unreadable.
2. Recovery reads the unflushed batches and a constant amount, unless an auxiliary file is missing.
3. The indexes, leader epochs and transactions that recovery derives are those of the batches.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.log import Log
from pykbroker.log.segments.segment import CorruptSegmentError
from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile
from tests.programs.simulation.log_model import Batch, inconsistencies, stored_batches
from tests.support.seeds import seeded_random
from wire.records.batch import HEADER_SIZE, PREFIX, TRANSACTIONAL_BIT, read_header
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

PATH = "/d/t-0"
SNAPSHOT_BYTES = 1000
SLACK_BYTES = 2500  # the batches since a snapshot that was not due yet, and those after the last index entry
AUXILIARY = ("leader-epoch-checkpoint", ".snapshot", ".index", ".timeindex")


@pytest.fixture(autouse=True)
def _small_limits(monkeypatch):
    monkeypatch.setattr("pykbroker.log.log.CHECKPOINT_SNAPSHOT_BYTES", SNAPSHOT_BYTES, raising=False)
    monkeypatch.setattr("pykbroker.log.segments.segment.HEADER_SCAN_BYTES", 100)
    # This function reads 50 headers.
    monkeypatch.setattr("pykbroker.log.state.snapshots.restore_last_batches", lambda *_: None)


class History:
    """A log, its batches, and the offsets in its checkpoints."""

    def __init__(self, seed):
        self.rng = rng = seeded_random(seed)
        self.has_gaps = rng.random() < 0.4
        self.settings = TopicSettings(
            segment_bytes=rng.choice((1500, 8000, 1 << 30)),
            index_interval_bytes=rng.choice((0, 300)),
            cleanup_policy=("compact", "delete") if self.has_gaps else ("delete",),
        )
        self.disk = MemoryDisk()
        self.log = Log.open(self.disk, PATH, "t", 0, self.settings, 0)
        self.batches = []
        self.epoch = self.recovery_point = self.log_start = self.shrunk_upto = 0

    def run(self, steps):
        for _ in range(steps):
            self.rng.choice(
                (
                    *[self.append] * 5,
                    self.flush,
                    self.checkpoint,
                    self.restart,
                    self.kill,
                    self.delete,
                    self.truncate,
                    self.roll,
                    self.shrink,
                )
            )()

    def append(self):
        rng = self.rng
        for _ in range(rng.choice((1, 3, 20))):
            self.epoch += rng.random() < 0.1
            producer, timestamp = rng.randrange(3), rng.randrange(10_000)
            if rng.random() < 0.15:
                data = build_marker(EndMarker(rng.random() < 0.5, 0), producer, 0, timestamp)
            else:
                records = [Record(0, timestamp, b"k", rng.randbytes(40))] * rng.randint(1, 3)
                data = build_batch(
                    records,
                    producer_id=producer,
                    producer_epoch=0,
                    base_sequence=0,
                    attributes=TRANSACTIONAL_BIT,
                )
            offset = self.log.log_end_offset + (rng.choice((0, 0, 5)) if self.has_gaps else 0)
            data = PREFIX.pack(offset, len(data) - 12, self.epoch) + bytes(data[PREFIX.size :])
            self.log.append_as_follower(data, 0)
            self.batches.append(Batch(read_header(data), data))

    def flush(self):
        self.log.flush()

    def roll(self):
        self.log.roll_segment(self.log.log_end_offset, 0)

    def checkpoint(self):
        if self.log.prepare_checkpoint():
            self.log.flush()
        self.disk.sync_directory("/d")
        self.recovery_point, self.log_start = self.log.recovery_point, self.log.log_start_offset

    def delete(self):
        """Delete records, without a checkpoint of the new log start offset."""
        self.log.increment_log_start_offset(self.rng.randint(0, self.log.log_end_offset // 2))

    def shrink(self):
        """Remove the deleted batches of the first segment, as a broker with a full disk does."""
        shrink = self.log.plan_shrink()
        if shrink is not None:
            size = self.log.size_bytes
            shrink.copy()
            shrink.sync()
            if self.rng.random() < 0.8:
                assert self.log.shrink(shrink)
                assert self.log.size_bytes < size
                self.shrunk_upto = shrink.base_offset
            shrink.discard()

    def truncate(self):
        kept = [each for each in self.batches if each.header.base_offset > self.log.log_start_offset][-8:-1]
        if kept:
            self.log.truncate_to(self.rng.choice(kept).header.next_offset)
            self.batches = [
                each for each in self.batches if each.header.next_offset <= self.log.log_end_offset
            ]
            self.recovery_point = min(self.recovery_point, self.log.log_end_offset)
            self.epoch += 1
            self.log.flush()  # as a follower does

    def restart(self):
        self.log.close()
        self.disk.sync_directory("/d")
        self.recovery_point, self.log_start = self.log.recovery_point, self.log.log_start_offset
        self.open(pace=None)

    def kill(self):
        self.disk = self.disk.after_kill()
        self.open()

    def crash(self):
        self.disk = self.disk.after_crash(self.rng) if self.rng.random() < 0.5 else self.disk.after_kill()

    def open(self, **options):
        options = {"recovery_point": self.recovery_point, "log_start_offset": self.log_start} | options
        self.log = Log.open(self.disk, PATH, "t", 0, self.settings, 0, **options)

    def flushed(self):
        return [each for each in self.batches if each.header.next_offset <= self.recovery_point]

    def damage(self):
        """Damage a flushed batch, which may be a deleted one, and return it."""
        stored = [each for each in self.flushed() if self.find(each)]
        if not stored:
            return None
        batch = self.rng.choice((self.rng.choice(stored), stored[-1]))
        data, position = self.find(batch)
        # The last flushed batch needs its header, which tells damage from a lost write.
        if batch is self.flushed()[-1] or self.rng.random() < 0.5:
            data[position + self.rng.randrange(HEADER_SIZE, len(batch.data))] ^= 1 << self.rng.randrange(8)
        elif self.rng.random() < 0.5:
            # Flip a bit of the length or of the magic byte.
            data[position + self.rng.choice((8, 9, 10, 11, 16, 17))] ^= 1 << self.rng.randrange(8)
        else:
            data[position : position + len(batch.data)] = self.rng.choice((b"\0", b"\xff")) * len(batch.data)
        return batch

    def find(self, batch):
        segments = (inode.data for name, inode in self.disk.names.items() if name.endswith(".log"))
        return next(((data, data.find(batch.data)) for data in segments if batch.data in data), None)

    def read(self, batch):
        return self.log.read(batch.header.last_offset, 1, self.log.log_end_offset)


@pytest.mark.slower(keep=40)
@pytest.mark.parametrize("seed", range(300))
def test_recovery_keeps_every_flushed_record_despite_damage(seed, caplog):
    history = History(seed)
    history.run(25)
    history.crash()
    damaged = history.damage()
    lost = history.rng.sample(AUXILIARY, history.rng.randint(0, len(AUXILIARY)))
    for name in history.disk.names:
        if name.endswith(tuple(lost)):
            history.disk.unlink(name)
    for _ in range(2):
        history.open()
        assert history.log.log_end_offset >= history.recovery_point
        start = max(history.log.log_start_offset, history.shrunk_upto)
        for batch in history.flushed():
            if batch.header.last_offset >= start and batch is not damaged:
                assert history.read(batch) == batch.data
        if damaged is not None and damaged.header.last_offset >= start:
            with suppress(CorruptSegmentError):
                assert history.read(damaged) != damaged.data
            if len(lost) == len(AUXILIARY):
                assert "damaged or missing flushed records" in caplog.text
        history.batches = history.flushed()
        history.append()
        history.flush()
        history.checkpoint()
        history.crash()


@pytest.mark.slower(keep=40)
@pytest.mark.parametrize("seed", range(100))
def test_flushed_snapshot_protects_the_records_before_it_without_a_checkpoint(seed):
    history = History(seed)
    history.run(15)
    history.restart()
    history.append()
    history.crash()
    history.damage()
    history.open(recovery_point=None)
    assert history.log.log_end_offset >= history.recovery_point


@pytest.mark.slower(keep=40)
@pytest.mark.parametrize("seed", range(300))
def test_recovery_reads_little_more_than_the_unflushed_batches(seed, monkeypatch):
    history, read = History(seed), []
    history.run(40)
    history.checkpoint()
    history.delete()
    history.append()
    history.disk = history.disk.after_kill()
    segments = [inode for name, inode in history.disk.names.items() if name.endswith(".log")]
    pread = MemoryFile.pread

    def counted(file, length, position):
        data = pread(file, length, position)
        read.append(len(data) * (file._inode in segments))
        return data

    rewritten = []
    rewrite = MemoryFile.rewrite

    def counted_separately(file, *arguments):
        start = len(read)
        rewrite(file, *arguments)
        rewritten.extend(read[start:])
        del read[start:]

    monkeypatch.setattr(MemoryFile, "pread", counted)
    monkeypatch.setattr(MemoryFile, "rewrite", counted_separately)
    # This constant amount is larger than the whole log.
    monkeypatch.setattr("pykbroker.log.segments.segment.TIME_CHECK_BYTES", 100)
    history.open()
    unflushed = history.batches[len(history.flushed()) :]
    # After a compaction gap, recovery reads the next header twice.
    gaps = sum(first.header.next_offset < second.header.base_offset for first, second in pairwise(unflushed))
    assert sum(read) <= sum(len(each.data) for each in unflushed) + gaps * HEADER_SIZE + SLACK_BYTES
    # Rewriting reads each unflushed batch once more, and no flushed one.
    assert sum(rewritten) <= sum(len(each.data) for each in unflushed)


@pytest.mark.slower(keep=40)
@pytest.mark.parametrize("seed", range(400))
def test_recovered_state_follows_from_the_batches(seed):
    history = History(seed)
    for _ in range(3):
        history.run(12)
        history.crash()
        if history.rng.random() < 0.2:  # An operator deletes all indexes.
            for name in history.disk.names:
                if name.endswith("index"):
                    history.disk.unlink(name)
        history.open()
        log = history.log
        stored = stored_batches(log)
        history.batches = [each for each in history.batches if each.header.next_offset <= log.log_end_offset]
        assert log.log_end_offset >= history.recovery_point
        assert stored == history.batches[len(history.batches) - len(stored) :]
        assert list(inconsistencies(log, stored, history.rng, history.batches)) == []
        for segment, end in zip(
            log.segments, [*log.segments.base_offsets[1:], log.log_end_offset], strict=True
        ):
            times = [h.max_timestamp for h, _ in stored if segment.base_offset <= h.base_offset < end]
            assert segment.largest_timestamp() == max(times, default=-1)
