"""An eligible leader replica takes over when the last in-sync replica loses its tail (KIP-966)."""

from __future__ import annotations

import pytest
import trio

from pykbroker.config.paths import DataPaths
from pykbroker.core.controller.config_rules import ConfigResourceType
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.admin import alter_config, create_topic_led_by, create_topic_on, elect_leader
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.voters import VotingCluster, on_voting_cluster
from wire.errors import ErrorCode
from wire.messages.describe_topic_partitions import TopicRequest

SETTINGS = UNLIMITED_RETENTION | {"replica.lag.time.max.ms": "5000"}


async def led_by_the_controller(cluster: Cluster) -> tuple[str, int]:
    """Create a topic with min.insync.replicas=2 that the controller leads. Return it and its leader."""
    controller = cluster.controller
    return await create_topic_led_by(cluster, controller, settings={"min.insync.replicas": "2"}), controller


async def isolate_from_followers(cluster: Cluster, leader: int, topic: str) -> list[int]:
    """Block the links to the followers, wait until only the leader is in the ISR, and return the followers."""
    others = cluster.others(leader)
    for other in others:
        cluster.block_link(leader, other)
    # Without this uncommitted record, the followers would still count as in sync.
    assert (
        await cluster.send_batch(leader, topic, batch_of(b"lost"), acks=1, timeout_ms=1_000)
    ).error_code == 0
    await cluster.wait_until(lambda: cluster.partition(topic, known_by=leader).isr == (leader,))
    return others


@on_cluster(SETTINGS, delay_s=0.001)
async def test_eligible_replica_takes_over_without_data_loss(cluster: Cluster) -> None:
    topic, last = await led_by_the_controller(cluster)
    # All replicas have these records.
    values = [b"%d" % number for number in range(10)]
    for value in values:
        await cluster.produce(topic, value)
    others = await isolate_from_followers(cluster, last, topic)
    # The followers are recorded as eligible.
    assert {*cluster.partition(topic, known_by=last).eligible} == {*others}
    # The leader loses its unflushed records in a power cut, and a follower takes over.
    cluster.host(last).crash()
    cluster.kill(last)
    assert await cluster.leader(topic) in others
    assert await cluster.consume(topic) == values
    # The old leader rejoins as a follower.
    cluster.heal()
    await cluster.start(last)
    await cluster.wait_until_in_sync(topic)
    assert await cluster.consume(topic) == values
    await cluster.produce(topic, b"more")


@on_cluster(SETTINGS, delay_s=0.001)
async def test_replica_is_not_eligible_after_a_power_cut(cluster: Cluster) -> None:
    """It may have lost its own tail."""
    topic, last = await led_by_the_controller(cluster)
    await cluster.produce(topic, b"one")
    others = await isolate_from_followers(cluster, last, topic)
    # The followers lose power and restart.
    for other in others:
        cluster.host(other).crash()
        cluster.kill(other)
    await cluster.start(*others)
    # The partition stays offline without its last leader.
    cluster.kill(last)
    await trio.sleep(30)
    images = [broker.metadata.image.topics[topic].partitions[0] for broker in cluster.brokers.values()]
    assert [(image.leader, image.isr) for image in images] == [(-1, (last,))] * 2
    # That leader returns with all its records.
    cluster.heal()
    await cluster.start(last)
    assert await cluster.leader(topic) == last
    await cluster.wait_until_in_sync(topic)
    assert await cluster.consume(topic) == [b"one", b"lost"]


@on_cluster(SETTINGS, brokers=0, delay_s=0.001)
async def test_replica_is_not_eligible_after_losing_the_disk_with_its_log(cluster: Cluster) -> None:
    """This holds even if the broker's other log directory is intact."""
    cluster.paths = DataPaths(("/one/log", "/two/log"), "/data/zk")
    await cluster.start(0, 1, 2)
    topic, last = await led_by_the_controller(cluster)
    await cluster.produce(topic, b"one")
    others = await isolate_from_followers(cluster, last, topic)
    for other in others:
        cluster.kill(other)
        disk = cluster.host(other).disk
        lost = "/one" if disk.exists(f"/one/log/{topic}-0") else "/two"
        disk.rename(lost, "/unmounted")
    await cluster.start(*others)
    cluster.kill(last)
    await trio.sleep(30)
    assert {cluster.partition(topic, known_by=each).leader for each in others} == {-1}
    cluster.heal()
    await cluster.start(last)
    await cluster.wait_until_in_sync(topic)
    assert (await cluster.consume(topic))[0] == b"one"


