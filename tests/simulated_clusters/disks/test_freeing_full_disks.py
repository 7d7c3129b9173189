"""Every usual means frees a full disk without a restart, and a broker starts on a full disk any number of times."""

from __future__ import annotations

import logging

import pytest
import trio

from pykbroker.metrics import health
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.server.upkeep.full_disks import RESERVE_FILE
from tests.support.world import full_disks
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from tests.support.world.full_disks import (
    EXPIRY_S,
    LARGE_SEGMENT_BYTES,
    MEANS,
    SMALL_SEGMENT_BYTES,
    SingleBroker,
)
from tests.support.world.voters import VotingCluster
from wire.messages.metadata import MetadataRequestTopic
from wire.records.record import Record, build_batch

SETTINGS = {"min.insync.replicas": "2", "log.retention.ms": "-1"}

LAYOUTS = {"single": (SingleBroker, 1), "zookeeper": (Cluster, 3), "voters": (VotingCluster, 3)}


def running(world, layout):
    kind, brokers = LAYOUTS[layout]
    return kind.running(world, brokers, **SETTINGS)


async def fill(cluster, means, segment_bytes=LARGE_SEGMENT_BYTES, acks=-1):
    replicas = len(cluster.brokers)
    await cluster.create_topic("orders", replicas=replicas)
    await cluster.create_topic(
        "bulk", replicas=replicas, settings=full_disks.topic_settings(means, segment_bytes)
    )
    await cluster.produce("orders", b"before")
    # This is later than the files' modification times, so all segments expire together. If only some did, the
    # leader's disk would no longer be full, and the others would wait for its next regular retention check.
    timestamp_ms = cluster.record_time_ms() + 5000
    await full_disks.fill(cluster, "bulk", cluster.brokers, acks, timestamp_ms)


async def assert_writes_resume(cluster, within_s):
    disks = [cluster.host(each).disk for each in cluster.brokers]
    await cluster.wait_until(lambda: all(each.room(1 << 40) > 4 << 20 for each in disks), within_s)
    await cluster.wait_until_in_sync("orders")
    await cluster.produce("orders", b"after")
    assert await cluster.consume("orders") == [b"before", b"after"]


def reserves(cluster):
    disks = (cluster.host(each).disk for each in cluster.brokers)
    return [
        len(inode.data) for disk in disks for path, inode in disk.names.items() if path.endswith("reserve")
    ]


@pytest.mark.slower(keep=6)
@pytest.mark.parametrize("acks", [-1, 1])
@pytest.mark.parametrize("segment_bytes", [SMALL_SEGMENT_BYTES, LARGE_SEGMENT_BYTES])
@pytest.mark.parametrize("means", MEANS)
@pytest.mark.parametrize("layout", LAYOUTS)
@in_world(delay_s=0.001, within_s=1000)
async def test_usual_means_frees_the_disks(world, layout, means, segment_bytes, acks):
    async with running(world, layout) as cluster:
        await fill(cluster, means, segment_bytes, acks)
        assert any(path.endswith(RESERVE_FILE) for path in cluster.host(0).disk.names)
        await full_disks.free(cluster, "bulk", means)
        await assert_writes_resume(cluster, 20 + EXPIRY_S * (means == "expiry"))
        await trio.sleep(10)
        assert min(reserves(cluster)) >= 256 * 1024


@in_world(delay_s=0.001, within_s=1000)
async def test_health_fails_while_a_log_directory_is_full(world):
    async with running(world, "single") as cluster:
        broker = cluster.brokers[0]
        await fill(cluster, "DeleteRecords")
        await trio.sleep(10)
        (problem,) = await health.cluster_problems(broker)
        assert problem.endswith("of this broker is full")
        assert (await health.own_problems(broker), health.cannot_serve_reason(broker)) == ([], None)
        await full_disks.free(cluster, "bulk", "DeleteRecords")
        await trio.sleep(20)
        assert await health.cluster_problems(broker) == []


WAITS_FOR_THE_LEADER = pytest.mark.xfail(
    strict=True, raises=AssertionError, reason="only a leader with a full disk runs retention early"
)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    ("means", "limit_s"),
    [
        ("DeleteRecords", 20),
        ("retention.ms", 320),
        pytest.param("retention.ms", 20, marks=WAITS_FOR_THE_LEADER),
    ],
)
@in_world(delay_s=0.001, within_s=1000)
async def test_disk_that_is_full_only_on_a_follower_is_freed(world, means, limit_s):
    async with running(world, "zookeeper") as cluster:
        await cluster.create_topic("bulk", settings=full_disks.topic_settings(means, SMALL_SEGMENT_BYTES))
        await trio.sleep(40)  # The first regular retention check is over.
        follower = min(set(cluster.brokers) - {await cluster.leader("bulk")})
        await full_disks.fill(cluster, "bulk", [follower])
        disk = cluster.host(follower).disk
        assert disk.room(1 << 40) == 0
        started = trio.current_time()
        await full_disks.free(cluster, "bulk", means)
        await cluster.wait_until(lambda: disk.room(1 << 40) > 4 << 20, 600)
        waited_s = trio.current_time() - started
    assert waited_s < limit_s


