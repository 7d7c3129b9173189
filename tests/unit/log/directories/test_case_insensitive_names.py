"""Tests of topic names that differ only in case, which share a directory name on Windows and macOS."""

from __future__ import annotations

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.case_insensitive_disk import CaseInsensitiveDisk
from tests.support.log.log_directories import BATCH, SETTINGS, TOPIC_ID, start_log_manager


def test_name_that_differs_only_in_case_is_rejected() -> None:
    disk = CaseInsensitiveDisk()
    manager = start_log_manager(disk)
    assert manager.ignore_case
    log = manager.create("Events", 0, TOPIC_ID, SETTINGS, 1000)
    log.append(BATCH, 0, 1000)
    with pytest.raises(FileExistsError, match="differs only in case"):
        manager.create("events", 0, TOPIC_ID[::-1], SETTINGS, 1000)
    manager.delete("events", 0, bytes(16))
    assert manager.pending_deletion == []
    assert manager.topic_id(("events", 0)) is None
    assert manager.topic_id(("Events", 0)) == TOPIC_ID
    manager.close()
    again = start_log_manager(disk)
    assert [*again.logs] == [("Events", 0)]
    assert again.logs["Events", 0].log_end_offset == 1
    again.delete("Events", 0, bytes(16))
    again.create("events", 0, TOPIC_ID[::-1], SETTINGS, 1000)
    again.close()


def test_name_that_differs_only_in_case_uses_another_log_directory() -> None:
    disk = CaseInsensitiveDisk()
    manager = start_log_manager(disk, "/one", "/two")
    paths = {manager.create(name, 0, None, SETTINGS, 1000).path for name in ("Events", "events")}
    assert paths == {"/one/Events-0", "/two/events-0"}
    manager.close()
    again = start_log_manager(disk, "/one", "/two")
    assert {log.path for log in again.logs.values()} == paths
    again.close()


def test_case_sensitive_file_system_allows_both_names() -> None:
    manager = start_log_manager(MemoryDisk())
    assert not manager.ignore_case
    for name in ("Events", "events"):
        manager.create(name, 0, None, SETTINGS, 1000)
    manager.close()
