"""One client on the network: its packets in, its answers out, and the session that it speaks for.

A connection reads a piece of the stream, does every whole request in it at once, and then sends all the answers
together, when the disk has what they tell. Only then does it read on. So requests of a session are answered in their
order, a client that sends many before it reads shares one sync among them, and who does not read his answers is not
read either. What is told during a sync needs the next one, and does not keep back what was told before.

Nothing here waits. `on_ready` goes as far as it can, and the connection is called again when there is more to read, when
the client has taken its answers, or when the disk has them (Server.hold): no request costs a task.

Events of watches go the same way out, and so in their right place: they are put among the answers when the
transaction is done, before any later read can see it.

Nothing that a client sends may do more than end its own connection: lengths are judged before anything is allocated
(wire.framing), a request that cannot be read is answered with MarshallingError, and what waits to be sent is bounded.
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
from zk.requests import TABLE, parsed
from zk.sessions import negotiated_timeout_ms
from zk.transport import RECEIVE_BYTES, Transport

if TYPE_CHECKING:
    from zk.server import Server
    from zk.tree import Applied
    from zk.watches import Watches

logger = logging.getLogger(__name__)

MAX_ANSWERS_BYTES = 1024 * 1024  # of a piece of the stream that are gathered before they are sent
AHEAD_BYTES = 16 * 1024  # of answers that wait while further requests are done
MAX_UNSENT_BYTES = 32 * 1024 * 1024  # events and answers for a client that does not read,
# For all such clients together; beyond it those are closed that have more than their share.
MAX_UNSENT_BYTES_OF_ALL = 64 * 1024 * 1024
MAX_GREETING_BYTES = 4096  # of a ConnectRequest: whoever has no session yet buys no memory
MAX_IDENTITIES = 100  # that one connection may prove to have,
TURN_S = 0.001  # after so long a connection lets others have a turn, however many requests it has sent
NO_PASSWORD = bytes(16)


class Connection:
    """A client. who: what it has proved to be. session_id: 0 before it has a session.

    tells_zxid: the disk must have this transaction before the client hears anything.
    """

    def __init__(self, server: Server, transport: Transport) -> None:
        self.server = server
        self.database = server.database
        self.watches: Watches[Connection] = server.watches
        self.address = transport.address
        self.who: tuple[Identity, ...] = (Identity("ip", self.address.rpartition(":")[0]),)
        self.session_id = 0
        self.timeout_ms = 0
        self._layout = 0  # of the greeting's answer
        self.received = self.sent = 0  # packets
        self.last_zxid = 0
        self.transport = transport
        self._first: bytes | None = b""  # too few bytes to tell a tool from a client; None: it is a client
        self._reader = FrameReader(MAX_GREETING_BYTES)
        self._readable = False
        self._ended = False  # the client sends nothing more; what it has sent is still to be read
        self._frames: Iterable[bytes] = self._reader
        self._left = False  # there may be whole requests in them
        self._ending: bytes | None = None  # the client's last request, which takes several turns
        self._unsent: list[bytes] = []
        self.unsent_bytes = 0
        self.tells_zxid = 0
        self._later: list[bytes] = []  # told while `_unsent` waited: for one more sync,
        self._later_zxid = 0  # of this transaction
        self._is_held = False
        self._now = 0.0  # when this turn began, or its last request was done
        self._asked: tuple[float, int] | None = None  # since when how many requests wait for their answers
        self._over = False  # what is unsent is the last that the client gets
        self._awaits = False  # another server's answer, before anything else is read (zk/ensemble/servers.py)
        self._closed = False

    # -- the stream

    def on_ready(self, ended: bool = False) -> bool:
        """There may be something to read, or room to write. True: there is more to do, but it is others' turn."""
        self._readable = True
        self._ended |= ended
        return self._go_on(may_read=True)

    def resume(self) -> None:
        """The disk has what was held back."""
        if self._go_on(may_read=False):
            self.transport.again()

    def _go_on(self, may_read: bool) -> bool:
        """As far as it can. True: there is more to do, but it is others' turn."""
        if self._closed:
            return False
        try:
            return self._take_turn(may_read)
        except (OSError, FrameError, WireError, struct.error):
            self.hang_up()
        except Exception:
            logger.exception("the connection of %s ended by an error of ours", self.address)
            self.hang_up()
        return False

    def _take_turn(self, may_read: bool) -> bool:
        self._now = trio.current_time()
        turn_ends = self._now + TURN_S
        while True:
            if not self._unsent or self._send():
                if self._over:
                    self.hang_up()
                if self._closed or self._awaits or not (self._left or self._readable):
                    return False
            elif self._over or self._awaits or not self._left or self.unsent_bytes > AHEAD_BYTES:
                return False
            if not may_read:
                return True
            if self._left or self._receive():
                self._left = self.session_id != 0 and self._answer_all(turn_ends)
                may_read = not self._left

    def _receive(self) -> bool:
        """False: nothing has come. Raises: OSError, FrameError, WireError."""
        data = self.transport.receive(RECEIVE_BYTES)
        if not data:
            self._readable = False
            if data is not None:
                self.hang_up()
            return False
        if len(data) < RECEIVE_BYTES and not self._ended:
            self._readable = False  # what comes after a short read is announced anew
        if self.session_id:
            self._frames = self._reader.cut(data)
        else:
            self._greet(data)
        return True

    def _greet(self, data: bytes) -> None:
        """The first packet is a ConnectRequest, or four letters of a tool that wants to know something."""
        if self._first is not None:
            data = self._first + data
            if len(data) < 4:
                self._first = data
                return
            response = fourletter.respond(self.server, data[:4])
            if response is not None:
                self.tell(response.encode())
                self._over = True
                return
            self._first = None
        self._reader.feed(data)
        frame = next(iter(self._reader), None)
        if frame is not None:
            self._connect(frame)
            self._reader.limit = self.server.limits.max_packet_bytes

    def hang_up(self) -> None:
        """Ends the connection. The session goes on."""
        if not self._closed:
            self._closed = True
            self.transport.close()
            self.server.forget(self)

    def session_ended(self) -> None:
        """The session is over. The client hears of it when it comes back, or by the answer if it wished so."""
        if not self._over:
            self.hang_up()

    @property
    def unsent(self) -> int:
        """Packets that wait to be sent."""
        return len(self._unsent) + len(self._later)

    # -- the session

    def _connect(self, frame: bytes) -> None:
        """Gives the client a new session, or its former one back. Raises: WireError."""
        request, end = schemas.ConnectRequest.parse(0, frame)
        self._layout = int(end < len(frame))
        if request.last_zxid_seen > self.database.tree.zxid:
            raise WireError("the client has seen more than we have: it must look for another server")
        if not request.session_id:
            limits = self.server.limits
            self.timeout_ms = negotiated_timeout_ms(
                request.timeout_ms,
                limits.tick_ms,
                limits.min_session_timeout_ms,
                limits.max_session_timeout_ms,
            )
            self._begin_session()
        elif hmac.compare_digest(request.password or b"", self.server.password(request.session_id)):
            self._take_over(request.session_id)
        else:
            self.welcome(0)

    def _begin_session(self) -> None:
        self.welcome(self.database.begin_network_session(self.server.id, self.timeout_ms))

    def _take_over(self, session_id: int) -> None:
        session = self.database.sessions.get(session_id)
        if session is None or session.expires_at_ms is None:
            self.welcome(0)
            return
        self.timeout_ms = session.timeout_ms
        self.database.sessions.touch(session_id, monotonic_ms())
        self.welcome(session_id)

    def welcome(self, session_id: int) -> None:
        """Tells the client its session; 0: the one that it had is over."""
        if session_id:
            self.session_id = session_id
            self.server.attach(self)
        else:
            self._over = True
        response = proto.build(
            schemas.ConnectResponse,
            self._layout,
            timeout_ms=self.timeout_ms if session_id else 0,
            session_id=session_id,
            password=self.server.password(session_id) if session_id else NO_PASSWORD,
        )
        self.tell(proto.packet(response))

    # -- requests

    def _answer_all(self, turn_ends: float) -> bool:
        """Does the requests that have come whole. True: there may be more, but it is others' turn."""
        began = self._now
        self.database.sessions.touch(self.session_id, int(began * 1000))
        before, is_others_turn = self.received, False
        frames, self._frames = self._frames, self._reader
        if self._ending is not None:
            frames, self._ending = chain((self._ending,), frames), None
        for frame in frames:
            self._answer(frame)
            self._now = trio.current_time()
            is_others_turn = (
                self.unsent_bytes > MAX_ANSWERS_BYTES or self._now >= turn_ends or self._ending is not None
            )
            if is_others_turn or self._over:
                break
        if self.received > before:
            began, earlier = self._asked or (began, 0)
            self._asked = (began, earlier + self.received - before)
        return is_others_turn

    def _answer(self, frame: bytes) -> None:
        """Raises: struct.error for less than a header."""
        self.received += 1
        xid, op = proto.REQUEST_HEADER.unpack_from(frame)
        error, body = 0, b""
        row = TABLE.get(op)
        try:
            if row is not None:
                body = row.handle(self, xid, parsed(row.request, frame))
            elif op == Op.AUTH:
                self._authenticate(frame)
            elif op == Op.CLOSE_SESSION:
                if self.database.expiry.shorten(self.session_id):
                    self._ending = frame
                    self.received -= 1
                    return
                self._over = True
                self.submit(CloseSession(), xid)
            else:
                self._over = True
                raise Unimplemented if op != Op.SASL else AuthFailed
        except SessionMoved:
            # Whoever has it now may be a connection that was given up long ago, and came late. A client that lives comes
            # back, and has the session again. (FinalRequestProcessor)
            self._over = True
            self.hang_up()
            return
        except ZkError as failure:
            error = failure.code
            if isinstance(failure, SessionExpired):
                self._over = True
        except (WireError, struct.error):
            error = MarshallingError.code
        self.last_zxid = self.database.tree.zxid
        self.tell(proto.reply_packet(xid, self.last_zxid, error, body))

    def submit(self, operation: Operation, xid: int) -> Applied:
        """Writes something for the client. Raises: ZkError."""
        return self.database.submit(operation, self.session_id, xid, self.who)

    def _authenticate(self, frame: bytes) -> None:
        """Raises: AuthFailed, and the connection ends."""
        request, _ = schemas.AuthPacket.parse(0, frame, proto.REQUEST_HEADER.size)
        shown = (request.auth or b"").decode(errors="replace")
        if len(shown) > MAX_CREDENTIAL_LENGTH or len(self.who) > MAX_IDENTITIES:
            self._over = True
            raise AuthFailed(None, "nobody is so many")
        if request.scheme == "digest" and ":" in shown:
            identity = Identity("digest", digest_id(shown))
            if hmac.compare_digest(identity.id.encode(), (self.server.super_digest or "").encode()):
                identity = Identity("super", "")
        elif request.scheme == "x509" and self.who[0].scheme == "x509":
            identity = self.who[0]
        elif request.scheme == "ip":
            identity = next(known for known in self.who if known.scheme == "ip")
        else:
            self._over = True
            raise AuthFailed(None, f"{request.scheme} is no way to authenticate here")
        if identity not in self.who:
            self.who = (*self.who, identity)

    # -- answers and events

    def tell(self, packet: bytes) -> None:
        """Puts a packet behind those that wait to be sent."""
        if self._closed:
            return
        zxid = self.database.tree.zxid
        self.unsent_bytes += len(packet)
        self.server.unsent_bytes += len(packet)
        if self._later or (self._is_held and zxid > self.tells_zxid):
            self._later.append(packet)
            self._later_zxid = zxid
        else:
            self._unsent.append(packet)
            self.tells_zxid = zxid

    def tell_event(self, packet: bytes) -> None:
        """As `tell`, from outside: sees to it that it is sent."""
        self.tell(packet)
        share = MAX_UNSENT_BYTES_OF_ALL // max(len(self.server.connections), 1)
        is_full = self.server.unsent_bytes > MAX_UNSENT_BYTES_OF_ALL
        if self.unsent_bytes > MAX_UNSENT_BYTES or (is_full and self.unsent_bytes > share):
            self.hang_up()  # the session lives on, and is told what it missed when it comes back
        elif not self._closed:
            self._is_held = True
            self.server.hold(self)

    def _send(self) -> bool:
        """True: everything told has been sent. Raises: OSError."""
        while self.database.settled_zxid >= self.tells_zxid:
            if self._is_held:  # it waited for our disk
                self._is_held = False
                self.database.sessions.touch(self.session_id, int(self._now * 1000))
            if not self._send_all():
                return False
            if not self._later:
                return True
            self._unsent, self._later = self._later, []
            self.tells_zxid = self._later_zxid
        self._is_held = True
        self.server.hold(self)
        return False

    def _send_all(self) -> bool:
        """False: the client takes no more now. Raises: OSError."""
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
        if self._asked is not None:
            began, count = self._asked
            self._asked = None
            self.server.latency.add(self._now - began, count)
        return True
