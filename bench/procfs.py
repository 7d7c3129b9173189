"""CPU time and memory of processes and their children, from /proc."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_CPUCLOCK_SCHED = 2  # Linux's CPUCLOCK_SCHED. With a PID, it forms the ID of that process's CPU clock.
MAX_BUSY_SHARE, IDLE_TIMEOUT_S = 0.1, 20.0


def children(pid: int) -> list[int]:
    pids: list[int] = []
    for thread in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):
            pids += map(int, thread.read_text().split())
    return pids


def _tree(*pids: int) -> Iterator[int]:
    todo = list(pids)
    while todo:
        pid = todo.pop()
        yield pid
        todo += children(pid)


def cpu_s(*pids: int) -> float | None:
    """Return the total user and system time of the process trees, or None without a PID."""
    if not pids:
        return None
    total = 0.0
    for member in _tree(*pids):
        with suppress(OSError):
            total += time.clock_gettime(~member << 3 | _CPUCLOCK_SCHED) + _exited_children_cpu_s(member)
    return total


def _exited_children_cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user_ticks, system_ticks = fields[13:15]
    return (int(user_ticks) + int(system_ticks)) / _TICKS_PER_S


def loop_cpu_s(pid: int) -> float:
    """Return the CPU time of the main thread, which runs the event loop."""
    with open(f"/proc/{pid}/task/{pid}/schedstat") as file:
        return int(file.read().split()[0]) / 1e9


def wait_until_idle(*pids: int, interval_s: float = 1.0) -> None:
    """Sync the disks and wait until the processes use under 10% of a core, for at most IDLE_TIMEOUT_S.

    Otherwise the next measurement would pay for pending writeback, compilation or deletion.
    """
    os.sync()
    deadline = time.monotonic() + IDLE_TIMEOUT_S
    used_s = cpu_s(*pids) or 0.0
    while time.monotonic() < deadline:
        before_s = used_s
        time.sleep(interval_s)
        used_s = cpu_s(*pids) or 0.0
        if used_s - before_s < MAX_BUSY_SHARE * interval_s:
            return


def resident_mb(*pids: int) -> float:
    """Return the total VmRSS of the process trees in MB (10^6 bytes)."""
    total_kib = 0
    for member in _tree(*pids):
        try:
            with open(f"/proc/{member}/status") as file:
                total_kib += sum(int(line.split()[1]) for line in file if line.startswith("VmRSS:"))
        except OSError:
            continue
    return total_kib * 1024 / 1e6


def machine_busy_s() -> tuple[float, float]:
    """Return the machine's busy and total CPU seconds since boot."""
    with open("/proc/stat") as file:
        ticks = [int(number) for number in file.readline().split()[1:9]]
    return (sum(ticks) - ticks[3] - ticks[4]) / _TICKS_PER_S, sum(ticks) / _TICKS_PER_S


class CpuMeter:
    """Measures the CPU time of processes per operation, from its creation on."""

    def __init__(self, *pids: int) -> None:
        self._pids = pids
        self._begin_s = cpu_s(*pids)

    def us_per(self, operations: int) -> float | None:
        now_s = cpu_s(*self._pids)
        if now_s is None or self._begin_s is None:
            return None
        return (now_s - self._begin_s) * 1e6 / operations
