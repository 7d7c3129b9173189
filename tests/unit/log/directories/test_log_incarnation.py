"""Tests of how a broker detects lost or outdated log directories before it registers."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster import broker_znodes
from pykbroker.log.checkpoints import RECOVERY_POINTS, format_offsets
from pykbroker.log.directories import log_incarnation
from pykbroker.log.directories.log_dir import LogDir, open_log_dir
from pykbroker.log.directories.log_incarnation import LastRun
from pykbroker.testing.simulated.disk import MemoryDisk

META_PROPERTIES = b"version=0\nbroker.id=0\ncluster.id=c\n"


def directory(disk: MemoryDisk, path: str, *logs: str, run: int = 0) -> LogDir:
    disk.mkdir(path)
    disk.atomic_write(f"{path}/meta.properties", META_PROPERTIES)
    if run:
        disk.atomic_write(f"{path}/{log_incarnation.RUN_FILE}", f"version=0\nrun={run}\n".encode())
    for log in logs:
        disk.mkdir(f"{path}/{log}")
    return open_log_dir(disk, path)


def test_directories_of_the_last_or_a_later_run_are_intact() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", "t-0", run=7), directory(disk, "/b", "t-1", run=8)]
    assert log_incarnation.compare_with_last_run(disk, dirs, LastRun(7, 2)) is None
    assert log_incarnation.compare_with_last_run(disk, dirs, LastRun()) is None  # The metadata store is new.


def test_outdated_and_missing_directories_are_detected() -> None:
    disk = MemoryDisk()
    old, current = directory(disk, "/a", "t-0", run=6), directory(disk, "/b", "t-1", run=7)
    found = log_incarnation.compare_with_last_run(disk, [old, current], LastRun(7, 2))
    assert found == ({("t", 1)}, {("t", 0): 6}, None, ("/a",))
    assert log_incarnation.compare_with_last_run(disk, [current], LastRun(7, 2)) == ({("t", 1)}, {}, None, ())


def test_log_listed_in_a_checkpoint_but_absent_is_reported_missing() -> None:
    disk = MemoryDisk()
    here = directory(disk, "/a", "t-0", run=7)
    disk.atomic_write(f"/a/{RECOVERY_POINTS}", format_offsets({("t", 0): 5, ("t", 1): 5}))
    found = log_incarnation.compare_with_last_run(disk, [here], LastRun(7, 1))
    assert found is not None
    assert found.missing == {("t", 1)}


@pytest.mark.parametrize(
    ("old_logs", "missing"),
    [
        (["u.v-1.abcd-delete"], set()),
        (["u.v-1.abcd-stray"], set()),
        (["u.v-1.0123-delete"], {("u.v", 1)}),
        ([], {("u.v", 1)}),
    ],
    ids=["switched", "switched by a repair", "left by another move", "lost"],
)
def test_future_log_is_intact_only_if_its_move_has_renamed_the_old_log(old_logs, missing) -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", *old_logs, run=7), directory(disk, "/b", "u.v-1.abcd-future", run=7)]
    disk.atomic_write(f"/a/{RECOVERY_POINTS}", format_offsets({("u.v", 1): 5}))
    found = log_incarnation.compare_with_last_run(disk, dirs, LastRun(7, 2))
    assert (set() if found is None else found.missing) == missing


def test_future_log_does_not_make_an_outdated_log_intact() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", "t-0", run=6), directory(disk, "/b", "t-0.abcd-future", run=7)]
    assert log_incarnation.compare_with_last_run(disk, dirs, LastRun(7, 2)) == (
        set(),
        {("t", 0): 6},
        None,
        ("/a",),
    )


def test_directory_without_a_run_number_is_intact() -> None:
    """Apache Kafka and earlier pykbroker versions write no run number."""
    disk = MemoryDisk()
    assert log_incarnation.compare_with_last_run(disk, [directory(disk, "/a", "t-0")], LastRun(7, 1)) is None


def test_run_number_exceeds_all_earlier_ones() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", run=9), directory(disk, "/b")]
    assert log_incarnation.begin_run(disk, dirs, LastRun(7, 1), keeps_incarnation=False) == ((10, 2), 10)
    assert [log_incarnation.read_run(disk, each.path) for each in dirs] == [10, 10]


def test_incarnation_survives_a_process_crash_but_not_a_machine_crash() -> None:
    disk = MemoryDisk()
    disk.boot_id = "one"
    dirs = [directory(disk, "/a")]

    def incarnation(died: bool) -> int:
        continues = log_incarnation.incarnation_continues(disk, dirs, died)
        return log_incarnation.begin_run(disk, dirs, LastRun(), continues)[1]

    assert incarnation(died=False) == broker_znodes.FIRST_INCARNATION == log_incarnation.FIRST_INCARNATION
    assert incarnation(died=True) == 1
    disk.boot_id = "two"
    assert incarnation(died=True) == 3
    assert incarnation(died=True) == 3
    disk.boot_id = "three"
    assert incarnation(died=False) == 3, "a clean shutdown flushed everything"


def test_unsure_flag_ends_the_incarnation() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a")]
    disk.atomic_write("/a/pykbroker.run", b"version=0\nrun=4\nboot=\nunsure=true\n")
    assert not log_incarnation.incarnation_continues(disk, dirs, died=False)
