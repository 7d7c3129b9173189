"""Find out whether a part of a file is in the page cache, and load it. Only Linux can tell."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import closing

from pykbroker.base.machine.files import DiskFiles, File, Files
from pykbroker.base.machine.linux_calls import read_byte_nowait

IS_SUPPORTED = sys.platform == "linux"
PROBE_INTERVAL_BYTES = 256 * 1024
READ_BYTES = 256 * 1024  # between two reports of progress


def has_page_cache(files: Files) -> bool:
    """Return whether the other functions of this module work with these files. Those that inject faults do not."""
    return IS_SUPPORTED and type(files) is DiskFiles


def is_cold(file: File, positions: range) -> bool:
    """Return True if a sample of these bytes shows that reading them would wait for the disk.

    Raises:
        OSError: The file system cannot tell.
    """
    if sys.platform == "linux":
        descriptor = file.fileno()
        try:
            for position in (positions[-1], *positions[::PROBE_INTERVAL_BYTES]):
                read_byte_nowait(descriptor, position)
        except BlockingIOError:
            return True
    return False


def load(
    files: Files, path: str, positions: range, ahead_bytes: int, on_progress: Callable[[], None]
) -> None:
    """Block until these bytes are cached, and then have the kernel start to read `ahead_bytes` more."""
    with closing(files.open(path, write=False)) as file:
        # This gives the disk larger requests than a read does.
        _start_reading(file, positions.start, len(positions))
        for start in positions[::READ_BYTES]:
            file.pread(min(READ_BYTES, positions.stop - start), start)
            on_progress()
        _start_reading(file, positions.stop, ahead_bytes)


def prefetch(files: Files, path: str) -> None:
    """Have the kernel start to read a small file, without waiting for it."""
    with closing(files.open(path, write=False)) as file:
        _start_reading(file, 0, READ_BYTES)


def _start_reading(file: File, position: int, length: int) -> None:
    if sys.platform == "linux" and length > 0:  # 0 would mean the rest of the file.
        os.posix_fadvise(file.fileno(), position, length, os.POSIX_FADV_WILLNEED)
