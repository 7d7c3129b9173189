"""Find out whether the block device under a directory completes writes, of any program. Only Linux can tell.

The kernel keeps these statistics in memory, so reading them does not wait for a disk that hangs. A file system that is
not on exactly one block device has none, such as NFS, ZFS, btrfs and overlayfs.
"""

from __future__ import annotations

import os
import sys

from pykbroker.base.machine.files import DiskFiles, Files

# The total duration of the completed writes. Some kernels count the writes and their sectors when they are submitted.
WRITE_TICKS_FIELD = 7


class WriteCounter:
    """A number that changes whenever a device has completed writes."""

    def __init__(self, files: Files, stat_path: str) -> None:
        self._files = files
        self._stat_path = stat_path

    def read(self) -> int | None:
        """Return None if the statistics cannot be read, as after the removal of the device."""
        try:
            return int(self._files.read(self._stat_path).split()[WRITE_TICKS_FIELD])
        except (OSError, IndexError, ValueError):
            return None


def find_write_counter(files: Files, directory: str) -> WriteCounter | None:
    """Return the counter of the directory's device, if it has one. This may wait for the disk."""
    if sys.platform != "linux" or type(files) is not DiskFiles:
        return None
    try:
        device = os.stat(directory).st_dev
    except OSError:
        return None
    counter = WriteCounter(files, f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    # The counter stays at 0 if the device's statistics are turned off.
    return counter if counter.read() else None
