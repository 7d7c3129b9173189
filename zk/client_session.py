"""The client's side of a session: it sends requests and matches responses across reconnections (ClientCnxn).

    link = Link(addresses, ...)
    nursery.start_soon(link.run)             maintains a connection; without it, every call waits
    body = await link.call(op, body, ...)

`run` tries the servers in turn until one accepts the session, and moves to the next when the connection is lost. Only a
server can expire a session, and the client learns of that from a ConnectResponse. The link then waits for `renew`.

**Requests after a lost connection.** An unsent request waits for the next connection. A read that was sent is sent again. A
write that was sent fails with ConnectionLoss, because its outcome is unknown.

**Detecting a lost connection.** A response proves that the session was alive when its request was sent. The link reports
DISCONNECTED two thirds of the session timeout after it sent the last request that got a response. So the session lives for
at least another third, in which the owner of an ephemeral znode can give up its role. The link sends a ping after a third
of the timeout without requests.

The reading task handles responses in stream order. Anything that must be ordered with watch events, such as registering a
watch, therefore happens in the call's `on_response` callback, and not in the caller after it wakes up.
"""

from __future__ import annotations

import ssl
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

import trio

from wire.errors import FrameError, WireError
from wire.framing import FrameReader
from zk import proto, schemas
from zk.data import MAX_PACKET_BYTES, EventType, KeeperState, WatchEvent
from zk.errors import AuthFailed, BadArguments, ConnectionLoss, SessionExpired, ZkError, from_code
from zk.proto import Op

RECEIVE_BYTES = 64 * 1024
# A znode may have many children. Memory is allocated only as data arrives.
MAX_REPLY_BYTES = 64 * 1024 * 1024
# The limits of the timeout for one connection attempt. With several servers it starts low and doubles each round, so that
# one unresponsive server does not use up the session.
MAX_CONNECT_TIMEOUT_S = 5.0
MIN_CONNECT_TIMEOUT_S = 0.5
RETRY_BACKOFF_S = 0.05, 1.0  # The first and the longest pause after trying all servers.
CLOSE_TIMEOUT_S = 2.0  # The timeout for the response to CloseSession.
CLOSED_BY_SERVER = (
    "it closed the connection; it may have no quorum, or expect TLS, a certificate or another protocol"
)
CONNECTION_ERRORS = (
    OSError,
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    WireError,
    FrameError,
    struct.error,
)

Connect = Callable[[str, int], Awaitable[trio.abc.Stream]]
ResponseCallback = Callable[[int], None]  # Called with the error code, in stream order.


class Address(NamedTuple):
    host: str
    port: int


class Credential(NamedTuple):
    """The scheme and secret of an auth request, such as ("digest", b"user:password")."""

    scheme: str
    auth: bytes


class SessionCredentials(NamedTuple):
    """The ID and the 16-byte password with which a client resumes a session."""

    session_id: int
    password: bytes


NEW_SESSION = SessionCredentials(0, bytes(16))


class Call:
    """A request and, once `done` is set, its response. `sent_at` is on Trio's clock."""

    __slots__ = (
        "body",
        "done",
        "error",
        "is_awaited",
        "is_retriable",
        "on_response",
        "op",
        "reply",
        "sent_at",
        "xid",
    )

    def __init__(
        self, op: int, body: bytes, is_retriable: bool, on_response: ResponseCallback | None
    ) -> None:
        self.op = op
        self.body = body
        self.is_retriable = is_retriable
        self.on_response = on_response
        self.xid = 0
        self.sent_at = 0.0
        self.is_awaited = True
        self.done = trio.Event()
        self.reply = b""
        self.error: ZkError | None = None


