"""The file system interface and its implementation on disk.

This is the only module that opens and fsyncs the broker's files.

All storage goes through `Files`, so tests and simulations can substitute an in-memory disk that crashes or fills up.
The interface has only what a log needs: positional reads and writes without a shared cursor, complete writes or an
OSError, and explicit durability. Nothing is buffered here. After `pwritev` returns, the data is in the kernel and
survives a crash of the process. After `fsync` returns, it survives a crash of the machine.
"""

from __future__ import annotations

import errno
import os
import stat
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Protocol

from pykbroker.base.machine import dropped_writes
from pykbroker.base.machine.birth_time import birth_time_ns
from pykbroker.base.machine.mounts import is_link_or_mount

if TYPE_CHECKING or sys.platform != "win32":
    import fcntl
    import resource
if sys.platform == "win32":
    from pykbroker.base.windows import files as system
    from pykbroker.base.windows.files import isdir, lexists

    wait_for_busy_files = system.wait_for_busy_files
else:
    from os.path import isdir, lexists

    system = os
    wait_for_busy_files = nullcontext


def _platform_fdatasync() -> Callable[[int], object]:
    """Return this platform's fdatasync, which flushes a file's data and length but not its modification time."""
    if sys.platform == "win32" or hasattr(os, "fdatasync"):
        return system.fdatasync
    # On macOS, fsync leaves the data in the disk's cache.
    full_sync: int | None = getattr(fcntl, "F_FULLFSYNC", None)
    if full_sync is None:
        return os.fsync

    def sync(fd: int) -> None:
        try:
            fcntl.fcntl(fd, full_sync)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL):
                raise  # The flush has failed, and a successful fsync would hide that.
            os.fsync(fd)

    return sync


SYNC = _platform_fdatasync()

Buffer = bytes | bytearray | memoryview

MODE = 0o666  # The umask restricts it. A volume may be shared by a group.
OWNER_MODE, GROUP_MODE = 0o600, 0o660
SHARED_DIRECTORY = stat.S_ISGID | stat.S_IWGRP
READ_CHUNK_BYTES = 64 * 1024


class File(Protocol):
    """An open file."""

    def pread(self, length: int, position: int) -> bytes:
        """Read `length` bytes at `position`, or fewer if the file ends before that."""

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        """Write all `buffers`, at most 1,024, consecutively at `position`. `size` is their total length.

        After an OSError, some of the bytes may have been written.
        """

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes, or extend it with zeros."""

    def preallocate(self, size: int) -> None:
        """Extend the file to `size` bytes with a sparse tail, or do nothing if that is not possible.

        Later writes then do not change the file's length, which makes their fsync faster.
        """

    def reserve(self, size: int) -> None:
        """Allocate disk blocks for `size` bytes that are about to be written, or do nothing if that is not possible.

        Otherwise ext4 delays the allocation, and blocks for 10 ms to do it when the file is renamed over another one.
        """

    def fsync(self) -> None:
        """Make all earlier writes durable. It may be called from a thread other than the writer's."""

    def rewrite(self, positions: range, on_progress: Callable[[], None] = ...) -> None:
        """Make the next `fsync` cover these bytes, even if an earlier one has failed (dropped_writes.py).

        This waits for the disk, and no other thread may use the file meanwhile. `on_progress` may raise to abort it.
        """

    def size(self) -> int: ...

    def fileno(self) -> int:
        """Return the descriptor for `sendfile`, or -1 if there is none."""

    def close(self) -> None:
        """Close the file. A second call does nothing."""


class FileLock(Protocol):
    """A lock that this process holds until it calls `release` or exits."""

    def release(self) -> None: ...


