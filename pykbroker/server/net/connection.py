"""One connection as a state machine: it frames requests, passes them to a service, and sends the responses.

Most requests are handled at once, and a task per connection would cost more than they do
(docs/decisions/0005-one-poller.md). So nothing here blocks. The poller calls `on_ready` when the transport may have
become readable or writable, and `_pump` then proceeds as far as it can: it sends what is pending (response_queue.py),
reads (frame_receiver.py), and processes every complete frame. Only a request that has to wait gets a task, or is
completed later by the service.

`RequestState` shows the life of a request. The connection is *muted*, as Kafka mutes a channel, and neither reads nor
processes anything while

- its state is WAITING, PARKED or DRAINING,
- the kernel has not accepted all responses (`ResponseQueue.size`),
- it waits for memory (`MemoryAccount.is_queued`), or
- the broker is about to close it (`stop_reading`).

Invariants:

1. Responses leave strictly in the order of the requests, as the protocol demands. At most one request is in progress,
   apart from a limited number of earlier Produce requests that wait to be durable (pipelining.py). Only a Produce request
   starts after those, and its response, like the end of the connection, waits for theirs.
2. Nothing is processed while a response is unsent. A peer that sends without reading can therefore tie up only one read and
   the responses to it, up to about SEND_ABOVE bytes.
3. Events are edge-triggered, so one that arrives while the connection is muted is remembered (`FrameReceiver.is_readable`),
   and whatever unmutes the connection calls `_proceed` or `reschedule`.
4. A turn ends after one to two milliseconds, wherever the connection is in the received data. The poller calls it again
   after the other connections.
5. An error closes only this connection, because one task serves all of them. After an invalid request, it first tries to
   send the responses to the earlier ones. After a bug, it drops the unsent responses.

If the peer sends EOF, a waiting request is notified (`when_ended`) and responds with what it has. Most such peers are
gone, but a few still read, so the connection closes only when it reads the EOF or a send fails.

Example: one read returns three frames: a Metadata request, a Fetch that has to wait, and a Heartbeat. `_process`
responds to the first, and stops at the Fetch, which is now WAITING. `_pump` sends the Metadata response, and the
Heartbeat stays in the buffer. Later a record arrives, and the service calls `complete`. That sends the Fetch response,
and then processes the Heartbeat.

Kafka counterpart: KafkaChannel.
"""

from __future__ import annotations

import itertools
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from enum import Enum
from functools import partial
from typing import Any, Final, Protocol

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Buffer, Part, Transport, is_disconnect
from pykbroker.base.program_log import get_logger
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.server.net.frame_receiver import FrameReceiver, unpack_length
from pykbroker.server.net.memory_budget import FREE_BYTES, MemoryAccount, MemoryBudget
from pykbroker.server.net.pipelining import PipelineAccount, may_start_while_pipelining
from pykbroker.server.net.response_queue import SEND_ABOVE, ResponseQueue
from wire.errors import FrameError
from wire.framing import LENGTH_BYTES, check_length

logger = get_logger(__name__)

CONNECTION_NUMBERS = itertools.count(1)

ResponseFrame = list[Part]
"""An encoded response with its header. The first buffer begins with the length prefix."""


class Delayed(Enum):
    DELAYED = "The service will call `complete` or `await_response`."


DELAYED: Final = Delayed.DELAYED
ServeResult = ResponseFrame | Awaitable[ResponseFrame | None] | Delayed | None
"""A frame to send now, something to await for one, DELAYED if the service calls `complete`, or None for no response."""


