"""`pykbroker.log.dir.max.bytes`: the largest topic gives way, by deletion if that is allowed, or else by rejection."""

from __future__ import annotations

import random

import pytest
import trio

from pykbroker.core.size_limit import SETTING
from pykbroker.metrics import health
from tests.support.scraping import PORT, scrape
from tests.support.world.admin import BROKER, TOPIC, alter_config, create_topic_on, delete_records
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from tests.support.world.full_disks import SingleBroker, flood, write
from tests.support.world.share_member import ShareMember, configure_group
from tests.support.world.transactional import ClusterClient, TransactionalProducer
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

LIMIT = 8_000_000
LIMITED = {SETTING: str(LIMIT), "pykbroker.metrics.listen": f"b{{id}}:{PORT}", "min.insync.replicas": "2"}
UNLIMITED_RETENTION = {"retention.ms": "-1"}
SUCCESS = {ErrorCode.NONE}
STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR


def stored_bytes(cluster, broker_id=0, topic=""):
    """Return the size of the segment files, including those that wait for their removal."""
    files = cluster.host(broker_id).disk.names.items()
    return sum(
        len(inode.data)
        for path, inode in files
        if f"/{topic}" in path and path.endswith((".log", ".log.deleted"))
    )


def log_start(cluster, topic, broker_id=0, index=0):
    return cluster.brokers[broker_id].replicas.partition(topic, index).log_start_offset


async def metric(cluster, name, broker_id=0, **labels):
    (path,) = cluster.brokers[broker_id].log_dirs.paths
    return (await scrape(cluster.network, f"b{broker_id}")).value(
        f"pykbroker_log_dir_{name}", path=path, **labels
    )


async def create_topics(cluster, **settings):
    for topic, own in settings.items():
        await cluster.create_topic(topic, replicas=len(cluster.brokers), settings=own)


@in_world(within_s=1000)
async def test_largest_topic_loses_its_oldest_records(world, caplog):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, orders={}, debug={})
        await flood(cluster, "orders", 2)
        for _ in range(12):
            assert await flood(cluster, "debug", 1) == SUCCESS
            assert stored_bytes(cluster) < LIMIT * 9 / 8
        await trio.sleep(6)

        assert 0.9 * LIMIT < stored_bytes(cluster) <= LIMIT
        assert log_start(cluster, "orders") == 0
        assert await health.cluster_problems(cluster.brokers[0]) == []
        assert await metric(cluster, "limit_trimmed_topic", topic="debug") == 1
        assert await metric(cluster, "used_bytes") == stored_bytes(cluster)
        assert await metric(cluster, "limit_deleted_bytes_total") == pytest.approx(
            14e6 - stored_bytes(cluster), 0.01
        )

        await trio.sleep(70)
        first, _ = [each for each in caplog.messages if each.startswith("Deleted the oldest")]
        assert "of topic debug" in first
        assert "client 'runaway' (User:ANONYMOUS at " in first


