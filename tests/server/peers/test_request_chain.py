"""A conversation goes on by itself, ends when its holder has no more to ask, and survives whatever the other side does."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import pytest
import trio

from pykbroker.server.peers.log_requests import FETCH
from pykbroker.server.peers.peer import MAX_RESPONSE_BYTES, Unreachable
from pykbroker.server.peers.request_chain import REQUEST_TIMEOUT_S, RequestChain
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.network import MemoryNetwork
from wire.framing import FrameReader, frame
from wire.headers import build_response_header, parse_request_header
from wire.messages.fetch import FetchRequest, FetchResponse

Talk = Callable[[RequestChain, trio.abc.Listener[trio.abc.Stream]], Awaitable[None]]
FIRST = FetchRequest(session_epoch=1)


def talk(main: Talk) -> None:
    """A conversation with a port on which the test answers itself. Nothing of it stays."""

    async def run() -> None:
        clock, network = VirtualClock(), MemoryNetwork()
        here = network.host("here")
        poller = here.new_poller(clock)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.run)
            async with network.host("there").listen("", 9092) as listening:
                conversation = RequestChain(here.connect_transport, poller, clock, "there", 9092, "me", FETCH)
                await main(conversation, listening)
                conversation.close()
            nursery.cancel_scope.cancel()
        assert not [each for each in network.sources.values() if each.owner is here]

    trio.run(run, clock=VirtualClock().for_trio)


def answer(correlation_id: int, session_id: int) -> bytes:
    head = build_response_header(1, FETCH.version, correlation_id)
    return frame(
        [head, *map(bytes, FetchResponse.build(FETCH.version, FetchResponse(session_id=session_id)))]
    )


async def answers(stream: trio.abc.Stream, count: int) -> None:
    """Answers so many requests with ten times their session epochs."""
    reader = FrameReader(1_000_000)
    while count:
        reader.feed(await stream.receive_some())
        for body in reader:
            header, at = parse_request_header(body)
            request, _ = FetchRequest.parse(header.version, body, at)
            await stream.send_all(answer(header.correlation_id, 10 * request.session_epoch))
            count -= 1


def until(last: int, heard: list[int]) -> Callable[[Any], Any]:
    """Asks on up to that session epoch."""

    def go_on(response: Any) -> Any:
        heard.append(response.session_id)
        epoch = response.session_id // 10 + 1
        return None if epoch > last else FetchRequest(session_epoch=epoch)

    return go_on


def test_chain_runs_until_there_is_no_next_request() -> None:
    async def main(conversation: RequestChain, listening: trio.abc.Listener[trio.abc.Stream]) -> None:
        heard: list[int] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(conversation.run, FIRST, until(3, heard))
            stream = await listening.accept()
            await answers(stream, 3)
        assert heard == [10, 20, 30]
        async with trio.open_nursery() as nursery:  # over the same connection
            nursery.start_soon(conversation.run, FIRST, until(1, heard))
            await answers(stream, 1)
        assert heard == [10, 20, 30, 10]

    talk(main)


def test_connection_lost_between_runs_is_reopened() -> None:
    async def main(conversation: RequestChain, listening: trio.abc.Listener[trio.abc.Stream]) -> None:
        heard: list[int] = []
        for _ in range(2):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(conversation.run, FIRST, until(1, heard))
                stream = await listening.accept()
                await answers(stream, 1)
                await stream.aclose()
        assert heard == [10, 10]

    talk(main)


async def close(stream: trio.abc.Stream) -> None:
    await stream.aclose()


async def close_half_way(stream: trio.abc.Stream) -> None:
    await stream.send_all(answer(1, 10)[:9])
    await stream.aclose()


async def announce_too_much(stream: trio.abc.Stream) -> None:
    await stream.send_all((MAX_RESPONSE_BYTES + 1).to_bytes(4, "big"))


async def answer_another_question(stream: trio.abc.Stream) -> None:
    await stream.send_all(answer(7, 10))


async def answer_nonsense(stream: trio.abc.Stream) -> None:
    await stream.send_all(frame([b"\0\0\0\1\0", b"?"]))


async def say_more_than_asked(stream: trio.abc.Stream) -> None:
    await stream.send_all(2 * answer(1, 20))


async def be_silent(stream: trio.abc.Stream) -> None:
    await trio.sleep(2 * REQUEST_TIMEOUT_S + 1)


@pytest.mark.parametrize(
    ("wrong", "reason"),
    [
        (close, "the connection was closed"),
        (close_half_way, "the connection was closed"),
        (announce_too_much, f"is above the limit of {MAX_RESPONSE_BYTES}"),
        (answer_another_question, "correlation ID 7; the last request had 1"),
        (answer_nonsense, "invalid Kafka response"),
        (say_more_than_asked, "correlation ID 1; the last request had 2"),
        (be_silent, "no response within 30 s"),
    ],
)
def test_failure_is_reported_and_the_next_run_reconnects(
    wrong: Callable[[trio.abc.Stream], Awaitable[None]], reason: str
) -> None:
    async def main(conversation: RequestChain, listening: trio.abc.Listener[trio.abc.Stream]) -> None:
        heard: list[int] = []

        async def hold() -> None:
            with pytest.raises(Unreachable, match=f"^there:9092: .*{reason}"):
                await conversation.run(FIRST, until(5, heard))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(hold)
            await wrong(await listening.accept())
        heard.clear()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(conversation.run, FIRST, until(1, heard))
            await answers(await listening.accept(), 1)
        assert heard == [10]

    talk(main)


def test_cancellation_discards_the_pending_response() -> None:
    async def main(conversation: RequestChain, listening: trio.abc.Listener[trio.abc.Stream]) -> None:
        heard: list[int] = []
        with trio.move_on_after(1):
            await conversation.run(FIRST, until(1, heard))
        late = await listening.accept()
        await late.send_all(answer(1, 990))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(conversation.run, FIRST, until(1, heard))
            await answers(await listening.accept(), 1)
        assert heard == [10]

    talk(main)


def test_refused_connection_raises_unreachable() -> None:
    async def main(conversation: RequestChain, listening: trio.abc.Listener[trio.abc.Stream]) -> None:
        await listening.aclose()
        with pytest.raises(Unreachable):
            await conversation.run(FIRST, until(1, []))

    talk(main)
