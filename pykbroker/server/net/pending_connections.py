"""Connections that have not yet completed their TLS handshake or SASL authentication.

Anyone can open thousands of connections and send nothing. Such a connection may stay until its timeout, unless another
client needs its connection slot, its file descriptor or its handshake slot. It is then evicted once it has stalled
(stalls.py), and the other client waits until then. Only a completed step of TLS or SASL is progress, so sending single
bytes does not help.

A connection is identified by the transport that was accepted, also after TLS has wrapped it. Its file descriptor cannot
identify it, because that becomes -1 when the socket is closed, and the next connection gets the same number.

Once a task is spawned for a connection, only that task may close it. So register a callback that cancels the task
(`cancel_scope`) before spawning it: an eviction can come before the task's first step.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.transport import Transport
from pykbroker.server.net.stalls import CHECK_INTERVAL_S, StallTimeout, has_overslept

# The number of TLS connections between their ClientHello and their authentication. Each takes about 70 KB.
MAX_SLOTS = 3000
TIMEOUT_CHECK_INTERVAL_S = 1.0

CloseCallback = Callable[[str | None], None]
"""Closes a connection, and logs the reason if there is one."""


@dataclass(slots=True)
class Pending:
    """One connection. `is_busy` returns whether it is waiting for the broker."""

    close: CloseCallback
    is_busy: Callable[[], bool]
    progress_ms: int


def never_busy() -> bool:
    return False


class PendingConnections:
    """The pending connections of one listener, and its handshake slots.

    Args:
        timeout_ms: A connection is closed after this long without progress, unless this is 0 or less.
    """

    def __init__(self, clock: Clock, timeout_ms: int) -> None:
        self._now_ms = clock.monotonic_ms
        self._timeout_ms = timeout_ms
        self._stall_timeout = StallTimeout()
        # Both are in the order of their last progress.
        self._connections: OrderedDict[Transport, Pending] = OrderedDict()
        self._slots: OrderedDict[Transport, Pending] = OrderedDict()
        self._queue: OrderedDict[Transport, Callable[[], None]] = OrderedDict()  # waiting for a slot
        self._has_queue = trio.Event()

    def __len__(self) -> int:
        return len(self._connections)

    def add(
        self, accepted: Transport, close: CloseCallback, is_busy: Callable[[], bool] = never_busy
    ) -> None:
        """Add a connection, or replace the callbacks of one that has reached its next stage."""
        self._connections[accepted] = pending = Pending(close, is_busy, 0)
        if accepted in self._slots:
            self._slots[accepted] = pending
        self.record_progress(accepted)

    def cancel_scope(
        self, accepted: Transport, on_evict: CloseCallback, is_busy: Callable[[], bool] = never_busy
    ) -> trio.CancelScope:
        """Like `add`, for a connection that a task will own. Return the scope that an eviction or the timeout cancels."""
        scope = trio.CancelScope()
        self.add(accepted, partial(_cancel, scope, on_evict), is_busy)
        return scope

    def record_progress(self, accepted: Transport) -> None:
        for table in self._connections, self._slots:
            if accepted in table:
                table[accepted].progress_ms = self._now_ms()
                table.move_to_end(accepted)

    def when_slot_is_free(self, accepted: Transport, start: Callable[[], None]) -> None:
        """Call `start` once the connection has a handshake slot, which it keeps until it is removed."""
        self._queue[accepted] = start
        self._start_queued()
        if self._queue:
            self._has_queue.set()

    def remove(self, accepted: Transport) -> None:
        """Forget a connection that has authenticated or is closed."""
        self._connections.pop(accepted, None)
        self._queue.pop(accepted, None)
        if self._slots.pop(accepted, None) is not None:
            self._start_queued()

    def evict_stalled(self, needed: str, host: str | None = None) -> bool:
        """Close the connection that has stalled longest, of any host or of one. Return False if none has stalled."""
        entries = (each for each in self._connections.items() if host in (None, each[0].peer_host))
        return self._evict_stalled(entries, 1, needed) > 0

    def close_all(self) -> None:
        self._queue.clear()
        for accepted in list(self._connections):
            self._close(accepted, None)

    async def run(self) -> None:
        """Close the connections that time out, and those that stall while others wait for a slot, until cancelled."""
        while True:
            before_ms = self._now_ms()
            if self._queue:
                await trio.sleep(CHECK_INTERVAL_S)
                if not has_overslept(self._now_ms() - before_ms):
                    self._evict_stalled(self._slots.items(), len(self._queue), "handshake slot")
            else:
                self._has_queue = trio.Event()
                with trio.move_on_after(TIMEOUT_CHECK_INTERVAL_S):
                    await self._has_queue.wait()
            while self._connections and self._timeout_ms > 0:
                accepted, pending = next(iter(self._connections.items()))
                if self._now_ms() - pending.progress_ms < self._timeout_ms:
                    break
                self._close(
                    accepted, f"it did not finish TLS or SASL, and was idle for {self._timeout_ms} ms"
                )

    def _start_queued(self) -> None:
        while self._queue and len(self._slots) < MAX_SLOTS:
            accepted, start = self._queue.popitem(last=False)
            self._slots[accepted] = self._connections[accepted]
            start()

    def _evict_stalled(self, entries: Iterable[tuple[Transport, Pending]], limit: int, needed: str) -> int:
        now_ms = self._now_ms()
        timeout_ms = self._stall_timeout.current_ms(now_ms)
        stalled: list[Transport] = []
        for accepted, pending in entries:
            if len(stalled) == limit or now_ms - pending.progress_ms < timeout_ms:
                break
            if accepted not in self._queue and not pending.is_busy():
                stalled.append(accepted)
        for accepted in stalled:
            self._stall_timeout.record_close(now_ms)
            reason = f"it made no progress with TLS or SASL for {timeout_ms} ms, and another client needs its {needed}"
            self._close(accepted, reason)
        return len(stalled)

    def _close(self, accepted: Transport, reason: str | None) -> None:
        pending = self._connections.get(accepted)
        if pending is not None:
            self.remove(accepted)
            pending.close(reason)


def _cancel(scope: trio.CancelScope, on_evict: CloseCallback, reason: str | None) -> None:
    scope.cancel()
    on_evict(reason)