KEEPS_ITS_TAIL = pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="a replica on a full disk does not fetch, and so does not truncate",
)


@pytest.mark.parametrize("means", ["DeleteTopics", pytest.param("DeleteRecords", marks=KEEPS_ITS_TAIL)])
@in_world(delay_s=0.001, within_s=1000)
async def test_disk_that_is_full_of_uncommitted_records_is_freed(world, means):
    async with running(world, "zookeeper") as cluster:
        former, successor = cluster.others(cluster.controller)
        await create_topic_on(cluster, "bulk", former, successor)
        await cluster.produce("bulk", b"committed")
        cluster.block_link(former, successor)
        await full_disks.fill(cluster, "bulk", [former], acks=1)
        await cluster.wait_until(lambda: cluster.partition("bulk").leader == successor)
        cluster.heal()

        with trio.move_on_after(60):  # A request that frees no space can fail each time.
            await full_disks.free(cluster, "bulk", means)
        await trio.sleep(320)
        free_bytes = cluster.host(former).disk.room(1 << 40)
    assert free_bytes > 4 << 20


@pytest.mark.parametrize("means", ["DeleteRecords", "retention.ms"])
@in_world(delay_s=0.001, within_s=1000)
async def test_leader_that_does_not_know_its_high_watermark_frees_the_disks(world, means):
    async with running(world, "zookeeper") as cluster:
        await cluster.create_topic("orders")
        await cluster.create_topic("bulk", settings=full_disks.topic_settings(means, SMALL_SEGMENT_BYTES))
        await cluster.produce("orders", b"before")
        for _ in range(20):
            await cluster.produce("bulk", bytes(300_000))
        await trio.sleep(10)  # The high watermarks are checkpointed.
        leader = await cluster.leader("bulk")
        disks = {each: cluster.host(each).disk for each in cluster.brokers}
        for each, disk in disks.items():
            disk.capacity = disk.used_bytes + 500_000 * (each == leader)
        await cluster.send_batch(leader, "bulk", build_batch([Record(0, 0, None, bytes(300_000))]), acks=1)
        await cluster.wait_until(lambda: cluster.isr("bulk") == {leader})
        cluster.kill(leader)
        await cluster.start(leader)
        # Another broker can name this one as the leader before its replica has that role.
        partition = cluster.brokers[leader].replicas.partition("bulk", 0)
        await cluster.wait_until(lambda: partition.is_leader)
        assert not partition.knows_committed_end
        await full_disks.free(cluster, "bulk", means)
        await assert_writes_resume(cluster, 20)


@pytest.mark.slower
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("layout", ["single", "voters"])
@in_world(delay_s=0.001, within_s=2000)
async def test_brokers_start_on_full_disks_any_number_of_times(world, layout, is_killed):
    """Each start writes the state of every partition, which takes a fifth of the reserve or more."""
    async with running(world, layout) as cluster:
        await cluster.create_topic("wide", 400, replicas=1)
        await trio.sleep(5)
        await fill(cluster, "DeleteTopics")
        for _ in range(12):
            if is_killed:
                cluster.kill_all()
            else:
                await cluster.stop_all()
            await cluster.start(*cluster.host_names)
            await trio.sleep(3)
            for each in cluster.brokers:  # Other writers take whatever is free.
                disk = cluster.host(each).disk
                disk.capacity = disk.used_bytes
        await full_disks.free(cluster, "bulk", "DeleteTopics")
        await assert_writes_resume(cluster, 20)


@in_world(within_s=1000)
async def test_full_disk_is_not_logged_for_each_request(world, caplog):
    async with running(world, "single") as cluster:
        await fill(cluster, "DeleteTopics")
        caplog.clear()
        for _ in range(20):
            topics = [MetadataRequestTopic(name=f"missing-{number}") for number in range(100)]
            await cluster.request(0, "Metadata", topics=topics, allow_auto_topic_creation=True)
            await trio.sleep(10)
        assert 0 < sum(each.levelno >= logging.WARNING for each in caplog.records) <= 20, caplog.text[:2000]


@in_world(within_s=1000)
async def test_deletion_that_frees_nothing_is_explained_once(world, caplog):
    async with running(world, "single") as cluster:
        await fill(cluster, "DeleteRecords")
        partition = cluster.brokers[0].replicas.partition("bulk", 0)
        delete_records(partition, 20)
        await trio.sleep(30)
        (message,) = [each for each in caplog.messages if "Cannot free 6.0 MB" in each]
        assert f"before offset {partition.log_end_offset} " in message
        delete_records(partition, partition.log_end_offset)
        await assert_writes_resume(cluster, 20)
