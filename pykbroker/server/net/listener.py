"""A listening socket and its connections. Kafka counterparts: Acceptor, ConnectionQuotas.

A connection that exceeds `max.connections` or `max.connections.per.ip` is closed immediately, which is logged at most
once a second. But while unauthenticated connections count towards `max.connections`, it waits for one of those to finish or
stall (pending_connections.py), and so do the clients in the backlog. See also idle_connections.py, and
server/security/connection_rates.py for connection rate limits.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Transport
from pykbroker.base.program_log import get_logger
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.server.net import handshakes
from pykbroker.server.net.connection import Connection, Service
from pykbroker.server.net.idle_connections import close_idle
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.server.net.pending_connections import PendingConnections
from pykbroker.server.net.stalls import CHECK_INTERVAL_S

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.server.net.handshakes import Handshakes, TlsProvider

logger = get_logger(__name__)

MAX_THROTTLED_CONNECTIONS = 100  # throttled connections that are held open before they are closed
ACCEPT_PAUSE_S = 0.1  # after the process has run out of file descriptors
# The request size limit until a SASL mechanism is chosen. A Kerberos ticket from Active Directory can have 48 KB.
MAX_SASL_FRAME_BYTES = 64 * 1024
# Clients have a budget of their own until they have authenticated, so that they cannot delay the others.
UNAUTHENTICATED_MEMORY_BYTES = 32 * 1024 * 1024
ADVICE = dict.fromkeys(OUT_OF_DESCRIPTORS, ": raise the limit of file descriptors (ulimit -n)")


@dataclass(frozen=True, slots=True)
class ListenerLimits:
    """The limits of one listener, from the settings of similar names. `per_ip_overrides` maps a host to its limit."""

    max_frame_bytes: int
    max_connections: int
    max_connections_per_ip: int
    max_idle_ms: int
    per_ip_overrides: Mapping[str, int] = field(default_factory=dict)


class ConnectionRates(Protocol):
    def address_throttle_ms(self, host: str) -> int: ...
    def accept_throttle_ms(self, listener: str) -> int: ...


class Listener:
    """One listening socket and its connections.

    Args:
        sasl: Handles a connection's requests until it has authenticated, and then passes it to `service`.
        tls: The certificates and the principal mapping. Handshakes run in `threads`.
        host_name: The configured host, if it is a name and not an address.
    """

    def __init__(
        self,
        name: str,
        sock: ListeningSocket,
        service: Service,
        poller: Poller,
        limits: ListenerLimits,
        clock: Clock,
        budget: MemoryBudget,
        *,
        sasl: Service | None = None,
        tls: TlsProvider | None = None,
        threads: Threads | None = None,
        host_name: str | None = None,
    ) -> None:
        self.name = name
        self._host_name = host_name
        self.host = sock.host
        self.port = sock.port
        self.connections: dict[Connection, None] = {}  # A dict, because a set's order differs between runs.
        self._sock = sock
        self._service = service
        self._poller = poller
        self.limits = limits
        self.rejected_count = 0  # connections that exceeded a limit
        self._clock = clock
        self._budget = budget
        self._unauthenticated_budget = MemoryBudget(
            UNAUTHENTICATED_MEMORY_BYTES, clock, "the limit before SASL"
        )
        self._sasl = sasl
        self._sasl_failure_count = 0
        self._pending = PendingConnections(clock, limits.max_idle_ms)
        self._handshakes: Handshakes | None = None
        if tls is not None and threads is not None:
            protocol = "SSL" if sasl is None else "SASL_SSL"
            self._handshakes = handshakes.Handshakes(
                name, tls, self._pending, poller, threads, clock, self._open, protocol
            )
        self.rates: ConnectionRates | None = None  # set if there are connection rate limits
        self._accepts_at_ms = 0
        self._continues_soon = False  # The poller will call `_continue_accepting`.
        self._next: Transport | None = None  # accepted, and waiting for a connection slot
        self._throttled: set[Transport] = set()  # throttled, and not closed yet
        self._warned_ms = -1_000_000
        self._nursery: trio.Nursery  # Set by `run`.

    @property
    def failed_authentications(self) -> int:
        """The number of connections that ended during the TLS handshake or before SASL had succeeded."""
        return self._sasl_failure_count + (self._handshakes.failure_count if self._handshakes else 0)

    async def run(self) -> None:
        """Accept connections until cancelled, and then close the socket and all connections."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            descriptors = self._sock.filenos()
            try:
                nursery.start_soon(close_idle, self.connections, self.limits.max_idle_ms, self._clock)
                if self._handshakes is not None or self._sasl is not None:
                    nursery.start_soon(self._pending.run)
                if self._sasl is not None:
                    nursery.start_soon(self._unauthenticated_budget.run)
                for descriptor in descriptors:
                    self._poller.add(descriptor, self._accept_all)
                await trio.sleep_forever()
            finally:  # Before the nursery closes, because an open connection can start a task at any time.
                for descriptor in descriptors:
                    self._poller.remove(descriptor)
                self._continues_soon = False
                self._sock.close()
                if self._next is not None:
                    self._next.close()
                self._pending.close_all()
                for connection in list(self.connections):
                    connection.close()

    def _accept_all(self, _ended: bool = False) -> bool:
        if self._continues_soon:
            return False
        begin_ms = self._clock.monotonic_ms()
        if begin_ms < self._accepts_at_ms or self._next is not None:  # A task resumes accepting.
            return False
        # A turn ends with the current millisecond, so that the open connections get theirs.
        while self._clock.monotonic_ms() == begin_ms:
            try:
                transport = self._sock.accept_nowait()
            except OSError as error:
                self._warn(f"cannot accept connections: {error.strerror}{ADVICE.get(error.errno or 0, '')}")
                if error.errno in OUT_OF_DESCRIPTORS and self._pending.evict_stalled("file descriptor"):
                    continue
                self._nursery.start_soon(self._accept_later, ACCEPT_PAUSE_S)
                return False
            if transport is None:
                return False
            rates = self.rates
            if rates is not None and (refusal_ms := rates.address_throttle_ms(transport.peer_host)):
                self._throttle(transport, refusal_ms)
                continue
            if not self._find_slot():
                self._next = transport
                self._warn(
                    f"new connections are waiting: max.connections={self.limits.max_connections} reached"
                )
                self._nursery.start_soon(self._wait_for_slot, transport)
                return False
            self._start(transport)
            if rates is not None and (pause_ms := rates.accept_throttle_ms(self.name)):
                self._accepts_at_ms = begin_ms + pause_ms
                self._nursery.start_soon(self._accept_later, pause_ms / 1000)
                return False
        # The backlog can hold thousands of clients, so one turn per round would not be their share.
        self._continues_soon = self._poller.call_soon(self._continue_accepting)
        return not self._continues_soon

    def _continue_accepting(self, _ended: bool) -> bool:
        if self._continues_soon:
            self._continues_soon = False
            self._accept_all()
        return False

    @property
    def _connection_count(self) -> int:
        return len(self.connections) + (0 if self._handshakes is None else len(self._handshakes.hosts))

    def _connection_count_of(self, host: str) -> int:
        count = sum(connection.peer_host == host for connection in self.connections)
        if self._handshakes is not None:
            count += sum(peer_host == host for peer_host in self._handshakes.hosts.values())
        return count

    def _find_slot(self) -> bool:
        """Return False if a new connection has to wait, because all slots are taken and some may soon be free."""
        excess = self._connection_count + 1 - self.limits.max_connections
        if excess <= 0:
            return True
        if excess > len(self._pending):
            return True  # Evictions cannot free enough slots, so `_admit` rejects the connection.
        return self._pending.evict_stalled("connection slot (max.connections)") and excess == 1

    async def _wait_for_slot(self, transport: Transport) -> None:
        while not self._find_slot():  # noqa: ASYNC110 - a connection stalls without an event
            await trio.sleep(CHECK_INTERVAL_S)
        self._next = None
        self._start(transport)
        self._resume_accepting()

    def _resume_accepting(self) -> None:
        for descriptor in self._sock.filenos():
            self._poller.reschedule(descriptor)

    def _start(self, transport: Transport) -> None:
        try:
            if not self._admit(transport.peer_host):
                self.rejected_count += 1
                transport.close()
            elif self._handshakes is not None:
                self._handshakes.expect(transport, self._nursery.start_soon)
            else:
                self._open(transport, transport, ANONYMOUS)
        except Exception:  # No new event would announce the clients that are already in the backlog.
            logger.exception("Closing a connection from %s after an internal error", transport.peer_host)
            transport.close()

    async def _accept_later(self, pause_s: float) -> None:
        await trio.sleep(pause_s)
        if self._accept_all():  # No event announces a connection that waits for a file descriptor.
            self._resume_accepting()

    def _throttle(self, transport: Transport, pause_ms: int) -> None:
        """Close a throttled connection after a delay, because a client that is closed immediately reconnects immediately."""
        if len(self._throttled) < MAX_THROTTLED_CONNECTIONS:
            self._throttled.add(transport)
            self._nursery.start_soon(self._close_later, transport, pause_ms / 1000)
        else:
            transport.close()

    async def _close_later(self, transport: Transport, pause_s: float) -> None:
        try:
            await trio.sleep(pause_s)
        finally:
            self._throttled.discard(transport)
            transport.close()

    def _open(self, accepted: Transport, transport: Transport, principal: Principal) -> None:
        """Serve requests on `transport`, which is `accepted` or the TLS layer over it."""
        if self._sasl is None:
            max_frame_bytes = self.limits.max_frame_bytes
            limit_name = "socket.request.max.bytes"
            budget = self._budget
        else:
            max_frame_bytes = MAX_SASL_FRAME_BYTES
            limit_name = "the unauthenticated limit"
            budget = self._unauthenticated_budget
        connection = Connection(
            transport,
            service=self._sasl or self._service,
            spawn=self._nursery.start_soon,
            listener=self.name,
            max_frame_bytes=max_frame_bytes,
            clock=self._clock,
            budget=budget,
            poller=self._poller,
            limit_name=limit_name,
            principal=principal,
            local_host=self._host_name,
            on_close=partial(self._on_close, accepted),
            on_sasl_step=None if self._sasl is None else partial(self._on_sasl_step, accepted),
        )
        self._poller.add(transport.fileno(), connection.on_ready)  # First, because it can fail.
        self.connections[connection] = None
        if self._sasl is not None:
            self._pending.add(
                accepted, connection.close, lambda: connection.waiting or connection.memory.is_queued
            )
        elif self._handshakes is not None:
            self._pending.remove(accepted)

    def _on_sasl_step(self, accepted: Transport, connection: Connection, is_authenticated: bool) -> None:
        if not is_authenticated:
            self._pending.record_progress(accepted)
            return
        connection.memory.release_all()
        connection.memory.budget = self._budget
        self._pending.remove(accepted)

    def _on_close(self, accepted: Transport, connection: Connection) -> None:
        self._poller.remove(connection.transport.fileno())
        self._pending.remove(accepted)
        self.connections.pop(connection, None)
        if connection.service is self._sasl:
            self._sasl_failure_count += 1

    def _admit(self, host: str) -> bool:
        limits = self.limits
        count = self._connection_count
        if count >= limits.max_connections:
            self._warn(f"rejected a connection from {host}: max.connections={limits.max_connections} reached")
            return False
        limit = limits.per_ip_overrides.get(host, limits.max_connections_per_ip)
        # Counting takes long, and is needed only if all hosts together reach the limit.
        is_at_limit = count >= limit and self._connection_count_of(host) >= limit
        if is_at_limit and not self._pending.evict_stalled("connection slot (max.connections.per.ip)", host):
            self._warn(f"rejected a connection from {host}: max.connections.per.ip={limit} reached")
            return False
        return True

    def _warn(self, text: str) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._warned_ms >= 1000:
            self._warned_ms = now_ms
            logger.warning("Listener %s: %s", self.name, text)
