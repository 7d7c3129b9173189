"""A broker acknowledges no records while its log directory is moved away or deleted."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.upkeep.missing_log_dirs import CHECK_INTERVAL_MS, MissingLogDirs
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from wire.errors import ErrorCode

LOG_DIR, ELSEWHERE = "/data/log", "/data/elsewhere"
DETECTION_S = CHECK_INTERVAL_MS / 1000 + 1


async def produce_once(cluster: Cluster, broker_id: int, value: bytes) -> ErrorCode:
    """Send one record for topic "t" to this broker, and return the error code."""
    return ErrorCode((await cluster.send_batch(broker_id, "t", batch_of(value), timeout_ms=1000)).error_code)


@on_cluster(brokers=1)
async def test_missing_directory_rejects_writes_until_it_returns(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    await cluster.create_topic("t", replicas=1)
    assert await produce_once(cluster, 0, b"one") is ErrorCode.NONE
    disk = cluster.host(0).disk
    disk.rename(LOG_DIR, ELSEWHERE)
    await trio.sleep(DETECTION_S)
    assert await produce_once(cluster, 0, b"lost") is ErrorCode.KAFKA_STORAGE_ERROR
    assert caplog.text.count("/data/log was deleted, moved or unmounted: its 1 logs reject appends") == 1
    disk.rename(ELSEWHERE, LOG_DIR)
    await trio.sleep(DETECTION_S)
    assert await produce_once(cluster, 0, b"two") is ErrorCode.NONE
    assert "/data/log is back" in caplog.text
    await cluster.stop(0)
    await cluster.start(0)
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(brokers=1)
async def test_unopened_log_is_not_recreated_in_a_missing_directory(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    assert await produce_once(cluster, 0, b"one") is ErrorCode.NONE
    await cluster.stop(0)
    await cluster.start(0)
    disk = cluster.host(0).disk
    disk.rename(LOG_DIR, ELSEWHERE)
    assert await produce_once(cluster, 0, b"lost") is ErrorCode.KAFKA_STORAGE_ERROR
    await trio.sleep(60)
    assert await produce_once(cluster, 0, b"lost") is ErrorCode.KAFKA_STORAGE_ERROR
    disk.rename(ELSEWHERE, LOG_DIR)
    await trio.sleep(DETECTION_S)
    assert await produce_once(cluster, 0, b"two") is ErrorCode.NONE
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(brokers=1)
async def test_existing_directory_is_not_mistaken_for_a_missing_one(cluster: Cluster) -> None:
    """Neither a deleted lock file nor a failing stat call counts as a missing directory."""
    await cluster.create_topic("t", replicas=1)
    disk = cluster.host(0).disk
    disk.unlink(f"{LOG_DIR}/.lock")
    await trio.sleep(DETECTION_S)
    assert await produce_once(cluster, 0, b"one") is ErrorCode.NONE
    disk.identity = raise_io_error
    await trio.sleep(DETECTION_S)
    assert await produce_once(cluster, 0, b"two") is ErrorCode.NONE


def raise_io_error(path: str) -> str:
    raise OSError(errno.EIO, "the disk fails", path)


@on_cluster(UNLIMITED_RETENTION)
async def test_leadership_moves_away_from_a_missing_directory(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    cluster.host(leader).disk.rename(LOG_DIR, ELSEWHERE)
    await trio.sleep(DETECTION_S)
    await cluster.produce("t", b"two")
    assert await cluster.leader("t") != leader
    cluster.kill(leader)
    assert await cluster.consume("t") == [b"one", b"two"]


@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@on_cluster(UNLIMITED_RETENTION)
async def test_replica_rejoins_the_isr_when_its_directory_returns(cluster: Cluster, is_leader: bool) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    victim = leader if is_leader else cluster.others(leader)[0]
    disk = cluster.host(victim).disk
    disk.rename(LOG_DIR, ELSEWHERE)
    await trio.sleep(DETECTION_S)
    await cluster.produce("t", b"two")
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1, 2} - {victim})
    disk.rename(ELSEWHERE, LOG_DIR)
    await cluster.wait_until_in_sync("t")
    for other in cluster.others(victim):
        cluster.kill(other)
    assert await cluster.leader("t") == victim
    assert await cluster.consume("t") == [b"one", b"two"]


@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@on_cluster(UNLIMITED_RETENTION)
async def test_idle_replica_leaves_the_isr_while_its_directory_is_missing(
    cluster: Cluster, is_leader: bool
) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    leader = await cluster.leader("t")
    victim = leader if is_leader else cluster.others(leader)[0]
    disk = cluster.host(victim).disk
    disk.rename(LOG_DIR, ELSEWHERE)
    for wait_s in (DETECTION_S, 60):
        await trio.sleep(wait_s)
        assert cluster.isr("t") == {0, 1, 2} - {victim}
        assert await cluster.leader("t") != victim
    disk.rename(ELSEWHERE, LOG_DIR)
    await cluster.wait_until_in_sync("t")


@on_cluster(brokers=1)
async def test_shutdown_logs_one_error_for_a_missing_directory(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    for topic in ("t", "u", "v"):
        await cluster.create_topic(topic, replicas=1)
        await cluster.produce(topic, b"one")
    cluster.host(0).disk.rename(LOG_DIR, ELSEWHERE)
    await trio.sleep(DETECTION_S)
    await cluster.stop(0)
    assert caplog.text.count("Cannot close all logs cleanly") == 1


@in_world()
async def test_directory_missing_before_the_first_check_is_detected_and_restored(world: MemoryWorld) -> None:
    """Log recovery can take long, and the checks begin only after it."""
    host = world.host("a")
    log_dirs = LogManager.open(host.disk, [LOG_DIR])
    checker = MissingLogDirs(log_dirs, host.world.threads, lambda _: None, lambda: None)
    host.disk.rename(LOG_DIR, ELSEWHERE)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(checker.run)
        await trio.sleep(DETECTION_S)
        assert log_dirs.dirs[0].is_missing
        host.disk.rename(ELSEWHERE, LOG_DIR)
        await trio.sleep(DETECTION_S)
        assert not log_dirs.dirs[0].is_missing
        nursery.cancel_scope.cancel()
