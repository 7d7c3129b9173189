"""Acknowledged records survive when a broker returns from a full outage with an empty or restored disk."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.base.machine.files import move_directory
from pykbroker.config.paths import DataPaths
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.errors import StartError
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.admin import create_topic_on
from tests.support.world.broker import create_broker
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from wire.messages.elect_leaders import TopicPartitions

VALUES = [b"%d" % number for number in range(10)]


async def create_filled_topic(cluster: Cluster, topic: str = "t", replicas: int = 3) -> None:
    """Create a topic and write VALUES to all its replicas."""
    await cluster.create_topic(topic, replicas=replicas)
    for value in VALUES:
        await cluster.produce(topic, value)
    await cluster.wait_until(lambda: len(cluster.isr(topic)) == replicas)


def replace_disk(cluster: Cluster, broker_id: int, disk: MemoryDisk | None = None) -> None:
    cluster.host(broker_id).kill(disk or MemoryDisk())


def state(cluster: Cluster, topic: str = "t") -> PartitionImage:
    """Return the partition's metadata on the controller."""
    (image,) = (
        each.metadata.image
        for each in cluster.brokers.values()
        if each.id == each.metadata.image.controller_id
    )
    return image.topics[topic].partitions[0]


@pytest.mark.parametrize("lost", [0, 1, 2])
@on_cluster()
async def test_broker_with_an_empty_disk_does_not_lead(cluster: Cluster, lost: int) -> None:
    await create_filled_topic(cluster)
    # All brokers die, and the one with the empty disk restarts first.
    cluster.kill_all()
    replace_disk(cluster, lost)
    await cluster.start(lost)
    await trio.sleep(10)
    assert state(cluster).leader == -1
    # The other brokers have the records.
    others = {0, 1, 2} - {lost}
    await cluster.start(*others)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES
    # It has replicated them.
    for each in others:
        cluster.kill(each)
    assert await cluster.leader("t") == lost
    assert await cluster.consume("t") == VALUES


@on_cluster()
async def test_broker_with_a_restored_disk_does_not_lead(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    # Back up one disk.
    await cluster.stop(0)
    copy = cluster.host(0).disk.after_kill()
    await cluster.start(0)
    for value in VALUES:
        await cluster.produce("t", value)
    await cluster.wait_until_in_sync("t")
    # All brokers die, and the restored one restarts first.
    cluster.kill_all()
    replace_disk(cluster, 0, copy)
    await cluster.start(0)
    await trio.sleep(10)
    assert state(cluster).leader == -1
    # The other brokers have the records.
    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"old", *VALUES]


@on_cluster(brokers=0)
async def test_broker_that_lost_one_log_dir_leads_only_its_intact_logs(cluster: Cluster) -> None:
    cluster.paths = DataPaths(("/one/log", "/two/log"), "/data/zk")
    await cluster.start(0, 1, 2)
    for topic in ("t", "u"):
        await create_filled_topic(cluster, topic)
    # All brokers die, and one restarts with only one of its two directories.
    cluster.kill_all()
    move_directory(cluster.host(0).disk, "/one/log", "/one/lost")
    await cluster.start(0)
    await cluster.wait_until(lambda: cluster.brokers[0].metadata.image.controller_id == 0)
    # The dead brokers lead until their sessions have expired.
    await cluster.wait_until(
        lambda: {state(cluster, topic).leader for topic in ("t", "u")}.isdisjoint({1, 2})
    )
    leaders = {topic: state(cluster, topic).leader for topic in ("t", "u")}
    assert sorted(leaders.values()) == [-1, 0]
    # The other brokers have the records.
    await cluster.start(1, 2)
    for topic in leaders:
        await cluster.wait_until_in_sync(topic)
        assert await cluster.consume(topic) == VALUES