class ClientSession:
    """A session with an ensemble.

    Args:
        timeout_ms: The session timeout to request.
        watch_requests: Given the last zxid seen, yields (op, body) of the requests that register the watches again.
        session_credentials: An existing session to resume.

    Attributes:
        timeout_ms: The timeout that the server last granted.
        lives_until: The earliest time on Trio's clock at which the session can expire; in the past without a session.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        *,
        timeout_ms: int,
        connect: Connect,
        random_bytes: Callable[[int], bytes],
        credentials: Sequence[Credential] = (),
        on_event: Callable[[WatchEvent], None],
        on_state: Callable[[KeeperState], None],
        watch_requests: Callable[[int], Iterable[tuple[int, bytes]]],
        session_credentials: SessionCredentials | None = None,
    ) -> None:
        self.session_id, self._password = session_credentials or NEW_SESSION
        self.timeout_ms = timeout_ms
        self.state = KeeperState.DISCONNECTED
        self.last_zxid = 0
        self._connect_errors: dict[Address, str] = {}  # Why the last attempt at each address failed.
        self.ended = trio.Event()
        # A server closed the connection in the handshake.
        self.on_handshake_closed: Callable[[], object] = lambda: None
        self._addresses = list(addresses)
        self._next = int.from_bytes(random_bytes(4), "big") % len(self._addresses)
        self._requested_timeout_ms = timeout_ms
        self._connect = connect
        self._credentials = tuple(credentials)
        self._on_event = on_event
        self._on_state = on_state
        self._watch_requests = watch_requests
        self._xid = 0
        self._queued: deque[Call] = deque()  # Not sent yet.
        self._in_flight: deque[Call] = deque()  # Sent, in the order of the expected responses.
        self._request_queued = trio.Event()  # Set when a request is queued.
        self._state_changed = trio.Event()  # Set when `state` changes.
        self._connection_scope = trio.CancelScope()  # Cancelling it drops the connection.
        self._connection_deadline = 0.0
        self._sent_at = 0.0  # The last send on the current connection.
        self.lives_until = 0.0
        self._reader = FrameReader(MAX_REPLY_BYTES)
        self._closing = False
        self._auth_error: ZkError | None = None  # The authentication failure that closed the link.

    @property
    def session_credentials(self) -> SessionCredentials:
        return SessionCredentials(self.session_id, self._password)

    @property
    def connect_error(self) -> str:
        """A description of why there is no connection."""
        known = [each for each in self._addresses if each in self._connect_errors]
        errors = {f"{each.host}:{each.port}: ": self._connect_errors[each] for each in known}
        reasons = [prefix + error.removeprefix(prefix) for prefix, error in errors.items()]
        return "; ".join(reasons) or "no server has responded yet"

    # -- for callers

    def use_addresses(self, addresses: Sequence[Address]) -> None:
        """Make the next connections to these servers of the same ensemble."""
        self._addresses = list(addresses)

    async def call(
        self, op: int, body: bytes, *, is_retriable: bool, on_response: ResponseCallback | None = None
    ) -> bytes:
        """Send a request and return the body of its response. Raise its ZkError, ConnectionLoss or SessionExpired."""
        return await self.wait(self.submit(op, body, is_retriable=is_retriable, on_response=on_response))

    def submit(
        self, op: int, body: bytes, *, is_retriable: bool, on_response: ResponseCallback | None = None
    ) -> Call:
        """Queue a request without waiting, so that several can be pipelined. Raise SessionExpired or BadArguments."""
        if self.ended.is_set():
            raise self._auth_error or SessionExpired(None, "the session has ended")
        if len(body) + proto.REQUEST_HEADER.size > MAX_PACKET_BYTES:
            raise BadArguments(None, f"a request of {len(body)} bytes is larger than {MAX_PACKET_BYTES}")
        call = Call(op, body, is_retriable, on_response)
        self._queued.append(call)
        self._request_queued.set()
        return call

    async def wait(self, call: Call) -> bytes:
        """Wait for the response to a request from `submit`. The result and the errors are those of `call`."""
        try:
            await call.done.wait()
        finally:
            call.is_awaited = False
        if call.error is not None:
            raise call.error
        return call.reply

    async def renew(self) -> None:
        """Wait for a connection, creating a new session whenever the last has expired. Raise SessionExpired if closed."""
        while self.state in (KeeperState.EXPIRED, KeeperState.DISCONNECTED):
            if self.state is KeeperState.EXPIRED:
                self.session_id, self._password = NEW_SESSION
                self.ended = trio.Event()
                self.state = KeeperState.DISCONNECTED  # Listeners are not called: nothing new was lost.
                self._state_changed.set()
                self._state_changed = trio.Event()
            await self._state_changed.wait()
        if self.ended.is_set():
            raise self._auth_error or SessionExpired(None, "the session has ended")

    def abandon_session(self) -> None:
        """Expire the session and forget the last zxid, because servers that have lost data would reject both forever."""
        self.last_zxid = 0
        self._end_session(KeeperState.EXPIRED, SessionExpired(None, "the servers have lost the session"))

    async def close(self) -> None:
        """Close the session. Without a connection, the server expires it after its timeout."""
        if self.state is KeeperState.SYNC_CONNECTED and not self._closing:
            self._closing = True
            with trio.move_on_after(CLOSE_TIMEOUT_S) as scope:
                scope.shield = True
                with suppress(ZkError):  # The session has ended either way.
                    await self.call(
                        Op.CLOSE_SESSION, b"", is_retriable=False, on_response=self._on_session_closed
                    )
        self._on_session_closed(0)

    def _on_session_closed(self, error: int) -> None:
        self._end_session(KeeperState.CLOSED, SessionExpired(None, "the store is closed"))

    # -- the session

    def _set_state(self, state: KeeperState) -> None:
        if state is self.state:
            return
        self.state = state
        changed, self._state_changed = self._state_changed, trio.Event()
        self._on_state(state)
        changed.set()

    def _end_session(self, state: KeeperState, error: ZkError) -> None:
        """End the session, and fail all calls with `error`."""
        if self.state is KeeperState.CLOSED:
            return
        self.ended.set()
        self.lives_until = 0.0
        calls = [*self._in_flight, *self._queued]
        self._in_flight.clear()
        self._queued.clear()
        self._set_state(state)
        for call in calls:
            call.error = call.error or error
            call.done.set()
        self._connection_scope.cancel()

    async def run(self) -> None:
        """Maintain the session until `close`."""
        pause, max_pause = RETRY_BACKOFF_S
        try:
            while self.state is not KeeperState.CLOSED:
                if self.state is KeeperState.EXPIRED:
                    await self._state_changed.wait()
                    continue
                stream = await self._connect_to_any()
                if stream is None:
                    continue
                started_at = trio.current_time()
                await self._run_connection(stream)
                if trio.current_time() - started_at > max_pause:
                    pause = RETRY_BACKOFF_S[0]
                elif self.state is KeeperState.DISCONNECTED:  # Back off from servers that disconnect at once.
                    with trio.move_on_after(pause):
                        await self._state_changed.wait()
                    pause = min(pause * 2, max_pause)
        finally:
            self._end_session(KeeperState.CLOSED, SessionExpired(None, "the client has stopped running"))

    async def _connect_to_any(self) -> trio.abc.Stream | None:
        """Return a connection to a server that has accepted the session, or None if the session has ended."""
        pause, max_pause = RETRY_BACKOFF_S
        tried = 0
        count = len(self._addresses)
        timeout_s = (
            max(self._requested_timeout_ms / 2000 / count, MIN_CONNECT_TIMEOUT_S)
            if count > 1
            else MAX_CONNECT_TIMEOUT_S
        )
        while self.state is KeeperState.DISCONNECTED:
            address = self._addresses[self._next % len(self._addresses)]
            self._next += 1
            timeout_s = min(timeout_s, MAX_CONNECT_TIMEOUT_S)
            self._connection_scope = trio.CancelScope(deadline=trio.current_time() + timeout_s)
            trouble = f"no response within {timeout_s:.1f} s"
            with self._connection_scope:
                try:
                    stream = await self._connect_to(address)
                    if stream is not None:
                        self._connect_errors.clear()
                        return stream
                    trouble = "it is read-only, because it has no quorum"
                except CONNECTION_ERRORS as error:
                    trouble = _describe_failure(error)
            self._connect_errors[address] = trouble
            tried += 1
            if tried % count == 0:
                timeout_s *= 2
                with trio.move_on_after(pause):
                    await self._state_changed.wait()
                pause = min(pause * 2, max_pause)
        return None

    async def _connect_to(self, address: Address) -> trio.abc.Stream | None:
        """Return a connection to this server if it accepts the session. Raise one of `CONNECTION_ERRORS`."""
        stream = await self._connect(*address)
        is_accepted = False
        try:
            is_accepted = await self._handshake(stream)
        except trio.BrokenResourceError:
            self.on_handshake_closed()
            raise
        finally:
            if not is_accepted:
                await trio.aclose_forcefully(stream)
        return stream if is_accepted else None

    async def _handshake(self, stream: trio.abc.Stream) -> bool:
        """Exchange ConnectRequest and ConnectResponse, and return whether the server accepted the session."""
        sent_at = trio.current_time()
        request = proto.build(
            schemas.ConnectRequest,
            1,
            last_zxid_seen=self.last_zxid,
            timeout_ms=self._requested_timeout_ms,
            session_id=self.session_id,
            password=self._password,
        )
        await stream.send_all(proto.packet(request))
        self._reader = FrameReader(MAX_REPLY_BYTES)
        while (frame := next(iter(self._reader), None)) is None:
            await _receive(stream, self._reader)
        response, end = schemas.ConnectResponse.parse(0, frame)
        if frame[end : end + 1] == b"\1":  # A read-only server would reject writes.
            return False
        if not response.session_id or response.timeout_ms <= 0:
            self._end_session(
                KeeperState.EXPIRED, SessionExpired(None, f"the session 0x{self.session_id:x} has ended")
            )
            return False
        self.session_id = response.session_id
        self._password = response.password
        self.timeout_ms = response.timeout_ms
        self._extend_deadlines(sent_at)
        return True

    def _extend_deadlines(self, sent_at: float) -> None:
        """Extend the deadlines after a response to a request that was sent at `sent_at`."""
        self._connection_deadline = sent_at + self.timeout_ms / 1500
        self.lives_until = sent_at + self.timeout_ms / 1000
        self._connection_scope.deadline = self._connection_deadline

    # -- one connection

    async def _run_connection(self, stream: trio.abc.Stream) -> None:
        """Send and receive until the connection is lost."""
        self._connection_scope = trio.CancelScope(deadline=self._connection_deadline)
        self._prime_connection()
        self._set_state(KeeperState.SYNC_CONNECTED)
        try:
            with self._connection_scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._send_loop, stream)
                    nursery.start_soon(self._ping_loop)
                    await self._receive_loop(stream)
                    nursery.cancel_scope.cancel()
        finally:
            await trio.aclose_forcefully(stream)
        self._on_connection_lost()

    def _prime_connection(self) -> None:
        """Queue the credentials and watches ahead of all other requests on a new connection."""
        first = [
            Call(
                Op.AUTH,
                proto.build(schemas.AuthPacket, scheme=scheme, auth=auth),
                True,
                self._on_auth_response,
            )
            for scheme, auth in self._credentials
        ]
        first += [Call(op, body, True, None) for op, body in self._watch_requests(self.last_zxid)]
        self._queued.extendleft(reversed(first))

    def _on_auth_response(self, error: int) -> None:
        if error:
            self._auth_error = AuthFailed(None, "the server rejected the credentials")
            self._end_session(KeeperState.CLOSED, self._auth_error)

    def _on_connection_lost(self) -> None:
        """Handle a lost connection: queue the pending reads again, and fail the pending writes."""
        resend = []
        for call in self._in_flight:
            if call.op in _FIXED_XIDS:
                continue
            if call.is_retriable:
                resend.append(call)
            else:
                call.error = ConnectionLoss(None, "the connection was lost before the response arrived")
                call.done.set()
        self._in_flight.clear()
        rest = [call for call in self._queued if call.op not in _FIXED_XIDS]
        self._queued = deque(resend + rest)
        if self.state is KeeperState.SYNC_CONNECTED:
            self._set_state(KeeperState.DISCONNECTED)

    async def _send_loop(self, stream: trio.abc.Stream) -> None:
        while True:
            while not self._queued:
                self._request_queued = trio.Event()
                await self._request_queued.wait()
            packets = [self._packet(call) for call in self._drain_queue()]
            try:
                await stream.send_all(b"".join(packets))
            except CONNECTION_ERRORS:
                self._connection_scope.cancel()
                return

    async def _ping_loop(self) -> None:
        """Send a ping whenever the connection has been idle for a third of the session timeout."""
        self._sent_at = trio.current_time()
        idle_s = self.timeout_ms / 3000
        while True:
            await trio.sleep_until(self._sent_at + idle_s)
            if trio.current_time() >= self._sent_at + idle_s:
                self._sent_at = trio.current_time()
                self._queued.append(Call(Op.PING, b"", True, None))
                self._request_queued.set()

    def _drain_queue(self) -> list[Call]:
        calls = [call for call in self._queued if call.is_awaited]
        self._queued.clear()
        return calls

    def _packet(self, call: Call) -> bytes:
        self._xid = self._xid % 0x7FFFFFFF + 1
        call.xid = _FIXED_XIDS.get(call.op, self._xid)
        call.sent_at = self._sent_at = trio.current_time()
        self._in_flight.append(call)
        return proto.request_packet(call.xid, call.op, call.body)

    async def _receive_loop(self, stream: trio.abc.Stream) -> None:
        """Handle incoming packets until the connection is lost."""
        try:
            while True:
                for frame in self._reader:
                    self._handle_packet(frame)
                await _receive(stream, self._reader)
        except CONNECTION_ERRORS:
            return

    def _handle_packet(self, frame: bytes) -> None:
        """Handle a response or a watch event. Raise WireError for a response that is out of order."""
        xid, zxid, error = proto.REPLY_HEADER.unpack_from(frame)
        if xid == proto.XID_EVENT:
            event, _ = schemas.WatcherEvent.parse(0, frame, proto.REPLY_HEADER.size)
            if event.type != EventType.NONE:
                self._on_event(WatchEvent(EventType(event.type), event.path, zxid))
            return
        call = self._pop_in_flight(xid)
        if zxid > self.last_zxid:
            self.last_zxid = zxid
        self._extend_deadlines(call.sent_at)
        if call.on_response is not None:
            call.on_response(error)
        call.reply = frame[proto.REPLY_HEADER.size :]
        if error:
            call.error = from_code(error)
        call.done.set()

    def _pop_in_flight(self, xid: int) -> Call:
        """Remove and return the pending request with this xid.

        Raises:
            WireError: The response is out of order, which only those to pings and authentication may be.
        """
        if self._in_flight and self._in_flight[0].xid == xid:
            return self._in_flight.popleft()
        for call in self._in_flight:
            if call.xid == xid in (proto.XID_PING, proto.XID_AUTH):
                self._in_flight.remove(call)
                return call
        raise WireError(f"unexpected response with xid {xid}")


# The requests that belong to one connection and are not resent on the next, with their fixed xids.
_FIXED_XIDS = {
    Op.PING: proto.XID_PING,
    Op.AUTH: proto.XID_AUTH,
    Op.SET_WATCHES: proto.XID_SET_WATCHES,
    Op.SET_WATCHES2: proto.XID_SET_WATCHES,
}


def _describe_failure(error: BaseException) -> str:
    """Describe why a connection attempt failed."""
    if isinstance(error, (WireError, struct.error)):
        return "the response is not in ZooKeeper's protocol"
    cause = error.__cause__ or error
    while isinstance(cause, BaseExceptionGroup):  # There is one for each address of the host.
        cause = cause.exceptions[0]
    if isinstance(cause, ConnectionRefusedError):
        return "Connection refused"  # The text on Windows would be "Unknown error".
    if isinstance(cause, ssl.SSLCertVerificationError):
        return f"TLS certificate verify failed: {cause.verify_message}"
    if isinstance(cause, ssl.SSLError) and getattr(cause, "reason", None):
        return f"TLS failed: {cause.reason}"
    text = getattr(cause, "strerror", None) or str(cause) or CLOSED_BY_SERVER
    return str(text).rpartition("): ")[2]  # Remove the address that Trio prepends.


async def _receive(stream: trio.abc.Stream, reader: FrameReader) -> None:
    """Feed the next chunk to the reader. Raise BrokenResourceError at the end of the stream."""
    data = await stream.receive_some(RECEIVE_BYTES)
    if not data:
        raise trio.BrokenResourceError
    reader.feed(data)
