"""A connection frames any split of the byte stream, responds in order, and bounds what a peer can cost."""

from __future__ import annotations

import errno
import struct
import tracemalloc
from unittest.mock import Mock, patch

import pytest
import trio
import trio.testing
from hypothesis import given, settings
from hypothesis import strategies as st

from pykbroker.base.machine.transport import first_bytes
from pykbroker.server.net.connection import DELAYED, Connection
from pykbroker.server.net.frame_receiver import GROW_BYTES, RECEIVE_BYTES
from pykbroker.server.net.response_queue import PIECE_BYTES, SEND_ABOVE
from pykbroker.testing.simulated.disk import failure
from tests.support.handlers.memory_transport import MemoryPeer, frame


def test_complete_frames_get_responses_and_a_partial_frame_waits() -> None:
    peer = MemoryPeer()
    assert peer.send(frame(b"one") + frame(b"two") + frame(b"thr")[:5]) == frame(b"one") + frame(b"two")
    assert peer.send(frame(b"thr")[5:]) == frame(b"thr")


@settings(max_examples=60)
@given(
    bodies=st.lists(
        st.binary(max_size=200).filter(lambda b: b not in (b"bad", b"mute") and b[:4] != b"wait")
    ),
    chunk_sizes=st.lists(st.integers(1, 60), min_size=1),
)
def test_any_split_of_the_bytes_gives_the_same_responses(bodies: list[bytes], chunk_sizes: list[int]) -> None:
    peer, stream, received, at, i = MemoryPeer(), b"".join(map(frame, bodies)), b"", 0, 0
    while at < len(stream):
        step = chunk_sizes[i % len(chunk_sizes)]
        received += peer.send(stream[at : at + step])
        at, i = at + step, i + 1
    assert received == stream


def test_frame_larger_than_one_read_is_received_intact() -> None:
    body = bytes(range(256)) * 20_000  # 5 MB
    peer = MemoryPeer(capacity=1 << 30)
    assert peer.send(frame(body) + frame(b"next")) == frame(body) + frame(b"next")


def test_buffer_grows_with_received_bytes_not_the_length_prefix() -> None:
    """The buffer starts at 1 MiB, and then never exceeds twice the bytes received."""
    peer = MemoryPeer(limit=2**31 - 1)
    peer.send(struct.pack(">i", 2**31 - 1) + b"x" * 100)
    peer.send(b"y" * 10)
    assert peer.transport.largest_target <= GROW_BYTES
    peer.send(b"z" * (3 * GROW_BYTES))
    assert peer.transport.largest_target <= 3 * GROW_BYTES


def test_many_large_length_prefixes_use_little_memory() -> None:
    """CVE-2022-34917: each peer announces 100 MiB and sends one byte."""
    peers = [MemoryPeer() for _ in range(1000)]
    tracemalloc.start()
    try:
        for peer in peers:
            peer.send(struct.pack(">i", 100 << 20) + b"x")
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert not any(peer.connection.closed for peer in peers)
    assert held < 32 << 20


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (struct.pack(">i", -1), "-1 is negative"),
        (struct.pack(">i", 1001), "above socket.request.max.bytes of 1000"),
        (b"GET / HTTP/1.1\r\n", "HTTP"),
        (bytes.fromhex("16030100f8"), "TLS"),
        (b"SSH-2.0-x\r\n", "SSH"),
    ],
)
def test_invalid_length_prefix_closes_the_connection_with_a_reason(data: bytes, message: str) -> None:
    peer = MemoryPeer(limit=1000)
    assert peer.send(data) == b""
    (reason,) = peer.service.reasons
    assert reason is not None
    assert message in reason
    assert peer.transport.closed


def test_requests_before_an_invalid_one_get_their_responses() -> None:
    peer = MemoryPeer()
    assert peer.send(frame(b"good") + frame(b"bad") + frame(b"never")) == frame(b"good")
    assert peer.service.reasons == ["a bad request"]
    assert peer.service.served == [b"good", b"bad"]


def test_parked_request_mutes_the_connection_until_it_completes() -> None:
    peer = MemoryPeer()
    assert peer.send(frame(b"a") + frame(b"wait1") + frame(b"b")) == frame(b"a")
    assert peer.send(frame(b"c")) == b""
    assert peer.service.served == [b"a", b"wait1"]
    assert peer.finish_parked() == frame(b"wait1") + frame(b"b") + frame(b"c")


def test_request_without_a_response_does_not_block_the_next() -> None:
    assert MemoryPeer().send(frame(b"mute") + frame(b"x")) == frame(b"x")


