"""A poller for systems without epoll, with one task per socket.

A task costs nothing while its socket is idle. It waits for writability only after the transport has reported a full
send buffer (`SEND_BLOCKED_CALLBACKS`).

Unread data, such as a request that waits for the previous one, would wake the task continuously. So the task then polls
with a growing pause. After it has reported the end of the stream, no more data can arrive, and it stops polling.
"""

from __future__ import annotations

import math
from contextlib import suppress

import trio

from pykbroker.base.machine.poller import OnReady, PlainPoller, call_guarded
from pykbroker.base.machine.readiness import readiness
from pykbroker.base.machine.transport import SEND_BLOCKED_CALLBACKS

MIN_PAUSE_S = 0.002
MAX_PAUSE_S = 0.032


class SocketState:
    """The state of one socket. `is_scheduled` requests a callback without an event, and `is_full` a wait for writability."""

    __slots__ = ("is_full", "is_scheduled", "on_ready", "waiting")

    def __init__(self, on_ready: OnReady) -> None:
        self.on_ready = on_ready
        self.is_scheduled = True  # epoll also reports each new socket once.
        self.is_full = False
        self.waiting = trio.CancelScope()

    def reschedule(self) -> None:
        self.is_scheduled = True
        self.waiting.cancel()

    def on_send_blocked(self) -> None:
        if not self.is_full:
            self.is_full = True
            self.waiting.cancel()

    async def wait(self, fd: int, pause_s: float) -> None:
        """Wait until the callback is due. A nonzero `pause_s` replaces the wait for readability while data is unread."""
        with trio.CancelScope() as self.waiting:
            if self.is_scheduled:
                return
            if self.is_full:
                await trio.lowlevel.wait_writable(fd)
            elif pause_s:
                await trio.sleep(pause_s)
            else:
                await trio.lowlevel.wait_readable(fd)


class TaskPoller(PlainPoller):
    """A `Poller` with one task per socket."""

    def __init__(self) -> None:
        self._new, self._incoming = trio.open_memory_channel[tuple[int, SocketState]](math.inf)
        self._watched: dict[int, SocketState] = {}

    def add(self, fd: int, on_ready: OnReady) -> None:
        state = self._watched[fd] = SocketState(on_ready)
        SEND_BLOCKED_CALLBACKS[fd] = state.on_send_blocked
        self._new.send_nowait((fd, state))

    def remove(self, fd: int) -> None:
        if (state := self._watched.pop(fd, None)) is not None:
            state.waiting.cancel()
            del SEND_BLOCKED_CALLBACKS[fd]
            trio.lowlevel.notify_closing(fd)

    def reschedule(self, fd: int) -> None:
        if fd in self._watched:
            self._watched[fd].reschedule()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            async for fd, state in self._incoming:
                nursery.start_soon(self._watch, fd, state)

    async def _watch(self, fd: int, state: SocketState) -> None:
        pause_s = 0.0
        while self._watched.get(fd) is state:
            with suppress(trio.ClosedResourceError):
                await state.wait(fd, pause_s)
            has_more, has_ended = True, False
            while has_more and self._watched.get(fd) is state:
                state.is_scheduled = state.is_full = False
                has_ended = readiness(fd).has_ended
                has_more = call_guarded(state.on_ready, has_ended)
                await trio.lowlevel.checkpoint()
            if has_ended:
                pause_s = math.inf
            elif self._watched.get(fd) is state:
                has_unread = readiness(fd).is_readable
                pause_s = min(max(2 * pause_s, MIN_PAUSE_S), MAX_PAUSE_S) if has_unread else 0.0
