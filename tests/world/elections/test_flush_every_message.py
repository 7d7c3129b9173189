"""With flush.messages=1, what is acknowledged survives a power cut of the whole cluster, whoever leads after it."""

from __future__ import annotations

import random

import pytest

from tests.world.cluster import KEEPS_ALL, Cluster
from tests.world.in_memory import on_cluster

SETTINGS = KEEPS_ALL | {"log.flush.interval.messages": "1"}


@pytest.mark.parametrize("seed", range(6))
@on_cluster(SETTINGS, delay_s=0.001)
async def test_all_machines_lose_power_at_once(cluster: Cluster, seed: int) -> None:
    dice = random.Random(seed)
    await cluster.create("t")
    # Records are acknowledged.
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce("t", value)
    # All lose power, and come back in any order.
    order = dice.sample(sorted(cluster.brokers), 3)
    for each in order:
        cluster.kill(each, dice)
    for each in order:
        await cluster.start(each)
    assert await cluster.values("t") == values
