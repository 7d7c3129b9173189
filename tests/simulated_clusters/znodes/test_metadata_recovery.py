"""Brokers recover the cluster metadata from their logs after it was lost or restored from an old backup."""

from __future__ import annotations

import logging
from typing import Any

import pytest
import trio

from pykbroker.config.paths import DataPaths
from pykbroker.core.cluster.znodes import BROKER_TOPICS
from pykbroker.errors import StartError
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import Host, MemoryWorld
from tests.support.seeds import seeded_random
from tests.support.world.broker import broker_client, create_broker, restore_metadata, running_broker
from tests.support.world.client import (
    connect,
    consume,
    create_topic,
    partition_counts,
    produce,
    send_batch,
)
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.znode_client import delete_all, write_until, znode_client
from wire.messages.create_topics import CreatableTopic, CreatableTopicConfig
from wire.messages.delete_topics import DeleteTopicState
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.records.record import Record, build_batch


async def write_as_new_producer(host: Host, value: bytes) -> int:
    """Write a record with a newly initialized idempotent producer, and return its offset."""
    async with await connect(host.owner, host.name) as client:
        producer = await client.request("InitProducerId", transactional_id=None)
        assert producer.error_code == 0
        batch = build_batch(
            [Record(0, 0, None, value, ())],
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            base_sequence=0,
        )
        row = await send_batch(client, "t", batch)
        assert row.error_code == 0
        return int(row.base_offset)


@in_world()
async def test_producer_ids_are_not_reused_after_recovery(world: MemoryWorld) -> None:
    host = world.host("a")
    async with broker_client(host) as client:
        await create_topic(client, "t")
    backup = host.disk.after_kill()
    values = []
    # Each run has a new producer, and the backup is restored after every second run.
    for run in range(4):
        async with running_broker(host):
            values.append(b"%d" % run)
            assert await write_as_new_producer(host, values[-1]) == run
        if run % 2:
            restore_metadata(host, backup)
            await trio.sleep(1)
    async with broker_client(host) as client:
        assert await consume(client, "t") == values


@pytest.mark.parametrize("is_lost", [True, False])
@in_world()
async def test_topics_are_recovered_with_partitions_and_configs(world: MemoryWorld, is_lost: bool) -> None:
    host = world.host("a")
    async with broker_client(host) as client:
        # Back up the metadata, and then change topics and configs.
        for name in ("deleted", "recreated", "set"):
            await create_topic(client, name)
        await produce(client, "recreated", b"old")
        backup = host.disk.after_kill()
        deleted = [DeleteTopicState(name="deleted"), DeleteTopicState(name="recreated")]
        response = await client.request("DeleteTopics", topics=deleted)
        assert [each.error_code for each in response.responses] == [0, 0]
        await create_topic(client, "recreated")
        await produce(client, "recreated", b"new")
        value = AlterableConfig(name="retention.ms", config_operation=0, value="-1")
        resource = AlterConfigsResource(resource_type=2, resource_name="set", configs=[value])
        await client.request("IncrementalAlterConfigs", resources=[resource])
    # A second run adds more topics.
    async with broker_client(host) as client:
        await create_topic(client, "t")
        requested = CreatableTopic(
            name="wide",
            num_partitions=7,
            replication_factor=1,
            configs=[CreatableTopicConfig(name="cleanup.policy", value="compact")],
        )
        await client.request("CreateTopics", topics=[requested])
        await produce(client, "t", b"1", b"2")
        epoch = leader_epoch(await client.request("Metadata", topics=None))
    # After the metadata is lost or rolled back, recovery restores all of it.
    restore_metadata(host, MemoryDisk() if is_lost else backup)
    async with running_broker(host) as broker, await connect(world, "a") as client:
        assert await partition_counts(client) == {"t": 1, "wide": 7, "recreated": 1, "set": 1}
        assert broker.metadata.image.topics["set"].config == {"retention.ms": "-1"}
        assert await consume(client, "recreated") == [b"new"]
        assert broker.metadata.image.topics["wide"].config == {"cleanup.policy": "compact"}
        assert await consume(client, "t") == [b"1", b"2"]
        recovered_epoch = leader_epoch(await client.request("Metadata", topics=None))
        assert recovered_epoch > epoch + 100
        await produce(client, "t", b"more")
    # The next startup needs no recovery.
    async with broker_client(host) as client:
        assert leader_epoch(await client.request("Metadata", topics=None)) == recovered_epoch


