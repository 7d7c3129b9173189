"""Ordinary topics are rejected a little before the disk is full, so that groups and transactions keep working."""

from __future__ import annotations

import trio

from pykbroker.metrics import health
from pykbroker.server.partitions.directory_space import MIN_MARGIN_BYTES
from tests.support.scraping import PORT, scrape
from tests.support.world.admin import create_topic_on
from tests.support.world.client import new_topic
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from tests.support.world.full_disks import SingleBroker, flood, write
from tests.support.world.transactional import TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequestTopic
from wire.records.record import Record, build_batch

STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR
REPLICATED = {"min.insync.replicas": "2"}


def leave_free(cluster, broker_id, byte_count):
    disk = cluster.host(broker_id).disk
    disk.capacity = disk.used_bytes + byte_count
    return disk


async def begin_transaction(cluster):
    producer = TransactionalProducer(cluster, "service")
    await producer.init_transactions()
    await producer.send("orders", 0, b"first")
    await producer.commit_offset("service", "orders", 1)
    return producer


@in_world(within_s=1000)
async def test_transaction_commits_after_a_runaway_producer_has_filled_the_disk(world, caplog):
    async with SingleBroker.running(world, 1, **{"pykbroker.metrics.listen": f"b0:{PORT}"}) as cluster:
        for topic in ("orders", "debug"):
            await cluster.create_topic(topic, replicas=1)
        producer = await begin_transaction(cluster)
        disk = leave_free(cluster, 0, 8_000_000)
        await trio.sleep(6)

        assert await flood(cluster, "debug", 8) == {ErrorCode.NONE, STORAGE_ERROR}
        assert MIN_MARGIN_BYTES - 300_000 < disk.room(1 << 40) < MIN_MARGIN_BYTES
        await producer.send("orders", 0, b"beside")
        leave_free(cluster, 0, 2_000_000)  # Another program takes half of the margin.
        assert await write(cluster, "orders", 10) == STORAGE_ERROR
        await producer.end_transaction(committed=True)
        await trio.sleep(1)  # The markers follow the response.
        assert await producer.read_committed("orders") == [(0, b"first"), (1, b"beside")]
        assert await producer.group_offset("service", "orders") == 1

        await trio.sleep(3)
        (message,) = [each for each in caplog.messages if "is full" in each]
        assert "client 'runaway' (User:ANONYMOUS at " in message
        assert "wrote 100% to topic debug" in message
        (path,) = cluster.brokers[0].log_dirs.paths
        assert (await scrape(cluster.network, "b0")).value("pykbroker_log_dir_full", path=path) == 1

        created = await cluster.request_controller(
            "CreateTopics", topics=[new_topic("more", 1, 1)], timeout_ms=1000
        )
        assert created.topics[0].error_code == STORAGE_ERROR
        await cluster.delete_topic("debug")
        await cluster.produce("orders", b"second")
        await trio.sleep(5)
        assert await health.cluster_problems(cluster.brokers[0]) == []


@in_world(within_s=1000)
async def test_first_write_after_space_is_freed_succeeds(world):
    async with SingleBroker.running(world, 1) as cluster:
        await cluster.create_topic("orders", replicas=1)
        disk = leave_free(cluster, 0, 1_000_000)
        await trio.sleep(6)
        assert await write(cluster, "orders", 10) == STORAGE_ERROR
        disk.capacity = None
        assert await write(cluster, "orders", 10) == ErrorCode.NONE


@in_world(within_s=1000)
async def test_retry_of_a_stored_batch_succeeds_on_a_full_disk(world):
    async with SingleBroker.running(world, 1) as cluster:
        await cluster.create_topic("orders", replicas=1)
        stored, following = (
            build_batch([Record(0, 0, None, b"x")], producer_id=7, producer_epoch=0, base_sequence=sequence)
            for sequence in (0, 1)
        )
        await cluster.send_batch(0, "orders", stored)
        leave_free(cluster, 0, 1_000_000)
        await trio.sleep(6)
        assert (await cluster.send_batch(0, "orders", following)).error_code == STORAGE_ERROR
        row = await cluster.send_batch(0, "orders", stored)
        assert (row.error_code, row.base_offset) == (0, 0)


@in_world(within_s=1000)
async def test_file_system_that_reports_no_size_takes_writes(world, monkeypatch):
    async with SingleBroker.running(world, 1) as cluster:
        monkeypatch.setattr(cluster.host(0).disk, "space", lambda _: (0, 0))
        await cluster.create_topic("orders", replicas=1)
        await trio.sleep(6)
        assert await flood(cluster, "orders", 1) == {ErrorCode.NONE}


