"""The creation time of a file on Linux, which `os.stat` does not report. No program can set it, so copies do not keep it."""

from __future__ import annotations

import ctypes
import os
import struct
import sys

AT_FDCWD = -100
STATX_BTIME = 0x800
STATX_BYTES = 256
# The start of `struct statx`: the mask of valid fields, and at byte 80 the seconds and nanoseconds of `stx_btime`.
_MASK_AND_BTIME = struct.Struct("=I76xqI")


def birth_time_ns(path: str) -> int | None:
    """Return when a file was created, or None if the system or the file system does not say."""
    statx = getattr(ctypes.CDLL(None), "statx", None) if sys.platform == "linux" else None
    result = ctypes.create_string_buffer(STATX_BYTES)
    if statx is None or statx(AT_FDCWD, os.fsencode(path), 0, STATX_BTIME, result) != 0:
        return None
    mask, seconds, nanoseconds = _MASK_AND_BTIME.unpack_from(result)
    return seconds * 1_000_000_000 + nanoseconds if mask & STATX_BTIME and seconds else None
