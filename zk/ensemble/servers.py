"""The client-facing servers of a leader and of a follower. Each handles reads itself, and the leader orders writes.

The leader serves its clients as a standalone server does, except that responses wait for the commit and not
only for the disk.

A follower forwards writes and session requests to the leader, and continues with the client's next requests. The outcome
returns to all servers as a transaction, even if it is a failure, and carries the session ID and the client's xid. The
follower then completes the request with that outcome. Responses keep their order, so any other request waits for the
pending ones before it. On both kinds of server, a `sync` is pending until the leader has confirmed it with a quorum.
(FollowerRequestProcessor, CommitProcessor)
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable

from wire.errors import WireError
from zk import proto
from zk.connection import Connection
from zk.data import WatchEvent
from zk.database import Database
from zk.ensemble import packets
from zk.ensemble.packets import Packet, PacketType, Request
from zk.errors import MultiError, SessionMoved, from_code
from zk.expiry import monotonic_ms
from zk.operations import Check, CloseSession, Operation
from zk.preparation import prepare_txn
from zk.proto import Op
from zk.requests import HANDLERS, parse_request
from zk.server import Limits, Server
from zk.sessions import shared_password
from zk.transactions import CloseSessionTxn, ErrorTxn, MultiTxn, OpCode, Txn
from zk.transport import Transport
from zk.tree import Applied, Result

WRITES = frozenset(
    (
        Op.CREATE,
        Op.CREATE2,
        Op.CREATE_CONTAINER,
        Op.CREATE_TTL,
        Op.DELETE,
        Op.DELETE_CONTAINER,
        Op.SET_DATA,
        Op.SET_ACL,
        Op.MULTI,
    )
)
# The server stops reading from a client that has this much pending. One client could otherwise overflow the link to the
# leader.
MAX_PENDING = 1_000
MAX_PENDING_BYTES = 1024 * 1024
NO_XID = -1  # No client sends it, so its outcome completes no request.


class PendingRequest:
    """A client request that waits for the leader. A completed `sync` has no `outcome`."""

    __slots__ = ("frame", "is_done", "op", "outcome", "size", "xid")

    def __init__(self, xid: int, op: int, frame: bytes, size: int) -> None:
        self.xid = xid
        self.op = op
        self.frame = frame
        self.size = size  # This includes the identities that are forwarded with it.
        self.is_done = False
        self.outcome: tuple[Txn, Applied] | None = None


class QuorumConnection(Connection):
    """A client of the leader, and the base class for clients of followers."""

    server: QuorumServer

    def __init__(self, server: Server, transport: Transport) -> None:
        super().__init__(server, transport)
        self._pending: deque[PendingRequest] = deque()
        self._pending_bytes = 0
        self._outcome: tuple[Txn, Applied] | None = None  # The outcome of the request being completed.

    def submit(self, operation: Operation, xid: int) -> Applied:
        if isinstance(operation, Check):  # Apache's followers cannot read a transaction that is only a check.
            prepare_txn(self.database.tree, operation, self.session_id, 0, xid, self.identities)
            return Applied((Result(operation.path, None),), ())
        # A late write from an abandoned connection must not follow the session's requests on another server.
        # As in ZooKeeper, the connection may still close its session, because no request follows that one.
        has_moved = self.server.owners.get(self.session_id) is not self.server
        if has_moved and not isinstance(operation, CloseSession):
            raise SessionMoved(None)
        return super().submit(operation, xid)

    def _waits_for_leader(self, op: int, frame: bytes) -> bool:
        return op == Op.SYNC

    def _process_request(self, frame: bytes) -> None:
        xid, op = proto.REQUEST_HEADER.unpack_from(frame)
        if self._waits_for_leader(op, frame):
            if len(self._pending) < MAX_PENDING and self._pending_bytes < MAX_PENDING_BYTES:
                request = PendingRequest(
                    xid, op, frame, len(frame) + sum(len(each.id) for each in self.identities)
                )
                self._pending_bytes += request.size
                self._pending.append(request)
                self.server.forward(self, request)
                return
        elif not self._pending:
            super()._process_request(frame)
            return
        self._retry_frame = frame  # It is processed again when no request is pending.
        self._is_paused = True

    def complete(self, request: PendingRequest, outcome: tuple[Txn, Applied] | None) -> None:
        """Record the outcome of a pending request, and respond to all requests that are now complete, in order."""
        request.is_done = True
        request.outcome = outcome
        while self._pending and self._pending[0].is_done:
            first = self._pending.popleft()
            self._pending_bytes -= first.size
            self._outcome = first.outcome
            if first.op == Op.CLOSE_SESSION:
                self.received += 1
                self.enqueue(proto.reply_packet(first.xid, self.database.tree.zxid, 0))
            else:
                super()._process_request(first.frame)
            self._outcome = None
        if self._closed:
            return
        if self._is_paused and not self._pending:
            self._resume_reading()
        elif self.database.committed_zxid >= self.required_zxid:
            self.transport.reschedule()
        else:
            self._hold()

    def _resume_reading(self) -> None:
        self._is_paused = False
        self._has_frames = self.session_id != 0
        self.transport.reschedule()


class QuorumServer(Server):
    """A server whose clients can resume their sessions on the other servers of the ensemble.

    Attributes:
        owners: For each session, the follower through which it is connected, or this server. It is None after that
            follower has disconnected, so that no earlier connection can write again.
    """

    connection_class: type[Connection] = QuorumConnection

    def __init__(self, database: Database, id: int, limits: Limits | None) -> None:
        super().__init__(database, b"", limits=limits, id=id)
        self.owners: dict[int, object] = {}
        self._pending_syncs: deque[tuple[QuorumConnection, PendingRequest]] = deque()

    def _sync(self) -> None:
        """Do nothing: the term flushes every transaction, whether or not a client waits for it."""

    def password(self, session_id: int) -> bytes:
        return shared_password(session_id)

    def attach(self, connection: Connection) -> None:
        self.owners[connection.session_id] = self
        super().attach(connection)

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        if isinstance(txn.body, CloseSessionTxn):
            self.owners.pop(txn.session_id, None)
        super().applied(txn, events)

    def forward(self, connection: QuorumConnection, request: PendingRequest) -> None:
        """Pass a client's request to the leader. Subclasses extend this with the way to reach it."""
        if request.op == Op.SYNC:
            self._pending_syncs.append((connection, request))

    def complete_sync(self) -> None:
        if self._pending_syncs:
            connection, request = self._pending_syncs.popleft()
            connection.complete(request, None)


