"""One client connection as a machine over a Transport: bytes in, whole requests to the service, answers out, in order.

Nothing here waits or knows the event loop. The poller calls `on_ready` when the transport may have become readable or
writable, and the connection then goes as far as it can:

    OPEN, nothing pending      read what has come, serve every complete frame, send all answers at once
    a request is waited for    muted: nothing more is read or served until its answer is there (Kafka mutes the channel too),
                               and for a while longer if the client has used more than it may (`pause`)
    the peer ends its stream   who made it wait is told (`when_ended`): most such peers are gone, a few still read
    answers do not fit         muted: the peer does not read; nothing more is read until the kernel took them all
    closed                     nothing

It gives way after one to two milliseconds, wherever it stands in what has come, and is called again
behind the others (machine/poller.py).

So answers come strictly in the order of requests, and a peer that sends without reading can hold no more memory here than
the answers of one piece (SEND_ABOVE) and one received piece.

A frame that has not arrived whole is received straight into a buffer of its own. That buffer grows with the data that
really came (4 KiB for the first bytes, then four times what is there up to 1 MiB, then twice): a peer that only announces a
length costs next to nothing. A request is parsed where it lies in the receive buffer: a `records` field stays a view of it
until the log has written it. Only then may another frame be received there (`Budget.keep`).

docs/decisions/0005-one-poller.md compares this with a task for each connection.
"""

from __future__ import annotations

import itertools
import struct
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from pykbroker.core.security.principals import ANONYMOUS
from pykbroker.machine.clock import Clock
from pykbroker.machine.poller import Afterwards
from pykbroker.machine.transport import BUFFERS, Buffer, Part, Transport, drop, first_bytes, is_disconnect
from pykbroker.program_log import get_logger
from pykbroker.server.net.memory_budget import Budget
from wire.errors import FrameError
from wire.framing import check_length

logger = get_logger(__name__)

RECEIVE_BYTES = 64 * 1024  # one read; larger pieces measured no faster
FRAME_BYTES = 4 * 1024  # smallest buffer of a frame that did not arrive whole
GROW_FACTOR = 4  # a buffer may be this much larger than what has come,
GROW_BYTES = 1024 * 1024  # as long as it is below this; then it doubles,
GROWN_AT_ONCE = 4 * 1024 * 1024  # until that is more than these: new memory takes a millisecond a megabyte
SEND_ABOVE = 256 * 1024  # bytes of answers that are sent before the next request is served
PIECE_BYTES = 128 * 1024  # in which more than that is sent: about what the kernel takes at once
STORED_BYTES = 1024 * 1024  # of a file in one piece, since nothing is copied
WORTH_COUNTING = 4 * 1024  # bytes of a request that waits: most are short
LENGTH_BYTES = 4
LENGTH = struct.Struct(">I")  # negative ones are longer than any limit so
LENGTH_AT = LENGTH.unpack_from
NUMBERS = itertools.count(1)

Answer = list[Part]


class ProtocolError(Exception):
    """The peer broke the protocol: the connection is closed and the text is the one log line."""


class Service(Protocol):
    """What a connection hands its requests to (`api.dispatch`)."""

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> Any:
        """The answer to the request at buffer[start:end]: a list of buffers, the first with the length prefix; None for
        no answer; or a coroutine that returns one of these. Raises ProtocolError."""

    def closed(self, connection: Connection, reason: str | None) -> None:
        """The connection is over; reason: what the peer did wrong, None for a normal end."""


