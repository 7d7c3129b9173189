"""Retries of an idempotent producer are deduplicated after a broker restart."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import broker_client
from tests.support.world.client import consume, create_topic, send_batch
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import in_world
from wire.records.record import Record, build_batch

IN_FLIGHT = 5


async def send(client: Client, producer: Any, number: int, size: int = 10) -> int:
    """Send the batch with this sequence number, and return its offset."""
    batch = build_batch(
        [Record(0, 0, None, b"%0*d" % (size, number), ())],
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        base_sequence=number,
    )
    row = await send_batch(client, "t", batch)
    assert row.error_code == 0, row
    return int(row.base_offset)


@pytest.mark.slower(keep=["10-True", "100000-False"])
@pytest.mark.parametrize("is_killed", [True, False])
@pytest.mark.parametrize("size", [10, 100_000])
@in_world()
async def test_all_in_flight_batches_are_deduplicated_after_a_restart(
    world: MemoryWorld, is_killed: bool, size: int
) -> None:
    host = world.host("a")
    settings = UNLIMITED_RETENTION | {"log.segment.bytes": str(size * 33)}
    for first in range(0, 300, 20):
        async with broker_client(host, settings) as client:
            if not first:
                await create_topic(client, "t")
                producer = await client.request("InitProducerId", transactional_id=None)
            # Resend the batches that could have been in flight when the broker stopped.
            for number in range(max(0, first - IN_FLIGHT), first + 20):
                assert await send(client, producer, number, size) == number
            if is_killed:
                host.kill()
    async with broker_client(host, settings) as client:
        assert len(await consume(client, "t")) == 300
