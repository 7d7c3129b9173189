"""Memory, file, disk and CPU statistics of this process. Linux provides them in /proc; other systems provide fewer."""

from __future__ import annotations

import gc
import os
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.files import max_open_files

PROC = "/proc/self"
SCHEDULER_STATS = "/proc/thread-self/schedstat"
KIB = 1024


class ProcessStats(NamedTuple):
    """`disk_read` and `disk_written` count bytes of actual disk I/O. A value is None if the system does not report it."""

    cpu_s: float
    threads: int
    max_files: int
    open_files: int | None
    memory_bytes: int | None
    disk_read: int | None
    disk_written: int | None


def process_stats() -> ProcessStats:
    """Return the current statistics. With very many open files this takes several milliseconds."""
    memory, disk = read_proc_fields(f"{PROC}/status"), read_proc_fields(f"{PROC}/io")
    open_files = None
    with suppress(OSError):
        open_files = len(os.listdir(f"{PROC}/fd"))
    return ProcessStats(
        cpu_s=time.process_time(),
        threads=threading.active_count(),
        max_files=max_open_files(),
        open_files=open_files,
        memory_bytes=memory["VmRSS"] * KIB if "VmRSS" in memory else None,
        disk_read=disk.get("read_bytes"),
        disk_written=disk.get("write_bytes"),
    )


def read_proc_fields(path: str) -> Mapping[str, int]:
    """Parse a file of lines such as `VmRSS: 1234 kB`. Return an empty mapping if it cannot be read."""
    fields: dict[str, int] = {}
    with suppress(OSError), open(path) as lines:
        for line in lines:
            name, _, rest = line.partition(":")
            number = rest.split()[:1]
            if number and number[0].isdecimal():
                fields[name] = int(number[0])
    return fields


def thread_busy_s() -> float:
    """Return how long this thread has run, and on Linux also waited for a CPU, as it does on a crowded machine."""
    queued_ns = 0
    with suppress(OSError, ValueError, IndexError), open(SCHEDULER_STATS, "rb") as file:
        queued_ns = int(file.read().split()[1])
    return time.thread_time() + queued_ns / 1e9


class IdleMeter:
    """Measures the fraction of time that a thread is idle, over intervals of at least one second."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last_sample = clock.monotonic_ms(), thread_busy_s()
        self._idle_fraction = 1.0

    def idle_fraction(self) -> float:
        """Return the idle fraction, from 0 to 1. Call it in the thread that is measured."""
        now_ms = self._clock.monotonic_ms()
        busy_s = thread_busy_s()
        before_ms, before_s = self._last_sample
        if now_ms - before_ms >= 1000:
            busy_fraction = (busy_s - before_s) / ((now_ms - before_ms) / 1000)
            self._idle_fraction = min(1.0, max(0.0, 1 - busy_fraction))
            self._last_sample = now_ms, busy_s
        return self._idle_fraction


class GcTimer:
    """Counts the runs of Python's garbage collector, and their duration, between `start` and `stop`."""

    def __init__(self, clock: Clock) -> None:
        self._work_ns = clock.work_ns
        self._started_ns = 0
        self.runs = 0
        self.ns = 0

    def start(self) -> None:
        gc.callbacks.append(self._on_collection)

    def stop(self) -> None:
        gc.callbacks.remove(self._on_collection)

    def _on_collection(self, phase: str, _info: object) -> None:
        if phase == "start":
            self._started_ns = self._work_ns()
        else:
            self.runs += 1
            self.ns += self._work_ns() - self._started_ns
