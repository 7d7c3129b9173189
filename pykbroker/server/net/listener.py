"""A listening socket and the connections that came in by it.

ListenerLimits: max.connections, max.connections.per.ip (a connection above them is closed at once; the log says so once a
second at most), connections.max.idle.ms (idle_connections.py). How many may come in a second is decided elsewhere
(server/security/connection_rates.py).

Where a client has to say who he is, by TLS or by a login, he is a newcomer until he has (server/net/newcomers.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.machine.clock import Clock
from pykbroker.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.machine.network import ListeningSocket
from pykbroker.machine.poller import Poller
from pykbroker.machine.transport import Transport
from pykbroker.program_log import get_logger
from pykbroker.server.net.connection import Connection, Service
from pykbroker.server.net.idle_connections import close_idle
from pykbroker.server.net.memory_budget import Budget
from pykbroker.server.net.newcomers import PATIENCE_MS, Newcomers

if TYPE_CHECKING:
    from pykbroker.machine.threads import Threads
    from pykbroker.server.net.handshakes import Handshakes, Identification
    from pykbroker.server.security.connection_rates import ConnectionRates

logger = get_logger(__name__)

REFUSED_AT_ONCE = 100  # connections that are kept for a while, because too many come from their address
ACCEPT_PAUSE_S = 0.1  # after the process ran out of file descriptors
LOGIN_FRAME_BYTES = 16 * 1024  # of a request before the login
ROOM_AT_ONCE = 64  # newcomers that go when there are no descriptors left
ADVICE = dict.fromkeys(OUT_OF_DESCRIPTORS, ": raise the limit of file descriptors (ulimit -n)")


@dataclass(frozen=True, slots=True)
class ListenerLimits:
    """What one listener grants. Counts, bytes and milliseconds as in the settings of the same names.

    per_ip_overrides: host -> count.
    """

    max_frame_bytes: int
    max_connections: int
    max_connections_per_ip: int
    max_idle_ms: int
    per_ip_overrides: Mapping[str, int] = field(default_factory=dict)


class Listener:
    """One listening socket and its connections.

    login: has the requests of each connection until it gives it `service` itself. tls: whose certificates are shown, and
    who clients are by theirs; its handshakes compute in `threads`. host_name: on which it listens, if it was given a name.
    """

    def __init__(
        self,
        name: str,
        sock: ListeningSocket,
        service: Service,
        poller: Poller,
        limits: ListenerLimits,
        clock: Clock,
        budget: Budget,
        *,
        login: Service | None = None,
        tls: Identification | None = None,
        threads: Threads | None = None,
        host_name: str | None = None,
    ) -> None:
        self.name = name
        self._host_name = host_name
        self.host, self.port = sock.host, sock.port
        self.connections: dict[Connection, None] = {}  # a set has another order in each process
        self._sock = sock
        self._service = service
        self._poller = poller
        self.limits = limits
        self._clock = clock
        self._budget = budget
        self._login = login
        self._newcomers = Newcomers(clock)
        self._handshakes: Handshakes | None = None
        if tls is not None and threads is not None:
            from pykbroker.server.net import handshakes  # a listener without TLS does not pay for it

            protocol = "SSL" if login is None else "SASL_SSL"
            self._handshakes = handshakes.Handshakes(
                name, tls, self._newcomers, poller, threads, clock, self._open, protocol
            )
        self.rates: ConnectionRates | None = None  # while new connections are bounded
        self._accepts_at_ms = 0
        self._refused: set[Transport] = set()  # that came too soon, and are not closed yet
        self._complained_ms = -1_000_000
        self._nursery: trio.Nursery  # of `run`

    async def run(self) -> None:
        """Accept until cancelled; closes the socket and every connection."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                nursery.start_soon(close_idle, self.connections, self.limits.max_idle_ms, self._clock)
                if self._handshakes is not None or self._login is not None:
                    nursery.start_soon(self._newcomers.run)
                self._poller.add(self._sock.fileno(), self._accept_all)
                await trio.sleep_forever()
        finally:
            self._poller.remove(self._sock.fileno())
            self._sock.close()
            for connection in list(self.connections):
                connection.close()
            self._newcomers.make_room(len(self._newcomers))

    def _accept_all(self, _ended: bool = False) -> bool:
        begin_ms = self._clock.monotonic_ms()
        if begin_ms < self._accepts_at_ms:  # `_accept_later` calls again
            return False
        while self._clock.monotonic_ms() == begin_ms:
            try:
                transport = self._sock.accept_nowait()
            except OSError as error:
                self._complain(
                    f"no connection can be taken: {error.strerror}{ADVICE.get(error.errno or 0, '')}"
                )
                if error.errno in OUT_OF_DESCRIPTORS and self._newcomers.make_room(ROOM_AT_ONCE):
                    continue
                self._nursery.start_soon(self._accept_later, ACCEPT_PAUSE_S)
                return False
            if transport is None:
                return False
            rates = self.rates
            if rates is not None and (refusal_ms := rates.refusal_ms(transport.peer_host)):
                self._refuse(transport, refusal_ms)
                continue
            if not self._room_for(transport.peer_host):
                transport.close()
            elif self._handshakes is not None:
                self._handshakes.expect(transport, self._nursery.start_soon)
            else:
                self._open(transport)
            if rates is not None and (pause_ms := rates.pause_ms(self.name)):
                self._accepts_at_ms = begin_ms + pause_ms
                self._nursery.start_soon(self._accept_later, pause_ms / 1000)
                return False
        return True

    async def _accept_later(self, pause_s: float) -> None:
        await trio.sleep(pause_s)
        self._poller.again(self._sock.fileno())

    def _refuse(self, transport: Transport, pause_ms: int) -> None:
        """Close it after a while: whoever is closed at once comes again at once."""
        if len(self._refused) < REFUSED_AT_ONCE:
            self._refused.add(transport)
            self._nursery.start_soon(self._close_later, transport, pause_ms / 1000)
        else:
            transport.close()

    async def _close_later(self, transport: Transport, pause_s: float) -> None:
        try:
            await trio.sleep(pause_s)
        finally:
            self._refused.discard(transport)
            transport.close()

    def _open(self, transport: Transport, principal: Principal = ANONYMOUS) -> None:
        connection = Connection(
            transport,
            self._login or self._service,
            self._nursery.start_soon,
            self.name,
            self.limits.max_frame_bytes if self._login is None else LOGIN_FRAME_BYTES,
            self._clock,
            self._budget,
        )
        connection.principal = principal
        if self._host_name is not None:
            connection.local_host = self._host_name
        connection.on_close = self._closed
        connection.on_more = self._serve_on
        connection.after_others = self._poller.after_others
        self.connections[connection] = None
        if self._login is not None:
            self._newcomers.enter(transport.fileno(), partial(self._cut, connection))
        elif self._handshakes is not None:
            self._newcomers.leave(transport.fileno())
        self._poller.add(transport.fileno(), connection.on_ready)

    def _cut(self, connection: Connection) -> bool:
        """Ends it if its client has not logged in."""
        if connection.service is not self._login:
            return False
        connection.close(
            f"it has not logged in after {PATIENCE_MS // 1000} seconds, or others need its place"
        )
        return True

    def _serve_on(self, connection: Connection) -> None:
        self._poller.again(connection.transport.fileno())

    def _closed(self, connection: Connection) -> None:
        self._poller.remove(connection.transport.fileno())
        self._newcomers.leave(connection.transport.fileno())
        self.connections.pop(connection, None)

    def _room_for(self, host: str) -> bool:
        limits = self.limits
        others = [] if self._handshakes is None else self._handshakes.hosts.values()
        count = len(self.connections) + len(others)
        if count >= limits.max_connections and not self._newcomers.make_room(1):
            self._complain(
                f"a connection from {host} was closed: max.connections={limits.max_connections} reached"
            )
            return False
        most = limits.per_ip_overrides.get(host, limits.max_connections_per_ip)
        if most <= count and most <= sum(c.peer_host == host for c in self.connections) + sum(
            other == host for other in others
        ):
            self._complain(f"a connection from {host} was closed: max.connections.per.ip={most} reached")
            return False
        return True

    def _complain(self, text: str) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._complained_ms >= 1000:
            self._complained_ms = now_ms
            logger.warning("listener %s: %s", self.name, text)