class Connection:
    """One peer.

    spawn: starts an async function as a task of the server. listener: name of the listener it came in by. last_active_ms:
    monotonic time of the last request; waiting: a request is being waited for; ended: the peer sends nothing more; all for
    the idle check. on_more: called when there is more to do, but others' turn, outside of `on_ready`. after_others: as in
    `machine.poller`. number: higher than that of all connections that were opened before it.
    """

    __slots__ = (
        "_budget",
        "_frame",
        "_have",
        "_head",
        "_held",
        "_hurry",
        "_is_long",
        "_limit_name",
        "_now_ms",
        "_outgoing",
        "_outgoing_bytes",
        "_parked",
        "_parked_bytes",
        "_readable",
        "_rest",
        "_spawn",
        "after_others",
        "closed",
        "context",
        "ended",
        "last_active_ms",
        "listener",
        "local_host",
        "local_port",
        "max_frame_bytes",
        "number",
        "on_close",
        "on_more",
        "pause",
        "peer_host",
        "peer_port",
        "principal",
        "service",
        "transport",
        "waiting",
    )

    def __init__(
        self,
        transport: Transport,
        service: Service,
        spawn: Callable[..., None],
        listener: str,
        max_frame_bytes: int,
        clock: Clock,
        budget: Budget,
        limit_name: str = "socket.request.max.bytes",
    ) -> None:
        """limit_name: what whoever sends a larger frame is told to have passed."""
        self.transport = transport
        self.service = service
        self.listener = listener
        self.number = next(NUMBERS)
        self.max_frame_bytes = max_frame_bytes
        self._limit_name = limit_name
        self.peer_host, self.peer_port = transport.peer_host, transport.peer_port
        self.local_host, self.local_port = transport.local_host, transport.local_port
        self._now_ms = clock.monotonic_ms
        self.last_active_ms = clock.monotonic_ms()
        self.waiting = False
        self.ended = False
        self.closed = False
        self.on_close: Callable[[Connection], None] | None = None
        self.on_more: Callable[[Connection], None] | None = None
        self.after_others: Callable[[Afterwards], bool] = nobody
        self.context: Any = None  # the service's own
        # Nothing more is read before it has ended. Whoever serves sets it, for the request that is waited for.
        self.pause: Callable[[Connection], Awaitable[None]] | None = None
        self.principal = ANONYMOUS  # until a login or a certificate says another
        self._spawn = spawn
        self._budget = budget
        self._held = 0  # as the budget knows it
        self._parked_bytes = 0  # of the request that is waited for,
        self._parked: bytearray | None = None  # and the frame's buffer, if it came in pieces
        self._readable = False
        self._hurry: Callable[[], None] | None = None
        # What was received: from where on it is to be served, and its size.
        self._rest: tuple[Buffer, int, int] | None = None
        # A frame that has not arrived whole, of which _have bytes are there.
        self._frame: bytearray | None = None
        self._have = 0
        self._head = b""  # the first bytes of a frame that do not even tell its length
        self._outgoing: list[Part] = []
        self._is_long = False  # what goes out is
        self._outgoing_bytes = 0

    @property
    def peer(self) -> str:
        """HOST:PORT, for log lines."""
        return f"{self.peer_host}:{self.peer_port}"

    def on_ready(self, ended: bool = False) -> bool:
        """The transport may have become readable or writable. True: there is more to read, but it is others' turn.

        ended: the peer has ended the stream, which is told once only, maybe together with its last bytes.
        """
        self._readable = True
        if ended:
            self._end()
        return self._go_on()

    def _end(self) -> None:
        self.ended = True
        if self._hurry is not None:
            self._hurry()

    def when_ended(self, hurry: Callable[[], None]) -> None:
        """For a request that waits: call `hurry` once the peer has ended its stream, which it may have done already, or the
        connection is closed here.

        Whoever waits for something to happen then answers with what there is. If the peer is gone, sending that shows it.
        """
        self._hurry = hurry
        if self.ended:
            hurry()

    def close(self, reason: str | None = None) -> None:
        """End the connection; reason as in `Service.closed`."""
        if self.closed:
            return
        self.closed = True
        self._rest, self._frame, self._parked, self._outgoing = None, None, None, []
        self._budget.release(self)
        if self.on_close is not None:
            self.on_close(self)
        self.transport.close()
        self.service.closed(self, reason)
        self._end()  # a fetch may wait for weeks, and keeps its request for so long

    def _close_failed(self, error: OSError) -> None:
        self.close(None if is_disconnect(error) else f"the connection failed: {error}")

    def _go_on(self, only_sends: bool = False) -> bool:
        """As `on_ready`. Whatever goes wrong on one connection ends that connection and no other."""
        if self.closed:
            return False
        try:
            has_more = self._pump(only_sends)
            if has_more is None:
                return False
            if self._outgoing_bytes or self._held or self.waiting or self._frame is not None:
                self._note_held()
            return has_more
        except ProtocolError as error:
            self.close(str(error))
        except OSError as error:
            self._close_failed(error)
        except Exception:
            logger.exception("a bug ended the connection of %s", self.peer)
            self.close()
        return False

    def _note_held(self) -> None:
        """Tell the budget what stays in memory until the peer does something, or its request is answered."""
        held = self._outgoing_bytes
        if self._is_long:  # may stand in a file still
            held = sum(len(part) for part in self._outgoing if isinstance(part, BUFFERS))
        if self._frame is not None:
            held += len(self._frame)
        if self.waiting and self._parked_bytes >= WORTH_COUNTING:
            held += self._parked_bytes
        if held != self._held and not self.closed:
            self._held = held
            self._budget.hold(self, held)

    def _pump(self, only_sends: bool) -> bool | None:
        """Go as far as possible; True if it stopped only for the others' sake, None if it goes on in a moment
        (`send_after_others`). only_sends: give way behind the first send."""
        last_ms = -1 if only_sends else 0  # of this turn; 0: it has not begun
        while True:
            if self._outgoing_bytes:
                if self._rest is None and self.after_others(self.send_after_others):
                    return None
                if not self._send():
                    return False
                if self._is_long:
                    now = self._now_ms()
                    last_ms = last_ms or now + 1
                    if now > last_ms:
                        return True
                    continue
            if self.waiting or self.closed or not (self._readable or self._rest):
                return False
            self.last_active_ms = now = self._now_ms()
            last_ms = last_ms or now + 1  # a turn takes 1 to 2 ms: shorter ones cost a send each
            if now > last_ms:
                return True
            if self._rest is not None:
                (data, at, size), self._rest = self._rest, None
                self._serve(data, at, size, last_ms)
            elif self._frame is not None:
                self._receive_frame(self._frame)
            elif received := self._receive():
                self._serve(received, 0, len(received), last_ms)

    def _receive(self) -> bytes | None:
        """One read."""
        data = self.transport.receive(RECEIVE_BYTES)
        if not data:
            if data is None:
                self._readable = False
            else:
                self.close()
            return None
        if len(data) < RECEIVE_BYTES and not self.ended:
            self._readable = False  # edge: what comes after a short read is announced anew
        if self._head:
            data, self._head = self._head + data, b""
        return data

    def _receive_frame(self, frame: bytearray) -> None:
        size = LENGTH_BYTES + int(LENGTH.unpack_from(frame)[0])
        if self._have == len(frame):
            frame.extend(bytes(frame_room(self._have, size) - self._have))
        # Both views end here, whoever still holds them (a profiler does): with one the frame could not grow.
        with memoryview(frame) as view, view[self._have : size] as room:
            count = self.transport.receive_into(room)
        if count is None:
            self._readable = False
            return
        if count == 0:
            self.close()
            return
        self._have += count
        if self._have == size:
            self._rest, self._frame = (frame, 0, size), None

    def _serve(self, data: Buffer, at: int, size: int, last_ms: int) -> None:
        """Serve the complete frames in data[at:size], up to the end of that millisecond. Nothing waits to be sent."""
        pending = 0
        try:
            while True:
                start = at + LENGTH_BYTES
                if start > size:
                    self._head, at = bytes(data[at:]), size
                    break
                (length,) = LENGTH_AT(data, at)
                end = start + length
                if length > self.max_frame_bytes:
                    check_length(bytes(data[at:start]), self.max_frame_bytes, self._limit_name)
                if end > size:
                    self._begin_frame(memoryview(data)[at:], end - at)
                    at = size
                    break
                answer = self.service.serve(self, data, start, end)
                at = end
                if answer.__class__ is list:
                    self._outgoing += answer
                    (length,) = LENGTH_AT(answer[0])
                    pending += LENGTH_BYTES + length
                    if pending > SEND_ABOVE:
                        break
                elif answer is not None:
                    self.waiting, self._parked_bytes = True, length
                    self._spawn(self._wait, answer)
                    break
                if at == size or self._now_ms() > last_ms:
                    break
        except (ProtocolError, FrameError) as error:
            self._outgoing_bytes = pending
            if pending:
                self._send()  # what was right before it is answered
            raise ProtocolError(str(error)) from None
        self._outgoing_bytes = pending
        if at < size:
            if not self.closed:
                self._rest = data, at, size
            return
        if data.__class__ is bytearray:  # a frame that came in pieces
            if self.waiting:
                self._parked = data
            else:
                self._budget.keep(data)

    def _begin_frame(self, head: memoryview, size: int) -> None:
        self._frame = self._budget.take(size) or bytearray(frame_room(len(head), size))
        self._frame[: len(head)] = head
        self._have = len(head)

    async def _wait(self, waiting: Awaitable[Answer | None]) -> None:
        """Until a parked request has its answer; then go on where the connection stood."""
        try:
            answer = await waiting
        except ProtocolError as error:
            self.close(str(error))
            return
        except Exception:
            logger.exception("a bug ended the connection of %s", self.peer)
            self.close()
            return
        if self._parked is not None:
            self._budget.keep(self._parked)
            self._parked = None
        if self.pause is not None:
            self._parked_bytes = 0
            pause, self.pause, self._hurry = self.pause, None, None
            self.reply(answer)
            answer = None
            await pause(self)
        self.waiting, self._hurry = False, None
        self.reply(answer)

    def reply(self, answer: Answer | None) -> None:
        """Send it and go on. While a request is waited for, nothing more is read: so its answer may come before its end."""
        if self.closed:
            return
        if answer:
            self._outgoing += answer
            self._outgoing_bytes += sum(map(len, answer))
        if self._go_on() and self.on_more is not None:
            self.on_more(self)

    def send_after_others(self) -> None:
        """See `machine.poller.Afterwards`: what is still to be read waits for this one's next turn."""
        if self.closed or not self._outgoing_bytes:
            return
        try:
            has_more = not self._send() or self._outgoing_bytes or self._readable
            if not (has_more or self.waiting or self._held or self._frame is not None):
                return  # as nearly always
        except OSError as error:
            self._close_failed(error)
            return
        if self._go_on(only_sends=True) and self.on_more is not None:
            self.on_more(self)

    def _send(self) -> bool:
        """Send what fits of the answers, or the next piece of a long one; False if the peer takes no more now."""
        if self._is_long or self._outgoing_bytes > SEND_ABOVE:
            return self._send_piece()
        while True:
            sent = self.transport.send(self._outgoing, self._outgoing_bytes)  # type: ignore[arg-type]  # not a long one
            self._outgoing_bytes -= sent
            if not self._outgoing_bytes:
                self._outgoing = []
                return True
            if not sent:
                return False
            self._outgoing = drop(self._outgoing, sent)

    def _send_piece(self) -> bool:
        first = self._outgoing[0]
        try:
            if isinstance(first, BUFFERS):
                sent = self.transport.send(*first_bytes(self._outgoing, PIECE_BYTES))
            else:
                sent = self.transport.send_stored(first, min(len(first), STORED_BYTES))
        except OSError as error:
            stored = [part for part in self._outgoing if not isinstance(part, BUFFERS)]
            if stored and not is_disconnect(error):
                stored[0].tell_failure(error)
            raise
        self._outgoing = drop(self._outgoing, sent)
        self._outgoing_bytes -= sent
        self._is_long = self._outgoing_bytes > 0
        return sent > 0


def nobody(call: Afterwards) -> bool:
    """Nobody else is ever ready at the same time."""
    return False


def frame_room(have: int, size: int) -> int:
    """Bytes for a frame of `size` bytes of which `have` have come; more than `have`, if the frame is."""
    return min(size, max(2 * have, FRAME_BYTES, min(GROW_FACTOR * have, GROW_BYTES)), have + GROWN_AT_ONCE)