@in_world()
async def test_new_cluster_keeps_old_logs(world: MemoryWorld) -> None:
    host = world.host("a")
    async with broker_client(host) as client:
        await create_topic(client, "t")
        await create_topic(client, "empty")
        await produce(client, "t", b"1")
    # Without meta.properties, the log directory belongs to no cluster.
    restore_metadata(host, MemoryDisk())
    host.disk.unlink("/data/log/meta.properties")
    async with broker_client(host) as client:
        assert await partition_counts(client) == {}
        names = [name for name, is_directory in host.disk.listdir("/data/log") if is_directory]
        assert sorted(name.partition(".")[0] for name in names) == ["empty-0", "t-0"]
        assert all(name.endswith("-stray") for name in names)


@pytest.mark.parametrize("is_lost", [True, False])
@in_world()
async def test_metadata_from_before_an_earlier_loss_is_outdated(world: MemoryWorld, is_lost: bool) -> None:
    """That metadata has more transactions than the recovered metadata that replaced it."""
    host = world.host("a")

    async def add(name: str) -> None:
        async with broker_client(host) as client:
            await create_topic(client, name)
            await produce(client, name, name.encode())

    await add("first")
    # After many transactions, the metadata is lost or rolled back.
    copy = host.disk.after_kill()
    async with broker_client(host) as client:
        for _ in range(20):
            await create_topic(client, "temporary")
            await client.request("DeleteTopics", topics=[DeleteTopicState(name="temporary")])
    later = host.disk.after_kill()
    restore_metadata(host, MemoryDisk() if is_lost else copy)
    await add("last")
    # Restore the metadata from before that loss.
    restore_metadata(host, later)
    async with broker_client(host) as client:
        assert await partition_counts(client) == {"first": 1, "last": 1}
        assert await consume(client, "last") == [b"last"]


@pytest.mark.parametrize("power_cut", [False, True])
@in_world()
async def test_backup_from_seconds_ago_is_outdated(world: MemoryWorld, power_cut: bool) -> None:
    settings = {"log.flush.interval.messages": "1"}
    host = world.host("a")
    async with broker_client(host, settings) as client:
        await trio.sleep(5)
        await create_topic(client, "first")
        await trio.sleep(5)
        # A topic and a record are added after the backup.
        copy = host.disk.after_kill()
        await create_topic(client, "last")
        await produce(client, "last", b"1")
        await trio.sleep(5)
        if power_cut:
            host.crash(seeded_random(0))
        restore_metadata(host, copy)
    async with broker_client(host, settings) as client:
        assert await partition_counts(client) == {"first": 1, "last": 1}
        assert await consume(client, "last") == [b"1"]


@on_cluster(UNLIMITED_RETENTION)
async def test_cluster_detects_metadata_from_before_an_earlier_loss(cluster: Cluster) -> None:
    for number in range(3):
        await cluster.create_topic(f"t{number}")
        await trio.sleep(100)  # Each broker writes its copy of the metadata.
    later = cluster.world.host("zk").disk.after_kill()
    # The metadata is lost, and later the metadata from before that loss is restored.
    for disk in (MemoryDisk(), later):
        cluster.kill_all()
        cluster.kill_store(disk)
        await cluster.start_store()
        for each in range(3):
            await cluster.start(each)
        if disk is not later:
            await cluster.create_topic("last")
            await cluster.produce("last", b"1")
            await trio.sleep(100)
    await cluster.wait_until_in_sync("last")
    assert await cluster.consume("last") == [b"1"]


def leader_epoch(response: Any) -> int:
    """Return the leader epoch of t-0 from a Metadata response."""
    (topic,) = (each for each in response.topics if each.name == "t")
    return int(topic.partitions[0].leader_epoch)


