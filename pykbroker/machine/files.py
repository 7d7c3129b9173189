"""The only home of open and fsync: a small interface to the file system, and its implementation on the machine's disk.

All of the broker's storage goes through `Files`, so that a memory disk that crashes or fills up can stand in for it
in tests and in simulation. The interface is what a log needs and no more: positional reads and writes (no shared
cursor), whole buffers or an OSError, explicit durability. Nothing here buffers: what `pwritev` returned from is in
the kernel and survives the death of the process; what `fsync` returned from survives the death of the machine.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Protocol

if sys.platform == "win32":
    from pykbroker.windows import files as system
    from pykbroker.windows.files import isdir, lexists

    waiting_for_others = system.waiting_for_others
else:
    from os.path import isdir, lexists

    system = os
    waiting_for_others = nullcontext


def _sync_of_this_system() -> Callable[[int], object]:
    """Waits until the disk has a file's data and what is needed to read it, but not the time at which it was written."""
    if sys.platform == "win32" or hasattr(os, "fdatasync"):
        return system.fdatasync
    import fcntl

    # Of macOS, whose fsync leaves data in the disk's cache.
    full_sync: int | None = getattr(fcntl, "F_FULLFSYNC", None)
    if full_sync is None:
        return os.fsync

    def sync(fd: int) -> None:
        try:
            fcntl.fcntl(fd, full_sync)
        except OSError:  # a file system that cannot
            os.fsync(fd)

    return sync


SYNC = _sync_of_this_system()

Buffer = bytes | bytearray | memoryview

MODE = 0o666  # less what the umask takes: a volume may belong to a group
READ_STEP = 64 * 1024  # bytes of a small file that are read at once


class File(Protocol):
    """One open file."""

    def pread(self, length: int, position: int) -> bytes:
        """Up to `length` bytes from `position`; fewer only where the file ends."""

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        """Writes all of `buffers` one after the other at `position`. size: of all together; at most 1,024 buffers.

        Raises: OSError; some of the bytes may then have been written.
        """

    def truncate(self, size: int) -> None:
        """Cuts the file to `size` bytes, or lengthens it with zeros."""

    def make_room(self, size: int) -> None:
        """Lengthens the file to `size` bytes, with zeros that take no room on the disk: what is written there needs no new
        length, and so a shorter sync. Does nothing where that cannot be.
        """

    def reserve(self, size: int) -> None:
        """Takes room on the disk for `size` bytes that are to be written; does nothing where that cannot be.

        ext4 otherwise looks for room when it writes the file to the disk, and begins with that, for 10 ms, when the file
        takes the name of another one.
        """

    def fsync(self) -> None:
        """Returns when everything written so far is durable. May be called from another thread than the writer's."""

    def size(self) -> int: ...

    def fileno(self) -> int:
        """Its descriptor, for the kernel to read from; -1 if it has none."""

    def close(self) -> None:
        """Closing twice does nothing."""


class FileLock(Protocol):
    """A lock that this process holds until `release`, or until it dies."""

    def release(self) -> None: ...


class Files(Protocol):
    """A file system. Paths are strings; errors are OSError with the errno that an operating system gives.

    On Windows any of it may raise BlockingIOError on the event loop: another program holds the file for a moment. What must
    not fail for that is done within `waiting_for_others()`.
    """

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        """Opens a file for reading and, with `write`, for writing. create: makes it if it is missing.

        Raises: FileNotFoundError without `create`.
        """

    def read(self, path: str) -> bytes:
        """The whole of a small file."""

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        """(name, whether it is a directory) of every entry of a directory, in no order."""

    def size(self, path: str) -> int:
        """Bytes of a file."""

    def space(self, path: str) -> tuple[int, int]:
        """Bytes of the volume that the path is on, and how many of them this process could use."""

    def modified_ms(self, path: str) -> int:
        """When the file's content was last changed, ms since the epoch."""

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        """Has `modified_ms` say so."""

    def identity(self, path: str) -> str:
        """What tells a file or directory from all copies of it, as long as the machine runs."""

    def exists(self, path: str) -> bool: ...

    def mkdir(self, path: str) -> bool:
        """Makes a directory and those above it; False if it was there."""

    def rename(self, old: str, new: str) -> None:
        """Replaces `new` if it is there."""

    def unlink(self, path: str) -> None:
        """Removes a file; a missing one is no error."""

    def rmdir(self, path: str) -> None:
        """Removes an empty directory; a missing one is no error."""

    def sync_directory(self, path: str) -> None:
        """Returns when the directory's entries (new, renamed and removed files) are durable."""

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        """Replaces a small file whole: who reads it, also after a crash, sees the old content or the new.

        durable: returns only when the new content would survive the machine. Without it the process may die, the
        machine not.
        """

    def lock(self, path: str) -> FileLock | None:
        """Takes the exclusive lock on a file (made if missing) without waiting; None if another process has it."""


