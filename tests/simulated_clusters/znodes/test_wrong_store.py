"""A broker refuses to start if `zookeeper.connect` does not name the store that has its current metadata."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from pykbroker.cli.storage.recover import recover_topics
from pykbroker.config.broker import BrokerConfig
from pykbroker.errors import StartError
from pykbroker.log.directories.metadata_copy import ChangeCount, MetadataCopy
from pykbroker.server.cluster.broker_stores import open_database, serve_znodes
from pykbroker.server.znode_recovery.wrong_store import check_same_store, is_different_store
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.broker import create_broker
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster

AT_ENSEMBLE = "was last at zk:2181; use that address"
IN_BROKER = "was last in the broker itself; remove the setting"


@pytest.mark.parametrize(
    ("copy", "connect", "expected"),
    [
        (MetadataCopy(ChangeCount(1, "notes"), servers="a:2181,b"), "b:2181,c:2181", False),
        (MetadataCopy(ChangeCount(1, "notes"), servers="a:2181"), "b:2181", True),
        (MetadataCopy(ChangeCount(1, "notes"), servers="a:2181/kafka"), "a:2181", True),
        # `pykbroker cluster` uses a different port for the store each time.
        (MetadataCopy(ChangeCount(1, "notes"), servers="127.0.0.1:39225"), "127.0.0.1:37057", False),
        (MetadataCopy(ChangeCount(1, "notes"), servers="[::1]:39225"), "localhost:37057", False),
        (MetadataCopy(ChangeCount(1, "notes"), servers="localhost:2181"), "localhost:2182", True),
        (MetadataCopy(ChangeCount(1, "notes"), servers="a:39225"), "a:37057", True),
        (MetadataCopy(ChangeCount(1, "notes"), servers="a:2181"), "", True),
        (MetadataCopy(ChangeCount(1, "notes")), "b:2181", False),  # An older release wrote this copy.
        (MetadataCopy(ChangeCount(1, "transactions")), "", False),
        (MetadataCopy(ChangeCount(1, "transactions")), "b:2181", True),
    ],
)
def test_is_different_store_compares_addresses(copy: MetadataCopy, connect: str, expected: bool) -> None:
    assert is_different_store(copy, connect) is expected


def test_error_of_a_new_voter_names_the_quorum_and_the_metadata_directory() -> None:
    copy = MetadataCopy(ChangeCount(1, "transactions"), {"/brokers/topics/t": b"{}"})
    with pytest.raises(
        StartError, match=r"^the controller quorum at a:9093,b:9093: .* metadata.log.dir"
    ) as raised:
        check_same_store(copy, "a:9093,b:9093", is_quorum=True)
    assert "zookeeper.connect" not in str(raised.value)


def config_of(settings: dict[str, str]) -> BrokerConfig:
    return BrokerConfig({"broker.id": "0", "listeners": "PLAINTEXT://b0:9092"} | settings)


async def check_startup_fails(
    cluster: Cluster, settings: dict[str, str], fix: str, broker_id: int = 0
) -> None:
    """Check that startup fails with these settings, and that the error names the fix."""
    broker = create_broker(cluster.host(broker_id), {"broker.id": str(broker_id), **settings}, cluster.paths)
    with trio.fail_after(60), pytest.raises(ExceptionGroup) as failure:
        await broker.run(lambda: None)
    assert failure.group_contains(StartError, match=fix)


@asynccontextmanager
async def second_store(cluster: Cluster, disk: MemoryDisk | None = None) -> AsyncIterator[dict[str, str]]:
    """Run a second metadata store, and yield the setting that selects it."""
    host = cluster.world.host("other")
    if disk is not None:
        host.kill(disk)
    database = open_database("/data", host.world, "always")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(database.run)
        port = host.world.network.listen("other", 2181)
        nursery.start_soon(serve_znodes, database, port, host.world)
        yield {"zookeeper.connect": "other:2181"}
        nursery.cancel_scope.cancel()


@on_cluster(UNLIMITED_RETENTION)
async def test_broker_does_not_fork_its_cluster_in_another_store(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await cluster.stop(2)
    await cluster.create_topic("later", replicas=2)
    # Start broker 2 with another, empty store, and then standalone.
    async with second_store(cluster) as elsewhere:
        for settings in (elsewhere, {}):
            await check_startup_fails(cluster, settings, AT_ENSEMBLE, 2)
    # With the correct setting, nothing has changed.
    await cluster.start(2)
    await cluster.wait_until_in_sync("t")
    assert "later" in cluster.brokers[2].metadata.image.topics
    assert await cluster.consume("t") == [b"1"]


@on_cluster(UNLIMITED_RETENTION)
async def test_recover_on_one_broker_adopts_the_new_store(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    for each in range(3):
        await cluster.stop(each)
    # The store is lost and replaced by one at another address.
    async with second_store(cluster) as elsewhere:
        cluster.settings |= elsewhere
        (report,) = await recover_topics(cluster.paths, cluster.host(0).world, config_of(cluster.settings))
        assert report.startswith("t: recovered")
        await cluster.start(0, 1, 2)
        await cluster.wait_until_in_sync("t")
        assert await cluster.consume("t") == [b"1"]
        cluster.kill_all()


@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_recover_adopts_the_new_store(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", b"1")
    await cluster.stop(0)
    # Convert the broker to standalone.
    (report,) = await recover_topics(cluster.paths, cluster.host(0).world, config_of(UNLIMITED_RETENTION))
    assert report.startswith("t: recovered")
    cluster.settings = UNLIMITED_RETENTION
    await cluster.start(0)
    assert await cluster.consume("t") == [b"1"]


@pytest.mark.parametrize(("is_standalone", "fix"), [(False, AT_ENSEMBLE), (True, IN_BROKER)])
@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_abandoned_store_deletes_no_topic(cluster: Cluster, is_standalone: bool, fix: str) -> None:
    """The broker has used both ZooKeeper and its embedded store. It is then started with the older of the two."""
    latest, former = (
        (UNLIMITED_RETENTION, cluster.settings) if is_standalone else (cluster.settings, UNLIMITED_RETENTION)
    )
    world = cluster.host(0).world
    await cluster.create_topic("t", replicas=1)
    await cluster.stop(0)
    if not is_standalone:
        await recover_topics(cluster.paths, world, config_of(former))
    await recover_topics(cluster.paths, world, config_of(latest))
    cluster.settings = latest
    await cluster.start(0)
    await cluster.create_topic("later", replicas=1)
    await cluster.produce("later", b"1")
    await cluster.stop(0)
    await check_startup_fails(cluster, former, fix)
    await cluster.start(0)
    assert await cluster.consume("later") == [b"1"]
    # After `recover`, the broker accepts that store and keeps its topics.
    await cluster.stop(0)
    await recover_topics(cluster.paths, world, config_of(former))
    cluster.settings = former
    await cluster.start(0)
    assert await cluster.consume("later") == [b"1"]


@pytest.mark.parametrize("was_killed", [True, False])
@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_copied_metadata_moves_in_both_directions(cluster: Cluster, was_killed: bool) -> None:
    """This follows docs/cluster/migration.md. Startup fails only if the metadata is not copied back.

    After a kill, the copied files still contain the broker's session.
    """
    host, at_ensemble = cluster.host(0), cluster.settings
    await cluster.create_topic("t", replicas=1)
    if was_killed:
        cluster.kill(0)
    else:
        await cluster.stop(0)
    for path, data in cluster.world.host("zk").disk.contents().items():
        if path.startswith("/data/version-2/"):
            moved = path.replace("/data/", "/data/zk/")
            host.disk.mkdir(moved.rpartition("/")[0])
            host.disk.atomic_write(moved, data)
    cluster.settings = UNLIMITED_RETENTION
    await cluster.start(0)
    await cluster.create_topic("later", replicas=1)
    await cluster.produce("later", b"1")
    await cluster.stop(0)
    await check_startup_fails(cluster, at_ensemble, IN_BROKER)
    own = {path.replace("/data/zk/", "/data/"): data for path, data in host.disk.contents().items()}
    cluster.kill_store(MemoryDisk.from_contents({path: own[path] for path in own if "/version-2/" in path}))
    await cluster.start_store()
    cluster.settings = at_ensemble
    await cluster.start(0)
    assert await cluster.consume("later") == [b"1"]


@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_repeatedly_rebuilt_stores_are_distinguished(cluster: Cluster) -> None:
    """The broker is killed before it writes a copy of the metadata in ZooKeeper."""
    shared = cluster.settings
    for settings in (UNLIMITED_RETENTION, shared, UNLIMITED_RETENTION):
        cluster.kill(0)
        await recover_topics(cluster.paths, cluster.host(0).world, config_of(settings))
        cluster.settings = settings
        await cluster.start(0)
    await cluster.create_topic("later", replicas=1)
    await cluster.stop(0)
    await check_startup_fails(cluster, shared, IN_BROKER)


@on_cluster(UNLIMITED_RETENTION)
async def test_broker_rejects_its_previous_ensemble_after_a_move(cluster: Cluster) -> None:
    """The other brokers use the new ensemble, and would not see what this broker acknowledges."""
    await cluster.create_topic("t")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("later")
    await cluster.stop(2)
    # The ensemble moves to other servers, while the old servers are started again too.
    async with second_store(cluster, backup) as elsewhere:
        await check_startup_fails(cluster, elsewhere, AT_ENSEMBLE, 2)
