"""A poller for systems without epoll: one task for each socket.

A task costs nothing while nothing happens on its socket. Nobody tells it that a send did not fit, so the transport does
(`FULL`): only then it waits until the socket takes more.

What is left unread, as on a connection whose request is waited for, would be announced again and again. So the task looks
at it after pauses, which become longer. Once the end of its stream was told, nothing more can come, and the task rests.
"""

from __future__ import annotations

import math
from contextlib import suppress

import trio

from pykbroker.machine.poller import Afterwards, OnReady, called
from pykbroker.machine.readiness import readiness
from pykbroker.machine.transport import FULL

SHORTEST_PAUSE_S = 0.002
LONGEST_PAUSE_S = 0.032


class Watched:
    """One socket. has_news: it is to be called although nothing has happened. is_full: it did not take all that was sent."""

    __slots__ = ("has_news", "is_full", "on_ready", "waiting")

    def __init__(self, on_ready: OnReady) -> None:
        self.on_ready = on_ready
        self.has_news = True  # as an epoll tells of each new socket
        self.is_full = False
        self.waiting = trio.CancelScope()

    def again(self) -> None:
        self.has_news = True
        self.waiting.cancel()

    def full(self) -> None:
        if not self.is_full:
            self.is_full = True
            self.waiting.cancel()

    async def wait(self, fd: int, pause_s: float) -> None:
        """Until it is to be called. pause_s: for so long if something was left unread."""
        with trio.CancelScope() as self.waiting:
            if self.has_news:
                return
            if self.is_full:
                await trio.lowlevel.wait_writable(fd)
            elif pause_s:
                await trio.sleep(pause_s)
            else:
                await trio.lowlevel.wait_readable(fd)


class TaskPoller:
    """One task for each socket."""

    def __init__(self) -> None:
        self._new, self._incoming = trio.open_memory_channel[tuple[int, Watched]](math.inf)
        self._watched: dict[int, Watched] = {}

    def add(self, fd: int, on_ready: OnReady) -> None:
        each = self._watched[fd] = Watched(on_ready)
        FULL[fd] = each.full
        self._new.send_nowait((fd, each))

    def remove(self, fd: int) -> None:
        if (each := self._watched.pop(fd, None)) is not None:
            each.waiting.cancel()
            del FULL[fd]
            trio.lowlevel.notify_closing(fd)

    def again(self, fd: int) -> None:
        if fd in self._watched:
            self._watched[fd].again()

    def after_others(self, call: Afterwards) -> bool:
        return False

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            async for fd, each in self._incoming:
                nursery.start_soon(self._watch, fd, each)

    async def _watch(self, fd: int, each: Watched) -> None:
        pause_s = 0.0
        while self._watched.get(fd) is each:
            with suppress(trio.ClosedResourceError):
                await each.wait(fd, pause_s)
            has_more, has_ended = True, False
            while has_more and self._watched.get(fd) is each:
                each.has_news = each.is_full = False
                has_ended = readiness(fd).has_ended
                has_more = called(each.on_ready, has_ended)
                await trio.lowlevel.checkpoint()
            if has_ended:
                pause_s = math.inf
            elif self._watched.get(fd) is each:
                is_left = readiness(fd).to_read
                pause_s = min(max(2 * pause_s, SHORTEST_PAUSE_S), LONGEST_PAUSE_S) if is_left else 0.0
