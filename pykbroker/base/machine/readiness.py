"""`select.poll` for sockets, including on Windows. `select.select` fails from descriptor 1,024 on."""

from __future__ import annotations

import sys
from typing import NamedTuple

if sys.platform == "win32":
    from pykbroker.base.windows.sockets import POLLHUP, POLLIN, POLLOUT, poll

    POLLRDHUP = 0
else:
    import select
    from select import POLLHUP, POLLIN, POLLOUT, poll

    POLLRDHUP: int = getattr(select, "POLLRDHUP", 0)  # Linux only.

__all__ = ["POLLIN", "POLLOUT", "poll", "readiness"]


class SocketReadiness(NamedTuple):
    """`is_readable`: a read would not block. `has_ended`: the peer sends no more, although unread data may remain."""

    is_readable: bool
    has_ended: bool


def readiness(fd: int) -> SocketReadiness:
    """Return a socket's current state without blocking."""
    poller = poll()
    poller.register(fd, POLLIN | POLLRDHUP)
    events = sum(events for _, events in poller.poll(0))
    return SocketReadiness(events != 0, bool(events & (POLLRDHUP | POLLHUP)))
