"""Three nodes with process.roles=broker,controller tolerate the loss of any one, and recover from worse."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from itertools import product

import pytest
import trio

from pykbroker.assembly.broker import Broker
from pykbroker.cli.storage.recover import recover_topics
from pykbroker.errors import StartError
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import PATHS, create_broker, running_broker
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import NO_SETTINGS, in_world
from tests.support.world.voters import VotingCluster, on_voting_cluster
from zk.client import ClientStore
from zk.errors import ConnectionLoss

MAX_OUTAGE_S = 11  # KRaft's session timeout and two seconds.
IDS = (0, 1, 2)


@pytest.mark.parametrize("victim", IDS)
@on_voting_cluster()
async def test_writes_resume_promptly_after_a_node_is_killed(nodes: Cluster, victim: int) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"before")
    nodes.kill(victim)
    with trio.fail_after(MAX_OUTAGE_S):
        await nodes.produce("t", b"after")
    await nodes.create_topic("u", replicas=2)
    await nodes.start(victim)
    await nodes.wait_until_in_sync("t")
    assert await nodes.consume("t") == [b"before", b"after"]


@pytest.mark.parametrize("victim", IDS)
@on_voting_cluster()
async def test_isolated_node_leaves_the_isr_promptly_and_rejoins(nodes: Cluster, victim: int) -> None:
    """No connection is closed, so even the loss of the quorum leader is detected only by timeouts."""
    await nodes.create_topic("t")
    (other, *_) = (each for each in IDS if each != victim)
    nodes.isolate(victim)
    with trio.fail_after(MAX_OUTAGE_S):
        await nodes.wait_until(lambda: victim not in nodes.partition("t", known_by=other).isr)
    nodes.heal()
    with trio.fail_after(60):
        await nodes.wait_until_in_sync("t")


@on_voting_cluster()
async def test_delayed_connection_attempt_costs_a_broker_at_most_one_retry(nodes: Cluster) -> None:
    """The delayed handshake takes over the broker's session, as can happen after a network partition."""
    for broker, member in product(IDS, reversed(IDS)):
        client = nodes.brokers[broker].store
        assert isinstance(client, ClientStore)
        late = ClientStore(
            f"b{member}:9093",
            timeout_ms=client.timeout_ms,
            random_bytes=nodes.world.clock.random_bytes,
            connect=nodes.network.connect,
            session_credentials=client.session_credentials,
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(late.run)
            await late.exists("/")
            nursery.cancel_scope.cancel()
        with suppress(ConnectionLoss):
            await client.create(f"/{broker}-{member}")
        await client.create(f"/{broker}-{member}-again")


@pytest.mark.parametrize("victim", IDS)
@on_voting_cluster()
async def test_node_with_an_empty_disk_rejoins_the_quorum(nodes: Cluster, victim: int) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"before")
    nodes.kill(victim, disk=MemoryDisk())
    await nodes.produce("t", b"meanwhile")
    await nodes.start(victim)
    await nodes.wait_until_in_sync("t")
    nodes.kill((victim + 1) % 3)  # The quorum now needs the new disk.
    with trio.fail_after(MAX_OUTAGE_S):
        await nodes.produce("t", b"after")
    assert await nodes.consume("t") == [b"before", b"meanwhile", b"after"]


@on_voting_cluster()
async def test_nodes_that_are_killed_together_keep_all_data(nodes: Cluster) -> None:
    await nodes.create_topic("t", settings={"retention.bytes": "12345"})
    await nodes.produce("t", b"a")
    nodes.kill_all()
    await nodes.start(0, 2)
    await nodes.produce("t", b"b")
    assert nodes.brokers[0].metadata.image.topics["t"].config == {"retention.bytes": "12345"}
    assert await nodes.consume("t") == [b"a", b"b"]


class LegacyCluster(Cluster):
    """A cluster of an older release, in which only node 0 stores the metadata."""

    def new_broker(self, broker_id: int, overrides: Mapping[str, str] = NO_SETTINGS) -> Broker:
        given = {name: value for name, value in self.settings.items() if name != "zookeeper.connect"}
        given |= {"broker.id": str(broker_id), **overrides}
        if broker_id:
            given["zookeeper.connect"] = "b0:9093"
        return create_broker(self.host(broker_id), given, zookeeper_listen=None if broker_id else "b0:9093")


@in_world(delay_s=0.001)
async def test_quorum_adopts_the_metadata_of_a_legacy_cluster(world: MemoryWorld) -> None:
    async with trio.open_nursery() as nursery:
        legacy = LegacyCluster(world, nursery, **UNLIMITED_RETENTION)
        await legacy.start(0)
        await legacy.start(1, 2)
        await legacy.create_topic("t", settings={"retention.bytes": "12345"})
        await legacy.produce("t", b"a")
        await legacy.wait_until_in_sync("t")
        legacy.kill_all()
        nodes = VotingCluster(world, nursery, **UNLIMITED_RETENTION)
        with trio.move_on_after(60) as waiting:
            await nodes.start(1, 2)
        assert waiting.cancelled_caught, "two nodes without metadata formed a new cluster"
        for each in (1, 2):
            world.host(f"b{each}").kill()
        nursery.cancel_scope.cancel()
    async with trio.open_nursery() as nursery:
        nodes = VotingCluster(world, nursery, **UNLIMITED_RETENTION)
        await nodes.start(*IDS)
        await nodes.wait_until_in_sync("t")
        assert nodes.brokers[2].metadata.image.topics["t"].config == {"retention.bytes": "12345"}
        assert await nodes.consume("t") == [b"a"]
        nodes.kill(0)
        with trio.fail_after(MAX_OUTAGE_S):
            await nodes.produce("t", b"b")
        nursery.cancel_scope.cancel()


