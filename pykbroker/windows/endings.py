"""How a process hears from its console, or from the program that has started it, that it is to end.

Python's own signals come too late: the system ends the process as soon as it has been told of a closed window, and a thread
that waits for a lock hears no Ctrl-C. So this listens to the console itself, in the thread in which the system tells it.

No program can send another one a signal that has no console. Whoever starts a broker with ENDS_WITH_STDIN in its environment
ends it by closing its standard input, which also happens when that program dies.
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
PATIENCE_S = 1.0
HANGUP = 129  # a closed window, the end of the session, or that of the machine

Handler = ctypes.WINFUNCTYPE(wintypes.BOOL, wintypes.DWORD)
set_handler = ctypes.WinDLL("kernel32", use_last_error=True).SetConsoleCtrlHandler
handlers: list[object] = []
"""The system knows them by their addresses alone."""

told_of_stdin: list[Callable[[int], object]] = []
stdin_has_ended = threading.Event()


@contextmanager
def endings_heard(tell: Callable[[int], object]) -> Iterator[None]:
    is_last = False

    def hear(event: int) -> bool:
        nonlocal is_last
        is_last = event not in EXIT_CODES
        tell(EXIT_CODES.get(event, HANGUP))
        if is_last:
            threading.Event().wait()  # when this returns, the process is gone; the system waits for some seconds
        return True

    handler = Handler(hear)
    handlers.append(handler)
    set_handler(handler, True)
    if os.environ.pop(ENDS_WITH_STDIN, None):
        threading.Thread(target=hear_end_of, args=(taken_stdin(),), daemon=True).start()
    told_of_stdin.append(tell)
    if stdin_has_ended.is_set():
        tell(0)
    try:
        yield
    finally:
        told_of_stdin.remove(tell)
        if not is_last:  # else the system has its list of handlers locked
            set_handler(handler, False)
            handlers.remove(handler)


def end_hung_waits() -> None:
    """Ctrl-C also ends a command whose main thread waits for a lock or a socket: there Python tells it of no signal."""
    main = threading.main_thread().ident
    assert main is not None

    def place() -> tuple[int, int]:
        frame = sys._current_frames()[main]
        return id(frame), frame.f_lasti

    def end_if_still_at(before: tuple[int, int]) -> None:
        if place() == before:
            os._exit(EXIT_CODES[CTRL_C])

    def hear(event: int) -> bool:
        if event == CTRL_C:
            timer = threading.Timer(PATIENCE_S, end_if_still_at, (place(),))
            timer.daemon = True
            timer.start()
        return False  # Python is to hear it, too

    handler = Handler(hear)
    handlers.append(handler)
    set_handler(handler, True)


def taken_stdin() -> int:
    """A descriptor of its own for the standard input, which reads from nowhere from now on.

    While a thread waits to read a pipe, whoever else asks anything of that pipe waits, too. Libraries ask what kind of file
    the standard input is when they are loaded, and Python does at its end.
    """
    own, nowhere = os.dup(0), os.open(os.devnull, os.O_RDONLY)
    os.dup2(nowhere, 0)
    os.close(nowhere)
    return own


def hear_end_of(stdin: int) -> None:
    """Once in a process, whose broker may begin anew meanwhile."""
    while os.read(stdin, 4096):
        pass
    stdin_has_ended.set()
    for tell in [*told_of_stdin]:
        tell(0)


@contextmanager
def endings_held_back() -> Iterator[None]:
    """Processes that are started here end with this one anyway."""
    yield


def let_endings_through() -> None: ...
