"""A request to another broker avoids dead connections, is sent only once, and says why it failed."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.server.peers.dead_connections import MonitoredNetwork
from pykbroker.server.peers.log_requests import FETCH
from pykbroker.server.peers.peer import MAX_IDLE_S, Peer, Unreachable
from tests.support.world.decorators import in_world
from wire.framing import LENGTH_BYTES, frame
from wire.headers import build_response_header, parse_request_header
from wire.messages.fetch import FetchRequest, FetchResponse


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (None, "no response within 5 s"),
        (trio.BrokenResourceError(), "the connection was closed"),
        (OSError("connection refused"), "connection refused"),
    ],
)
def test_failed_request_names_the_cause(error: Exception | None, reason: str) -> None:
    async def connect(_host: str, _port: int) -> trio.abc.Stream:
        if error is not None:
            raise error
        return trio.testing.memory_stream_pair()[0]

    async def main() -> None:
        with pytest.raises(Unreachable, match=f"^there:9092: {reason}$"):
            await Peer(connect, "there", 9092, "me").request(FETCH, FetchRequest(), timeout_s=5)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@asynccontextmanager
async def served_peer(world, response_s=0):
    """Provide a `Peer`, and a list that gets the server's stream of each request."""
    requests = []

    async def serve(stream):
        while data := await stream.receive_some():
            requests.append(stream)
            header, _ = parse_request_header(data[LENGTH_BYTES:])
            await trio.sleep(response_s)
            head = build_response_header(FetchRequest.key, FETCH.version, header.correlation_id)
            await stream.send_all(
                frame([head, *map(bytes, FetchResponse.build(FETCH.version, FetchResponse()))])
            )

    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, serve, [world.network.host("there").listen("", 9092)])
        yield Peer(MonitoredNetwork(world.network.host("here")).connect, "there", 9092, "me"), requests
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("idle_s", "connections"), [(MAX_IDLE_S - 1, 1), (MAX_IDLE_S, 2)])
@in_world()
async def test_connection_is_replaced_when_it_was_long_idle(world, idle_s, connections):
    async with served_peer(world) as (peer, requests):
        await peer.request(FETCH, FetchRequest())
        await trio.sleep(idle_s)
        await peer.request(FETCH, FetchRequest())
        assert len(set(requests)) == connections


@in_world()
async def test_connection_that_the_peer_has_closed_is_replaced(world):
    async with served_peer(world) as (peer, requests):
        await peer.request(FETCH, FetchRequest())
        requests[0].transport.far.end()
        await peer.request(FETCH, FetchRequest())
        assert len(set(requests)) == 2


@in_world()
async def test_slow_peer_is_awaited_but_a_dead_connection_fails_without_a_retry(world):
    async with served_peer(world, response_s=25) as (peer, requests):
        await peer.request(FETCH, FetchRequest())
        requests[0].transport.forget()
        with trio.fail_after(DEAD_PEER_S + 1), pytest.raises(Unreachable):
            await peer.request(FETCH, FetchRequest())
        assert len(requests) == 1
