"""The decoder of one connection, which matches responses to requests.

Requests are forwarded as their bytes arrive. So are responses, except that one with broker addresses is buffered until
it is complete (address_rewriting.py). A stream that is not the Kafka protocol is forwarded unchanged and reported once.

Brokers respond in request order, but not to Produce with acks=0, so responses are matched by correlation ID.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.tools.client.errors import TLS_ALERT
from pykbroker.tools.traffic.address_rewriting import AddressMapper, may_need_rewrite, rewrite_response
from pykbroker.tools.traffic.frames import (
    MAX_COPY_BYTES,
    FrameSplitter,
    MemoryBudget,
    MessageChunk,
    MessageCopy,
)
from pykbroker.tools.traffic.outline import REQUEST, RESPONSE, Outline, has_outline
from wire.api_keys import PRODUCE, SASL_HANDSHAKE
from wire.errors import FrameError, WireError
from wire.framing import LENGTH_BYTES, describe_foreign_protocol
from wire.headers import FIRST_FLEXIBLE, parse_request_header
from wire.runtime import varint

# A request starts with the API key, the version and the correlation ID; a response with the correlation ID.
REQUEST_PREFIX_BYTES, RESPONSE_PREFIX_BYTES = 8, 4
MAX_BUFFERED_BYTES = 64 * 1024 * 1024  # The largest response that is buffered for address rewriting.
MAX_PENDING_REQUESTS = 10_000  # No real client has this many requests in flight.
MAX_PLAUSIBLE_VERSION = 50
UNKNOWN = -1
NO_RESPONSE = "no answer"  # JSON output has this text.


class Timestamp(NamedTuple):
    """A point in time: `ms` since the epoch, `ns` for measuring latency, and the packet number in a capture (or 0)."""

    ms: int
    ns: int
    packet: int = 0


class Peers(NamedTuple):
    """A connection's number, and the HOST:PORT of both ends."""

    number: int
    client: str
    broker: str


@dataclass(slots=True, eq=False)
class Exchange:
    """A request and its response.

    Attributes:
        key: UNKNOWN for a raw SASL token, and for a response whose request was not seen.
        response: None if none has arrived.
        notes: Anomalies to show to the user.
    """

    peers: Peers
    sent_at: Timestamp
    request: MessageCopy | None
    key: int = UNKNOWN
    version: int = UNKNOWN
    correlation_id: int = UNKNOWN
    response: MessageCopy | None = None
    responded_at: Timestamp | None = None
    notes: list[str] = field(default_factory=list)

    @property
    def latency_ms(self) -> float | None:
        return None if self.responded_at is None else (self.responded_at.ns - self.sent_at.ns) // 1000 / 1000

    @property
    def is_over_budget(self) -> bool:
        """Whether a message is incomplete because the memory budget was exhausted."""
        return any(copy is not None and copy.is_over_budget for copy in (self.request, self.response))

    def free(self) -> None:
        for copy in (self.request, self.response):
            if copy is not None:
                copy.free()


class ExchangeListener:
    """Receives the exchanges of all connections, from their threads. It owns an exchange from `on_response` on."""

    def on_request(self, exchange: Exchange) -> None:
        """Handle a complete request."""

    def on_response(self, exchange: Exchange) -> None:
        """Handle an exchange whose response is complete or will never arrive, and free it."""
        exchange.free()

    def on_close(self, peers: Peers, now: Timestamp) -> None:
        """Handle the end of a connection."""


