"""Tests of the Files interface, run on both the real and the in-memory disk."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.base.machine.files import DiskFiles, move_directory, system, write_to_disk_cache
from pykbroker.testing.simulated.disk import MemoryDisk


@pytest.fixture(params=["disk", "memory"])
def file_system(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Any, str]:
    """A Files implementation and an empty directory in it."""
    if request.param == "disk":
        return DiskFiles(), str(tmp_path)
    files = MemoryDisk()
    files.mkdir("/tmp/x")
    return files, "/tmp/x"


def test_positional_reads_writes_and_truncation_round_trip(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    with pytest.raises(FileNotFoundError):
        files.open(f"{path}/f")
    file = files.open(f"{path}/f", create=True)
    file.pwritev([b"abc", memoryview(b"xdefx")[1:4], bytearray(b"g")], 7, 2)
    assert file.pread(100, 0) == b"\0\0abcdefg"
    assert file.pread(3, 4) == b"cde"
    assert file.pread(3, 100) == b""
    assert file.size() == files.size(f"{path}/f") == 9
    file.truncate(4)
    assert file.pread(100, 0) == b"\0\0ab"
    file.truncate(6)
    assert file.pread(100, 0) == b"\0\0ab\0\0"
    file.truncate(20)
    assert file.size() == 20
    file.fsync()
    file.close()
    file.close()
    again = files.open(f"{path}/f", write=False)
    assert again.pread(4, 0) == b"\0\0ab"
    again.close()


def test_space_reports_total_and_usable_bytes(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    total, usable = files.space(path)
    assert 0 < usable <= total
    if isinstance(files, MemoryDisk):
        files.capacity = 100
        files.open(f"{path}/f", create=True).pwritev([b"abc"], 3, 0)
        assert files.space(path) == (100, files.room(100))


def test_modified_ms_returns_the_modification_time(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    with pytest.raises(FileNotFoundError):
        files.modified_ms(f"{path}/f")
    file = files.open(f"{path}/f", create=True)
    file.pwritev([b"x"], 1, 0)
    file.close()
    if isinstance(files, DiskFiles):
        os.utime(f"{path}/f", ns=(0, 1_234_567_890_123_999_999))
        assert files.modified_ms(f"{path}/f") == 1_234_567_890_123
    else:
        assert files.modified_ms(f"{path}/f") == files.now_ms()


def test_directories_are_created_listed_renamed_and_removed(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    assert files.mkdir(f"{path}/a/b") is True
    assert files.mkdir(f"{path}/a") is False
    files.atomic_write(f"{path}/a/f", b"one")
    assert sorted(files.listdir(f"{path}/a")) == [("b", True), ("f", False)]
    with pytest.raises(OSError, match="not empty"):
        files.rmdir(f"{path}/a")
    files.rename(f"{path}/a", f"{path}/c")
    assert files.read(f"{path}/c/f") == b"one"
    assert not files.exists(f"{path}/a")
    files.unlink(f"{path}/c/f")
    files.unlink(f"{path}/c/f")
    files.rmdir(f"{path}/c/b")
    files.rmdir(f"{path}/c/b")
    assert files.listdir(f"{path}/c") == []
    files.sync_directory(path)
    with pytest.raises(FileNotFoundError):
        files.listdir(f"{path}/none")
    for action in (files.read, files.size):
        with pytest.raises(FileNotFoundError):
            action(f"{path}/none")


def test_mkdir_of_an_existing_directory_ignores_a_permission_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`D:\\` can be a log directory, and Windows denies access to a mkdir call for it."""

    def refuse(path: str) -> None:
        raise PermissionError(errno.EACCES, "Access is denied", path)

    monkeypatch.setattr(system, "mkdir", refuse)
    assert not DiskFiles().mkdir(str(tmp_path))
    with pytest.raises(PermissionError):
        DiskFiles().mkdir(str(tmp_path / "new"))


