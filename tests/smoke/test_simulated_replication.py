"""Basic replication and failover in an in-memory cluster."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from tests.support.seeds import seeded_random, seeded_world
from tests.support.world.cluster import NO_CRASH_DETECTION, STORE_HOST, Cluster, host_name
from tests.support.world.decorators import on_cluster
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic


@on_cluster()
async def test_records_are_replicated_to_all_brokers(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    assert await cluster.produce("t", b"a", b"b") == 0
    assert await cluster.consume("t") == [b"a", b"b"]
    await cluster.wait_until(
        lambda: all(
            broker.replicas.partition("t", 0).high_watermark == 2 for broker in cluster.brokers.values()
        )
    )
    assert cluster.isr("t") == {0, 1, 2}


@on_cluster()
async def test_follower_takes_over_and_the_killed_leader_rejoins(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"a")
    first = await cluster.leader("t")
    cluster.kill(first)
    started = trio.current_time()
    assert await cluster.produce("t", b"b") == 1
    assert trio.current_time() - started < 6.5, "failover must follow the session timeout promptly"
    await cluster.start(first)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"a", b"b"]


@on_cluster()
async def test_new_leader_deduplicates_a_retry_after_a_lost_response(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every test that compares the records of `Cluster.produce` after a fault relies on this."""
    await cluster.create_topic("t")
    first = await cluster.leader("t")

    async def lose_response(*arguments: Any, **options: int) -> None:
        monkeypatch.undo()
        assert (await cluster.send_batch(*arguments, **options)).error_code == 0
        cluster.kill(first)
        raise trio.BrokenResourceError

    monkeypatch.setattr(cluster, "send_batch", lose_response)
    assert await cluster.produce("t", b"once") == 0
    assert await cluster.leader("t") != first
    assert await cluster.consume("t") == [b"once"]


@on_cluster()
async def test_new_controller_removes_the_dead_controller_from_all_isrs(cluster: Cluster) -> None:
    """It does so well before replica.lag.time.max.ms, so that producers do not wait."""
    await cluster.create_topic("t", partitions=3)
    dead = cluster.controller
    cluster.kill(dead)
    alive = set(cluster.brokers)
    await cluster.wait_until(lambda: all(cluster.isr("t", index) == alive for index in range(3)), seconds=10)


@on_cluster()
async def test_returning_follower_adopts_the_leaders_log_start_offset(
    cluster: Cluster,
) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"a")
    # Records are written and deleted while a follower is offline.
    offline = (await cluster.leader("t") + 1) % 3
    cluster.kill(offline)
    await cluster.produce("t", b"b", b"c")
    await cluster.produce("t", b"d")
    requested = DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=3)])
    response = await cluster.request(
        await cluster.leader("t"), "DeleteRecords", topics=[requested], timeout_ms=10_000
    )
    assert response.topics[0].partitions[0].error_code == 0
    await cluster.start(offline)
    await cluster.wait_until_in_sync("t")
    log = cluster.brokers[offline].replicas.partition("t", 0).log
    leader_log = cluster.brokers[await cluster.leader("t")].replicas.partition("t", 0).log
    assert (log.log_start_offset, log.log_end_offset) == (3, leader_log.log_end_offset)


@on_cluster()
async def test_controlled_shutdown_and_restart_wait_for_no_session_timeout(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"a")
    started_at, first = trio.current_time(), await cluster.leader("t")
    await cluster.stop(first)
    assert await cluster.produce("t", b"b") == 1
    await cluster.start(first)
    assert trio.current_time() - started_at < 2, "the broker waited for a session timeout"


@on_cluster()
async def test_immediate_restart_after_a_kill_waits_for_no_session_timeout(cluster: Cluster) -> None:
    """The broker closes its previous session itself, which triggers the failover."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"a")
    first = await cluster.leader("t")
    cluster.kill(first)
    started_at = trio.current_time()
    await cluster.start(first)
    assert await cluster.produce("t", b"b") == 1
    assert trio.current_time() - started_at < 1.5
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"a", b"b"]


@on_cluster()
async def test_isolated_controller_still_shuts_down(cluster: Cluster) -> None:
    """The controller has metadata writes in flight that are shielded from cancellation."""
    await cluster.create_topic("t")
    controller = cluster.controller
    cluster.isolate(controller)
    await trio.sleep(8)
    with trio.fail_after(30):
        await cluster.stop(controller)


@pytest.mark.parametrize("seed", [0, 2, 5])
@on_cluster(delay_s=0.001)
async def test_first_write_to_a_new_topic_does_not_wait_for_pending_follower_fetches(
    cluster: Cluster, seed: int
) -> None:
    """The followers' pending fetches cover only older partitions of the same leader.

    A follower may also learn of the new topic before the leader does.
    """
    await cluster.create_topic("old", partitions=6)
    # The followers' fetches now wait for records of the old topic.
    await trio.sleep(10)
    for name in ("a", "b", "c"):
        await cluster.create_topic(name)
        started_at = trio.current_time()
        await cluster.produce(name, b"first")
        assert trio.current_time() - started_at < 0.1


@pytest.mark.parametrize("seed", range(8))
def test_only_replica_leads_again_after_a_kill(seed: int) -> None:
    """The controller may elect it before or after the restarted broker reads the metadata."""
    rng = seeded_random(seed)
    world = seeded_world(seed, delay=lambda start, end: rng.uniform(0, 0.005))

    async def main() -> None:
        async with Cluster.running(world) as cluster:
            await cluster.wait_until(
                lambda: len(cluster.brokers[cluster.controller].metadata.image.brokers) == 3
            )
            await cluster.create_topic("t", partitions=3, replicas=1)
            # Choose a partition whose only replica is not on the controller.
            leader = cluster.others(cluster.controller)[0]
            state = cluster.brokers[cluster.controller].metadata.image.topics["t"]
            index = next(each.index for each in state.partitions if each.leader == leader)
            # The broker restarts after its session has expired.
            cluster.kill(leader)
            await trio.sleep(10)
            await cluster.start(leader)
            await cluster.wait_until(
                lambda: cluster.brokers[leader].replicas.partition("t", index).is_leader, seconds=5
            )

    world.run(main)


@on_cluster({"default.replication.factor": "2"}, brokers=2, delay_s=0.001)
async def test_ready_broker_counts_toward_the_replication_factor(cluster: Cluster) -> None:
    """A client may create the topic before the controller's watch reports the broker."""
    await trio.sleep(5)
    slow_link = STORE_HOST, host_name(cluster.controller)
    cluster.world.network.delay = lambda start, end: 0.5 if (start, end) == slow_link else 0.001
    await cluster.start(2)
    await cluster.create_topic("t", replicas=3)


@on_cluster(NO_CRASH_DETECTION, delay_s=0.001)
async def test_metadata_does_not_name_a_dead_controller(cluster: Cluster) -> None:
    """librdkafka's admin client would keep waiting for it, and never find its successor."""
    await cluster.create_topic("t", partitions=6)
    await trio.sleep(1)
    controller = cluster.controller
    other = cluster.others(controller)[0]
    assert (await cluster.request(other, "Metadata", topics=None)).controller_id == controller
    # The controller ID is -1 until a new controller is elected.
    cluster.kill(controller)
    await trio.sleep(1)
    assert (await cluster.request(other, "Metadata", topics=None)).controller_id == -1
    await trio.sleep(10)
    assert (await cluster.request(other, "Metadata", topics=None)).controller_id in cluster.brokers
