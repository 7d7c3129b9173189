"""A cluster whose name server is slow, fails or gives former addresses, and what its probes then report."""

import socket

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.scraping import get
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from tests.support.world.voters import on_voting_cluster
from zk.data import KeeperState

METRICS = {"pykbroker.metrics.listen": "0.0.0.0:9308"}
HOSTS = "b0", "b1", "b2"


async def probe(nodes, node, path):
    """Probe a node by its address, as Kubernetes does."""
    return await get(nodes.world.network.host(f"b{node}"), "127.0.0.1", path)


async def wait_for(nodes, path, *ids):
    with trio.fail_after(60):
        while {(await probe(nodes, each, path)).status for each in ids} != {200}:  # noqa: ASYNC110 - virtual time
            await trio.sleep(0.2)


@pytest.mark.parametrize("fault", ["slow", "failing"])
@on_voting_cluster(METRICS)
async def test_quorum_leader_is_replaced_without_the_name_server(nodes, fault):
    await nodes.create_topic("t")
    await wait_for(nodes, "/health", 0, 1, 2)
    if fault == "slow":
        nodes.world.network.lookup_s |= dict.fromkeys(HOSTS, 5)
    else:
        nodes.world.network.lookup_errors |= dict.fromkeys(HOSTS, socket.EAI_AGAIN)
    await trio.sleep(60)
    page = await probe(nodes, 0, "/health")
    assert page.status == (200 if fault == "slow" else 503)
    assert page.text.count("the lookup of b1") == 1
    leader = nodes.quorum_leader
    with trio.fail_after(3):
        await nodes.stop(leader)
        await nodes.produce("t", b"a")
        await nodes.wait_until(lambda: nodes.quorum_leader is not None and nodes.controller in nodes.brokers)


@on_voting_cluster(METRICS, start=())
async def test_new_cluster_forms_with_slow_lookups(nodes):
    nodes.world.network.lookup_s |= dict.fromkeys(HOSTS, 10)
    await nodes.start(0, 1, 2)
    await wait_for(nodes, "/in-sync", 0, 1, 2)


@on_voting_cluster(METRICS)
async def test_node_that_cannot_join_names_the_lookup(nodes, caplog):
    nodes.kill(0)
    nodes.world.network.lookup_errors["b0"] = socket.EAI_AGAIN
    async with trio.open_nursery() as nursery:
        nursery.start_soon(nodes.start, 0)
        await trio.sleep(20)
        assert "the lookup of b1 failed" in (await probe(nodes, 0, "/health")).text
        assert "b1:9093: the lookup of b1 failed" in caplog.text
        nodes.heal()


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("has_topic", [True, False])
@pytest.mark.parametrize("moved", range(3))
@on_voting_cluster(METRICS)
async def test_node_with_a_stale_name_is_ready_but_not_in_sync(nodes, moved, has_topic):
    if has_topic:
        await nodes.create_topic("t", partitions=3)
    await nodes.stop(moved)
    await wait_for(nodes, "/in-sync", *nodes.others(moved))
    network = nodes.world.network
    network.stale_addresses[f"b{moved}"] = network.move(f"b{moved}")
    await nodes.start(moved)
    for _ in range(5):
        assert (await probe(nodes, moved, "/ready")).status == 200
        assert (await probe(nodes, moved, "/in-sync")).status == 503
    nodes.heal()
    await wait_for(nodes, "/in-sync", 0, 1, 2)


@on_voting_cluster(METRICS | {"leader.imbalance.check.interval.seconds": "2"})
async def test_node_with_a_stale_name_gets_no_leadership_back(nodes):
    await nodes.create_topic("t")
    preferred, network = await nodes.leader("t"), nodes.world.network
    await nodes.stop(preferred)
    network.stale_addresses[f"b{preferred}"] = network.move(f"b{preferred}")
    await nodes.start(preferred)
    await trio.sleep(30)
    partition = nodes.partition("t", known_by=nodes.others(preferred)[0])
    assert preferred in partition.isr
    assert partition.leader != preferred
    nodes.heal()
    await nodes.wait_until(lambda: nodes.partition("t").leader == preferred)


