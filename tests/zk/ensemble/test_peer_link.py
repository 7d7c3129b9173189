"""What one end of a connection between two servers sends, and when."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import trio
import trio.testing

from zk.ensemble import peer_link
from zk.ensemble.peer_link import PeerLink


class Reader:
    """A transport whose other end reads `room` bytes when it is asked to."""

    def __init__(self) -> None:
        self.room = 0
        self.taken = bytearray()
        self.calls: list[bytes | memoryview] = []
        self.was_full = self.is_closed = False
        self.on_ready: Callable[[bool], bool] = lambda _: False

    def watch(self, on_ready: Callable[[bool], bool]) -> None:
        self.on_ready = on_ready

    def reschedule(self) -> None:
        """`turn` is called anyway."""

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
        """Until the line says that it has no more to do."""
        self.room = room
        while self.on_ready(False):
            pass


def link_to(reader: Any) -> PeerLink:
    return PeerLink(reader, lambda _: None, lambda: False, lambda: None)


async def run_blocking(work: Callable[[], None]) -> None:
    work()


async def test_partial_send_is_retried_until_the_socket_reports_no_space() -> None:
    reader = Reader()
    sending = link_to(reader)
    sending.send(b"x" * 3000)
    reader.turn(1000)
    assert reader.was_full
    reader.turn(5000)
    assert reader.taken == b"x" * 3000


async def test_snapshot_is_not_copied_after_partial_sends(monkeypatch: Any) -> None:
    """Its size does not count against the limit for a peer that has stopped reading, either."""
    monkeypatch.setattr(peer_link, "MAX_UNSENT_BYTES", 50_000)
    snapshot = bytes(1_000_000)
    reader = Reader()
    sending = link_to(reader)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(sending.run, run_blocking)
        sending.send(b"first")
        sending.send(lambda: snapshot)
        reader.turn(100)
        await trio.testing.wait_all_tasks_blocked()
        for number in range(10):
            sending.send(b"%d" % number)
            reader.turn(10_000)
        assert not reader.is_closed
        assert all(each.obj is snapshot for each in reader.calls[1:] if isinstance(each, memoryview))
        reader.turn(2_000_000)
        assert reader.taken == b"first" + snapshot + b"0123456789"
        sending.close()


async def test_time_spent_waiting_for_the_disk_does_not_count_as_silence_of_the_peer(
    autojump_clock: Any,
) -> None:
    is_held = True
    reader: Any = Reader()
    following = PeerLink(reader, lambda _: None, lambda: is_held, lambda: None)
    await trio.sleep(100)
    assert following.heard_at() == trio.current_time()
    is_held = False
    await trio.sleep(3)
    assert following.heard_at() == trio.current_time() - 3