@in_world(within_s=1000)
async def test_limit_changes_while_the_broker_runs_and_its_deletions_survive_a_restart(world):
    async with SingleBroker.running(world, 1) as cluster:
        await create_topics(cluster, debug={"segment.bytes": "1100000"})
        await flood(cluster, "debug", 10)
        await cluster.stop(0)
        await cluster.start(0)  # This leaves the log unopened.
        assert await alter_config(cluster, 0, BROKER, "", SETTING, "100") == ErrorCode.INVALID_REQUEST
        assert await alter_config(cluster, 0, BROKER, "", SETTING, str(LIMIT)) == 0
        await trio.sleep(1)
        assert (stored_bytes(cluster) // 1_000_000, log_start(cluster, "debug")) == (7, 15)

        assert await alter_config(cluster, 0, BROKER, "", SETTING, "-1") == 0
        await flood(cluster, "debug", 3)
        cluster.kill(0)
        await cluster.start(0)
        await cluster.produce("debug", b"after")
        assert (stored_bytes(cluster) // 1_000_000, log_start(cluster, "debug")) == (10, 15)


@pytest.mark.parametrize("settings", [UNLIMITED_RETENTION, {"cleanup.policy": ""}])
@in_world(within_s=1000)
async def test_protected_topic_is_rejected_and_costs_a_small_one_nothing(world, caplog, settings):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, orders={}, audit=settings)
        await flood(cluster, "orders", 1)
        assert await flood(cluster, "audit", 10) == {ErrorCode.NONE, STORAGE_ERROR}
        assert await write(cluster, "orders", 10) == ErrorCode.NONE

        assert stored_bytes(cluster) < LIMIT * 9 / 8
        assert log_start(cluster, "orders") == log_start(cluster, "audit") == 0
        (message,) = [each for each in caplog.messages if each.startswith("Rejecting the records")]
        assert "of topic audit" in message
        assert "client 'runaway'" in message
        (problem,) = await health.cluster_problems(cluster.brokers[0])
        assert problem.endswith("rejects the records of audit")
        assert await metric(cluster, "limit_blocked_topic", topic="audit") == 1

        assert await delete_records(cluster, "audit", 20) == 0
        await trio.sleep(2)
        assert await write(cluster, "audit") == ErrorCode.NONE


@in_world(within_s=1000)
async def test_runaway_topic_is_rejected_beside_a_larger_idle_one(world):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, archive=UNLIMITED_RETENTION, junk=UNLIMITED_RETENTION, orders={})
        await flood(cluster, "archive", 7)
        assert STORAGE_ERROR in await flood(cluster, "junk", 5)
        assert stored_bytes(cluster) < LIMIT * 9 / 8
        assert await write(cluster, "orders", 10) == ErrorCode.NONE


@in_world(within_s=1000)
async def test_runaway_topic_does_not_get_a_large_protected_one_rejected(world):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, ledger=UNLIMITED_RETENTION, debug={})
        await flood(cluster, "ledger", 7)
        for _ in range(4):
            assert await flood(cluster, "debug", 1) == SUCCESS
            await trio.sleep(6)
            assert await write(cluster, "ledger", 10) == ErrorCode.NONE
        assert stored_bytes(cluster) <= LIMIT


@in_world(within_s=1000)
async def test_topic_beside_a_rejected_one_keeps_its_size_and_its_producers(world):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, orders={}, junk=UNLIMITED_RETENTION)
        await flood(cluster, "orders", 1)
        await trio.sleep(6)
        for _ in range(4):
            assert STORAGE_ERROR in await flood(cluster, "junk", 8)
            assert await flood(cluster, "orders", 1) == SUCCESS
        await trio.sleep(2)
        assert stored_bytes(cluster, topic="orders") > 1_000_000
        assert stored_bytes(cluster) < LIMIT * 9 / 8


@in_world(within_s=1000)
async def test_rejected_topic_is_compacted_below_its_dirty_ratio(world):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, state={"cleanup.policy": "compact"})

        async def update(key):
            batch = build_batch([Record(0, cluster.record_time_ms(), b"%d" % key, bytes(200_000))])
            await trio.sleep(1)
            return (await cluster.send_batch(0, "state", batch)).error_code

        for key in range(25):
            await update(key)
        await trio.sleep(60)
        assert STORAGE_ERROR in [await update(key) for key in range(25)]
        await trio.sleep(30)
        assert await update(0) == ErrorCode.NONE


@in_world(within_s=1000)
async def test_open_transaction_stops_the_deletion_until_it_ends(world):
    async with SingleBroker.running(world, 1, **LIMITED) as cluster:
        await create_topics(cluster, orders={}, debug={})
        await flood(cluster, "orders", 2)
        producer = TransactionalProducer(cluster, "service")
        await producer.init_transactions()
        await producer.send("debug", 0, b"open")
        await trio.sleep(6)

        assert STORAGE_ERROR in await flood(cluster, "debug", 10)
        assert log_start(cluster, "orders") == log_start(cluster, "debug") == 0
        await producer.end_transaction(committed=True)
        await trio.sleep(2)
        assert stored_bytes(cluster) <= LIMIT
        assert await write(cluster, "debug") == ErrorCode.NONE


