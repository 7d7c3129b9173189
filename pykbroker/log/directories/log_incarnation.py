"""The detection of replaced disks and lost logs at startup, and the log incarnation. Kafka has no counterpart.

A disk that was replaced, not mounted or restored from a backup looks like any other. If the broker became the leader
with such logs, all followers would truncate to them. So a broker in a cluster numbers its runs, from one startup to the
next. It records the run in each log directory before it registers, and afterwards in the metadata store
(server/znode_recovery/lost_logs.py). The next run compares the directory's number with the store's:

    equal or higher       the directory is as the broker left it (if higher, the metadata was restored from a backup)
    lower                 it is outdated: a backup, or a disk that was absent during a run
    no number             Apache Kafka or an earlier pykbroker version used it last, and it counts as intact
    no meta.properties    it is new

A *log incarnation* is a period in which the broker's logs lose no records. Its number is that of the run in which it
began. Partition states record it, and leader election depends on it (core/controller/leader_election.py). It ends when:

1. The machine stopped before everything was flushed. A crash of only the process loses nothing, so the run file has the
   operating system's boot ID to tell the two apart.
2. A directory is a copy that was taken during the last run, which ended uncleanly. It has the right number but may lack
   later records, so the run file also has the identity of its directory. (For an outdated or new directory, the broker
   knows which logs are affected, and leaves only their ISRs.)
3. A log is shorter than a checkpoint says. That is detected when the log is opened. The run file then records it until
   the next incarnation begins, because the checkpoint is soon replaced.

A log that is in a checkpoint but not on disk was removed by hand. After an unclean shutdown, recent logs are in no
checkpoint yet, so it is unknown whether an assigned log that is absent was ever created.

A standalone broker numbers its runs only once it has missed a log or found a new directory, because from then on a disk
and its empty mount point can take turns. Until then, its directories are those of run 0. If it has several, it records
their number in them, so that it notices one that is no longer configured.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.properties import parse_properties
from pykbroker.log.checkpoints import RECOVERY_POINTS, read_offsets
from pykbroker.log.directories.log_dir import LogDir, start_errors
from pykbroker.log.directories.log_names import DELETE, FUTURE, STRAY, parse_log_name, unique_id_of
from pykbroker.log.segments.segment import LOG_SUFFIX

RUN_FILE = "pykbroker.run"
DIRECTORIES_KEY = "directories"
BOOT_ID = "/proc/sys/kernel/random/boot_id"  # Linux only; elsewhere the boot ID is unknown
INCARNATION_KEY = "life"
UNSURE_KEY = "unsure"  # records may be missing, and no new incarnation has begun yet
IDENTITY_KEY = "directory"  # the key for the directory's `Files.identity`
NO_RUN = 0
FIRST_INCARNATION = 1  # also for logs that have no recorded incarnation yet


class LastRun(NamedTuple):
    """A broker's last run and its number of log directories, as recorded in the metadata store."""

    run: int = NO_RUN
    directories: int = 0


class RunComparison(NamedTuple):
    """The logs on the disks of a broker that may have lost some.

    Attributes:
        intact: The logs that are as the broker left them.
        outdated: The logs in outdated directories, each with the run that last used its directory.
        missing: The logs that are known to be removed; other absent logs may never have existed. If None, every absent
            log counts as lost.
        replaced: The paths of the directories that the last run did not use.
    """

    intact: frozenset[TopicPartition]
    outdated: Mapping[TopicPartition, int]
    missing: frozenset[TopicPartition] | None
    replaced: tuple[str, ...]


def read_run(files: Files, path: str) -> int:
    """Return the last run that used the directory, or NO_RUN if it is unknown."""
    try:
        return int(_read_run_file(files, path).get("run", NO_RUN))
    except ValueError:
        return NO_RUN


def _read_run_file(files: Files, path: str) -> dict[str, str]:
    try:
        return parse_properties(files.read(f"{path}/{RUN_FILE}").decode())
    except (FileNotFoundError, ValueError):
        return {}


def _write_run_file(files: Files, path: str, recorded: Mapping[str, str]) -> None:
    data = "".join(f"{name}={value}\n" for name, value in {"version": "0", **recorded}.items())
    files.atomic_write(f"{path}/{RUN_FILE}", data.encode())


def read_directory_count(files: Files, directories: list[LogDir]) -> int:
    """Return the number of log directories in a standalone broker's last run, or 1 if it is not recorded."""
    count = 1
    for directory in directories:
        with start_errors(directory.path):
            recorded = _read_run_file(files, directory.path).get(DIRECTORIES_KEY, "")
        count = max(count, int(recorded) if recorded.isdecimal() else 1)
    return count


def write_directory_count(files: Files, directories: list[LogDir]) -> None:
    """Durably record the number of log directories in each of them."""
    for directory in directories:
        _write_run_file(
            files,
            directory.path,
            _read_run_file(files, directory.path) | {DIRECTORIES_KEY: str(len(directories))},
        )


def boot_id(files: Files) -> str:
    """Return the ID of the machine's current boot, or "" if it is unknown."""
    try:
        return files.read(BOOT_ID).decode("ascii", "replace").strip()
    except OSError:
        return ""


