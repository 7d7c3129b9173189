"""Who is ready: calls back when a socket can be read or written.

Trio waits for one socket per task, and pays a task switch and an epoll_ctl for each wait. A broker's requests are
mostly answered at once, so here one task watches all sockets: it has an epoll of its own, edge-triggered, into which a
socket is put once and for all, and Trio only waits for that epoll to have anything. Where there is no epoll (macOS and
Windows), task_poller.py does the same with one task per socket; slower, but nobody notices another difference.

Fairness. Whoever is served gives way after a millisecond at the latest (OnReady), and waits behind those that have become
ready meanwhile: who asks one thing at a time is answered between the pieces of one that asks thousands. Other tasks have
their turn after a millisecond too, if one is ready.

Thousands may come, or go, at the same moment. Whoever is being served does not wait for all of them: those that say their
first word, or have ended their stream, are called a few at a time, as many as the others or PASSING_AT_ONCE. (Kafka's
processors take up 20 new connections a round for the same reason.)

Those who are ready at the same moment get their answers together, behind the last of them or after a millisecond: code that
runs again at once is still in the processor's caches, and whoever has asked by several connections wakes up once for all
answers (`after_others`; measured with 50 connections: an eighth of the processor time).

A client that waits for each answer before it asks again comes back within some hundred microseconds. Going through Trio's
loop for each of its requests would cost more than the request (48 us for a bare checkpoint, measured). So while no other
task can run, this one stays in its own epoll: after work for up to LINGER_S, and for LONGEST_TURN_MS together. By so much
it may delay deadlines, signals and answers from worker threads; never a task that is ready. Where no other task has run
since its last turn it stays for ALONE_LINGER_S: librdkafka waits a whole millisecond in each transaction, and to wake up
just before that for nothing costs about a tenth of the transaction.
"""

from __future__ import annotations

import select
import sys
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Protocol

import trio

from pykbroker.machine.clock import Clock
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

BUG = "a bug in what serves a socket"

LINGER_S, ALONE_LINGER_S = 0.001, 0.002
TURN_MS = 2  # of a clock that counts whole ones: 1.5 in the mean
LONGEST_TURN_MS = 4
PASSING_AT_ONCE = 8
if sys.platform == "linux":
    epoll = select.epoll
    READABLE = select.EPOLLIN
    EVENTS = READABLE | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
    ENDED = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
else:
    epoll: Any = None
    READABLE = EVENTS = ENDED = 0

OnReady = Callable[[bool], bool]
"""Does what can be done without waiting, for about a millisecond. Given True: the other side has ended the stream, so
nothing will announce what is still to be read. Returns True: there is more to do, but it is others' turn."""

Afterwards = Callable[[], None]
"""What waits for others (`after_others`), some of whom wait for it in turn: it does what is short, and no more."""


class Poller(Protocol):
    """Calls `on_ready` of the sockets given to it whenever they may have become readable or writable."""

    def add(self, fd: int, on_ready: OnReady) -> None: ...

    def remove(self, fd: int) -> None:
        """Before the socket is closed."""

    def again(self, fd: int) -> None:
        """There is more to do behind this socket, though nothing new has happened on it."""

    def after_others(self, call: Afterwards) -> bool:
        """Calls it when those who are ready at this moment have been served, a millisecond later at the latest; False if
        nobody else is, and then it is not called.
        """

    async def run(self) -> None:
        """Until cancelled."""


def called(on_ready: OnReady, ended: bool = False) -> bool:
    """A bug behind one socket must not end the task of all."""
    try:
        return on_ready(ended)
    except Exception:
        logger.exception(BUG)
        return False


class Runnable(trio.abc.Instrument):
    """Which tasks Trio would run next. (`current_statistics` tells their number too, for 10 us a look.)

    steps: how often any task has run since the poller's last turn began.
    """

    def __init__(self) -> None:
        self.tasks: set[trio.lowlevel.Task] = set()
        self.steps = 0

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        self.tasks.add(task)

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self.tasks.discard(task)
        self.steps += 1


