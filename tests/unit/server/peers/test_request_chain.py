"""A `RequestChain` sends each next request by itself, ends when there is none, and reports peer failures."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest
import trio

from pykbroker.server.peers.log_requests import FETCH
from pykbroker.server.peers.peer import Unreachable
from pykbroker.server.peers.request_chain import REQUEST_TIMEOUT_S, RequestChain
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.network import MemoryNetwork
from wire.framing import FrameReader, frame
from wire.headers import build_response_header, parse_request_header
from wire.messages.fetch import FetchRequest, FetchResponse

ChainTest = Callable[[RequestChain, trio.abc.Listener[trio.abc.Stream]], Awaitable[None]]
FIRST = FetchRequest(session_epoch=1)


def run_with_chain(main: ChainTest) -> None:
    """Run a test with a chain and the listener that it connects to, and check that no connection is left open."""

    async def run() -> None:
        clock, network = VirtualClock(), MemoryNetwork()
        here = network.host("here")
        poller = here.new_poller(clock)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.run)
            async with network.host("there").listen("", 9092) as listener:
                chain = RequestChain(here.connect_transport, poller, clock, "there", 9092, "me", FETCH)
                await main(chain, listener)
                chain.close()
            nursery.cancel_scope.cancel()
        assert not [each for each in network.sources.values() if each.owner is here]

    trio.run(run, clock=VirtualClock().for_trio)


def response_frame(correlation_id: int, session_id: int) -> bytes:
    head = build_response_header(1, FETCH.version, correlation_id)
    return frame(
        [head, *map(bytes, FetchResponse.build(FETCH.version, FetchResponse(session_id=session_id)))]
    )


async def respond(stream: trio.abc.Stream, count: int) -> None:
    """Respond to `count` requests. Each response's session ID is ten times the request's session epoch."""
    reader = FrameReader(1_000_000)
    while count:
        reader.feed(await stream.receive_some())
        for body in reader:
            header, at = parse_request_header(body)
            request, _ = FetchRequest.parse(header.version, body, at)
            await stream.send_all(response_frame(header.correlation_id, 10 * request.session_epoch))
            count -= 1


def until(last: int, session_ids: list[int]) -> Callable[[Any], Any]:
    """Return a callback that records each session ID, and requests the next epoch up to `last`."""

    def next_request(response: Any) -> Any:
        session_ids.append(response.session_id)
        epoch = response.session_id // 10 + 1
        return None if epoch > last else FetchRequest(session_epoch=epoch)

    return next_request


def test_chain_runs_until_there_is_no_next_request() -> None:
    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        session_ids: list[int] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(chain.run, FIRST, until(3, session_ids))
            stream = await listener.accept()
            await respond(stream, 3)
        assert session_ids == [10, 20, 30]
        async with trio.open_nursery() as nursery:  # over the same connection
            nursery.start_soon(chain.run, FIRST, until(1, session_ids))
            await respond(stream, 1)
        assert session_ids == [10, 20, 30, 10]

    run_with_chain(main)


def test_connection_lost_between_runs_is_reopened() -> None:
    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        session_ids: list[int] = []
        for _ in range(2):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(chain.run, FIRST, until(1, session_ids))
                stream = await listener.accept()
                await respond(stream, 1)
                await stream.aclose()
        assert session_ids == [10, 10]

    run_with_chain(main)


async def close(stream: trio.abc.Stream) -> None:
    await stream.aclose()


async def close_half_way(stream: trio.abc.Stream) -> None:
    await stream.send_all(response_frame(1, 10)[:9])
    await stream.aclose()


async def send_oversized_length(stream: trio.abc.Stream) -> None:
    await stream.send_all((2**31).to_bytes(4, "big"))


async def send_wrong_correlation_id(stream: trio.abc.Stream) -> None:
    await stream.send_all(response_frame(7, 10))


async def send_garbage(stream: trio.abc.Stream) -> None:
    await stream.send_all(frame([b"\0\0\0\1\0", b"?"]))


async def send_two_responses(stream: trio.abc.Stream) -> None:
    await stream.send_all(2 * response_frame(1, 20))


async def send_nothing(stream: trio.abc.Stream) -> None:
    await trio.sleep(2 * REQUEST_TIMEOUT_S + 1)


@pytest.mark.parametrize(
    ("misbehave", "reason"),
    [
        (close, "the connection was closed"),
        (close_half_way, "the connection was closed"),
        (send_oversized_length, "is negative"),
        (send_wrong_correlation_id, "correlation ID 7; the last request had 1"),
        (send_garbage, "invalid Kafka response"),
        (send_two_responses, "correlation ID 1; the last request had 2"),
        (send_nothing, "no response within 30 s"),
    ],
)
def test_failure_is_reported_and_the_next_run_reconnects(
    misbehave: Callable[[trio.abc.Stream], Awaitable[None]], reason: str
) -> None:
    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        session_ids: list[int] = []

        async def expect_failure() -> None:
            with pytest.raises(Unreachable, match=f"^there:9092: .*{reason}"):
                await chain.run(FIRST, until(5, session_ids))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(expect_failure)
            await misbehave(await listener.accept())
        session_ids.clear()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(chain.run, FIRST, until(1, session_ids))
            await respond(await listener.accept(), 1)
        assert session_ids == [10]

    run_with_chain(main)


def test_cancellation_discards_the_pending_response() -> None:
    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        session_ids: list[int] = []
        with trio.move_on_after(1):
            await chain.run(FIRST, until(1, session_ids))
        late = await listener.accept()
        await late.send_all(response_frame(1, 990))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(chain.run, FIRST, until(1, session_ids))
            await respond(await listener.accept(), 1)
        assert session_ids == [10]

    run_with_chain(main)


def test_refused_connection_raises_unreachable() -> None:
    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        await listener.aclose()
        with pytest.raises(Unreachable):
            await chain.run(FIRST, until(1, []))

    run_with_chain(main)


@pytest.mark.parametrize("stops_half_way", [False, True])
def test_request_times_out_only_when_its_bytes_stop_arriving(stops_half_way: bool) -> None:
    async def respond_slowly(listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        stream = await listener.accept()
        response = response_frame(1, 10)
        for byte in response[:10] if stops_half_way else response:
            await trio.sleep(REQUEST_TIMEOUT_S - 1)
            await stream.send_all(bytes([byte]))

    async def main(chain: RequestChain, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        session_ids: list[int] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(respond_slowly, listener)
            with suppress(Unreachable):
                await chain.run(FIRST, until(1, session_ids))
        assert session_ids == ([] if stops_half_way else [10])

    run_with_chain(main)
