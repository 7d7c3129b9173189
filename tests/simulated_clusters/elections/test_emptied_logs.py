"""A log that retention or DeleteRecords has emptied is compared with its replicas by where it ends."""

from __future__ import annotations

import pytest
import trio

from tests.support.world.admin import create_topic_on, delete_records
from tests.support.world.cluster import NO_FLUSHES, UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster

SETTINGS = UNLIMITED_RETENTION | {
    "auto.leader.rebalance.enable": "false",
    "log.retention.check.interval.ms": "1000",
}
CHECKPOINTS_S = 70


def cut_power(cluster: Cluster, broker_id: int) -> None:
    cluster.host(broker_id).crash()
    cluster.kill(broker_id)


async def empty_and_flush(cluster: Cluster, broker_id: int, has_epochs: bool) -> None:
    """Delete all records. Without `has_epochs`, the broker's files are then those of version 1.1.0."""
    assert await delete_records(cluster, "t") == 0
    await trio.sleep(CHECKPOINTS_S)
    await cluster.stop(broker_id)
    if not has_epochs:
        cluster.host(broker_id).disk.atomic_write("/data/log/t-0/leader-epoch-checkpoint", b"0\n0\n")


@pytest.mark.parametrize("has_epochs", [True, False])
@on_cluster(SETTINGS | NO_FLUSHES)
async def test_emptied_log_loses_to_a_replica_with_later_records(cluster: Cluster, has_epochs: bool) -> None:
    emptied, complete = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", emptied, complete)
    await cluster.produce("t", b"deleted")
    await empty_and_flush(cluster, emptied, has_epochs)
    await cluster.start(emptied)
    await cluster.wait_until(lambda: cluster.isr("t") == {emptied, complete})
    await cluster.produce("t", b"a", b"b")
    # The emptied log becomes the only candidate, and then loses all that it has not flushed.
    await cluster.stop(complete)
    await cluster.produce("t", b"only on one replica")
    cut_power(cluster, emptied)
    await cluster.start(emptied, complete)
    assert await cluster.leader("t") == complete
    await cluster.wait_until(lambda: cluster.isr("t") == {emptied, complete})
    assert await cluster.consume("t", 1) == [b"a", b"b"]


@pytest.mark.parametrize("has_epochs", [True, False])
@on_cluster(SETTINGS)
async def test_emptied_log_beats_an_outdated_replica(cluster: Cluster, has_epochs: bool) -> None:
    emptied, outdated = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", outdated, emptied)
    await cluster.produce("t", b"a")
    await cluster.stop(outdated)
    await cluster.produce("t", b"b", b"c")
    await empty_and_flush(cluster, emptied, has_epochs)
    await cluster.start(emptied)
    cut_power(cluster, emptied)
    await cluster.start(emptied, outdated)
    assert await cluster.produce("t", b"d") == 3
    await cluster.wait_until(lambda: cluster.isr("t") == {emptied, outdated})
    assert await cluster.consume("t", 3) == [b"d"]