class LeaderServer(QuorumServer):
    """Serve the leader's own clients. `start_sync` has the leader confirm with a quorum that it still leads."""

    mode = "leader"

    def __init__(
        self, database: Database, id: int, limits: Limits | None, start_sync: Callable[[], None]
    ) -> None:
        super().__init__(database, id, limits)
        self._start_sync = start_sync

    def forward(self, connection: QuorumConnection, request: PendingRequest) -> None:
        super().forward(connection, request)
        self._start_sync()

    def is_detached(self, session_id: int) -> bool:
        return super().is_detached(session_id) and self.owners.get(session_id) in (self, None)

    def follower_disconnected(self, follower: object) -> None:
        """Treat the connections of a follower's clients as lost."""
        for session_id in [each for each, owner in self.owners.items() if owner is follower]:
            self.owners[session_id] = None
            if self.on_connection_lost is not None:
                self.on_connection_lost(session_id)


class FollowerConnection(QuorumConnection):
    """A client of a follower."""

    server: FollowerServer

    def _create_session(self) -> None:
        self._is_paused = True
        session_id = self.database.sessions.next_id(self.server.id, self.database.now_ms())
        self.server.request_session(self, session_id, is_new=True)

    def _resume_session(self, session_id: int) -> None:
        session = self.database.sessions.get(session_id)
        self.timeout_ms = session.timeout_ms if session is not None else self.server.limits.tick_ms
        self._is_paused = True
        self.server.request_session(self, session_id, is_new=False)

    def complete_connect(self, session_id: int) -> None:
        """Send the ConnectResponse, now that the leader has confirmed the session. An ID of 0 means that it has expired."""
        if not self._closed:
            self.send_connect_response(session_id)
            self._resume_reading()

    def _waits_for_leader(self, op: int, frame: bytes) -> bool:
        return op in (Op.SYNC, Op.CLOSE_SESSION) or (op in WRITES and _is_well_formed(op, frame))

    def find_request(self, txn: Txn) -> PendingRequest | None:
        """Return the pending request that caused a transaction of this session, if there is one."""
        for request in self._pending:
            if request.xid == txn.cxid and not request.is_done and request.op != Op.SYNC:
                return request
        return None

    def expect_close(self) -> None:
        """Keep the connection open for the response when the session ends at the client's request."""
        self._is_closing = True

    def submit(self, operation: Operation, xid: int) -> Applied:
        if self._outcome is None:  # A check outside a multi is not forwarded.
            return super().submit(operation, xid)
        txn, applied = self._outcome
        if isinstance(txn.body, ErrorTxn):
            raise from_code(txn.body.code)
        if isinstance(txn.body, MultiTxn):
            codes = [step.code if isinstance(step, ErrorTxn) else 0 for step in txn.body.steps]
            failed = next((index for index, code in enumerate(codes) if code), None)
            if failed is not None:
                raise MultiError(failed, from_code(codes[failed]), codes)
        return applied


