"""One connection as a state machine over a Transport: it frames requests, passes them to a service, and sends the responses.

Nothing here blocks. The poller calls `on_ready` when the transport may have become readable or writable, and the connection
then proceeds as far as it can:

    open                     It reads, processes every complete frame, and sends all responses in one call.
    a request is waiting     It is muted, as Kafka mutes a channel: nothing more is read or processed until the response is
                             ready, and until the throttle time has passed if the client exceeded a quota (`pause`).
    the peer sent EOF        A waiting request is notified (`when_ended`). Most such peers are gone, but a few still read.
    the send buffer is full  It is muted until the kernel has accepted all pending responses.
    it waits for memory      It is muted until the budget grants that (memory_budget.py).
    closed                   It does nothing.

A connection yields after one to two milliseconds, wherever it is in the received data, and the poller calls it again after
the other connections (machine/poller.py). Responses are sent strictly in the order of the requests. A peer that sends
without reading can tie up only one read and the responses to it, up to about SEND_ABOVE bytes.

An incomplete frame is received directly into its own buffer. That buffer grows with the data that has actually arrived (4
KiB at first, then four times the received size up to 1 MiB, then twice), so a peer that only declares a length costs almost
nothing. A request is parsed in the receive buffer, and a `records` field remains a view of that buffer until the log has
written it. Only then can the buffer be reused for another frame (`MemoryBudget.return_buffer`).

Kafka's counterpart is KafkaChannel. docs/decisions/0005-one-poller.md compares this design with one task per connection.
"""

from __future__ import annotations

import itertools
import struct
from collections.abc import Awaitable, Callable
from contextlib import closing
from enum import Enum
from typing import Any, Final, Protocol

from pykbroker.core.security.principals import ANONYMOUS
from pykbroker.machine.clock import Clock
from pykbroker.machine.poller import DeferredCall, OnReady
from pykbroker.machine.transport import (
    BUFFERS,
    Buffer,
    Part,
    Transport,
    first_bytes,
    is_disconnect,
    skip_bytes,
)
from pykbroker.program_log import get_logger
from pykbroker.server.net.memory_budget import FREE_BYTES, MemoryAccount, MemoryBudget
from wire.errors import FrameError
from wire.framing import check_length

logger = get_logger(__name__)

RECEIVE_BYTES = 64 * 1024  # per read; larger reads were no faster
# A frame's buffer may be GROW_FACTOR times the received size, up to GROW_BYTES. Then it doubles, but by no more than
# MAX_GROWTH_BYTES, because new memory takes a millisecond per megabyte.
GROW_FACTOR = 4
GROW_BYTES = 1024 * 1024
MAX_GROWTH_BYTES = 4 * 1024 * 1024
SEND_ABOVE = 256 * 1024  # More pending response bytes are sent before the next request is processed.
PIECE_BYTES = 128 * 1024  # Those are sent in pieces, each about what the kernel accepts at once.
SENDFILE_BYTES = 1024 * 1024  # a piece of a file can be larger, because it is not copied
LENGTH_BYTES = 4
HEAD_BYTES = LENGTH_BYTES + 2  # The API key decides which pool a frame is charged to.
unpack_length = struct.Struct(">I").unpack_from  # unsigned, so that a negative length exceeds every limit
CONNECTION_NUMBERS = itertools.count(1)

ResponseFrame = list[Part]
"""An encoded response with its header. The first buffer begins with the length prefix."""


class Delayed(Enum):
    DELAYED = "The service will call `complete` or `await_response`."


DELAYED: Final = Delayed.DELAYED
ServeResult = ResponseFrame | Awaitable[ResponseFrame | None] | Delayed | None
"""A frame to send now, something to await for one, DELAYED if the service calls `complete`, or None for no response."""


class ProtocolError(Exception):
    """The peer violated the protocol. The connection is closed, and the message is logged."""


class Disconnect(ProtocolError):
    """Raised by a handler to close the connection without a response, as after a failed append with acks=0."""


class Service(Protocol):
    """The receiver of a connection's requests, such as `api.dispatch.Dispatcher`."""

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> ServeResult:
        """Process the request in `buffer[start:end]`. Return None for no response, or raise ProtocolError."""

    def closed(self, connection: Connection, reason: str | None) -> None:
        """Called when the connection is closed. `reason` is what the peer did wrong, or None for a normal close."""


