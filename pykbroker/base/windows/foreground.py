"""Running a command in the foreground on Windows; see pykbroker/base/processes/foreground.py.

The command shares this process's console, so it receives Ctrl-C itself. It runs in a job object, which Windows
terminates when this process exits.
"""

from __future__ import annotations

import ctypes
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from ctypes import wintypes

assert sys.platform == "win32"

from pykbroker.base.windows.programs import ProcessGroup  # noqa: E402
from pykbroker.base.windows.stop_signals import handle_stop_signals  # noqa: E402

CREATE_SUSPENDED = 0x4
resume_process = ctypes.WinDLL("ntdll").NtResumeProcess
resume_process.argtypes = (wintypes.HANDLE,)


def run_in_foreground(
    command: Sequence[str], environ: Mapping[str, str], on_start: Callable[[], object]
) -> int:
    # CreateProcess does not find npm.cmd or mvn.cmd by itself.
    program = shutil.which(command[0]) or command[0]
    with handle_stop_signals(lambda _exit_code: None):
        # It is suspended until it is in the job, so that none of its children can start outside the job.
        process = subprocess.Popen([program, *command[1:]], env=environ, creationflags=CREATE_SUSPENDED)
        job = ProcessGroup(process)
        try:
            resume_process(int(process._handle))  # type: ignore[attr-defined]
            on_start()
            return ctypes.c_int32(process.wait()).value  # sys.exit() takes a signed number
        finally:
            job.kill()
