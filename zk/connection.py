"""The server's side of one client connection: it reads requests, processes them and sends the responses.

A connection reads a chunk and processes every complete request in it. It sends the responses together once the transactions
that they reveal are committed, and only then reads again. Therefore:

1. A session's responses are in request order.
2. Pipelined requests share one fsync.
3. A client that does not read its responses is not read from either.

A packet that is queued during an fsync waits for the next one, and does not delay the packets before it. Watch events join
the same queue when their transaction is applied, so they precede any response that reflects the change.

Nothing here blocks, and no request needs a task. `on_ready` proceeds as far as it can. The connection is called again when
the socket is readable or writable, or when the log has been flushed (`Server.hold`).

Bad input affects only its own connection. Lengths are checked before memory is allocated (wire.framing), a malformed request
gets MarshallingError, and the send queue is bounded.
"""

from __future__ import annotations

import hmac
import logging
import struct
from collections.abc import Iterable
from itertools import chain
from typing import TYPE_CHECKING

import trio

from wire.errors import FrameError, WireError
from wire.framing import FrameReader
from zk import fourletter, proto, schemas
from zk.access import MAX_CREDENTIAL_LENGTH, Identity, digest_id
from zk.errors import AuthFailed, MarshallingError, SessionExpired, SessionMoved, Unimplemented, ZkError
from zk.expiry import monotonic_ms
from zk.operations import CloseSession, Operation
from zk.proto import Op
from zk.requests import HANDLERS, parse_request
from zk.sessions import negotiated_timeout_ms
from zk.transport import RECEIVE_BYTES, Transport

if TYPE_CHECKING:
    from zk.server import Server
    from zk.tree import Applied
    from zk.watches import Watches

logger = logging.getLogger(__name__)

MAX_RESPONSE_BYTES_PER_TURN = 1024 * 1024  # A turn ends when its responses exceed this size.
# While responses wait, requests are processed only until the queue has this size.
MAX_READ_AHEAD_BYTES = 16 * 1024
MAX_UNSENT_BYTES = 32 * 1024 * 1024  # The queue of one client that does not read.
# The queues of all clients together. Above this, clients with more than an equal share are disconnected.
MAX_TOTAL_UNSENT_BYTES = 64 * 1024 * 1024
# The limit for a ConnectRequest, so that a client without a session uses little memory.
MAX_CONNECT_REQUEST_BYTES = 4096
MAX_IDENTITIES = 100  # per connection
TURN_S = 0.001  # After this time a connection yields to the others, even if it has more requests.
NO_PASSWORD = bytes(16)


