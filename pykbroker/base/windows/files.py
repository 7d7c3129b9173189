r"""POSIX file semantics on Windows: the `os` functions that base/machine/files.py calls, with the same names and errors.

A file that Python opens cannot be renamed or deleted until it is closed, but logs are rolled, compacted and deleted
while consumers read them. This module opens files with full sharing, and uses Windows handles as descriptors.

A name is free as soon as its file is deleted or replaced, even if the old file is still open. Windows before 10 1809
and file systems other than NTFS cannot do that. There, the old file is first moved to a temporary name next to its
directory, and disappears when its last handle closes.

Virus scanners, indexers and backup tools hold files briefly. Worker threads retry a blocked operation for two seconds.
The event loop retries for a few milliseconds, and then gets an error that tells it to try later.

Every path gets the prefix \\?\, which allows long paths and keeps names such as `aux.1` from being treated as devices.
"""

from __future__ import annotations

import ctypes
import errno
import ntpath
import os
import shutil
import sys
import time
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from ctypes import wintypes
from itertools import count
from typing import NamedTuple, TypeVar

assert sys.platform == "win32"

Buffer = bytes | bytearray | memoryview
T = TypeVar("T")

O_RDONLY, O_RDWR, O_CREAT = os.O_RDONLY, os.O_RDWR, os.O_CREAT
O_CLOEXEC = 0  # Handles are inherited only on request.

READ, WRITE, DELETE = 0x8000_0000, 0x4000_0000, 0x0001_0000
SHARE_ALL = 0x7  # Share reading, writing, and deleting or renaming.
OPEN_EXISTING, OPEN_ALWAYS = 3, 4
# Allow opening a directory; open a link instead of its target.
BACKUP_SEMANTICS, OPEN_REPARSE_POINT = 0x0200_0000, 0x0020_0000
LOCK_EXCLUSIVELY_NOW = 0x3
INVALID_HANDLE = ctypes.c_void_p(-1).value

# Information classes of SetFileInformationByHandle.
END_OF_FILE, DISPOSITION_EX, RENAME_EX = 6, 21, 22
POSIX_DELETE = 0x1 | 0x2 | 0x10  # Delete with POSIX semantics, even if the file is read-only.
POSIX_REPLACE = 0x1 | 0x2 | 0x40  # The same for the target of a rename.

ERROR_HANDLE_EOF = 38
UNSUPPORTED_ERRORS = 1, 50, 87  # The system or file system does not support the call.
IN_USE_ERRORS = 32, 33, 303  # Sharing violation, lock violation, delete pending.
RETRIABLE_ERRORS = 5, *IN_USE_ERRORS  # Access denied (5) can be temporary or permanent.
INITIAL_BACKOFF_S = 0.001  # Doubles with each retry.
MAX_RETRIES, MAX_EVENT_LOOP_RETRIES = 11, 3  # Two seconds and seven milliseconds in total.
MAY_BLOCK_EVENT_LOOP = ContextVar("is_urgent", default=False)

DELETED_COUNTER = count()

MAX_IO_BYTES = 1 << 30
MAX_HANDLES = 1 << 24


class Overlapped(ctypes.Structure):
    """An OVERLAPPED structure, which gives the file position of an operation."""

    _fields_ = (
        ("internal", ctypes.c_void_p),
        ("internal_high", ctypes.c_void_p),
        ("position", ctypes.c_uint64),
        ("event", ctypes.c_void_p),
    )


KERNEL = ctypes.WinDLL("kernel32", use_last_error=True)
HANDLE, DWORD, POINTER = wintypes.HANDLE, wintypes.DWORD, ctypes.c_void_p
TEXT, AT = wintypes.LPCWSTR, ctypes.POINTER(Overlapped)
COUNT = ctypes.POINTER(DWORD)
for name, arguments in {
    "CreateFileW": (TEXT, DWORD, DWORD, POINTER, DWORD, DWORD, HANDLE),
    "ReOpenFile": (HANDLE, DWORD, DWORD, DWORD),
    "CloseHandle": (HANDLE,),
    "ReadFile": (HANDLE, ctypes.c_char_p, DWORD, COUNT, AT),
    "WriteFile": (HANDLE, ctypes.c_char_p, DWORD, COUNT, AT),
    "FlushFileBuffers": (HANDLE,),
    "GetFileSizeEx": (HANDLE, ctypes.POINTER(ctypes.c_int64)),
    "LockFileEx": (HANDLE, DWORD, DWORD, DWORD, DWORD, AT),
    "SetFileInformationByHandle": (HANDLE, ctypes.c_int, POINTER, DWORD),
}.items():
    getattr(KERNEL, name).argtypes = arguments
KERNEL.CreateFileW.restype = KERNEL.ReOpenFile.restype = HANDLE

# Like os.read, read directly into the bytes object that is returned.
new_bytes = ctypes.pythonapi.PyBytes_FromStringAndSize
new_bytes.argtypes, new_bytes.restype = (ctypes.c_char_p, ctypes.c_ssize_t), ctypes.py_object


