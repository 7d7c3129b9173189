"""A network in memory between named hosts, with delays and cuts.

Theory of operation. A connection is two `MemoryTransport`s, and a `Road` in either direction that carries events:
bytes, the end of the stream, a reset. Events arrive in their order, each `delay` after it was sent; while the hosts
are cut off from each other they wait, as TCP sends again until it gets through. Trio's loop brings them in when they
are due (alarm.py); without a delay they arrive at once. What a transport holds unread or has under way is bounded, so
that senders feel a slow receiver.

As on a real host: a connection closed with unread bytes, or written to after the other side closed it, is reset.
"""

from __future__ import annotations

import errno
import heapq
import socket
from collections import deque
from collections.abc import Callable
from functools import partial

import trio

from pykbroker.machine.clock import Clock
from pykbroker.machine.poller import Afterwards, OnReady, Poller, called
from pykbroker.testing.alarm import Alarm
from pykbroker.testing.sockets import (
    LOOPBACK,
    MemoryListeningSocket,
    MemoryStream,
    MemoryTransport,
    WatchedSocket,
    os_error,
)

EVERY_ADDRESS = ("", "0.0.0.0", "::")
FIRST_PORT = 49152  # of those that are picked


class MemoryNetwork:
    """All hosts and what is under way between them. `host` gives what one of them sees.

    delay: seconds from one host to another, asked anew for each event; no delay if None. tap: sees what is sent, before
    it is under way.
    """

    def __init__(self, delay: Callable[[str, str], float] | None = None) -> None:
        self.delay = delay
        self.tap: Callable[[MemoryTransport, bytes], object] | None = None
        self.hosts: dict[str, MemoryHost] = {}
        self.sources: dict[int, WatchedSocket] = {}  # open sockets by their number
        self._last_number = 2
        self._cuts: set[tuple[str, str]] = set()
        self._roads: dict[Road, None] = {}  # that have something under way
        self._due: list[tuple[float, int, Road]] = []
        self._turns = 0
        self._alarm = Alarm(self._bring)

    def host(self, name: str) -> MemoryHost:
        """The host of that name, made when it is first asked for, and anew after a crash."""
        known = self.hosts.get(name)
        if known is None or known.is_gone:
            known = self.hosts[name] = MemoryHost(self, name)
        return known

    def cut(self, one: str, other: str, *, one_way: bool = False) -> None:
        """Nothing gets from `one` to `other`, nor back unless one_way, until `heal`. Connections live on."""
        self._cuts.add((one, other))
        if not one_way:
            self._cuts.add((other, one))

    def heal(self) -> None:
        """Ends all cuts; what waited arrives."""
        self._cuts.clear()
        for road in self._roads:
            self._plan(road)

    def add(self, source: WatchedSocket) -> int:
        """The number of a new socket."""
        self._last_number += 1
        self.sources[self._last_number] = source
        return self._last_number

    def send(self, road: Road, event: Callable[[], None]) -> None:
        """Has `event` happen at the end of `road`."""
        delay_s = self.delay(road.start, road.end) if self.delay is not None else 0.0
        if not delay_s and not road.events and (road.start, road.end) not in self._cuts:
            event()
        else:
            self.put(road, delay_s, event)

    def put(self, road: Road, delay_s: float, event: Callable[[], None]) -> None:
        """Behind all that is under way there."""
        due = trio.current_time() + delay_s
        road.events.append((max(due, road.events[-1][0]) if road.events else due, event))
        if len(road.events) == 1:
            self._roads[road] = None
            self._plan(road)

    def _plan(self, road: Road) -> None:
        self._turns += 1  # equal times: first come, first served
        heapq.heappush(self._due, (road.events[0][0], self._turns, road))
        if self._due[0][1] == self._turns:
            self._alarm.ring_by(road.events[0][0])

    def _bring(self) -> None:
        """Brings in what is due."""
        now = trio.current_time()
        while self._due and self._due[0][0] <= now:
            road = heapq.heappop(self._due)[2]
            if not road.events or road.events[0][0] > now:
                continue  # planned twice, by `heal`
            if (road.start, road.end) not in self._cuts:
                road.events.popleft()[1]()
                if road.events:
                    self._plan(road)
                else:
                    del self._roads[road]
        if self._due:
            self._alarm.ring_by(self._due[0][0])


class Road:
    """One direction of a connection: what is under way, each event with the time at which it is due."""

    __slots__ = ("end", "events", "start")

    def __init__(self, start: str, end: str) -> None:
        self.start = start
        self.end = end
        self.events: deque[tuple[float, Callable[[], None]]] = deque()