class Files(Protocol):
    """A file system. Paths are strings, and errors are OSError with the operating system's errno.

    On Windows, any call on the event loop can raise BlockingIOError while another program briefly holds the file. Calls
    that must not fail for that reason run inside `wait_for_busy_files`.
    """

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        """Open a file for reading and, with `write`, for writing. A missing file is an error unless `create` is set."""

    def read(self, path: str) -> bytes:
        """Return the entire content of a small file."""

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        """Return (name, is_directory) for each entry of a directory, in no particular order."""

    def size(self, path: str) -> int:
        """Return the size of a file in bytes."""

    def space(self, path: str) -> tuple[int, int]:
        """Return the total and the usable bytes of the volume that contains `path`."""

    def modified_ms(self, path: str) -> int:
        """Return a file's modification time in milliseconds since the Unix epoch."""

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        """Set a file's modification time."""

    def identity(self, path: str) -> str:
        """Return a value that distinguishes a file or directory from its copies. It is stable until the next reboot."""

    def fingerprint(self, path: str) -> str:
        """Return a value that distinguishes a file from its copies, and that a rename or a reboot does not change."""

    def exists(self, path: str) -> bool: ...

    def is_link_or_mount(self, path: str) -> bool:
        """Return whether `path` is a symbolic link or a mount point, whose files may be on another volume."""

    def mkdir(self, path: str) -> bool:
        """Create a directory and its parents. Return False if it already exists."""

    def rename(self, old: str, new: str) -> None:
        """Rename `old`, replacing `new` if that exists."""

    def unlink(self, path: str) -> None:
        """Remove a file if it exists."""

    def rmdir(self, path: str) -> None:
        """Remove an empty directory if it exists."""

    def sync_directory(self, path: str) -> None:
        """Make the creation, renaming and removal of a directory's entries durable, if the file system can."""

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        """Replace a small file atomically: readers see the old or the new content, even after a crash.

        Without `durable`, that holds for a crash of the process, but not of the machine.
        """

    def lock(self, path: str) -> FileLock | None:
        """Lock a file exclusively without waiting, creating it if necessary. Return None if it is already locked."""

    def private(self) -> Files:
        """Return the same file system for files that contain credentials. See `PrivateDiskFiles`."""


TEMP_SUFFIX = ".tmp"


def replace_atomically(
    files: Files, path: str, content: bytes | Callable[[str], bytes], durable: bool = False
) -> None:
    """Implement `atomic_write`: write a temporary file and rename it to `path`.

    `content` can be a function of the temporary file's path. The file is renamed before it is closed, because virus
    scanners open a file as soon as it is closed.
    """
    temporary = path + TEMP_SUFFIX
    file = files.open(temporary, create=True)
    try:
        data = content if isinstance(content, bytes) else content(temporary)
        file.truncate(0)
        file.pwritev([data], len(data), 0)
        if durable:
            file.fsync()
        files.rename(temporary, path)
    except OSError:
        with suppress(OSError):  # The file would keep the last free space of a full disk.
            file.truncate(0)
        raise
    finally:
        file.close()
    if durable:
        files.sync_directory(os.path.dirname(path) or ".")


def printable_path(path: str) -> str:
    """Return a path that can be encoded as UTF-8. File names may contain arbitrary bytes."""
    return path.encode(errors="surrogateescape").decode(errors="replace")


OUT_OF_DESCRIPTORS = (errno.EMFILE, errno.ENFILE)


def max_open_files() -> int:
    """Return this process's limit of open files, which includes sockets."""
    if sys.platform == "win32":
        return system.MAX_HANDLES
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def write_to_disk_cache(fds: Sequence[int], directories: Sequence[str]) -> None:
    """On macOS, pass files and directories to their disk. The next `File.fsync` on that volume makes them durable."""
    for fd in fds:
        os.fsync(fd)
    for directory in directories:
        _sync_directory(directory, os.fsync)


def _sync_directory(path: str, sync: Callable[[int], object]) -> None:
    """Sync a directory, unless its file system cannot do that, as on shared folders. PostgreSQL ignores the same errors."""
    if sys.platform == "win32":
        return system.sync_directory(path)
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        sync(fd)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EBADF):
            raise
    finally:
        os.close(fd)