@pytest.mark.slower(keep=["True-False", "False-True"])
@pytest.mark.parametrize("is_lost", [True, False])
@pytest.mark.parametrize("stops", [True, False])
@on_cluster(UNLIMITED_RETENTION)
async def test_longest_log_leads_in_any_startup_order(cluster: Cluster, is_lost: bool, stops: bool) -> None:
    """Broker 0 is in the backup's ISR, but lacks the records that were written later."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    await trio.sleep(100)
    # Back up the metadata. Broker 0 then misses a record.
    backup = cluster.world.host("zk").disk.after_kill()
    cluster.kill(0)
    await cluster.produce("t", b"new")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    # All brokers stop, and the metadata is lost or rolled back.
    if stops:
        await cluster.stop(1)
        await cluster.stop(2)
    else:
        cluster.kill_all()
    cluster.kill_store(MemoryDisk() if is_lost else backup)
    await cluster.start_store()
    # Broker 0 restarts first.
    await cluster.start(0)
    await trio.sleep(30)
    await cluster.start(1)
    await cluster.start(2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"old", b"new"]
    # Broker 0 has all records and can lead.
    await cluster.produce("t", b"newest")
    for each in (1, 2):
        cluster.kill(each)
    assert await cluster.consume("t") == [b"old", b"new", b"newest"]


@on_cluster(UNLIMITED_RETENTION)
async def test_deleting_the_znodes_of_a_topic_that_waits_for_a_report_loses_no_records(
    cluster: Cluster,
) -> None:
    """Recovery still waits for broker 0. The controller rewrites the topic, including which brokers have reported."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await cluster.wait_until_in_sync("t")
    cluster.kill(0)
    await cluster.produce("t", b"2")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    cluster.kill_all()
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    await cluster.start(1, 2)
    await cluster.wait_until(lambda: {*cluster.partition("t").replicas} == {0, 1, 2})
    async with znode_client(cluster) as store:
        await delete_all(store, f"{BROKER_TOPICS}/t")
        await trio.sleep(30)
    await cluster.start(0)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1", b"2"]


@on_cluster(UNLIMITED_RETENTION)
async def test_backup_restored_under_running_brokers_loses_nothing(cluster: Cluster) -> None:
    await cluster.create_topic("before")
    await trio.sleep(100)
    # Topics, records and leaders change after the backup.
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    cluster.kill(0)
    await cluster.wait_until(lambda: cluster.isr("t") == {1, 2})
    await cluster.produce("t", b"2")
    await cluster.start(0)
    await trio.sleep(100)
    # Restore the backup while the brokers are running.
    cluster.kill_store(backup)
    await trio.sleep(30)
    await cluster.start_store()
    await trio.sleep(60)
    assert await cluster.consume("t") == [b"1", b"2"]
    await cluster.produce("t", b"3")
    await cluster.produce("before", b"1")
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1, 2} == cluster.isr("before"))
    # The cluster also survives a rolling restart.
    for each in range(3):
        await cluster.stop(each)
        await cluster.start(each)
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1, 2} == cluster.isr("before"))
    assert await cluster.consume("t") == [b"1", b"2", b"3"]


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "older copy"])
@on_cluster(UNLIMITED_RETENTION)
async def test_running_brokers_reconnect_to_an_outdated_store(cluster: Cluster, is_lost: bool) -> None:
    """They do so without a restart, and although nothing else writes to the store."""
    await cluster.create_topic("before")
    backup = MemoryDisk() if is_lost else cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    cluster.kill_store(backup)
    await cluster.start_store()
    await trio.sleep(60)
    await cluster.produce("t", b"2")
    await cluster.create_topic("later")
    await cluster.wait_until_in_sync("before", "t", "later")
    assert await cluster.consume("t") == [b"1", b"2"]


