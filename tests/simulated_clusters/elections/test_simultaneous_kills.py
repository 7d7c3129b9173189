"""Several brokers die at once, and one restarts while the others are still registered."""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.admin import create_topic_led_by, create_topic_without_controller
from tests.support.world.cluster import NO_FLUSHES, STORE_HOST, UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster

# The tests decide which replicas have flushed.
SETTINGS = UNLIMITED_RETENTION | NO_FLUSHES | {"auto.leader.rebalance.enable": "false"}
PARTITIONS = 6
SESSION_FILE = "/data/zk.session"
SESSION_S = 6  # zookeeper.session.timeout.ms of these clusters.


@on_cluster(SETTINGS)
async def test_first_restarted_broker_leads_all_partitions(cluster: Cluster) -> None:
    await cluster.create_topic("t", PARTITIONS)
    await cluster.produce("t", b"one")
    await cluster.wait_until(lambda: all(cluster.isr("t", each) == {0, 1, 2} for each in range(PARTITIONS)))
    # One broker restarts at once, and becomes the controller when it registers.
    first = cluster.controller
    cluster.kill_all()
    await cluster.start(first)
    # The other brokers' sessions expire.
    await trio.sleep(2 * SESSION_S)
    assert {cluster.partition("t", each).leader for each in range(PARTITIONS)} == {first}
    assert await cluster.consume("t") == [b"one"]


@on_cluster(SETTINGS)
async def test_longest_log_leads_if_its_broker_restarts_before_the_sessions_expire(cluster: Cluster) -> None:
    """All brokers lose power, so their logs have to be compared."""
    # The controller is a follower.
    first = cluster.controller
    topic = await create_topic_led_by(cluster, *cluster.others(first))
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce(topic, value)
    # Only the controller has flushed all records.
    disk = cluster.host(first).disk
    # With the session file of an older release, the broker closes its session instead of waiting for all to expire.
    disk.atomic_write(SESSION_FILE, b" ".join(disk.read(SESSION_FILE).split()[:2]))
    for path in disk.names:
        disk.open(path).fsync()
    disk.sync_directory("/data")
    for each in range(3):
        cluster.host(each).crash()
    cluster.kill_all()
    # It restarts at once, and the others after their sessions have expired.
    await cluster.start(first)
    assert len(cluster.brokers[first].metadata.image.brokers) == 3
    await trio.sleep(2 * SESSION_S)
    await cluster.start(*({0, 1, 2} - {first}))
    assert await cluster.leader(topic) == first
    assert await cluster.consume(topic) == values


@on_cluster(SETTINGS, brokers=4)
async def test_replicas_that_lose_power_in_sequence_are_all_compared(cluster: Cluster) -> None:
    """Their sessions expire one after another, while the controller keeps running."""
    topic, replicas = await create_topic_without_controller(cluster)
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce(topic, value)
    # Only the first broker to lose power has flushed all records.
    first = replicas[0]
    for partition in cluster.brokers[first].replicas:
        await partition.flush()
    cluster.host(first).disk.sync_directory("/data/log")
    for each in replicas:
        cluster.host(each).crash()
        cluster.kill(each)
        await trio.sleep(SESSION_S * 0.3)
    await trio.sleep(2 * SESSION_S)
    await cluster.start(*replicas)
    assert await cluster.leader(topic) == first
    assert await cluster.consume(topic) == values


@pytest.mark.parametrize("hang_s", [0, 2])
@on_cluster(SETTINGS, brokers=4)
async def test_restarted_leader_is_replaced_by_a_follower_that_responds(
    cluster: Cluster, hang_s: float
) -> None:
    """The controller has no replica, so it probes the followers. They are suspended for `hang_s`."""
    topic, replicas = await create_topic_without_controller(cluster)
    controller = cluster.controller
    await cluster.produce(topic, b"one")
    epoch = cluster.partition(topic).leader_epoch
    # The leader restarts before the controller notices that it died.
    leader = await cluster.leader(topic)
    followers = [each for each in replicas if each != leader]
    cluster.block_link(STORE_HOST, controller)
    cluster.kill(leader)
    await cluster.start(leader)
    if hang_s:
        for each in followers:
            cluster.pause(each)
    cluster.heal()
    await trio.sleep(hang_s)
    for each in followers:
        cluster.resume(each)
    # A follower leads if it responded in time, and all replicas are in sync.
    with trio.fail_after(3):
        await cluster.produce(topic, b"two")
    await cluster.wait_until(lambda: cluster.isr(topic) == {*replicas})
    state = cluster.partition(topic, known_by=controller)
    assert state.leader in ([leader] if hang_s else followers)
    assert state.leader_epoch == epoch + 1
    assert await cluster.consume(topic) == [b"one", b"two"]


@on_cluster(SETTINGS)
async def test_disk_loss_report_does_not_hide_another_brokers_restart(cluster: Cluster) -> None:
    """A controller detects restarts by comparing registrations with the partition state, which the report rewrites."""
    controller = cluster.controller
    topic = await create_topic_led_by(cluster, *cluster.others(controller))
    leader = await cluster.leader(topic)
    (third,) = {0, 1, 2} - {controller, leader}
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce(topic, value)
    # Only the controller has flushed all records, and it loses power last.
    disk = cluster.host(controller).disk
    for path in disk.names:
        disk.open(path).fsync()
    disk.sync_directory("/data/log")
    for each in (leader, third, controller):
        if each == controller:
            await trio.sleep(SESSION_S * 0.6)
        cluster.host(each).crash()
        cluster.kill(each)
    # Before the controller's session expires, the leader restarts, and then a broker with an empty disk.
    cluster.host(third).kill(MemoryDisk())
    await cluster.start(leader)
    await cluster.start(third)
    await trio.sleep(2 * SESSION_S)
    await cluster.start(controller)
    assert await cluster.leader(topic) == controller
    assert await cluster.consume(topic) == values
