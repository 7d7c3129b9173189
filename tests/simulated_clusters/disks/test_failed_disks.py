"""A broker with a full or failing disk leaves the ISR, and rejoins when the disk works again."""

from __future__ import annotations

import errno
from dataclasses import replace

import pytest
import trio

from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.testing.simulated.disk import failure
from pykbroker.testing.simulated.failing_disk import DiskFaults, FailingFiles
from tests.support.world.admin import create_topic_led_by
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import TransactionalProducer

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
PROMPT_S = 3.0  # Far below replica.lag.time.max.ms.


@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@pytest.mark.parametrize("is_controller", [True, False], ids=["controller", "other"])
@on_cluster(SETTINGS)
async def test_replica_with_a_full_disk_leaves_the_isr_at_once_and_rejoins(
    cluster: Cluster, is_leader: bool, is_controller: bool
) -> None:
    controller = cluster.controller
    full = controller if is_controller else cluster.others(controller)[0]
    topic = await create_topic_led_by(cluster, *([full] if is_leader else cluster.others(full)))
    await cluster.produce(topic, b"one")
    await cluster.wait_until_in_sync(topic)
    # Writes continue promptly without the full replica.
    disk = cluster.host(full).disk
    disk.capacity = disk.used_bytes
    started_at = trio.current_time()
    await cluster.produce(topic, b"two")
    assert trio.current_time() - started_at < PROMPT_S
    assert await cluster.leader(topic) != full
    await cluster.wait_until(lambda: cluster.isr(topic) == {0, 1, 2} - {full})
    await cluster.produce(topic, b"three")
    # It stays out of the ISR while its disk is full.
    await trio.sleep(60)
    assert cluster.isr(topic) == {0, 1, 2} - {full}
    # It rejoins when space is free.
    disk.capacity = None
    await cluster.wait_until(lambda: cluster.isr(topic) == {0, 1, 2}, 400)
    assert await cluster.consume(topic) == [b"one", b"two", b"three"]
    # It has all records and can become the leader.
    for other in {0, 1, 2} - {full}:
        cluster.kill(other)
    assert await cluster.leader(topic) == full
    assert await cluster.consume(topic) == [b"one", b"two", b"three"]