class EpollPoller:
    """One task for all sockets."""

    def __init__(self, clock: Clock) -> None:
        self._now_ms = clock.monotonic_ms
        self._epoll = epoll()
        self._watched: dict[int, OnReady] = {}
        # Those whose first word has come, and who are none of the following.
        self._settled: dict[int, OnReady] = {}
        self._runnable = Runnable()
        self._linger_s = LINGER_S
        self._ready: Iterator[tuple[int, OnReady, bool]] = iter(())  # a turn may end in the middle
        self._after_others: list[Afterwards] | None = None  # None unless several are being served
        # Who stands behind them in that order, and what epoll has said since:
        self._unfinished: dict[int, int] = {}  # who gave way
        self._passing: dict[int, int] = {}  # who comes or goes

    def add(self, fd: int, on_ready: OnReady) -> None:
        self._watched[fd] = on_ready
        self._epoll.register(fd, EVENTS)

    def remove(self, fd: int) -> None:
        if self._watched.pop(fd, None) is not None:
            self._settled.pop(fd, None)
            self._unfinished.pop(fd, None)
            self._passing.pop(fd, None)
            if not self._epoll.closed:
                self._epoll.unregister(fd)

    def again(self, fd: int) -> None:
        if fd in self._watched:
            self._epoll.modify(fd, EVENTS)  # has the epoll tell anew what the socket is ready for

    def after_others(self, call: Afterwards) -> bool:
        if self._after_others is None:
            return False
        self._after_others.append(call)
        return True

    async def run(self) -> None:
        trio.lowlevel.add_instrument(self._runnable)
        try:
            while True:
                self._linger_s = ALONE_LINGER_S if self._runnable.steps == 1 else LINGER_S
                self._runnable.steps = 0
                if self._turn():
                    await trio.lowlevel.checkpoint()
                else:
                    await trio.lowlevel.wait_readable(self._epoll.fileno())
        finally:
            trio.lowlevel.remove_instrument(self._runnable)
            self._epoll.close()

    def _turn(self) -> bool:
        """Serve who is ready until nobody is, or until it is other tasks' turn; True if there may be somebody still."""
        now_ms, others, unfinished = self._now_ms, self._runnable.tasks, self._unfinished
        begin = latest = now_ms()
        self._after_others = []
        while True:
            try:
                for fd, on_ready, ended in self._ready:
                    if on_ready(ended) and self._watched.get(fd) is on_ready:
                        unfinished[fd] = 0
                        self._settled.pop(fd, None)
                    now = now_ms()
                    if now != latest:
                        self._call_those_after()
                        if now - begin >= (TURN_MS if others else LONGEST_TURN_MS):
                            return True
                        latest, self._after_others = now, []
            except Exception:  # as in `called`, but once for all
                logger.exception(BUG)
                continue  # with those behind it
            self._call_those_after()
            ready = self._look()
            if not ready:
                return False
            self._ready = iter(ready)
            if len(ready) > 1:
                self._after_others = []

    def _call_those_after(self) -> None:
        calls, self._after_others = self._after_others, None
        for call in calls or ():
            try:
                call()
            except Exception:  # the others are to have their answers
                logger.exception("a bug in what answers behind others")

    def _look(self) -> list[tuple[int, OnReady, bool]]:
        """Who has become ready, and whether they have ended their stream.

        Behind them come some of those that pass and one of those that gave way; the others of these keep their places.
        """
        settled, unfinished, passing = self._settled, self._unfinished, self._passing
        at_once = unfinished or passing or self._runnable.tasks
        ready = []
        for fd, events in self._epoll.poll(0 if at_once else self._linger_s):
            on_ready = settled.get(fd)
            if on_ready is not None and not events & ENDED:
                ready.append((fd, on_ready, False))
            elif fd in unfinished:
                unfinished[fd] |= events
            elif fd in self._watched:
                passing[fd] = passing.get(fd, 0) | events
                settled.pop(fd, None)
        if passing:
            for fd in list(islice(passing, max(PASSING_AT_ONCE, len(ready)))):
                ready.append(self._back(fd, passing))
        if unfinished:
            ready.append(self._back(next(iter(unfinished)), unfinished))
        return ready

    def _back(self, fd: int, left: dict[int, int]) -> tuple[int, OnReady, bool]:
        """One of those that stood behind, as in `_look`."""
        events, on_ready = left.pop(fd), self._watched[fd]
        if events & READABLE or left is self._unfinished:  # and not only that it could be written to
            self._settled[fd] = on_ready
        return fd, on_ready, events & ENDED != 0


def new_poller(clock: Clock) -> Poller:
    """The best one of this platform."""
    if sys.platform == "linux":
        return EpollPoller(clock)
    from pykbroker.machine.task_poller import TaskPoller

    return TaskPoller()
