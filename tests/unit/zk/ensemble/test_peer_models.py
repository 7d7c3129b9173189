"""Model tests of a link between two servers and of the log for their repeated failures."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Sequence
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
import trio

from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from zk.ensemble import peer_link, peer_log
from zk.ensemble.packets import Packet, PacketType, ProtocolError, pack
from zk.ensemble.peer_link import PeerLink
from zk.ensemble.peer_log import INTERVAL_S, RateLimitedLog, describe

RECEIVE_BYTES, MAX_SEND_BYTES = 30, 25


class Connection:
    """A link with an edge-triggered transport: it gets a turn only for an event, or if it asks for one."""

    def __init__(self, rng: Random) -> None:
        self.rng, self.room = rng, 0
        self.incoming, self.queued, self.sent = bytearray(), bytearray(), bytearray()
        self.arrived: list[Packet] = []
        self.handled: list[Packet | bytes] = []
        self.is_due = self.is_paused = self.has_ended = self.is_closed = self.was_full = False
        self.received_in_turn = self.turns = self.finished_turns = 0
        self.link = PeerLink(self, self.on_packet, lambda: self.is_paused, self.after_turn)

    # The transport.

    def watch(self, on_ready: Callable[[bool], bool]) -> None:
        self.on_ready = on_ready

    def reschedule(self) -> None:
        self.is_due = True

    def close(self) -> None:
        self.is_closed = True

    def receive(self, limit: int) -> bytes | None:
        data, self.incoming = bytes(self.incoming[:limit]), self.incoming[limit:]
        self.received_in_turn += len(data)
        return data or (b"" if self.has_ended else None)

    def send(self, buffers: Sequence[Any], size: int) -> int:
        assert 0 < sum(map(len, buffers)) == size <= MAX_SEND_BYTES
        taken = b"".join(buffers)[: self.room]
        self.sent += taken
        self.room, self.was_full = self.room - len(taken), not taken
        return len(taken)

    # The server.

    def on_packet(self, packet: Packet | bytes) -> None:
        assert not self.is_paused
        self.handled.append(packet)
        self.is_paused = self.rng.random() < 0.1

    def after_turn(self) -> None:
        self.finished_turns += 1

    # The steps.

    def arrive(self) -> None:
        packets = [
            Packet(PacketType.PING, self.rng.getrandbits(60), bytes(self.rng.choice((0, 10, 35))))
            for _ in range(self.rng.randint(1, 3))
        ]
        self.arrived += packets
        self.incoming += b"".join(map(pack, packets))
        self.is_due = True

    def queue(self) -> None:
        data = self.rng.randbytes(self.rng.randint(1, 40))
        self.queued += data
        self.link.send(data if self.rng.random() < 0.8 else lambda: data)

    def drain(self) -> None:
        self.room += self.rng.randint(1, 80)
        self.is_due |= self.was_full

    def resume(self) -> None:
        if self.is_paused:
            self.is_paused = False
            self.link.resume()

    def check(self) -> None:
        while self.is_due:
            self.is_due, self.received_in_turn, self.turns = False, 0, self.turns + 1
            progress = len(self.incoming), len(self.sent)
            if self.on_ready(self.has_ended):
                assert progress != (len(self.incoming), len(self.sent)), "it asks for a turn without a reason"
                self.is_due = True
            assert self.received_in_turn <= RECEIVE_BYTES
        assert self.handled == self.arrived[: len(self.handled) if self.is_paused else None]
        assert self.queued.startswith(self.sent)
        assert self.finished_turns + self.is_closed == self.turns


async def run_blocking(work: Callable[[], None]) -> None:
    await trio.lowlevel.checkpoint()
    work()


@pytest.mark.parametrize("seed", range(4))
async def test_link_delivers_everything_in_order_without_stalling(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    for name, value in (
        ("RECEIVE_BYTES", RECEIVE_BYTES),
        ("MAX_SEND_BYTES", MAX_SEND_BYTES),
        ("JOINED_BYTES", 50),
    ):
        monkeypatch.setattr(peer_link, name, value)
    connection = Connection(seeded_random(seed))
    steps = {connection.arrive: 2, connection.queue: 3, connection.drain: 3, connection.resume: 2}

    async def run_link() -> None:
        with pytest.raises(ProtocolError, match="closed the connection"):
            await connection.link.run(run_blocking)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_link)
        await run_history(connection.rng, steps, 200, connection.check)
        await run_history(connection.rng, {connection.drain: 3, connection.resume: 1}, 100, connection.check)
        assert (connection.sent, connection.handled) == (connection.queued, connection.arrived)
        connection.arrive()
        connection.has_ended = True
        await run_history(connection.rng, {connection.resume: 1}, 5, connection.check)
        assert connection.is_closed
    assert connection.handled == connection.arrived


@pytest.mark.parametrize("already_sent", [0, 20])
async def test_link_closes_when_the_unsent_data_exceeds_its_limit(
    monkeypatch: pytest.MonkeyPatch, already_sent: int
) -> None:
    monkeypatch.setattr(peer_link, "MAX_UNSENT_BYTES", 20)
    connection = Connection(seeded_random(0))
    connection.room = already_sent
    connection.link.send(bytes(20))
    connection.on_ready(False)
    connection.link.send(bytes(already_sent))
    assert not connection.is_closed
    connection.link.send(b"x")
    with pytest.raises(ProtocolError, match="stopped reading"):
        await connection.link.run(run_blocking)


async def test_each_message_is_logged_once_per_interval_with_its_repetitions(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(peer_log, "MAX_KEYS", 2)
    rng, lines, history = seeded_random(1), [], []
    log = RateLimitedLog(Mock(log=lambda level, text, *arguments: lines.append((level, text % arguments))))
    suppressed: dict[str, int] = {}  # For the last two distinct messages that were logged.
    for _ in range(300):
        await trio.sleep(rng.choice((0, 0, INTERVAL_S / 4, INTERVAL_S / 2)))
        text, level, now = (
            rng.choice("aabc"),
            rng.choice((logging.WARNING, logging.ERROR)),
            trio.current_time(),
        )
        (log.warning if level == logging.WARNING else log.error)("%s", text)
        recent = [each for at, each in history if now - at < INTERVAL_S]
        if text in recent:
            suppressed[text] += 1
        elif len(recent) < 2:
            count = suppressed.pop(text, 0)
            assert lines.pop() == (level, f"{text} (repeated {count} times)" if count else text)
            history.append((now, text))
            suppressed = dict([*suppressed.items(), (text, 0)][-2:])
        assert lines == []


def with_attributes(error: Exception, **attributes: object) -> Exception:
    for name, value in attributes.items():
        setattr(error, name, value)
    return error


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ExceptionGroup("", [trio.TooSlowError(), OSError()]), "timed out"),
        (
            with_attributes(OSError("all attempts failed"), __cause__=ConnectionRefusedError()),
            "connection refused",
        ),
        (
            with_attributes(ProtocolError("it sent too much"), __cause__=ValueError("inner")),
            "it sent too much",
        ),
        (with_attributes(ssl.SSLError(), reason="WRONG_VERSION"), "TLS failed: WRONG_VERSION"),
        (with_attributes(ssl.SSLError(), reason="FAILED", verify_message="expired"), "TLS failed: expired"),
        (ssl.SSLError(1, "no reason"), "no reason"),
        (trio.BrokenResourceError(), "connection closed"),
    ],
)
def test_reason_of_a_failure_is_its_innermost_system_error(error: Exception, reason: str) -> None:
    assert describe(error) == reason