def incarnation_continues(files: Files, directories: list[LogDir], died: bool) -> bool:
    """Return whether the logs have lost nothing since the last run, and set `is_original` on each directory.

    `died` is true if the last run ended uncleanly.
    """
    current_boot = boot_id(files)
    continues = True
    for directory in directories:
        if not directory.is_new:
            last = _read_run_file(files, directory.path)
            identity = files.identity(directory.path)
            directory.is_original = last.get(IDENTITY_KEY, identity) == identity
            is_same_boot = current_boot != "" and last.get("boot") == current_boot
            has_all_writes = not died or (directory.is_original and is_same_boot)
            if UNSURE_KEY in last or not has_all_writes:
                continues = False
    return continues


def end_incarnation(files: Files, path: str) -> None:
    """Durably record that the logs may have lost records, so that the next run begins a new incarnation."""
    if UNSURE_KEY in (recorded := _read_run_file(files, path)):
        files.sync_directory(path)  # An earlier attempt may have failed after its rename.
    else:
        _write_run_file(files, path, recorded | {UNSURE_KEY: "true"})


def read_incarnation(files: Files, directories: Iterable[str]) -> int:
    """Return the incarnation that the latest run recorded, or 0 if it is unknown."""
    latest = max(directories, key=lambda each: read_run(files, each), default=None)
    incarnation = "" if latest is None else _read_run_file(files, latest).get(INCARNATION_KEY, "")
    return int(incarnation) if incarnation.isdecimal() else 0


def begin_run(
    files: Files, directories: list[LogDir], last: LastRun, keeps_incarnation: bool
) -> tuple[LastRun, int]:
    """Durably record the next run in all directories, and return it with the log incarnation.

    `keeps_incarnation` is true if the remaining logs have lost nothing since the last run.
    """
    run = max(last.run, *(read_run(files, each.path) for each in directories)) + 1
    existing = [each.path for each in directories if not each.is_new]
    if existing and keeps_incarnation:
        incarnation = read_incarnation(files, existing) or FIRST_INCARNATION
    else:
        incarnation = run
    # New directories come first. If a full one ended the loop before them, they would look outdated at the next startup.
    for directory in sorted(directories, key=lambda each: not each.is_new):
        fields = {
            "run": run,
            INCARNATION_KEY: incarnation,
            IDENTITY_KEY: files.identity(directory.path),
            "boot": boot_id(files),
        }
        _write_run_file(files, directory.path, {name: str(value) for name, value in fields.items()})
    return LastRun(run, len(directories)), incarnation


def compare_with_last_run(
    files: Files, directories: list[LogDir], last: LastRun, was_killed: bool = False, is_shared: bool = True
) -> RunComparison | None:
    """Return which logs are present, or None if nothing is missing.

    Args:
        was_killed: The last run ended uncleanly, but its incarnation continues.
        is_shared: The broker is not a standalone one.
    """
    intact: set[TopicPartition] = set()
    outdated: dict[TopicPartition, int] = {}
    recorded: set[TopicPartition] = set()
    replaced: list[str] = []
    names = {
        each.path: [name for name, is_directory in files.listdir(each.path) if is_directory]
        for each in directories
    }
    switched = {unique_id_of(name) for name in chain(*names.values()) if name.endswith((DELETE, STRAY))}
    for directory in directories:
        run = read_run(files, directory.path)
        logs = _logs_in(directory.path, names[directory.path], switched)
        is_run_known = run != NO_RUN or not (is_shared or directory.is_new)
        is_outdated = is_run_known and run < last.run
        if directory.is_new or is_outdated:
            replaced.append(directory.path)
        if is_outdated:
            outdated |= dict.fromkeys(logs, run)
            continue
        with suppress(ValueError):
            recorded |= read_offsets(files, directory.path, RECOVERY_POINTS).keys()
        intact |= {key for key, path in logs.items() if not was_killed or _has_segment(files, path)}
    is_same = len(directories) >= last.directories and not replaced
    removed = frozenset(recorded - intact)
    if is_same and not removed and not was_killed:
        return None
    return RunComparison(frozenset(intact), outdated, removed if is_same else None, tuple(replaced))


def _logs_in(directory: str, names: Iterable[str], switched: Container[str]) -> dict[TopicPartition, str]:
    """Return the path of each log among the subdirectories `names`.

    A future log counts only if its ID is in `switched`, the IDs of the renamed logs, because only then is it known to
    be complete (move_switch.py).
    """
    logs: dict[TopicPartition, str] = {}
    for name in names:
        is_complete_copy = name.endswith(FUTURE) and unique_id_of(name) in switched
        key = parse_log_name(name.rpartition(".")[0] if is_complete_copy else name)
        if key is not None and (not is_complete_copy or key not in logs):
            logs[key] = f"{directory}/{name}"
    return logs


def _has_segment(files: Files, path: str) -> bool:
    """Return whether the directory has a segment, as every log does from its creation."""
    try:
        return any(name.endswith(LOG_SUFFIX) for name, _ in files.listdir(path))
    except OSError:  # opening the log reports the error
        return True
