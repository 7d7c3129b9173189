"""An in-memory network of named hosts, with latency, partitions and a name server.

A connection consists of two `MemoryTransport`s and one `Channel` per direction. A channel carries events: data, the end
of the stream, or a reset. Events arrive in order, each `delay` after it was sent. During a partition they wait, as TCP
retransmits until it gets through. An `Alarm` delivers them when they are due; without a delay they arrive immediately.
A transport's unread and in-flight data is limited, so a slow receiver causes backpressure.

As on a real host, a connection is reset if it is closed with unread data, or written to after the peer has closed it.
After `detect_dead_peer`, it also fails when a partition has lasted for `DEAD_PEER_S`.
"""

from __future__ import annotations

import errno
import heapq
import socket
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import OnReady, PlainPoller, Poller, call_guarded
from pykbroker.base.machine.resolver import Resolver
from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.testing.simulated.alarm import Alarm
from pykbroker.testing.simulated.sockets import (
    LOOPBACK,
    MemoryListeningSocket,
    MemoryStream,
    MemoryTransport,
    WatchedSocket,
    os_error,
)

WILDCARD_ADDRESSES = ("", "0.0.0.0", "::")
CONNECT_RETRY_S = 1.0
MIN_RETRANSMISSION_S = 0.2  # Both limits are those of Linux.
MAX_RETRANSMISSION_S = 120.0
FIRST_PORT = 49152  # The first ephemeral port.


class MemoryNetwork:
    """All hosts and the events in flight between them. `host` returns one host's `Network`.

    Attributes:
        delay: Returns the latency in seconds from one host to another. It is called for each event.
        tap: Called with all data before it is sent.
        backs_off: After `heal`, an event waits for its next retransmission, whose interval has doubled with each attempt.
        lookup_s: How long each lookup takes on a host, by its name.
        lookup_errors: The `EAI_*` code with which each lookup fails on a host, by its name.
        stale_addresses: What the name server gives for a name in place of its host's address, until `heal`.
    """

    def __init__(self, delay: Callable[[str, str], float] | None = None) -> None:
        self.delay = delay
        self.tap: Callable[[MemoryTransport, bytes], object] | None = None
        self.backs_off = False
        self.hosts: dict[str, MemoryHost] = {}
        self.sources: dict[int, WatchedSocket] = {}  # The open sockets by descriptor.
        self.lookup_s: dict[str, float] = {}
        self.lookup_errors: dict[str, int] = {}
        self.stale_addresses: dict[str, str] = {}
        self._addresses: dict[str, str] = {}  # A host that has not moved has its name as its address.
        self._moves = 0
        self._heal_count = 0
        self._last_number = 2
        self._cuts: set[tuple[str, str]] = set()
        self._blocked: set[tuple[str, str]] = set()
        self._rejected: set[tuple[str, str]] = set()
        self._channels: dict[Channel, None] = {}  # The channels with events in flight.
        self._due: list[tuple[float, int, Channel]] = []
        self._sequence = 0
        self._alarm = Alarm(self._deliver_due)

    def host(self, name: str) -> MemoryHost:
        """Return the host with this name, creating it at first use and after a crash."""
        known = self.hosts.get(name)
        if known is None or known.is_gone:
            known = self.hosts[name] = MemoryHost(self, name)
        return known

    def address_of(self, name: str) -> str:
        return self._addresses.get(name, name)

    def host_at(self, address: str) -> MemoryHost | None:
        return next((host for name, host in self.hosts.items() if self.address_of(name) == address), None)

    def move(self, name: str, address: str | None = None) -> str:
        """Give a host a free address, by default a new one, and return its former address. Connections stay open."""
        former = self.address_of(name)
        self._moves += 1
        self._addresses[name] = address or f"{name}#{self._moves}"
        return former

    def cut(self, one: str, other: str, *, one_way: bool = False) -> None:
        """Partition the network between two hosts until `heal`, or only from `one` to `other`."""
        self._cuts.add((one, other))
        if not one_way:
            self._cuts.add((other, one))
        self.call_later(DEAD_PEER_S, partial(self._time_out_connections, one, other, self._heal_count))

    def _time_out_connections(self, one: str, other: str, heal_count: int) -> None:
        if heal_count == self._heal_count:
            for transport in self.transports_between(one, other):
                if transport.detects_dead_peer:
                    transport.time_out()

    def transports_between(self, one: str, other: str) -> list[MemoryTransport]:
        """Return the open ends of all connections between two hosts."""
        transports = [source for source in self.sources.values() if isinstance(source, MemoryTransport)]
        return [each for each in transports if {each.owner.host_name, each.peer_host} == {one, other}]

    def block_connections(self, one: str, other: str) -> None:
        """Drop the attempts of `one` to connect to `other` until `heal`, as a firewall does. Other traffic passes."""
        self._blocked.add((one, other))

    def is_blocked(self, one: str, other: str) -> bool:
        return (one, other) in self._blocked

    def reject_traffic(self, one: str, other: str) -> None:
        """Reset the connections between two hosts, and refuse new ones from `one` until `heal`, as a firewall does."""
        self._rejected.add((one, other))
        for transport in self.transports_between(one, other):
            transport.reset()

    def is_rejected(self, one: str, other: str) -> bool:
        return (one, other) in self._rejected

    def heal(self) -> None:
        """End all partitions and all faults of the name server, and deliver the waiting events."""
        self.lookup_s.clear()
        self.lookup_errors.clear()
        self.stale_addresses.clear()
        self._blocked.clear()
        self._rejected.clear()
        for channel in self._channels:
            if self.backs_off and (channel.start, channel.end) in self._cuts:
                channel.wait_for_retransmission()
            self._schedule(channel)
        self._cuts.clear()
        self._heal_count += 1

    def add(self, source: WatchedSocket) -> int:
        """Register a socket and return its descriptor."""
        self._last_number += 1
        self.sources[self._last_number] = source
        return self._last_number

    def send(self, channel: Channel, event: Callable[[], None]) -> None:
        """Run `event` at the far end of `channel`, after the latency."""
        if channel.is_forgotten:
            return
        delay_s = self.delay(channel.start, channel.end) if self.delay is not None else 0.0
        must_wait = delay_s or channel.events or (channel.start, channel.end) in self._cuts
        if not must_wait:
            event()
        else:
            self.put(channel, delay_s, event)

    def call_later(self, delay_s: float, event: Callable[[], None]) -> None:
        """Run `event` after a delay that no fault affects."""
        self.put(Channel("", ""), delay_s, event)

    def put(self, channel: Channel, delay_s: float, event: Callable[[], None]) -> None:
        """Queue `event` after all events that are in flight on `channel`."""
        due = trio.current_time() + delay_s
        if channel.events:
            last_due, _ = channel.events[-1]
            due = max(due, last_due)
        channel.events.append((due, event))
        if len(channel.events) == 1:
            self._channels[channel] = None
            self._schedule(channel)

    def _schedule(self, channel: Channel) -> None:
        self._sequence += 1  # Keeps events with equal times in FIFO order.
        due, _ = channel.events[0]
        heapq.heappush(self._due, (due, self._sequence, channel))
        _, earliest_sequence, _ = self._due[0]
        if earliest_sequence == self._sequence:
            self._alarm.schedule(due)

    def _deliver_due(self) -> None:
        now = trio.current_time()
        while self._due and self._due[0][0] <= now:
            _, _, channel = heapq.heappop(self._due)
            if not channel.events or channel.events[0][0] > now:
                continue  # `heal` has scheduled it a second time.
            if (channel.start, channel.end) not in self._cuts:
                _, event = channel.events.popleft()
                event()
                if channel.events:
                    self._schedule(channel)
                else:
                    del self._channels[channel]
        if self._due:
            self._alarm.schedule(self._due[0][0])


