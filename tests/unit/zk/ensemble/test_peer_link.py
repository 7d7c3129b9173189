"""How `PeerLink` sends queued data, and how it measures the silence of its peer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import trio
import trio.testing

from zk.ensemble import peer_link
from zk.ensemble.packets import Packet, PacketType, pack
from zk.ensemble.peer_link import PeerLink


class FakeTransport:
    """A transport that accepts only `room` more bytes."""

    def __init__(self) -> None:
        self.room = 0
        self.taken = bytearray()
        self.calls: list[bytes | memoryview] = []
        self.was_full = self.is_closed = False
        self.on_ready: Callable[[bool], bool] = lambda _: False

    def watch(self, on_ready: Callable[[bool], bool]) -> None:
        self.on_ready = on_ready

    def reschedule(self) -> None:
        """Do nothing, because the tests call `turn`."""

    def close(self) -> None:
        self.is_closed = True

    def receive(self, _limit: int) -> None:
        return None

    def send(self, buffers: Sequence[Any], _size: int) -> int:
        self.calls += buffers
        taken = b"".join(buffers)[: self.room]
        self.taken += taken
        self.room -= len(taken)
        self.was_full = not taken
        return len(taken)

    def turn(self, room: int) -> None:
        """Accept `room` bytes, and run the link until it has nothing more to do."""
        self.room = room
        while self.on_ready(False):
            pass


def link_to(transport: Any) -> PeerLink:
    return PeerLink(transport, lambda _: None, lambda: False, lambda: None)


async def run_blocking(work: Callable[[], None]) -> None:
    work()


async def test_partial_send_is_retried_until_the_socket_reports_no_space() -> None:
    transport = FakeTransport()
    link = link_to(transport)
    link.send(b"x" * 3000)
    transport.turn(1000)
    assert transport.was_full
    transport.turn(5000)
    assert transport.taken == b"x" * 3000


async def test_snapshot_is_not_copied_after_partial_sends(monkeypatch: Any) -> None:
    """Its size does not count against the limit for a peer that has stopped reading, either."""
    monkeypatch.setattr(peer_link, "MAX_UNSENT_BYTES", 50_000)
    snapshot = bytes(1_000_000)
    transport = FakeTransport()
    link = link_to(transport)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(link.run, run_blocking)
        link.send(b"first")
        link.send(lambda: snapshot)
        transport.turn(100)
        await trio.testing.wait_all_tasks_blocked()
        for number in range(10):
            link.send(b"%d" % number)
            transport.turn(10_000)
        assert not transport.is_closed
        assert all(each.obj is snapshot for each in transport.calls[1:] if isinstance(each, memoryview))
        transport.turn(2_000_000)
        assert transport.taken == b"first" + snapshot + b"0123456789"
        link.close()


async def test_time_spent_waiting_for_the_disk_does_not_count_as_silence_of_the_peer(
    autojump_clock: Any,
) -> None:
    is_paused = True
    transport: Any = FakeTransport()
    link = PeerLink(transport, lambda _: None, lambda: is_paused, lambda: None)
    await trio.sleep(100)
    assert link.heard_at() == trio.current_time()
    is_paused = False
    await trio.sleep(3)
    assert link.heard_at() == trio.current_time() - 3


async def test_end_of_the_stream_is_noticed_after_data_for_several_turns() -> None:
    ping = pack(Packet(PacketType.PING, 1, bytes(peer_link.RECEIVE_BYTES)))
    pieces = [ping[: peer_link.RECEIVE_BYTES], ping[peer_link.RECEIVE_BYTES :], b""]
    transport: Any = FakeTransport()
    transport.receive = lambda _limit: pieces.pop(0)
    PeerLink(transport, lambda _: None, lambda: False, lambda: None)
    assert transport.on_ready(True)
    transport.on_ready(False)  # The poller reports the end only once.
    assert transport.is_closed
