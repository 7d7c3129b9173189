"""A topic is deleted while one of its brokers is offline. That broker deletes its replica when it returns."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable, Sequence
from functools import partial
from unittest.mock import Mock

import pytest
import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from zk.errors import ConnectionLoss
from zk.operations import Delete, Step


def log_names(cluster: Cluster, broker_id: int) -> list[str]:
    """Return the names of all subdirectories of the broker's log directory."""
    disk = cluster.host(broker_id).world.files
    return sorted(name for name, is_directory in disk.listdir("/data/log") if is_directory)


async def topic_znodes(cluster: Cluster) -> dict[str, list[str]]:
    """Return the children of the znodes that list topics and pending deletions."""
    store = next(iter(cluster.brokers.values())).store
    paths = ["/admin/delete_topics", "/brokers/topics"]
    if await store.exists("/admin/deleted_logs"):
        paths.append("/admin/deleted_logs")
    return {path: (await store.children(path))[0] for path in paths}


@pytest.mark.parametrize("recreated", [None, "without it", "with it"])
@pytest.mark.parametrize("controller_changes", [False, True])
@on_cluster({"file.delete.delay.ms": "1000"}, delay_s=0.001)
async def test_returning_broker_deletes_the_log_of_a_deleted_topic(
    cluster: Cluster, recreated: str | None, controller_changes: bool
) -> None:
    """Meanwhile the topic may be recreated, with or without that broker, and the controller may change."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    controller = cluster.controller
    offline, other = cluster.others(controller)
    cluster.kill(offline)
    await cluster.wait_until(lambda: offline not in cluster.brokers[controller].metadata.image.brokers, 30)
    await cluster.delete_topic("t")
    assert (await topic_znodes(cluster))["/admin/delete_topics"] == ["t"], "the deletion must remain pending"
    if recreated is not None:
        await cluster.create_topic("t", replicas=2)
        await cluster.produce("t", b"new")
    if controller_changes:
        await cluster.stop(controller)
        await cluster.wait_until(lambda: cluster.brokers[other].metadata.image.controller_id == other)
        await cluster.start(controller)
    await cluster.start(offline)
    if recreated == "with it":
        await cluster.reassign("t", 0, 1, 2)
        await cluster.wait_until_in_sync("t")
    await trio.sleep(10)
    # The old topic is completely gone, and the new one is intact.
    expected_topics = ["t"] if recreated else []
    remaining = await topic_znodes(cluster)
    assert remaining.pop("/admin/deleted_logs", []) == []
    assert remaining == {"/admin/delete_topics": [], "/brokers/topics": expected_topics}
    assert log_names(cluster, offline) == (["t-0"] if recreated == "with it" else [])
    if recreated is not None:
        assert await cluster.consume("t") == [b"new"]


@on_cluster({"file.delete.delay.ms": "1000"}, delay_s=0.001)
async def test_returning_broker_deletes_the_log_without_a_stop_replica_request(cluster: Cluster) -> None:
    """The cluster metadata is sufficient, regardless of what the controller sends."""
    await cluster.create_topic("t")
    await cluster.wait_until_in_sync("t")
    controller = cluster.controller
    offline = cluster.others(controller)[0]
    cluster.kill(offline)
    await cluster.wait_until(lambda: offline not in cluster.brokers[controller].metadata.image.brokers, 30)
    await cluster.delete_topic("t")
    # The broker returns, but the controller cannot reach it.
    cluster.block_link(controller, offline)
    await cluster.start(offline)
    await trio.sleep(10)
    assert log_names(cluster, offline) == []
    assert (await topic_znodes(cluster))["/admin/delete_topics"] == ["t"]
    # The controller learns that the log is gone, and completes the deletion.
    cluster.heal()
    await trio.sleep(10)
    assert await topic_znodes(cluster) == {"/admin/delete_topics": [], "/brokers/topics": []}


class LoseDirectoryChanges(random.Random):
    """An RNG for a power cut that keeps all file contents but loses all unflushed directory changes."""

    is_first_call = True  # The disk's first call decides the directory changes.

    def randint(self, a: int, b: int) -> int:
        is_first, self.is_first_call = self.is_first_call, False
        return a if is_first else b


@on_cluster(delay_s=0.001)
async def test_acknowledged_log_deletion_survives_a_power_cut(cluster: Cluster) -> None:
    """Otherwise the old log could be mistaken for that of a new topic with the same name."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    follower = cluster.others(cluster.controller)[0]
    await trio.sleep(10)  # Wait until the logs are durable.
    await cluster.delete_topic("t")
    await cluster.create_topic("t")
    await trio.sleep(0.5)
    cluster.kill(follower, LoseDirectoryChanges())
    await cluster.start(follower)
    await cluster.wait_until_in_sync("t")
    assert [name for name in log_names(cluster, follower) if name.startswith("t-")] == ["t-0"]


