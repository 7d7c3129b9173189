"""Calls back when a socket becomes readable or writable. Kafka counterpart: Selector.

Trio waits for one socket per task, and each wait costs a task switch and an epoll_ctl. Most requests are handled
immediately, so here one task watches all sockets. It has its own edge-triggered epoll, in which each socket is
registered once, and Trio waits only for that epoll. On systems without epoll (macOS and Windows), task_poller.py
provides the same behavior, more slowly, with one task per socket.

The poller thus takes over Trio's job of being fair. A callback (`OnReady`) yields after about a millisecond, which is the
socket's *turn*. Each *pass* polls the sockets once, and then gives turns to four queues in FIFO order:

1. All *established* sockets that have become ready. So a light client is served between the turns of heavy ones.
2. The *churn*: sockets with their first data or with the end of their stream. Thousands can arrive at once, so a
   pass takes as many as in step 1, and at least MIN_CHURN_PER_PASS. Kafka's processors take 20 new connections per
   pass for that reason.
3. The *unfinished* sockets, which yielded with work left in an earlier pass: one, and more for as long as steps
   1 and 2 took.
4. The calls of `call_soon`: those that are queued, and those that they add for as long as steps 1 and 2 took. With at most
   CROWD_SIZE ready sockets, this step is skipped until the first call has waited for a millisecond.

A socket's state is the collection that holds it. Until its first event it is in none.

    first event, or the end of the stream        -> churn
    its turn comes, and it has had data          -> established
    its callback returns True                    -> unfinished

An unfinished socket keeps its place in that queue whatever arrives, even the end of its stream.

Invariants:

1. A socket is in at most one of the three collections, so it gets one ordinary turn per pass however many events it has.
2. Epoll reports each event only once. So a socket with work left stays queued, and its events are collected until its turn.
3. No queue starves. Each pass serves at least one entry of steps 2 and 3, and their share grows with the time of the others.
4. Tasks do not starve either. While one is ready, the poller yields to Trio after TURN_MS, or after as long as the tasks
   have last taken, and otherwise after MAX_TURN_MS. It then continues the same pass.

Three refinements serve particular loads:

- Replication needs more than an equal turn, because one connection carries what hundreds of producers write. So after each
  millisecond of the others, one of the *urgent* sockets gets an extra turn.
- Sockets that are ready together send their responses together, after the last of them was served or after a millisecond
  (`Poller.defer`). The code then stays in the CPU's caches, and a client with several connections wakes up once for all
  responses. With 50 connections, this saves an eighth of the CPU time.
- A client that waits for each response sends its next request within a few hundred microseconds. Going through Trio's
  loop each time would cost more than the request itself (48 us for a bare checkpoint). So while no other task can run,
  the poller *lingers*: it blocks in its own epoll for up to LINGER_S at a time. That can delay deadlines, signals and
  results of worker threads by MAX_TURN_MS, but never a task that is ready. If no other task has run since the poller last
  yielded, it lingers for ALONE_LINGER_S: librdkafka pauses for a full millisecond in each transaction, and a useless
  wakeup just before that pause ends costs about a tenth of the transaction.

Example: 20 producers have each sent more than a turn's work, so all 20 are unfinished. A consumer's heartbeat arrives.
The next pass serves the heartbeat in step 1, which takes next to no time, and so only one producer in step 3. The
heartbeat has waited for one turn, and not for 20. If 1,000 clients now connect and send a request, each pass also serves
eight of them.
"""

from __future__ import annotations

import select
import sys
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

CALLBACK_FAILED = "Unexpected error while handling a socket"

LINGER_S = 0.001
ALONE_LINGER_S = 0.002
TURN_MS = 2  # The clock counts whole milliseconds, so this is 1.5 ms on average.
MAX_TURN_MS = 4
MIN_CHURN_PER_PASS = 8
CROWD_SIZE = 64  # With more ready sockets in one pass, the poller `has_queue`.
NO_SOCKET = -1
if sys.platform == "linux":
    epoll = select.epoll
    READABLE = select.EPOLLIN
    EVENTS = READABLE | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
    ENDED = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
