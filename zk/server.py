"""A server that makes a `Database` available to ZooKeeper clients (ZooKeeperServer, ServerCnxnFactory).

    server = Server(database, secret)
    await server.run(listeners)                Trio listeners: TLS, or in-memory streams
    await server.run(port=, poller=)           one task polls all sockets: faster for many clients with small requests

The server accepts connections (zk/connection.py), and closes those that send no ConnectRequest or whose session has ended.
It tracks the connection of each session and delivers watch events. It holds back packets that reveal unflushed writes, and
runs one fsync at a time for all connections that are waiting when it starts.

Sessions outlive both connections and restarts, and expire if no client resumes them in time (`Database.run`). Their
passwords are derived from the secret, which `Storage.secret` keeps on disk.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import trio

from zk import proto
from zk.access import MAX_IDENTITY_BYTES, Identity
from zk.connection import Connection
from zk.data import MAX_PACKET_BYTES, WatchEvent
from zk.database import Database, StartBlocking
from zk.operations import CloseSession
from zk.sessions import NETWORK_SERVER_ID, password
from zk.transactions import CloseSessionTxn, Txn
from zk.transport import PolledTransport, Poller, Port, StreamTransport, Transport
from zk.tree import Node
from zk.watches import Watches

logger = logging.getLogger(__name__)

HANDSHAKE_S = 10.0  # A connection without a session is closed after half to all of this time.
# The connections that resume after an fsync before other tasks get a turn.
RESUME_BATCH_SIZE = 64
ACCEPT_PAUSE_S = 0.1  # The pause after the process has run out of file descriptors.


class Limits(NamedTuple):
    """The limits on clients. The defaults are ZooKeeper's, except that it has no default for `max_connections`.

    Attributes:
        tick_ms: tickTime. By default, session timeouts range from 2 to 20 ticks.
        max_connections_per_ip: maxClientCnxns; 0 means no limit.
        max_operations: The operations in one multi, which blocks all other work; 0 means as many as fit into a packet.
        four_letter_words: The allowed four-letter commands; None allows all.
        extra_commands: Further four-letter commands, each with the function that returns its response.
    """

    tick_ms: int = 2000
    max_packet_bytes: int = MAX_PACKET_BYTES
    max_connections: int = 50_000
    max_connections_per_ip: int = 60
    max_operations: int = 0
    min_session_timeout_ms: int | None = None
    max_session_timeout_ms: int | None = None
    four_letter_words: frozenset[str] | None = None
    extra_commands: Mapping[bytes, Callable[[], str]] = {}


class Latency:
    """Request latency statistics in seconds. They are 0 before the first request."""

    def __init__(self) -> None:
        self.count = 0
        self.total = self.minimum = self.maximum = 0.0

    def add(self, seconds: float, requests: int) -> None:
        if seconds < self.minimum or not self.count:
            self.minimum = seconds
        if seconds > self.maximum:
            self.maximum = seconds
        self.total += seconds * requests
        self.count += requests

    @property
    def average(self) -> float:
        return self.total / self.count if self.count else 0.0

    def __str__(self) -> str:
        """Return min/avg/max in milliseconds, in ZooKeeper's format."""
        return f"{self.minimum * 1000:.0f}/{self.average * 1000:.4f}/{self.maximum * 1000:.0f}"


