"""The count of a log directory's unflushed bytes, and its bound."""

from __future__ import annotations

import pytest

from pykbroker.server.partitions.flush_backlog import BOUND_MS, CHUNK_BYTES, MIN_BOUND_BYTES, FlushBacklogs

MB = 1_000_000


class Disk:
    """Logs in one directory, and a clock that only their flushes advance."""

    def __init__(self, log_count=1):
        self.now_ms = 0
        self.backlogs = FlushBacklogs(self)
        self.logs = [self.backlogs.create_for_log(f"/a/t-{index}") for index in range(log_count)]
        self.directory = self.backlogs.directories["/a"]
        self.end_offset = 0

    def monotonic_ms(self):
        return self.now_ms

    def write_and_flush(self, byte_count, bytes_per_s):
        """Spread the bytes over the logs, whose flushes all end together."""
        self.end_offset += 1
        for log in self.logs:
            log.add(self.end_offset, int(byte_count) // len(self.logs))
        self.now_ms += round(1000 * byte_count / bytes_per_s)
        for log in self.logs:
            log.update(self.end_offset, expects_flush=False)

    def saturate(self, bytes_per_s, seconds):
        until_ms = self.now_ms + 1000 * seconds
        while self.now_ms < until_ms:
            self.write_and_flush(self.directory.bound_bytes, bytes_per_s)


def test_each_directory_counts_its_own_logs():
    disk = Disk(2)
    disk.logs[0].add(1, 100)
    disk.logs[1].add(1, 20)
    disk.backlogs.create_for_log("/b/t-2").add(1, 3)
    assert [each.byte_count for each in disk.backlogs.directories.values()] == [120, 3]


def test_flush_removes_only_the_bytes_that_it_covers():
    disk = Disk()
    (log,) = disk.logs
    for end_offset, size in (1000, CHUNK_BYTES), (1001, 5 * MB), (1002, 7):
        log.add(end_offset, size)
    counts = []
    for flushed_offset in 999, 1000, 1001, 1002:
        log.update(flushed_offset, expects_flush=True)
        counts.append(disk.directory.byte_count)
    assert counts == [CHUNK_BYTES + 5 * MB + 7, 5 * MB + 7, 7, 0]


def test_duplicate_does_not_make_later_bytes_count_as_flushed():
    disk = Disk()
    (log,) = disk.logs
    log.add(10, 100)
    log.add(5, 0)
    log.update(5, expects_flush=True)
    assert disk.directory.byte_count == 100


def test_bytes_that_no_flush_will_cover_are_removed_without_raising_the_bound():
    disk = Disk()
    (log,) = disk.logs
    log.add(1, 500 * MB)
    log.add(2, 500 * MB)
    log.update(0, expects_flush=False)
    assert (disk.directory.byte_count, disk.directory.bound_bytes) == (0, MIN_BOUND_BYTES)


@pytest.mark.parametrize("log_count", [1, 100])
@pytest.mark.parametrize("bytes_per_s", [50 * MB, 2000 * MB])
def test_bound_follows_the_rate_of_the_disk(bytes_per_s, log_count):
    disk = Disk(log_count)
    disk.saturate(bytes_per_s, seconds=60)
    assert 0.95 * BOUND_MS < 1000 * disk.directory.bound_bytes / bytes_per_s < 1.5 * BOUND_MS

    disk.saturate(1 * MB, seconds=3000)
    assert disk.directory.bound_bytes == MIN_BOUND_BYTES


def test_idle_time_does_not_lower_the_bound():
    disk = Disk()
    disk.saturate(1000 * MB, seconds=10)
    disk.now_ms += 3_600_000
    disk.write_and_flush(1 * MB, 1000 * MB)
    assert disk.directory.bound_bytes == pytest.approx(MB * BOUND_MS, rel=0.05)


def test_one_quick_flush_does_not_raise_the_bound_above_its_size():
    disk = Disk()
    disk.write_and_flush(10 * MB, 10_000 * MB)
    assert disk.directory.bound_bytes == 10 * MB
