"""An isolated or suspended leader stops acknowledging writes once it may have been replaced, and rejoins later."""

from __future__ import annotations

import trio

from pykbroker.testing.simulated.sockets import MemoryTransport
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_random
from tests.support.world.admin import create_topic_led_by
from tests.support.world.client import batch_of
from tests.support.world.cluster import NO_CRASH_DETECTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.znode_client import znode_client
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic


async def produce_once(cluster: Cluster, broker_id: int, topic: str, acks: int = 1) -> ErrorCode:
    partition = await cluster.send_batch(broker_id, topic, batch_of(b"v"), acks=acks, timeout_ms=2_000)
    return ErrorCode(partition.error_code)


@on_cluster(NO_CRASH_DETECTION, delay_s=0.001)
async def test_isolated_leader_steps_down_and_rejoins(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    # The leader keeps leading while its session is valid.
    leader = await cluster.leader("t")
    cluster.isolate(leader)
    await trio.sleep(5)
    assert await produce_once(cluster, leader, "t") == ErrorCode.NONE, "the session is still valid"
    # After the session has expired, another broker leads.
    await trio.sleep(8)
    assert await produce_once(cluster, leader, "t") == ErrorCode.NOT_LEADER_OR_FOLLOWER
    others = cluster.others(leader)
    await cluster.wait_until(lambda: cluster.partition("t", known_by=others[0]).leader in others)
    # The old leader rejoins as a follower.
    cluster.heal()
    await cluster.wait_until_in_sync("t")
    assert await produce_once(cluster, await cluster.leader("t"), "t", acks=-1) == ErrorCode.NONE


@in_world(delay_s=0.001)
async def test_isolated_leader_uses_the_negotiated_session_timeout(world: MemoryWorld) -> None:
    settings = {"zookeeper.session.timeout.ms": "120000", "auto.leader.rebalance.enable": "false"}
    async with Cluster.running(world, **settings) as cluster:
        controller = cluster.controller
        topic = await create_topic_led_by(cluster, *cluster.others(controller))
        leader = await cluster.leader(topic)
        # Isolate the leader until it is replaced.
        cluster.isolate(leader)
        others = cluster.brokers[controller].metadata
        await cluster.wait_until(
            lambda: others.image.topics[topic].partitions[0].leader != leader, seconds=100
        )
        for _ in range(20):
            assert await produce_once(cluster, leader, topic) != ErrorCode.NONE, "this write would be lost"
        assert await produce_once(cluster, leader, topic) == ErrorCode.NOT_LEADER_OR_FOLLOWER


@on_cluster({"zookeeper.session.timeout.ms": "1000"})
async def test_restarted_broker_waits_for_a_session_timeout_that_the_server_raised(
    cluster: Cluster,
) -> None:
    """The broker has lost its session file, so it cannot close the old session itself."""
    assert cluster.brokers[1].store.lives_until > trio.current_time() + 2, "the server grants 4 s"
    cluster.kill(1)
    cluster.host(1).world.files.unlink("/data/zk.session")
    with trio.fail_after(20):
        await cluster.start(1)


@on_cluster(delay_s=0.001)
async def test_startup_waits_for_an_old_session_that_a_delayed_request_extends(
    cluster: Cluster,
) -> None:
    """The simulation found a startup failure in this scenario."""
    victim = cluster.others(cluster.controller)[0]
    timeout_s = int(cluster.settings["zookeeper.session.timeout.ms"]) / 1000
    await cluster.brokers[victim].store.exists("/")
    for each in list(cluster.world.network.sources.values()):
        if isinstance(each, MemoryTransport) and (each.owner.host_name, each.peer_host) == (
            f"b{victim}",
            "zk",
        ):
            each.stall(0.9 * timeout_s)
    with trio.move_on_after(0.01):
        await cluster.brokers[victim].store.exists("/")
    cluster.host(victim).disk.open("/data/zk.session").fsync()
    cluster.host(victim).disk.sync_directory("/data")
    cluster.kill(victim, seeded_random(1))
    await cluster.start(victim)


@on_cluster(delay_s=0.001)
async def test_leader_with_a_deleted_registration_acknowledges_only_committed_records(
    cluster: Cluster,
) -> None:
    """Its session is still valid, and the controller's requests do not reach it."""
    await cluster.create_topic("t")
    leader = await cluster.move_leader_off_controller("t")
    for other in cluster.others(leader):
        cluster.block_link(leader, other)
    async with znode_client(cluster) as store:
        await store.delete(f"/brokers/ids/{leader}")
    await trio.sleep(1)
    assert await produce_once(cluster, leader, "t") != ErrorCode.NONE


@on_cluster(delay_s=0.001)
async def test_writes_continue_during_a_metadata_store_outage(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    # No broker reaches the metadata store for ten minutes.
    leader = await cluster.leader("t")
    for each in cluster.brokers:
        cluster.block_link("zk", each)
    for _ in range(10):
        await trio.sleep(60)
        assert await produce_once(cluster, leader, "t", acks=-1) == ErrorCode.NONE
    cluster.heal()
    await trio.sleep(30)
    await cluster.wait_until_in_sync("t")
    assert await produce_once(cluster, await cluster.leader("t"), "t", acks=-1) == ErrorCode.NONE


@on_cluster()
async def test_isolated_only_replica_keeps_leading(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    leader = await cluster.leader("t")
    cluster.isolate(leader)
    await trio.sleep(600)
    assert await produce_once(cluster, leader, "t") == ErrorCode.NONE
    cluster.heal()
    await trio.sleep(30)
    assert await cluster.leader("t") == leader
    assert await produce_once(cluster, leader, "t") == ErrorCode.NONE


@on_cluster({"auto.leader.rebalance.enable": "false"}, delay_s=0.001)
async def test_resumed_leader_acknowledges_no_write_that_is_later_lost(cluster: Cluster) -> None:
    """It processes the queued requests as soon as it resumes, before it learns of the new leader."""
    await cluster.create_topic("t")
    leader = await cluster.leader("t")
    await trio.sleep(2)
    codes = []

    async def write() -> None:
        codes.append(await produce_once(cluster, leader, "t"))

    async with trio.open_nursery() as nursery:
        # Writes queue up at the suspended leader until it is replaced.
        cluster.pause(leader)
        for _ in range(10):
            nursery.start_soon(write)
        await cluster.wait_until(
            lambda: all(
                each.metadata.image.topics["t"].partitions[0].leader != leader
                for each in cluster.brokers.values()
                if each.id != leader
            )
        )
        cluster.resume(leader)
    # Every acknowledged write is in the log.
    await cluster.wait_until_in_sync("t")
    assert len(await cluster.consume("t")) == codes.count(ErrorCode.NONE)


@on_cluster(delay_s=0.001)
async def test_resumed_leader_does_not_return_offset_out_of_range(cluster: Cluster) -> None:
    """The consumer has advanced on the new leader, and its Fetch version has no leader epoch."""
    await cluster.create_topic("t")
    leader = await cluster.leader("t")
    other = cluster.others(leader)[0]
    cluster.pause(leader)
    await cluster.wait_until(lambda: cluster.partition("t", known_by=other).leader != leader)
    await trio.sleep(1)
    assert (
        await produce_once(cluster, cluster.partition("t", known_by=other).leader, "t", -1) == ErrorCode.NONE
    )
    requested = FetchPartition(partition=0, fetch_offset=1, partition_max_bytes=1000)
    async with await cluster.connect(leader) as client:
        await client.send("Fetch", 4, max_wait_ms=0, topics=[FetchTopic(topic="t", partitions=[requested])])
        await trio.sleep(0.1)
        cluster.resume(leader)
        response = await client.receive("Fetch", 4)
    assert response.responses[0].partitions[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


@on_cluster({"min.insync.replicas": "2", "replica.lag.time.max.ms": "2000"}, delay_s=0.001)
async def test_leader_without_peers_does_not_return_offset_out_of_range(
    cluster: Cluster,
) -> None:
    """Its session is valid, but it can be replaced at any moment. The simulation found this bug."""
    await cluster.create_topic("t")
    await cluster.wait_until_in_sync("t")
    leader = await cluster.move_leader_off_controller("t")
    for other in cluster.others(leader):
        cluster.block_link(leader, other)
    await cluster.wait_until(cluster.brokers[leader].replicas.partition("t", 0).is_isolated)
    requested = FetchPartition(partition=0, fetch_offset=1, partition_max_bytes=1000)
    response = await cluster.request(
        leader, "Fetch", 4, topics=[FetchTopic(topic="t", partitions=[requested])]
    )
    assert response.responses[0].partitions[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
