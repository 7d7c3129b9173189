"""Idle partitions cost little: followers fetch rarely in an idle cluster, and skip idle partitions in a busy one."""

from __future__ import annotations

from collections import Counter
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from pykbroker.api.fetching import cached, preparation, reading, rows
from pykbroker.api.handlers import fetch as fetch_handler
from pykbroker.core.replication import fetch_timing
from pykbroker.server.partitions import local_commands, replica_manager
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.waiters import RequestWaiter
from pykbroker.server.replication.fetch_session import FetchSessionHandler
from pykbroker.server.replication.fetcher import ReplicaFetcher
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.records.record import Record, build_batch


@on_cluster()
async def test_idle_followers_fetch_at_most_every_five_seconds(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t", 10)
    await trio.sleep(20)
    fetches = []

    async def count_fetch(fetch):
        fetches.append(fetch)
        await preparation.prepare_partitions(fetch)

    monkeypatch.setattr(fetch_handler, "prepare_partitions", count_fetch)
    await trio.sleep(60)
    assert 0 < len(fetches) <= 3 * 2 * 13  # Three leaders, two followers each, one fetch every 5 s.


@on_cluster(settings={"max.incremental.fetch.session.cache.slots": "0"})
async def test_idle_followers_without_a_session_wait_between_fetches(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fetches, too_many = 0, trio.Event()

    def count_fetch(partition: Partition, *arguments: int) -> bool:
        nonlocal fetches
        fetches += partition.topic == "t"
        if fetches > 2 * 25:  # Two followers, one fetch every 0.5 s, and a few more at first.
            too_many.set()
        return record_follower_fetch(partition, *arguments)

    monkeypatch.setattr(preparation, "record_follower_fetch", count_fetch)
    await cluster.create_topic("t", 1)
    with trio.move_on_after(10):
        await too_many.wait()
    assert fetches > 0
    assert not too_many.is_set()


@on_cluster()
async def test_replicating_a_record_does_not_visit_the_idle_partitions(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t")
    await cluster.create_topic("idle", 150)
    await cluster.produce("t", b"first")
    await trio.sleep(20)
    visits = Counter[str]()

    def count(owner, name, amount):
        original = getattr(owner, name)

        def counted(*arguments):
            visits[name] += amount(*arguments)
            return original(*arguments)

        monkeypatch.setattr(owner, name, counted)

    count(preparation, "record_follower_fetch", lambda *_: 1)
    count(ReplicaFetcher, "_fetch_positions", lambda _, keys: len(keys))
    count(RequestWaiter, "add", lambda *_: 1)
    leader, began = await cluster.leader("t"), trio.current_time()
    for _ in range(200):
        assert not (await cluster.send_batch(leader, "t", build_batch([Record(0, 0, None, b"x")]))).error_code
    scans = 2 + (trio.current_time() - began) / 0.1
    assert scans < 40
    assert visits["record_follower_fetch"]
    # Each of two followers has 50 idle partitions here.
    assert max(visits.values()) <= 2 * (2 * 200 + 51 * scans)


@on_cluster()
async def test_busy_follower_is_not_silent_in_idle_partitions(cluster: Cluster) -> None:
    await cluster.create_topic("t", 6)
    leader, batch = await cluster.leader("t"), build_batch([Record(0, 0, None, b"x")])
    for _ in range(100):
        await cluster.send_batch(leader, "t", batch)
        await trio.sleep(0.02)
    broker = cluster.brokers[leader]
    led = [each for each in broker.replicas if each.followers is not None]
    assert len(led) == 2
    for partition in led:
        assert not partition.followers.has_silent_follower(partition.clock.monotonic_ms() - 300)


@pytest.mark.parametrize("is_cached", [False, True])
@pytest.mark.parametrize("isolation", [0, 1])
@pytest.mark.parametrize(("replicas", "settings"), [(3, {}), (1, {"flush.messages": "1"})])
@on_cluster()
async def test_fetch_reads_again_only_when_enough_bytes_are_committed(
    cluster: Cluster,
    monkeypatch: pytest.MonkeyPatch,
    is_cached: bool,
    isolation: int,
    replicas: int,
    settings: dict[str, str],
) -> None:
    await cluster.create_topic("t", 1, replicas, settings)
    await cluster.produce("t", b"first")
    leader, batch = await cluster.leader("t"), build_batch([Record(0, 0, None, b"x")])
    reads = Counter[int]()

    def count_read(fetch, *arguments):
        reads[fetch.min_bytes] += 1
        return rows.read_partition(fetch, *arguments)

    async def produce():
        for _ in range(50):
            await trio.sleep(0.01)
            await cluster.send_batch(leader, "t", batch)

    monkeypatch.setattr(cached if is_cached else reading, "read_partition", count_read)
    wanted = [FetchPartition(partition=0, fetch_offset=1, partition_max_bytes=100_000)]
    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(produce)
            response = await cluster.request(
                leader,
                "Fetch",
                12,
                topics=[FetchTopic(topic="t", partitions=wanted)],
                session_epoch=-1 if is_cached else 0,
                isolation_level=isolation,
                min_bytes=50 * len(batch),
                max_wait_ms=60_000,
            )
    assert len(response.responses[0].partitions[0].records) == 50 * len(batch)
    assert reads[50 * len(batch)] == 2


@on_cluster()
async def test_changes_in_many_requests_do_not_each_cost_a_fetch_session(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fetch_timing, "MANY_PARTITIONS", 2)
    await cluster.create_topic("t", 6)
    await trio.sleep(20)
    restarts = []
    restart = FetchSessionHandler.restart
    monkeypatch.setattr(FetchSessionHandler, "restart", lambda self: (restarts.append(self), restart(self)))
    for number in range(5):
        await cluster.create_topic(f"new{number}", 3)
        with trio.fail_after(0.3):
            await cluster.produce(f"new{number}", b"first")
        await trio.sleep(0.1)
    assert max(Counter(restarts).values()) == 1


@pytest.mark.parametrize("is_killed", [False, True])
@on_cluster()
async def test_startup_lets_other_tasks_run_between_the_logs_of_followers(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, is_killed: bool
) -> None:
    """Opening thousands of logs in one step let the session expire, so that startup began again and again."""
    await cluster.create_topic("t", 9)
    await cluster.produce("t", b"kept")
    broker_id = await cluster.move_leader_off_controller("t")
    if is_killed:
        cluster.kill(broker_id)
    else:
        await cluster.stop(broker_id)
    yield_if_due = AsyncMock(side_effect=trio.lowlevel.checkpoint)
    monkeypatch.setattr(local_commands, "TimeSlice", lambda _: Mock(yield_if_due=yield_if_due))
    monkeypatch.setattr(replica_manager, "MAX_OPENED_AT_ONCE", 2)
    await cluster.start(broker_id)
    assert yield_if_due.await_count == 7
    assert len(list(cluster.brokers[broker_id].replicas)) == 9
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"kept"]