@on_voting_cluster({"leader.imbalance.check.interval.seconds": "20"})
async def test_leader_rebalance_waits_for_a_follower_with_a_stale_name(nodes, caplog):
    """That follower could not learn of the new leader, which would then wait for it to commit a write."""
    caplog.set_level("INFO")
    controller = nodes.controller
    preferred, moved = nodes.others(controller)
    await create_topic_on(nodes, "t", preferred, controller, moved)
    await nodes.stop(preferred)
    await nodes.start(preferred)
    await nodes.stop(moved)
    network = nodes.world.network
    network.stale_addresses[f"b{moved}"] = network.move(f"b{moved}")
    await nodes.start(moved)
    await nodes.wait_until(lambda: len(nodes.partition("t", known_by=controller).isr) == 3)
    assert nodes.partition("t", known_by=controller).leader == controller

    for _ in range(30):
        with trio.fail_after(1):
            await nodes.produce("t", b"a")
        await trio.sleep(1)
    assert f"election of 1 partitions: this controller has not reached brokers [{moved}]" in caplog.text
    nodes.heal()
    await nodes.wait_until(lambda: nodes.partition("t").leader == preferred)


@on_voting_cluster(METRICS)
async def test_node_outside_an_isr_is_not_in_sync(nodes):
    await nodes.create_topic("t")
    leader = await nodes.leader("t")
    follower = nodes.others(leader)[0]
    disk = nodes.host(follower).disk
    await nodes.stop(follower)
    await nodes.produce("t", b"a" * 500_000)
    disk.capacity = disk.used_bytes + 400_000
    await nodes.start(follower)
    await trio.sleep(10)
    assert "ISR lacks this broker: 1, such as t-0" in (await probe(nodes, follower, "/in-sync")).text
    await wait_for(nodes, "/in-sync", *nodes.others(follower))


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("returning", [(0, 1, 2), (0, 1)])
@on_voting_cluster(METRICS)
async def test_nodes_are_in_sync_after_a_full_outage(nodes, returning):
    await nodes.create_topic("t", partitions=3)
    for node in range(3):
        nodes.kill(node)
    await nodes.start(*returning)
    await wait_for(nodes, "/in-sync", *returning)


@pytest.mark.parametrize("restarts", [False, True])
@in_world(delay_s=0.001, within_s=900)
async def test_empty_store_is_accepted_only_at_a_confirmed_address(world, restarts):
    async with trio.open_nursery() as nursery:
        cluster = Cluster(world, nursery)
        await cluster.start_store()
        await cluster.start(0)
        await cluster.create_topic("t", replicas=1)
        if restarts:
            await cluster.stop(0)
        cluster.kill_store(MemoryDisk())
        if restarts:
            nursery.start_soon(cluster.start, 0)
        await trio.sleep(1)
        world.network.lookup_errors["b0"] = socket.EAI_NONAME
        await cluster.start_store()
        nodes = cluster._database.tree.nodes
        paths = set(nodes)
        await trio.sleep(40)
        assert set(nodes) == paths
        cluster.heal()
        await cluster.wait_until(lambda: "/brokers/topics/t" in nodes)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("chroot", ["", "/kafka"])
@in_world(delay_s=0.001, within_s=900)
async def test_own_store_is_accepted_without_the_name_server(world, chroot):
    async with trio.open_nursery() as nursery:
        cluster = Cluster(world, nursery)
        cluster.settings["zookeeper.connect"] += chroot
        await cluster.start_store()
        await cluster.start(0)
        store = cluster.brokers[0].metadata_store.store
        session_id = store.session_id
        world.network.lookup_errors["b0"] = socket.EAI_NONAME
        cluster.kill_store()
        await trio.sleep(1)
        await cluster.start_store()
        await trio.sleep(2)
        assert (store.state, store.session_id) == (KeeperState.SYNC_CONNECTED, session_id)

        world.network.cut("b0", "zk")
        await trio.sleep(60)
        cluster.heal()
        world.network.lookup_errors["b0"] = socket.EAI_NONAME
        await cluster.wait_until(lambda: store.state is KeeperState.SYNC_CONNECTED)
        assert store.session_id != session_id
        nursery.cancel_scope.cancel()