BESIDE = ".tmp"


def replace_whole(
    files: Files, path: str, content: bytes | Callable[[str], bytes], durable: bool = False
) -> None:
    """What `atomic_write` does: the new content is written beside the old one, and takes its name.

    It does so before it is closed: then virus scanners begin to read it. content: or what gives it, for the path of the new
    file.
    """
    beside = path + BESIDE
    file = files.open(beside, create=True)
    try:
        data = content if isinstance(content, bytes) else content(beside)
        file.truncate(0)
        file.pwritev([data], len(data), 0)
        if durable:
            file.fsync()
        files.rename(beside, path)
    finally:
        file.close()
    if durable:
        files.sync_directory(os.path.dirname(path) or ".")


def readable(path: str) -> str:
    """As it can be sent and written: the name of a file may be any bytes."""
    return path.encode(errors="surrogateescape").decode(errors="replace")


OUT_OF_DESCRIPTORS = (errno.EMFILE, errno.ENFILE)


def most_open_files() -> int:
    """That this process may have, with its connections."""
    if sys.platform == "win32":
        return system.MOST_HANDLES
    import resource

    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def move_directory(files: Files, old: str, new: str) -> None:
    """Renames a directory, whatever layer of a container it is in.

    One that an image brought with it takes no other name (EXDEV, of overlayfs). Its files do, one by one: a stop in the
    middle leaves some under each name, and those that come last in the alphabet under the old one. Raises: OSError.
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
    """A file descriptor."""

    __slots__ = ("_fd",)

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def pread(self, length: int, position: int) -> bytes:
        data = system.pread(self._fd, length, position)
        if len(data) == length or not data:
            return data
        return self._pread_rest(data, length, position)

    def _pread_rest(self, data: bytes, length: int, position: int) -> bytes:
        """Linux returns at most 2 GiB at once, and signals may cut a read short."""
        pieces = [data]
        got = len(data)
        while got < length:
            data = system.pread(self._fd, length - got, position + got)
            if not data:
                break
            pieces.append(data)
            got += len(data)
        return b"".join(pieces)

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        written = system.pwritev(self._fd, buffers, position)
        if written != size:
            self._pwritev_rest(buffers, position, written)

    def _pwritev_rest(self, buffers: Sequence[Buffer], position: int, written: int) -> None:
        """A disk that fills up takes part of a write; asking again for the rest brings the error out."""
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
        """Leaves alone what has that length. ext4 writes a file to the disk when it is closed, if it was ever cut to 0, even
        an empty one: a segment that was deleted then held up the loop for 90 ms.
        """
        if system.fstat(self._fd).st_size != size:
            system.ftruncate(self._fd, size)

    def make_room(self, size: int) -> None:
        with suppress(OSError):
            system.ftruncate(self._fd, size)

    def reserve(self, size: int) -> None:
        allocate = getattr(os, "posix_fallocate", None)  # macOS has none
        if allocate is not None:
            with suppress(OSError):
                allocate(self._fd, 0, size)

    def fsync(self) -> None:
        SYNC(self._fd)

    def size(self) -> int:
        return system.fstat(self._fd).st_size

    def fileno(self) -> int:
        return self._fd

    def close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            system.close(fd)


class DiskLock:
    """An advisory lock by fcntl, as Java's FileChannel.lock takes it: a Kafka broker and ours see each other's.

    Such a lock belongs to the process, and goes when the process closes *any* descriptor of the file. So what this process
    holds is remembered by device and inode, and looked up before the file is opened a second time.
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
    """The machine's file system."""

    def open(self, path: str, *, create: bool = False, write: bool = True) -> DiskFile:
        flags = (
            (system.O_RDWR if write else system.O_RDONLY)
            | (system.O_CREAT if create else 0)
            | system.O_CLOEXEC
        )
        return DiskFile(system.open(path, flags, MODE))

    def read(self, path: str) -> bytes:
        fd = system.open(path, system.O_RDONLY | system.O_CLOEXEC)
        try:
            data = system.read(fd, READ_STEP)
            if len(data) < READ_STEP:
                return data
            pieces = [data]
            while data:
                data = system.read(fd, READ_STEP)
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
        found = system.stat(path)
        return f"{found.st_dev:x}.{found.st_ino:x}"

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        system.utime(path, ns=(modified_ms * 1_000_000, modified_ms * 1_000_000))

    def exists(self, path: str) -> bool:
        return lexists(path)

    def mkdir(self, path: str) -> bool:
        try:
            system.mkdir(path)
        except FileNotFoundError:
            system.makedirs(path, exist_ok=True)
        except OSError:  # of a drive's root, Windows says that access is denied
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
        if sys.platform == "win32":
            return system.sync_directory(path)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        replace_whole(self, path, data, durable)

    def lock(self, path: str) -> FileLock | None:
        if sys.platform == "win32":
            return system.lock(path)
        import fcntl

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