else:
    epoll: Any = None
    READABLE = EVENTS = ENDED = 0

OnReady = Callable[[bool], bool]
"""Does about a millisecond of non-blocking work, and returns True if it yields with work left.

Its argument is True if the peer has ended the stream. No further event will then announce the unread data.
"""

DeferredCall = Callable[[], None]
"""A callback for `Poller.defer`. It must be short, because other deferred callbacks wait for it."""

Turn = tuple[int, OnReady, bool]
"""A socket, its callback, and whether its stream has ended."""


class Poller(Protocol):
    """Calls each registered socket's `on_ready` whenever the socket may have become readable or writable.

    Attributes:
        has_queue: Sockets wait for their turns, so a connection must not process requests outside of its own.
    """

    has_queue: bool

    def add(self, fd: int, on_ready: OnReady) -> None:
        """Watch a socket, or raise OSError and change nothing if the system cannot watch another one."""

    def remove(self, fd: int) -> None:
        """Stop watching a socket. Call it before the socket is closed."""

    def reschedule(self, fd: int) -> None:
        """Call the socket's `on_ready` again, even without a new event."""

    def set_urgent(self, fd: int, is_urgent: bool) -> None:
        """Begin or end giving a socket extra turns while others keep the poller busy."""

    def defer(self, call: DeferredCall) -> bool:
        """Run `call` after the other ready sockets were served, within a millisecond.

        If no other socket is ready, return False and do not run it.
        """

    def call_soon(self, call: OnReady) -> bool:
        """Run `call` once, when no socket is ready or after a millisecond.

        Unless a callback of this poller is running, return False and do not run it.
        """

    async def run(self) -> None:
        """Serve the sockets until cancelled."""


class PlainPoller:
    """The scheduling of a poller that simply gives each ready socket one turn per iteration of Trio's loop."""

    has_queue = False

    def set_urgent(self, fd: int, is_urgent: bool) -> None:
        """Do nothing, because all turns are equal."""

    def defer(self, call: DeferredCall) -> bool:
        return False

    def call_soon(self, call: OnReady) -> bool:
        return False


def call_guarded(on_ready: OnReady, ended: bool = False) -> bool:
    """Call `on_ready` and log any exception, so that a bug in one connection does not stop the poller."""
    try:
        return on_ready(ended)
    except Exception:
        logger.exception(CALLBACK_FAILED)
        return False


