"""Tests of log directory ownership, locking and permitted contents."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.errors import StartError
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, start_log_manager, startup_error


def test_new_directory_gets_meta_properties(disk: Any) -> None:
    manager = start_log_manager(disk)
    assert disk.read("/data/meta.properties") == b"#\ncluster.id=abc\nversion=0\nbroker.id=0\n"
    assert (manager.cluster_id, manager.logs) == ("abc", {})
    manager.close(broker_epoch=25)
    assert disk.read("/data/.kafka_cleanshutdown") == b'{"version":0,"brokerEpoch":25}'
    assert not disk.locks


def test_directory_of_another_broker_or_cluster_is_rejected(disk: Any) -> None:
    start_log_manager(disk).close()
    assert "broker.id=1: /data belongs to broker 0" in startup_error(disk, broker_id=1)
    assert "belongs to cluster abc, but this is cluster xyz" in startup_error(disk, cluster_id="xyz")
    start_log_manager(disk).abandon()


def test_kraft_directory_is_rejected(disk: Any) -> None:
    disk.mkdir("/data")
    disk.atomic_write("/data/meta.properties", b"version=1\nnode.id=1\ncluster.id=abc\n")
    assert "version 1" in startup_error(disk)


@pytest.mark.parametrize("damage", [b"", bytes(60), b"\xff\xfe"], ids=["empty", "zeros", "no text"])
def test_corrupt_meta_properties_error_names_the_fix(disk: Any, damage: bytes) -> None:
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    manager.close()
    disk.atomic_write("/data/meta.properties", damage)
    assert "remove it if these are the logs of broker 0" in startup_error(disk)
    disk.unlink("/data/meta.properties")
    assert list(start_log_manager(disk).logs) == [("t", 0)]


def test_new_directory_with_unknown_subdirectories_is_rejected(disk: Any) -> None:
    disk.mkdir("/data/holiday pictures")
    assert "holiday pictures" in startup_error(disk)
    disk.rmdir("/data/holiday pictures")
    disk.mkdir("/data/nonumber-x")
    assert "nonumber-x" in startup_error(disk)


def test_log_directory_is_not_created_inside_another(disk: Any) -> None:
    """`--data-dir /kafka` would put its logs into /kafka/log."""
    start_log_manager(disk, "/kafka").close()
    message = startup_error(disk, "/kafka/log")
    assert "--config" in message
    assert "log.dirs=/kafka " in message
    disk.mkdir("/kafka/log")  # An existing nested directory is still accepted.
    start_log_manager(disk, "/kafka/log").close()


def test_duplicate_directory_is_rejected(disk: Any) -> None:
    assert "twice" in startup_error(disk, "/data", "/data/../data")


def test_unknown_subdirectories_of_own_directory_are_ignored(disk: Any) -> None:
    start_log_manager(disk).close()
    disk.mkdir("/data/t-0.bak")
    disk.mkdir("/data/lost+found")
    start_log_manager(disk).close()
    assert disk.exists("/data/t-0.bak")


def test_file_system_root_can_be_a_log_directory(disk: Any) -> None:
    disk.mkdir("/data/lost+found")
    start_log_manager(disk).close()


def test_directory_that_cannot_be_created_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(StartError, match="cannot be used"):
        LogManager.open(DiskFiles(), [str(tmp_path / "file" / "data")])


def test_full_disk_is_not_reported_as_permission_error() -> None:
    with pytest.raises(StartError, match="; fix that, or use another directory"):
        LogManager.open(MemoryDisk(capacity=0), ["/data"])
