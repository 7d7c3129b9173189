"""The standard streams on Windows. Pipes and consoles cannot be polled there, so threads do the reading and writing.

A console accepts all of Unicode. Pipes and files use the console's code page, as other programs do, unless
PYTHONIOENCODING or PYTHONUTF8 is set.
"""

from __future__ import annotations

import atexit
import ctypes
import io
import msvcrt
import os
import sys
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread

assert sys.platform == "win32"

STDERR = 2
PIPE = 3  # A result of GetFileType.
MAX_LINE_BYTES = 1 << 20  # Longer lines are returned in pieces.
POLL_INTERVAL_S = 0.5
WRITE_TIMEOUT_S = 0.05
"""How long a write waits for a stalled reader. A console stalls while the user selects text in it."""

CONTROLS = bytes({*range(32), 127} - {*b"\t\n\r\f\x1b"})
"""Control characters that do not occur in text."""

FILE_PIPE_LOCAL_INFORMATION, CLOSING = 24, 4


class WorkerThread:
    """A daemon thread that runs jobs one at a time."""

    def __init__(self) -> None:
        self._jobs: SimpleQueue[tuple[Future[bytes], Callable[[], bytes]]] = SimpleQueue()
        Thread(target=self._run, daemon=True).start()

    def submit(self, work: Callable[[], bytes]) -> Future[bytes]:
        result: Future[bytes] = Future()
        self._jobs.put((result, work))
        return result

    def _run(self) -> None:
        while True:
            result, work = self._jobs.get()
            try:
                result.set_result(work())
            except Exception as error:
                result.set_exception(error)


class Writer:
    """A writer for one descriptor that blocks for at most WRITE_TIMEOUT_S."""

    def __init__(self, fd: int) -> None:
        self._file = open(fd, "wb", buffering=0, closefd=False)  # noqa: SIM115 - it stays open
        self._worker = WorkerThread()
        self._pending: Future[bytes] | None = None
        atexit.register(self._finish)

    def write(self, data: bytes) -> bool:
        if self._pending is not None and not self._pending.done():
            return False
        self._pending = self._worker.submit(lambda: self._write_all(data))
        try:
            return not self._pending.result(WRITE_TIMEOUT_S)
        except TimeoutError:
            return True  # The thread finishes the write when the reader resumes.
        except OSError:
            return False

    def _finish(self) -> None:
        """Wait briefly for the last write, which may explain why the process exits."""
        if self._pending is not None:
            with suppress(OSError, TimeoutError):
                self._pending.result(POLL_INTERVAL_S)

    def _write_all(self, data: bytes) -> bytes:
        while data:
            data = data[self._file.write(data) or 0 :]
        return data


writers: dict[int, Writer] = {}


def write_now(fd: int, data: bytes) -> bool:
    """Write without blocking. Return False if the write fails or an earlier one is still waiting for the reader."""
    if fd not in writers:
        writers[fd] = Writer(fd)
    return writers[fd].write(data)


def code_page() -> str:
    """Return the console's code page, or the system's if there is no console."""
    number = ctypes.windll.kernel32.GetConsoleOutputCP()
    return f"cp{number}" if number else "oem"


def use_console_code_page() -> None:
    """Switch the standard streams that are not a console to the console's code page."""
    if "PYTHONIOENCODING" in os.environ or sys.flags.utf8_mode:
        return
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not stream.isatty():
            stream.reconfigure(encoding=code_page())


def to_utf8(line: bytes) -> bytes:
    """Convert a line from another program to UTF-8. Binary data is left unchanged, because a record can hold any bytes."""
    try:
        line.decode()
    except UnicodeDecodeError:
        if len(line.translate(None, CONTROLS)) == len(line):
            return line.decode(sys.stdin.encoding, "surrogateescape").encode("utf-8", "surrogateescape")
    return line


def stdin_reader(meanwhile: Callable[[], None]) -> Callable[[int], bytes]:
    worker, file = WorkerThread(), open(sys.stdin.fileno(), "rb", buffering=0, closefd=False)  # noqa: SIM115
    partial = b""  # The start of an incomplete line.

    def read_some(max_bytes: int) -> bytes:
        piece = worker.submit(lambda: file.read(max_bytes) or b"")
        while True:
            try:
                return piece.result(POLL_INTERVAL_S)
            except TimeoutError:
                meanwhile()

    def read_lines(max_bytes: int) -> bytes:
        nonlocal partial
        while True:
            piece = read_some(max_bytes)
            partial += piece
            end = partial.rfind(b"\n") + 1
            if not piece or len(partial) > MAX_LINE_BYTES:
                end = len(partial)
            if end or not piece:
                lines, partial = partial[:end], partial[end:]
                return b"\n".join(map(to_utf8, lines.split(b"\n")))

    is_pipe = ctypes.windll.kernel32.GetFileType(ctypes.c_void_p(msvcrt.get_osfhandle(file.fileno()))) == PIPE
    return read_lines if is_pipe else read_some


async def read_stdin() -> bytes:
    import trio  # noqa: PLC0415

    return await trio.to_thread.run_sync(os.read, sys.stdin.fileno(), 4096, abandon_on_cancel=True)


def inherited_fd(number: int) -> int:
    """Return a descriptor for a standard stream or an inherited handle, or raise OSError."""
    return number if number <= STDERR else msvcrt.open_osfhandle(number, os.O_WRONLY)


def has_reader(fd: int) -> bool:
    """Return whether the read end of a pipe is open. Return True for anything but a pipe."""
    state, status = (ctypes.c_ulong * 10)(), (ctypes.c_size_t * 2)()
    failed = ctypes.windll.ntdll.NtQueryInformationFile(
        ctypes.c_void_p(msvcrt.get_osfhandle(fd)),
        status,
        state,
        ctypes.sizeof(state),
        FILE_PIPE_LOCAL_INFORMATION,
    )
    return bool(failed) or state[8] != CLOSING
