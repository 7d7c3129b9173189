"""Listeners that print exchanges."""

from __future__ import annotations

import queue
import sys
from contextlib import suppress
from typing import Protocol

from pykbroker.base.processes.this_process import SIGNAL_CHECK_INTERVAL_S
from pykbroker.base.program_log import print_line
from pykbroker.base.text.terminal import escape_line
from pykbroker.tools.traffic.conversation import Exchange, ExchangeListener
from pykbroker.tools.traffic.formatting import format_exchange
from pykbroker.tools.traffic.summary import ExchangeSummary, TopicNameCache

MAX_QUEUED_EXCHANGES = 10_000


class ExchangeView(Protocol):
    """The options of `pykbroker tap` that select exchanges and their output format."""

    output: str
    full: bool

    def matches(self, summary: ExchangeSummary, /) -> bool: ...


class Printer(ExchangeListener):
    """Prints each exchange immediately, in the caller's thread."""

    def __init__(self, view: ExchangeView) -> None:
        self._view = view
        self._names = TopicNameCache()

    def on_response(self, exchange: Exchange) -> None:
        """Print an exchange that passes the filter. Raise OSError if standard output fails."""
        summary = ExchangeSummary(exchange, self._names)
        if self._view.matches(summary):
            print(format_exchange(summary, self._view.output, self._view.full))
        exchange.free()


class Viewer(ExchangeListener):
    """Prints exchanges in the thread that calls `run`. It drops them rather than block a connection, and counts those."""

    def __init__(self, view: ExchangeView) -> None:
        self._printer = Printer(view)
        self._queue: queue.Queue[Exchange] = queue.Queue(MAX_QUEUED_EXCHANGES)
        self.dropped = 0
        self._is_closed = False

    def on_response(self, exchange: Exchange) -> None:
        if not exchange.is_over_budget and not self._is_closed:
            with suppress(queue.Full):
                self._queue.put_nowait(exchange)
                return
        exchange.free()
        self.dropped += 1

    def run(self) -> None:
        """Print exchanges until KeyboardInterrupt, or until standard output raises OSError."""
        while True:
            try:
                exchange = self._queue.get(timeout=SIGNAL_CHECK_INTERVAL_S)
            except queue.Empty:
                continue
            self._printer.on_response(exchange)
            if self._queue.empty():
                sys.stdout.flush()
                if self.dropped:
                    dropped, self.dropped = self.dropped, 0
                    print_notice(f"output is too slow: {dropped} exchanges were not shown")

    def close(self) -> None:
        """Discard the queued exchanges and all later ones."""
        self._is_closed = True
        with suppress(queue.Empty):
            while True:
                self._queue.get_nowait().free()


def print_notice(text: str) -> None:
    """Print a message about the tool itself to stderr. A closed pipe (`tap 2>&1 | less`) must not affect the clients."""
    print_line(sys.stderr, f"pykbroker: {escape_line(text)}")