@on_cluster(UNLIMITED_RETENTION)
async def test_reported_log_accepts_no_writes_before_the_next_controller_request(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another replica with an equally long log may be elected. The simulation found this bug."""
    await cluster.create_topic("t")
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("later")
    await cluster.produce("t", b"1")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    leader = cluster.brokers[await cluster.leader("t")]
    recover, leadership = leader.metadata_recovery.recover, []

    async def recover_and_record(loss: Any) -> None:
        await recover(loss)
        leadership.extend(each.is_leader for each in leader.replicas if each.topic == "t")

    monkeypatch.setattr(leader.metadata_recovery, "recover", recover_and_record)
    cluster.kill_store(backup)
    await cluster.start_store()
    await cluster.wait_until(lambda: bool(leadership))
    assert leadership == [False]
    await cluster.produce("t", b"2")
    assert await cluster.consume("t") == [b"1", b"2"]


@on_cluster(UNLIMITED_RETENTION)
async def test_no_controller_is_elected_before_recovery(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    """Otherwise a topic that the controller created would look as if it had been deleted later."""
    await cluster.create_topic("t")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    caplog.set_level(logging.INFO)
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    await trio.sleep(60)
    steps = [
        each for each in caplog.messages if "Recovering metadata" in each or "Became the controller" in each
    ]
    assert "Recovering metadata" in steps[0], steps


@on_cluster(UNLIMITED_RETENTION)
async def test_running_brokers_accept_a_store_with_lower_zxids(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    """A broker epoch is a zxid, so each new registration has a lower epoch than the previous one."""
    async with znode_client(cluster) as store:
        for _ in range(2000):
            await store.set("/consumers", b"")
    controller = cluster.controller
    others = cluster.others(controller)
    for each in (*others, *others):  # The controller sees shutdowns with broker epochs above 2,000.
        await cluster.stop(each)
        await cluster.start(each)
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await trio.sleep(100)
    # The metadata is lost. The same broker becomes the controller again.
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    await trio.sleep(30)
    await cluster.wait_until_in_sync("t")
    assert "Registering again" not in caplog.text
    await cluster.elect_controller(controller)
    # It readmits a broker whose last shutdown had a higher epoch.
    cluster.kill(others[0])
    await cluster.wait_until(lambda: others[0] not in cluster.isr("t"))
    await cluster.start(others[0])
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1"]


@on_cluster(UNLIMITED_RETENTION)
async def test_backup_with_live_sessions_is_recovered(
    cluster: Cluster,
) -> None:
    await trio.sleep(100)
    # A topic is created after the backup.
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    # Restore the backup.
    cluster.kill_store(backup)
    await trio.sleep(30)
    await cluster.start_store()
    async with znode_client(cluster) as store:

        async def is_recovered() -> bool:
            return "t" in (await store.children(BROKER_TOPICS))[0]

        await write_until(store, is_recovered)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("first", [0, 1])
@on_cluster(UNLIMITED_RETENTION)
async def test_machine_with_broker_and_metadata_is_restored_from_a_backup(
    cluster: Cluster, first: int
) -> None:
    """Broker 0's old logs are consistent with the old metadata, so it cannot detect the rollback."""
    topics = [f"t{number}" for number in range(4)]  # They have different leaders.
    for each in topics:
        await cluster.create_topic(each)
        await cluster.produce(each, b"old")
    await trio.sleep(100)
    # Back up the store and broker 0, and then write more records.
    backup, older_logs = (cluster.world.host(each).disk.after_kill() for each in ("zk", "b0"))
    await cluster.create_topic("later")
    for each in topics:
        await cluster.produce(each, b"new")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    # All brokers die, and that backup is restored.
    cluster.kill(0, disk=older_logs)
    cluster.kill(1)
    cluster.kill(2)
    cluster.kill_store(backup)
    await cluster.start_store()
    await cluster.start(first)
    await trio.sleep(30)
    await cluster.start(*{0, 1, 2} - {first})
    for each in topics:
        await cluster.wait_until_in_sync(each)
        assert await cluster.consume(each) == [b"old", b"new"]


@in_world()
async def test_directory_of_another_cluster_triggers_no_recovery(
    world: MemoryWorld, caplog: pytest.LogCaptureFixture
) -> None:
    host, other = world.host("a"), world.host("b")
    async with broker_client(host) as client:
        await create_topic(client, "t")
    async with broker_client(other) as client:
        for number in range(20):
            await create_topic(client, f"t{number}")
    # Give this broker a log directory with the other cluster's identity and metadata copy.
    for path, data in other.disk.contents().items():
        if path.startswith("/data/log/pykbroker") or path.endswith("/meta.properties"):
            host.disk.mkdir("/data/foreign")
            host.disk.atomic_write(path.replace("/log/", "/foreign/"), data)
    paths = DataPaths(("/data/log", "/data/foreign"), "/data/zk")
    with pytest.raises(ExceptionGroup) as failure:
        await create_broker(host, paths=paths).run(lambda: None)
    assert failure.group_contains(StartError, match="belongs to cluster")
    # Without that directory, the broker starts with only its own topics.
    async with broker_client(host) as client:
        assert await partition_counts(client) == {"t": 1}
    assert "Recovering metadata" not in caplog.text


@on_cluster()
async def test_sessions_from_a_backup_do_not_count_as_live_brokers(cluster: Cluster) -> None:
    """The store restarts while a broker waits for those sessions to expire."""
    topics = [f"t{number}" for number in range(4)]  # They are empty and have different leaders.
    for each in topics:
        await cluster.create_topic(each)
    # The backup is taken while broker 0 is stopped, so it contains the sessions of the other two.
    await cluster.stop(0)
    for each in topics:
        await cluster.wait_until(lambda each=each: cluster.isr(each) == {1, 2})
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.start(0)
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    # All brokers die, one disk is lost, and the backup is restored.
    cluster.kill_all()
    cluster.host(2).kill(MemoryDisk())
    cluster.kill_store(backup)
    await cluster.start_store()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.start, 1)
        await trio.sleep(2)
        cluster.kill_store()
        await trio.sleep(10)
        await cluster.start_store()
    await cluster.start(2)
    await cluster.start(0)
    for each in topics:
        await cluster.wait_until_in_sync(each)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("order", [(0, 1, 2), (2, 0, 1), (0, 2, 1)])
