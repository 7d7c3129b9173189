"""Under memory pressure clients wait, and only a stalled connection whose memory is needed is closed."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
import trio

from pykbroker.server.net.memory_budget import (
    ASSUMED_RESPONSE_BYTES,
    FREE_BYTES,
    MAX_SPARE_BYTES,
    MIN_SPARE_BYTES,
    MemoryBudget,
)
from pykbroker.server.net.stalls import STALL_MS
from tests.support.clocks import SteppingClock, TrioClock
from tests.support.handlers.memory_transport import MemoryPeer, frame
from tests.support.handlers.pressured_peers import DESCRIBE, FETCH, PRODUCE, PressuredPeer, request

LIMIT = 400_000
STALL_S = STALL_MS / 1000


@asynccontextmanager
async def limited(limit=LIMIT):
    """Yield a function that connects a peer to a running budget."""
    budget = MemoryBudget(limit, TrioClock())
    with trio.fail_after(3600):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(budget.run)
            yield lambda **options: PressuredPeer(budget, nursery, **options)
            nursery.cancel_scope.cancel()


async def stall_in_requests(connect, count, key=PRODUCE, size=200_000):
    peers = [connect() for _ in range(count)]
    for peer in peers:
        peer.push(request(key, size)[:-1])
    await trio.sleep(0.01)
    return peers


@pytest.mark.slower
async def test_senders_at_ten_times_the_limit_all_get_their_response(autojump_clock):
    async with limited() as connect, trio.open_nursery() as nursery:
        peers = [connect() for _ in range(20)]
        for peer in peers:
            nursery.start_soon(peer.call, request(PRODUCE, 200_000, wait_ms=2 * STALL_MS), 200_000)
    assert [(peer.served, peer.reasons) for peer in peers] == [(1, [])] * 20


async def test_stalled_connection_stays_open_while_no_other_needs_its_memory(autojump_clock):
    async with limited() as connect:
        sender, reader = connect(), connect(capacity=0)
        sender.push(request(PRODUCE, 2 * LIMIT)[:-1])
        reader.push(request(DESCRIBE, 100, response_size=2 * LIMIT))
        await trio.sleep(100 * STALL_S)
        await connect().call(request(FETCH, 100))
        assert sender.reasons == reader.reasons == []


async def test_stalled_connection_is_closed_for_a_waiting_one_and_says_why(autojump_clock, caplog):
    async with limited() as connect:
        first, second = await stall_in_requests(connect, 2, size=300_000)
        await connect().call(request(PRODUCE, 100_000))
        assert STALL_S <= trio.current_time() < STALL_S + 1
    [reason] = first.reasons + second.reasons
    assert reason == (
        "it made no progress for 5000 ms, and other clients need its memory for Produce requests"
        " (queued.max.request.bytes=400000)"
    )
    assert "2 connections have waited up to 2000 ms for memory" in caplog.text


@pytest.mark.parametrize("key", [PRODUCE, DESCRIBE])
async def test_many_stalled_senders_delay_others_by_less_than_a_request_timeout(key, autojump_clock):
    async with limited() as connect:
        await stall_in_requests(connect, 30, key, 100_000)
        await connect().call(request(key, 150_000))
        assert trio.current_time() < 30


async def test_small_requests_never_wait(autojump_clock):
    async with limited() as connect:
        await stall_in_requests(connect, 10)
        await stall_in_requests(connect, 10, DESCRIBE)
        for _ in range(10):
            connect(capacity=0).push(request(DESCRIBE, 100, response_size=LIMIT))
        for key in PRODUCE, FETCH:
            await connect().call(request(key, FREE_BYTES - 4), 1_000_000)
        assert trio.current_time() < 0.1


async def test_modest_request_passes_large_ones(autojump_clock):
    async with limited(4_000_000) as connect:
        await stall_in_requests(connect, 10, size=1_000_000)
        await connect().call(request(PRODUCE, 50_000))
        assert trio.current_time() < 1


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("upload_bytes", [100_000, 400_000, 1_000_000])
async def test_slow_uploads_of_any_size_leave_room_for_a_smaller_request(upload_bytes, autojump_clock):
    limit = 8_000_000
    async with limited(limit) as connect, trio.open_nursery() as nursery:
        uploaders = [connect() for _ in range(3 * limit // upload_bytes)]
        for peer in uploaders:
            nursery.start_soon(peer.call, request(PRODUCE, upload_bytes), upload_bytes // 2)
        local = connect()
        await trio.sleep(0.5)
        for _ in range(5):
            await trio.sleep(0.25)
            assert any(peer.connection.memory.is_queued for peer in uploaders)
            began = trio.current_time()
            await local.call(request(PRODUCE, upload_bytes // 10), 10_000_000)
            assert trio.current_time() == began
    assert {(peer.served, *peer.reasons) for peer in uploaders} == {(1,)}


async def test_large_request_does_not_starve_behind_endless_smaller_ones(autojump_clock):
    async def upload_forever(peer):
        while True:
            await peer.call(request(PRODUCE, 50_000), 50_000)

    async with limited() as connect, trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(upload_forever, connect())
        await trio.sleep(3)
        await connect().call(request(PRODUCE, LIMIT))
        assert trio.current_time() < 30
        nursery.cancel_scope.cancel()


def test_one_large_request_passes_uploads_that_do_not_fill_the_pool():
    pool = MemoryBudget(LIMIT, SteppingClock()).produce
    while pool.total < 0.9 * pool.limit:
        assert pool.acquire(object(), 10_000, 10_000)
    assert pool.acquire(object(), LIMIT, LIMIT)
    assert not pool.acquire(object(), LIMIT, LIMIT)


def test_reserve_takes_no_memory_from_other_produce_requests():
    pool = MemoryBudget(128 << 20, SteppingClock()).produce
    for size in [400_000] * 215 + [60_000_000, 5_000_000]:
        assert pool.acquire(object(), size, size)


@pytest.mark.slower
@pytest.mark.parametrize("small_bytes", [20_000, 400_000])
async def test_larger_uploads_proceed_together_beside_endless_smaller_ones(small_bytes, autojump_clock):
    async def upload_forever(size, delay_s):
        peer = connect()
        await trio.sleep(delay_s)
        while True:
            await peer.call(request(PRODUCE, size), small_bytes)

    async with limited(100 * small_bytes) as connect, trio.open_nursery() as nursery:
        for number in range(120):
            nursery.start_soon(upload_forever, small_bytes, number / 120)
        for _ in range(10):
            nursery.start_soon(upload_forever, 3 * small_bytes, 2)
        await trio.sleep(2.5)
        with trio.fail_after(8):  # One at a time, the larger uploads would take 30 s.
            await connect().call(request(PRODUCE, 3 * small_bytes), 100_000_000)
        nursery.cancel_scope.cancel()


@pytest.mark.slower
async def test_single_bytes_are_no_progress_but_a_slow_link_is(autojump_clock):
    async with limited() as connect, trio.open_nursery() as nursery:
        slow, dripping = connect(), connect()
        nursery.start_soon(slow.call, request(PRODUCE, 400_000), 2_000)
        dripping.push(request(PRODUCE, 400_000)[:300_000])
        nursery.start_soon(dripping.drip)
        await trio.sleep(100)
        async with trio.open_nursery() as others:
            for _ in range(3):
                others.start_soon(connect().call, request(PRODUCE, 300_000))
    assert (len(dripping.reasons), slow.reasons, slow.served) == (1, [], 1)


async def test_follower_fetch_is_read_while_produce_requests_fill_the_memory(autojump_clock):
    async with limited() as connect:
        for _ in range(10):
            connect().push(request(PRODUCE, 200_000, wait_ms=1_000_000))
        await connect().call(request(FETCH, 200_000), 1_000_000)
        assert trio.current_time() < 1


async def test_long_poll_completes_early_if_its_memory_is_needed(autojump_clock):
    async with limited() as connect:
        pollers = [connect() for _ in range(2)]
        for peer in pollers:
            peer.push(request(FETCH, 100_000, wait_ms=2**31 - 1))
        await trio.sleep(0.01)
        await connect().call(request(DESCRIBE, 100_000))
    assert [peer.reasons for peer in pollers] == [[], []]
    assert any(peer.transport.take() for peer in pollers)


async def test_requests_with_large_responses_wait_for_readers(autojump_clock):
    async with limited(40_000_000) as connect:
        stalled = [connect(capacity=0) for _ in range(30)]
        for peer in stalled:
            peer.push(request(DESCRIBE, 100, response_size=ASSUMED_RESPONSE_BYTES - 100))
        await trio.sleep(1)
        assert sum(peer.served for peer in stalled) <= 11
        await connect().call(request(DESCRIBE, 100, response_size=100_000))
        assert trio.current_time() < 30


async def test_time_in_which_the_broker_is_frozen_is_not_a_stall(autojump_clock):
    async with limited() as connect, trio.open_nursery() as nursery:
        peers = [connect() for _ in range(6)]
        for peer in peers:
            nursery.start_soon(peer.call, request(PRODUCE, 200_000), 100_000)
        await trio.sleep(1)
        autojump_clock.jump(10 * STALL_S)
    assert not any(peer.reasons for peer in peers)


async def test_pipelined_request_waits_without_the_previous_reservation(autojump_clock):
    """The uploaders hold the pool for requests, and need the reservations that the pipeliners get before them."""
    large = request(DESCRIBE, 90_000)
    async with limited() as connect:
        slow_reader = connect(capacity=0)
        uploaders = [connect(), connect()]
        pipeliners = [connect(), connect()]
        slow_reader.push(request(DESCRIBE, 100, response_size=250_000))
        for peer in uploaders:
            peer.push(large[:-1])
        for peer in pipeliners:
            peer.push(request(DESCRIBE, 100) + large)
        for peer in uploaders:
            peer.push(large[-1:])
        slow_reader.connection.close()
        await trio.sleep(1)
        assert [peer.served for peer in uploaders + pipeliners] == [1, 1, 2, 2]


@pytest.mark.parametrize(("limit_mib", "pool_mib"), [(16, 4), (128, 32), (384, 32), (1024, 32), (4096, 128)])
def test_requests_that_are_decoded_get_32_mib_with_every_default_limit(limit_mib, pool_mib):
    assert MemoryBudget(limit_mib << 20, SteppingClock()).requests.limit == pool_mib << 20


def test_parked_request_counts_toward_the_budget() -> None:
    budget = MemoryBudget(1 << 30, SteppingClock())
    peer = MemoryPeer(budget=budget)
    peer.send(frame(b"wait" + bytes(1_000_000)))
    assert budget.total == 1_000_008
    peer.finish_parked()
    assert budget.total == 0


@pytest.mark.parametrize("start", [b"", b"wait"])
def test_pooled_buffer_is_reused_without_leaking_old_data(start: bytes) -> None:
    """The frames have different lengths and come from different peers."""
    budget = MemoryBudget(-1, SteppingClock())
    peers = [MemoryPeer(budget=budget), MemoryPeer(budget=budget)]
    buffers = set()
    for number, size in enumerate((300_000, 100_000, 900_000, 300_000, 900_000)):
        peer, body = peers[number % 2], start + bytes([number]) * size
        response = peer.send(frame(body)) or peer.finish_parked()
        assert response == frame(body)
        buffer = budget.take_buffer(size)
        assert buffer is not None
        assert budget.take_buffer(size) is None
        buffers.add(id(buffer))
        budget.return_buffer(buffer)
    assert len(buffers) == 1


def test_buffer_with_a_live_view_is_not_reused() -> None:
    budget = MemoryBudget(-1, SteppingClock())
    buffer = bytearray(MIN_SPARE_BYTES)
    with memoryview(buffer):
        budget.return_buffer(buffer)
        assert budget.take_buffer(MIN_SPARE_BYTES) is None
    budget.return_buffer(buffer)
    assert budget.take_buffer(1000) is None  # a small request must not occupy a large buffer
    assert budget.take_buffer(MIN_SPARE_BYTES) is buffer


def test_buffer_pool_is_bounded() -> None:
    budget = MemoryBudget(-1, SteppingClock())
    for size in (MIN_SPARE_BYTES - 1, MAX_SPARE_BYTES + 1, *[MAX_SPARE_BYTES // 4] * 9):
        budget.return_buffer(bytearray(size))
    kept = []
    while (buffer := budget.take_buffer(MAX_SPARE_BYTES)) is not None:
        kept.append(len(buffer))
    assert kept == [MAX_SPARE_BYTES // 4] * 4