def test_processing_pauses_while_the_peer_does_not_read() -> None:
    """The buffered responses stay bounded, however many requests the peer sends."""
    peer = MemoryPeer(capacity=0)
    body = b"q" * 60_000
    for _ in range(200):
        peer.transport.push(frame(body))
    peer.connection.on_ready()
    held = len(peer.service.served) * len(body)
    assert held <= SEND_ABOVE + 2 * len(body)
    peer.transport.capacity = 1 << 30
    while peer.connection.on_ready():
        pass
    assert peer.transport.take() == frame(body) * 200


def test_connection_yields_after_its_time_slice() -> None:
    """Each request takes 0.5 ms, so at most four are processed per turn. None is lost."""
    peer = MemoryPeer()
    peer.clock.step_ms = 0.5
    requests = [frame(struct.pack(">i", number)) for number in range(1000)]
    peer.transport.push(b"".join(requests))
    turns = 1
    while peer.connection.on_ready():
        assert len(peer.service.served) <= 4 * turns
        turns += 1
    assert turns >= 250
    assert peer.transport.take() == b"".join(requests)


def test_backlog_after_a_parked_request_is_rescheduled() -> None:
    """The connection asks for another turn instead of processing the whole backlog at once."""
    peer = MemoryPeer()
    peer.send(frame(b"wait") + frame(b"next") * 10)
    peer.clock.step_ms = 1
    assert len(peer.finish_parked()) < 10 * len(frame(b"next"))
    assert peer.connection.poller.rescheduled == 1


def test_completed_request_leaves_the_next_one_to_its_turn_while_others_queue() -> None:
    peer = MemoryPeer()
    peer.connection.poller.has_queue = True
    with patch.object(peer.service, "serve", return_value=DELAYED):
        peer.send(frame(b"wait") + frame(b"next"))
    peer.connection.complete([frame(b"done")])
    assert peer.transport.take() == frame(b"done")
    assert peer.connection.poller.rescheduled == 1
    assert peer.send(b"") == frame(b"next")


def test_task_of_a_request_continues_with_the_next_one_while_others_queue() -> None:
    peer = MemoryPeer()
    peer.connection.poller.has_queue = True
    peer.send(frame(b"wait") + frame(b"next"))
    assert peer.finish_parked().endswith(frame(b"next"))
    assert peer.connection.poller.rescheduled == 0


def test_deferred_send_does_not_also_process_the_backlog() -> None:
    """Requests beyond the first read are processed in a later turn, so other connections wait for only one send."""
    peer, deferred = MemoryPeer(), []
    peer.connection.poller.defer = lambda call: deferred.append(call) or True
    size = RECEIVE_BYTES // 8
    requests = [frame(bytes([number]) * (size - 4)) for number in range(32)]
    peer.transport.push(b"".join(requests))
    assert not peer.connection.on_ready()
    assert len(peer.service.served) == 8
    peer.connection.poller.defer = lambda call: False
    deferred[0]()
    assert peer.transport.take() == b"".join(requests[:8])
    assert (len(peer.service.served), peer.connection.poller.rescheduled) == (8, 1)
    assert peer.send(b"") == b"".join(requests[8:])


def test_peer_disconnect_is_not_an_error() -> None:
    peer = MemoryPeer()
    peer.transport.end()
    peer.send(b"")
    assert peer.service.reasons == [None]
    assert peer.transport.closed


def test_parked_response_is_dropped_after_the_connection_closes() -> None:
    peer = MemoryPeer()
    peer.send(frame(b"wait"))
    peer.connection.close()
    assert peer.finish_parked() == b""
    assert peer.service.reasons == [None]


def test_when_ended_callback_runs_when_the_peer_half_closes() -> None:
    peer, notified = MemoryPeer(), []
    peer.send(frame(b"wait"))
    peer.connection.when_ended(lambda: notified.append("first"))
    peer.connection.on_ready()
    assert not notified
    peer.connection.on_ready(ended=True)
    assert notified == ["first"]
    peer.connection.when_ended(lambda: notified.append("at once"))
    assert notified == ["first", "at once"]
    assert peer.finish_parked() == frame(b"wait")
    peer.connection.on_ready(ended=True)
    assert len(notified) == 2


def test_when_ended_callback_runs_when_the_broker_closes_the_connection() -> None:
    peer, notified = MemoryPeer(), []
    peer.send(frame(b"wait"))
    peer.connection.when_ended(lambda: notified.append("it is closed"))
    peer.connection.close("it took too much memory")
    assert notified == ["it is closed"]
    assert peer.finish_parked() == b""


