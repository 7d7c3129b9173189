"""A progress line for operations that take more than a second. It appears only on a terminal.

Operations that take minutes can also print occasional lines elsewhere, so that a CI log shows that they are running.
"""

from __future__ import annotations

import sys

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.terminal import display_width, escape_line, terminal_width

UPDATE_INTERVAL_MS = 1000
LOG_INTERVAL_MS = 15_000


class Progress:
    """A context manager that erases its line on exit. With `in_logs`, it also reports if there is no terminal."""

    def __init__(self, *, in_logs: bool = False) -> None:
        self._in_logs = in_logs
        self._clock = SystemClock()
        self._next_ms = self._clock.monotonic_ms() + UPDATE_INTERVAL_MS
        self._width = 0

    def begin(self, text: str) -> None:
        """Show a message at once, for a long phase with nothing to count."""
        if sys.stderr.isatty():
            self._show(text)
        elif self._in_logs:
            print(text, file=sys.stderr, flush=True)

    def update(self, text: str) -> None:
        """Update the line, at most once a second on a terminal and less often in a log."""
        now_ms = self._clock.monotonic_ms()
        if now_ms < self._next_ms:
            return
        if sys.stderr.isatty():
            self._next_ms = now_ms + UPDATE_INTERVAL_MS
            self._show(text)
        elif self._in_logs:
            self._next_ms = now_ms + LOG_INTERVAL_MS
            print(text, file=sys.stderr, flush=True)

    def notice(self, text: str) -> None:
        """Print a line that stays."""
        self._erase()
        print(escape_line(text), file=sys.stderr, flush=True)

    def _erase(self) -> None:
        if self._width:
            self._show("")
            sys.stderr.write("\r")

    def _show(self, text: str) -> None:
        """Show the text, truncated to the terminal's width, because a wrapped line could not be erased."""
        columns = (terminal_width(sys.stderr) or len(text) + 1) - 1
        text = text[:columns]
        while display_width(text) > columns:
            text = text[:-1]
        self._width = min(max(self._width, len(text)), columns)
        sys.stderr.write(f"\r{text.ljust(self._width)}")
        sys.stderr.flush()

    def __enter__(self) -> Progress:
        return self

    def __exit__(self, *_: object) -> None:
        self._erase()
