"""A partition whose last copy is on a disk that is not mounted stays offline, and returns with that disk."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.base.machine.files import move_directory
from pykbroker.config.paths import DataPaths
from pykbroker.errors import StartError
from pykbroker.log.directories import log_incarnation
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.metrics.health import cluster_problems
from pykbroker.server.znode_recovery.lost_logs import LostLogHandler
from tests.support.world.admin import elect_leader
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster

FIRST, SECOND = "/one/log", "/two/log"
VALUES = [b"%d" % number for number in range(10)]

in_both_modes = pytest.mark.parametrize("is_standalone", [True, False], ids=["standalone", "cluster"])


async def fill(
    cluster: Cluster, is_standalone: bool = False, replicas: int = 1, metadata_path: str = "/data/zk"
) -> None:
    """Put the topic "kept" into the first directory of each broker, and "t" into the second."""
    if is_standalone:
        cluster.settings = dict(UNLIMITED_RETENTION)
    cluster.paths = DataPaths((FIRST, SECOND), metadata_path)
    await cluster.start(*range(replicas))
    for topic in ("kept", "t"):
        await cluster.create_topic(topic, replicas=replicas)
        await cluster.produce(topic, *VALUES)
        await cluster.wait_until_in_sync(topic)
    assert cluster.host(0).disk.exists(f"{SECOND}/t-0")


def toggle_mount(cluster: Cluster, broker_id: int = 0) -> None:
    """Unmount the second disk, or mount it again. The mount point keeps what was written to it."""
    disk = cluster.host(broker_id).disk
    move_directory(disk, SECOND, "/swapped")
    if disk.exists("/hidden"):
        move_directory(disk, "/hidden", SECOND)
    move_directory(disk, "/swapped", "/hidden")


async def assert_offline_without_a_log(cluster: Cluster) -> None:
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == -1
    assert not any(cluster.host(0).disk.exists(f"{path}/t-0") for path in (FIRST, SECOND))
    assert await cluster.consume("kept") == VALUES


@in_both_modes
@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_only_replica_waits_each_time_that_its_disk_is_missing(
    cluster: Cluster, is_standalone: bool, is_killed: bool
) -> None:
    async def restart(toggles_mount: bool) -> None:
        if is_killed:
            cluster.kill(0)
        else:
            await cluster.stop(0)
        if toggles_mount:
            toggle_mount(cluster)
        await cluster.start(0)

    await fill(cluster, is_standalone)
    for _ in range(2):
        await restart(toggles_mount=True)
        await assert_offline_without_a_log(cluster)
        await restart(toggles_mount=False)
        await assert_offline_without_a_log(cluster)
        await restart(toggles_mount=True)
        assert await cluster.consume("t") == VALUES


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_health_names_the_directory_and_the_command_that_accepts_the_loss(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    (problem,) = (each for each in await cluster_problems(cluster.brokers[0]) if SECOND in each)
    assert "t-0" in problem
    assert FIRST not in problem
    assert "--election-type unclean" in problem

    await elect_leader(cluster, "t", unclean=True)
    assert await cluster.produce("t", b"new") == 0
    assert await cluster_problems(cluster.brokers[0]) == []
    await cluster.stop(0)
    await cluster.start(0)
    assert await cluster.consume("t") == [b"new"]


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_disk_that_returns_after_the_election_does_not_replace_the_new_log(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await assert_offline_without_a_log(cluster)
    await elect_leader(cluster, "t", unclean=True)
    await cluster.produce("t", b"on the mount point")
    assert cluster.host(0).disk.exists(f"{SECOND}/t-0")

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == -1


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_deleted_topic_can_be_created_again_while_its_disk_is_missing(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await cluster.delete_topic("t")
    await trio.sleep(10)
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", b"new")
    assert await cluster.consume("t") == [b"new"]


@in_both_modes
@pytest.mark.parametrize(("owner", "step"), [(LostLogHandler, "run"), (LogManager, "load")])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_interrupted_startup_does_not_hide_the_missing_disk(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, is_standalone: bool, owner: type, step: str
) -> None:
    def interrupt(_: object) -> None:
        raise KeyError(step)

    await fill(cluster, is_standalone)
    await cluster.stop(0)
    toggle_mount(cluster)
    with monkeypatch.context() as patch:
        patch.setattr(owner, step, interrupt)
        with pytest.RaisesGroup(KeyError, flatten_subgroups=True, allow_unwrapped=True):
            await cluster.new_broker(0).run(lambda: None)
    await cluster.start(0)
    await assert_offline_without_a_log(cluster)

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    assert await cluster.consume("t") == VALUES


@pytest.mark.parametrize("is_given_up", [False, True], ids=["mounted", "given up"])
@on_cluster(brokers=0)
async def test_standalone_broker_does_not_start_without_the_disk_that_has_its_metadata(
    cluster: Cluster, is_given_up: bool
) -> None:
    await fill(cluster, is_standalone=True, metadata_path=f"{SECOND}/__cluster_metadata-0/zk")
    await cluster.stop(0)
    toggle_mount(cluster)
    for _ in range(2):
        with pytest.raises(ExceptionGroup) as failure:
            await cluster.new_broker(0).run(lambda: None)
        assert failure.group_contains(StartError, match=f"{SECOND}: is empty")

    if is_given_up:
        cluster.paths = DataPaths((FIRST,), f"{FIRST}/__cluster_metadata-0/zk")
    else:
        toggle_mount(cluster)
    await cluster.start(0)
    assert await cluster.consume("kept" if is_given_up else "t") == VALUES


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_replicated_partition_waits_if_every_broker_starts_without_its_disk(cluster: Cluster) -> None:
    await fill(cluster, replicas=3)
    for _ in range(2):
        cluster.kill_all()
        for broker_id in range(3):
            toggle_mount(cluster, broker_id)
        await cluster.start(0, 1, 2)
        await trio.sleep(60)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_only_replica_continues_empty_if_unclean_elections_are_enabled(cluster: Cluster) -> None:
    cluster.settings["unclean.leader.election.enable"] = "true"
    await fill(cluster)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    assert await cluster.produce("t", b"new") == 0


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_recreated_topic_stays_online_if_a_power_cut_undoes_its_new_log(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    await cluster.stop(0)  # This checkpoints the earlier log.
    await cluster.start(0)
    await cluster.delete_topic("t")
    await trio.sleep(1)
    await cluster.create_topic("t", replicas=1)
    await trio.sleep(1)
    cluster.kill(0)
    cluster.host(0).crash(None)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == 0
    assert await cluster.produce("t", b"new") == 0


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_log_in_the_mount_point_of_an_unused_disk_is_missed_when_that_disk_returns(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    await cluster.delete_topic("t")
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await trio.sleep(60)
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", b"on the mount point")
    assert cluster.host(0).disk.exists(f"{SECOND}/t-0")

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await assert_offline_without_a_log(cluster)


@in_both_modes
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_log_that_was_moved_by_hand_into_a_new_directory_is_intact(
    cluster: Cluster, is_standalone: bool
) -> None:
    await fill(cluster, is_standalone)
    for _ in range(2):  # From then on, a standalone broker numbers its runs.
        await cluster.stop(0)
        toggle_mount(cluster)
        await cluster.start(0)
    await cluster.stop(0)
    disk = cluster.host(0).disk
    disk.mkdir("/three")
    disk.mkdir("/three/log")
    move_directory(disk, f"{SECOND}/t-0", "/three/log/t-0")
    cluster.paths = DataPaths((FIRST, SECOND, "/three/log"), "/data/zk")
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == 0
    assert await cluster.consume("t") == VALUES


async def start_standalone(cluster: Cluster, *log_dirs: str) -> None:
    cluster.settings = dict(UNLIMITED_RETENTION)
    cluster.paths = DataPaths(log_dirs, "/data/zk")
    await cluster.start(0)


@pytest.mark.parametrize("circumstance", ["first directory is full", "no topics exist"])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_added_directory_is_not_outdated_at_the_next_startup(cluster, monkeypatch, circumstance):
    third = "/three/log"
    write_run_file = log_incarnation._write_run_file

    def write_unless_full(files, path, fields):
        if path == FIRST:
            raise OSError(errno.ENOSPC, "No space left on device")
        write_run_file(files, path, fields)

    # The second directory makes the broker number its runs.
    await start_standalone(cluster, FIRST)
    await cluster.create_topic("earlier", replicas=1)
    await cluster.stop(0)
    await start_standalone(cluster, FIRST, SECOND)
    if circumstance == "no topics exist":
        await cluster.delete_topic("earlier")
        await trio.sleep(10)
    else:
        monkeypatch.setattr(log_incarnation, "_write_run_file", write_unless_full)
    await cluster.stop(0)
    await start_standalone(cluster, FIRST, SECOND, third)
    monkeypatch.undo()

    topics = ["a", "b", "c"]
    for topic in topics:
        await cluster.create_topic(topic, replicas=1)
        await cluster.produce(topic, *VALUES)
    assert any(cluster.host(0).disk.exists(f"{third}/{topic}-0") for topic in topics)
    await cluster.stop(0)
    await cluster.start(0)

    assert [cluster.partition(topic, known_by=0).leader for topic in topics] == [0, 0, 0]


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_late_mount_is_noticed_although_the_broker_had_no_topics(cluster):
    await start_standalone(cluster, FIRST, SECOND)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    for topic in ("kept", "t"):
        await cluster.create_topic(topic, replicas=1)
        await cluster.produce(topic, *VALUES)
    assert cluster.host(0).disk.exists(f"{SECOND}/t-0")

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)

    assert [cluster.partition(topic, known_by=0).leader for topic in ("kept", "t")] == [0, -1]


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_late_mount_of_the_only_directory_is_noticed_although_the_broker_had_no_topics(cluster):
    await start_standalone(cluster, SECOND)
    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", *VALUES)

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    assert cluster.partition("t", known_by=0).leader == -1

    await cluster.stop(0)
    toggle_mount(cluster)
    await cluster.start(0)
    assert await cluster.consume("t") == VALUES


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_topic_is_recreated_although_its_former_directory_is_full(cluster, monkeypatch):
    await start_standalone(cluster, FIRST, SECOND)
    await cluster.create_topic("t", replicas=1)
    await cluster.consume("t")
    await trio.sleep(70)
    disk = cluster.host(0).disk
    assert b"t 0 0" in disk.read(f"{FIRST}/recovery-point-offset-checkpoint")
    atomic_write = type(disk).atomic_write

    def write_unless_full(self, path, *arguments, **options):
        if path.startswith(FIRST):
            raise OSError(errno.ENOSPC, "No space left on device")
        atomic_write(self, path, *arguments, **options)

    monkeypatch.setattr(type(disk), "atomic_write", write_unless_full)
    await cluster.delete_topic("t")
    await trio.sleep(1)
    await cluster.create_topic("t", replicas=1)

    assert await cluster.produce("t", b"new") == 0


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_topic_that_is_recreated_after_a_checkpoint_stays_online_in_a_power_cut(cluster):
    await fill(cluster, is_standalone=True)
    await cluster.stop(0)
    await cluster.start(0)
    await cluster.delete_topic("t")
    await trio.sleep(1)
    disk = cluster.host(0).disk
    disk.sync_directory(SECOND)
    checkpoint = f"{SECOND}/recovery-point-offset-checkpoint"
    await cluster.wait_until(lambda: b"\nt 0" not in disk.read(checkpoint), seconds=70, interval_s=0.1)
    await cluster.create_topic("t", replicas=1)
    await trio.sleep(1)

    cluster.kill(0)
    cluster.host(0).crash(None)
    await cluster.start(0)
    await trio.sleep(60)

    assert cluster.partition("t", known_by=0).leader == 0


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_disk_that_returns_before_any_topic_exists_is_not_outdated_later(cluster):
    await start_standalone(cluster, FIRST, SECOND)
    for _ in range(2):
        await cluster.stop(0)
        toggle_mount(cluster)
        await cluster.start(0)
    for topic in ("kept", "t"):
        await cluster.create_topic(topic, replicas=1)
        await cluster.produce(topic, *VALUES)
    assert cluster.host(0).disk.exists(f"{SECOND}/t-0")

    await cluster.stop(0)
    await cluster.start(0)

    assert [cluster.partition(topic, known_by=0).leader for topic in ("kept", "t")] == [0, 0]