@in_world(delay_s=0.001)
async def test_standalone_broker_grows_into_a_three_node_quorum(world: MemoryWorld) -> None:
    async with trio.open_nursery() as nursery:
        standalone = Cluster(world, nursery, **UNLIMITED_RETENTION, **{"zookeeper.connect": ""})
        await standalone.start(0)
        await standalone.create_topic("t", replicas=1)
        await standalone.produce("t", b"a")
        await standalone.stop(0)
        nodes = VotingCluster(world, nursery, **UNLIMITED_RETENTION)
        await nodes.start(*IDS)
        assert await nodes.consume("t") == [b"a"]
        await nodes.create_topic("u")
        nursery.cancel_scope.cancel()


def without_metadata(disk: MemoryDisk) -> MemoryDisk:
    """Return a copy of the disk without its metadata directory."""
    kept = {path: data for path, data in disk.contents().items() if not path.startswith(PATHS.store_dir)}
    return MemoryDisk.from_contents(kept)


@on_voting_cluster()
async def test_metadata_lost_on_all_nodes_is_recovered_from_the_logs(nodes: Cluster) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"a")
    await trio.sleep(120)  # Each broker writes its copy of the metadata.
    for each in IDS:
        nodes.kill(each, disk=without_metadata(nodes.host(each).disk))
    await nodes.start(*IDS)
    assert await nodes.consume("t") == [b"a"]


@pytest.mark.slower(keep=1)
@on_voting_cluster()
@pytest.mark.parametrize("empty", IDS)
async def test_cluster_id_setting_recovers_from_losing_all_metadata_and_one_nodes_logs(
    nodes: Cluster, empty: int
) -> None:
    """The procedure is in docs/cluster/failures.md."""
    await nodes.create_topic("t")
    await nodes.produce("t", b"a")
    await trio.sleep(120)  # Each broker writes its copy of the metadata.
    nodes.settings["pykbroker.cluster.id"] = nodes.brokers[0].metadata.image.cluster_id
    for each in IDS:
        nodes.kill(each, disk=MemoryDisk() if each == empty else without_metadata(nodes.host(each).disk))
    await nodes.start(*IDS)
    await nodes.wait_until_in_sync("t")
    assert await nodes.consume("t") == [b"a"]


@on_voting_cluster()
async def test_data_survives_the_loss_of_two_of_three_disks(nodes: Cluster) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"a")
    for each in IDS:
        nodes.kill(each, disk=MemoryDisk() if each else None)
    await nodes.start(*IDS)
    await nodes.wait_until_in_sync("t")
    assert await nodes.consume("t") == [b"a"]


@in_world(delay_s=0.001)
async def test_leftover_standalone_metadata_is_not_adopted(world: MemoryWorld) -> None:
    """The leftover metadata can have more transactions than the cluster's."""
    async with trio.open_nursery() as nursery:
        standalone = Cluster(world, nursery, **UNLIMITED_RETENTION, **{"zookeeper.connect": ""})
        await standalone.start(1)
        for number in range(100):
            await standalone.create_topic(f"old-{number}", replicas=1)
        await standalone.stop(1)
        leftovers = {
            path: data
            for path, data in standalone.host(1).disk.contents().items()
            if path.startswith("/data/zk")
        }
        world.host("b1").kill(MemoryDisk.from_contents(leftovers))
        legacy = LegacyCluster(world, nursery, **UNLIMITED_RETENTION)
        await legacy.start(0)
        await legacy.start(1, 2)
        await legacy.create_topic("t")
        await trio.sleep(120)  # Each broker writes its copy of the metadata.
        legacy.kill_all()
        nodes = VotingCluster(world, nursery, **UNLIMITED_RETENTION)
        await nodes.start(*IDS)
        assert nodes.brokers[1].metadata.image.topics.keys() == {"t"}
        nursery.cancel_scope.cancel()


@on_voting_cluster()
async def test_former_voter_starts_standalone_only_after_recover(nodes: Cluster) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"before")
    for each in IDS:
        await nodes.stop(each)
    host = nodes.host(0)
    with pytest.raises(StartError, match="one of several voters"):
        create_broker(host)
    await recover_topics(PATHS, host.world)
    async with running_broker(host) as broker:
        assert "t" in broker.metadata.image.topics


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("victim", IDS)
@on_voting_cluster()
async def test_clock_jump_on_any_node_expires_no_records(nodes: Cluster, victim: int) -> None:
    settings = {"retention.ms": "1800000", "message.timestamp.type": "LogAppendTime"}
    await nodes.create_topic("t", replicas=1, settings=settings)
    await nodes.reassign("t", victim)
    await nodes.wait_until(lambda: nodes.partition("t").replicas == (victim,))
    await nodes.produce("t", b"young")
    clock = nodes.brokers[victim].clock
    assert isinstance(clock, VirtualClock)
    clock.set(clock.now_ms() + 3_600_000)
    await trio.sleep(400)
    assert await nodes.consume("t") == [b"young"]
