"""The store has done what the controller wrote, and its answer is lost."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio

from pykbroker.errors import ApiError
from tests.world.cluster import Cluster
from tests.world.in_memory import on_cluster
from zk.errors import ConnectionLoss
from zk.operations import SetData, Step


@on_cluster({"auto.leader.rebalance.enable": "false"})
async def test_brokers_hear_soon_of_a_leader_that_was_elected_so(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create("t")
    await cluster.until_in_sync("t")
    leader = await cluster.leader("t")
    preferred, other = cluster.others(leader)
    await cluster.move("t", preferred, other, leader)
    await trio.sleep(10)
    controller = cluster.brokers[cluster.controller]
    multi = controller.store.multi

    async def unanswered(steps: Sequence[Step]) -> object:
        answer = await multi(steps)
        if any(isinstance(each, SetData) and each.path.endswith("/state") for each in steps):
            raise ConnectionLoss("/brokers/topics/t")
        return answer

    monkeypatch.setattr(controller.store, "multi", unanswered)
    with pytest.raises(ApiError):
        await controller.controller.leaders.balance(0)
    await cluster.until(lambda: cluster.partition("t", known_by=other).leader == preferred, 10)
