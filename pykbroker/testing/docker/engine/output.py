"""The output of a container, which `docker logs` and `docker attach` read."""

from __future__ import annotations

import threading
import time
from collections import deque
from datetime import UTC, datetime
from itertools import islice
from typing import NamedTuple

STDOUT, STDERR = 1, 2
MAX_BYTES = 16 * 1024 * 1024  # per container; older lines are dropped
LINE_OVERHEAD_BYTES = 100


def timestamp(seconds: float | None) -> str:
    """Format a Unix time as Docker does. None is Go's zero time."""
    if seconds is None:
        return "0001-01-01T00:00:00Z"
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")


class Line(NamedTuple):
    stream: int
    time: float
    data: bytes


class Output:
    """Numbered lines. Each write notifies `changed`, which readers hold while they read."""

    def __init__(self, changed: threading.Condition) -> None:
        self._changed = changed
        self._lines: deque[Line] = deque()
        self._bytes = 0
        self.end = 0
        """The number of the next line."""

    def write(self, stream: int, data: bytes) -> None:
        with self._changed:
            for line in data.splitlines(keepends=True):
                self._lines.append(Line(stream, time.time(), line))
                self._bytes += len(line) + LINE_OVERHEAD_BYTES
                self.end += 1
            while self._bytes > MAX_BYTES:
                self._bytes -= len(self._lines.popleft().data) + LINE_OVERHEAD_BYTES
            self._changed.notify_all()

    def print(self, text: str, stream: int = STDOUT) -> None:
        self.write(stream, f"{text}\n".encode(errors="replace"))

    def read(self, start: int) -> list[Line]:
        """Return the lines from number `start` on."""
        return [*islice(reversed(self._lines), max(0, self.end - start))][::-1]
