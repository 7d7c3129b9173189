"""The system calls that make it cheap to sync thousands of files at once.

Each fsync of a new file waits for its own writes, a journal commit and a flush of the disk's cache. Linux can start the
writes of all files beforehand, so that the fsyncs share their commits. macOS lets a program flush the disk's cache
separately (`files.write_to_disk_cache`).

`syncfs` would be faster still, but it also waits for the data of other programs.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from contextlib import suppress

from pykbroker.base.machine.linux_calls import sync_file_range

HAS_SEPARATE_CACHE_FLUSH = sys.platform == "darwin"
# The flags that wait would consume a write error, and the fsync would then succeed.
SYNC_FILE_RANGE_WRITE = 2


def start_write_back(fd: int) -> None:
    """On Linux, start writing a file to its disk. The file still needs its fsync, which reports any error."""
    with suppress(OSError):
        sync_file_range(fd, SYNC_FILE_RANGE_WRITE)


def are_on_one_volume(fds: Iterable[int]) -> bool:
    """Return whether these files are on the same real file system. A file in memory has the descriptor -1."""
    try:
        return len({os.fstat(fd).st_dev for fd in fds}) == 1
    except OSError:
        return False