@on_cluster(brokers=0)
async def test_broker_starts_without_a_read_only_log_dir(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.paths = DataPaths(("/one/log", "/two/log"), "/data/zk")
    await cluster.start(0, 1, 2)
    for topic in ("t", "u"):
        await create_filled_topic(cluster, topic)
    await cluster.stop(0)
    disk = cluster.host(0).disk
    lock = disk.lock
    with monkeypatch.context() as patch:
        patch.setattr(
            disk, "lock", lambda path: raise_read_only(path) if path.startswith("/two") else lock(path)
        )
        await cluster.start(0)
        for topic in ("t", "u"):
            await cluster.wait_until_in_sync(topic)
        # A partition with a single replica must not restart empty.
        await create_topic_on(cluster, "alone", 0)
        await cluster.produce("alone", *VALUES)
        await cluster.stop(0)
        patch.setattr(
            disk, "lock", lambda path: raise_read_only(path) if path.startswith("/one") else lock(path)
        )
        await cluster.start(0)
        for topic in ("t", "u"):
            await cluster.wait_until_in_sync(topic)
        assert state(cluster, "alone").leader == -1
        await cluster.stop(0)
    # The directory is writable again.
    await cluster.start(0)
    for topic in ("t", "u", "alone"):
        assert await cluster.consume(topic) == VALUES


def raise_read_only(path: str) -> None:
    raise OSError(errno.EROFS, "Read-only file system", path)


@on_cluster()
async def test_manually_deleted_log_is_replicated_again(cluster: Cluster) -> None:
    await create_filled_topic(cluster)
    for each in range(3):
        await cluster.stop(each)
    disk = cluster.host(0).disk
    kept = {path: data for path, data in disk.contents().items() if "/t-0/" not in path}
    replace_disk(cluster, 0, MemoryDisk.from_contents(kept))
    # The broker without the log restarts first.
    await cluster.start(0)
    await trio.sleep(10)
    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@pytest.mark.slower(keep=4)
@pytest.mark.parametrize("removed", ["/t-0/", "/t-0/0"])
@pytest.mark.parametrize("victim", [0, 1, 2])
@pytest.mark.parametrize(("age_s", "away_s"), [(0, 10), (10, 100)])
@on_cluster()
async def test_deletion_of_a_new_log_loses_no_records(
    cluster: Cluster, victim: int, removed: str, age_s: float, away_s: float
) -> None:
    """Either the log's directory or only its segments are deleted. The other brokers return after `away_s`."""
    await create_filled_topic(cluster)
    await trio.sleep(age_s)
    cluster.kill_all()
    disk = cluster.host(victim).disk
    for path in [each for each in disk.contents() if removed in each]:
        disk.unlink(path)
    if removed.endswith("/"):
        disk.rmdir("/data/log/t-0")
    await cluster.start(victim)
    await trio.sleep(away_s)
    await cluster.start(*{0, 1, 2} - {victim})
    await cluster.wait_until(lambda: cluster.partition("t").leader >= 0)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


async def kill_last_in_sync_replica(cluster: Cluster) -> int:
    """Kill the only replica with all records, and return its ID. The others have only the first record."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"first")
    await cluster.wait_until_in_sync("t")
    last = await cluster.leader("t")
    for each in {0, 1, 2} - {last}:
        cluster.kill(each)
    await cluster.wait_until(lambda: cluster.isr("t") == {last})
    for value in VALUES:
        await cluster.produce("t", value)
    await trio.sleep(61)  # Wait for a high watermark checkpoint.
    cluster.kill(last)
    return last


async def elect_unclean(cluster: Cluster) -> None:
    controller = cluster.controller
    requested = [TopicPartitions(topic="t", partitions=[0])]
    await cluster.request(
        controller, "ElectLeaders", 1, election_type=1, topic_partitions=requested, timeout_ms=9_000
    )


async def wipe_last_in_sync_replica(cluster: Cluster) -> tuple[int, MemoryDisk]:
    """Restart the last in-sync replica with an empty disk, and return its ID and its original disk."""
    last = await kill_last_in_sync_replica(cluster)
    disk = cluster.host(last).disk
    replace_disk(cluster, last)
    await cluster.start(0, 1, 2)
    await trio.sleep(30)
    assert (state(cluster).leader, state(cluster).isr) == (-1, ())
    return last, disk


@on_cluster(UNLIMITED_RETENTION)
async def test_partition_recovers_when_the_last_in_sync_disk_returns(cluster: Cluster) -> None:
    """The disk was merely not mounted."""
    last, disk = await wipe_last_in_sync_replica(cluster)
    cluster.kill(last)
    replace_disk(cluster, last, disk)
    await cluster.start(last)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"first", *VALUES]


@on_cluster(UNLIMITED_RETENTION)
async def test_unclean_election_prefers_a_replica_with_records(cluster: Cluster) -> None:
    await wipe_last_in_sync_replica(cluster)
    # The loss is remembered across a restart of all brokers.
    cluster.kill_all()
    await cluster.start(0, 1, 2)
    await trio.sleep(10)
    assert state(cluster).leader == -1
    # An operator accepts the data loss.
    await elect_unclean(cluster)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"first"]


@in_world()
async def test_truncation_of_committed_records_is_logged_and_backed_up(
    world: MemoryWorld, caplog: pytest.LogCaptureFixture
) -> None:
    async with Cluster.running(world, **UNLIMITED_RETENTION) as cluster:
        last = await kill_last_in_sync_replica(cluster)
        # The stale replicas return, and one of them is elected uncleanly.
        await cluster.start(*{0, 1, 2} - {last})
        await trio.sleep(10)
        await elect_unclean(cluster)
        # The replica with all records truncates its log.
        await cluster.start(last)
        await cluster.wait_until_in_sync("t")
        kept = {
            path: data for path, data in cluster.host(last).disk.contents().items() if path.endswith(".cut")
        }
    (error,) = (row for row in caplog.records if "committed records are lost" in row.message)
    ((path, data),) = kept.items()
    assert error.levelname == "ERROR"
    assert path.rpartition("/")[2] in error.message
    assert b"first" not in data
    assert all(each in data for each in VALUES)


@on_cluster()
async def test_unclean_election_restarts_a_topic_whose_disks_are_all_lost(cluster: Cluster) -> None:
    await create_filled_topic(cluster)
    cluster.kill_all()
    for each in range(3):
        replace_disk(cluster, each)
        await cluster.start(each)
    await trio.sleep(60)
    assert state(cluster).leader == -1
    await elect_unclean(cluster)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == []
    await cluster.produce("t", b"new")


@on_cluster(UNLIMITED_RETENTION)
async def test_newest_backup_wins_if_all_disks_are_restored(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    # Each disk's backup has one record more than the previous one.
    copies = {}
    for each in (1, 0, 2):
        await cluster.produce("t", b"%d" % each)
        await cluster.wait_until_in_sync("t")
        copies[each] = cluster.host(each).disk.after_kill()
    # Restart all brokers, and write a record that is in no backup.
    for each in range(3):
        await cluster.stop(each)
        await cluster.start(each)
    await cluster.produce("t", b"lost")
    # Restore all disks.
    cluster.kill_all()
    for each, disk in copies.items():
        replace_disk(cluster, each, disk)
        await cluster.start(each)
    await trio.sleep(60)
    assert state(cluster).leader == -1
    await elect_unclean(cluster)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1", b"0", b"2"]


@on_cluster()
async def test_duplicate_broker_id_does_not_invalidate_the_first_brokers_logs(cluster: Cluster) -> None:
    """The duplicate has either an empty disk or a copy of the first broker's disk."""
    await create_filled_topic(cluster)
    copy = cluster.host(0).disk.after_kill()
    copy.unlink("/data/zk.session")  # Otherwise it would close the first broker's session.
    for disk in (MemoryDisk(now_ms=cluster.world.clock.now_ms), copy):
        host = cluster.world.host("other")
        host.kill(disk)
        with pytest.raises(ExceptionGroup) as caught:
            await create_broker(host, cluster.settings | {"broker.id": "0"}).run(lambda: None)
        assert caught.group_contains(StartError, match="already registered")
    assert cluster.isr("t") == {0, 1, 2}
    # The first broker can still lead.
    cluster.kill_all()
    await trio.sleep(10)  # Wait until all sessions have expired.
    await cluster.start(0)
    assert await cluster.leader("t") == 0
    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@in_world()
async def test_single_replica_logs_an_error_and_waits_for_an_unclean_election(
    world: MemoryWorld, caplog: pytest.LogCaptureFixture
) -> None:
    async with Cluster.running(world) as cluster:
        await create_filled_topic(cluster, replicas=1)
        (holder,) = cluster.isr("t")
        cluster.kill(holder)
        replace_disk(cluster, holder)
        await cluster.start(holder)
        await trio.sleep(60)
        assert state(cluster).leader == -1
        await elect_unclean(cluster)
        await cluster.produce("t", b"new")
        assert await cluster.consume("t") == [b"new"]
    assert [row.levelname for row in caplog.records if "t-0" in row.message] == ["ERROR", "WARNING"]


@on_cluster(brokers=0)
async def test_standalone_broker_logs_a_missing_log_dir(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    def reported_partitions() -> list[str]:
        return [
            name
            for row in caplog.records
            if row.levelname == "ERROR"
            for name in ("t-0", "u-0")
            if name in row.message
        ]

    cluster.settings = {}
    cluster.paths = DataPaths(("/data/one", "/data/two"), "/data/zk")
    await cluster.start(0)
    for topic in ("t", "u"):
        await create_filled_topic(cluster, topic, replicas=1)
    # Remove one directory from the configuration, then add it again.
    lost = "t" if cluster.host(0).disk.exists("/data/two/t-0") else "u"
    kept = "tu".replace(lost, "")
    for paths in (("/data/one",), ("/data/one",), ("/data/one", "/data/two")):
        await cluster.stop(0)
        cluster.paths = DataPaths(paths, "/data/zk")
        caplog.clear()
        await cluster.start(0)
        assert reported_partitions() == ([f"{lost}-0"] if len(paths) == 1 else [])
        assert await cluster.consume(kept) == VALUES
    assert await cluster.consume(lost) == VALUES


@in_world()
async def test_standalone_broker_logs_lost_logs(world: MemoryWorld, caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster.running(world, 0) as cluster:
        cluster.settings = {}
        await cluster.start(0)
        await create_filled_topic(cluster, replicas=1)
        await cluster.stop(0)
        disk = cluster.host(0).disk
        kept = {path: data for path, data in disk.contents().items() if path.startswith("/data/zk")}
        replace_disk(cluster, 0, MemoryDisk.from_contents(kept))
        await cluster.start(0)
        assert state(cluster).leader == -1
    assert [row.levelname for row in caplog.records if "t-0" in row.message] == ["ERROR"]


@pytest.mark.parametrize("away_s", [1, 8])
@on_cluster()
async def test_broker_with_a_new_disk_starts_while_the_metadata_store_restarts(
    cluster: Cluster, away_s: int
) -> None:
    """The new disk has no record of the previous session, so the broker waits for an expiry that the restart delays."""
    cluster.kill(0, disk=MemoryDisk(now_ms=cluster.world.clock.now_ms))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.start, 0)
        await trio.sleep(3)
        cluster.kill_store()
        await trio.sleep(away_s)
        await cluster.start_store()
    assert 0 in cluster.brokers
