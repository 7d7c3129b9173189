"""Reads that come from the device, and neither load nor evict cached pages. Only Linux has them (O_DIRECT)."""

from __future__ import annotations

import errno
import os
import sys
from contextlib import closing

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.linux_calls import pread_aligned
from pykbroker.base.machine.page_cache import has_page_cache


def read_uncached(files: Files, path: str, length: int, position: int) -> bytes:
    """Like `File.pread`. The read uses the page cache if the file system offers nothing else."""
    if sys.platform == "linux" and has_page_cache(files) and length > 0:
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
            try:
                data = pread_aligned(descriptor, length, position)
                if len(data) == length or position + len(data) >= os.fstat(descriptor).st_size:
                    return data
            finally:
                os.close(descriptor)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
    with closing(files.open(path, write=False)) as file:
        return file.pread(length, position)
