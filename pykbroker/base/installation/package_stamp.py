"""A value that changes when an installer replaces the package, so that a process can tell whether its child has its code."""

from __future__ import annotations

import os

import pykbroker


def package_stamp() -> str | None:
    """Return the stamp of the package as it is on disk now, or None if it has no files there."""
    try:
        status = os.stat(pykbroker.__file__)
    except OSError:
        return None
    return f"{status.st_ino}-{status.st_size}-{status.st_mtime_ns}"
