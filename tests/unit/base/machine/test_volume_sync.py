"""A shutdown with many dirty logs syncs them together, and still reports each error."""

import errno
import os
import sys
from functools import partial
from itertools import takewhile
from unittest.mock import Mock

import pytest

from pykbroker.base.machine import files, volume_sync
from pykbroker.base.machine.linux_calls import sync_file_range
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.log_closing import close_logs
from pykbroker.log.flushing import flush
from pykbroker.log.log import Log
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.clocks import NOW_MS
from tests.support.handlers.storage_broker import batch

RUN_ALL = partial(flush.run_in_parallel, InlineThreads().for_each)


@pytest.fixture
def logs(tmp_path, monkeypatch):
    monkeypatch.setattr(flush, "MANY_JOBS", 3)
    opened = [
        Log.open(files.DiskFiles(), f"{tmp_path}/t-{index}", "t", index, TopicSettings(), 0)
        for index in range(3)
    ]
    for log in opened:
        log.append(batch(), 0, NOW_MS)
    yield opened
    for log in opened:
        log.abandon()


@pytest.fixture
def calls(logs, monkeypatch):
    recorded = Mock()
    monkeypatch.setattr(volume_sync, "sync_file_range", recorded.write_back)
    monkeypatch.setattr(volume_sync, "HAS_SEPARATE_CACHE_FLUSH", False)
    monkeypatch.setattr(files, "SYNC", recorded.sync)
    monkeypatch.setattr(os, "fsync", recorded.plain_fsync)
    return recorded


def test_few_logs_are_only_synced(logs, calls):
    assert close_logs(logs[:2], RUN_ALL) == []
    assert not calls.write_back.called
    assert calls.sync.call_count >= 2


def test_writes_of_many_logs_start_before_the_first_fsync_and_do_not_wait(logs, calls):
    assert close_logs(logs, RUN_ALL) == []
    started = list(takewhile(lambda each: each[0] == "write_back", calls.mock_calls))
    assert len(started) >= len(logs)
    synced = [each.args[0] for each in calls.sync.mock_calls[: len(started)]]
    assert [each.args for each in started] == [(fd, 2) for fd in synced]  # SYNC_FILE_RANGE_WRITE alone


def test_logs_are_synced_if_the_writes_cannot_be_started(logs, calls):
    calls.write_back.side_effect = OSError(errno.ENOSYS, "not implemented")
    assert close_logs(logs, RUN_ALL) == []
    assert [log.recovery_point for log in logs] == [log.log_end_offset for log in logs]


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_sync_file_range_passes_its_flags_to_the_kernel(tmp_path):
    with open(tmp_path / "file", "wb") as file:
        sync_file_range(file.fileno(), volume_sync.SYNC_FILE_RANGE_WRITE)
        with pytest.raises(OSError, match=os.strerror(errno.EINVAL)):
            sync_file_range(file.fileno(), 8)


def test_macos_flushes_the_cache_once_after_all_files_and_directories(logs, calls, monkeypatch):
    monkeypatch.setattr(volume_sync, "HAS_SEPARATE_CACHE_FLUSH", True)
    synced = set()
    calls.plain_fsync.side_effect = lambda fd: synced.add(os.fstat(fd).st_ino)
    assert close_logs(logs, RUN_ALL) == []
    assert calls.sync.call_count == 1
    assert calls.mock_calls[-1][0] == "sync"
    for log in logs:
        assert {os.stat(log.path).st_ino, *(each.inode() for each in os.scandir(log.path))} <= synced
        assert log.recovery_point == log.log_end_offset


@pytest.mark.parametrize(("is_macos", "failing"), [(False, "sync"), (True, "sync"), (True, "plain_fsync")])
def test_failed_sync_fails_the_logs(logs, calls, monkeypatch, is_macos, failing):
    monkeypatch.setattr(volume_sync, "HAS_SEPARATE_CACHE_FLUSH", is_macos)
    getattr(calls, failing).side_effect = OSError(errno.EIO, "broken")
    assert len(close_logs(logs, RUN_ALL)) == 3
    assert [log.recovery_point for log in logs] == [0, 0, 0]