class Connection:
    """The connection to one peer.

    Attributes:
        listener: The name of the listener that accepted it.
        number: Higher than that of every connection that was opened earlier.
        last_active_ms: The monotonic time of the last request. This and the next two serve the idle check.
        waiting: A request is waiting for its response.
        ended: The peer has sent EOF.
        on_more: Called when the connection yields with work left, outside of `on_ready`.
        sends_files: Set by the service before a response of up to SEND_ABOVE bytes has a part that is still in its file.
        on_expire: Set by the service for a waiting request that can respond at any time, as a Fetch can. It is called if
            other clients need the request's memory.
        on_sasl_step: Called by the service after each step of SASL, with whether the peer is now authenticated.
        after_others: The poller's `after_others`, which defers a send until the other ready connections are processed.
        call_soon: The poller's `call_soon`.
        pause: Set by the service for a waiting request. It is awaited after the response, before anything more is read.
    """

    __slots__ = (
        "_frame",
        "_frame_received",
        "_is_processing",
        "_is_streaming",
        "_kept_bytes",
        "_now_ms",
        "_on_end",
        "_outgoing",
        "_outgoing_bytes",
        "_partial_head",
        "_readable",
        "_unprocessed",
        "_waiting_buffer",
        "after_others",
        "call_soon",
        "closed",
        "context",
        "ended",
        "last_active_ms",
        "limit_name",
        "listener",
        "local_host",
        "local_port",
        "max_frame_bytes",
        "memory",
        "number",
        "on_close",
        "on_expire",
        "on_more",
        "on_sasl_step",
        "pause",
        "peer_host",
        "peer_port",
        "principal",
        "sends_files",
        "service",
        "spawn",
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
        budget: MemoryBudget,
        limit_name: str = "socket.request.max.bytes",
    ) -> None:
        """
        Args:
            spawn: Starts an async function as a task of the server. An exception that escapes from it stops the server.
            limit_name: The setting that the log line names if a frame exceeds `max_frame_bytes`.
        """
        self.transport = transport
        self.service = service
        self.listener = listener
        self.number = next(CONNECTION_NUMBERS)
        self.max_frame_bytes = max_frame_bytes
        self.limit_name = limit_name
        self.peer_host = transport.peer_host
        self.peer_port = transport.peer_port
        self.local_host = transport.local_host
        self.local_port = transport.local_port
        self._now_ms = clock.monotonic_ms
        self.last_active_ms = clock.monotonic_ms()
        self.waiting = False
        self.ended = False
        self.sends_files = False
        self.closed = False
        self.on_close: Callable[[Connection], None] | None = None
        self.on_more: Callable[[Connection], None] | None = None
        self.on_expire: Callable[[], None] | None = None
        self.on_sasl_step: Callable[[bool], None] | None = None
        self.after_others: Callable[[DeferredCall], bool] = never_defer
        self.call_soon: Callable[[OnReady], bool] = never_defer
        self.context: Any = None  # for the service's use
        self.pause: Callable[[Connection], Awaitable[None]] | None = None
        self.principal = ANONYMOUS  # until SASL or a client certificate authenticates the peer
        self.spawn = spawn
        self.memory = MemoryAccount(self, budget, clock)
        self._is_processing = False  # Closing would lose the result of the waiting request.
        self._waiting_buffer: bytearray | None = None  # the waiting request, if it arrived in pieces
        self._kept_bytes: int | None = None  # set by `release_buffer` for the waiting request
        self._readable = False
        self._on_end: Callable[[], None] | None = None
        # Received data, and the start and end of what is left.
        self._unprocessed: tuple[Buffer, int, int] | None = None
        self._frame: bytearray | None = None  # an incomplete frame,
        self._frame_received = 0  # and how many of its bytes have arrived
        self._partial_head = b""  # the start of a frame that has fewer than HEAD_BYTES so far
        self._outgoing: list[Part] = []
        self._outgoing_bytes = 0
        self._is_streaming = False  # a large response is being sent in pieces

    @property
    def peer(self) -> str:
        """The peer's HOST:PORT, for log lines."""
        return f"{self.peer_host}:{self.peer_port}"

    def on_ready(self, ended: bool = False) -> bool:
        """Proceed, because the transport may have become readable or writable. Return whether work is left.

        Args:
            ended: The peer has sent EOF. The poller reports that only once, possibly together with the last bytes.
        """
        self._readable = True
        if ended:
            self._mark_ended()
        return self._proceed()

    def _mark_ended(self) -> None:
        self.ended = True
        if self._on_end is not None:
            self._on_end()

    def when_ended(self, callback: Callable[[], None]) -> None:
        """Call `callback` when the peer sends EOF or the connection is closed, or at once if that has already happened.

        A waiting request, such as a Fetch, then responds with what it has. If the peer is gone, the send reveals that.
        """
        self._on_end = callback
        if self.ended:
            callback()

    def release_request(self) -> None:
        """Stop charging the waiting request, because it waits for other clients, whose requests may need the memory."""
        self._is_processing = False
        self.memory.release_request()

    def release_buffer(self, kept_bytes: int) -> None:
        """Free the buffer of a request that continues to wait, and charge only `kept_bytes` for its decoded fields.

        The service must keep no view of the buffer. It may call this in `serve`, or later.
        """
        self._kept_bytes = kept_bytes
        # If further requests arrived in the same read, they still need the buffer, which has at most RECEIVE_BYTES.
        if self.waiting and self._unprocessed is None:
            if self._waiting_buffer is not None:
                self.memory.budget.return_buffer(self._waiting_buffer)
                self._waiting_buffer = None
            self.memory.shrink_request(kept_bytes)

    @property
    def is_waiting_for_peer(self) -> bool:
        """Whether only the peer keeps this connection from releasing its memory."""
        if self._is_processing:
            return self.on_expire is not None
        return self._outgoing_bytes > 0 or (self._frame is not None and not self._readable)

    def evict(self, reason: str) -> None:
        """Release the memory of a stalled connection: complete its waiting request, or else close it."""
        if not self._is_processing:
            self.close(reason)
        elif self.on_expire is not None:
            self.on_expire()

    def reschedule(self) -> None:
        """Have the poller call `on_ready` again."""
        if self.on_more is not None:
            self.on_more(self)

    def close(self, reason: str | None = None) -> None:
        """Close the connection, and pass `reason` to `Service.closed`.

        An error in a callback is only logged, because the caller may be a task that serves all connections.
        """
        if self.closed:
            return
        self.closed = True
        self._unprocessed = None
        self._frame = None
        self._waiting_buffer = None
        self._outgoing = []
        self.memory.release_all()
        try:
            with closing(self.transport):
                if self.on_close is not None:
                    self.on_close(self)
            self.service.closed(self, reason)
            self._mark_ended()  # otherwise a Fetch could keep its request in memory for weeks
        except Exception:
            logger.exception("Unexpected error while closing the connection of %s", self.peer)

    def close_after_bug(self) -> None:
        """Log the exception that is being handled, and close the connection."""
        logger.exception("a bug ended the connection of %s", self.peer)
        self.close()

    def _close_failed(self, error: OSError) -> None:
        self.close(None if is_disconnect(error) else f"the connection failed: {error}")

    def _proceed(self, only_send: bool = False) -> bool:
        """Call `_pump`, and turn any failure into the close of this connection alone."""
        if self.closed:
            return False
        try:
            return self._pump(only_send)
        except ProtocolError as error:
            self.close(str(error))
        except OSError as error:
            self._close_failed(error)
        except Exception:
            self.close_after_bug()
        return False

    def _pump(self, only_send: bool) -> bool:
        """Send, receive and process requests until that would block or the turn is over.

        Args:
            only_send: End the turn after the first send.

        Returns:
            Whether there is more work that needs no new event from the transport.
        """
        has_more = False
        memory = self.memory
        deadline_ms = None  # set at the first use of the clock; a turn takes 1 to 2 ms, and shorter ones cost more sends
        while True:
            if self._outgoing_bytes:
                if self._unprocessed is None and self.after_others(self._send_deferred):
                    return False  # `_send_deferred` continues in a moment, and updates the budget
                if not self._send():
                    break
                if self._is_streaming:
                    now_ms = self._now_ms()
                    if deadline_ms is None:
                        deadline_ms = now_ms + 1
                    if only_send or now_ms > deadline_ms:
                        has_more = True
                        break
                    continue
            if self.waiting or self.closed or memory.is_queued or not (self._readable or self._unprocessed):
                break
            self.last_active_ms = now_ms = self._now_ms()
            if deadline_ms is None:
                deadline_ms = now_ms + 1
            if only_send or now_ms > deadline_ms:
                has_more = True
                break
            if self._unprocessed is not None:
                data, at, size = self._unprocessed
                self._unprocessed = None
                self._process(data, at, size, deadline_ms)
            elif self._frame is not None:
                self._receive_frame(self._frame)
            elif received := self._receive():
                self._process(received, 0, len(received), deadline_ms)
        if self._outgoing_bytes or memory.response_bytes:
            self._charge_responses()
        return has_more

    def _charge_responses(self) -> None:
        """Charge the memory that stays in use until the peer reads."""
        if self.closed or self.memory.is_queued:
            return
        held = self._outgoing_bytes
        if self._is_streaming:  # parts of the response may still be in a file
            held = sum(len(part) for part in self._outgoing if isinstance(part, BUFFERS))
        if self._outgoing_bytes and self._unprocessed is not None and self._unprocessed[0].__class__ is bytes:
            held += len(self._unprocessed[0])
        self.memory.hold_responses(held)

    def _receive(self) -> bytes | None:
        """Read once. Return None if nothing has arrived or the peer has closed the connection."""
        budget = self.memory.budget
        is_crowded = budget.produce.is_crowded or budget.requests.is_crowded or budget.responses.is_crowded
        limit = FREE_BYTES - len(self._partial_head) if is_crowded else RECEIVE_BYTES
        data = self.transport.receive(limit)
        if not data:
            if data is None:
                self._readable = False
            else:
                self.close()
            return None
        if len(data) < limit and not self.ended:
            self._readable = False  # edge-triggered: data after a short read causes a new event
        if self._partial_head:
            data = self._partial_head + data
            self._partial_head = b""
        return data

    def _receive_frame(self, frame: bytearray) -> None:
        """Read once into the buffer of an incomplete frame, unless that has to wait for memory."""
        (length,) = unpack_length(frame)
        size = LENGTH_BYTES + length
        if self._frame_received == len(frame):
            grown = frame_buffer_size(len(frame), size)
            if not self.memory.may_grow(frame, grown, size):
                return
            frame.extend(bytes(grown - len(frame)))
        # Release both views even if something, such as a profiler, still refers to them: a view keeps the frame from
        # growing.
        with memoryview(frame) as view, view[self._frame_received : size] as room:
            count = self.transport.receive_into(room)
        if count is None:
            self._readable = False
            return
        if count == 0:
            self.close()
            return
        self._frame_received += count
        self.memory.record_transfer(count)
        if self._frame_received == size:
            self._unprocessed = (frame, 0, size)
            self._frame = None

    def _process(self, data: Buffer, at: int, size: int, deadline_ms: int) -> None:
        """Process the complete frames in `data[at:size]` until the deadline has passed. No response may be pending."""
        pending = 0
        memory = self.memory
        responses = memory.budget.responses
        try:
            while True:
                start = at + LENGTH_BYTES
                if start > size:
                    self._partial_head = bytes(data[at:])
                    at = size
                    break
                (length,) = unpack_length(data, at)
                end = start + length
                if length > self.max_frame_bytes:
                    check_length(bytes(data[at:start]), self.max_frame_bytes, self.limit_name)
                if end > size:
                    if size - at < HEAD_BYTES:
                        self._partial_head = bytes(data[at:])
                    else:
                        self._begin_frame(memoryview(data)[at:], end - at)
                    at = size
                    break
                # Pending responses are sent first, so that a connection never waits for memory while it holds some.
                if responses.is_crowded and (pending or not memory.may_respond(data, start, end)):
                    break
                self._is_processing = True
                result = self.service.serve(self, data, start, end)
                at = end
                if type(result) is list:
                    self._is_processing = False
                    self._outgoing += result
                    (length,) = unpack_length(result[0])  # type: ignore[arg-type]  # never a file part
                    pending += LENGTH_BYTES + length
                    if pending > SEND_ABOVE:
                        break
                elif result is None:
                    self._is_processing = False
                else:
                    self.waiting = True
                    if size > FREE_BYTES and self._is_processing and not self.closed:
                        memory.charge_request(data, start).hold(memory, len(data))
                    if result is not DELAYED:
                        self.spawn(self.await_response, result)
                    break
                if at == size or self._now_ms() > deadline_ms:
                    break
        except (ProtocolError, FrameError) as error:
            self._outgoing_bytes = pending
            if pending:
                self._send()  # respond to the valid requests before the bad one
            raise ProtocolError(str(error)) from None
        self._outgoing_bytes = pending
        if at < size:
            if not self.closed:
                self._unprocessed = data, at, size
            return
        if data.__class__ is bytearray:  # a frame that arrived in pieces
            if self.waiting:
                self._waiting_buffer = data
            else:
                memory.release_request()
                memory.budget.return_buffer(data)
        if self._kept_bytes is not None:  # The service released the buffer before its request began to wait.
            self.release_buffer(self._kept_bytes)

    def _begin_frame(self, head: memoryview, size: int) -> None:
        """Copy the start of a frame into a buffer of its own, which has room for more if the budget allows that."""
        memory = self.memory
        length = frame_buffer_size(len(head), size)
        frame = memory.budget.take_buffer(size) if size > FREE_BYTES else None
        if frame is not None or length > FREE_BYTES:
            pool = memory.charge_request(head, LENGTH_BYTES)
            if not pool.try_acquire(memory, len(frame) if frame else length, size):
                frame = None
                length = max(len(head), FREE_BYTES)
                pool.hold(memory, length if length > FREE_BYTES else 0)
        self._frame = frame or bytearray(length)
        with memoryview(self._frame) as view:  # assigning to a bytearray's slice would copy `head` twice
            view[: len(head)] = head
        self._frame_received = len(head)

    async def await_response(self, waiting: Awaitable[ResponseFrame | None]) -> None:
        """Wait for a request's response, send it, and unmute the connection. An error closes only this connection."""
        try:
            frame = await waiting
            if self.pause is not None:
                self.release_request()
                pause = self.pause
                self.pause = None
                self._waiting_buffer = None
                self._on_end = None
                self.on_expire = None
                self.reply(frame)
                frame = None
                await pause(self)
            self.complete(frame)
        except ProtocolError as error:
            self.close(str(error))
        except Exception:
            self.close_after_bug()

    def complete(self, frame: ResponseFrame | None) -> None:
        """Send the response of the waiting request, and unmute the connection."""
        if self.pause is not None:
            self.spawn(self.await_response, as_coroutine(frame))
            return
        if self._waiting_buffer is not None:
            self.memory.budget.return_buffer(self._waiting_buffer)
            self._waiting_buffer = None
        if self.memory.request_pool is not None:
            self.memory.release_request()
        self.waiting = False
        self._is_processing = False
        self._on_end = None
        self.on_expire = None
        self._kept_bytes = None
        self.reply(frame)

    def reply(self, frame: ResponseFrame | None) -> None:
        """Send a response and proceed. A waiting request may call this before it ends; the connection stays muted."""
        if self.closed:
            return
        if frame:
            self._outgoing += frame
            self._outgoing_bytes += sum(map(len, frame))
        if self._proceed() and self.on_more is not None:
            self.on_more(self)

    def _send_deferred(self) -> None:
        """Send the responses that `_pump` deferred. Further input waits for the next turn (`DeferredCall`)."""
        if self.closed or not self._outgoing_bytes:
            return
        try:
            is_blocked = not self._send()
            has_more = is_blocked or self._outgoing_bytes or self._readable
            if not (has_more or self.memory.response_bytes):
                return  # the usual case
        except OSError as error:
            self._close_failed(error)
            return
        if self._proceed(only_send=True) and self.on_more is not None:
            self.on_more(self)

    def _send(self) -> bool:
        """Send the pending responses, or the next piece of a large one. Return False if the send buffer is full."""
        if (
            self._is_streaming
            or self._outgoing_bytes > SEND_ABOVE
            or (self.sends_files and not all(isinstance(part, BUFFERS) for part in self._outgoing))
        ):
            return self._send_piece()
        while True:
            sent = self.transport.send(self._outgoing, self._outgoing_bytes)  # type: ignore[arg-type]  # it has no file parts
            self._outgoing_bytes -= sent
            if not self._outgoing_bytes:
                self._outgoing = []
                return True
            if not sent:
                return False
            self._outgoing = skip_bytes(self._outgoing, sent)
            self.memory.record_transfer(sent)

    def _send_piece(self) -> bool:
        first = self._outgoing[0]
        try:
            if isinstance(first, BUFFERS):
                sent = self.transport.send(*first_bytes(self._outgoing, PIECE_BYTES))
            else:
                sent = self.transport.send_stored(first, min(len(first), SENDFILE_BYTES))
        except OSError as error:
            stored = [part for part in self._outgoing if not isinstance(part, BUFFERS)]
            if stored and not is_disconnect(error):
                stored[0].report_failure(error)
            raise
        self._outgoing = skip_bytes(self._outgoing, sent)
        self._outgoing_bytes -= sent
        self._is_streaming = self._outgoing_bytes > 0
        self.memory.record_transfer(sent)
        return sent > 0


async def as_coroutine(frame: ResponseFrame | None) -> ResponseFrame | None:
    """Make a ready response a waiting one, because a connection pauses only after those."""
    return frame


def never_defer(call: object) -> bool:
    """The default `after_others` and `call_soon`, for a connection without a poller."""
    return False


def frame_buffer_size(received: int, size: int) -> int:
    """Return the buffer size for an incomplete frame of `size` bytes. It is always more than `received`."""
    multiplied = min(GROW_FACTOR * received, GROW_BYTES)
    wanted = max(FREE_BYTES, multiplied, 2 * received)
    return min(wanted, received + MAX_GROWTH_BYTES, size)