@pytest.mark.parametrize("partitions", [1, 6])
@in_world(delay_s=0.001, within_s=1000)
async def test_brokers_with_equal_limits_stay_in_sync(world, caplog, partitions):
    async with Cluster.running(world, 3, **LIMITED) as cluster:
        await cluster.create_topic("debug", partitions)
        await trio.sleep(6)
        assert await flood(cluster, "debug", 16, partitions) == SUCCESS
        await trio.sleep(10)

        assert not [each for each in caplog.messages if "out of their ISRs" in each]
        for broker_id in cluster.brokers:
            assert 0.75 * LIMIT < stored_bytes(cluster, broker_id) < LIMIT * 9 / 8
        for index in range(partitions):
            assert len({log_start(cluster, "debug", each, index) for each in cluster.brokers}) == 1


@pytest.mark.parametrize("settings", [{}, UNLIMITED_RETENTION])
@in_world(delay_s=0.001, within_s=1000)
async def test_transaction_ends_in_a_rejected_topic_whose_replicas_stay_in_sync(world, settings):
    async with Cluster.running(world, 3, **LIMITED) as cluster:
        await create_topics(cluster, debug=settings)
        producer = TransactionalProducer(cluster, "service")
        await producer.init_transactions()
        await producer.send("debug", 0, b"open")
        await trio.sleep(6)

        assert await flood(cluster, "debug", 11) == {ErrorCode.NONE, STORAGE_ERROR}
        await producer.end_transaction(committed=True)
        await trio.sleep(5)
        leader = cluster.brokers[await cluster.leader("debug")].replicas.partition("debug", 0)
        assert (leader.last_stable_offset, len(leader.isr)) == (leader.log_end_offset, 3)
        assert await write(cluster, "debug") == (STORAGE_ERROR if settings else ErrorCode.NONE)


@in_world(delay_s=0.001, within_s=1000)
async def test_broker_with_more_replicas_than_its_leaders_deletes_from_its_own_partitions(world):
    async with Cluster.running(world, 3, **LIMITED) as cluster:
        await cluster.create_topic("debug", 2, replicas=2)
        await trio.sleep(6)
        assert await flood(cluster, "debug", 14, 2) == SUCCESS
        assert max(stored_bytes(cluster, each) for each in cluster.brokers) < LIMIT * 6 / 5


