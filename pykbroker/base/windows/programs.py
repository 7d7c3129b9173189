"""Process groups on Windows; see pykbroker/base/processes/programs.py."""

from __future__ import annotations

import ctypes
import signal
import subprocess
import sys
from ctypes import wintypes
from typing import Any

assert sys.platform == "win32"

NEW_PROCESS_GROUP: dict[str, Any] = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}

ACCOUNTING, LIMITS = 1, 9
KILL_ON_JOB_CLOSE = 0x2000
SYNCHRONIZE, WAIT_TIMEOUT, ACCESS_DENIED = 0x10_0000, 258, 5

KERNEL = ctypes.WinDLL("kernel32", use_last_error=True)
HANDLE, DWORD = wintypes.HANDLE, wintypes.DWORD
KERNEL.CreateJobObjectW.restype = KERNEL.OpenProcess.restype = HANDLE
KERNEL.WaitForSingleObject.argtypes = HANDLE, DWORD
KERNEL.CloseHandle.argtypes = (HANDLE,)
KERNEL.AssignProcessToJobObject.argtypes = HANDLE, HANDLE
KERNEL.TerminateJobObject.argtypes = HANDLE, wintypes.UINT
KERNEL.SetInformationJobObject.argtypes = HANDLE, ctypes.c_int, ctypes.c_void_p, DWORD
KERNEL.QueryInformationJobObject.argtypes = (*KERNEL.SetInformationJobObject.argtypes, ctypes.c_void_p)

command_line_to_argv = ctypes.WinDLL("shell32").CommandLineToArgvW
command_line_to_argv.argtypes, command_line_to_argv.restype = (
    (wintypes.LPCWSTR, ctypes.c_void_p),
    ctypes.POINTER(wintypes.LPWSTR),
)


class Limits(ctypes.Structure):
    """A JOBOBJECT_EXTENDED_LIMIT_INFORMATION, of which only the flags are used."""

    _fields_ = (("times", ctypes.c_int64 * 2), ("flags", DWORD), ("rest", ctypes.c_size_t * 15))


class Accounting(ctypes.Structure):
    """A JOBOBJECT_BASIC_ACCOUNTING_INFORMATION."""

    _fields_ = (
        ("times", ctypes.c_int64 * 4),
        ("page_faults", DWORD),
        ("processes", DWORD),
        ("running", DWORD),
        ("terminated", DWORD),
    )


class ProcessGroup:
    """A job object, which Windows terminates when this process exits."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._id = process.pid
        self._job = KERNEL.CreateJobObjectW(None, None)
        limits = Limits(flags=KILL_ON_JOB_CLOSE)
        KERNEL.SetInformationJobObject(self._job, LIMITS, ctypes.byref(limits), ctypes.sizeof(limits))
        KERNEL.AssignProcessToJobObject(self._job, int(process._handle))  # type: ignore[attr-defined]

    def terminate(self) -> None:
        if not KERNEL.GenerateConsoleCtrlEvent(signal.CTRL_BREAK_EVENT, self._id):
            self.kill()

    def kill(self) -> bool:
        accounting = Accounting()
        KERNEL.QueryInformationJobObject(
            self._job, ACCOUNTING, ctypes.byref(accounting), ctypes.sizeof(accounting), None
        )
        KERNEL.TerminateJobObject(self._job, 1)
        return bool(accounting.running)


def is_running(process_id: int) -> bool:
    process = KERNEL.OpenProcess(SYNCHRONIZE, False, process_id)
    if process is None:
        return ctypes.get_last_error() == ACCESS_DENIED
    try:
        return bool(KERNEL.WaitForSingleObject(process, 0) == WAIT_TIMEOUT)
    finally:
        KERNEL.CloseHandle(process)


def split_command(line: str) -> list[str]:
    """Split a command line by the rules of Windows. An empty line has no words; Windows would return this program."""
    count = ctypes.c_int()
    words = command_line_to_argv(line, ctypes.byref(count))
    return [word or "" for word in words[: count.value]] if line.strip() else []
