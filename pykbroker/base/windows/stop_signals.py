"""Shutdown requests on Windows, from the console or from the parent process.

Python's signal handlers run too late: Windows terminates the process as soon as the handler for a closed window
returns, and a thread that waits for a lock does not see Ctrl-C. So this module installs its own console control
handler, which Windows calls in a new thread.

A process without a console cannot receive signals. A parent therefore sets PYKBROKER_ENDS_WITH_STDIN, and stops the
broker by closing its standard input. That also happens when the parent dies.
"""

from __future__ import annotations

import ctypes
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import wintypes

ENDS_WITH_STDIN = "PYKBROKER_ENDS_WITH_STDIN"

assert sys.platform == "win32"

CTRL_C, CTRL_BREAK = 0, 1
EXIT_CODES = {CTRL_C: 130, CTRL_BREAK: 0}
INTERRUPT_TIMEOUT_S = 1.0
HANGUP = 129  # The window was closed, the user logged off, or the machine is shutting down.

Handler = ctypes.WINFUNCTYPE(wintypes.BOOL, wintypes.DWORD)
set_handler = ctypes.WinDLL("kernel32", use_last_error=True).SetConsoleCtrlHandler
handlers: list[object] = []
"""Keeps the handlers alive, because Windows holds only their addresses."""

stdin_listeners: list[Callable[[int], object]] = []
stdin_closed = threading.Event()


@contextmanager
def handle_stop_signals(notify: Callable[[int], object]) -> Iterator[None]:
    is_terminating = False

    def on_event(event: int) -> bool:
        nonlocal is_terminating
        is_terminating = event not in EXIT_CODES
        notify(EXIT_CODES.get(event, HANGUP))
        if is_terminating:
            # Windows terminates the process when this returns, or after a few seconds.
            threading.Event().wait()
        return True

    handler = Handler(on_event)
    handlers.append(handler)
    set_handler(handler, True)
    if os.environ.pop(ENDS_WITH_STDIN, None):
        threading.Thread(target=watch_stdin, args=(detach_stdin(),), daemon=True).start()
    stdin_listeners.append(notify)
    if stdin_closed.is_set():
        notify(0)
    try:
        yield
    finally:
        stdin_listeners.remove(notify)
        if not is_terminating:  # Otherwise Windows holds the lock on its list of handlers.
            set_handler(handler, False)
            handlers.remove(handler)


def exit_on_blocked_ctrl_c() -> None:
    """Make Ctrl-C exit the process even if the main thread is blocked on a lock or socket, where Python runs no handler."""
    main = threading.main_thread().ident
    assert main is not None

    def main_position() -> tuple[int, int]:
        frame = sys._current_frames()[main]
        return id(frame), frame.f_lasti

    def exit_if_still_at(before: tuple[int, int]) -> None:
        if main_position() == before:
            os._exit(EXIT_CODES[CTRL_C])

    def on_event(event: int) -> bool:
        if event == CTRL_C:
            timer = threading.Timer(INTERRUPT_TIMEOUT_S, exit_if_still_at, (main_position(),))
            timer.daemon = True
            timer.start()
        return False  # Let Python's handler run too.

    handler = Handler(on_event)
    handlers.append(handler)
    set_handler(handler, True)


def detach_stdin() -> int:
    """Move standard input to a private descriptor and return it. Descriptor 0 then reads from the null device.

    While one thread is blocked reading a pipe, every other operation on that pipe blocks too. Libraries query the file
    type of standard input when they are imported, and Python does so at exit.
    """
    own, null = os.dup(0), os.open(os.devnull, os.O_RDONLY)
    os.dup2(null, 0)
    os.close(null)
    return own


def watch_stdin(stdin: int) -> None:
    """Notify the listeners when standard input closes. This runs once per process, even if the broker restarts."""
    while os.read(stdin, 4096):
        pass
    stdin_closed.set()
    for notify in [*stdin_listeners]:
        notify(0)


@contextmanager
def block_stop_signals() -> Iterator[None]:
    """Do nothing: children that start in this block exit with this process anyway."""
    yield


def unblock_stop_signals() -> None: ...