class MemoryHost:
    """The `Network` as one host sees it. Others reach it by its name, it reaches itself also as 127.0.0.1."""

    def __init__(self, network: MemoryNetwork, name: str) -> None:
        self.network = network
        self.host_name = name
        self.ports: dict[int, MemoryListeningSocket] = {}
        self.is_gone = False
        self._last_port = FIRST_PORT - 1

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
    ) -> MemoryListeningSocket:
        if self.is_gone:
            raise os_error(errno.ENETDOWN)
        if host not in (*LOOPBACK, *EVERY_ADDRESS, self.host_name):
            raise os_error(errno.EADDRNOTAVAIL)
        if port in self.ports:
            raise os_error(errno.EADDRINUSE)
        port = port or self._pick_port()
        found = self.ports[port] = MemoryListeningSocket(self, host, port)
        return found

    def _pick_port(self) -> int:
        self._last_port += 1
        while self._last_port in self.ports:
            self._last_port += 1
        return self._last_port

    def crash(self) -> None:
        """The process is gone: its ports are closed, its connections reset, and it makes no new ones. The next process
        takes the host of this name from the network anew.
        """
        self.is_gone = True
        for source in tuple(self.network.sources.values()):
            if source.owner is self:
                source.crash()

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        return MemoryStream(await self.reach(host, port))

    async def reach(self, host: str, port: int) -> MemoryTransport:
        """Waits as long as the two are cut off from each other."""
        await trio.lowlevel.checkpoint()
        if self.is_gone:
            raise os_error(errno.ENETDOWN)
        target = self if host in LOOPBACK else self.network.hosts.get(host)
        if target is None:
            raise socket.gaierror(socket.EAI_NONAME, f"no host of the memory network is called {host}")
        local = (host if target is self else self.host_name, self._pick_port())
        there, back = Road(self.host_name, target.host_name), Road(target.host_name, self.host_name)
        near = MemoryTransport(self, there, local, (host, port))
        answered: list[bool] = []

        def answer(accepted: bool) -> None:
            answered.append(accepted)
            near.tell()

        def arrive() -> None:
            if not near.is_open:
                return
            listening = target.ports.get(port)
            accepted = listening is not None and listening.takes(self.host_name)
            if accepted and listening is not None:
                near.far = MemoryTransport(target, back, (host, port), local)
                near.far.far = near
                listening.offer(near.far)
            self.network.send(back, partial(answer, accepted))

        try:
            self.network.send(there, arrive)
            while near.is_open and not answered:
                await near.wait_change()
            if not near.is_open:  # this process is gone
                raise os_error(errno.ENETDOWN)
            if not answered[0]:
                raise os_error(errno.ECONNREFUSED)
        except BaseException:
            near.crash()
            raise
        return near

    def for_poller(self, stream: trio.abc.Stream) -> MemoryTransport:
        assert isinstance(stream, MemoryStream)
        return stream.transport

    def new_poller(self, clock: Clock) -> Poller:
        return MemoryPoller(self.network)


class MemoryPoller:
    """Calls back as an edge-triggered epoll does, in the order in which things happened."""

    def __init__(self, network: MemoryNetwork) -> None:
        self._network = network
        self._watched: dict[int, OnReady] = {}
        self._ready: dict[int, bool] = {}  # number -> whether the stream has ended
        self._idle: trio.lowlevel.Task | None = None  # waits in `run`

    def add(self, fd: int, on_ready: OnReady) -> None:
        self._watched[fd] = on_ready
        self._network.sources[fd].poller = self
        self.tell(fd, False)

    def remove(self, fd: int) -> None:
        if self._watched.pop(fd, None) is not None:
            self._ready.pop(fd, None)
            if fd in self._network.sources:
                self._network.sources[fd].poller = None

    def again(self, fd: int) -> None:
        if fd in self._watched:
            self.tell(fd, False)

    def after_others(self, call: Afterwards) -> bool:
        return False

    def tell(self, fd: int, ended: bool) -> None:
        self._ready[fd] = ended or self._ready.get(fd, False)
        if self._idle is not None:
            trio.lowlevel.reschedule(self._idle)
            self._idle = None

    async def run(self) -> None:
        while True:
            if self._ready:
                await trio.lowlevel.checkpoint()
            else:
                self._idle = trio.lowlevel.current_task()
                await trio.lowlevel.wait_task_rescheduled(self._give_up)
            ready, self._ready = self._ready, {}
            for fd, ended in ready.items():
                on_ready = self._watched.get(fd)
                if on_ready is not None and called(on_ready, ended):
                    self.tell(fd, ended)

    def _give_up(self, _raise_cancel: object) -> trio.lowlevel.Abort:
        self._idle = None
        return trio.lowlevel.Abort.SUCCEEDED