@on_cluster(UNLIMITED_RETENTION)
async def test_recovery_does_not_wait_for_a_broker_with_an_empty_disk(
    cluster: Cluster, order: tuple[int, ...]
) -> None:
    """Broker 2 loses its disk, which had the only replica of some topics."""
    await cluster.create_topic("t")
    for number in range(6):
        await cluster.create_topic(f"single{number}", replicas=1)
    await cluster.produce("t", b"old")
    await trio.sleep(100)
    # More topics and records follow the backup.
    backup = cluster.world.host("zk").disk.after_kill()
    await cluster.create_topic("later")
    await cluster.produce("t", b"new")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    # All brokers die, one disk is lost, and the backup is restored.
    cluster.kill_all()
    cluster.host(2).kill(MemoryDisk(now_ms=cluster.world.clock.now_ms))
    cluster.kill_store(backup)
    await cluster.start_store()
    for each in order:
        await cluster.start(each)
        await trio.sleep(10)
    for each in ("t", "later"):
        await cluster.wait_until_in_sync(each)
    assert await cluster.consume("t") == [b"old", b"new"]
    # Topics whose only replica was lost accept writes.
    for number in range(6):
        with trio.fail_after(60):
            await cluster.produce(f"single{number}", b"1")


@on_cluster(UNLIMITED_RETENTION)
async def test_broker_that_barely_saw_a_topic_waits_for_other_reports(
    cluster: Cluster,
) -> None:
    """Broker 0's metadata copy lacks the topic, so it knows neither the other replicas nor the configs."""
    await cluster.create_topic("before")
    await trio.sleep(100)
    settings = [CreatableTopicConfig(name="max.message.bytes", value="12345")]
    requested = CreatableTopic(name="t", num_partitions=1, replication_factor=3, configs=settings)
    await cluster.request(cluster.controller, "CreateTopics", topics=[requested], timeout_ms=10_000)
    await cluster.produce("t", b"old")
    cluster.kill(0)
    await cluster.wait_until(lambda: cluster.isr("t") == {1, 2})
    await cluster.produce("t", b"new")
    await trio.sleep(5)  # The other brokers write their metadata copies.
    # All brokers die, the metadata is lost, and broker 0 restarts first.
    cluster.kill_all()
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    for each in range(3):
        await cluster.start(each)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"old", b"new"]
    assert cluster.brokers[0].metadata.image.topics["t"].config == {"max.message.bytes": "12345"}
