"""Capture what a disk would hold after a kill or power cut at each directory change."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.seeds import seeded_random

# Each power cut keeps a random part of the unflushed data. This many are simulated at each point.
POWER_CUTS = int(os.environ.get("POWER_CUTS", "3"))


@contextmanager
def crash_points(disk: MemoryDisk, power_cut: bool) -> Iterator[list[MemoryDisk]]:
    """Collect the disks that a crash would leave before each directory change, and at the end of the block."""
    disks: list[MemoryDisk] = []
    change = disk._change

    def capture() -> None:
        if not power_cut:
            disks.append(disk.after_kill())
            return
        for _ in range(POWER_CUTS):
            disks.append(disk.after_crash(seeded_random(len(disks))))

    def capture_and_change(*arguments: Any) -> None:
        capture()
        change(*arguments)

    disk._change = capture_and_change
    yield disks
    capture()