class Channel:
    """One direction of a connection, with its events in flight and their due times."""

    __slots__ = ("end", "events", "is_forgotten", "retransmission_s", "start")

    def __init__(self, start: str, end: str) -> None:
        self.start = start
        self.end = end
        self.events: deque[tuple[float, Callable[[], None]]] = deque()
        self.is_forgotten = False
        self.retransmission_s = MIN_RETRANSMISSION_S  # before the first retransmission

    def wait_for_retransmission(self) -> None:
        """Postpone the first event, which has been lost so far, until TCP sends it again."""
        due, event = self.events[0]
        interval_s = self.retransmission_s
        while due < trio.current_time():
            due += interval_s
            interval_s = min(2 * interval_s, MAX_RETRANSMISSION_S)
        self.events[0] = due, event


class MemoryHost:
    """One host's `Network`. Other hosts reach it by name, and it reaches itself also at 127.0.0.1."""

    def __init__(self, network: MemoryNetwork, name: str) -> None:
        self.network = network
        self.host_name = name
        self.ports: dict[int, MemoryListeningSocket] = {}
        self.is_gone = False
        self.resolver = Resolver(self)
        self._last_port = FIRST_PORT - 1

    def listen(
        self,
        host: str,
        port: int,
        *,
        backlog: int = 128,
        send_buffer_bytes: int = -1,
        receive_buffer_bytes: int = -1,
        dual_stack: bool = False,
    ) -> MemoryListeningSocket:
        if self.is_gone:
            raise os_error(errno.ENETDOWN)
        if host not in (*LOOPBACK, *WILDCARD_ADDRESSES, self.host_name):
            raise os_error(errno.EADDRNOTAVAIL)
        if port in self.ports:
            raise os_error(errno.EADDRINUSE)
        port = port or self._pick_port()
        listening = self.ports[port] = MemoryListeningSocket(self, host, port)
        return listening

    def _pick_port(self) -> int:
        self._last_port += 1
        while self._last_port in self.ports:
            self._last_port += 1
        return self._last_port

    def crash(self) -> None:
        """Simulate the death of the process: close its ports, reset its connections and reject new ones.

        The next process gets a new host object from `MemoryNetwork.host`.
        """
        self.is_gone = True
        for source in tuple(self.network.sources.values()):
            if source.owner is self:
                source.crash()

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        return MemoryStream(await self.connect_transport(host, port))

    async def connect_transport(self, host: str, port: int) -> MemoryTransport:
        """Connect to a port. During a partition, this waits until it heals or the attempt times out."""
        return self.to_transport(await self.resolver.connect(host, port))

    async def lookup(self, host: str) -> list[str]:
        network = self.network
        if host in LOOPBACK:
            return [host]
        addresses = [network.stale_addresses.get(host) or network.address_of(host)]
        error = network.lookup_errors.get(self.host_name)
        await trio.sleep(network.lookup_s.get(self.host_name, 0))
        if error is not None:
            raise socket.gaierror(error, "the name server has failed")
        if host not in network.hosts:
            raise socket.gaierror(socket.EAI_NONAME, f"the memory network has no host named {host}")
        return addresses

    async def connect_to(self, addresses: Sequence[str], port: int) -> trio.abc.Stream:
        (address,) = addresses
        await trio.lowlevel.checkpoint()
        while True:
            if self.is_gone:
                raise os_error(errno.ENETDOWN)
            target = self if address in LOOPBACK else self.network.host_at(address)
            if target is not None and not self.network.is_blocked(self.host_name, target.host_name):
                host = address if address in LOOPBACK else target.host_name
                return MemoryStream(await self._handshake(target, host, port))
            await trio.sleep(CONNECT_RETRY_S)  # as TCP retries

    async def _handshake(self, target: MemoryHost, host: str, port: int) -> MemoryTransport:
        local_host = host if target is self else self.host_name
        local = (local_host, self._pick_port())
        outbound = Channel(self.host_name, target.host_name)
        outbound.retransmission_s = CONNECT_RETRY_S
        inbound = Channel(target.host_name, self.host_name)
        near = MemoryTransport(self, outbound, local, (host, port))
        outcome: list[bool] = []

        def complete(accepted: bool) -> None:
            outbound.retransmission_s = MIN_RETRANSMISSION_S
            outcome.append(accepted)
            near.notify()

        def arrive() -> None:
            if not near.is_open:
                return
            listening = target.ports.get(port)
            accepted = (
                listening is not None
                and listening.accepts_from(self.host_name)
                and not self.network.is_rejected(self.host_name, target.host_name)
            )
            if accepted and listening is not None:
                near.far = MemoryTransport(target, inbound, (host, port), local)
                near.far.far = near
                listening.offer(near.far)
            self.network.send(inbound, partial(complete, accepted))

        try:
            self.network.send(outbound, arrive)
            while near.is_open and not outcome:
                await near.wait_change()
            if not near.is_open:  # This host has crashed.
                raise os_error(errno.ENETDOWN)
            if not outcome[0]:
                raise os_error(errno.ECONNREFUSED)
        except BaseException:
            near.crash()
            raise
        return near

    def detect_dead_peer(self, stream: trio.abc.Stream) -> None:
        self.to_transport(stream).detects_dead_peer = True

    def to_transport(self, stream: trio.abc.Stream) -> MemoryTransport:
        assert isinstance(stream, MemoryStream)
        return stream.transport

    def translated_address(self, local_host: str, broker_id: int, listener: str) -> tuple[str, int] | None:
        return None

    def new_poller(self, clock: Clock) -> Poller:
        return MemoryPoller(self.network)


