"""The decoder for Kafka connections in a packet capture. It recognizes them by their first request, on any port.

If a connection is older than the capture, or the capture has a gap, decoding resumes at the next segment that looks
like the start of a message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pykbroker.tools.traffic.capture import Packet, Segment, parse_segment
from pykbroker.tools.traffic.conversation import (
    REQUEST_PREFIX_BYTES,
    Conversation,
    ExchangeListener,
    Peers,
    Timestamp,
)
from pykbroker.tools.traffic.frames import MemoryBudget
from pykbroker.tools.traffic.reassembly import StreamPart, TcpReassembler
from wire.catalog import apis
from wire.errors import WireError
from wire.framing import LENGTH_BYTES, describe_foreign_protocol
from wire.headers import parse_request_header

FIN, SYN, RST, ACK = 1, 2, 4, 16
MAX_REQUEST_BYTES = 100 * 1024 * 1024  # Kafka's default for socket.request.max.bytes.
MAX_CONNECTIONS = 100_000


class CaptureDecoder:
    """Passes the exchanges in a capture to a listener, and counts the TLS connections, which it cannot decode."""

    def __init__(
        self, listener: ExchangeListener, report: Callable[[str], None], budget: MemoryBudget | None = None
    ) -> None:
        self._listener = listener
        self._report = report
        self._budget = budget or MemoryBudget()
        self._connections: dict[frozenset[str], TcpConnection] = {}
        self._count = 0
        self.tls_connections = 0

    def decode(self, packets: Iterable[Packet]) -> None:
        """Decode all packets. Raise `InvalidCaptureError` for a corrupt capture."""
        for packet in packets:
            segment = parse_segment(packet)
            if segment is not None:
                self._route(segment)
        for key in list(self._connections):
            self._end(key)

    def _route(self, segment: Segment) -> None:
        key = frozenset((segment.source, segment.destination))
        connection = self._connections.get(key)
        if (
            connection is not None
            and segment.flags & SYN
            and not segment.flags & ACK
            and connection.is_new(segment)
        ):
            self._end(key)  # A new connection reuses the port.
            connection = None
        if connection is None:
            if len(self._connections) >= MAX_CONNECTIONS:
                self._end(next(iter(self._connections)))
            connection = self._connections[key] = TcpConnection(self._new_conversation)
        connection.add_segment(segment)
        if connection.is_closed:
            self._end(key)

    def _new_conversation(self, client: str, broker: str) -> Conversation:
        self._count += 1
        peers = Peers(self._count, client, broker)
        return Conversation(peers, self._listener, self._report, self._budget)

    def _end(self, key: frozenset[str]) -> None:
        connection = self._connections.pop(key)
        connection.end()
        self.tls_connections += connection.is_encrypted


class TcpConnection:
    """One TCP connection. It calls `new_conversation` once it knows which end is the client."""

    def __init__(self, new_conversation: Callable[[str, str], Conversation]) -> None:
        self._new_conversation = new_conversation
        self._streams: dict[str, TcpReassembler] = {}
        self._client: str | None = None
        self._initial_sequence: int | None = None
        self._conversation: Conversation | None = None
        self._is_out_of_sync = {True: True, False: True}  # Indexed by `is_client`.
        self._fin_senders: set[str] = set()
        self.is_closed = self.is_foreign = self.is_encrypted = False

    def is_new(self, segment: Segment) -> bool:
        """Return whether this SYN starts another connection between the same ports."""
        return self._initial_sequence != segment.sequence

    def add_segment(self, segment: Segment) -> None:
        stream = self._streams.setdefault(segment.source, TcpReassembler())
        if segment.flags & SYN:
            stream.begin(segment.sequence)
            self._client = segment.destination if segment.flags & ACK else segment.source
            if not segment.flags & ACK:
                self._initial_sequence = segment.sequence
            return
        timestamp = Timestamp(segment.packet.ns // 1_000_000, segment.packet.ns, segment.packet.number)
        other = self._streams.get(segment.destination)
        if segment.flags & ACK and other is not None and other.next_sequence is not None:
            for part in other.acknowledge(segment.acknowledged):
                self._deliver(segment.destination, part, timestamp)
        for part in stream.add(segment.sequence, segment.data, segment.missing):
            self._deliver(segment.source, part, timestamp)
        if segment.flags & FIN:
            self._fin_senders.add(segment.source)
        self.is_closed = bool(segment.flags & RST) or len(self._fin_senders) == 2

    def end(self) -> None:
        for source, stream in self._streams.items():
            while parts := stream.skip_gap():
                for part in parts:
                    self._deliver(source, part, Timestamp(0, 0))
        if self._conversation is not None:
            self._conversation.close()

    def _deliver(self, source: str, part: StreamPart, timestamp: Timestamp) -> None:
        if self.is_foreign or self.is_encrypted:
            return
        if self._conversation is None and not self._begin(source, part.data):
            return
        assert self._conversation is not None
        is_client = source == self._client
        if part.follows_gap or self._is_out_of_sync[is_client]:
            self._is_out_of_sync[is_client] = not self._resume(is_client, part.data)
            if self._is_out_of_sync[is_client]:
                return
        if is_client:
            self._conversation.feed_requests(part.data, timestamp)
        else:
            self._conversation.feed_responses(part.data, timestamp)

    def _begin(self, source: str, data: bytes) -> bool:
        """Start a conversation if `data` begins with a Kafka request, and return whether it does."""
        if self._client not in (None, source):
            return False  # A broker never sends first.
        if not starts_with_request(data):
            if self._client is not None:
                self.is_encrypted = "TLS" in describe_foreign_protocol(data[:4])
                self.is_foreign = not self.is_encrypted
            return False
        self._client = source
        (broker,) = {*self._streams} - {source} or {"?"}
        self._conversation = self._new_conversation(source, broker)
        return True

    def _resume(self, is_client: bool, data: bytes) -> bool:
        """Resynchronize one direction after a gap, and return whether a message starts at `data`."""
        assert self._conversation is not None
        if is_client:
            self._conversation.resume_requests()
            return starts_with_request(data)
        self._conversation.resume_responses()
        correlation_id = int.from_bytes(data[LENGTH_BYTES : LENGTH_BYTES + 4], "big", signed=True)
        return len(data) >= LENGTH_BYTES + 4 and self._conversation.is_pending(correlation_id)


def starts_with_request(data: bytes) -> bool:
    """Return whether `data` starts with a request. A response can resemble a request header, but rarely a whole request."""
    size = int.from_bytes(data[:LENGTH_BYTES], "big", signed=True)
    if not REQUEST_PREFIX_BYTES <= size <= MAX_REQUEST_BYTES:
        return False
    frame = data[LENGTH_BYTES : LENGTH_BYTES + size]
    try:
        header, start = parse_request_header(frame)
        request, _ = apis()[header.key]
        if len(frame) < size:
            return header.version in request.versions and bool(header.client_id)
        return request.parse(header.version, frame, start)[1] == size
    except WireError:
        return False
