"""Listeners that print exchanges."""

from __future__ import annotations

import queue
import sys
from contextlib import suppress
from typing import Protocol

from pykbroker.cli.terminal_text import on_one_line
from pykbroker.cli.traffic.about import About, Names
from pykbroker.cli.traffic.conversation import Audience, Exchange
from pykbroker.cli.traffic.printing import request_text
from pykbroker.program_log import print_line

MAX_QUEUED_EXCHANGES = 10_000


class ExchangeView(Protocol):
    """The options of `pykbroker tap` that select exchanges and their output format."""

    output: str
    full: bool

    def takes(self, summary: About, /) -> bool: ...


class Printer(Audience):
    """Prints each exchange immediately, in the caller's thread."""

    def __init__(self, view: ExchangeView) -> None:
        self._view = view
        self._names = Names()

    def answered(self, exchange: Exchange) -> None:
        """Print an exchange that passes the filter. Raise OSError if standard output fails."""
        summary = About(exchange, self._names)
        if self._view.takes(summary):
            print(request_text(summary, self._view.output, self._view.full))
        exchange.free()


class Viewer(Audience):
    """Prints exchanges in the thread that calls `run`. It drops them rather than block a connection, and counts those."""

    def __init__(self, view: ExchangeView) -> None:
        self._printer = Printer(view)
        self._queue: queue.Queue[Exchange] = queue.Queue(MAX_QUEUED_EXCHANGES)
        self.missed = 0
        self._is_closed = False

    def answered(self, exchange: Exchange) -> None:
        if not exchange.lacks_room and not self._is_closed:
            with suppress(queue.Full):
                self._queue.put_nowait(exchange)
                return
        exchange.free()
        self.missed += 1

    def run(self) -> None:
        """Print exchanges until KeyboardInterrupt, or until standard output raises OSError."""
        while True:
            self._printer.answered(self._queue.get())
            if self._queue.empty():
                sys.stdout.flush()
                if self.missed:
                    dropped, self.missed = self.missed, 0
                    say_of_tap(f"output is too slow: {dropped} exchanges were not shown")

    def close(self) -> None:
        """Discard the queued exchanges and all later ones."""
        self._is_closed = True
        with suppress(queue.Empty):
            while True:
                self._queue.get_nowait().free()


def say_of_tap(text: str) -> None:
    """Print a message about the tool itself to stderr. A closed pipe (`tap 2>&1 | less`) must not affect the clients."""
    print_line(sys.stderr, f"pykbroker: {on_one_line(text)}")
