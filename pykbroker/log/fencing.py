"""The two guards against work that outlives its log.

A job can wait for a thread or for its turn for any length of time. Meanwhile its log may be truncated, or abandoned:
deleted, moved to another log directory, or closed. Another log may then have the same path and the same file names.

1. A job takes `Log.token` before it waits. It applies its result or reports its error only if that token is still current.
2. All parts and jobs of a log change files only through `Log.files`, which refuses once the log is abandoned.

A worker thread can pass that check just before the log is abandoned, because a lock would make the event loop wait for the
disk. So a thread creates and deletes only files that are no part of an open log: .tmp, .deleted and .cut files.
"""

from __future__ import annotations

import errno

from pykbroker.base.machine.files import File, FileLock, Files, replace_atomically


class LogToken:
    """The promise that a log's offsets still hold the same records. A truncation or `Log.abandon` ends it."""

    __slots__ = ("is_current",)

    def __init__(self) -> None:
        self.is_current = True

    def expire(self) -> None:
        self.is_current = False


class LogFiles:
    """The `Files` of one log. After `revoke`, each call that opens or changes a file raises OSError with ESTALE."""

    __slots__ = ("_files", "is_revoked")

    def __init__(self, files: Files) -> None:
        self._files = files
        self.is_revoked = False

    def revoke(self) -> None:
        self.is_revoked = True

    def check_access(self, path: str) -> None:
        if self.is_revoked:
            raise OSError(errno.ESTALE, "the log is closed", path)

    def _check_directory(self, path: str) -> None:
        """Raise OSError if the directory of a missing file is missing too.

        Callers take FileNotFoundError as proof that the log has no such file. But an unmounted directory can return.
        """
        directory, _, _ = path.rpartition("/")
        if not self._files.exists(directory):
            raise OSError(errno.ENODEV, "the log was deleted, moved or unmounted", directory)

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        self.check_access(path)
        return self._files.open(path, create=create, write=write)

    def read(self, path: str) -> bytes:
        self.check_access(path)
        try:
            return self._files.read(path)
        except FileNotFoundError:
            self._check_directory(path)
            raise

    def rename(self, old: str, new: str) -> None:
        self.check_access(old)
        try:
            self._files.rename(old, new)
        except FileNotFoundError:
            self._check_directory(old)
            raise

    def unlink(self, path: str) -> None:
        self.check_access(path)
        self._files.unlink(path)

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        replace_atomically(self, path, data, durable)

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        self.check_access(path)
        self._files.set_modified_ms(path, modified_ms)

    def mkdir(self, path: str) -> bool:
        self.check_access(path)
        return self._files.mkdir(path)

    def rmdir(self, path: str) -> None:
        self.check_access(path)
        self._files.rmdir(path)

    def sync_directory(self, path: str) -> None:
        self.check_access(path)
        self._files.sync_directory(path)

    def lock(self, path: str) -> FileLock | None:
        self.check_access(path)
        return self._files.lock(path)

    def private(self) -> Files:
        raise TypeError("a log has no files with credentials")

    # Queries, which cannot harm another log

    def exists(self, path: str) -> bool:
        return self._files.exists(path)

    def is_link_or_mount(self, path: str) -> bool:
        return self._files.is_link_or_mount(path)

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        return self._files.listdir(path)

    def size(self, path: str) -> int:
        return self._files.size(path)

    def space(self, path: str) -> tuple[int, int]:
        return self._files.space(path)

    def modified_ms(self, path: str) -> int:
        return self._files.modified_ms(path)

    def identity(self, path: str) -> str:
        return self._files.identity(path)

    def fingerprint(self, path: str) -> str:
        return self._files.fingerprint(path)
