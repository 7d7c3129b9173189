"""A replacement for `select.poll`, for sockets only, built on WSAPoll."""

from __future__ import annotations

import ctypes
import sys

assert sys.platform == "win32"

POLLERR, POLLHUP, POLLOUT, POLLIN = 0x1, 0x2, 0x10, 0x300
SLICE_MS = 100
"""The longest that a signal can be delayed, because signals do not interrupt WSAPoll."""

wsa_poll = ctypes.WinDLL("ws2_32").WSAPoll


class PollFd(ctypes.Structure):
    """A WSAPOLLFD."""

    _fields_ = [("fd", ctypes.c_size_t), ("events", ctypes.c_short), ("revents", ctypes.c_short)]


class poll:  # Named like select.poll.
    """The subset of `select.poll` that pykbroker uses."""

    def __init__(self) -> None:
        self._registered: dict[int, int] = {}

    def register(self, fd: int, events: int) -> None:
        self._registered[fd] = events

    def poll(self, timeout_ms: float | None = None) -> list[tuple[int, int]]:
        """Return the descriptor and the events of each ready socket."""
        sockets = (PollFd * len(self._registered))(
            *[PollFd(fd, events) for fd, events in self._registered.items()]
        )
        left_ms = float("inf") if timeout_ms is None else timeout_ms
        while True:
            count = wsa_poll(sockets, len(sockets), round(min(left_ms, SLICE_MS)))
            if count < 0:
                raise ctypes.WinError(ctypes.GetLastError())
            left_ms -= SLICE_MS
            if count or left_ms <= 0:
                return [(each.fd, each.revents) for each in sockets if each.revents]
