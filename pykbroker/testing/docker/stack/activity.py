"""What clients did while a command ran: whether any connected, and which requests failed."""

from __future__ import annotations

import threading

from pykbroker.errors import shorten
from pykbroker.testing.requests import Request

ROUTINE_ERRORS = {"MEMBER_ID_REQUIRED"}  # part of every first JoinGroup
MAX_KINDS = 30
MAX_LINE = 300


class Activity:
    """A summary of requests in bounded memory. Any thread may add to it."""

    def __init__(self) -> None:
        self.has_clients = False
        self._failures: dict[str, int] = {}  # the most recent last
        self._omitted = 0
        self._lock = threading.Lock()

    def clear(self) -> None:
        with self._lock:
            self.has_clients = False
            self._failures = {}
            self._omitted = 0

    def add(self, request: Request) -> None:
        if request.is_from_broker:
            return
        self.has_clients = True
        if not ROUTINE_ERRORS.issuperset(request.errors):
            line = shorten(repr(request)[1:-1], MAX_LINE)
            with self._lock:
                self._failures[line] = self._failures.pop(line, 0) + 1
                if len(self._failures) > MAX_KINDS:
                    oldest = next(iter(self._failures))
                    self._omitted += self._failures.pop(oldest)

    def failed_requests(self) -> list[str]:
        """Return one line for each of the most recent kinds of failed request, with its count."""
        with self._lock:
            lines = [
                line if count == 1 else f"{line} ({count} times)" for line, count in self._failures.items()
            ]
            return [f"... {self._omitted} earlier requests", *lines] if self._omitted else lines
