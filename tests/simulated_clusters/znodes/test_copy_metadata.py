"""`pykbroker copy-metadata` moves the cluster metadata to another store, and never overwrites existing metadata."""

from __future__ import annotations

from itertools import count

import pytest
import trio

from pykbroker.cli.storage.copy_metadata import copy
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.znodes import COPY_BEGUN
from pykbroker.errors import StartError
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_random
from tests.support.world.broker import broker_client
from tests.support.world.client import consume, produce
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.znode_client import znode_client
from tests.support.zk.subtree import read_subtree

DEFAULTS = BrokerConfig({})
ZOOKEEPER = "zk:2181"


async def data_below(cluster: Cluster, chroot: str = "") -> dict[str, bytes | None]:
    async with znode_client(cluster) as store:
        found = await read_subtree(store, chroot or "/", skip="/zookeeper")
    return {path.removeprefix(chroot): data for path, (data, _) in found.items() if path not in ("/", chroot)}


@on_cluster(UNLIMITED_RETENTION, brokers=1)
async def test_metadata_is_copied_from_zookeeper_to_a_directory_and_back(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", b"1")
    host = cluster.host(0)
    with pytest.raises(StartError, match="these brokers are running: 0"):
        await copy(ZOOKEEPER, "/data", host.world, DEFAULTS)
    await cluster.stop(0)
    with pytest.raises(StartError, match="zk:2181/nowhere: it contains no metadata"):
        await copy(f"{ZOOKEEPER}/nowhere", "/data", host.world, DEFAULTS)
    assert "with 1 topic to /data;" in await copy(ZOOKEEPER, "/data", host.world, DEFAULTS)
    with pytest.raises(StartError, match="/data/zk/version-2 already contains metadata"):
        await copy(ZOOKEEPER, "/data", host.world, DEFAULTS)
    async with broker_client(host, UNLIMITED_RETENTION) as client:
        assert await consume(client, "t") == [b"1"]
        await produce(client, "t", b"2")
        with pytest.raises(StartError, match="in use"):
            await copy("/data", f"{ZOOKEEPER}/again", host.world, DEFAULTS)
    with pytest.raises(StartError, match="/admin already exists"):
        await copy("/data", ZOOKEEPER, host.world, DEFAULTS)
    await copy("/data", f"{ZOOKEEPER}/again", host.world, DEFAULTS)
    async with broker_client(
        host, UNLIMITED_RETENTION | {"zookeeper.connect": f"{ZOOKEEPER}/again"}
    ) as client:
        assert await consume(client, "t") == [b"1", b"2"]


@on_cluster(brokers=1, delay_s=0.01)
async def test_interrupted_copy_can_be_repeated(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    await cluster.stop(0)
    world = cluster.host(0).world
    rng = seeded_random(1)
    await copy(ZOOKEEPER, "/kept", world, DEFAULTS)
    expected = await data_below(cluster)
    await copy("/kept", f"{ZOOKEEPER}/complete", world, DEFAULTS)
    complete = await data_below(cluster, "/complete")
    assert COPY_BEGUN not in complete
    assert {"/cluster/id", "/brokers/topics/t"} <= complete.keys()
    assert complete.items() <= expected.items()

    async def exists(path: str) -> bool:
        async with znode_client(cluster) as store:
            return await store.exists(path) is not None

    partial_copies = 0
    # Interrupt a copy during each of its round trips.
    for round_trips in count():
        chroot = f"/moved{round_trips}"
        with trio.move_on_after(0.005 + round_trips * 0.02) as first_attempt:
            await copy("/kept", ZOOKEEPER + chroot, world, DEFAULTS)
        if await exists(chroot + COPY_BEGUN):
            partial_copies += 1
            assert not await exists(f"{chroot}/cluster/id")
            # Interrupt the next attempt too, which begins by deleting the partial copy.
            with trio.move_on_after(rng.random()):
                await copy("/kept", ZOOKEEPER + chroot, world, DEFAULTS)
        # A copy that is interrupted after it has sent its last write is already complete.
        if not await exists(f"{chroot}/cluster/id"):
            await copy("/kept", ZOOKEEPER + chroot, world, DEFAULTS)
        assert await data_below(cluster, chroot) == complete
        if not first_attempt.cancelled_caught:
            break
    assert partial_copies >= 2  # One has only the marker, and one has znodes too.


@on_cluster(brokers=1)
async def test_broker_refuses_to_start_on_an_incomplete_copy(cluster: Cluster) -> None:
    async with znode_client(cluster) as store:
        await store.ensure_paths([f"/moved{COPY_BEGUN}"])
    with pytest.RaisesGroup(
        pytest.RaisesExc(StartError, match="copy-metadata"), allow_unwrapped=True, flatten_subgroups=True
    ):
        async with broker_client(cluster.world.host("new"), {"zookeeper.connect": f"{ZOOKEEPER}/moved"}):
            pass
    assert "/moved/cluster/id" not in await data_below(cluster)


@on_cluster(brokers=1)
async def test_copy_does_not_overwrite_a_cluster_that_started_on_an_incomplete_copy(cluster: Cluster) -> None:
    """Apache Kafka ignores the marker of an incomplete copy, and can start there."""
    await cluster.stop(0)
    world = cluster.host(0).world
    await copy(ZOOKEEPER, "/kept", world, DEFAULTS)
    await copy("/kept", f"{ZOOKEEPER}/moved", world, DEFAULTS)
    async with znode_client(cluster) as store:
        await store.create(f"/moved{COPY_BEGUN}", b"admin brokers cluster")
    before = await data_below(cluster, "/moved")
    with pytest.raises(StartError, match="/admin already exists"):
        await copy("/kept", f"{ZOOKEEPER}/moved", world, DEFAULTS)
    assert await data_below(cluster, "/moved") == before


@in_world()
async def test_each_kind_of_unusable_source_has_its_own_error(world: MemoryWorld) -> None:
    machine = world.host("a").world
    with pytest.raises(StartError, match="/nothing: it contains no metadata"):
        await copy("/nothing", "/there", machine, DEFAULTS)
    with pytest.raises(StartError, match="b:2181: cannot connect to any server"):
        await copy("b:2181", "/there", machine, DEFAULTS)
    machine.files.mkdir("/member/version-2")
    machine.files.atomic_write("/member/version-2/currentEpoch", b"3")
    with pytest.raises(StartError, match="one server of an ensemble"):
        await copy("/member", "/there", machine, DEFAULTS)
    assert not machine.files.exists("/there")


@on_cluster(brokers=1)
async def test_directory_with_a_separate_data_log_dir_is_rejected(cluster: Cluster) -> None:
    await cluster.stop(0)
    world = cluster.host(0).world
    for directory in "/ours", "/apache":
        await copy(ZOOKEEPER, directory, world, DEFAULTS)
    world.files.atomic_write("/ours/.dataLogDir", b"/logs")
    world.files.atomic_write("/apache/version-2/snapshot.0", b"")
    world.files.mkdir("/emptied")
    world.files.atomic_write("/emptied/.dataLogDir", b"/logs")
    for source, target in ("/ours", "/there"), ("/apache", "/there"), (ZOOKEEPER, "/emptied"):
        with pytest.raises(StartError, match="separate dataLogDir"):
            await copy(source, target, world, DEFAULTS)
    assert not world.files.exists("/there")
    assert not world.files.exists("/emptied/version-2")
