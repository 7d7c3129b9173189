"""DescribeProducers (KIP-664)."""

from __future__ import annotations

from pathlib import Path

import trio

from pykbroker.log.batches.validate import AppendOrigin
from tests.support.clocks import SteppingClock
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from wire.messages.describe_producers import DescribeProducersRequest, TopicRequest

COUNT = 3000


async def test_describing_many_producers_yields_to_other_tasks(tmp_path: Path) -> None:
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t"))
    for producer_id in range(COUNT):
        one = batch(producer_id=producer_id, producer_epoch=0, base_sequence=0)
        broker.partition().append_as_leader(one, AppendOrigin.CLIENT)
    request = DescribeProducersRequest(topics=[TopicRequest(name="t", partition_indexes=[0])])
    broker.clock = SteppingClock(step_ms=0.01)
    rounds = 0

    async def count() -> None:
        nonlocal rounds
        while True:
            await trio.lowlevel.checkpoint()
            rounds += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count)
        response = await broker.client.send(0, request)
        assert rounds > 2
        nursery.cancel_scope.cancel()
    (row,) = response.topics[0].partitions
    assert [each.producer_id for each in row.active_producers] == list(range(COUNT))
    broker.log_dirs.abandon()
