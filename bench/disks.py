"""The disk under a broker: how much it writes, and a slow one to measure with.

A slow disk is a real ext4 file system on a loop device, behind which nbdkit keeps the data in memory and delays each
request. So the page cache and the file system's journal are the real ones. The device has no seek time, and serves requests
in parallel, so it is kinder than a real hard disk.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

SECTOR_BYTES = 512  # The unit of the kernel's counters, whatever the device's sectors are.
START_TIMEOUT_S = 20.0
PROGRAMS = ("nbdkit", "nbdfuse", "losetup", "mkfs.ext4")


class DiskSpeed(NamedTuple):
    request_ms: int
    mb_per_s: int


SLOW_DISKS = {"cloud": DiskSpeed(request_ms=1, mb_per_s=125), "hdd": DiskSpeed(request_ms=8, mb_per_s=150)}


class DiskWrites(NamedTuple):
    """What all programs together have written to a block device since it was attached."""

    requests: int
    byte_count: int


def disk_writes(path: Path) -> DiskWrites | None:
    """Return the counters of the device that holds `path`, or None if its file system has none, as in most containers."""
    device = path.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    if not counters.exists():
        return None
    fields = counters.read_text().split()
    return DiskWrites(requests=int(fields[4]), byte_count=int(fields[6]) * SECTOR_BYTES)


@contextmanager
def temporary_files_on(disk: str) -> Iterator[None]:
    """Create temporary directories, and so the brokers' data, on one of SLOW_DISKS. "own" changes nothing."""
    if disk == "own":
        yield
        return
    with slow_disk(SLOW_DISKS[disk]) as path:
        usual_path = tempfile.tempdir
        tempfile.tempdir = str(path)
        try:
            yield
        finally:
            tempfile.tempdir = usual_path


@contextmanager
def slow_disk(speed: DiskSpeed) -> Iterator[Path]:
    """Mount an empty file system of this speed, and yield its path.

    Raises:
        ValueError: A program or a permission is missing.
    """
    if os.geteuid() != 0 or not all(map(shutil.which, PROGRAMS)):
        raise ValueError("a slow disk needs root, and the packages nbdkit, libnbd-bin, fuse3 and e2fsprogs")

    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="slow-disk-")))
        socket = folder / "socket"
        image = folder / "fuse" / "image"
        mount_point = folder / "disk"
        image.parent.mkdir()
        mount_point.mkdir()

        # In their own sessions, the two servers outlive a Ctrl-C, which the unmounting needs.
        server_command = ["nbdkit", "--foreground", "--unix", str(socket), "--filter=delay", "--filter=rate"]
        server_command += ["memory", "6G", f"rate={speed.mb_per_s * 8_000_000}"]
        server_command += [f"rdelay={speed.request_ms}ms", f"wdelay={speed.request_ms}ms"]
        server = stack.enter_context(subprocess.Popen(server_command, start_new_session=True))
        stack.callback(server.kill)
        wait_for_file(socket)

        stack.enter_context(subprocess.Popen(["nbdfuse", image, "--unix", socket], start_new_session=True))
        stack.callback(subprocess.run, ["umount", "--lazy", image.parent])
        wait_for_file(image)

        device = subprocess.check_output(["losetup", "--find", "--show", "--direct-io=on", image], text=True)
        device = device.strip()
        stack.callback(subprocess.run, ["losetup", "--detach", device])

        # Otherwise the kernel would initialize the inode tables during the measurement.
        subprocess.run(["mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", device], check=True)
        subprocess.run(["mount", "-o", "noatime", device, mount_point], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", mount_point])
        yield mount_point


def wait_for_file(path: Path) -> None:
    deadline = time.monotonic() + START_TIMEOUT_S
    while not path.exists():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{path} did not appear within {START_TIMEOUT_S:.0f} s")
        time.sleep(0.05)