def move_directory(files: Files, old: str, new: str) -> None:
    """Rename a directory, even across the layers of a container's file system.

    overlayfs cannot rename a directory that came with the image (EXDEV), so its files are then moved one by one, in
    alphabetical order. An interruption leaves the remaining files under the old name.
    """
    try:
        files.rename(old, new)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        files.mkdir(new)
        for name, _ in sorted(files.listdir(old)):
            move_directory(files, f"{old}/{name}", f"{new}/{name}")
        files.rmdir(old)


class DiskFile:
    """A `File` on disk."""

    __slots__ = ("_fd",)

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def pread(self, length: int, position: int) -> bytes:
        data = system.pread(self._fd, length, position)
        if len(data) == length or not data:
            return data
        return self._pread_rest(data, length, position)

    def _pread_rest(self, data: bytes, length: int, position: int) -> bytes:
        """Complete a short read. Linux returns at most 2 GiB per call, and a signal can interrupt a read."""
        pieces = [data]
        received = len(data)
        while received < length:
            data = system.pread(self._fd, length - received, position + received)
            if not data:
                break
            pieces.append(data)
            received += len(data)
        return b"".join(pieces)

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        written = system.pwritev(self._fd, buffers, position)
        if written != size:
            self._pwritev_rest(buffers, position, written)

    def _pwritev_rest(self, buffers: Sequence[Buffer], position: int, written: int) -> None:
        """Complete a short write. If the disk is full, writing the rest raises the error."""
        done = 0
        for buffer in buffers:
            view = memoryview(buffer)
            skip = min(max(written - done, 0), len(view))
            while skip < len(view):
                count = system.pwrite(self._fd, view[skip:], position + done + skip)
                if count == 0:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                skip += count
            done += len(view)

    def truncate(self, size: int) -> None:
        """Truncate the file unless it already has that size.

        ext4 flushes a file on close if it was ever truncated to 0, even an empty one. Closing a deleted segment would
        then block the event loop for 90 ms.
        """
        if system.fstat(self._fd).st_size != size:
            system.ftruncate(self._fd, size)

    def preallocate(self, size: int) -> None:
        with suppress(OSError):
            system.ftruncate(self._fd, size)

    def reserve(self, size: int) -> None:
        allocate = getattr(os, "posix_fallocate", None)  # macOS does not have it.
        if allocate is not None:
            with suppress(OSError):
                allocate(self._fd, 0, size)

    def fsync(self) -> None:
        SYNC(self._fd)

    def rewrite(self, positions: range, on_progress: Callable[[], None] = lambda: None) -> None:
        dropped_writes.rewrite_dropped(self, positions, on_progress)

    def pread_from_disk(self, length: int, position: int) -> bytes | None:
        return dropped_writes.pread_direct(self._fd, length, position)

    def select_cached(self, chunks: list[range]) -> list[range]:
        return dropped_writes.select_cached(self._fd, chunks)

    def size(self) -> int:
        return system.fstat(self._fd).st_size

    def fileno(self) -> int:
        return self._fd

    def close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            system.close(fd)


