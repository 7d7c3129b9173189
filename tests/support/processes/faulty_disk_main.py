"""Run pykbroker with injectable disk faults: python faulty_disk_main.py FAULTS_DIR ARGUMENTS

The process is an ordinary pykbroker, except that it accesses files through `FailingFiles`. An empty file in FAULTS_DIR
enables the fault of that name. A fault therefore persists across restarts, like that of a real disk, and needs neither
root nor a file system that can be filled.
"""

from __future__ import annotations

import os
import sys
from collections import Counter
from pathlib import Path

from pykbroker.base.machine import world
from pykbroker.base.machine.files import DiskFiles
from pykbroker.cli import main
from pykbroker.testing.simulated.failing_disk import FailingFiles

FULL, FSYNC_FAILS, UNREADABLE = "is_full", "fsync_fails", "is_unreadable"


class FaultsInDirectory:
    """Disk faults for `FailingFiles` that are enabled by the presence of files."""

    delay_s = 0.0

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self.hits: Counter[str] = Counter()

    def _has(self, name: str) -> bool:
        return os.path.exists(f"{self._folder}/{name}")

    is_full = property(lambda self: self._has(FULL))
    fsync_fails = property(lambda self: self._has(FSYNC_FAILS))
    is_unreadable = property(lambda self: self._has(UNREADABLE))


def program(faults_dir: Path) -> list[str]:
    """Return the command that runs pykbroker with the faults of this directory."""
    return [sys.executable, __file__, str(faults_dir)]


def run() -> int:
    """Run pykbroker, and return its exit code."""
    folder = sys.argv.pop(1)
    data_dir = str(Path(folder).parent)
    world.DiskFiles = lambda: FailingFiles(DiskFiles(), FaultsInDirectory(folder), (data_dir,))
    return main()


if __name__ == "__main__":
    sys.exit(run())
