"""Connections that have not yet completed their TLS handshake or SASL authentication.

Anyone can open thousands of connections and send nothing. So each has AUTHENTICATION_TIMEOUT_MS for both steps. When
connections or file descriptors run out, the oldest are evicted first, because a legitimate client would have finished.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

import trio

from pykbroker.machine.clock import Clock

AUTHENTICATION_TIMEOUT_MS = 10_000
CHECK_INTERVAL_S = 1.0

CloseCallback = Callable[[], bool]
"""Closes a connection. It returns False and does nothing if the connection has authenticated in the meantime."""


class PendingConnections:
    """The pending connections of one listener, by file descriptor and in order of arrival."""

    def __init__(self, clock: Clock) -> None:
        self._now_ms = clock.monotonic_ms
        self._connections: OrderedDict[int, tuple[int, CloseCallback]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._connections)

    def add(self, fd: int, close: CloseCallback) -> None:
        """Add a connection or replace its callback. A known connection keeps its position and deadline."""
        since_ms = self._connections[fd][0] if fd in self._connections else self._now_ms()
        self._connections[fd] = since_ms, close

    def remove(self, fd: int) -> None:
        self._connections.pop(fd, None)

    def evict(self, count: int) -> bool:
        """Close the `count` oldest pending connections, and return whether any was closed."""
        before = count
        while count and self._connections:
            count -= self._connections.popitem(last=False)[1][1]()
        return count < before

    async def run(self) -> None:
        """Close the connections that time out, until cancelled."""
        while True:
            await trio.sleep(CHECK_INTERVAL_S)
            cutoff_ms = self._now_ms() - AUTHENTICATION_TIMEOUT_MS
            while self._connections and next(iter(self._connections.values()))[0] <= cutoff_ms:
                self._connections.popitem(last=False)[1][1]()