class Conversation:
    """Decodes both directions of a connection and passes its exchanges to a listener.

    Args:
        report: Receives problems with the connection as a whole.
        map_address: Rewrites broker addresses. If None, responses are not changed.
    """

    def __init__(
        self,
        peers: Peers,
        listener: ExchangeListener,
        report: Callable[[str], None],
        budget: MemoryBudget,
        map_address: AddressMapper | None = None,
    ) -> None:
        self._peers = peers
        self._listener = listener
        self._now = Timestamp(0, 0)
        self._report = report
        self._budget = budget
        self._map_address = map_address
        self._request_splitter = FrameSplitter(REQUEST_PREFIX_BYTES, describe_foreign_request)
        self._response_splitter = FrameSplitter(RESPONSE_PREFIX_BYTES, describe_foreign_response)
        self._pending: deque[Exchange] = deque()
        self._request_copy = self._response_copy = MessageCopy(0, budget)
        self._request_exchange = self._response_exchange = Exchange(peers, Timestamp(0, 0), None)
        self._in_request = self._in_response = False
        self._buffered: list[bytes] | None = None
        self._expects_raw_sasl = False
        self._is_undecodable = False

    @property
    def has_pending_requests(self) -> bool:
        return bool(self._pending)

    def feed_requests(self, data: bytes, now: Timestamp) -> None:
        """Process bytes from the client."""
        self._now = now
        if self._is_undecodable:
            return
        try:
            for chunk in self._request_splitter.split(data):
                if chunk.is_first:
                    self._begin_request(chunk, now)
                self._request_copy.add(chunk)
                self._in_request = not chunk.is_last
                if chunk.is_last:
                    self._request_exchange.sent_at = now
                    self._complete_request()
        except FrameError as error:
            self._stop_decoding(f"cannot decode the client's data: {error}")

    def feed_responses(self, data: bytes, now: Timestamp) -> bytes:
        """Process bytes from the broker, and return the bytes to forward to the client."""
        self._now = now
        if self._is_undecodable:
            return self._take_buffered() + data
        output: list[bytes] = []
        try:
            for chunk in self._response_splitter.split(data):
                if chunk.is_first:
                    self._begin_response(chunk)
                (output if self._buffered is None else self._buffered).append(self._response_copy.add(chunk))
                self._in_response = not chunk.is_last
                if chunk.is_last:
                    self._response_exchange.responded_at = now
                    output.append(self._rewrite_buffered(self._response_exchange))
                    self._listener.on_response(self._response_exchange)
        except FrameError as error:
            self._stop_decoding(f"cannot decode the broker's data: {error}")
            output.append(self._response_splitter.take_buffered())
        return b"".join(output) if len(output) != 1 else output[0]

    def resume_requests(self) -> None:
        """Resynchronize after a gap in the client's stream. The next bytes must start a request."""
        if self._in_request and self._request_exchange in self._pending:
            self._pending.remove(self._request_exchange)
            self._request_exchange.free()
        self._in_request = False
        self._request_splitter = FrameSplitter(REQUEST_PREFIX_BYTES, describe_foreign_request)

    def resume_responses(self) -> None:
        """Resynchronize after a gap in the broker's stream. The next bytes must start a response."""
        if self._in_response:
            self._response_exchange.notes.append("part of the response was not captured")
            self._listener.on_response(self._response_exchange)
        self._in_response = False
        self._response_splitter = FrameSplitter(RESPONSE_PREFIX_BYTES, describe_foreign_response)

    def is_pending(self, correlation_id: int) -> bool:
        """Return whether a request with this correlation ID awaits its response."""
        return any(each.correlation_id == correlation_id for each in self._pending)

    def flush_responses(self) -> bytes:
        """Handle the end of the broker's stream, and return the bytes that were still buffered for the client."""
        buffered = self._take_buffered()
        if self._in_response:
            self._in_response = False
            self._response_exchange.notes.append("the response is truncated")
            self._listener.on_response(self._response_exchange)
        return buffered

    def close(self) -> None:
        """Report the requests that have no response, and then the end of the connection."""
        self.flush_responses()
        for exchange in self._pending:
            exchange.notes.append(NO_RESPONSE)
            self._listener.on_response(exchange)
        self._pending.clear()
        self._listener.on_close(self._peers, self._now)

    def _take_buffered(self) -> bytes:
        """Remove and return the bytes that have not been forwarded to the client yet."""
        buffered = b"".join(self._buffered or ()) + self._response_splitter.take_buffered()
        self._buffered = None
        return buffered

    def _stop_decoding(self, reason: str) -> None:
        self._is_undecodable = True
        self._report(f"{self._peers.client}: {reason}; forwarding it unchanged")

    def _begin_request(self, chunk: MessageChunk, now: Timestamp) -> None:
        head = chunk.data[LENGTH_BYTES:]
        key = int.from_bytes(head[:2], "big", signed=True)
        version = int.from_bytes(head[2:4], "big", signed=True)
        self._request_copy = self._new_copy(key, version, REQUEST, chunk.size)
        exchange = self._request_exchange = Exchange(self._peers, now, self._request_copy)
        if chunk.size >= REQUEST_PREFIX_BYTES and not (
            self._expects_raw_sasl and not is_request_header(key, version)
        ):
            exchange.key, exchange.version = key, version
            exchange.correlation_id = int.from_bytes(head[4:8], "big", signed=True)
            self._expects_raw_sasl = key == SASL_HANDSHAKE and version == 0
        self._pending.append(exchange)
        if len(self._pending) > MAX_PENDING_REQUESTS:
            oldest = self._pending.popleft()
            oldest.notes.append(NO_RESPONSE)
            self._listener.on_response(oldest)

    def _complete_request(self) -> None:
        exchange = self._request_exchange
        self._listener.on_request(exchange)
        has_response = exchange.key != PRODUCE or expects_response(exchange.version, self._request_copy.data)
        # If the request is no longer pending, the broker has already responded despite acks=0.
        if not has_response and exchange in self._pending:
            self._pending.remove(exchange)
            self._listener.on_response(exchange)

    def _begin_response(self, chunk: MessageChunk) -> None:
        correlation_id = int.from_bytes(
            chunk.data[LENGTH_BYTES : LENGTH_BYTES + RESPONSE_PREFIX_BYTES], "big", signed=True
        )
        exchange = self._response_exchange = self._pop_request(correlation_id)
        exchange.response = self._response_copy = self._new_copy(
            exchange.key, exchange.version, RESPONSE, chunk.size
        )
        if self._map_address is not None and may_need_rewrite(exchange.key, exchange.version):
            if isinstance(self._response_copy, Outline):
                pass  # An outline hides the addresses itself.
            elif chunk.size <= MAX_BUFFERED_BYTES:
                self._buffered = []
            else:
                exchange.notes.append(
                    "the response is too large to rewrite its addresses; clients may bypass the tap"
                )

    def _new_copy(self, key: int, version: int, direction: int, size: int) -> MessageCopy:
        max_bytes = (
            self._budget.max_copy_bytes
            if direction == REQUEST
            else min(self._budget.max_copy_bytes, MAX_COPY_BYTES)
        )
        if size > max_bytes and has_outline(key, version, direction):
            return Outline(key, version, direction, size, self._budget)
        return MessageCopy(size, self._budget)

    def _pop_request(self, correlation_id: int) -> Exchange:
        """Remove and return the request that a response belongs to, or return a placeholder."""
        for at, exchange in enumerate(self._pending):
            if exchange.correlation_id == correlation_id or exchange.key == UNKNOWN:
                del self._pending[at]
                return exchange
        exchange = Exchange(self._peers, Timestamp(0, 0), None)
        exchange.correlation_id = correlation_id
        return exchange

    def _rewrite_buffered(self, exchange: Exchange) -> bytes:
        """Return the buffered response, if any, with its addresses rewritten."""
        if self._buffered is None:
            return b""
        buffered, self._buffered = b"".join(self._buffered), None
        assert self._map_address is not None
        try:
            return rewrite_response(exchange.key, exchange.version, buffered, self._map_address)
        except WireError as error:
            exchange.notes.append(f"cannot rewrite the addresses: {error}; clients may bypass the tap")
            return buffered


