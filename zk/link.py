"""The client's end of a session: requests go out, answers come back, over whatever connection there is just now.

    link = Link(addresses, ...)
    nursery.start_soon(link.run)             keeps a connection; without it every call waits
    body = await link.call(op, body, ...)

`run` goes round the servers until one takes the session, speaks with it until the connection breaks, and goes on to the
next. The session is the server's to end: only its answer to a ConnectRequest says that it is over. Then the link waits
for `renew`.

**What a broken connection means for a request.** One that has not been sent waits for the next connection. One that was
sent and only reads is sent again. One that was sent and writes fails with ConnectionLoss, since nobody knows.

**When a connection counts as broken.** Each answer proves that the server knew of us when we sent the request. When two
thirds of the session's timeout have gone by since we sent the last request that was answered, we say DISCONNECTED: the
session lives for another third at least, and who stands for something by it has that time to step back. Pings go out
whenever a third of the timeout has passed without a request.

Answers are handled in the order of the stream, by the task that reads it: what has to be in its place among the events
(arming a watch) is done there, in `settle`, and not by the caller when it wakes up.
"""

from __future__ import annotations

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
MAX_REPLY_BYTES = 64 * 1024 * 1024  # a znode may have many children; nothing is allocated before it comes
# For one server to answer. With several a silent one must not cost much of a session, so all are given less at first.
CONNECT_S, LEAST_CONNECT_S = 5.0, 0.5
ROUND_S = 0.05, 1.0  # pause after a round of all servers, at first and at most
CLOSE_S = 2.0  # for the answer to our farewell
HUNG_UP = "it hung up, as servers do that have no majority, or expect TLS, a certificate or another protocol"
BROKEN = (OSError, trio.BrokenResourceError, trio.ClosedResourceError, WireError, FrameError, struct.error)

Connect = Callable[[str, int], Awaitable[trio.abc.Stream]]
Settle = Callable[[int], None]  # called with the error code, in the order of the stream


class Address(NamedTuple):
    host: str
    port: int


class Credential(NamedTuple):
    """What to authenticate with: ("digest", b"user:password")."""

    scheme: str
    auth: bytes


class Ticket(NamedTuple):
    """Who has it has the session. password: 16 bytes."""

    session_id: int
    password: bytes


NEW_SESSION = Ticket(0, bytes(16))


class Call:
    """One request on its way. sent_at: on Trio's clock."""

    __slots__ = ("body", "done", "error", "op", "reads", "reply", "sent_at", "settle", "wanted", "xid")

    def __init__(self, op: int, body: bytes, reads: bool, settle: Settle | None) -> None:
        self.op = op
        self.body = body
        self.reads = reads
        self.settle = settle
        self.xid = 0
        self.sent_at = 0.0
        self.wanted = True
        self.done = trio.Event()
        self.reply = b""
        self.error: ZkError | None = None