class LazyRegion:
    """A response part that is read only when it is sent, like a file region. `reads` collects the read sizes."""

    def __init__(self, data: bytes, reads: list[int]) -> None:
        self.data, self.reads = data, reads

    def __len__(self) -> int:
        return len(self.data)

    def read(self, count: int) -> bytes:
        self.reads.append(count)
        return self.data[:count]

    def after(self, count: int) -> LazyRegion:
        return LazyRegion(self.data[count:], self.reads)

    def file_position(self) -> None:
        return None


def test_large_response_is_read_only_as_fast_as_it_is_sent() -> None:
    """It is sent in pieces over several turns, and none of it is buffered for a peer that does not read."""
    peer, reads = MemoryPeer(capacity=0), list[int]()
    data = bytes(range(256)) * 8192  # 2 MiB
    length = struct.pack(">i", 2 * len(data) + len(b"middletail"))
    response = [length, LazyRegion(data, reads), b"middle", LazyRegion(data[::-1], reads), b"tail"]
    peer.service.serve = lambda *_: list(response)
    peer.send(frame(b"one") + frame(b"two"))
    assert sum(reads) <= PIECE_BYTES
    assert peer.budget.total < 100
    peer.clock.step_ms = 1
    peer.transport.capacity = 1 << 30
    turns = 1
    while peer.connection.on_ready():
        turns += 1
    whole = b"".join([length, data, b"middle", data[::-1], b"tail"])
    assert peer.transport.take() == whole * 2
    assert turns > 3
    assert peer.budget.total == 0


def test_large_file_part_is_not_read_to_fill_the_first_piece() -> None:
    reads: list[int] = []
    region = LazyRegion(bytes(PIECE_BYTES + 1), reads)
    assert first_bytes([b"header", region, b"tail"], PIECE_BYTES) == ([b"header"], 6)
    assert not reads


def test_small_response_can_have_a_file_part() -> None:
    peer = MemoryPeer()
    peer.service.serve = lambda *_: [struct.pack(">i", 8), LazyRegion(b"file", []), b"tail"]
    peer.connection.allow_file_parts()
    assert peer.send(frame(b"one") + frame(b"two")) == frame(b"filetail") * 2


def test_read_error_is_reported_to_the_region_and_closes_the_connection() -> None:
    class Unreadable(LazyRegion):
        def read(self, count: int) -> bytes:
            raise failure(errno.EIO)

        def report_failure(self, error: OSError) -> None:
            notified.append(error.errno)

    peer, notified = MemoryPeer(capacity=1 << 30), list[int]()
    peer.service.serve = lambda *_: [struct.pack(">i", 1 << 20), Unreadable(bytes(1 << 20), [])]
    peer.send(frame(b"one"))
    peer.connection.on_ready()
    assert (notified, peer.connection.closed) == ([errno.EIO], True)


async def test_pause_after_a_response_delays_only_the_next_request() -> None:
    """The response is sent and the request's memory is released before the pause begins."""
    peer, resume = MemoryPeer(capacity=1 << 30), trio.Event()

    async def pause(connection: Connection) -> None:
        assert peer.transport.take() == frame(long)
        assert peer.budget.total == 0
        await resume.wait()

    long = b"wait" * 50_000
    async with trio.open_nursery() as nursery:
        peer.connection.spawn = nursery.start_soon
        peer.send(frame(long)[:1000])
        peer.connection.pause_after_response(pause)
        peer.send(frame(long)[1000:] + frame(b"next"))
        await trio.testing.wait_all_tasks_blocked()
        assert peer.connection.waiting
        assert peer.transport.take() == b""
        resume.set()
    assert peer.transport.take() == frame(b"next")
    assert peer.connection.pause is None


@pytest.mark.parametrize("sent", [b"", frame(b"incomplete")[:6]], ids=["idle", "within a frame"])
def test_eof_is_recorded_as_a_close_by_the_peer(sent: bytes) -> None:
    peer = MemoryPeer()
    peer.send(sent)
    peer.transport.end()
    peer.send(b"")
    assert peer.connection.closed
    assert peer.connection.peer_closed_ms is not None


def test_eof_during_a_waiting_request_is_recorded_before_the_close() -> None:
    peer = MemoryPeer()
    peer.send(frame(b"wait"))
    peer.connection.on_ready(ended=True)
    assert not peer.connection.closed
    assert peer.connection.peer_closed_ms is not None
    peer.finish_parked()


def test_reset_is_recorded_as_a_close_by_the_peer() -> None:
    peer = MemoryPeer()
    peer.transport.receive = Mock(side_effect=failure(errno.ECONNRESET))
    peer.send(b"")
    assert peer.connection.peer_closed_ms is not None


def test_close_by_the_broker_is_not_attributed_to_the_peer() -> None:
    peer = MemoryPeer()
    peer.connection.close()
    peer.connection.on_ready(ended=True)
    assert peer.connection.peer_closed_ms is None
