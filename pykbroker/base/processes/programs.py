"""Splits and quotes command lines for this platform, and stops a program together with all of its child processes.

process = subprocess.Popen(split_command(line), **NEW_PROCESS_GROUP)
group = ProcessGroup(process)
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from typing import Any

if sys.platform == "win32":
    from pykbroker.base.windows.programs import NEW_PROCESS_GROUP, ProcessGroup, is_running, split_command
else:
    NEW_PROCESS_GROUP: dict[str, Any] = {"start_new_session": True}
    """The `Popen` arguments that give a program its own process group."""

    split_command = shlex.split

    class ProcessGroup:
        """A program and the processes that it started. A script, for example, may exit and leave its broker running."""

        def __init__(self, process: subprocess.Popen[bytes]) -> None:
            self._id = process.pid

        def terminate(self) -> None:
            """Request that all processes exit. Windows sends Ctrl-Break, or kills them if there is no console."""
            self._send(signal.SIGTERM)

        def kill(self) -> bool:
            """Kill all processes, and return whether any were left."""
            return self._send(signal.SIGKILL)

        def _send(self, number: int) -> bool:
            try:
                os.killpg(self._id, number)
            except (ProcessLookupError, PermissionError):  # macOS reports EPERM for a group of zombies.
                return False
            return True

    def is_running(process_id: int) -> bool:
        """Return whether a process exists. It need not be a child of this one."""
        try:
            os.kill(process_id, 0)
        except ProcessLookupError:
            return False
        except PermissionError:  # It belongs to another user.
            return True
        return True


__all__ = ["NEW_PROCESS_GROUP", "ProcessGroup", "is_running", "quote_argument", "split_command"]

NEEDS_NO_QUOTES = re.compile(r"[\w.:\\/+-]+")


def quote_argument(word: str) -> str:
    """Quote an argument for this platform's shells. Those of Windows do not support single quotes."""
    if sys.platform != "win32":
        return shlex.quote(word)
    return word if NEEDS_NO_QUOTES.fullmatch(word) else '"' + word.replace('"', '\\"') + '"'
