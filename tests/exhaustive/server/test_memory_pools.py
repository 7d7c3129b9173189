"""The promises of the memory pools, for real connections under a random load that never ends.

1. Memory is bounded.
2. Every honest request of any size is processed once and in bounded time, and no honest connection is closed.
3. An idle or closed connection holds nothing.

MEMORY_POOL_SEEDS=2000 runs that many histories.
"""

from __future__ import annotations

import os

import pytest
import trio

from pykbroker.server.net import frame_receiver, memory_budget
from pykbroker.server.net.memory_budget import FREE_BYTES, MemoryBudget
from tests.support.clocks import TrioClock
from tests.support.handlers.pressured_peers import DESCRIBE, FETCH, PRODUCE, TICK_S, PressuredPeer, request
from tests.support.seeds import seeded_random

SEEDS = int(os.environ.get("MEMORY_POOL_SEEDS", "8"))
REQUEST_TIMEOUT_S = 60  # librdkafka's
RECEIVE_BYTES = 4 * FREE_BYTES  # The limits are scaled down too.


class History:
    def __init__(self, rng, nursery):
        self.rng = rng
        self.nursery = nursery
        limit = rng.choice([100_000, 400_000])
        self.largest = int(limit * rng.choice([0.2, 0.6, 1.5]))
        self.keys = rng.choice([[PRODUCE], [DESCRIBE], [PRODUCE, FETCH, DESCRIBE]])
        self.budget = MemoryBudget(limit, TrioClock())
        self.pools = [self.budget.produce, self.budget.requests, self.budget.responses]
        self.peers = []

    async def connect(self):
        await trio.sleep(TICK_S * self.rng.randrange(10))
        self.peers.append(PressuredPeer(self.budget, self.nursery, capacity=0))
        return self.peers[-1]

    def random_size(self, largest):
        return self.rng.choice([100, self.rng.randint(100, largest), largest])

    def random_requests(self, count, largest):
        data = b""
        for key in self.rng.choices(self.keys, k=count):
            response_size = self.random_size(largest) if key == DESCRIBE else 0
            wait_ms = self.rng.choice([0, 0, 1000 if key == FETCH else 100])
            data += request(key, self.random_size(largest), wait_ms, response_size)
        return data

    async def call(self, peer, largest):
        count = self.rng.choice([1, 2])
        expected = peer.served + count
        bytes_per_s = largest * self.rng.choice([3, 30])
        with trio.fail_after(REQUEST_TIMEOUT_S):
            await peer.call(self.random_requests(count, largest), bytes_per_s, responses=count)
        assert (peer.served, peer.reasons) == (expected, [])
        assert [pool.held_by(peer.connection.memory) for pool in self.pools] == [0, 0, 0]

    async def call_once(self):
        await self.call(await self.connect(), self.largest)

    async def call_forever(self, largest):
        peer = await self.connect()
        while True:
            await self.call(peer, largest)

    async def stall(self):
        """Stop within a request, read no response, and perhaps disconnect."""
        peer = await self.connect()
        data = self.random_requests(3, self.largest)
        peer.push(data[: self.rng.randrange(len(data))])
        if self.rng.random() < 0.5:
            await trio.sleep(TICK_S * self.rng.randrange(20))
            peer.connection.close()

    async def check_forever(self):
        while True:
            for pool in self.budget.produce, self.budget.requests:
                # The last grant of the main part, and that of the reserve, can each exceed their part.
                held = sum(pool.held_by(peer.connection.memory) for peer in self.peers)
                assert held <= pool.limit + 2 * self.largest
            for peer in self.peers:
                if not peer.connection.closed:
                    self.check_account(peer.connection)
            await trio.sleep(2 * TICK_S)

    def check_account(self, checked):
        """Check that a connection's buffers are charged, and that it waits in the order of the pools."""
        account = checked.memory
        for_request = self.budget.produce.held_by(account) + self.budget.requests.held_by(account)
        for_responses = self.budget.responses.held_by(account)
        assert len(checked._receiver.incomplete or b"") <= max(for_request, FREE_BYTES)
        assert checked._responses.size <= max(for_responses, FREE_BYTES)
        assert for_responses <= 3 * self.largest + 2 * RECEIVE_BYTES
        assert not (account.is_queued and for_responses)


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_pools_keep_their_promises(seed, autojump_clock, monkeypatch):
    rng = seeded_random(seed)
    async with trio.open_nursery() as nursery:
        history = History(rng, nursery)
        monkeypatch.setattr(frame_receiver, "RECEIVE_BYTES", RECEIVE_BYTES)
        monkeypatch.setattr(memory_budget, "ASSUMED_RESPONSE_BYTES", history.largest // rng.choice([1, 4]))
        nursery.start_soon(history.budget.run)
        nursery.start_soon(history.check_forever)
        load_bytes = history.largest // rng.choice([1, 3])
        for _ in range(rng.randint(4, 12)):
            nursery.start_soon(history.call_forever, load_bytes)
        for _ in range(rng.choice([0, 0, 4])):
            nursery.start_soon(history.stall)
        async with trio.open_nursery() as callers:
            for _ in range(4):
                callers.start_soon(history.call_once)
        for peer in history.peers:
            peer.connection.close()
        for pool in history.pools:
            assert (pool.total, pool._held, pool._in_reserve, pool._by_need) == (0, {}, set(), [])
        nursery.cancel_scope.cancel()
