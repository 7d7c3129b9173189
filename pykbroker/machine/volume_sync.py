"""The system calls that make it cheap to sync thousands of files at once.

Each fsync of a new file waits for its own writes, a journal commit and a flush of the disk's cache. Linux can write a whole
file system back in one pass, and macOS lets a program flush the disk's cache separately (`files.write_to_disk_cache`).
"""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Iterable

HAS_SEPARATE_CACHE_FLUSH = sys.platform == "darwin"


def write_back_volume(fd: int) -> None:
    """On Linux, write back the file system that has this file, including the data of other programs.

    This promises nothing. Each file still needs its fsync, which is then quick and reports any error.
    """
    syncfs = getattr(ctypes.CDLL(None), "syncfs", None) if sys.platform == "linux" else None
    if syncfs is not None:
        syncfs(fd)


def are_on_one_volume(fds: Iterable[int]) -> bool:
    """Return whether these files are on the same real file system. A file in memory has the descriptor -1."""
    try:
        return len({os.fstat(fd).st_dev for fd in fds}) == 1
    except OSError:
        return False