class Link:
    """A session with an ensemble. state, session_id and timeout_ms are as the server last said. lives_until: when the server
    may end the session if it has not heard of us since its last answer, on Trio's clock; in the past if there is none.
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
        restated: Callable[[int], Iterable[tuple[int, bytes]]],
        ticket: Ticket | None = None,
    ) -> None:
        """timeout_ms: what we ask for. restated: (op, body) of the requests that arm our watches again, given the last
        zxid that we have seen. ticket: of a session that somebody else began, and that is taken over.
        """
        self.session_id, self._password = ticket or NEW_SESSION
        self.timeout_ms = timeout_ms
        self.state = KeeperState.DISCONNECTED
        self.last_zxid = 0
        self._troubles: dict[Address, str] = {}  # why the last attempt to reach each one failed
        self.over = trio.Event()
        self.on_refusal: Callable[[], object] = lambda: None  # a server was reached, and hung up
        self._addresses = list(addresses)
        self._next = int.from_bytes(random_bytes(4), "big") % len(self._addresses)
        self._wanted_timeout_ms = timeout_ms
        self._connect = connect
        self._credentials = tuple(credentials)
        self._on_event, self._on_state, self._restated = on_event, on_state, restated
        self._xid = 0
        self._queued: deque[Call] = deque()  # to be sent
        self._flying: deque[Call] = deque()  # sent, in the order in which they will be answered
        self._wake = trio.Event()  # there is something to send
        self._changed = trio.Event()  # of `state`
        self._alive = trio.CancelScope()  # what the session's connection lives in
        self._alive_until = 0.0
        self._sent_at = 0.0  # something, to the server of now
        self.lives_until = 0.0
        self._reader = FrameReader(MAX_REPLY_BYTES)
        self._closing = False
        self._refused: ZkError | None = None  # why no server will have us

    @property
    def ticket(self) -> Ticket:
        return Ticket(self.session_id, self._password)

    @property
    def trouble(self) -> str:
        """Why there is no connection, for people."""
        known = [each for each in self._addresses if each in self._troubles]
        told = [f"{each.host}:{each.port}: {self._troubles[each]}" for each in known]
        return "; ".join(told) or "no server has answered yet"

    # -- for callers

    async def call(self, op: int, body: bytes, *, reads: bool, settle: Settle | None = None) -> bytes:
        """The body of the answer. Raises: ZkError by the answer's code, ConnectionLoss, SessionExpired."""
        return await self.answer(self.begin(op, body, reads=reads, settle=settle))

    def begin(self, op: int, body: bytes, *, reads: bool, settle: Settle | None = None) -> Call:
        """Several that begin together are on their way together. Raises: SessionExpired, BadArguments."""
        if self.over.is_set():
            raise self._refused or SessionExpired(None, "the session is over")
        if len(body) + proto.REQUEST_HEADER.size > MAX_PACKET_BYTES:
            raise BadArguments(None, f"a request of {len(body)} bytes is larger than {MAX_PACKET_BYTES}")
        call = Call(op, body, reads, settle)
        self._queued.append(call)
        self._wake.set()
        return call

    async def answer(self, call: Call) -> bytes:
        """As of `call`."""
        try:
            await call.done.wait()
        finally:
            call.wanted = False
        if call.error is not None:
            raise call.error
        return call.reply

    async def renew(self) -> None:
        """Returns when a session stands: a new one, as often as one is over. Raises: SessionExpired after `close`."""
        while self.state in (KeeperState.EXPIRED, KeeperState.DISCONNECTED):
            if self.state is KeeperState.EXPIRED:
                self.session_id, self._password = NEW_SESSION
                self.over = trio.Event()
                self.state = KeeperState.DISCONNECTED  # told to nobody: nothing was lost again
                self._changed.set()
                self._changed = trio.Event()
            await self._changed.wait()
        if self.over.is_set():
            raise self._refused or SessionExpired(None, "the session is over")

    def give_up(self) -> None:
        """The session is over, and so is all that we have seen: for servers that know less, and will never take it."""
        self.last_zxid = 0
        self._end(KeeperState.EXPIRED, SessionExpired(None, "no server knows the session any more"))

    async def close(self) -> None:
        """Ends the session, with the server if there is one; else it ends there when its time is up."""
        if self.state is KeeperState.SYNC_CONNECTED and not self._closing:
            self._closing = True
            with trio.move_on_after(CLOSE_S) as scope:
                scope.shield = True
                with suppress(ZkError):  # it is over, one way or the other
                    await self.call(Op.CLOSE_SESSION, b"", reads=False, settle=self._closed)
        self._closed(0)

    def _closed(self, error: int) -> None:
        self._end(KeeperState.CLOSED, SessionExpired(None, "the store is closed"))

    # -- the session

    def _enter(self, state: KeeperState) -> None:
        if state is self.state:
            return
        self.state = state
        changed, self._changed = self._changed, trio.Event()
        self._on_state(state)
        changed.set()

    def _end(self, state: KeeperState, error: ZkError) -> None:
        """The session is over, and so is every call."""
        if self.state is KeeperState.CLOSED:
            return
        self.over.set()
        self.lives_until = 0.0
        calls = [*self._flying, *self._queued]
        self._flying.clear()
        self._queued.clear()
        self._enter(state)
        for call in calls:
            call.error = call.error or error
            call.done.set()
        self._alive.cancel()

    async def run(self) -> None:
        """Keeps the session until `close`."""
        pause, most = ROUND_S
        try:
            while self.state is not KeeperState.CLOSED:
                if self.state is KeeperState.EXPIRED:
                    await self._changed.wait()
                    continue
                stream = await self._reach()
                if stream is None:
                    continue
                began = trio.current_time()
                await self._speak(stream)
                if trio.current_time() - began > most:
                    pause = ROUND_S[0]
                elif self.state is KeeperState.DISCONNECTED:  # servers that hang up at once are not run at
                    with trio.move_on_after(pause):
                        await self._changed.wait()
                    pause = min(pause * 2, most)
        finally:
            self._end(KeeperState.CLOSED, SessionExpired(None, "nobody runs the store any more"))

    async def _reach(self) -> trio.abc.Stream | None:
        """A connection to a server that has taken our session; None when the session turned out to be over."""
        pause, most = ROUND_S
        tried, count = 0, len(self._addresses)
        patience_s = max(self._wanted_timeout_ms / 2000 / count, LEAST_CONNECT_S) if count > 1 else CONNECT_S
        while self.state is KeeperState.DISCONNECTED:
            address = self._addresses[self._next % len(self._addresses)]
            self._next += 1
            patience_s = min(patience_s, CONNECT_S)
            self._alive = trio.CancelScope(deadline=trio.current_time() + patience_s)
            trouble = f"no answer within {patience_s:.1f} s"
            with self._alive:
                try:
                    stream = await self._try(address)
                    if stream is not None:
                        self._troubles.clear()
                        return stream
                    trouble = "it is cut off from its ensemble"
                except BROKEN as error:
                    trouble = _reason(error)
            self._troubles[address] = trouble
            tried += 1
            if tried % count == 0:
                patience_s *= 2
                with trio.move_on_after(pause):
                    await self._changed.wait()
                pause = min(pause * 2, most)
        return None

    async def _try(self, address: Address) -> trio.abc.Stream | None:
        """A connection to this server if it takes our session. Raises: those of BROKEN."""
        stream = await self._connect(*address)
        taken = False
        try:
            taken = await self._introduce(stream)
        except trio.BrokenResourceError:
            self.on_refusal()
            raise
        finally:
            if not taken:
                await trio.aclose_forcefully(stream)
        return stream if taken else None

    async def _introduce(self, stream: trio.abc.Stream) -> bool:
        """Asks for our session, or a new one. Raises: those of BROKEN."""
        asked_at = trio.current_time()
        request = proto.build(
            schemas.ConnectRequest,
            1,
            last_zxid_seen=self.last_zxid,
            timeout_ms=self._wanted_timeout_ms,
            session_id=self.session_id,
            password=self._password,
        )
        await stream.send_all(proto.packet(request))
        self._reader = FrameReader(MAX_REPLY_BYTES)
        while (frame := next(iter(self._reader), None)) is None:
            await _receive(stream, self._reader)
        response, end = schemas.ConnectResponse.parse(0, frame)
        if frame[end : end + 1] == b"\1":  # cut off from its ensemble: it would take no write
            return False
        if not response.session_id or response.timeout_ms <= 0:
            self._end(KeeperState.EXPIRED, SessionExpired(None, f"the session 0x{self.session_id:x} is over"))
            return False
        self.session_id, self._password = response.session_id, response.password
        self.timeout_ms = response.timeout_ms
        self._heard(asked_at)
        return True

    def _heard(self, asked_at: float) -> None:
        """The server answered what we asked then."""
        self._alive_until = asked_at + self.timeout_ms / 1500
        self.lives_until = asked_at + self.timeout_ms / 1000
        self._alive.deadline = self._alive_until

    # -- one connection

    async def _speak(self, stream: trio.abc.Stream) -> None:
        """Sends and receives until the connection breaks."""
        self._alive = trio.CancelScope(deadline=self._alive_until)
        self._greet()
        self._enter(KeeperState.SYNC_CONNECTED)
        try:
            with self._alive:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._send, stream)
                    nursery.start_soon(self._ping)
                    await self._listen(stream)
                    nursery.cancel_scope.cancel()
        finally:
            await trio.aclose_forcefully(stream)
        self._lose()

    def _greet(self) -> None:
        """What a new connection has to hear before anything else: who we are, and what we watch."""
        first = [
            Call(Op.AUTH, proto.build(schemas.AuthPacket, scheme=scheme, auth=auth), True, self._judged)
            for scheme, auth in self._credentials
        ]
        first += [Call(op, body, True, None) for op, body in self._restated(self.last_zxid)]
        self._queued.extendleft(reversed(first))

    def _judged(self, error: int) -> None:
        if error:
            self._refused = AuthFailed(None, "the server does not accept our credentials")
            self._end(KeeperState.CLOSED, self._refused)

    def _lose(self) -> None:
        """The connection has broken. Reads will be sent again, writes are in doubt."""
        again = []
        for call in self._flying:
            if call.op in _OF_THE_CONNECTION:
                continue
            if call.reads:
                again.append(call)
            else:
                call.error = ConnectionLoss(None, "the connection broke before the answer came")
                call.done.set()
        self._flying.clear()
        rest = [call for call in self._queued if call.op not in _OF_THE_CONNECTION]
        self._queued = deque(again + rest)
        if self.state is KeeperState.SYNC_CONNECTED:
            self._enter(KeeperState.DISCONNECTED)

    async def _send(self, stream: trio.abc.Stream) -> None:
        while True:
            while not self._queued:
                self._wake = trio.Event()
                await self._wake.wait()
            packets = [self._packet(call) for call in self._take()]
            try:
                await stream.send_all(b"".join(packets))
            except BROKEN:
                self._alive.cancel()
                return

    async def _ping(self) -> None:
        """When nothing else was sent for a while."""
        self._sent_at = trio.current_time()
        idle_s = self.timeout_ms / 3000
        while True:
            await trio.sleep_until(self._sent_at + idle_s)
            if trio.current_time() >= self._sent_at + idle_s:
                self._sent_at = trio.current_time()
                self._queued.append(Call(Op.PING, b"", True, None))
                self._wake.set()

    def _take(self) -> list[Call]:
        calls = [call for call in self._queued if call.wanted]
        self._queued.clear()
        return calls

    def _packet(self, call: Call) -> bytes:
        self._xid = self._xid % 0x7FFFFFFF + 1
        call.xid = _OF_THE_CONNECTION.get(call.op, self._xid)
        call.sent_at = self._sent_at = trio.current_time()
        self._flying.append(call)
        return proto.request_packet(call.xid, call.op, call.body)

    async def _listen(self, stream: trio.abc.Stream) -> None:
        """Returns when the connection has broken."""
        try:
            while True:
                for frame in self._reader:
                    self._take_in(frame)
                await _receive(stream, self._reader)
        except BROKEN:
            return

    def _take_in(self, frame: bytes) -> None:
        """One answer or event. Raises: WireError for an answer out of turn."""
        xid, zxid, error = proto.REPLY_HEADER.unpack_from(frame)
        if xid == proto.XID_EVENT:
            event, _ = schemas.WatcherEvent.parse(0, frame, proto.REPLY_HEADER.size)
            if event.type != EventType.NONE:
                self._on_event(WatchEvent(EventType(event.type), event.path, zxid))
            return
        call = self._answered(xid)
        if zxid > self.last_zxid:
            self.last_zxid = zxid
        self._heard(call.sent_at)
        if call.settle is not None:
            call.settle(error)
        call.reply = frame[proto.REPLY_HEADER.size :]
        if error:
            call.error = from_code(error)
        call.done.set()

    def _answered(self, xid: int) -> Call:
        """The request that this answers. Raises: WireError."""
        if self._flying and self._flying[0].xid == xid:
            return self._flying.popleft()
        for call in self._flying:
            if call.xid == xid in (proto.XID_PING, proto.XID_AUTH):  # these may overtake others
                self._flying.remove(call)
                return call
        raise WireError(f"an answer to {xid}, which is not what we wait for")


# requests that every connection makes for itself, and their fixed xids
_OF_THE_CONNECTION = {
    Op.PING: proto.XID_PING,
    Op.AUTH: proto.XID_AUTH,
    Op.SET_WATCHES: proto.XID_SET_WATCHES,
    Op.SET_WATCHES2: proto.XID_SET_WATCHES,
}


def _reason(error: BaseException) -> str:
    """What made an attempt to connect fail, for people."""
    if isinstance(error, (WireError, struct.error)):
        return "what answers there is no ZooKeeper"
    cause = error.__cause__ or error
    while isinstance(cause, BaseExceptionGroup):  # one for each address of a name
        cause = cause.exceptions[0]
    if isinstance(cause, ConnectionRefusedError):
        return "Connection refused"  # where Windows is asked for the text, it is "Unknown error"
    text = getattr(cause, "strerror", None) or str(cause) or HUNG_UP
    return str(text).rpartition("): ")[2]  # Trio puts the address in front


async def _receive(stream: trio.abc.Stream, reader: FrameReader) -> None:
    """Raises: BrokenResourceError when the server has gone."""
    data = await stream.receive_some(RECEIVE_BYTES)
    if not data:
        raise trio.BrokenResourceError
    reader.feed(data)