def last_error(path: str | None = None) -> OSError:
    """Return the error of the last failed call."""
    code = ctypes.get_last_error()
    return OSError(0, ctypes.FormatError(code).strip(), path, code)


def extended_path(path: str) -> str:
    r"""Return the absolute path with the prefix \\?\, which requires backslashes and allows no `..`."""
    if path.startswith("\\\\?\\"):
        return path.replace("/", "\\")
    drive, rest = ntpath.splitdrive(path)
    if not drive or rest[:1] not in ("\\", "/"):
        path = ntpath.join(os.getcwd(), path)
    path = ntpath.normpath(path)
    return f"\\\\?\\UNC{path[1:]}" if path.startswith("\\\\") else f"\\\\?\\{path}"


def retry_while_in_use(action: Callable[[], T], retriable: Container[int] = RETRIABLE_ERRORS) -> T:
    """Call `action`, retrying while another process holds the file.

    Raises:
        BlockingIOError: The file is still held, and the event loop cannot wait any longer.
    """
    retries = 0
    while True:
        try:
            return action()
        except OSError as error:
            if error.winerror not in retriable or retries == MAX_RETRIES:
                raise
            if retries == MAX_EVENT_LOOP_RETRIES and in_event_loop() and not MAY_BLOCK_EVENT_LOOP.get():
                if error.winerror not in IN_USE_ERRORS:
                    raise
                raise BlockingIOError(
                    errno.EAGAIN, "another program holds this file", error.filename
                ) from None
        time.sleep(INITIAL_BACKOFF_S * 2**retries)
        retries += 1


@contextmanager
def wait_for_busy_files() -> Iterator[None]:
    """Let the event loop retry for as long as worker threads do."""
    token = MAY_BLOCK_EVENT_LOOP.set(True)
    try:
        yield
    finally:
        MAY_BLOCK_EVENT_LOOP.reset(token)


def in_event_loop() -> bool:
    from trio.lowlevel import in_trio_run  # Many commands do not need Trio.  # noqa: PLC0415

    return in_trio_run()


# Operations on open files


def open(path: str, flags: int, mode: int = 0) -> int:
    """Open a file. `mode` is ignored, because permissions are inherited from the directory."""
    access = READ | WRITE if flags & O_RDWR else READ
    disposition = OPEN_ALWAYS if flags & O_CREAT else OPEN_EXISTING
    return retry_while_in_use(lambda: _handle(extended_path(path), access, disposition), IN_USE_ERRORS)


def _handle(path: str, access: int, disposition: int = OPEN_EXISTING, attributes: int = 0) -> int:
    handle: int | None = KERNEL.CreateFileW(path, access, SHARE_ALL, None, disposition, attributes, None)
    if handle is None or handle == INVALID_HANDLE:
        raise last_error(path)
    return handle


def close(fd: int) -> None:
    KERNEL.CloseHandle(fd)


def read(fd: int, length: int) -> bytes:
    return _read(fd, length, None)


def pread(fd: int, length: int, position: int) -> bytes:
    return _read(fd, length, Overlapped(position=position))


def _read(fd: int, length: int, at: Overlapped | None) -> bytes:
    length = min(length, MAX_IO_BYTES)
    data: bytes = new_bytes(None, length)
    done = DWORD()
    is_done = KERNEL.ReadFile(fd, data, length, ctypes.byref(done), at)
    if not is_done and ctypes.get_last_error() != ERROR_HANDLE_EOF:
        raise last_error()
    return data if done.value == length else data[: done.value]


def pwritev(fd: int, buffers: Sequence[Buffer], position: int) -> int:
    return pwrite(fd, b"".join(buffers), position)


def pwrite(fd: int, data: Buffer, position: int) -> int:
    done, size = DWORD(), min(len(data), MAX_IO_BYTES)
    if not KERNEL.WriteFile(fd, bytes(data), size, ctypes.byref(done), Overlapped(position=position)):
        raise last_error()
    return done.value


def ftruncate(fd: int, size: int) -> None:
    """Set the file's size. Unlike Python's version, this does not write zeros when the file grows."""
    _set_information(fd, END_OF_FILE, ctypes.c_int64(size))


def _set_information(fd: int, kind: int, value: ctypes.Structure | ctypes._SimpleCData[int]) -> None:
    if not KERNEL.SetFileInformationByHandle(fd, kind, ctypes.byref(value), ctypes.sizeof(value)):
        raise last_error()


def fdatasync(fd: int) -> None:
    """Flush through a separate handle. A handle runs one operation at a time, so appends would wait for the disk."""
    own = KERNEL.ReOpenFile(fd, WRITE, SHARE_ALL, 0)
    if own is None or own == INVALID_HANDLE:  # The file was deleted.
        own = fd
    try:
        if not KERNEL.FlushFileBuffers(own):
            raise last_error()
    finally:
        if own != fd:
            close(own)


class Status(NamedTuple):
    st_size: int


def fstat(fd: int) -> Status:
    size = ctypes.c_int64()
    if not KERNEL.GetFileSizeEx(fd, ctypes.byref(size)):
        raise last_error()
    return Status(size.value)