def describe_foreign_request(first: bytes) -> str:
    description = describe_foreign_protocol(first)
    if "TLS" in description:
        return "the client uses TLS; configure it for PLAINTEXT, and pass --upstream-config if the broker requires TLS"
    return description


def describe_foreign_response(first: bytes) -> str:
    if first.startswith(TLS_ALERT):
        return "the broker requires TLS; pass --upstream-config FILE with security.protocol=SSL"
    return "it is an HTTP server, not a Kafka broker" if first == b"HTTP" else ""


def is_request_header(key: int, version: int) -> bool:
    """Return whether these values can start a request header, as opposed to a raw SASL token."""
    return key in FIRST_FLEXIBLE and 0 <= version <= MAX_PLAUSIBLE_VERSION


def expects_response(version: int, request: bytes) -> bool:
    """Return whether a Produce request has acks other than 0. Assume that a malformed one does."""
    try:
        _, at = parse_request_header(request)
        if version >= FIRST_FLEXIBLE[PRODUCE]:
            length, at = varint(request, at)
            at += max(length - 1, 0)
        elif version >= 3:
            at += 2 + max(int.from_bytes(request[at : at + 2], "big", signed=True), 0)
    except (WireError, IndexError):
        return True
    return request[at : at + 2] != b"\0\0"
