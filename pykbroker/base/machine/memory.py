"""The memory that this process may use: the machine's, or less if a control group limits it, as in a container."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from functools import cache

from pykbroker.base.machine.cgroups import MEMBERSHIP_FILE, MOUNT_POINT, cgroup_directories, read_or_empty


@cache
def usable_memory_bytes() -> int | None:
    """Return the lowest of the physical memory and the limits of the control groups, or None if none is known."""
    sizes = list(cgroup_limits(MEMBERSHIP_FILE, MOUNT_POINT))
    physical = physical_memory_bytes()
    if physical is not None:
        sizes.append(physical)
    return min(sizes, default=None)


def physical_memory_bytes() -> int | None:
    if sys.platform == "win32":
        from pykbroker.base.windows import memory  # noqa: PLC0415

        return memory.physical_memory_bytes()
    try:
        page_count = os.sysconf("SC_PHYS_PAGES")
    except (ValueError, OSError):
        return None
    return page_count * os.sysconf("SC_PAGE_SIZE") if page_count > 0 else None


def cgroup_limits(membership_file: str, mount_point: str) -> Iterator[int]:
    """Yield the memory limits of the process's control groups."""
    for directory in cgroup_directories("memory", membership_file, mount_point):
        for name in ("memory.max", "memory.limit_in_bytes"):  # in versions 2 and 1
            limit = read_or_empty(f"{directory}/{name}").strip()
            if limit.isdigit():  # It is "max" if there is no limit.
                yield int(limit)
