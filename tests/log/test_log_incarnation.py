"""What a broker finds out about its log directories before it registers."""

from __future__ import annotations

from pykbroker.core.cluster import broker_znodes
from pykbroker.log import log_incarnation
from pykbroker.log.checkpoints import RECOVERY_POINTS, format_offsets
from pykbroker.log.log_dir import LogDir, open_log_dir
from pykbroker.log.log_incarnation import LastRun
from pykbroker.testing.disk import MemoryDisk

SIGNED = b"version=0\nbroker.id=0\ncluster.id=c\n"


def directory(disk: MemoryDisk, path: str, *logs: str, run: int = 0) -> LogDir:
    disk.mkdir(path)
    disk.atomic_write(f"{path}/meta.properties", SIGNED)
    if run:
        disk.atomic_write(f"{path}/{log_incarnation.RUN_FILE}", f"version=0\nrun={run}\n".encode())
    for log in logs:
        disk.mkdir(f"{path}/{log}")
    return open_log_dir(disk, path)


def test_nothing_is_missing_in_directories_of_the_last_run_and_of_later_ones() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", "t-0", run=7), directory(disk, "/b", "t-1", run=8)]
    assert log_incarnation.compare_with_last_run(disk, dirs, LastRun(7, 2)) is None
    assert log_incarnation.compare_with_last_run(disk, dirs, LastRun()) is None  # the znodes are new


def test_an_older_directory_and_one_that_is_away() -> None:
    disk = MemoryDisk()
    old, current = directory(disk, "/a", "t-0", run=6), directory(disk, "/b", "t-1", run=7)
    found = log_incarnation.compare_with_last_run(disk, [old, current], LastRun(7, 2))
    assert found == ({("t", 1)}, {("t", 0): 6}, None)
    assert log_incarnation.compare_with_last_run(disk, [current], LastRun(7, 2)) == ({("t", 1)}, {}, None)


def test_a_log_that_a_checkpoint_names_and_nobody_finds() -> None:
    disk = MemoryDisk()
    here = directory(disk, "/a", "t-0", "u.v-1.0123456789abcdef0123456789abcdef-future", run=7)
    noted = {("t", 0): 5, ("t", 1): 5, ("u.v", 1): 5}
    disk.atomic_write(f"/a/{RECOVERY_POINTS}", format_offsets(noted))
    found = log_incarnation.compare_with_last_run(disk, [here], LastRun(7, 1))
    assert found is not None
    assert found.missing == {("t", 1)}  # the other one was on its way to another directory


def test_a_directory_that_nobody_has_counted_is_whole() -> None:
    """Apache Kafka has used it, or an earlier commit."""
    disk = MemoryDisk()
    assert log_incarnation.compare_with_last_run(disk, [directory(disk, "/a", "t-0")], LastRun(7, 1)) is None


def test_a_run_has_a_higher_number_than_all_before() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a", run=9), directory(disk, "/b")]
    assert log_incarnation.begin_run(disk, dirs, LastRun(7, 1), keeps_incarnation=False) == ((10, 2), 10)
    assert [log_incarnation.read_run(disk, each.path) for each in dirs] == [10, 10]


def test_the_life_of_logs_ends_with_the_machine_and_not_with_the_process() -> None:
    disk = MemoryDisk()
    disk.boot_id = "one"
    dirs = [directory(disk, "/a")]

    def life(died: bool) -> int:
        lives_on = log_incarnation.incarnation_continues(disk, dirs, died)
        return log_incarnation.begin_run(disk, dirs, LastRun(), lives_on)[1]

    assert life(died=False) == broker_znodes.FIRST_INCARNATION == log_incarnation.FIRST_INCARNATION
    assert life(died=True) == 1
    disk.boot_id = "two"
    assert life(died=True) == 3
    assert life(died=True) == 3
    disk.boot_id = "three"
    assert life(died=False) == 3, "all was flushed"


def test_a_doubt_that_an_earlier_commit_has_noted_ends_a_life() -> None:
    disk = MemoryDisk()
    dirs = [directory(disk, "/a")]
    disk.atomic_write("/a/pykbroker.run", b"version=0\nrun=4\nboot=\nunsure=true\n")
    assert not log_incarnation.incarnation_continues(disk, dirs, died=False)
