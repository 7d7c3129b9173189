"""Reads that come from the device, and neither load nor evict cached pages. Only Linux has them (O_DIRECT)."""

from __future__ import annotations

import errno
import mmap
import os
import sys
from contextlib import closing

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.page_cache import has_page_cache

ALIGNMENT = 4096  # of the position, the length and the buffer


def read_uncached(files: Files, path: str, length: int, position: int) -> bytes:
    """Like `File.pread`. The read uses the page cache if the file system offers nothing else."""
    if sys.platform == "linux" and has_page_cache(files) and length > 0:
        skipped = position % ALIGNMENT
        padding = -(skipped + length) % ALIGNMENT
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
            try:
                with mmap.mmap(-1, skipped + length + padding, flags=mmap.MAP_PRIVATE) as buffer:
                    count = os.preadv(descriptor, [buffer], position - skipped)
                    is_complete = count >= skipped + length
                    if is_complete or position - skipped + count >= os.fstat(descriptor).st_size:
                        return buffer[skipped : min(count, skipped + length)]
            finally:
                os.close(descriptor)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
    with closing(files.open(path, write=False)) as file:
        return file.pread(length, position)
