"""The responses of a connection that the kernel has not accepted yet. Kafka counterpart: NetworkSend."""

from __future__ import annotations

from pykbroker.base.machine.transport import BUFFERS, Part, Transport, first_bytes, is_disconnect, skip_bytes
from pykbroker.server.net.memory_budget import MemoryAccount

SEND_ABOVE = 256 * 1024  # More pending response bytes are sent before the next request is processed.
PIECE_BYTES = 128 * 1024  # Those are sent in pieces, each about what the kernel accepts at once.
SENDFILE_BYTES = 1024 * 1024  # a piece of a file can be larger, because it is not copied


class ResponseQueue:
    """Sends responses in order, and charges what remains to the pool for responses.

    Attributes:
        size: The unsent bytes, including those that are still in files.
        is_streaming: A large response is being sent in pieces.
    """

    __slots__ = ("_memory", "_parts", "_transport", "is_streaming", "size")

    def __init__(self, transport: Transport, memory: MemoryAccount) -> None:
        self.size = 0
        self.is_streaming = False
        self._transport = transport
        self._memory = memory
        self._parts: list[Part] = []

    def add(self, parts: list[Part]) -> None:
        self._parts += parts
        self.size += sum(map(len, parts))

    def adopt(self, parts: list[Part], size: int) -> None:
        """Fill an empty queue without copying or measuring the list, which the caller must not use again."""
        self._parts = parts
        self.size = size

    def clear(self) -> None:
        self._parts = []
        self.size = 0

    def charge(self, blocked_bytes: int) -> None:
        """Charge the memory that stays in use until the peer reads, including `blocked_bytes` of further requests."""
        held = self.size
        if self.is_streaming:  # parts of the response may still be in a file
            held = sum(len(part) for part in self._parts if isinstance(part, BUFFERS))
        if self.size:
            held += blocked_bytes
        self._memory.hold_responses(held)

    def send(self, may_have_files: bool) -> bool:
        """Send the pending responses, or the next piece of a large one. Return False if the send buffer is full."""
        if (
            self.is_streaming
            or self.size > SEND_ABOVE
            or (may_have_files and not all(isinstance(part, BUFFERS) for part in self._parts))
        ):
            return self._send_piece()
        while True:
            sent = self._transport.send(self._parts, self.size)  # type: ignore[arg-type]  # it has no file parts
            if sent == self.size:
                self._parts = []
                self.size = 0
                return True
            self.size -= sent
            if not sent:
                return False
            self._parts = skip_bytes(self._parts, sent)
            self._memory.record_transfer(sent)

    def _send_piece(self) -> bool:
        first = self._parts[0]
        try:
            if isinstance(first, BUFFERS):
                sent = self._transport.send(*first_bytes(self._parts, PIECE_BYTES))
            else:
                sent = self._transport.send_stored(first, min(len(first), SENDFILE_BYTES))
        except OSError as error:
            stored = [part for part in self._parts if not isinstance(part, BUFFERS)]
            if stored and not is_disconnect(error):
                stored[0].report_failure(error)
            raise
        self._parts = skip_bytes(self._parts, sent)
        self.size -= sent
        self.is_streaming = self.size > 0
        self._memory.record_transfer(sent)
        return sent > 0
