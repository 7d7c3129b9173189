"""File operations are retried while another program, such as a virus scanner, holds a file open on Windows."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import trio

if sys.platform != "win32":
    pytest.skip("only Windows denies access to open files", allow_module_level=True)

from pykbroker.base.machine.files import DiskFiles, FileLock, wait_for_busy_files
from pykbroker.base.windows import files as system

NOT_SHARED = 0


@pytest.fixture(params=["opened", "renamed", "replaced", "removed"])
def action(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[[], object]:
    """An operation that the log performs on the file `held`."""
    files, held, other = DiskFiles(), str(tmp_path / "held"), str(tmp_path / "other")
    for path in held, other:
        files.atomic_write(path, b"x")
    actions: dict[str, Callable[[], object]] = {
        "opened": lambda: files.open(held).close(),
        "renamed": lambda: files.rename(held, other),
        "replaced": lambda: files.rename(other, held),
        "removed": lambda: files.unlink(held),
    }
    return actions[request.param]


@contextmanager
def held(path: Path) -> Iterator[FileLock]:
    """Hold a file open without sharing it."""
    fd = system.KERNEL.CreateFileW(str(path), system.READ, NOT_SHARED, None, system.OPEN_EXISTING, 0, None)
    assert fd not in (None, system.INVALID_HANDLE)
    holder = system.Lock(fd)
    try:
        yield holder
    finally:
        holder.release()


@pytest.fixture
def waits(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the durations of the file system's sleeps instead of sleeping."""
    waited: list[float] = []
    monkeypatch.setattr(system.time, "sleep", waited.append)
    return waited


def test_worker_thread_retries_for_two_seconds(
    action: Callable[[], object], tmp_path: Path, waits: list[float]
) -> None:
    with held(tmp_path / "held"), pytest.raises(PermissionError):
        action()
    assert 2 <= sum(waits) < 2.1


def test_worker_thread_succeeds_when_the_file_is_released(
    action: Callable[[], object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with held(tmp_path / "held") as holder:
        monkeypatch.setattr(system.time, "sleep", lambda _: holder.release())
        action()


def test_event_loop_retries_for_only_a_few_milliseconds(
    action: Callable[[], object], tmp_path: Path, waits: list[float]
) -> None:
    async def main() -> None:
        with held(tmp_path / "held"), pytest.raises(BlockingIOError, match="another program"):
            action()
        assert 0 < sum(waits) < 0.01
        action()

    trio.run(main)


def test_wait_for_busy_files_retries_on_the_event_loop_too(
    action: Callable[[], object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A partly truncated log would reject appends until the next start."""

    async def main() -> None:
        waited: list[float] = []

        def wait(seconds: float) -> None:
            waited.append(seconds)
            if sum(waited) > 1:
                holder.release()

        monkeypatch.setattr(system.time, "sleep", wait)
        with held(tmp_path / "held") as holder, wait_for_busy_files():
            action()

    trio.run(main)


def test_access_denied_for_a_held_target_is_retried(
    tmp_path: Path, waits: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Wine lacks this call, so the test fakes it."""

    def refuse(*_: object) -> None:
        raise OSError(0, "Access is denied", None, 5)

    monkeypatch.setattr(system, "_set_information", refuse)
    files = DiskFiles()
    for name in "new", "held":
        files.open(str(tmp_path / name), create=True).close()

    async def main() -> None:
        with held(tmp_path / "held"), pytest.raises(BlockingIOError, match="another program"):
            files.rename(str(tmp_path / "new"), str(tmp_path / "held"))

    trio.run(main)