@pytest.mark.parametrize("loses_id", [False, True])
@on_cluster({"file.delete.delay.ms": "1000"}, delay_s=0.001)
async def test_returning_broker_replaces_its_log_with_that_of_the_recreated_topic(
    cluster: Cluster, loses_id: bool
) -> None:
    """An old log that has lost its topic ID, as in a power cut, is kept as a stray log."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    # The topic is recreated with three replicas while one broker is offline.
    controller = cluster.controller
    offline = cluster.others(controller)[0]
    cluster.kill(offline)
    if loses_id:
        cluster.host(offline).disk.atomic_write("/data/log/t-0/partition.metadata", b"")
    await cluster.wait_until(lambda: offline not in cluster.brokers[controller].metadata.image.brokers, 30)
    await cluster.delete_topic("t")
    await cluster.create_topic("t")
    await cluster.produce("t", b"new")
    # The returning broker has only the new topic's records.
    await cluster.start(offline)
    await cluster.wait_until_in_sync("t")
    await trio.sleep(10)
    assert [name.rpartition("-")[2] for name in log_names(cluster, offline)] == (
        ["0", "stray"] if loses_id else ["0"]
    )
    assert "t-0" in log_names(cluster, offline)
    for other in cluster.others(offline):
        cluster.kill(other)
    assert await cluster.consume("t") == [b"new"]


@on_cluster({"log.flush.interval.messages": "1"})
async def test_flushing_a_log_also_flushes_its_topic_id(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"flushed")
    assert all(cluster.host(each).disk.is_synced("/data/log/t-0/partition.metadata") for each in range(3))


@on_cluster(brokers=1)
async def test_topic_can_be_recreated_after_a_lost_response_to_its_deletion(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t", replicas=1)
    store = cluster.brokers[0].store
    multi = store.multi

    async def lose_response(steps: Sequence[Step]) -> object:
        response = await multi(steps)
        if any(isinstance(each, Delete) and each.path == "/brokers/topics/t" for each in steps):
            raise ConnectionLoss("/brokers/topics/t")
        return response

    monkeypatch.setattr(store, "multi", lose_response)
    await cluster.delete_topic("t")
    await cluster.create_topic("t", replicas=1)
    assert await cluster.consume("t") == []


@pytest.mark.parametrize("is_replicated", [False, True])
@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(UNLIMITED_RETENTION | {"file.delete.delay.ms": "1000"}, delay_s=0.001)
async def test_deletion_waits_for_a_disk_that_cannot_sync_but_frees_the_name(
    cluster: Cluster, is_controller: bool, is_replicated: bool
) -> None:
    healthy, other = cluster.others(cluster.controller)
    broken = cluster.controller if is_controller else other
    await create_topic_on(cluster, "t", broken, *[healthy] * is_replicated)
    await cluster.produce("t", b"old")
    broker = cluster.brokers[broken]
    await broker.replicas.partition("t", 0).flush()
    await broker.replicas.sync_names()
    cluster.host(broken).disk.sync_directory = Mock(side_effect=OSError(errno.EIO, "broken"))
    await cluster.delete_topic("t")
    await trio.sleep(10)
    assert (await topic_znodes(cluster))["/admin/delete_topics"] == ["t"]

    await create_topic_on(cluster, "t", healthy)
    await cluster.produce("t", b"new")
    cluster.kill(broken, disk=cluster.host(broken).disk.after_crash())
    assert log_names(cluster, broken) == ["t-0"]
    await cluster.start(broken)
    await trio.sleep(30)
    assert log_names(cluster, broken) == []
    assert (await topic_znodes(cluster))["/admin/deleted_logs"] == []
    assert await cluster.consume("t") == [b"new"]


async def delete_topic_while_rename_fails(cluster: Cluster, broken: int) -> Callable[[], None]:
    """Delete a topic `t` that has a flushed record and cannot be renamed. Return a function that ends the fault."""
    await create_topic_on(cluster, "t", broken)
    await cluster.produce("t", b"old")
    await cluster.brokers[broken].replicas.partition("t", 0).flush()
    disk = cluster.host(broken).disk
    rename = disk.rename

    def rename_others(old: str, new: str) -> None:
        if old == "/data/log/t-0":
            raise OSError(errno.EIO, "broken")
        rename(old, new)

    disk.rename = rename_others
    await cluster.delete_topic("t")
    await trio.sleep(10)
    assert log_names(cluster, broken) == ["t-0"]
    return partial(delattr, disk, "rename")


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_failed_deletion_of_a_log_is_retried(
    cluster: Cluster, is_controller: bool, restarts: bool
) -> None:
    broken = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    end_fault = await delete_topic_while_rename_fails(cluster, broken)
    if restarts:
        cluster.kill(broken)
    end_fault()
    if restarts:
        await cluster.start(broken)
    await cluster.wait_until(lambda: log_names(cluster, broken) == [])


@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_recreated_topic_does_not_adopt_an_undeleted_log_without_a_topic_id(
    cluster: Cluster, is_controller: bool
) -> None:
    broken = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    end_fault = await delete_topic_while_rename_fails(cluster, broken)
    end_fault()
    cluster.host(broken).disk.atomic_write("/data/log/t-0/partition.metadata", b"")
    await create_topic_on(cluster, "t", broken)
    await cluster.produce("t", b"new")
    await trio.sleep(60)
    assert await cluster.consume("t") == [b"new"]


@pytest.mark.parametrize("broker_count", [1, 2])
@in_world()
async def test_undeleted_log_does_not_block_the_names_of_other_topics(
    world: MemoryWorld, broker_count: int
) -> None:
    async with Cluster.running(world, broker_count, **UNLIMITED_RETENTION) as cluster:
        broken = [cluster.controller, *cluster.others(cluster.controller)][-1]
        await delete_topic_while_rename_fails(cluster, broken)
        for value in (b"first", b"second"):
            await create_topic_on(cluster, "other", broken)
            await cluster.produce("other", value)
            assert await cluster.consume("other") == [value]
            await cluster.delete_topic("other")


@on_cluster(delay_s=0.001)
async def test_deletion_completes_if_the_log_was_moved_away_by_hand(cluster: Cluster) -> None:
    holder = cluster.others(cluster.controller)[0]
    await create_topic_on(cluster, "t", holder)
    await cluster.produce("t", b"old")
    cluster.host(holder).disk.rename("/data/log/t-0", "/data/t-0")
    await cluster.delete_topic("t")
    await trio.sleep(10)
    assert await topic_znodes(cluster) == {"/admin/delete_topics": [], "/brokers/topics": []}


@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_undeleted_log_keeps_only_its_own_topic_pending(cluster: Cluster, is_controller: bool) -> None:
    broken = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    await delete_topic_while_rename_fails(cluster, broken)
    await create_topic_on(cluster, "other", broken)
    await cluster.produce("other", b"value")
    await cluster.delete_topic("other")
    await trio.sleep(10)
    assert await topic_znodes(cluster) == {"/admin/delete_topics": ["t"], "/brokers/topics": ["t"]}


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_emptied_directory_that_cannot_be_removed_does_not_block_its_name(cluster: Cluster) -> None:
    """On Windows, this happens while the log's directory is the working directory of another program."""
    holder = cluster.controller
    await create_topic_on(cluster, "t", holder)
    await cluster.produce("t", b"old")
    disk = cluster.host(holder).disk

    def fail_for_directory(operation: Callable[..., None], code: int, path: str, *arguments: str) -> None:
        if path == "/data/log/t-0":
            raise OSError(code, "in use")
        operation(path, *arguments)

    disk.rename = partial(fail_for_directory, disk.rename, errno.EXDEV)
    disk.rmdir = partial(fail_for_directory, disk.rmdir, errno.EACCES)
    await cluster.delete_topic("t")
    await create_topic_on(cluster, "t", holder)
    await cluster.produce("t", b"new")
    await trio.sleep(60)
    assert await cluster.consume("t") == [b"new"]


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_failed_deletion_of_an_empty_log_is_retried(cluster: Cluster) -> None:
    broken = cluster.others(cluster.controller)[0]
    await create_topic_on(cluster, "t", broken)
    await trio.sleep(1)
    disk = cluster.host(broken).disk
    disk.rename = Mock(side_effect=OSError(errno.EIO, "broken"))
    await cluster.delete_topic("t")
    await trio.sleep(10)
    assert log_names(cluster, broken) == ["t-0"]
    del disk.rename
    await cluster.wait_until(lambda: log_names(cluster, broken) == [])


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_undeleted_log_is_remembered_while_its_log_directory_is_absent(cluster: Cluster) -> None:
    broken = cluster.others(cluster.controller)[0]
    end_fault = await delete_topic_while_rename_fails(cluster, broken)
    end_fault()
    disk = cluster.host(broken).disk
    disk.rename("/data/log", "/data/away")
    cluster.brokers[broken].replicas.retry_failed()
    disk.rename("/data/away", "/data/log")
    await cluster.wait_until(lambda: log_names(cluster, broken) == [])