@in_world(delay_s=0.001, within_s=1000)
async def test_lowered_limit_is_not_deleted_once_by_each_leader(world):
    async with Cluster.running(world, 3, **LIMITED) as cluster:
        await cluster.create_topic("debug", 3)
        await flood(cluster, "debug", 7, 3)
        assert await alter_config(cluster, 0, BROKER, "", SETTING, str(LIMIT // 2)) == 0
        await trio.sleep(20)
        for broker_id in cluster.brokers:
            assert 0.35 * LIMIT < stored_bytes(cluster, broker_id) < LIMIT * 9 / 16


@in_world(delay_s=0.001, within_s=1000)
async def test_follower_above_its_limit_leaves_the_isr_and_deletes_nothing(world):
    async with Cluster.running(world, 3, **LIMITED | {SETTING: "-1"}) as cluster:
        for topic in ("orders", "debug"):
            await create_topic_on(cluster, topic, 0, 1, 2)
        assert await alter_config(cluster, 2, BROKER, "2", SETTING, str(LIMIT)) == 0
        await trio.sleep(6)

        started = trio.current_time()
        assert await flood(cluster, "debug", 12) == SUCCESS
        assert trio.current_time() - started < 5  # No write has waited for replica.lag.time.max.ms.
        assert await flood(cluster, "orders", 1) == SUCCESS
        await trio.sleep(60)
        assert (cluster.isr("debug"), cluster.isr("orders")) == ({0, 1}, {0, 1, 2})
        assert {log_start(cluster, "debug", each) for each in cluster.brokers} == {0}
        assert stored_bytes(cluster, 2, "debug") < LIMIT * 10 / 8
        assert await metric(cluster, "limit_blocked_topic", 2, topic="debug") == 1

        assert await delete_records(cluster, "debug", 40) in (0, ErrorCode.REQUEST_TIMED_OUT)
        await cluster.wait_until_in_sync("debug")


@in_world(delay_s=0.001, within_s=1000)
async def test_groups_that_lose_unread_records_are_named_whichever_broker_coordinates_them(world, caplog):
    async with Cluster.running(world, 3, **LIMITED) as cluster:
        await cluster.create_topic("t")
        await configure_group(cluster)
        await cluster.produce("t", b"first")
        member = ShareMember(cluster)
        await member.join()
        await member.poll()
        producer = TransactionalProducer(cluster, "service")
        await producer.init_transactions()
        slow_groups = [f"slow-{number}" for number in range(3)]
        assert {await producer.coordinator(each, 0) for each in slow_groups} == {0, 1, 2}
        for group, offset in {**dict.fromkeys(slow_groups, 1), "fast": 45}.items():
            await producer.commit_offset(group, "t", offset)
        await producer.end_transaction(committed=True)

        await flood(cluster, "t", 10)
        await trio.sleep(10)
        named = [each.split()[1] for each in caplog.messages if "unread record" in each]
        assert sorted(named) == ["g", *slow_groups]
        metrics = await scrape(cluster.network, f"b{await cluster.leader('t')}")
        assert (
            metrics.value("pykbroker_log_dir_limit_overtaken_group", consumergroup="slow-1", topic="t") == 1
        )


@in_world(within_s=1000)
async def test_retention_bytes_that_frees_nothing_is_logged(world, caplog):
    async with SingleBroker.running(world, 1) as cluster:
        await create_topics(cluster, whole={}, split={"segment.bytes": "1100000"})
        for topic in ("whole", "split"):
            await flood(cluster, topic, 2)
            await alter_config(cluster, 0, TOPIC, topic, "retention.bytes", "500000")
    (message,) = [each for each in caplog.messages if "frees nothing" in each]
    assert message.startswith("retention.bytes=500000 frees nothing of whole-0: its 2.0 MB are one segment")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(2))
@in_world(delay_s=0.001, within_s=3000)
async def test_only_the_oldest_records_of_the_largest_topic_are_lost_through_crashes(world, seed):
    rng = random.Random(seed)
    async with Cluster.running(world, 3, **LIMITED | {SETTING: "3000000"}) as cluster:
        # The records have timestamp 0, so only these settings keep retention away from them.
        limited_by_size = {"retention.ms": "-1", "retention.bytes": str(1 << 40)}
        await create_topics(cluster, orders=limited_by_size, debug=limited_by_size)
        acknowledged = {"orders": {}, "debug": {}}

        async def keep_writing(topic, size):
            while True:
                value = rng.randbytes(8).ljust(size)
                acknowledged[topic][await cluster.produce(topic, value)] = value
                await trio.sleep(0.2)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_writing, "orders", 10)
            nursery.start_soon(keep_writing, "debug", 100_000)
            for _ in range(5):
                await trio.sleep(rng.uniform(3, 10))
                victims = rng.sample(sorted(cluster.brokers), rng.choice([1, 1, 3]))
                for victim in victims:
                    cluster.kill(victim, rng)
                await trio.sleep(rng.uniform(0, 10))
                await cluster.start(*victims)
                await cluster.wait_until_in_sync("orders", "debug")
            nursery.cancel_scope.cancel()
        await trio.sleep(10)

        reader = ClusterClient(cluster)
        assert acknowledged["orders"].items() <= set(await reader.read_committed("orders"))
        (start,) = {log_start(cluster, "debug", each) for each in cluster.brokers}
        kept = {offset: value for offset, value in acknowledged["debug"].items() if offset >= start}
        assert start > 0
        assert len(kept) >= 20
        assert kept.items() <= set(await reader.read_committed("debug", from_offset=start))
        assert max(stored_bytes(cluster, each) for each in cluster.brokers) < 4_000_000
