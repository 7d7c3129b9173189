"""Stop signals and the open file limit of the current process.

On Windows, console events take the place of signals. The exit codes are:

    SIGTERM   0     a service manager; on Windows Ctrl-Break, the only event that one program can send to another
    SIGINT    130   Ctrl-C
    SIGHUP    129   the terminal was closed; on Windows a closed window or the end of the session

A server without a terminal ignores SIGHUP (service.py).
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

from pykbroker.base.program_log import get_logger

if TYPE_CHECKING or sys.platform != "win32":
    import resource

logger = get_logger(__name__)

MACOS_OPEN_FILE_LIMITS = (245_760, 24_576, 10_240)
"""Limits to try on macOS, which starts at 256 and reports an unlimited hard limit, but rejects or ignores that value."""

SIGNAL_CHECK_INTERVAL_S = 1.0
"""The longest that a main thread without an event loop may block.

The kernel can deliver a signal to any thread, but only the main thread runs its handler, and nothing wakes
that thread for it.
"""

OnStop = Callable[[int], object]
"""Receives the exit code. It can be called at any time, from a signal handler or from another thread."""

if sys.platform == "win32":
    from pykbroker.base.windows.stop_signals import (
        block_stop_signals,
        handle_stop_signals,
        unblock_stop_signals,
    )
else:
    EXIT_CODES = {signal.SIGTERM: 0, signal.SIGINT: 128 + signal.SIGINT, signal.SIGHUP: 128 + signal.SIGHUP}

    @contextmanager
    def handle_stop_signals(notify: OnStop) -> Iterator[None]:
        """Call `notify` for each stop signal. Use it in the main thread only. An ignored signal (nohup) stays ignored."""

        def handle(number: int, _frame: object) -> None:
            notify(EXIT_CODES[signal.Signals(number)])

        before = {number: signal.getsignal(number) for number in EXIT_CODES}
        handled = [number for number, handler in before.items() if handler != signal.SIG_IGN]
        for number in handled:
            signal.signal(number, handle)
        try:
            yield
        finally:
            for number in handled:
                signal.signal(number, before[number])

    @contextmanager
    def block_stop_signals() -> Iterator[None]:
        """Delay stop signals until `unblock_stop_signals` is called or the block ends."""
        signal.pthread_sigmask(signal.SIG_BLOCK, EXIT_CODES)
        try:
            yield
        finally:
            unblock_stop_signals()

    def unblock_stop_signals() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, EXIT_CODES)


__all__ = [
    "SIGNAL_CHECK_INTERVAL_S",
    "block_stop_signals",
    "exit_code_queue",
    "handle_stop_signals",
    "raise_open_files_limit",
    "unblock_stop_signals",
]


class _ExitCodeQueue(SimpleQueue[int]):
    """A queue whose unlimited `get` wakes up regularly, so that Python runs the pending signal handlers."""

    def get(self, block: bool = True, timeout: float | None = None) -> int:
        while block and timeout is None:
            with suppress(Empty):
                return super().get(timeout=SIGNAL_CHECK_INTERVAL_S)
        return super().get(block, timeout)


@contextmanager
def exit_code_queue() -> Iterator[SimpleQueue[int]]:
    """Yield a queue that receives the exit code of a stop signal, for a main thread without an event loop.

    Other threads may put an exit code there too.
    """
    # A threading.Event would deadlock if the signal arrived just as the thread starts to wait.
    exit_codes = _ExitCodeQueue()
    with handle_stop_signals(exit_codes.put):
        yield exit_codes


def raise_open_files_limit(wanted: int | None = None) -> None:
    """Raise the open file limit to `wanted`, or as far as allowed: a thousand partitions and clients need more than 1024."""
    if sys.platform == "win32":
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for allowed in (
        MACOS_OPEN_FILE_LIMITS if hard == resource.RLIM_INFINITY else (hard, *MACOS_OPEN_FILE_LIMITS)
    ):
        limit = min(allowed, wanted or allowed)
        if soft == hard or 0 < limit <= soft:
            return
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return
    logger.warning(
        "Cannot raise the open file limit above %d, which allows only few clients and partitions", soft
    )