class RunnableTasks(trio.abc.Instrument):
    """Tracks the tasks that Trio would run next. Trio's `current_statistics` also counts them, but takes 10 us per call.

    `steps` counts the task steps since the poller's last turn began.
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
    """A `Poller` that serves all sockets in one task."""

    def __init__(self, clock: Clock) -> None:
        self.has_queue = False
        self._now_ms = clock.monotonic_ms
        self._epoll = epoll()
        self._watched: dict[int, OnReady] = {}
        # Sockets that have received their first data, and are neither in `_unfinished` nor in `_churn`.
        self._established: dict[int, OnReady] = {}
        self._runnable = RunnableTasks()
        self._linger_s = LINGER_S
        self._pass: Iterator[Turn] = iter(())  # The poller can yield to other tasks in the middle of it.
        self._deferred: list[DeferredCall] | None = None  # None unless several sockets are being served.
        # Each of these two queues maps a socket to its events since it was queued.
        self._unfinished: dict[int, int] = {}  # Sockets that yielded with work left.
        self._churn: dict[int, int] = {}  # Sockets that are new or have ended their stream.
        self._urgent: dict[int, OnReady] = {}  # The first one gets the next extra turn.
        self._is_in_turn = False
        self._soon: deque[Turn] = deque()
        self._soon_ms = 0  # When the first of those was added.

    def add(self, fd: int, on_ready: OnReady) -> None:
        if not self._epoll.closed:  # During shutdown, a task can finish a step after `run` has ended.
            self._epoll.register(fd, EVENTS)
        self._watched[fd] = on_ready

    def remove(self, fd: int) -> None:
        if self._watched.pop(fd, None) is not None:
            self._established.pop(fd, None)
            self._unfinished.pop(fd, None)
            self._churn.pop(fd, None)
            self._urgent.pop(fd, None)
            if not self._epoll.closed:
                self._epoll.unregister(fd)

    def reschedule(self, fd: int) -> None:
        if fd in self._watched and not self._epoll.closed:
            self._epoll.modify(fd, EVENTS)  # Makes epoll report the socket's state again.

    def set_urgent(self, fd: int, is_urgent: bool) -> None:
        if is_urgent and fd in self._watched:
            self._urgent[fd] = self._watched[fd]
        else:
            self._urgent.pop(fd, None)

    def defer(self, call: DeferredCall) -> bool:
        if self._deferred is None:
            return False
        self._deferred.append(call)
        return True

    def call_soon(self, call: OnReady) -> bool:
        if self._is_in_turn:
            if not self._soon:
                self._soon_ms = self._now_ms()
            self._soon.append((NO_SOCKET, call, False))
        return self._is_in_turn

    async def run(self) -> None:
        trio.lowlevel.add_instrument(self._runnable)
        try:
            yielded_ms = self._now_ms()
            has_more = False
            tasks_ms = 0
            while True:
                # Find out how long the other tasks have taken. One of the steps is that of this task.
                other_steps = self._runnable.steps - 1
                self._runnable.steps = 0
                self._linger_s = LINGER_S if other_steps else ALONE_LINGER_S
                away_ms = self._time_taken_ms(yielded_ms, other_steps) if other_steps > 1 else 0
                # A wait for sockets can span idle time and any number of passes, so it never lengthens the next turn.
                tasks_ms = away_ms if has_more else min(away_ms, tasks_ms)

                self._is_in_turn = True
                has_more = self._turn(tasks_ms)
                self._is_in_turn = False

                yielded_ms = self._now_ms()
                if has_more:
                    await trio.lowlevel.checkpoint()
                else:
                    await trio.lowlevel.wait_readable(self._epoll.fileno())
        finally:
            trio.lowlevel.remove_instrument(self._runnable)
            self._epoll.close()

    def _time_taken_ms(self, since_ms: int, turns: int) -> int:
        """Return the time that some turns have taken. It is capped, because the process may have been paused."""
        return min(self._now_ms() - since_ms, turns * TURN_MS)

    def _turn(self, tasks_ms: int) -> bool:
        """Serve ready sockets until none is left or other tasks must run. Return True if some may be left.

        Args:
            tasks_ms: How long the other tasks have just taken.
        """
        now_ms = self._now_ms
        runnable_tasks = self._runnable.tasks
        started_ms = now_ms()
        slice_ms = started_ms
        self._deferred = []
        while True:
            try:
                for fd, on_ready, ended in self._pass:
                    if on_ready(ended):
                        self._queue_unfinished(fd, on_ready)

                    # The rest is due once per tick of the clock, which is every millisecond.
                    now = now_ms()
                    if now != slice_ms:
                        self._run_deferred()
                        if self._urgent and fd not in self._urgent:
                            self._serve_urgent()
                            now = now_ms()
                        limit_ms = max(TURN_MS, tasks_ms) if runnable_tasks else MAX_TURN_MS
                        if now - started_ms >= limit_ms:
                            return True
                        slice_ms = now
                        self._deferred = []
            except Exception:  # As in `call_guarded`, but with one `try` for all sockets.
                logger.exception(CALLBACK_FAILED)
                continue  # Resumes with the next socket.

            self._run_deferred()
            if not self._begin_pass():
                return False

    def _queue_unfinished(self, fd: int, on_ready: OnReady) -> None:
        # A socket in `_churn` gets a turn anyway.
        if self._watched.get(fd) is on_ready and fd not in self._churn:
            self._unfinished.setdefault(fd, 0)
            self._established.pop(fd, None)

    def _serve_urgent(self) -> None:
        fd = next(iter(self._urgent))
        on_ready = self._urgent.pop(fd)
        self._urgent[fd] = on_ready
        if on_ready(False):
            self._queue_unfinished(fd, on_ready)

    def _run_deferred(self) -> None:
        calls = self._deferred
        self._deferred = None
        for call in calls or ():
            try:
                call()
            except Exception:  # The other sockets must still send their responses.
                logger.exception("Unexpected error while sending a deferred response")

    def _begin_pass(self) -> bool:
        """Poll the sockets and prepare the next pass. Return False if there is no work."""
        ready = self._poll()
        is_crowded = len(ready) > CROWD_SIZE
        self.has_queue = is_crowded or len(self._unfinished) > 1

        # The calls of `call_soon` wait for up to a millisecond while sockets are ready, so that they run in batches.
        turn_count = len(ready) + bool(self._unfinished)
        runs_calls = is_crowded
        if self._soon and (not turn_count or self._now_ms() != self._soon_ms):
            runs_calls = True
            turn_count += len(self._soon)

        # A pass that has only one kind of turn needs no generator.
        if self._unfinished or (runs_calls and ready):
            self._pass = self._all_turns(ready, runs_calls)
        elif runs_calls:
            self._pass = iter(self._soon)
            self._soon = deque()
        else:
            self._pass = iter(ready)

        if turn_count > 1:
            self._deferred = []
        return turn_count > 0

    def _all_turns(self, ready: list[Turn], runs_calls: bool) -> Iterator[Turn]:
        """Yield the turns of a pass. `ready` has those of steps 1 and 2."""
        unfinished = self._unfinished
        unfinished_count = len(unfinished)
        share_ms = 0
        if ready:
            began_ms = self._now_ms()
            yield from ready
            # One tick of the clock can be a single microsecond.
            share_ms = self._time_taken_ms(began_ms + 1, len(ready))

        until_ms = self._now_ms() + share_ms
        while unfinished and unfinished_count:
            yield self._dequeue(next(iter(unfinished)), unfinished)
            unfinished_count -= 1
            if self._now_ms() >= until_ms:
                break

        if runs_calls:
            until_ms = self._now_ms() + share_ms
            for _ in range(len(self._soon)):
                yield self._soon.popleft()
            while self._soon and self._now_ms() < until_ms:
                yield self._soon.popleft()

    def _poll(self) -> list[Turn]:
        """Return the turns of the ready established sockets, and then those of some from `_churn`."""
        established = self._established
        unfinished = self._unfinished
        churn = self._churn
        has_work = unfinished or churn or self._soon or self._runnable.tasks
        ready = []
        for fd, events in self._epoll.poll(0 if has_work else self._linger_s):
            on_ready = established.get(fd)
            if on_ready is not None and not events & ENDED:
                ready.append((fd, on_ready, False))
            elif fd in unfinished:
                unfinished[fd] |= events
            elif fd in self._watched:
                churn[fd] = churn.get(fd, 0) | events
                established.pop(fd, None)

        if churn:
            for fd in list(islice(churn, max(MIN_CHURN_PER_PASS, len(ready)))):
                ready.append(self._dequeue(fd, churn))
        return ready

    def _dequeue(self, fd: int, queue: dict[int, int]) -> Turn:
        """Remove a socket from one of the two queues, and return its turn."""
        events = queue.pop(fd)
        on_ready = self._watched[fd]
        # A socket that is only writable still counts as new.
        if events & READABLE or queue is self._unfinished:
            self._established[fd] = on_ready
        return fd, on_ready, events & ENDED != 0
