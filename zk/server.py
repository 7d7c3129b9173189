"""A `Database` on the network, for every client that speaks ZooKeeper's protocol.

    server = Server(database, secret)
    await server.run(listeners)                Trio's listeners: TLS, or streams in memory
    await server.run(port=, poller=)           a port whose connections one task watches: many clients, small requests

The server accepts connections (zk/connection.py) and ends those that do not ask for a session. It holds back what tells of
writes that the disk does not have yet: one sync at a time, for all that wait when it begins. It knows which connection
speaks for which session, hands the events of transactions to the connections that watch, and ends connections whose session
is over. Sessions outlive their connections and the server: they end when nobody has taken them up again in time
(`Database.run`).

The secret makes the passwords with which clients take up their sessions; `Database.secret` keeps one on disk.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import trio

from zk import proto
from zk.access import MAX_IDENTITY_BYTES, Identity
from zk.connection import Connection
from zk.data import MAX_PACKET_BYTES, WatchEvent
from zk.database import Database, StartBlocking
from zk.sessions import NETWORK_SERVER_ID, password
from zk.transactions import CloseSessionTxn, Txn
from zk.transport import Polled, Poller, Port, Streamed, Transport
from zk.tree import Node
from zk.watches import Watches

logger = logging.getLogger(__name__)

HANDSHAKE_S = 10.0  # a connection must have asked for a session by then, and has half of it at least
# Connections whose answers the disk has, and that go on together; when there are more, others come in between.
RESUMED_AT_ONCE = 64
ACCEPT_PAUSE_S = 0.1  # after the process ran out of file descriptors


class Limits(NamedTuple):
    """What clients may take. Names and defaults are ZooKeeper's, apart from max_connections, which it does not bound.

    tick_ms: sessions last from 2 to 20 of them, whatever a client asks for. max_connections_per_ip: 0 for any number.
    max_operations: of one transaction, since nothing else is done meanwhile; 0: as many as a packet holds.
    """

    tick_ms: int = 2000
    max_packet_bytes: int = MAX_PACKET_BYTES
    max_connections: int = 50_000
    max_connections_per_ip: int = 60
    max_operations: int = 0
    min_session_timeout_ms: int | None = None
    max_session_timeout_ms: int | None = None
    four_letter_words: frozenset[str] | None = None


class Latency:
    """How long requests took, in seconds; 0 before the first."""

    def __init__(self) -> None:
        self.count = 0
        self.total = self.least = self.most = 0.0

    def add(self, seconds: float, requests: int) -> None:
        if seconds < self.least or not self.count:
            self.least = seconds
        if seconds > self.most:
            self.most = seconds
        self.total += seconds * requests
        self.count += requests

    @property
    def average(self) -> float:
        return self.total / self.count if self.count else 0.0

    def __str__(self) -> str:
        """Least, average and most, in ms, as ZooKeeper writes it."""
        return f"{self.least * 1000:.0f}/{self.average * 1000:.4f}/{self.most * 1000:.0f}"


class Server:
    """Serves the sessions of network clients. mode: what monitoring tools are told."""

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
        """start_blocking: how to sync; None: as the database does. super_digest: who authenticates with its user and
        password may do everything. (`zk.access.digest_id`)
        """
        self.database = database
        self.secret = secret
        self.limits = limits or Limits()
        self.id = id
        self.super_digest = super_digest
        self.watches: Watches[Connection] = Watches()
        self.connections: dict[Connection, None] = {}
        self.answers: dict[str, tuple[Node, bytes]] = {}  # to getData, by path
        self.unsent_bytes = 0  # for all clients together
        self.latency = Latency()
        self.received = self.sent = 0  # packets of connections that have gone
        self._by_session: dict[int, Connection] = {}
        self._by_ip: Counter[str] = Counter()
        self._held: dict[Connection, None] = {}  # what they have to say waits for the disk
        self._resumable: dict[Connection, None] = {}  # the disk has it, and they wait for their turn
        self._start_blocking = start_blocking or self._start_in_task
        self._nursery: trio.Nursery

    async def run(
        self,
        listeners: Sequence[trio.abc.Listener[Any]] = (),
        *,
        port: Port | None = None,
        poller: Poller | None = None,
    ) -> None:
        """Serves until it is cancelled or the database closes; then every connection has ended."""
        try:
            async with trio.open_nursery() as self._nursery:
                self._nursery.start_soon(self._end_silence)
                for listener in listeners:
                    self._nursery.start_soon(trio.serve_listeners, self.serve, [listener])
                if port is not None and poller is not None:
                    poller.add(port.fileno(), partial(self._accept_all, port, poller))
                self.database.observe(self)
                try:
                    await trio.sleep_forever()
                finally:
                    self.database.unobserve(self)  # while tasks can still be started
        finally:
            if port is not None and poller is not None:
                poller.remove(port.fileno())
            for connection in tuple(self.connections):
                connection.hang_up()

    # -- connections

    def _accept_all(self, port: Port, poller: Poller, ended: bool) -> bool:
        try:
            socket = port.accept_nowait()
        except OSError as error:
            logger.warning("no connection can be taken: %s", error)
            self._nursery.start_soon(self._accept_later, port, poller)
            return False
        if socket is None:
            return False
        transport = Polled(socket, poller)
        if self._has_room(transport):
            transport.watch(self._open(transport).on_ready)
        else:
            socket.close()
        return True

    async def _accept_later(self, port: Port, poller: Poller) -> None:
        await trio.sleep(ACCEPT_PAUSE_S)
        poller.again(port.fileno())

    async def serve(self, stream: trio.abc.Stream) -> None:
        """One client whose stream is Trio's, from the first byte to the last."""
        try:
            transport = Streamed(stream, address_of(stream))
            if self._has_room(transport):
                await self._talk(stream, transport, self._open(transport))
        except (trio.BrokenResourceError, trio.TooSlowError, OSError):  # gone already, or no TLS
            pass
        except Exception:
            logger.exception("the stream of a client ended by an error of ours")
        finally:
            await trio.aclose_forcefully(stream)

    async def _talk(self, stream: trio.abc.Stream, transport: Streamed, connection: Connection) -> None:
        try:
            with trio.fail_after(HANDSHAKE_S):
                certified = await certified_name(stream)
            if certified is not None:
                if len(certified.encode()) > MAX_IDENTITY_BYTES:
                    return
                connection.who = (Identity("x509", certified), *connection.who)
            await transport.run(connection.on_ready)
        finally:
            connection.hang_up()

    def _has_room(self, transport: Transport) -> bool:
        most = self.limits.max_connections_per_ip
        is_full = len(self.connections) >= self.limits.max_connections
        return not is_full and not (most and self._by_ip[host_of(transport)] >= most)

    def _open(self, transport: Transport) -> Connection:
        connection = self.connection_class(self, transport)
        self.connections[connection] = None
        self._by_ip[host_of(transport)] += 1
        return connection

    def forget(self, connection: Connection) -> None:
        """It has ended."""
        self.watches.remove_watcher(connection)
        del self.connections[connection]
        self._held.pop(connection, None)
        if self._by_session.get(connection.session_id) is connection:
            del self._by_session[connection.session_id]
        self.received += connection.received
        self.sent += connection.sent
        self.unsent_bytes -= connection.unsent_bytes
        host = host_of(connection.transport)
        self._by_ip[host] -= 1
        if not self._by_ip[host]:
            del self._by_ip[host]

    async def _end_silence(self) -> None:
        """Ends connections that do not ask for a session."""
        silent: list[Connection] = []
        while True:
            await trio.sleep(HANDSHAKE_S / 2)
            for connection in silent:
                if not connection.session_id:
                    connection.hang_up()
            silent = [connection for connection in self.connections if not connection.session_id]

    # -- the disk

    def hold(self, connection: Connection) -> None:
        """`resume` is called when the disk has what is written now."""
        self._held[connection] = None
        self._sync()

    def _sync(self) -> None:
        job = self.database.begin_sync()
        if job is not None:
            self._start_blocking(job.run, partial(self.database.end_sync, job))

    def _start_in_task(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self._nursery.start_soon(self.database.do_blocking, work, done)

    def synced(self) -> None:
        settled_zxid = self.database.settled_zxid
        ready = [connection for connection in self._held if connection.tells_zxid <= settled_zxid]
        for connection in ready:
            del self._held[connection]
        if self._held:
            self._sync()
        for connection in ready[:RESUMED_AT_ONCE]:
            connection.resume()
        if rest := ready[RESUMED_AT_ONCE:]:
            if not self._resumable:
                self._nursery.start_soon(self._resume_rest)
            self._resumable.update(dict.fromkeys(rest))

    async def _resume_rest(self) -> None:
        """A change of a znode that thousands watch is as many writes to sockets."""
        while self._resumable:
            await trio.lowlevel.checkpoint()
            some = list(islice(self._resumable, RESUMED_AT_ONCE))
            for connection in some:
                del self._resumable[connection]
            for connection in some:
                connection.resume()

    # -- sessions

    def password(self, session_id: int) -> bytes:
        """What a client has to show to take up this session again."""
        return password(self.secret, session_id)

    def attach(self, connection: Connection) -> None:
        """The connection speaks for its session from now on; another one that did ends."""
        former = self._by_session.get(connection.session_id)
        self._by_session[connection.session_id] = connection
        if former is not None:
            former.hang_up()

    # -- what the database tells

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        packet, packed = b"", None
        for connection, event in self.watches.trigger(events):
            if event is not packed:
                packet, packed = proto.event_packet(event), event
            connection.tell_event(packet)
        if isinstance(txn.body, CloseSessionTxn):
            connection_of = self._by_session.pop(txn.session_id, None)
            if connection_of is not None:
                connection_of.session_ended()

    def database_closed(self) -> None:
        self._nursery.cancel_scope.cancel()


async def certified_name(stream: Any) -> str | None:
    """The subject of the client's certificate as Java writes it (RFC 2253); None without TLS or certificate.

    Raises: BrokenResourceError.
    """
    if not isinstance(stream, trio.SSLStream):
        return None
    await stream.do_handshake()
    certificate = stream.getpeercert()
    if not certificate:
        return None
    parts = [part for group in certificate["subject"] for part in group]
    return ",".join(f"{_SHORT.get(name, name)}={_escaped(value)}" for name, value in reversed(parts))


_SHORT = {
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
    return f"{host}:{port}"