@on_cluster(SETTINGS, brokers=0)
async def test_leader_with_an_unreadable_disk_loses_leadership(cluster: Cluster) -> None:
    """Its followers cannot fetch from it, but they stay in the ISR and one of them takes over."""
    disk_faults = [DiskFaults() for _ in range(3)]
    for number, faults in enumerate(disk_faults):
        host = cluster.host(number)
        host.world = replace(host.world, files=FailingFiles(host.disk, faults, cluster.paths.log_dirs))
    await cluster.start(0, 1, 2)
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")
    unreadable = await cluster.leader("t")

    disk_faults[unreadable].is_unreadable = True
    started_at = trio.current_time()
    await cluster.produce("t", b"two")
    assert trio.current_time() - started_at < PROMPT_S
    assert await cluster.leader("t") != unreadable
    await trio.sleep(60)
    assert cluster.isr("t") == {0, 1, 2} - {unreadable}

    disk_faults[unreadable].is_unreadable = False
    await cluster.wait_until_in_sync("t")
    for other in {0, 1, 2} - {unreadable}:
        cluster.kill(other)
    assert await cluster.leader("t") == unreadable
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS)
async def test_read_error_while_sending_a_response_moves_leadership(cluster: Cluster) -> None:
    """A large fetch response is read from disk while it is sent, after the handler has returned."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")
    leader = await cluster.leader("t")
    records = cluster.brokers[leader].replicas.partition("t", 0).read(0, 1000, max_in_memory=0).records
    assert isinstance(records, FileSlice)
    records.after(1).report_failure(failure(errno.EIO))
    await cluster.wait_until(lambda: leader not in cluster.isr("t"))
    assert await cluster.leader("t") != leader
    await cluster.wait_until_in_sync("t")  # The next attempt to read succeeds.


def fill_disks(cluster: Cluster, *brokers: int) -> None:
    for each in brokers:
        disk = cluster.host(each).disk
        disk.capacity = disk.used_bytes


@pytest.mark.parametrize("is_controller", [True, False], ids=["controller", "other"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_topics_created_while_one_disk_is_full_accept_writes(
    cluster: Cluster, is_controller: bool
) -> None:
    full = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    fill_disks(cluster, full)
    for topic in ("a", "b", "c"):
        await cluster.create_topic(topic)
        started_at = trio.current_time()
        await cluster.produce(topic, b"one")
        assert trio.current_time() - started_at < PROMPT_S
    # The broker does not keep sending log directory notifications.
    await trio.sleep(5)
    store = cluster.brokers[full].store
    _, before = await store.children("/log_dir_event_notification")
    await trio.sleep(60)
    _, after = await store.children("/log_dir_event_notification")
    assert after.cversion == before.cversion
    # It catches up when space is free.
    cluster.host(full).disk.capacity = None
    await cluster.wait_until(lambda: all(cluster.isr(topic) == {0, 1, 2} for topic in "abc"), 400)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_first_replica_with_free_space_becomes_leader(cluster: Cluster) -> None:
    """While all disks are full, the last in-sync replica remains the leader and rejects writes."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")
    leader = await cluster.leader("t")
    first, other = cluster.others(leader)
    fill_disks(cluster, first, other)
    await cluster.produce("t", b"two")
    await cluster.wait_until(lambda: cluster.isr("t") == {leader})
    fill_disks(cluster, leader)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.produce, "t", b"three")
        await trio.sleep(60)
        assert cluster.isr("t") == {leader}
        cluster.host(first).disk.capacity = None
        await cluster.wait_until(lambda: cluster.isr("t") == {first}, 20)
    assert await cluster.consume("t") == [b"one", b"two", b"three"]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_broker_restarted_with_a_full_disk_does_not_delay_writes(cluster: Cluster) -> None:
    """It is in the ISR at first, because it has all records."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")
    leader = await cluster.leader("t")
    fill_disks(cluster, leader)
    cluster.kill(leader)
    await cluster.start(leader)
    for value in (b"two", b"three"):
        started_at = trio.current_time()
        await cluster.produce("t", value)
        assert trio.current_time() - started_at < PROMPT_S
    assert await cluster.consume("t") == [b"one", b"two", b"three"]


SINGLE_BROKER = UNLIMITED_RETENTION | {
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}


@on_cluster(SINGLE_BROKER, brokers=1)
async def test_commit_on_a_full_disk_completes_when_space_is_free(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    """No other broker can take over, and the producer keeps retrying EndTxn."""
    await cluster.create_topic("t", replicas=1)
    producer = TransactionalProducer(cluster, "a producer")
    await producer.init_transactions()
    await producer.send("t", 0, b"one")
    disk = cluster.host(0).disk
    disk.capacity = disk.used_bytes
    async with trio.open_nursery() as nursery:
        nursery.start_soon(producer.end_transaction, True)
        await trio.sleep(25)
        disk.capacity = None
    assert [value for _, value in await producer.read_committed("t")] == [b"one"]
    assert caplog.text.count("Reloading the coordinator state") <= 3, (
        "the coordinator reloads for every retry"
    )


@on_cluster(SETTINGS)
async def test_log_that_cannot_be_created_causes_no_request_storm(cluster: Cluster) -> None:
    """The broker reports the failure once, and not again in response to each controller request."""
    full = cluster.others(cluster.controller)[0]
    disk = cluster.host(full).disk
    disk.capacity = disk.used_bytes
    await cluster.create_topic("t")
    await cluster.wait_until(lambda: full not in cluster.isr("t"))
    await trio.sleep(1)
    senders: list[str] = []
    network = cluster.world.network
    network.delay = lambda start, _: senders.append(start) or 0.001
    await trio.sleep(10)
    assert len(senders) < 1_000
