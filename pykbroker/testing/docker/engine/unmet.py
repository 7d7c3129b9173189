"""What clients and containers asked for and did not get. `run` lists it if the command fails."""

from __future__ import annotations

import threading

from pykbroker.errors import shorten

MAX_ENTRIES = 30
MAX_LINE = 400


class UnmetRequests:
    """The most recent distinct entries. Any thread may add one."""

    def __init__(self) -> None:
        self._lines: dict[str, None] = {}
        self._lock = threading.Lock()

    def add(self, line: str) -> bool:
        """Add an entry, and return whether it is new."""
        line = shorten(" ".join(line.split()), MAX_LINE)
        with self._lock:
            is_new = line not in self._lines
            self._lines[line] = None
            if len(self._lines) > MAX_ENTRIES:
                del self._lines[next(iter(self._lines))]
        return is_new

    def lines(self) -> list[str]:
        with self._lock:
            return [*self._lines]
