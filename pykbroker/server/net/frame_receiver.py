"""The bytes that a connection has received, until their requests no longer need them. Kafka counterpart: NetworkReceive.

An incomplete frame is received directly into its own buffer. That buffer grows with the data that has actually arrived (4
KiB at first, then four times the received size up to 1 MiB, then twice), so a peer that only declares a length costs almost
nothing. A request is parsed in the receive buffer, and a `records` field remains a view of that buffer until the log has
written it. Only then can the buffer be reused for another frame (`MemoryBudget.return_buffer`).
"""

from __future__ import annotations

import struct

from pykbroker.base.machine.transport import Buffer, Transport
from pykbroker.server.net.memory_budget import FREE_BYTES, MemoryAccount
from wire.framing import LENGTH_BYTES

RECEIVE_BYTES = 64 * 1024  # per read; larger reads were no faster
# A frame's buffer may be GROW_FACTOR times the received size, up to GROW_BYTES. Then it doubles, but by no more than
# MAX_GROWTH_BYTES, because new memory takes a millisecond per megabyte.
GROW_FACTOR = 4
GROW_BYTES = 1024 * 1024
MAX_GROWTH_BYTES = 4 * 1024 * 1024
HEAD_BYTES = LENGTH_BYTES + 2  # The API key decides which pool a frame is charged to.
unpack_length = struct.Struct(">I").unpack_from  # unsigned, so that a negative length exceeds every limit


class FrameReceiver:
    """Reads from a transport, and charges the buffers that it keeps to the pools for requests.

    Attributes:
        is_readable: A read may return data. The connection sets this at each event, and only reads the other attributes.
        unprocessed: Received data, and the start and end of what is left to process.
        incomplete: The buffer of a frame that has only partly arrived.
    """

    __slots__ = (
        "_frame_received",
        "_memory",
        "_partial_head",
        "_transport",
        "_waiting_buffer",
        "incomplete",
        "is_readable",
        "unprocessed",
    )

    def __init__(self, transport: Transport, memory: MemoryAccount) -> None:
        self.is_readable = False
        self.unprocessed: tuple[Buffer, int, int] | None = None
        self.incomplete: bytearray | None = None
        self._transport = transport
        self._memory = memory
        self._frame_received = 0  # the bytes of `incomplete` that have arrived
        self._partial_head = b""  # the start of a frame that has fewer than HEAD_BYTES so far
        self._waiting_buffer: bytearray | None = None  # the waiting request, if it arrived in pieces

    @property
    def is_waiting_for_peer(self) -> bool:
        return self.incomplete is not None and not self.is_readable

    @property
    def incomplete_bytes(self) -> int:
        return len(self._partial_head) if self.incomplete is None else self._frame_received

    @property
    def uncharged_bytes(self) -> int:
        """The size of a read that has unprocessed requests. A frame in its own buffer is already charged."""
        if self.unprocessed is None:
            return 0
        data, _, _ = self.unprocessed
        return len(data) if isinstance(data, bytes) else 0

    def receive(self, has_ended: bool) -> bytes | None:
        """Read once. Return None if nothing has arrived, and b"" at EOF. `has_ended` says that an EOF will follow."""
        budget = self._memory.budget
        is_crowded = budget.produce.is_crowded or budget.requests.is_crowded or budget.responses.is_crowded
        limit = FREE_BYTES - len(self._partial_head) if is_crowded else RECEIVE_BYTES
        data = self._transport.receive(limit)
        if not data:
            if data is None:
                self.is_readable = False
            return data
        if len(data) < limit and not has_ended:
            self.is_readable = False  # edge-triggered: data after a short read causes a new event
        if self._partial_head:
            data = self._partial_head + data
            self._partial_head = b""
        return data

    def receive_frame(self) -> bool:
        """Read once into the buffer of the incomplete frame, unless that has to wait for memory. Return False at EOF."""
        frame = self.incomplete
        assert frame is not None
        (length,) = unpack_length(frame)
        size = LENGTH_BYTES + length
        if self._frame_received == len(frame):
            grown = frame_buffer_size(len(frame), size)
            if not self._memory.may_grow(frame, grown, size):
                return True
            frame.extend(bytes(grown - len(frame)))
        # Release both views even if something, such as a profiler, still refers to them: a view keeps the frame from
        # growing.
        with memoryview(frame) as view, view[self._frame_received : size] as room:
            count = self._transport.receive_into(room)
        if count is None:
            self.is_readable = False
            return True
        if count == 0:
            return False
        self._frame_received += count
        self._memory.record_transfer(count)
        if self._frame_received == size:
            self.unprocessed = (frame, 0, size)
            self.incomplete = None
        return True

    def take_unprocessed(self) -> tuple[Buffer, int, int]:
        unprocessed = self.unprocessed
        assert unprocessed is not None
        self.unprocessed = None
        return unprocessed

    def keep_unprocessed(self, data: Buffer, start: int, end: int) -> None:
        self.unprocessed = data, start, end

    def keep_incomplete(self, data: Buffer, start: int) -> None:
        """Keep `data[start:]`, which is less than a frame. The caller has checked its length prefix, if it has one."""
        if len(data) - start < HEAD_BYTES:
            self._partial_head = bytes(data[start:])
        else:
            (length,) = unpack_length(data, start)
            self._begin_frame(memoryview(data)[start:], LENGTH_BYTES + length)

    def _begin_frame(self, head: memoryview, size: int) -> None:
        """Copy the start of a frame into a buffer of its own, which has room for more if the budget allows that."""
        memory = self._memory
        length = frame_buffer_size(len(head), size)
        frame = memory.budget.take_buffer(size) if size > FREE_BYTES else None
        if frame is not None or length > FREE_BYTES:
            pool = memory.charge_request(head, LENGTH_BYTES)
            if not pool.try_acquire(memory, len(frame) if frame else length, size):
                frame = None
                length = max(len(head), FREE_BYTES)
                pool.hold(memory, length if length > FREE_BYTES else 0)
        self.incomplete = frame or bytearray(length)
        with memoryview(self.incomplete) as view:  # assigning to a bytearray's slice would copy `head` twice
            view[: len(head)] = head
        self._frame_received = len(head)

    def charge_waiting(self, data: Buffer, start: int) -> None:
        """Charge all of `data` for the waiting request that begins at `start`."""
        pool = self._memory.charge_request(data, start)
        pool.hold(self._memory, len(data))

    def finish_frame(self, frame: bytearray, is_waiting: bool) -> None:
        """Release a served frame that arrived in pieces, or keep it while its request is waiting."""
        if is_waiting:
            self._waiting_buffer = frame
        else:
            self._memory.release_request()
            self._memory.budget.return_buffer(frame)

    def release_waiting(self, kept_bytes: int = 0) -> None:
        """Offer the waiting request's buffer for reuse, and charge only `kept_bytes` for that request."""
        if self._waiting_buffer is not None:
            self._memory.budget.return_buffer(self._waiting_buffer)
            self._waiting_buffer = None
        if self._memory.request_pool is not None:
            self._memory.shrink_request(kept_bytes)

    def discard_waiting(self) -> None:
        self._waiting_buffer = None

    def clear(self) -> None:
        self.unprocessed = None
        self.incomplete = None
        self._waiting_buffer = None


def frame_buffer_size(received: int, size: int) -> int:
    """Return the buffer size for an incomplete frame of `size` bytes. It is always more than `received`."""
    multiplied = min(GROW_FACTOR * received, GROW_BYTES)
    wanted = max(FREE_BYTES, multiplied, 2 * received)
    return min(wanted, received + MAX_GROWTH_BYTES, size)
