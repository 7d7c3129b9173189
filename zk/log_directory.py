"""ZooKeeper's dataLogDir: the transaction log in a directory of its own.

    <log directory>/.lock                    held as long as the store is open
    <log directory>/version-2/log.<zxid>     the log; snapshots and epochs stay in the data directory
    <data directory>/.dataLogDir             the log directory that was used last

A store that is opened without its log looks intact, but lacks every transaction after the latest snapshot. So
`check_log_directory` rejects each layout in which some log files would not be replayed.
"""

from __future__ import annotations

import os

from zk.errors import DirectoryInUse, ForeignDirectory
from zk.files import DATA_NAME, LOCK_NAME, File, FileLock, Files, files_by_zxid

MARKER_NAME = ".dataLogDir"


class SplitFiles:
    """A view of a file system in which the log files appear to be in the data directory.

    Code that replays, truncates or purges a store therefore handles only one layout.
    """

    def __init__(self, files: Files, directory: str, log_directory: str) -> None:
        self._files = files
        self._log_directory = log_directory
        self._data = f"{directory}/{DATA_NAME}"
        self._logs = f"{log_directory}/{DATA_NAME}"

    def _resolve(self, path: str) -> str:
        is_log = path.startswith(f"{self._data}/log.")
        return self._logs + path.removeprefix(self._data) if is_log else path

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        return self._files.open(self._resolve(path), create=create, write=write)

    def read(self, path: str) -> bytes:
        return self._files.read(self._resolve(path))

    def size(self, path: str) -> int:
        return self._files.size(self._resolve(path))

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        entries = self._files.listdir(path)
        if path == self._data:
            entries += [each for each in self._files.listdir(self._logs) if each[0].startswith("log.")]
        return entries

    def mkdir(self, path: str) -> bool:
        return self._files.mkdir(path)

    def rename(self, old: str, new: str) -> None:
        self._files.rename(self._resolve(old), self._resolve(new))

    def unlink(self, path: str) -> None:
        self._files.unlink(self._resolve(path))

    def sync_directory(self, path: str) -> None:
        self._files.sync_directory(path)
        if path == self._data:
            self._files.sync_directory(self._logs)

    def lock(self, path: str) -> FileLock | None:
        """Lock the data directory and the log directory. Raise DirectoryInUse if only the second is locked already."""
        first = self._files.lock(path)
        if first is None:
            return None
        try:
            self._files.mkdir(self._log_directory)
            second = self._files.lock(f"{self._log_directory}/{LOCK_NAME}")
            if second is None:
                raise DirectoryInUse(
                    f"{self._log_directory} is in use by another process; give each server its own dataLogDir"
                )
        except BaseException:
            first.release()
            raise
        return _LockPair(first, second)


class _LockPair:
    def __init__(self, first: FileLock, second: FileLock) -> None:
        self._first = first
        self._second = second

    def release(self) -> None:
        self._second.release()
        self._first.release()


def with_log_directory(files: Files, directory: str, log_directory: str | None) -> Files:
    """Return the file system through which the store in `directory` must be accessed."""
    return files if log_directory is None else SplitFiles(files, directory, log_directory)


def check_log_directory(files: Files, directory: str, log_directory: str | None) -> None:
    """Verify that the whole log is in `log_directory` (None: in `directory`), and record that location.

    The caller must hold the store's lock.

    Raises:
        ForeignDirectory: Log files are elsewhere or missing, or the two directories do not belong together.
    """
    marker = f"{directory}/{MARKER_NAME}"
    try:
        recorded: str | None = os.fsdecode(files.read(marker))
    except FileNotFoundError:
        recorded = None
    if log_directory is not None:
        _check_contents(files, directory, log_directory)
    if recorded is not None:
        current = log_directory or directory
        is_gone = _names(files, recorded) is None
        if recorded != current and (
            _has(files, recorded, "log.") or (is_gone and not _has(files, current, "log."))
        ):
            raise ForeignDirectory(
                f"the transaction log of {directory} is in {recorded}; run `pykbroker zookeeper` with"
                f" dataLogDir={recorded}, or move the log.* files to {current}/{DATA_NAME}."
                f" If that log is lost or belongs to another copy, delete {marker}"
            )
        if recorded == current and is_gone:
            raise ForeignDirectory(
                f"the transaction log of {directory} is missing from {current}; restore it or mount its volume."
                f" To start from the latest snapshot and lose the changes after it, delete {marker}"
            )
    if recorded != log_directory:
        _record(files, directory, log_directory)


def _check_contents(files: Files, directory: str, log_directory: str) -> None:
    if _has(files, log_directory, "snapshot."):
        raise ForeignDirectory(
            f"dataLogDir {log_directory} contains snapshots; check that dataDir and dataLogDir are not swapped"
        )
    has_logs = _has(files, log_directory, "log.")
    if _has(files, directory, "log."):
        problem = f"dataDir {directory} contains transaction logs, although dataLogDir is {log_directory}"
        fix = f"move {directory}/{DATA_NAME}/log.* to {log_directory}/{DATA_NAME}, or remove dataLogDir"
        if has_logs:
            fix = "both have logs, so they may be two histories; move the outdated files away"
        raise ForeignDirectory(f"{problem}; {fix}")
    if has_logs and _names(files, directory) is None:
        raise ForeignDirectory(
            f"dataLogDir {log_directory} contains transaction logs, but dataDir {directory} has no {DATA_NAME};"
            " set the dataDir that belongs to them, or empty both directories to start without data"
        )


def _record(files: Files, directory: str, log_directory: str | None) -> None:
    """Create both directories durably, and only then the marker, whose presence says that they exist."""
    marker = f"{directory}/{MARKER_NAME}"
    if log_directory is None:
        files.unlink(marker)
    else:
        for parent in directory, log_directory:
            files.mkdir(f"{parent}/{DATA_NAME}")
            files.sync_directory(parent)
        files.sync_directory(os.path.dirname(log_directory) or ".")
        content = os.fsencode(log_directory)
        file = files.open(f"{marker}.new", create=True)
        try:
            file.truncate(0)
            file.pwritev([content], len(content), 0)
            file.fsync()
        finally:
            file.close()
        files.rename(f"{marker}.new", marker)
    files.sync_directory(directory)


def _names(files: Files, directory: str) -> list[str] | None:
    try:
        return [name for name, _ in files.listdir(f"{directory}/{DATA_NAME}")]
    except FileNotFoundError:
        return None


def _has(files: Files, directory: str, prefix: str) -> bool:
    return bool(files_by_zxid(_names(files, directory) or [], prefix))