class RequestState(Enum):
    """The state of a connection's current request.

    IDLE -> SERVING -> IDLE                           The service responds at once.
    IDLE -> SERVING -> WAITING -> IDLE                `complete` ends the wait.
    IDLE -> SERVING -> (WAITING ->) PARKED -> IDLE    `release_request` comes before `complete`.
    IDLE -> SERVING -> PIPELINING -> IDLE             `pipeline_request`, and later the last `send_pipelined`.

    In PIPELINING, a Produce request starts as it does in IDLE, and returns to PIPELINING if it is pipelined too or has no
    response. Whatever must not overtake the pipelined responses waits in DRAINING, until the last `send_pipelined`:

    PIPELINING -> DRAINING -> IDLE                    The next request is not a Produce request, or the peer has sent EOF.
    SERVING, WAITING or PARKED -> DRAINING -> IDLE    The current request has its response.
    any state -> DRAINING -> closed                   The peer has violated the protocol.
    """

    IDLE = "The next request can be processed."
    SERVING = "`Service.serve` is running."
    WAITING = "The request waits for the broker, and holds its memory."
    PARKED = "The request waits for other clients or for its throttle time, and is no longer charged."
    PIPELINING = "Earlier requests wait for their responses, and the next Produce request can be processed."
    DRAINING = "Earlier requests wait for their responses, and the connection's next step waits for those."