class MemoryPoller(PlainPoller):
    """Calls back like an edge-triggered epoll, in the order of the events."""

    def __init__(self, network: MemoryNetwork) -> None:
        self._network = network
        self._watched: dict[int, OnReady] = {}
        self._ready: dict[int, bool] = {}  # Maps a descriptor to whether its stream has ended.
        self._idle: trio.lowlevel.Task | None = None  # The task that waits in `run`.

    def add(self, fd: int, on_ready: OnReady) -> None:
        self._watched[fd] = on_ready
        self._network.sources[fd].poller = self
        self.notify(fd, False)

    def remove(self, fd: int) -> None:
        if self._watched.pop(fd, None) is not None:
            self._ready.pop(fd, None)
            if fd in self._network.sources:
                self._network.sources[fd].poller = None

    def reschedule(self, fd: int) -> None:
        if fd in self._watched:
            self.notify(fd, False)

    def notify(self, fd: int, ended: bool) -> None:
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
                await trio.lowlevel.wait_task_rescheduled(self._abort_wait)
            ready, self._ready = self._ready, {}
            for fd, ended in ready.items():
                on_ready = self._watched.get(fd)
                if on_ready is not None and call_guarded(on_ready, ended):
                    self.notify(fd, ended)

    def _abort_wait(self, _raise_cancel: object) -> trio.lowlevel.Abort:
        self._idle = None
        return trio.lowlevel.Abort.SUCCEEDED
