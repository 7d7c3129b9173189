"""Repeated Produce and Metadata requests get the same responses with generated code and caches as with construct."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import Hooks
from pykbroker.api.dispatching.long_requests import RequestThreads
from pykbroker.api.handlers import metadata
from pykbroker.errors import ApiError
from pykbroker.server.cluster import response_cache
from pykbroker.server.partitions.record_deletion import delete_records
from tests.support.handlers.dispatch_server import Server, closing, metadata_frame, produce_frame
from tests.support.handlers.storage_broker import batch, topic, topic_id
from tests.support.seeds import seeded_random
from wire.messages.metadata import MetadataResponse
from wire.messages.produce import ProduceRequest

METADATA = 3
LATEST = ProduceRequest.versions.last


@pytest.fixture(autouse=True)
def learns_every_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.api.producing.cached.UNCACHED_PRODUCES", 0)


@pytest.mark.slower(keep=["3", "8", "9", "13"])
@pytest.mark.parametrize("version", range(3, LATEST + 1))
def test_produce_is_the_same_with_construct(tmp_path: Path, version: int) -> None:
    rng = seeded_random(version)
    values = [batch(b"x" * size) for size in (1, 100, 20_000)] + [b"", None]
    frames = [
        produce_frame(
            (name, index, records), version=version, acks=acks, correlation_id=number, client_id=client
        )
        for number, (name, index, records, acks, client) in enumerate(
            product(("t", "other"), range(3), values, (1, 0, 5), ("c", None))
        )
    ]
    frames.append(produce_frame(("t", 0, values[0]), ("other", 1, values[1]), version=version))
    fast, normal = Server(tmp_path / "short"), Server(tmp_path / "anew", uses_construct=True)
    with closing(fast, normal):
        for _ in range(150):
            frame = rng.choice(frames)
            for _ in range(2):
                assert fast.send(frame) == normal.send(frame)
        for index in range(3):
            ends = [each.broker.partition("t", index).log.log_end_offset for each in (fast, normal)]
            assert ends[0] == ends[1] > 0


def change_topic(server: Server, rng: random.Random, generation: int) -> int:
    """Make a random change to topic "t", and return the topic's new generation."""
    broker, kind = server.broker, rng.randrange(4)
    if kind == 0:
        with suppress(ApiError):  # another broker is the leader
            partition = broker.partition("t")
            delete_records(partition, int(rng.random() * partition.high_watermark))
    elif kind == 1:
        broker.update_partitions("t", leader=rng.choice((0, 0, 1)))
    else:
        if kind == 2:
            broker.delete_topics("t")
            generation += 1
        config = rng.choice(({}, {"message.timestamp.type": "LogAppendTime"}, {"max.message.bytes": "100"}))
        broker.set_topics(topic("t", 3, config, generation=generation))
    return generation


@pytest.mark.slower(keep=["3", "13"])
@pytest.mark.parametrize("version", [3, 5, 8, 9, LATEST])
def test_produce_sees_topic_changes_between_requests(tmp_path: Path, version: int) -> None:
    producers = [
        {},
        *({"producer_id": 5, "producer_epoch": 0, "base_sequence": number} for number in range(3)),
    ]
    batches = [batch(b"x" * size, **producer) for size in (1, 200) for producer in producers]
    frames = [produce_frame(("t", 0, each), version=version) for each in batches]
    responses = []
    for uses_construct in (False, True):
        rng, generation = seeded_random(version), 0
        server = Server(tmp_path / str(uses_construct), uses_construct)
        responses.append([])
        with closing(server):
            for _ in range(150):
                generation = change_topic(server, rng, generation)
                known = topic_id("t", rng.choice((generation, generation, 0)))
                for frame in rng.choices(frames, k=3):
                    responses[-1].append(server.send(frame.replace(topic_id("t"), known)))
    assert responses[0] == responses[1]
    assert len({*responses[0]}) > 15


@pytest.mark.slower(keep=["8", "13"])
@pytest.mark.parametrize("version", [3, 8, 9, LATEST])
def test_damaged_produce_is_treated_the_same_with_construct(tmp_path: Path, version: int) -> None:
    rng = seeded_random(version)
    frame = produce_frame(("t", 0, batch(b"x" * 200)), version=version)
    fast, normal = Server(tmp_path / "short"), Server(tmp_path / "anew", uses_construct=True)
    with closing(fast, normal):
        for _ in range(400):
            assert fast.send(frame) == normal.send(frame)
            damaged = bytearray(frame[: rng.choice((len(frame), rng.randrange(len(frame))))])
            for _ in range(rng.randrange(3)):
                if damaged:
                    damaged[rng.randrange(min(len(damaged), 90))] = rng.choice((0, 1, 127, 128, 255))
            assert fast.send(bytes(damaged)) == normal.send(bytes(damaged))


def test_receive_buffer_is_released_after_each_response(tmp_path: Path) -> None:
    server = Server(tmp_path)
    frame = bytearray(produce_frame(("t", 0, batch(b"a"))))
    with closing(server):
        for _ in range(3):
            assert server.dispatcher.serve(server.connection, frame, 0, len(frame))
            frame.append(0)  # raises BufferError if a view of the buffer is still held
            del frame[-1]


@pytest.fixture
def counted(tmp_path: Path) -> Iterator[tuple[Server, Callable[[], int]]]:
    """A server, and a function that returns how often its Metadata handler has been called."""
    server, calls = Server(tmp_path), []
    server.dispatcher.serve(server.connection, metadata_frame("x"), 0, len(metadata_frame("x")))
    bound = server.dispatcher._bound[METADATA, 9]
    handle = bound.handle
    bound.handle = lambda ctx, request: (calls.append(request), handle(ctx, request))[1]
    with closing(server):
        yield server, lambda: len(calls)