def _is_well_formed(op: int, frame: bytes) -> bool:
    """Return whether a request can be parsed. Apache's leader would not respond to one that cannot."""
    try:
        parse_request(HANDLERS[op].request, frame)
    except (WireError, struct.error):
        return False
    return True


class FollowerServer(QuorumServer):
    """Serve the clients of a follower."""

    connection_class = FollowerConnection
    mode = "follower"

    def __init__(
        self, database: Database, id: int, limits: Limits | None, send_to_leader: Callable[[Packet], None]
    ) -> None:
        super().__init__(database, id, limits)
        self._send_to_leader = send_to_leader
        self._connecting: dict[int, FollowerConnection] = {}  # by the session that the leader has to confirm
        self._pinged_at_ms = monotonic_ms()

    def request_session(self, connection: FollowerConnection, session_id: int, *, is_new: bool) -> None:
        """Have the leader create a session, or confirm that one is still valid."""
        previous = self._connecting.pop(session_id, None)
        if previous is not None:
            previous.close()
        self._connecting[session_id] = connection
        abandoned = self._by_session.get(session_id)
        if abandoned is not None:
            abandoned.close()  # The leader could not tell its late writes from those of the new connection.
        timeout_ms = connection.timeout_ms
        if is_new:
            request = Request(session_id, 0, OpCode.CREATE_SESSION, timeout_ms.to_bytes(4, "big"))
            self._send_to_leader(packets.pack_request(request, ()))
        else:
            data = packets.pack_sessions([(session_id, timeout_ms)])
            self._send_to_leader(Packet(PacketType.REVALIDATE, -1, data))

    def is_detached(self, session_id: int) -> bool:
        return (
            super().is_detached(session_id)
            and session_id in self.owners
            and session_id not in self._connecting
        )

    def end_session(self, session_id: int) -> None:
        """Ask the leader, which rejects the request if the session has moved to another server."""
        self._send_to_leader(packets.pack_request(Request(session_id, NO_XID, OpCode.CLOSE_SESSION, b""), ()))

    def complete_revalidation(self, session_id: int, is_valid: bool) -> None:
        connection = self._connecting.pop(session_id, None)
        if connection is not None:
            connection.complete_connect(session_id if is_valid else 0)

    def forward(self, connection: QuorumConnection, request: PendingRequest) -> None:
        super().forward(connection, request)
        body = request.frame[proto.REQUEST_HEADER.size :]
        forwarded = Request(connection.session_id, request.xid, request.op, body)
        self._send_to_leader(packets.pack_request(forwarded, tuple(connection.identities)))

    def append_and_apply(self, txn: Txn) -> None:
        """Log and apply the leader's transaction, and complete the request that caused it."""
        connection = self._by_session.get(txn.session_id)
        if isinstance(connection, FollowerConnection) and (request := connection.find_request(txn)):
            if isinstance(txn.body, CloseSessionTxn):
                connection.expect_close()
            connection.complete(request, (txn, self.database.append_and_apply(txn)))
            return
        self.database.append_and_apply(txn)
        if txn.session_id in self._connecting and txn.session_id in self.database.sessions and not txn.cxid:
            self._connecting.pop(txn.session_id).complete_connect(txn.session_id)

    def active_sessions(self) -> list[tuple[int, int]]:
        """Return (ID, timeout in ms) of the sessions that were active since the previous call."""
        since_ms, self._pinged_at_ms = self._pinged_at_ms, monotonic_ms()
        active = []
        for session_id in self._by_session:
            session = self.database.sessions.get(session_id)
            if session is not None and (session.expires_at_ms or 0) - session.timeout_ms >= since_ms:
                active.append((session_id, session.timeout_ms))
        return active
