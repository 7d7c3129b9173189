"""Linux system calls that `os` lacks, always or if Python was built against an old C library, as conda's is.

The machine's own C library usually has them, so they are called through ctypes.
"""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import sys
from functools import cache

RWF_NOWAIT = 8
MFD_CLOEXEC = 1
DIRECT_ALIGNMENT = 4096  # of the position, the length and the buffer
PROBE_BUFFERS = [bytearray(1)]


def read_byte_nowait(descriptor: int, position: int) -> None:
    """Read and discard one byte of a file, if it is in the page cache.

    Raises:
        BlockingIOError: The read would wait for the disk.
        OSError: The system or the file system cannot tell.
    """
    if sys.platform == "linux" and hasattr(os, "RWF_NOWAIT"):
        os.preadv(descriptor, PROBE_BUFFERS, position, RWF_NOWAIT)
        return
    byte = ctypes.c_char()
    iovec = (ctypes.c_size_t * 2)(ctypes.addressof(byte), 1)
    _call_libc("preadv64v2", descriptor, iovec, 1, ctypes.c_int64(position), RWF_NOWAIT)


def memfd_create(name: str) -> int:
    """Return the descriptor of a new file that exists only in memory.

    Raises:
        OSError: The system lacks this call, or cannot create the file.
    """
    if sys.platform == "linux" and hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    return _call_libc("memfd_create", name.encode(), MFD_CLOEXEC)


def sync_file_range(descriptor: int, flags: int) -> None:
    """Call sync_file_range(2) for a whole file.

    Raises:
        OSError: The system lacks this call, or it has failed.
    """
    _call_libc("sync_file_range", descriptor, ctypes.c_int64(0), ctypes.c_int64(0), flags)


def pread_aligned(descriptor: int, length: int, position: int) -> bytes:
    """Like `os.pread`, for a descriptor with O_DIRECT, which accepts only aligned requests."""
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "direct reads need Linux")
    skipped = position % DIRECT_ALIGNMENT
    padding = -(skipped + length) % DIRECT_ALIGNMENT
    # btrfs continues from the page cache if a page of the buffer is not mapped yet.
    flags = mmap.MAP_PRIVATE | mmap.MAP_POPULATE
    with mmap.mmap(-1, skipped + length + padding, flags=flags) as buffer:
        count = os.preadv(descriptor, [buffer], position - skipped)
        return buffer[skipped : min(count, skipped + length)]


def cached_pages(descriptor: int, size: int) -> bytes:
    """Return a byte for each page of a file's first `size` bytes, which is 0 if the page is not cached (mincore(2)).

    Raises:
        OSError: The system lacks this call, or the file cannot be mapped.
    """
    pages = ctypes.create_string_buffer(-(-size // mmap.PAGESIZE))
    # ctypes gives the address only of a writable mapping. Nothing accesses it, so no page is read or changed.
    with mmap.mmap(descriptor, size) as mapping:
        address = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        _call_libc("mincore", ctypes.c_void_p(address), ctypes.c_size_t(size), pages)
    return pages.raw


@cache
def _load_libc() -> ctypes.CDLL:
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "this system call needs Linux")
    return ctypes.CDLL(None, use_errno=True)


def _call_libc(name: str, *arguments: object) -> int:
    libc = _load_libc()
    if not hasattr(libc, name):
        raise OSError(errno.ENOSYS, f"the C library has no {name}")
    result: int = getattr(libc, name)(*arguments)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