@in_world(delay_s=0.001, within_s=1000)
async def test_transaction_commits_after_all_disks_have_filled_together(world):
    async with Cluster.running(world, 3, **REPLICATED) as cluster:
        for topic in ("orders", "debug"):
            await cluster.create_topic(topic)
        producer = await begin_transaction(cluster)
        disks = [leave_free(cluster, each, 8_000_000) for each in cluster.brokers]
        await trio.sleep(6)

        assert STORAGE_ERROR in await flood(cluster, "debug", 12)
        await producer.send("orders", 0, b"beside")
        assert min(each.room(1 << 40) for each in disks) > MIN_MARGIN_BYTES // 2
        assert (len(cluster.isr("debug")), len(cluster.isr("orders"))) == (2, 3)
        await producer.end_transaction(committed=True)
        await trio.sleep(1)  # The markers follow the response.
        assert await producer.read_committed("orders") == [(0, b"first"), (1, b"beside")]
        assert await producer.group_offset("service", "orders") == 1


@in_world(delay_s=0.001, within_s=1000)
async def test_followers_take_a_marker_when_they_take_no_records(world):
    async with Cluster.running(world, 3, **REPLICATED) as cluster:
        await cluster.create_topic("orders")
        producer = await begin_transaction(cluster)
        for broker_id in cluster.brokers:
            leave_free(cluster, broker_id, 1_000_000)
        await trio.sleep(6)
        await producer.end_transaction(committed=True)
        await trio.sleep(1)
        assert await producer.read_committed("orders") == [(0, b"first")]


@in_world(delay_s=0.001, within_s=1000)
async def test_follower_with_a_full_disk_keeps_only_its_internal_replicas_in_sync(world):
    async with Cluster.running(world, 3, **REPLICATED) as cluster:
        await create_topic_on(cluster, "debug", 0, 1, 2)
        await create_topic_on(cluster, "orders", 0, 1, 2)
        await begin_transaction(cluster)
        disk = leave_free(cluster, 2, 6_000_000)
        await trio.sleep(6)

        assert await flood(cluster, "debug", 6) == {ErrorCode.NONE}
        await cluster.produce("orders", b"small")
        assert (cluster.isr("debug"), cluster.isr("orders")) == ({0, 1}, {0, 1, 2})
        assert disk.room(1 << 40) > MIN_MARGIN_BYTES // 2

        leave_free(cluster, 2, 1_000_000)
        await cluster.produce("orders", b"small")
        await trio.sleep(60)
        assert (cluster.isr("debug"), cluster.isr("orders")) == ({0, 1}, {0, 1})
        assert cluster.isr("__consumer_offsets") == cluster.isr("__transaction_state") == {0, 1, 2}

        disk.capacity = None
        await cluster.wait_until_in_sync("debug", "orders")


@in_world(delay_s=0.001, within_s=1000)
async def test_leader_with_a_full_disk_hands_over_to_a_broker_with_space(world):
    async with Cluster.running(world, 3, **REPLICATED) as cluster:
        await create_topic_on(cluster, "orders", 0, 1, 2)
        leave_free(cluster, 0, 2_000_000)
        await trio.sleep(30)
        assert cluster.isr("orders") == {0, 1, 2}  # Without writes, nothing has to move.
        await cluster.produce("orders", b"one")
        assert cluster.isr("orders") == {1, 2}


@in_world(delay_s=0.001, within_s=1000)
async def test_creations_and_deletions_are_logged_with_their_client(world, caplog):
    caplog.set_level("INFO")
    async with Cluster.running(world, 3) as cluster:
        async with await cluster.connect(cluster.controller, "admin") as client:
            await client.request("CreateTopics", topics=[new_topic("orders", 1, 1)], timeout_ms=1000)
            await client.request("DeleteTopics", 5, topic_names=["orders"], timeout_ms=1000)
        for topic, broker_id in (
            ("near", cluster.controller),
            ("far", cluster.others(cluster.controller)[0]),
        ):
            async with await cluster.connect(broker_id, "logger") as client:
                await client.request(
                    "Metadata", topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=True
                )

    for start in (
        "Created topic orders with 1 partitions for client 'admin' (User:ANONYMOUS at ",
        "Deleted topic orders for client 'admin' (",
        "Created topic near with 1 partitions for client 'logger' (",
        "Created topic far through the controller for client 'logger' (",
    ):
        assert any(each.startswith(start) for each in caplog.messages), start