# A global is faster to load than a member of an enum.
IDLE: Final = RequestState.IDLE
SERVING: Final = RequestState.SERVING
WAITING: Final = RequestState.WAITING
PARKED: Final = RequestState.PARKED
PIPELINING: Final = RequestState.PIPELINING
DRAINING: Final = RequestState.DRAINING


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
    """The connection to one peer. Other modules read its attributes, and change them only through its methods.

    Attributes:
        listener: The name of the listener that accepted it.
        number: Higher than that of every connection that was opened earlier.
        last_active_ms: The monotonic time of the last request.
        ended: The peer has sent EOF, or the connection is closed.
        peer_closed_ms: The monotonic time of the peer's EOF or reset. It stays None if the broker closes first.
        principal: ANONYMOUS until SASL or a client certificate authenticates the peer.
        context: What the current service has stored with `attach_context`, or None.
        pause: What `pause_after_response` has scheduled for the current request, or None.
    """

    __slots__ = (
        "_after_draining",
        "_close_callbacks",
        "_is_stopping",
        "_kept_bytes",
        "_limit_name",
        "_now_ms",
        "_on_end",
        "_on_evict",
        "_on_sasl_step",
        "_pipeline",
        "_receiver",
        "_responses",
        "_sends_files",
        "_state",
        "closed",
        "context",
        "ended",
        "last_active_ms",
        "listener",
        "local_host",
        "local_port",
        "max_frame_bytes",
        "memory",
        "number",
        "pause",
        "peer_closed_ms",
        "peer_host",
        "peer_port",
        "poller",
        "principal",
        "service",
        "spawn",
        "transport",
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
        poller: Poller,
        *,
        limit_name: str = "socket.request.max.bytes",
        principal: Principal = ANONYMOUS,
        local_host: str | None = None,
        on_close: Callable[[Connection], None] | None = None,
        on_sasl_step: Callable[[Connection, bool], None] | None = None,
    ) -> None:
        """
        Args:
            spawn: Starts an async function as a task of the server. An exception that escapes from it stops the server.
            poller: Gives the connection its turns. The caller registers `on_ready` with it.
            limit_name: The setting that the log line names if a frame exceeds `max_frame_bytes`.
            local_host: Replaces the transport's local address.
            on_close: The first callback of `when_closed`.
            on_sasl_step: Called after each step of the first SASL exchange, with whether the peer is now authenticated.
        """
        self.transport = transport
        self.service = service
        self.listener = listener
        self.number = next(CONNECTION_NUMBERS)
        self.max_frame_bytes = max_frame_bytes
        self._limit_name = limit_name
        self.peer_host = transport.peer_host
        self.peer_port = transport.peer_port
        self.local_host = transport.local_host if local_host is None else local_host
        self.local_port = transport.local_port
        self._now_ms = clock.monotonic_ms
        self.last_active_ms = clock.monotonic_ms()
        self.ended = False
        self.peer_closed_ms: int | None = None
        self._sends_files = False
        self.closed = False
        self._close_callbacks = [] if on_close is None else [on_close]
        self._on_evict: Callable[[], None] | None = None
        self._on_sasl_step = on_sasl_step
        self.poller = poller
        self.context: Any = None
        self.pause: Callable[[Connection], Awaitable[None]] | None = None
        self.principal = principal
        self.spawn = spawn
        self.memory = MemoryAccount(self, budget, clock)
        self._receiver = FrameReceiver(transport, self.memory)
        self._responses = ResponseQueue(transport, self.memory)
        self._pipeline = PipelineAccount(budget)
        self._state = IDLE
        self._after_draining: Callable[[], None] | None = None  # set in DRAINING
        self._is_stopping = False
        self._kept_bytes: int | None = None  # set by `release_buffer` for the waiting request
        self._on_end: Callable[[], None] | None = None

    @property
    def waiting(self) -> bool:
        """Whether a request is waiting for its response, or for the end of its throttle time."""
        return self._state is not IDLE and self._state is not SERVING

    @property
    def _is_processing(self) -> bool:
        """Whether a request holds its memory, and closing would lose its result."""
        return self._state is SERVING or self._state is WAITING or self._state is DRAINING

    @property
    def is_pipelining(self) -> bool:
        """Whether earlier requests have yet to get their responses."""
        return self._pipeline.byte_count > 0

    @property
    def has_unread_input(self) -> bool:
        """Whether the transport may have input that has not been read, apart from an EOF."""
        return self._receiver.is_readable and not self.ended

    @property
    def owes_responses(self) -> bool:
        """Whether earlier responses have yet to be sent. Fault injection writes to the transport itself, after those."""
        return self._responses.size > 0 or self.is_pipelining

    @property
    def incomplete_frame_bytes(self) -> int:
        """How much has arrived of a frame that is still being received."""
        return self._receiver.incomplete_bytes

    @property
    def peer(self) -> str:
        """The peer's HOST:PORT, for log lines."""
        return f"{self.peer_host}:{self.peer_port}"

    def attach_context(self, context: object) -> None:
        """Keep the service's state for this connection."""
        self.context = context

    def limit_frames(self, max_frame_bytes: int, limit_name: str) -> None:
        """Change the maximum size of a frame, and the setting that the log line names if one exceeds it."""
        self.max_frame_bytes = max_frame_bytes
        self._limit_name = limit_name

    def start_session(self, principal: Principal, service: Service) -> None:
        """Pass the next requests to `service`, because the peer has authenticated as `principal`."""
        self.principal = principal
        self.service = service
        self.context = None  # The new service creates its own.

    def report_sasl_step(self, is_authenticated: bool) -> None:
        """Notify the listener of a completed step of SASL, unless the peer is re-authenticating."""
        callback = self._on_sasl_step
        if is_authenticated:
            self._on_sasl_step = None
        if callback is not None:
            callback(self, is_authenticated)

    def allow_file_parts(self) -> None:
        """Expect parts that are still in their files. Call this before a response of up to SEND_ABOVE bytes has one."""
        self._sends_files = True

    def postpone_idle_timeout(self, milliseconds: int) -> None:
        """Delay the idle timeout. A test broker calls this when it advances its clock."""
        self.last_active_ms += milliseconds

    def on_ready(self, ended: bool = False) -> bool:
        """Proceed, because the transport may have become readable or writable. Return whether work is left.

        Args:
            ended: The peer has sent EOF. The poller reports that only once, possibly together with the last bytes.
        """
        self._receiver.is_readable = True
        if ended:
            self._record_peer_close()
            self._mark_ended()
        return self._proceed()

    def _record_peer_close(self) -> None:
        if not self.ended:
            self.peer_closed_ms = self._now_ms()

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

    def when_closed(self, callback: Callable[[Connection], None]) -> None:
        """Have `close` call `callback` after the earlier ones, while the transport is still open."""
        self._close_callbacks.append(callback)

    def when_evicted(self, callback: Callable[[], None]) -> None:
        """Call `callback` if other clients need the memory of the waiting request, which must then respond."""
        self._on_evict = callback

    def pause_after_response(self, pause: Callable[[Connection], Awaitable[None]]) -> None:
        """Await `pause` after the response of the waiting request, before anything more is read."""
        self.pause = pause

    def release_request(self) -> None:
        """Stop charging the waiting request, because it waits for other clients, whose requests may need the memory."""
        self._state = PARKED if self._state in (WAITING, PARKED) else IDLE
        self.memory.release_request()

    def release_buffer(self, kept_bytes: int) -> None:
        """Free the buffer of a request that continues to wait, and charge only `kept_bytes` for its decoded fields.

        The service must keep no view of the buffer. It may call this in `serve`, or later.
        """
        self._kept_bytes = kept_bytes
        # If further requests arrived in the same read, they still need the buffer, which has at most RECEIVE_BYTES.
        is_waiting = self._state is WAITING or self._state is PARKED
        if is_waiting and self._receiver.unprocessed is None:
            self._receiver.release_waiting(kept_bytes)

    def pipeline_request(self) -> int:
        """Let the next Produce request start before this one has its response, unless a limit forbids it.

        The service calls this in `serve`, after `release_buffer`.

        Returns:
            The request's charge, or 0 if it is not pipelined. With a charge, the service returns None from `serve`, and
            later calls `send_pipelined`.
        """
        if self._kept_bytes is None or self.closed:
            return 0
        charge = self._pipeline.try_charge(self._kept_bytes)
        if charge:
            self._kept_bytes = None
        return charge

    def send_pipelined(self, frames: ResponseFrame | None, charge: int) -> None:
        """Send the responses of the oldest pipelined requests. `charge` is the sum of their charges."""
        if self.closed:
            return
        self._pipeline.release(charge)
        if self._pipeline.byte_count:
            self.reply(frames)
            return

        next_step = self._after_draining
        self._after_draining = None
        if self._state is PIPELINING:
            self._state = IDLE
        self.reply(frames)
        if next_step is not None:
            next_step()

    def _drain(self, next_step: Callable[[], None]) -> None:
        """Mute the connection until the pipelined requests have their responses, and then call `next_step`."""
        self._state = DRAINING
        self._after_draining = next_step

    @property
    def is_waiting_for_peer(self) -> bool:
        """Whether only the peer keeps this connection from releasing its memory."""
        if self._is_processing:
            return self._on_evict is not None
        return self._responses.size > 0 or self._receiver.is_waiting_for_peer

    def evict(self, reason: str) -> None:
        """Release the memory of a stalled connection: complete its waiting request, or else close it."""
        if not self._is_processing:
            self.close(reason)
        elif self._on_evict is not None:
            self._on_evict()

    def reschedule(self) -> None:
        """Have the poller call `on_ready` again."""
        if not self.closed:
            self.poller.reschedule(self.transport.fileno())

    def record_replicated(self, byte_count: int) -> None:
        """Record the size of a Fetch response between brokers. While those are large, equal turns are not enough."""
        if not self.closed:
            self.poller.set_urgent(self.transport.fileno(), byte_count > SEND_ABOVE)

    def stop_reading(self) -> None:
        """Start no further request. Those in progress still get their responses."""
        self._is_stopping = True

    def close(self, reason: str | None = None) -> None:
        """Close the connection, and pass `reason` to `Service.closed`.

        An error in a callback is only logged, because the caller may be a task that serves all connections.
        """
        if self.closed:
            return
        self.closed = True
        self._receiver.clear()
        self._responses.clear()
        self._pipeline.release(self._pipeline.byte_count)
        self._after_draining = None
        self.memory.release_all()
        try:
            with closing(self.transport):
                for callback in self._close_callbacks:
                    callback(self)
            self.service.closed(self, reason)
            self._mark_ended()  # otherwise a Fetch could keep its request in memory for weeks
        except Exception:
            logger.exception("Unexpected error while closing the connection of %s", self.peer)

    def close_after_bug(self) -> None:
        """Log the exception that is being handled, and close the connection."""
        logger.exception("a bug ended the connection of %s", self.peer)
        self.close()

    def _close_failed(self, error: OSError) -> None:
        if is_disconnect(error):
            self._close_after_peer()
        else:
            self.close(f"the connection failed: {error}")

    def _close_after_peer(self) -> None:
        self._record_peer_close()
        self.close()

    def _close_at_eof(self) -> None:
        self._record_peer_close()
        if self._state is PIPELINING:
            self._drain(partial(self.complete, None))  # The EOF is read again when all responses are sent.
        else:
            self.close()

    def _close_after_violation(self, reason: str) -> None:
        """Close the connection, but first try to respond to the pipelined requests, which a retry would duplicate."""
        if self.is_pipelining:
            self._drain(partial(self._close_after_violation, reason))
            return
        if self._responses.size:
            with suppress(OSError):  # The peer is gone, and the violation remains the reason.
                self._responses.send(self._sends_files)
        self.close(reason)

    def _proceed(self, only_send: bool = False) -> bool:
        """Call `_pump`, and turn any failure into the close of this connection alone."""
        if self.closed:
            return False
        try:
            return self._pump(only_send)
        except ProtocolError as error:
            self._close_after_violation(str(error))
        except OSError as error:
            self._close_failed(error)
        except Exception:
            self.close_after_bug()
        return False

    def _pump(self, only_send: bool) -> bool:
        """Send, receive and process requests until that would block or the turn is over.

        Args:
            only_send: Leave further requests to the connection's next turn.

        Returns:
            Whether there is more work that needs no new event from the transport.
        """
        has_more = False
        memory = self.memory
        receiver = self._receiver
        responses = self._responses
        deadline_ms = None  # set at the first use of the clock; a turn takes 1 to 2 ms, and shorter ones cost more sends
        while True:
            # Send first, because nothing is processed while a response is unsent.
            if responses.size:
                is_small = responses.size <= SEND_ABOVE and not responses.is_streaming
                if is_small and receiver.unprocessed is None and self.poller.defer(self._send_deferred):
                    return False  # `_send_deferred` continues in a moment, and updates the budget
                if not responses.send(self._sends_files):
                    break
                if responses.is_streaming:
                    now_ms = self._now_ms()
                    if deadline_ms is None:
                        deadline_ms = now_ms + 1
                    if now_ms > deadline_ms:
                        has_more = True
                        break
                    continue

            # Stop if there is no input, if the connection is muted, or if its turn is over.
            if not (receiver.is_readable or receiver.unprocessed) or self._is_stopping:
                break
            if (self._state is not IDLE and self._state is not PIPELINING) or self.closed or memory.is_queued:
                break
            now_ms = self._now_ms()
            self.last_active_ms = now_ms
            if deadline_ms is None:
                deadline_ms = now_ms + 1
            if only_send or now_ms > deadline_ms:
                has_more = True
                break

            # Take the oldest input: the rest of the last read, the rest of an incomplete frame, or a new read.
            if receiver.unprocessed is not None:
                data, at, size = receiver.take_unprocessed()
                self._process(data, at, size, deadline_ms)
            elif receiver.incomplete is not None:
                if not receiver.receive_frame():
                    self._close_at_eof()
            elif received := receiver.receive(self.ended):
                self._process(received, 0, len(received), deadline_ms)
            elif received is not None:  # EOF
                self._close_at_eof()

        # What the kernel has not accepted counts against the broker's memory for responses.
        if (responses.size or memory.response_bytes) and not (self.closed or memory.is_queued):
            responses.charge(receiver.uncharged_bytes)
        return has_more

    def _process(self, data: Buffer, at: int, size: int, deadline_ms: int) -> None:
        """Process the complete frames in `data[at:size]` until the deadline has passed. No response may be pending."""
        parts: list[Part] = []
        pending = 0  # their size
        memory = self.memory
        response_pool = memory.budget.responses
        try:
            while True:
                start = at + LENGTH_BYTES
                if self._state is PIPELINING and not may_start_while_pipelining(data, at, size):
                    self._drain(partial(self.complete, None))
                    self._charge_waiting(data, start, size)
                    break
                if start > size:
                    self._receiver.keep_incomplete(data, at)
                    at = size
                    break
                (length,) = unpack_length(data, at)
                end = start + length
                if length > self.max_frame_bytes:
                    check_length(bytes(data[at:start]), self.max_frame_bytes, self._limit_name)
                if end > size:
                    self._receiver.keep_incomplete(data, at)
                    at = size
                    break

                # Pending responses are sent first, so that a connection never waits for memory while it holds some.
                if response_pool.is_crowded and (pending or not memory.may_respond(data, start, end)):
                    break

                self._state = SERVING
                result = self.service.serve(self, data, start, end)
                at = end
                if type(result) is list:
                    if self._pipeline.byte_count:
                        self._drain(partial(self.complete, result))
                        self._charge_waiting(data, start, size)
                        break
                    self._state = IDLE
                    parts += result
                    (length,) = unpack_length(result[0])  # type: ignore[arg-type]  # never a file part
                    pending += LENGTH_BYTES + length
                    if pending > SEND_ABOVE:
                        break
                elif result is None:
                    self._state = PIPELINING if self._pipeline.byte_count else IDLE
                else:
                    self._begin_wait(result, data, start, size)  # type: ignore[arg-type]  # It is no list.
                    break

                if at == size or self._now_ms() > deadline_ms:
                    break
        except (ProtocolError, FrameError) as error:
            if pending:
                self._responses.adopt(parts, pending)
                self._responses.send(self._sends_files)  # respond to the valid requests before the bad one
            raise ProtocolError(str(error)) from None

        self._responses.adopt(parts, pending)
        if at < size:
            if not self.closed:
                self._receiver.keep_unprocessed(data, at, size)
            return
        if data.__class__ is bytearray:  # a frame that arrived in pieces
            is_waiting = self._state is not IDLE and self._state is not PIPELINING
            self._receiver.finish_frame(data, is_waiting)
        if self._kept_bytes is not None:  # The service released the buffer before its request began to wait.
            self.release_buffer(self._kept_bytes)

    def _begin_wait(
        self, result: Awaitable[ResponseFrame | None] | Delayed, data: Buffer, start: int, size: int
    ) -> None:
        """Mute the connection, because the request at `data[start]` waits."""
        if self._state is SERVING:
            self._state = WAITING
            self._charge_waiting(data, start, size)
        else:  # The service has called `release_request`.
            self._state = PARKED
        if result is not DELAYED:
            self.spawn(self.await_response, result)

    def _charge_waiting(self, data: Buffer, start: int, size: int) -> None:
        if size > FREE_BYTES and not self.closed:
            self._receiver.charge_waiting(data, start)

    async def await_response(self, waiting: Awaitable[ResponseFrame | None]) -> None:
        """Wait for a request's response, send it, and unmute the connection. An error closes only this connection."""
        try:
            frame = await waiting
            self.complete(frame, is_own_turn=True)
        except ProtocolError as error:
            self._close_after_violation(str(error))
        except Exception:
            self.close_after_bug()

    def complete(self, frame: ResponseFrame | None, *, is_own_turn: bool = False) -> None:
        """Send the response of the waiting request, and unmute the connection. `is_own_turn` is as in `reply`."""
        self._on_end = None
        self._on_evict = None
        if self._pipeline.byte_count:
            self._drain(partial(self.complete, frame))
        elif self.pause is not None:
            self._reply_and_pause(frame, self.pause)
        else:
            self._receiver.release_waiting()
            self._state = IDLE
            self._kept_bytes = None
            self.reply(frame, is_own_turn=is_own_turn)

    def _reply_and_pause(
        self, frame: ResponseFrame | None, pause: Callable[[Connection], Awaitable[None]]
    ) -> None:
        self.pause = None
        self._state = PARKED
        self.memory.release_request()
        self._receiver.discard_waiting()
        self.reply(frame)
        self.spawn(self.await_response, pause(self))

    def reply(self, frame: ResponseFrame | None, *, is_own_turn: bool = False) -> None:
        """Send a response and proceed. A waiting request may call this before it ends; the connection stays muted.

        Args:
            is_own_turn: The caller is the request's own task, so the next requests need not wait for the poller.
        """
        if self.closed:
            return
        if frame:
            self._responses.add(frame)
        if self._proceed(only_send=self.poller.has_queue and not is_own_turn):
            self.reschedule()

    def _send_deferred(self) -> None:
        """Send the responses that `_pump` deferred. Further input waits for the next turn (`DeferredCall`)."""
        if self.closed or not self._responses.size:
            return
        try:
            is_blocked = not self._responses.send(self._sends_files)
            has_more = is_blocked or self._responses.size or self._receiver.is_readable
            if not (has_more or self.memory.response_bytes):
                return  # the usual case
        except OSError as error:
            self._close_failed(error)
            return
        if self._proceed(only_send=True):
            self.reschedule()


async def as_coroutine(frame: ResponseFrame | None) -> ResponseFrame | None:
    """Make a ready response a waiting one, because only those can precede a pause."""
    return frame