async def stop_two_followers(cluster: Cluster) -> None:
    """Stop brokers 0 and 1 of a new topic, so that broker 0 has one record and the others have two."""
    await create_topic_on(cluster, "t", 0, 1, 2)
    await cluster.produce("t", b"one")
    await cluster.stop(0)
    await cluster.produce("t", b"two")
    # A broker makes one attempt at a controlled shutdown, which fails during the election of a controller.
    await cluster.wait_until(
        lambda: (
            cluster.controller in cluster.brokers and cluster.brokers[cluster.controller].controller.active
        )
    )
    await cluster.stop(1)


async def described(cluster: Cluster, broker_id: int) -> list[list[int]]:
    """Return the ISR, the ELR and the last known ELR that a broker reports."""
    response = await cluster.request(broker_id, "DescribeTopicPartitions", topics=[TopicRequest(name="t")])
    (row,) = response.topics[0].partitions
    return [[*row.isr_nodes], [*row.eligible_leader_replicas], [*row.last_known_elr]]


@on_voting_cluster()
async def test_broker_setting_protects_a_new_topic_from_the_loss_of_the_last_disk(
    cluster: VotingCluster,
) -> None:
    await stop_two_followers(cluster)
    cluster.kill(2, disk=MemoryDisk())
    await cluster.start(0, 1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, brokers=5, delay_s=0.001)
async def test_every_broker_describes_the_eligible_replicas(cluster: Cluster) -> None:
    await stop_two_followers(cluster)
    await trio.sleep(1)
    assert [await described(cluster, each) for each in (2, 3, 4)] == [[[2], [1], []]] * 3
    # The eligible replica loses power before it can rejoin.
    cluster.block_link(1, 2)
    await cluster.start(1)
    cluster.host(1).crash()
    cluster.kill(1)
    await cluster.start(1)
    await trio.sleep(1)
    assert [await described(cluster, each) for each in (3, 4)] == [[[2], [], [1]]] * 2


@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, brokers=4, delay_s=0.001)
async def test_leader_releases_the_eligible_replica_before_it_commits_alone(cluster: Cluster) -> None:
    await stop_two_followers(cluster)
    assert (await cluster.send_batch(2, "t", batch_of(b"three"), acks=1)).error_code == 0
    assert await alter_config(cluster, 2, ConfigResourceType.BROKER, "2", "min.insync.replicas", "1") == 0
    await trio.sleep(1)
    assert await cluster.consume("t") == [b"one", b"two", b"three"]
    # The partition now waits for that leader, until an unclean election takes the longest of the other logs.
    await cluster.stop(2)
    await trio.sleep(1)
    assert await elect_leader(cluster, "t", unclean=True) == ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
    await cluster.start(0, 1)
    await trio.sleep(60)
    assert cluster.partition("t").leader == -1
    assert await elect_leader(cluster, "t", unclean=True) == 0
    assert cluster.partition("t").leader == 1


@on_voting_cluster(
    {
        "advertised.listeners": "PLAINTEXT://b{id}:9092",
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": "b0:9093,b1:9093,b2:9093",
    }
)
async def test_voters_that_are_configured_by_address_know_their_node_ids(cluster: VotingCluster) -> None:
    """The controller needs them to recognize that the whole cluster is stopping."""
    assert [each.metadata_store.voter_ids() for each in cluster.brokers.values()] == [(0, 1, 2)] * 3


@pytest.mark.parametrize("missing", range(3))
@on_voting_cluster({"min.insync.replicas": "1"})
async def test_any_two_nodes_serve_after_a_clean_stop_of_all(cluster: VotingCluster, missing: int) -> None:
    await stop_two_followers(cluster)
    await cluster.stop(2)
    await cluster.start(*{0, 1, 2} - {missing})
    await cluster.produce("t", b"three")
    assert await cluster.consume("t") == [b"one", b"two", b"three"]