class DiskLock:
    """An advisory fcntl lock, the kind that Java's FileChannel.lock takes, so Kafka and pykbroker exclude each other.

    The lock belongs to the process and is lost when the process closes any descriptor of the file. So this class
    records the held locks by device and inode, and checks them before a file is opened a second time.
    """

    __slots__ = ("_fd", "_identity")

    _held: set[tuple[int, int]] = set()

    def __init__(self, fd: int, identity: tuple[int, int]) -> None:
        self._fd = fd
        self._identity = identity
        self._held.add(identity)

    @classmethod
    def is_held_here(cls, path: str) -> bool:
        try:
            status = os.stat(path)
        except FileNotFoundError:
            return False
        return (status.st_dev, status.st_ino) in cls._held

    def release(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            self._held.discard(self._identity)
            os.close(fd)


class DiskFiles:
    """`Files` on the machine's file system."""

    def open(self, path: str, *, create: bool = False, write: bool = True) -> DiskFile:
        flags = (
            (system.O_RDWR if write else system.O_RDONLY)
            | (system.O_CREAT if create else 0)
            | system.O_CLOEXEC
        )
        return DiskFile(system.open(path, flags, self._mode_for(path) if create else MODE))

    def _mode_for(self, path: str) -> int:
        return MODE

    def private(self) -> Files:
        return PrivateDiskFiles()

    def read(self, path: str) -> bytes:
        fd = system.open(path, system.O_RDONLY | system.O_CLOEXEC)
        try:
            data = system.read(fd, READ_CHUNK_BYTES)
            if len(data) < READ_CHUNK_BYTES:
                return data
            pieces = [data]
            while data:
                data = system.read(fd, READ_CHUNK_BYTES)
                pieces.append(data)
            return b"".join(pieces)
        finally:
            system.close(fd)

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        with system.scandir(path) as entries:
            return [(entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries]

    def size(self, path: str) -> int:
        return system.stat(path).st_size

    def space(self, path: str) -> tuple[int, int]:
        if sys.platform == "win32":
            return system.space(path)
        volume = os.statvfs(path)
        return volume.f_blocks * volume.f_frsize, volume.f_bavail * volume.f_frsize

    def modified_ms(self, path: str) -> int:
        return system.stat(path).st_mtime_ns // 1_000_000

    def identity(self, path: str) -> str:
        status = system.stat(path)
        return f"{status.st_dev:x}.{status.st_ino:x}"

    def fingerprint(self, path: str) -> str:
        # Linux reuses the inode number of a deleted file at once, so a restored copy often has the original's.
        return f"{birth_time_ns(path) or system.stat(path).st_ino:x}"

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        system.utime(path, ns=(modified_ms * 1_000_000, modified_ms * 1_000_000))

    def exists(self, path: str) -> bool:
        return lexists(path)

    def is_link_or_mount(self, path: str) -> bool:
        return is_link_or_mount(path)

    def mkdir(self, path: str) -> bool:
        try:
            system.mkdir(path)
        except FileNotFoundError:
            system.makedirs(path, exist_ok=True)
        except OSError:  # For the root of a drive, Windows reports that access is denied.
            if isdir(path):
                return False
            raise
        return True

    def rename(self, old: str, new: str) -> None:
        system.replace(old, new)

    def unlink(self, path: str) -> None:
        try:
            system.unlink(path)
        except FileNotFoundError:
            return

    def rmdir(self, path: str) -> None:
        try:
            system.rmdir(path)
        except FileNotFoundError:
            return

    def sync_directory(self, path: str) -> None:
        _sync_directory(path, SYNC if sys.platform == "darwin" else os.fsync)

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        replace_atomically(self, path, data, durable)

    def lock(self, path: str) -> FileLock | None:
        if sys.platform == "win32":
            return system.lock(path)
        if DiskLock.is_held_here(path):
            return None
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, MODE)
        try:
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(fd)
            if error.errno in (errno.EACCES, errno.EAGAIN):
                return None
            raise
        status = os.fstat(fd)
        return DiskLock(fd, (status.st_dev, status.st_ino))


class PrivateDiskFiles(DiskFiles):
    """`DiskFiles` that creates files which only their owner can read.

    The exception is a directory that is both setgid and writable by its group. Its files belong to the group,
    whose members take turns running the broker, as with OpenShift's arbitrary user IDs. On Windows, files
    inherit the directory's permissions.
    """

    def _mode_for(self, path: str) -> int:
        directory_mode = system.stat(os.path.dirname(path) or ".").st_mode
        return GROUP_MODE if directory_mode & SHARED_DIRECTORY == SHARED_DIRECTORY else OWNER_MODE
