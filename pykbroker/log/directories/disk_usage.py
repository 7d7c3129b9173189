"""The disk usage of the log directories, for DescribeLogDirs.

An open log knows its size, but the size of a deferred log and the free space must be read from disk. That can be slow,
so the event loop only takes a snapshot of the logs, and a worker thread measures them.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.log.directories.log_dir import LogDir, log_path
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.log import Log
from pykbroker.log.segments.segment import LOG_SUFFIX


class LogDirSnapshot(NamedTuple):
    """The logs of one directory at one moment. `deferred` and `moves` cover all directories."""

    directory: LogDir
    logs: Mapping[TopicPartition, Log]
    deferred: Mapping[TopicPartition, list[LogDir]]
    moves: Mapping[TopicPartition, LogMove]


class LogDirUsage(NamedTuple):
    """The usage of one log directory.

    Attributes:
        sizes: The bytes in each log.
        future_logs: The bytes and the offset lag of each log that is being moved here.
        error: Why the directory cannot be read. The other fields are then empty.
    """

    path: str
    sizes: Mapping[TopicPartition, int] = {}
    future_logs: Mapping[TopicPartition, tuple[int, int]] = {}
    total_bytes: int = -1
    usable_bytes: int = -1
    error: OSError | None = None


def snapshot_log_dirs(dirs: LogManager) -> list[LogDirSnapshot]:
    deferred = dict(dirs.deferred)
    # Clients expect only one entry for a partition in each directory.
    moves = {key: move for key, move in dirs.moves.items() if not move.is_repair}
    return [LogDirSnapshot(directory, dict(directory.logs), deferred, moves) for directory in dirs.dirs]


def measure(
    files: Files, snapshot: LogDirSnapshot, partitions: Container[TopicPartition] | None
) -> LogDirUsage:
    """Measure the logs in `partitions`, or all logs if it is None. This may run in a worker thread."""
    directory = snapshot.directory
    try:
        total, usable = files.space(directory.path)
        sizes = {
            key: log.size_bytes
            for key, log in snapshot.logs.items()
            if partitions is None or key in partitions
        }
        for key, locations in snapshot.deferred.items():
            if locations[0] is directory and (partitions is None or key in partitions):
                sizes[key] = size_on_disk(files, log_path(directory, key))
    except OSError as error:
        return LogDirUsage(directory.path, error=error)
    future_logs = {
        key: (move.future_log.size_bytes, move.lag)
        for key, move in snapshot.moves.items()
        if move.destination is directory and (partitions is None or key in partitions)
    }
    return LogDirUsage(directory.path, sizes, future_logs, total, usable)


def size_on_disk(files: Files, path: str) -> int:
    """Return the size of a log that may be opened or deleted concurrently."""
    try:
        names = [name for name, _ in files.listdir(path) if name.endswith(LOG_SUFFIX)]
        return sum(files.size(f"{path}/{name}") for name in names)
    except FileNotFoundError:
        return 0
