"""The CPUs that this process may use: the machine's, or fewer if its affinity or a control group limits it."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator

from pykbroker.base.machine.cgroups import MEMBERSHIP_FILE, MOUNT_POINT, cgroup_directories, read_or_empty


def usable_cpus() -> float:
    if sys.platform == "linux":
        return min([len(os.sched_getaffinity(0)), *cpu_quotas(MEMBERSHIP_FILE, MOUNT_POINT)])
    return os.cpu_count() or 1


def cpu_quotas(membership_file: str, mount_point: str) -> Iterator[float]:
    """Yield the quotas of the process's control groups, in CPUs."""
    for directory in cgroup_directories("cpu", membership_file, mount_point):
        # Version 2 has both numbers in the first file, and version 1 has the other two files.
        names = "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"
        match " ".join(read_or_empty(f"{directory}/{name}") for name in names).split():
            case [quota, period] if quota.isdigit():  # It is "max" or -1 if there is no limit.
                yield int(quota) / int(period)
