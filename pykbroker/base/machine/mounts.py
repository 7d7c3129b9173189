"""Find out whether a directory is really stored somewhere else than in its parent."""

from __future__ import annotations

import os
import re
from contextlib import suppress

MOUNT_POINT_FIELD = 4  # of a line in /proc/self/mountinfo
ESCAPED_BYTE = re.compile(rb"[ \t\n\\]")


def is_link_or_mount(path: str) -> bool:
    """Return whether `path` itself is a symbolic link, a junction or a mount point. Its parents may be any of these."""
    parent, name = os.path.split(path)
    expected = os.path.join(os.path.realpath(parent), name)
    if os.path.normcase(os.path.realpath(path)) != os.path.normcase(expected):
        return True
    with suppress(OSError):  # Only Linux has the list of mounts.
        return os.path.ismount(expected) or _is_listed_mount(expected)
    return False


def _is_listed_mount(path: str) -> bool:
    """Unlike `os.path.ismount`, this also finds a bind mount within one file system."""
    escaped = ESCAPED_BYTE.sub(lambda match: b"\\%03o" % ord(match[0]), os.fsencode(path))
    with open("/proc/self/mountinfo", "rb") as mounts:
        return any(line.split(b" ")[MOUNT_POINT_FIELD] == escaped for line in mounts)