class Lock:
    """A lock on a whole file, compatible with Java's FileChannel.lock, so that Kafka and pykbroker exclude each other."""

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def release(self) -> None:
        fd, self._fd = self._fd, 0
        if fd:
            close(fd)


def lock(path: str) -> Lock | None:
    fd = open(path, O_RDWR | O_CREAT)
    if KERNEL.LockFileEx(fd, LOCK_EXCLUSIVELY_NOW, 0, 0xFFFF_FFFF, 0x7FFF_FFFF, Overlapped()):
        return Lock(fd)
    error = last_error(path)
    close(fd)
    if error.winerror in RETRIABLE_ERRORS:
        return None
    raise error


# Operations on paths


def stat(path: str) -> os.stat_result:
    return os.stat(extended_path(path))


def utime(path: str, *, ns: tuple[int, int]) -> None:
    os.utime(extended_path(path), ns=ns)


def scandir(path: str) -> os._ScandirIterator[str]:
    return os.scandir(extended_path(path))


def mkdir(path: str) -> None:
    os.mkdir(extended_path(path))


def makedirs(path: str, *, exist_ok: bool) -> None:
    os.makedirs(extended_path(path), exist_ok=exist_ok)


def isdir(path: str) -> bool:
    return ntpath.isdir(extended_path(path))


def lexists(path: str) -> bool:
    return ntpath.lexists(extended_path(path))


def space(path: str) -> tuple[int, int]:
    total, _, free = shutil.disk_usage(extended_path(path))
    return total, free


def sync_directory(path: str) -> None:
    """Flush a directory if this process may write to it. NTFS preserves the order of directory changes in any case."""
    with suppress(OSError), _opened(extended_path(path), WRITE, BACKUP_SEMANTICS) as fd:
        KERNEL.FlushFileBuffers(fd)


@contextmanager
def _opened(path: str, access: int, attributes: int) -> Iterator[int]:
    fd = _handle(path, access, attributes=attributes)
    try:
        yield fd
    finally:
        close(fd)


def rmdir(path: str) -> None:
    retry_while_in_use(lambda: os.rmdir(extended_path(path)))


def unlink(path: str) -> None:
    retry_while_in_use(lambda: _unlink(extended_path(path)))


def _unlink(path: str) -> None:
    try:
        with _opened(path, DELETE, OPEN_REPARSE_POINT) as fd:
            _set_information(fd, DISPOSITION_EX, DWORD(POSIX_DELETE))
    except OSError as error:
        if error.winerror not in UNSUPPORTED_ERRORS:
            raise
        os.unlink(_move_aside(path))


def _move_aside(path: str) -> str:
    """Move a file to a temporary name and return that, outside its directory if possible so that this can be removed."""
    directory = ntpath.dirname(path)
    name = f".{os.getpid()}-{next(DELETED_COUNTER)}.deleted"
    temporary = ntpath.join(ntpath.dirname(directory), name)
    try:
        os.rename(path, temporary)
    except OSError:  # The parent directory is not writable, or is on another volume.
        temporary = ntpath.join(directory, name)
        os.rename(path, temporary)
    return temporary


def replace(old: str, new: str) -> None:
    """Rename a file or directory, replacing the target.

    Raises:
        OSError: With EXDEV for a directory that contains an open file. Its files can still be moved one by one.
    """
    retry_while_in_use(lambda: _replace(extended_path(old), extended_path(new)))


def _replace(old: str, new: str) -> None:
    try:
        os.replace(old, new)
    except OSError as error:
        if error.winerror not in RETRIABLE_ERRORS:
            raise
        if ntpath.isdir(old) and ntpath.isdir(new):
            os.rmdir(new)  # Fails unless it is empty.
            return _replace(old, new)
        if ntpath.isdir(old):
            raise OSError(errno.EXDEV, "a file is open in this directory", old) from None
        if not ntpath.lexists(new):
            raise
        _replace_open(old, new)


def _replace_open(old: str, new: str) -> None:
    """Replace the file `new` while it is open."""
    try:
        with _opened(old, DELETE, OPEN_REPARSE_POINT) as fd:
            _set_information(fd, RENAME_EX, _rename_information(new))
    except OSError as error:
        if error.winerror not in UNSUPPORTED_ERRORS:
            with _opened(new, DELETE, OPEN_REPARSE_POINT):  # Raises a sharing violation if that is the cause.
                raise
        temporary = _move_aside(new)
        try:
            os.rename(old, new)
        except OSError:
            os.rename(temporary, new)
            raise
        os.unlink(temporary)


def _rename_information(new: str) -> ctypes.Structure:
    """Build a FILE_RENAME_INFO for the target `new`, without a root directory."""
    text = new.encode("utf-16-le")

    class Information(ctypes.Structure):
        _fields_ = (
            ("flags", DWORD),
            ("root", HANDLE),
            ("length", DWORD),
            ("name", ctypes.c_char * (len(text) + 2)),
        )

    return Information(POSIX_REPLACE, None, len(text), text)