class Connection:
    """A client connection.

    Attributes:
        identities: The client's identities, for ACL checks.
        session_id: 0 until the handshake is complete.
        required_zxid: The transaction that must be committed before the queued packets may be sent.
    """

    def __init__(self, server: Server, transport: Transport) -> None:
        self.server = server
        self.database = server.database
        self.watches: Watches[Connection] = server.watches
        self.address = transport.address
        self.identities: tuple[Identity, ...] = (Identity("ip", self.address.rpartition(":")[0]),)
        self.session_id = 0
        self.timeout_ms = 0
        self._connect_version = 0  # The version of the ConnectResponse.
        self.received = self.sent = 0  # packets
        self.last_zxid = 0
        self.transport = transport
        # The first bytes, until there are four. None once they have turned out not to be a command.
        self._first_bytes: bytes | None = b""
        self._reader = FrameReader(MAX_CONNECT_REQUEST_BYTES)
        self._readable = False
        self._is_at_eof = False  # The client has shut down its side, but data may remain to be read.
        self._frames: Iterable[bytes] = self._reader
        self._has_frames = False  # `_frames` may contain complete requests.
        self._retry_frame: bytes | None = None  # A request to process again in the next turn.
        self._unsent: list[bytes] = []
        self.unsent_bytes = 0
        self.required_zxid = 0
        # Packets that were queued while `_unsent` waited, and need the next fsync.
        self._deferred: list[bytes] = []
        self._deferred_zxid = 0  # The transaction that they wait for.
        self._is_held = False
        self._now = 0.0  # When this turn began, or its last request finished.
        # The start time and number of the requests whose responses are unsent.
        self._pending_latency: tuple[float, int] | None = None
        self._is_closing = False  # Close the connection once the queue is empty.
        self._is_paused = False  # Reading is paused until the leader responds (zk/ensemble/servers.py).
        self._closed = False

    # -- the stream

    def on_ready(self, ended: bool = False) -> bool:
        """Handle a socket that may be readable or writable. Return True if work remains for a later turn."""
        self._readable = True
        self._is_at_eof |= ended
        return self._proceed(may_read=True)

    def resume(self) -> None:
        """Continue after the transactions that the queued packets waited for have been committed."""
        if self._proceed(may_read=False):
            self.transport.reschedule()

    def _proceed(self, may_read: bool) -> bool:
        """Proceed as far as possible, and close the connection on an error. Return True if work remains."""
        if self._closed:
            return False
        try:
            return self._run_turn(may_read)
        except (OSError, FrameError, WireError, struct.error):
            self.close()
        except Exception:
            logger.exception("Closing the connection from %s after an internal error", self.address)
            self.close()
        return False

    def _run_turn(self, may_read: bool) -> bool:
        self._now = trio.current_time()
        turn_deadline = self._now + TURN_S
        while True:
            if not self._unsent or self._send():
                if self._is_closing:
                    self.close()
                if self._closed or self._is_paused or not (self._has_frames or self._readable):
                    return False
            elif (
                self._is_closing
                or self._is_paused
                or not self._has_frames
                or self.unsent_bytes > MAX_READ_AHEAD_BYTES
            ):
                return False
            if not may_read:
                return True
            if self._has_frames or self._receive():
                self._has_frames = self.session_id != 0 and self._process_requests(turn_deadline)
                may_read = not self._has_frames

    def _receive(self) -> bool:
        """Read one chunk, and return False if there was none. Raise OSError, FrameError or WireError."""
        data = self.transport.receive(RECEIVE_BYTES)
        if not data:
            self._readable = False
            if data is not None:
                self.close()
            return False
        if len(data) < RECEIVE_BYTES and not self._is_at_eof:
            self._readable = False  # After a short read, the poller reports new data again.
        if self.session_id:
            self._frames = self._reader.split(data)
        else:
            self._handle_first_bytes(data)
        return True

    def _handle_first_bytes(self, data: bytes) -> None:
        """Handle the first bytes, which are a ConnectRequest or a four-letter command."""
        if self._first_bytes is not None:
            data = self._first_bytes + data
            if len(data) < 4:
                self._first_bytes = data
                return
            response = fourletter.respond(self.server, self.server.limits, data[:4])
            if response is not None:
                self.enqueue(response.encode())
                self._is_closing = True
                return
            self._first_bytes = None
        self._reader.feed(data)
        frame = next(iter(self._reader), None)
        if frame is not None:
            self._connect(frame)
            self._reader.limit = self.server.limits.max_packet_bytes

    def close(self) -> None:
        """Close the connection. The session stays alive."""
        if not self._closed:
            self._closed = True
            self.transport.close()
            self.server.remove_connection(self)

    def session_ended(self) -> None:
        """Close the connection of a session that has ended, unless its last response is still to be sent.

        The client learns of an expiry when it reconnects.
        """
        if not self._is_closing:
            self.close()

    @property
    def unsent(self) -> int:
        """The number of queued packets."""
        return len(self._unsent) + len(self._deferred)

    # -- the session

    def _connect(self, frame: bytes) -> None:
        """Handle a ConnectRequest by creating or resuming a session. Raise WireError."""
        request, end = schemas.ConnectRequest.parse(0, frame)
        self._connect_version = int(end < len(frame))
        if request.last_zxid_seen > self.database.tree.zxid:
            raise WireError("the client has seen a higher zxid than this server, and must try another")
        if not request.session_id:
            limits = self.server.limits
            self.timeout_ms = negotiated_timeout_ms(
                request.timeout_ms,
                limits.tick_ms,
                limits.min_session_timeout_ms,
                limits.max_session_timeout_ms,
            )
            self._create_session()
        elif hmac.compare_digest(request.password or b"", self.server.password(request.session_id)):
            self._resume_session(request.session_id)
        else:
            self.send_connect_response(0)

    def _create_session(self) -> None:
        self.send_connect_response(self.database.create_network_session(self.server.id, self.timeout_ms))

    def _resume_session(self, session_id: int) -> None:
        session = self.database.sessions.get(session_id)
        if session is None or session.expires_at_ms is None:
            self.send_connect_response(0)
            return
        self.timeout_ms = session.timeout_ms
        self.database.sessions.touch(session_id, monotonic_ms())
        self.send_connect_response(session_id)

    def send_connect_response(self, session_id: int) -> None:
        """Send the ConnectResponse. A session ID of 0 tells the client that its session has expired."""
        if session_id:
            self.session_id = session_id
            self.server.attach(self)
        else:
            self._is_closing = True
        response = proto.build(
            schemas.ConnectResponse,
            self._connect_version,
            timeout_ms=self.timeout_ms if session_id else 0,
            session_id=session_id,
            password=self.server.password(session_id) if session_id else NO_PASSWORD,
        )
        self.enqueue(proto.packet(response))

    # -- requests

    def _process_requests(self, turn_deadline: float) -> bool:
        """Process the complete requests until the turn ends. Return True if some may remain."""
        started_at = self._now
        self.database.sessions.touch(self.session_id, int(started_at * 1000))
        before = self.received
        must_yield = False
        frames, self._frames = self._frames, self._reader
        if self._retry_frame is not None:
            frames, self._retry_frame = chain((self._retry_frame,), frames), None
        for frame in frames:
            self._process_request(frame)
            self._now = trio.current_time()
            must_yield = (
                self.unsent_bytes > MAX_RESPONSE_BYTES_PER_TURN
                or self._now >= turn_deadline
                or self._retry_frame is not None
            )
            if must_yield or self._is_closing:
                break
        if self.received > before:
            started_at, earlier = self._pending_latency or (started_at, 0)
            self._pending_latency = (started_at, earlier + self.received - before)
        return must_yield

    def _process_request(self, frame: bytes) -> None:
        """Process one request and queue its response. Raise struct.error if it is shorter than a header."""
        self.received += 1
        xid, op = proto.REQUEST_HEADER.unpack_from(frame)
        error = 0
        body = b""
        handler = HANDLERS.get(op)
        try:
            if handler is not None:
                body = handler.handle(self, xid, parse_request(handler.request, frame))
            elif op == Op.AUTH:
                self._authenticate(frame)
            elif op == Op.CLOSE_SESSION:
                if self.database.expiry.delete_ephemeral_batch(self.session_id):
                    self._retry_frame = frame
                    self.received -= 1
                    return
                self._is_closing = True
                self.submit(CloseSession(), xid)
            else:
                self._is_closing = True
                raise Unimplemented if op != Op.SASL else AuthFailed
        except SessionMoved:
            # The session's owner may be an abandoned connection whose handshake arrived late. Closing this connection makes
            # a live client reconnect and reclaim the session, as in FinalRequestProcessor.
            self._is_closing = True
            self.close()
            return
        except ZkError as failure:
            error = failure.code
            if isinstance(failure, SessionExpired):
                self._is_closing = True
        except (WireError, struct.error):
            error = MarshallingError.code
        self.last_zxid = self.database.tree.zxid
        self.enqueue(proto.reply_packet(xid, self.last_zxid, error, body))

    def submit(self, operation: Operation, xid: int) -> Applied:
        """Execute a write on behalf of the client. Raise ZkError."""
        return self.database.submit(operation, self.session_id, xid, self.identities)

    def _authenticate(self, frame: bytes) -> None:
        """Add the identity of an AuthPacket. On failure, raise AuthFailed and close after the response."""
        request, _ = schemas.AuthPacket.parse(0, frame, proto.REQUEST_HEADER.size)
        credential = (request.auth or b"").decode(errors="replace")
        if len(credential) > MAX_CREDENTIAL_LENGTH or len(self.identities) > MAX_IDENTITIES:
            self._is_closing = True
            raise AuthFailed(None, "the credential is too long, or the client has too many identities")
        if request.scheme == "digest" and ":" in credential:
            identity = Identity("digest", digest_id(credential))
            if hmac.compare_digest(identity.id.encode(), (self.server.super_digest or "").encode()):
                identity = Identity("super", "")
        elif request.scheme == "x509" and self.identities[0].scheme == "x509":
            identity = self.identities[0]
        elif request.scheme == "ip":
            identity = next(known for known in self.identities if known.scheme == "ip")
        else:
            self._is_closing = True
            raise AuthFailed(None, f"the authentication scheme {request.scheme} is not supported")
        if identity not in self.identities:
            self.identities = (*self.identities, identity)

    # -- responses and events

    def enqueue(self, packet: bytes) -> None:
        """Queue a packet without sending it, and defer it if it needs a later zxid than the queue waits for."""
        if self._closed:
            return
        zxid = self.database.tree.zxid
        self.unsent_bytes += len(packet)
        self.server.unsent_bytes += len(packet)
        if self._deferred or (self._is_held and zxid > self.required_zxid):
            self._deferred.append(packet)
            self._deferred_zxid = zxid
        else:
            self._unsent.append(packet)
            self.required_zxid = zxid

    def send_event(self, packet: bytes) -> None:
        """Queue a watch event, and schedule its delivery, because no request of this client is in progress."""
        self.enqueue(packet)
        share = MAX_TOTAL_UNSENT_BYTES // max(len(self.server.connections), 1)
        is_full = self.server.unsent_bytes > MAX_TOTAL_UNSENT_BYTES
        if self.unsent_bytes > MAX_UNSENT_BYTES or (is_full and self.unsent_bytes > share):
            self.close()  # The session survives, and SetWatches recovers the missed events.
        elif not self._closed:
            self._hold()

    def _hold(self) -> None:
        """Send nothing until `required_zxid` is committed."""
        self._is_held = True
        self.server.hold(self)

    def _send(self) -> bool:
        """Send the packets that may be sent, and return True if none remain. Raise OSError."""
        while self.database.committed_zxid >= self.required_zxid:
            if self._is_held:  # The wait for the disk must not count against the session.
                self._is_held = False
                self.database.sessions.touch(self.session_id, int(self._now * 1000))
            if not self._send_all():
                return False
            if not self._deferred:
                return True
            self._unsent, self._deferred = self._deferred, []
            self.required_zxid = self._deferred_zxid
        self._hold()
        return False

    def _send_all(self) -> bool:
        """Write `_unsent` to the socket, and return False if its buffer is full. Raise OSError."""
        while self._unsent:
            data = self._unsent[0] if len(self._unsent) == 1 else b"".join(self._unsent)
            count = self.transport.send([data], len(data))
            if not count:
                self._unsent = [data]
                return False
            self.unsent_bytes -= count
            self.server.unsent_bytes -= count
            self.sent += len(self._unsent)
            self._unsent = []
            if count < len(data):
                self._unsent.append(data[count:])
                self.sent -= 1
        if self._pending_latency is not None:
            started_at, count = self._pending_latency
            self._pending_latency = None
            self.server.latency.add(self._now - started_at, count)
        return True
