"""The copy of the cluster metadata that each broker keeps in its log directories."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
import trio

from pykbroker.core.cluster.znodes import topic_path
from pykbroker.log.directories import metadata_copy
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import running_broker
from tests.support.world.client import connect, create_topic
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world, on_cluster


@on_cluster(brokers=1)
async def test_shutdown_waits_for_a_running_write_of_the_copy(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both the running write and the final one use the same file."""
    writing: list[bool] = []

    async def run_slowly(work: Callable[..., Any], *arguments: Any, limiter: Any = None) -> Any:
        if work is metadata_copy.read_count:
            return work(*arguments)
        writing.append(True)
        assert len(writing) == 1, "two writes overlap"
        await trio.sleep(1)
        writing.pop()
        return work(*arguments)

    await cluster.create_topic("t", replicas=1)
    broker = cluster.brokers[0]
    monkeypatch.setattr(broker.world.threads, "run", run_slowly)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.metadata_recovery.update_local_copy)
        await trio.sleep(0.5)
        nursery.start_soon(broker.metadata_recovery.finish)


@in_world()
async def test_broker_that_hosts_the_store_does_not_mistake_it_for_outdated(world: MemoryWorld) -> None:
    """It compares its copy with the current metadata, and not with the metadata at startup."""
    host = world.host("b0")
    async with (
        running_broker(host, zookeeper_listen="b0:2181") as broker,
        await connect(world, "b0") as client,
    ):
        registered = broker.registration.last_epoch
        for topic in ("t", "u", "v"):
            await create_topic(client, topic)
            await trio.sleep(100)
        assert broker.registration.last_epoch == registered


@on_cluster(brokers=1)
async def test_slow_write_of_the_copy_does_not_postpone_the_next_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run_slowly(work: Callable[..., Any], *arguments: Any, limiter: Any = None) -> Any:
        await trio.sleep(1)
        return work(*arguments)

    broker = cluster.brokers[0]
    monkeypatch.setattr(broker.world.threads, "run", run_slowly)
    for topic in ("t", "u", "v"):
        await cluster.create_topic(topic, replicas=1)
        await trio.sleep(10)
        assert topic_path(topic) in metadata_copy.read(broker.log_dirs.files, broker.log_dirs.paths).znodes


@on_cluster(brokers=1)
async def test_shutdown_writes_the_copy_despite_a_slow_store(cluster: Cluster) -> None:
    """Otherwise a broker can mistake outdated metadata for current, as the simulation found."""
    await trio.sleep(100)
    await cluster.create_topic("t", replicas=1)
    cluster.world.network.delay = lambda start, end: 0.4
    log_dirs = cluster.brokers[0].log_dirs
    await cluster.stop(0)
    assert topic_path("t") in metadata_copy.read(log_dirs.files, log_dirs.paths).znodes
