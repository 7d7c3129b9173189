"""The memory that this process may use: the machine's, or less if a control group limits it, as in a container."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from functools import cache


@cache
def usable_memory_bytes() -> int | None:
    """Return the lowest of the physical memory and the limits of the control groups, or None if none is known."""
    sizes = list(cgroup_limits("/proc/self/cgroup", "/sys/fs/cgroup"))
    physical = physical_memory_bytes()
    if physical is not None:
        sizes.append(physical)
    return min(sizes, default=None)


def physical_memory_bytes() -> int | None:
    if sys.platform == "win32":
        from pykbroker.windows import memory  # noqa: PLC0415

        return memory.physical_memory_bytes()
    try:
        page_count = os.sysconf("SC_PHYS_PAGES")
    except (ValueError, OSError):
        return None
    return page_count * os.sysconf("SC_PAGE_SIZE") if page_count > 0 else None


def cgroup_limits(membership_file: str, mount_point: str) -> Iterator[int]:
    """Yield the memory limits of the process's control group and of its ancestors, in versions 1 and 2 of cgroups.

    A container may see its own group as the root, under a path that does not exist there. The ancestors cover that.
    """
    for line in read_or_empty(membership_file).splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers:
            root = mount_point
            file_name = "memory.max"
        elif "memory" in controllers.split(","):
            root = f"{mount_point}/memory"
            file_name = "memory.limit_in_bytes"
        else:
            continue
        names = path.rstrip("/").split("/")
        while names:
            limit = read_or_empty(f"{root}{'/'.join(names)}/{file_name}").strip()
            if limit.isdigit():  # It is "max" if there is no limit.
                yield int(limit)
            names.pop()


def read_or_empty(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
