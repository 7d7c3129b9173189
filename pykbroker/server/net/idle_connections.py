"""Closing idle connections (`connections.max.idle.ms`). Kafka counterpart: Selector.IdleExpiryManager.

One task per listener scans the connections periodically, so they need no timers of their own. It also closes
connections whose client has most likely gone while a request is pending.
"""

from __future__ import annotations

from collections.abc import Iterable

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.server.net.connection import Connection

HALF_OPEN_MS = 30_000  # how long a request may stay pending after the client has closed its side


async def close_idle(connections: Iterable[Connection], max_idle_ms: int, clock: Clock) -> None:
    """Close idle connections until cancelled.

    `connections` is a live view, and a `max_idle_ms` of 0 or less is unlimited.
    """
    interval_s = max(0.1, min(30.0, max_idle_ms / 4000)) if max_idle_ms > 0 else 30.0
    while True:
        await trio.sleep(interval_s)
        now_ms = clock.monotonic_ms()
        for connection in list(connections):
            idle_ms = now_ms - connection.last_active_ms
            if connection.waiting:
                is_expired = connection.ended and idle_ms > HALF_OPEN_MS
            else:
                is_expired = 0 < max_idle_ms < idle_ms and not connection.memory.is_queued
            if is_expired:
                connection.close()
