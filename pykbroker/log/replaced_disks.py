"""Is a log directory the one that its broker left, and are all of its logs still there?

A disk that is replaced, not mounted, or put back from a copy looks like any other, and a broker that leads with what it
finds there would have all others cut their logs to it. So a broker of a cluster counts its runs, and notes the number in two
places: in each log directory before it registers, and behind that in the znodes (server/znode_recovery/lost_logs.py). By
that the next run knows:

    the latest number, or a later one       the directory is as this broker left it (later: the znodes are from a copy)
    a smaller one                           it is older: a copy, or a disk that was away while the broker ran without it
    no number                               Apache Kafka or an earlier commit wrote it last: it counts as whole
    no meta.properties                      it is new

**Lives.** A life of the logs is the time in which they lose nothing, and has the number of the run in which it began. The
states of partitions name it, and by that it is decided who may lead (core/controller/leader_election.py). It ends when

    the machine has stopped       before all was flushed: what the operating system calls this start of it stands with the
                                  run's number. Records are lost with the machine, and not with the process
    a directory is another one    of this run's number: a copy. Of one that is older or new the broker knows what it lacks,
                                  and leaves the ISRs of that alone
    a log is shorter than it was  than a checkpoint says; that is noticed when the log is opened

A broker that is alone counts no runs. If it has several directories it notes there how many, so that it can say what is
missing when one is not given any more.

A copy that was taken during the latest run has its number, and may lack what came later. So the note says in which directory
it was written, too. A log that a checkpoint names and nobody finds was removed by hand. A stop that is not clean leaves
logs that no checkpoint names yet: of those that the broker is to have and has not, nobody knows whether they were ever made.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from pykbroker.config.properties import parse_properties
from pykbroker.log.checkpoints import RECOVERY_POINTS, read_offsets
from pykbroker.log.log_dir_owner import LogDir, start_errors
from pykbroker.log.log_names import FUTURE, parse_log_name
from pykbroker.log.segment import LOG_SUFFIX
from pykbroker.machine.files import Files
from pykbroker.partition_ids import TopicPartition

RUN = "pykbroker.run"
DIRECTORIES = "directories"
BOOT_ID = "/proc/sys/kernel/random/boot_id"  # Linux; elsewhere it is not known
LIFE = "life"
UNSURE = "unsure"  # of earlier commits: something may be missing
PLACE = "directory"  # as `Files.identity` tells it
NONE = 0  # no run was counted
FIRST_LIFE = 1  # also of logs whose lives nobody has counted so far


class LastRun(NamedTuple):
    """What the znodes know of a broker. directories: how many it had."""

    run: int = NONE
    directories: int = 0


class RunComparison(NamedTuple):
    """The logs on the disk of a broker that misses some.

    whole: as it left them. older: those in older directories, with the number of the run that these are from. missing: logs
    that were removed, where others that are not here may never have been; None: all that are not here are lost.
    """

    whole: frozenset[TopicPartition]
    older: Mapping[TopicPartition, int]
    missing: frozenset[TopicPartition] | None


def read_run(files: Files, path: str) -> int:
    """Of the last run that used the directory; NONE if that is not known. Raises: OSError."""
    try:
        return int(_noted(files, path).get("run", NONE))
    except ValueError:
        return NONE


def _noted(files: Files, path: str) -> dict[str, str]:
    try:
        return parse_properties(files.read(f"{path}/{RUN}").decode())
    except (FileNotFoundError, ValueError):
        return {}


def _write(files: Files, path: str, noted: Mapping[str, str]) -> None:
    data = "".join(f"{name}={value}\n" for name, value in {"version": "0", **noted}.items())
    files.atomic_write(f"{path}/{RUN}", data.encode())


def noted_directories(files: Files, directories: list[LogDir]) -> int:
    """How many a broker alone had in its last run; 1 if it did not say. Raises: StartError."""
    most = 1
    for each in directories:
        with start_errors(each.path):
            noted = _noted(files, each.path).get(DIRECTORIES, "")
        most = max(most, int(noted) if noted.isdecimal() else 1)
    return most


def note_directories(files: Files, directories: list[LogDir]) -> None:
    """Durably. Raises: OSError."""
    for each in directories:
        _write(files, each.path, _noted(files, each.path) | {DIRECTORIES: str(len(directories))})


def boot_id(files: Files) -> str:
    """Of this start of the machine; empty if that is not known."""
    try:
        return files.read(BOOT_ID).decode("ascii", "replace").strip()
    except OSError:
        return ""


def live_on(files: Files, directories: list[LogDir], died: bool) -> bool:
    """Whether the logs have lost nothing since the last run noted itself. died: it has not ended cleanly.

    Raises: OSError.
    """
    machine, lives_on = boot_id(files), True
    for each in directories:
        if not each.is_new:
            last, here = _noted(files, each.path), files.identity(each.path)
            each.is_in_place = last.get(PLACE, here) == here
            is_same = each.is_in_place and machine != "" and last.get("boot") == machine
            lives_on = lives_on and UNSURE not in last and (is_same or not died)
    return lives_on


def noted_life(files: Files, directories: Iterable[str]) -> int:
    """The life of the logs, as the latest run has noted it; 0 if it is not known. Raises: OSError."""
    latest = max(directories, key=lambda each: read_run(files, each), default=None)
    life = "" if latest is None else _noted(files, latest).get(LIFE, "")
    return int(life) if life.isdecimal() else 0


def begin_run(files: Files, directories: list[LogDir], last: LastRun, lives_on: bool) -> tuple[LastRun, int]:
    """Note the next run in all directories, durably. lives_on: the logs that are left have lost nothing since the last one.
    Returns that run, and the life of the logs. Raises: OSError.
    """
    run = max(last.run, *(read_run(files, each.path) for each in directories)) + 1
    former = [each.path for each in directories if not each.is_new]
    life = (noted_life(files, former) or FIRST_LIFE) if former and lives_on else run
    for each in directories:
        note = {"run": run, LIFE: life, PLACE: files.identity(each.path), "boot": boot_id(files)}
        _write(files, each.path, {name: str(value) for name, value in note.items()})
    return LastRun(run, len(directories)), life


def look(
    files: Files, directories: list[LogDir], last: LastRun, was_killed: bool = False
) -> RunComparison | None:
    """What is here, if something may be missing; None if all is as the last run left it. Before `LogDirs.identify`.

    was_killed: the last run has not ended cleanly, and its logs live on. Raises: OSError.
    """
    whole: set[TopicPartition] = set()
    older: dict[TopicPartition, int] = {}
    noted: set[TopicPartition] = set()
    for each in directories:
        run = read_run(files, each.path)
        logs = _logs_in(files, each.path)
        if NONE < run < last.run:
            older |= dict.fromkeys(logs, run)
            continue
        with suppress(ValueError):
            noted |= read_offsets(files, each.path, RECOVERY_POINTS).keys()
        whole |= {key for key, path in logs.items() if not was_killed or _has_segment(files, path)}
    is_same = len(directories) >= last.directories and not any(each.is_new for each in directories)
    removed = frozenset(noted - whole)
    if is_same and not older and not removed and not was_killed:
        return None
    return RunComparison(frozenset(whole), older, removed if is_same and not older else None)


def _logs_in(files: Files, directory: str) -> dict[TopicPartition, str]:
    """With their paths. A copy that is alone is the log, when its move was cut short (move_switch.py). Raises: OSError."""
    logs: dict[TopicPartition, str] = {}
    for name, is_directory in files.listdir(directory):
        key = parse_log_name(name.rpartition(".")[0] if name.endswith(FUTURE) else name)
        if is_directory and key is not None and not (key in logs and name.endswith(FUTURE)):
            logs[key] = f"{directory}/{name}"
    return logs


def _has_segment(files: Files, path: str) -> bool:
    """Each log has one from its beginning."""
    try:
        return any(name.endswith(LOG_SUFFIX) for name, _ in files.listdir(path))
    except OSError:  # whoever opens it tells of that
        return True
