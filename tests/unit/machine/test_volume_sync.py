"""A shutdown with many dirty logs syncs their volume as a whole, and still reports each error."""

import errno
import os
from functools import partial
from unittest.mock import Mock

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.log_closing import close_logs
from pykbroker.log.flushing import flush
from pykbroker.log.log import Log
from pykbroker.machine import files, volume_sync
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
    recorded.write_back.side_effect = volume_sync.write_back_volume
    monkeypatch.setattr(volume_sync, "write_back_volume", recorded.write_back)
    monkeypatch.setattr(volume_sync, "HAS_SEPARATE_CACHE_FLUSH", False)
    monkeypatch.setattr(files, "SYNC", recorded.sync)
    monkeypatch.setattr(os, "fsync", recorded.plain_fsync)
    return recorded


@pytest.mark.parametrize(("count", "first_call"), [(2, "sync"), (3, "write_back")])
def test_volume_is_written_back_first_only_for_many_logs(logs, calls, count, first_call):
    assert close_logs(logs[:count], RUN_ALL) == []
    assert calls.mock_calls[0][0] == first_call
    assert calls.write_back.call_count <= 1
    assert calls.sync.call_count >= count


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
