"""End a POSIX process group together with this process, even if this process is killed.

The watchdog is a small process that reads a pipe from this one. When the pipe closes, it kills the group.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

assert sys.platform != "win32"

WATCHDOG = "import os; os.read(0, 1); os.killpg({group}, 9)"


@contextmanager
def blocked_signals(signals: Sequence[int]) -> Iterator[None]:
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@contextmanager
def watchdog(group: int = 0) -> Iterator[subprocess.Popen[bytes]]:
    """Kill a process group when the block or this process ends. Without `group`, it is the watchdog's new group."""
    # The watchdog inherits the mask, so only SIGKILL ends it.
    with blocked_signals([*signal.valid_signals()]):
        process = subprocess.Popen(
            [sys.executable, "-ISc", WATCHDOG.format(group=group)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=0,
        )
    with process:
        try:
            yield process
        finally:
            signal_group(group or process.pid, signal.SIGKILL)
            process.kill()


def signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group, and return whether the group has a process."""
    with suppress(ProcessLookupError, PermissionError):  # macOS reports EPERM for a group of zombies
        os.killpg(group, number)
        return True
    return False
