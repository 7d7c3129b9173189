"""The controller loses a response from the metadata store, or its session."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio

from pykbroker.errors import ApiError
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from zk.client import ClientStore
from zk.errors import ConnectionLoss
from zk.operations import SetData, Step


@pytest.mark.parametrize("server_lags", [False, True])
@on_cluster({"auto.leader.rebalance.enable": "false"})
async def test_elected_leader_is_announced_despite_a_lost_response(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, server_lags: bool
) -> None:
    await cluster.create_topic("t")
    await cluster.wait_until_in_sync("t")
    leader = await cluster.leader("t")
    preferred, other = cluster.others(leader)
    await cluster.reassign("t", preferred, other, leader)
    await trio.sleep(10)
    controller = cluster.brokers[cluster.controller]
    multi = controller.store.multi
    invisible_writes = []

    async def sync(_path: str = "/") -> None:
        while invisible_writes:
            await multi(invisible_writes.pop())

    async def lose_response(steps: Sequence[Step]) -> object:
        if not any(isinstance(each, SetData) and each.path.endswith("/state") for each in steps):
            return await multi(steps)
        invisible_writes.append(steps)
        if not server_lags:
            await sync()
        raise ConnectionLoss("/brokers/topics/t")

    monkeypatch.setattr(controller.store, "sync", sync)
    monkeypatch.setattr(controller.store, "multi", lose_response)
    with pytest.raises(ApiError):
        await controller.controller._rebalance_leaders(0)
    await cluster.wait_until(lambda: cluster.partition("t", known_by=other).leader == preferred, 10)


@on_cluster()
async def test_controller_with_a_new_session_writes_nothing_before_it_registers_again(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The store may hold an old backup that recovery from the logs is about to correct."""
    await cluster.create_topic("t")
    broker = cluster.brokers[cluster.controller]
    monkeypatch.setattr(broker.metadata_recovery, "detect_loss", trio.sleep_forever)
    session = broker.store.session_id
    assert isinstance(broker.store, ClientStore)
    broker.store.abandon_session()
    await cluster.wait_until(lambda: broker.store.session_id not in (0, session))
    with pytest.raises(ApiError, match="not the controller"):
        async with broker.controller._writer.change():
            pass
