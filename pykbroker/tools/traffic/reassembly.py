"""TCP stream reassembly: orders the segments of one direction, drops retransmitted bytes and marks gaps."""

from __future__ import annotations

from typing import NamedTuple

MAX_OUT_OF_ORDER_BYTES = 4 * 1024 * 1024
SEQUENCE_SPACE = 1 << 32


class StreamPart(NamedTuple):
    """Consecutive bytes of a stream. `follows_gap` is true if the bytes before them are missing."""

    data: bytes
    follows_gap: bool


class TcpReassembler:
    """Reassembles one direction of a connection. `next_sequence` is None until the first segment arrives."""

    def __init__(self) -> None:
        self.next_sequence: int | None = None
        self._out_of_order: dict[int, bytes] = {}
        self._out_of_order_bytes = 0
        self._follows_gap = True

    def begin(self, sequence: int) -> None:
        """Start the stream after the SYN with this sequence number."""
        self.next_sequence = (sequence + 1) % SEQUENCE_SPACE
        self._follows_gap = False

    def add(self, sequence: int, data: bytes, missing: int = 0) -> list[StreamPart]:
        """Add a segment and return the data that is now in order.

        `missing` counts its trailing bytes that were not captured.
        """
        if self.next_sequence is None:
            self.next_sequence = sequence
        if data and self._distance(sequence) > 0:
            known = len(self._out_of_order.get(sequence, b""))
            if len(data) > known:
                self._out_of_order_bytes += len(data) - known
                self._out_of_order[sequence] = data
            return self.skip_gap() if self._out_of_order_bytes > MAX_OUT_OF_ORDER_BYTES else []
        parts = self._append(sequence, data)
        parts += self._drain()
        if missing and self._distance(sequence + len(data)) == 0:
            self.next_sequence = (self.next_sequence + missing) % SEQUENCE_SPACE
            self._follows_gap = True
        return parts

    def acknowledge(self, sequence: int) -> list[StreamPart]:
        """Handle the peer's acknowledgement. Acknowledged bytes are not retransmitted, so skip a gap before `sequence`."""
        return self.skip_gap() if self._out_of_order and self._distance(sequence) > 0 else []

    def skip_gap(self) -> list[StreamPart]:
        """Skip the next gap, and return the buffered data after it."""
        if not self._out_of_order:
            return []
        self.next_sequence = min(self._out_of_order, key=self._distance)
        self._follows_gap = True
        return self._drain()

    def _distance(self, sequence: int) -> int:
        """Return the signed distance from the expected sequence number. It is negative for bytes that were already seen."""
        assert self.next_sequence is not None
        distance = (sequence - self.next_sequence) % SEQUENCE_SPACE
        return distance - SEQUENCE_SPACE if distance >= SEQUENCE_SPACE // 2 else distance

    def _append(self, sequence: int, data: bytes) -> list[StreamPart]:
        """Return the new bytes of a segment that starts at or before the expected sequence number."""
        assert self.next_sequence is not None
        new = data[-self._distance(sequence) :]
        if not new:
            return []
        self.next_sequence = (self.next_sequence + len(new)) % SEQUENCE_SPACE
        follows_gap, self._follows_gap = self._follows_gap, False
        return [StreamPart(new, follows_gap)]

    def _drain(self) -> list[StreamPart]:
        """Return the buffered segments that are now in order."""
        parts = []
        while self._out_of_order:
            first = self.next_sequence
            if first not in self._out_of_order:
                first = min(self._out_of_order, key=self._distance)
                if self._distance(first) > 0:
                    break
            assert first is not None
            data = self._out_of_order.pop(first)
            self._out_of_order_bytes -= len(data)
            parts += self._append(first, data)
        return parts