def test_directory_move_replaces_only_an_empty_directory(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    for name in ("old", "empty", "full"):
        files.mkdir(f"{path}/{name}")
    files.atomic_write(f"{path}/old/f", b"old")
    files.atomic_write(f"{path}/full/f", b"full")
    with pytest.raises(OSError, match="not empty"):
        move_directory(files, f"{path}/old", f"{path}/full")
    assert (files.read(f"{path}/old/f"), files.read(f"{path}/full/f")) == (b"old", b"full")
    move_directory(files, f"{path}/old", f"{path}/empty")
    assert files.read(f"{path}/empty/f") == b"old"
    assert not files.exists(f"{path}/old")


def test_open_file_can_be_renamed_replaced_and_removed(file_system: tuple[Any, str]) -> None:
    """A log is rolled, compacted and deleted while consumers read it."""
    files, path = file_system
    first, second = files.open(f"{path}/a", create=True), files.open(f"{path}/b", create=True)
    first.pwritev([b"first"], 5, 0)
    second.pwritev([b"second"], 6, 0)
    files.rename(f"{path}/a", f"{path}/c")
    files.rename(f"{path}/b", f"{path}/c")
    assert files.listdir(path) == [("c", False)]
    assert (first.pread(9, 0), second.pread(9, 0), files.read(f"{path}/c")) == (
        b"first",
        b"second",
        b"second",
    )
    files.unlink(f"{path}/c")
    assert not files.exists(f"{path}/c")
    files.atomic_write(f"{path}/c", b"third")
    second.pwritev([b"SEC"], 3, 0)
    second.fsync()
    assert (second.pread(9, 0), files.read(f"{path}/c")) == (b"SECond", b"third")
    first.close()
    second.close()
    assert files.listdir(path) == [("c", False)]


def test_directory_with_open_files_can_be_moved_and_removed(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    files.mkdir(f"{path}/d")
    file = files.open(f"{path}/d/f", create=True)
    file.pwritev([b"x"], 1, 0)
    move_directory(files, f"{path}/d", f"{path}/g")
    assert not files.exists(f"{path}/d")
    assert files.read(f"{path}/g/f") == file.pread(9, 0) == b"x"
    files.unlink(f"{path}/g/f")
    files.rmdir(f"{path}/g")
    assert not files.exists(f"{path}/g")
    assert file.pread(9, 0) == b"x"
    file.close()


@pytest.mark.parametrize("name", ["nul", "aux.1-0", "con-0", "dots...", "a" * 249 + "-0"])
def test_names_reserved_on_windows_are_usable(file_system: tuple[Any, str], name: str) -> None:
    files, path = file_system
    directory = f"{path}/{name}/{name}"
    assert files.mkdir(directory) is True
    files.atomic_write(f"{directory}/{name}", b"x")
    assert files.listdir(directory) == [(name, False)]
    assert files.read(f"{directory}/{name}") == b"x"
    files.unlink(f"{directory}/{name}")
    files.rmdir(directory)
    files.rmdir(f"{path}/{name}")
    assert files.listdir(path) == []


@pytest.mark.parametrize("durable", [True, False])
def test_atomic_write_replaces_the_whole_file(file_system: tuple[Any, str], durable: bool) -> None:
    files, path = file_system
    for data in (b"a long content" * 10_000, b"short", b""):
        files.atomic_write(f"{path}/f", data, durable=durable)
        assert files.read(f"{path}/f") == data
    assert files.listdir(path) == [("f", False)]


def test_lock_is_exclusive_until_released(file_system: tuple[Any, str]) -> None:
    files, path = file_system
    lock = files.lock(f"{path}/.lock")
    assert lock is not None
    assert files.lock(f"{path}/.lock") is None
    lock.release()
    lock.release()
    again = files.lock(f"{path}/.lock")
    assert again is not None
    again.release()


def test_short_write_is_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A full disk or a signal can shorten a write. The caller gets a complete write or an OSError."""
    real_write = system.pwrite
    monkeypatch.setattr(system, "pwritev", lambda fd, buffers, at: real_write(fd, bytes(buffers[0])[:2], at))
    monkeypatch.setattr(system, "pwrite", lambda fd, data, at: real_write(fd, bytes(data)[:3], at))
    file = DiskFiles().open(str(tmp_path / "f"), create=True)
    file.pwritev([b"abcd", b"", memoryview(b"efghijkl")], 12, 5)
    assert file.pread(100, 5) == b"abcdefghijkl"
    monkeypatch.setattr(system, "pwrite", lambda fd, data, at: 0)
    with pytest.raises(OSError, match="space") as caught:
        file.pwritev([b"abcd"], 4, 0)
    assert caught.value.errno == errno.ENOSPC
    file.close()


def test_short_read_is_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real = system.pread
    file = DiskFiles().open(str(tmp_path / "f"), create=True)
    file.pwritev([b"abcdefghij"], 10, 0)
    monkeypatch.setattr(system, "pread", lambda fd, length, at: real(fd, min(length, 3), at))
    assert file.pread(8, 1) == b"bcdefghi"
    assert file.pread(100, 1) == b"bcdefghij"
    file.close()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows ignores every error of a directory's flush")
@pytest.mark.parametrize(
    "sync", [DiskFiles().sync_directory, lambda path: write_to_disk_cache([], [path])], ids=["alone", "macOS"]
)
def test_directory_sync_ignores_only_a_lack_of_support(
    sync: Callable[[str], None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fsync = Mock(side_effect=[OSError(each, "injected") for each in (errno.EINVAL, errno.EBADF, errno.EIO)])
    monkeypatch.setattr(os, "fsync", fsync)
    monkeypatch.setattr("pykbroker.base.machine.files.SYNC", fsync)

    sync(str(tmp_path))
    sync(str(tmp_path))
    with pytest.raises(OSError, match="injected") as caught:
        sync(str(tmp_path))

    assert caught.value.errno == errno.EIO