class Server:
    """A standalone server, and the base class of leaders and followers.

    Args:
        super_digest: The digest ID (`zk.access.digest_id`) of a user that bypasses all ACLs.
        start_blocking: Runs an fsync. The default is the database's way of running blocking work.

    Attributes:
        mode: The role that four-letter commands report.
        on_connection_lost: Is called with the ID of each session that loses its connection.
    """

    connection_class = Connection
    mode = "standalone"

    def __init__(
        self,
        database: Database,
        secret: bytes,
        *,
        limits: Limits | None = None,
        id: int = NETWORK_SERVER_ID,
        super_digest: str | None = None,
        start_blocking: StartBlocking | None = None,
    ) -> None:
        self.database = database
        self.secret = secret
        self.limits = limits or Limits()
        self.id = id
        self.super_digest = super_digest
        self.watches: Watches[Connection] = Watches()
        self.connections: dict[Connection, None] = {}
        self.response_cache: dict[str, tuple[Node, bytes]] = {}  # Cached getData responses by path.
        self.unsent_bytes = 0  # The total of all connections.
        self.latency = Latency()
        self.received = self.sent = 0  # The packets of closed connections.
        self.on_connection_lost: Callable[[int], None] | None = None
        self._by_session: dict[int, Connection] = {}
        self._by_ip: Counter[str] = Counter()
        self._held: dict[Connection, None] = {}  # Connections that wait for an fsync.
        self._resumable: dict[Connection, None] = {}  # Connections that wait for their turn after it.
        self._start_blocking = start_blocking or self._start_in_task
        self._nursery: trio.Nursery

    async def run(
        self,
        listeners: Sequence[trio.abc.Listener[Any]] = (),
        *,
        port: Port | None = None,
        poller: Poller | None = None,
    ) -> None:
        """Serve until cancelled or until the database closes, then close all connections."""
        try:
            async with trio.open_nursery() as self._nursery:
                self._nursery.start_soon(self._close_silent_connections)
                for listener in listeners:
                    self._nursery.start_soon(trio.serve_listeners, self.serve, [listener])
                if port is not None and poller is not None:
                    poller.add(port.fileno(), partial(self._accept_all, port, poller))
                self.database.observe(self)
                try:
                    await trio.sleep_forever()
                finally:
                    self.database.unobserve(self)  # Do it while the nursery can still start tasks.
        finally:
            if port is not None and poller is not None:
                poller.remove(port.fileno())
            for connection in tuple(self.connections):
                connection.close()

    # -- connections

    def _accept_all(self, port: Port, poller: Poller, ended: bool) -> bool:
        try:
            socket = port.accept_nowait()
        except OSError as error:
            logger.warning("Cannot accept a connection: %s", error)
            self._nursery.start_soon(self._accept_later, port, poller)
            return False
        if socket is None:
            return False
        transport = PolledTransport(socket, poller)
        if self._is_within_limits(transport):
            transport.watch(self._open(transport).on_ready)
        else:
            socket.close()
        return True

    async def _accept_later(self, port: Port, poller: Poller) -> None:
        await trio.sleep(ACCEPT_PAUSE_S)
        poller.reschedule(port.fileno())

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Serve one client on a Trio stream, and close the stream."""
        try:
            transport = StreamTransport(stream, address_of(stream))
            if self._is_within_limits(transport):
                await self._serve_connection(stream, transport, self._open(transport))
        except (trio.BrokenResourceError, trio.TooSlowError, OSError):  # The client has left, or TLS failed.
            pass
        except Exception:
            logger.exception("Closing a client connection after an internal error")
        finally:
            await trio.aclose_forcefully(stream)

    async def _serve_connection(
        self, stream: trio.abc.Stream, transport: StreamTransport, connection: Connection
    ) -> None:
        try:
            with trio.fail_after(HANDSHAKE_S):
                subject = await certificate_subject(stream)
            if subject is not None:
                if len(subject.encode()) > MAX_IDENTITY_BYTES:
                    return
                connection.identities = (Identity("x509", subject), *connection.identities)
            await transport.run(connection.on_ready)
        finally:
            connection.close()

    def _is_within_limits(self, transport: Transport) -> bool:
        maximum = self.limits.max_connections_per_ip
        is_full = len(self.connections) >= self.limits.max_connections
        return not is_full and not (maximum and self._by_ip[host_of(transport)] >= maximum)

    def _open(self, transport: Transport) -> Connection:
        connection = self.connection_class(self, transport)
        self.connections[connection] = None
        self._by_ip[host_of(transport)] += 1
        return connection

    def remove_connection(self, connection: Connection) -> None:
        """Remove a closed connection and its watches."""
        self.watches.remove_watcher(connection)
        del self.connections[connection]
        self._held.pop(connection, None)
        if self._by_session.get(connection.session_id) is connection:
            del self._by_session[connection.session_id]
            if self.on_connection_lost is not None:
                self.on_connection_lost(connection.session_id)
        self.received += connection.received
        self.sent += connection.sent
        self.unsent_bytes -= connection.unsent_bytes
        host = host_of(connection.transport)
        self._by_ip[host] -= 1
        if not self._by_ip[host]:
            del self._by_ip[host]

    async def _close_silent_connections(self) -> None:
        """Close connections that send no ConnectRequest in time."""
        silent: list[Connection] = []
        while True:
            await trio.sleep(HANDSHAKE_S / 2)
            for connection in silent:
                if not connection.session_id:
                    connection.close()
            silent = [connection for connection in self.connections if not connection.session_id]

    # -- waiting for the log

    def hold(self, connection: Connection) -> None:
        """Call `connection.resume` once the transactions that its packets reveal are committed."""
        self._held[connection] = None
        self._sync()

    def _sync(self) -> None:
        job = self.database.begin_sync()
        if job is not None:
            self._start_blocking(job.run, partial(self.database.end_sync, job))

    def _start_in_task(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self._nursery.start_soon(self.database.run_with_callback, work, done)

    def synced(self) -> None:
        committed_zxid = self.database.committed_zxid
        ready = [connection for connection in self._held if connection.required_zxid <= committed_zxid]
        for connection in ready:
            del self._held[connection]
        if self._held:
            self._sync()
        for connection in ready[:RESUME_BATCH_SIZE]:
            connection.resume()
        if rest := ready[RESUME_BATCH_SIZE:]:
            if not self._resumable:
                self._nursery.start_soon(self._resume_rest)
            self._resumable.update(dict.fromkeys(rest))

    async def _resume_rest(self) -> None:
        """Resume connections in batches: a change that thousands of clients watch means thousands of socket writes."""
        while self._resumable:
            await trio.lowlevel.checkpoint()
            batch = list(islice(self._resumable, RESUME_BATCH_SIZE))
            for connection in batch:
                del self._resumable[connection]
            for connection in batch:
                connection.resume()

    # -- sessions

    def password(self, session_id: int) -> bytes:
        """Return the password that a client needs to resume a session."""
        return password(self.secret, session_id)

    def attach(self, connection: Connection) -> None:
        """Make a connection the owner of its session, and close the previous owner."""
        previous = self._by_session.get(connection.session_id)
        self._by_session[connection.session_id] = connection
        if previous is not None:
            previous.close()

    def is_detached(self, session_id: int) -> bool:
        """Return whether a session has no connection, as far as this server can tell."""
        session = self.database.sessions.get(session_id)
        return (
            session is not None and session.expires_at_ms is not None and session_id not in self._by_session
        )

    def end_session(self, session_id: int) -> None:
        """End a detached session before its timeout, or raise ZkError."""
        self.database.submit(CloseSession(), session_id)

    # -- Observer

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        packet = b""
        packed = None
        for connection, event in self.watches.trigger(events):
            if event is not packed:
                packet = proto.event_packet(event)
                packed = event
            connection.send_event(packet)
        if isinstance(txn.body, CloseSessionTxn):
            owner = self._by_session.pop(txn.session_id, None)
            if owner is not None:
                owner.session_ended()

    def database_closed(self) -> None:
        self._nursery.cancel_scope.cancel()


async def certificate_subject(stream: Any) -> str | None:
    """Complete the TLS handshake, and return the client certificate's subject in RFC 2253 form, as Java does.

    Return None without TLS or without a certificate. Raise BrokenResourceError if the handshake fails.
    """
    if not isinstance(stream, trio.SSLStream):
        return None
    await stream.do_handshake()
    certificate = stream.getpeercert()
    if not certificate:
        return None
    parts = [part for group in certificate["subject"] for part in group]
    return ",".join(
        f"{_ATTRIBUTE_NAMES.get(name, name)}={_escaped(value)}" for name, value in reversed(parts)
    )


_ATTRIBUTE_NAMES = {
    "commonName": "CN",
    "countryName": "C",
    "localityName": "L",
    "stateOrProvinceName": "ST",
    "organizationName": "O",
    "organizationalUnitName": "OU",
    "streetAddress": "STREET",
    "domainComponent": "DC",
    "userId": "UID",
}


def _escaped(value: str) -> str:
    return "".join("\\" + character if character in ',+"\\<>;' else character for character in value)


def host_of(transport: Transport) -> str:
    return transport.address.rpartition(":")[0]


def address_of(stream: Any) -> str:
    """Return the client's HOST:PORT, or raise OSError. A stream without a socket or a `peer_address` has 127.0.0.1:0."""
    while not hasattr(stream, "socket"):
        if hasattr(stream, "peer_address"):
            return str(stream.peer_address)
        if not hasattr(stream, "transport_stream"):
            return "127.0.0.1:0"
        stream = stream.transport_stream
    host, port = stream.socket.getpeername()[:2]
    # A listener can treat several addresses as one host, such as those of localhost.
    host = getattr(stream, "host_alias", None) or host
    return f"{host}:{port}"