def test_metadata_response_is_cached_across_clients(counted: tuple[Server, Callable[[], int]]) -> None:
    server, count = counted
    first = server.send(metadata_frame("t", correlation_id=1))
    second = server.send(metadata_frame("t", correlation_id=77, client_id="another"), server.connect())
    assert isinstance(first, bytes)
    assert isinstance(second, bytes)
    assert second[4:8] == (77).to_bytes(4, "big")
    assert first[8:] == second[8:]
    assert count() == 1
    server.send(metadata_frame("other"))
    server.send(metadata_frame("t"), server.connect("there"))
    assert count() == 3


def test_metadata_cache_is_invalidated_by_a_cluster_change(counted: tuple[Server, Callable[[], int]]) -> None:
    server, count = counted
    for partitions in (3, 4):
        server.broker.set_topics(topic("t", partitions))
        for _ in range(2):
            response = server.send(metadata_frame("t"))
            assert isinstance(response, bytes)
            received = MetadataResponse.parse(9, response, 9)[0]
            assert len(received.topics[0].partitions) == partitions
    assert count() == 2


def test_metadata_response_with_a_missing_topic_is_not_cached(
    counted: tuple[Server, Callable[[], int]],
) -> None:
    server, count = counted
    for _ in range(3):
        server.send(metadata_frame("t", "missing"))
    assert count() == 3


async def test_concurrent_large_metadata_requests_share_one_response(
    counted: tuple[Server, Callable[[], int]],
) -> None:
    server, count = counted
    names = [f"n{number}" for number in range(metadata.MAX_INLINE_TOPICS + 1)]
    server.broker.set_topics(*map(topic, names))
    responses: list[bytes] = []

    async def send(number: int, names: list[str]) -> None:
        frame = metadata_frame(*names, correlation_id=number)
        responses.append(b"".join(await server.dispatcher.serve(server.connect(), frame, 0, len(frame))))

    for requested, times in ((names, 1), ([*names, "missing"], 11)):
        responses.clear()
        async with trio.open_nursery() as nursery:
            for number in range(10):
                nursery.start_soon(send, number, requested)
        assert len({response[8:] for response in responses}) == 1
        assert len({response[4:8] for response in responses}) == 10
        assert count() == times


class InterruptedThreads:
    """Worker threads that call `event` just before they run their first job."""

    def __init__(self, event: Callable[[], None]) -> None:
        self._events = [event]

    async def run(self, work: Callable[..., Any], *arguments: Any, **_: Any) -> Any:
        while self._events:
            self._events.pop()()
        return work(*arguments)


def large_metadata_frame(server: Server) -> bytes:
    """Create too many topics for the event loop to describe, and return a request for them."""
    names = [f"n{number}" for number in range(metadata.MAX_INLINE_TOPICS + 1)]
    server.broker.set_topics(*(topic(name, replicas=(0, 1)) for name in names))
    return metadata_frame(*names)


async def parse_metadata(response: Any) -> MetadataResponse:
    """Wait for the dispatcher's response if necessary, and parse it."""
    received = b"".join(response if isinstance(response, list) else await response)
    return MetadataResponse.parse(9, received, 9)[0]


async def test_broker_that_dies_while_a_response_is_built_is_offline_in_the_next(tmp_path: Path) -> None:
    server = Server(tmp_path)

    def kill_broker() -> None:
        image = server.broker.metadata.image
        server.broker.set_image(image._replace(brokers={0: image.brokers[0]}))

    with closing(server):
        frame = large_metadata_frame(server)
        server.dispatcher._threads = RequestThreads(InterruptedThreads(kill_broker))
        await parse_metadata(server.dispatcher.serve(server.connect(), frame, 0, len(frame)))
        second = await parse_metadata(server.dispatcher.serve(server.connect(), frame, 0, len(frame)))
    assert {tuple(each.partitions[0].offline_replicas) for each in second.topics} == {(1,)}


async def test_response_built_while_the_controller_changed_is_not_cached(tmp_path: Path) -> None:
    def start_late(bound):
        handle = bound.handle
        return Hooks(lambda ctx, request: ctx.run_in_task(handle, ctx, request))

    server = Server(tmp_path)
    server.dispatcher.set_wrappers(start_late)
    with closing(server):
        frame = large_metadata_frame(server)
        pending = server.dispatcher.serve(server.connect(), frame, 0, len(frame))
        server.broker.controller_id = -1
        first = await parse_metadata(pending)
        server.broker.controller_id = 0
        second = await parse_metadata(server.dispatcher.serve(server.connect(), frame, 0, len(frame)))
    assert (first.controller_id, second.controller_id) == (-1, 0)


async def test_large_response_reads_the_controller_id_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def controller_id(_: object) -> int:
        """Use Trio's clock, as a broker does while it has no connection to the metadata store."""
        trio.current_time()
        return 0

    server = Server(tmp_path)
    monkeypatch.setattr(Context, "controller_id", property(controller_id))
    with closing(server):
        frame = large_metadata_frame(server)
        response = await parse_metadata(server.dispatcher.serve(server.connect(), frame, 0, len(frame)))
    assert response.controller_id == 0
    assert {each.error_code for each in response.topics} == {0}


def test_response_cache_size_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(response_cache, "MAX_BYTES", 2 * response_cache.ENTRY_BYTES + 100)
    responses = response_cache.ResponseCache()
    responses.put("too long", [b""], response_cache.MAX_BYTES)
    responses.put("a", [b""], 60)
    responses.put("b", [b""], 40)
    assert set(responses) == {"a", "b"}
    responses.put("c", [b""], 1)
    assert set(responses) == {"c"}
