"""A broker with default settings and its journal: when it exists, what it takes, and its failures."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.config.paths import DataPaths
from pykbroker.log.journal import ring
from pykbroker.server.partitions import journal_writer
from pykbroker.testing.simulated.disk import failure
from tests.support.seeds import seeded_random
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic

PARTITIONS = 40
JOURNAL_BYTES = 256 * 1024
on_one_broker = on_cluster(UNLIMITED_RETENTION, brokers=1)


@pytest.fixture(autouse=True)
def _small_journal(monkeypatch):
    monkeypatch.setattr(ring, "MAX_JOURNAL_BYTES", JOURNAL_BYTES)


def journal_of(cluster):
    return cluster.brokers[0].log_dirs.dirs[0].journals.current


def journal_files(cluster):
    return [path for path in cluster.host(0).disk.names if "/pykbroker.journal-" in path]


def end_offsets(cluster):
    return {each.high_watermark for each in cluster.partitions() if each.topic == "t"}


async def write_to_all(cluster, value=b"v"):
    """Write to all partitions at once, and return the error codes."""
    codes = set()

    async def write(index):
        codes.add((await cluster.send_batch(0, "t", batch_of(value), index)).error_code)

    async with trio.open_nursery() as nursery:
        for index in range(PARTITIONS):
            nursery.start_soon(write, index)
    return codes


async def start_journal(cluster):
    """Write four records to each partition, after which all of them use the journal."""
    await cluster.create_topic("t", PARTITIONS, replicas=1)
    await cluster.leader("t", PARTITIONS - 1)
    for _ in range(4):
        assert await write_to_all(cluster) == {0}
    assert len(journal_of(cluster).logs) == PARTITIONS


@on_one_broker
async def test_few_writes_create_no_journal(cluster):
    await cluster.create_topic("t", replicas=1)
    for _ in range(2 * journal_writer.MIN_SMALL_FLUSHES):
        await cluster.produce("t", b"v")
        await trio.sleep(1)
    assert not [path for path in cluster.host(0).disk.names if "journal" in path]


@on_one_broker
async def test_writes_to_many_partitions_share_their_syncs_and_survive_a_power_cut(cluster):
    await start_journal(cluster)
    disk = cluster.host(0).disk
    before = disk.fsyncs
    assert await write_to_all(cluster) == {0}
    assert disk.fsyncs - before < PARTITIONS / 4

    cluster.kill(0, seeded_random(0))
    await cluster.start(0)
    await cluster.wait_until(lambda: end_offsets(cluster) == {5})
    assert not journal_files(cluster)


@on_one_broker
async def test_large_tail_is_not_written_twice(cluster):
    await start_journal(cluster)
    await cluster.produce("t", b"large" * journal_writer.MAX_TAIL_BYTES)
    assert b"large" not in cluster.host(0).disk.read(journal_of(cluster).path)
    assert cluster.brokers[0].replicas.partition("t", 0).log.recovery_point == 5


@on_one_broker
async def test_checkpoints_let_the_journal_be_reused(cluster):
    await start_journal(cluster)
    journal = journal_of(cluster)
    for _ in range(10):
        assert await write_to_all(cluster, bytes(2_000)) == {0}
    await trio.sleep(1)
    assert await write_to_all(cluster, b"after three laps") == {0}
    assert cluster.host(0).disk.read(journal.path).count(b"after three laps") == PARTITIONS


@on_one_broker
async def test_idle_journal_is_deleted_and_returns_with_the_traffic(cluster):
    await start_journal(cluster)
    await trio.sleep(2 * journal_writer.CHECKPOINT_INTERVAL_S)
    assert not journal_files(cluster)
    assert {each.log.recovery_point for each in cluster.partitions()} == {4}
    for _ in range(3):
        assert await write_to_all(cluster) == {0}
    assert len(journal_of(cluster).logs) == PARTITIONS


@on_one_broker
async def test_deleted_topic_does_not_keep_the_journal(cluster):
    await start_journal(cluster)
    await cluster.delete_topic("t")
    await trio.sleep(2 * journal_writer.CHECKPOINT_INTERVAL_S)
    assert not journal_files(cluster)


def fail_rounds(cluster, monkeypatch, call, number):
    """Make a call to the journal's file fail, and none to any other file."""
    journal_file = journal_of(cluster)._file
    working = getattr(type(journal_file), call)

    def failing(file, *arguments):
        if file is journal_file:
            raise failure(number)
        return working(file, *arguments)

    monkeypatch.setattr(type(journal_file), call, failing)


@on_one_broker
async def test_failed_sync_of_a_round_fails_its_logs_and_no_other(cluster, monkeypatch):
    await start_journal(cluster)
    fail_rounds(cluster, monkeypatch, "fsync", errno.EIO)
    codes = [(await cluster.send_batch(0, "t", batch_of(b"v"), index)).error_code for index in (0, 1, 0)]
    assert codes == [ErrorCode.KAFKA_STORAGE_ERROR, 0, ErrorCode.KAFKA_STORAGE_ERROR]

    await trio.sleep(2 * journal_writer.CHECKPOINT_INTERVAL_S)
    cluster.host(0).disk.inode(journal_of(cluster).path)  # The failed log still needs it.
    cluster.kill(0, seeded_random(0))
    await cluster.start(0)
    await cluster.wait_until(lambda: min(end_offsets(cluster), default=0) == 4)


@pytest.mark.parametrize(
    ("call", "number"), [("pwritev", errno.EIO), ("pwritev", errno.ENOSPC), ("fsync", errno.ENOSPC)]
)
@on_one_broker
async def test_round_that_is_not_written_or_lacks_space_is_replaced_by_flushes(
    cluster, monkeypatch, call, number
):
    await start_journal(cluster)
    fail_rounds(cluster, monkeypatch, call, number)
    assert await write_to_all(cluster) == {0}
    assert {each.log.recovery_point for each in cluster.partitions()} == {5}


@pytest.mark.parametrize("written_bytes", [50, JOURNAL_BYTES], ids=["torn", "complete"])
@on_one_broker
async def test_replay_of_a_round_whose_write_failed_loses_nothing(
    cluster, monkeypatch, caplog, written_bytes
):
    await start_journal(cluster)

    def write(round_):
        data = round_.data[:written_bytes]
        round_.file.pwritev([data], len(data), round_.position)
        round_.file.fsync()
        raise failure(errno.EIO)

    monkeypatch.setattr(ring.Round, "write", write)
    # The journal stays until a checkpoint succeeds.
    monkeypatch.setattr(ring.Journal, "end_checkpoint", lambda journal, checkpoint: False)
    assert await write_to_all(cluster) == {0}
    assert journal_files(cluster)

    cluster.kill(0, seeded_random(0))
    await cluster.start(0)
    await cluster.wait_until(lambda: end_offsets(cluster) == {5})
    assert "damaged" not in caplog.text


@on_one_broker
async def test_disk_without_space_for_a_journal_flushes_each_log(cluster):
    await cluster.create_topic("t", PARTITIONS, replicas=1)
    await cluster.leader("t", PARTITIONS - 1)
    disk = cluster.host(0).disk
    disk.capacity = disk.used_bytes + JOURNAL_BYTES
    for _ in range(4):
        assert await write_to_all(cluster) == {0}
    assert not journal_files(cluster)
    assert {each.log.recovery_point for each in cluster.partitions()} == {4}


@on_one_broker
async def test_hanging_round_is_reported_as_a_running_flush(cluster, monkeypatch):
    await start_journal(cluster)
    broker = cluster.brokers[0]
    monkeypatch.setattr(broker.replicas.flusher, "start_work", lambda work, done: None)
    with trio.move_on_after(5):
        await cluster.produce("t", b"v")
    began_ms = broker.replicas.flusher.running_since_ms("/data/log")
    assert broker.clock.monotonic_ms() - began_ms > 4_000
    cluster.kill(0)


@pytest.mark.parametrize("is_flushed_meanwhile", [False, True])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_moved_log_leaves_the_journal_of_its_old_directory(cluster, monkeypatch, is_flushed_meanwhile):
    monkeypatch.setattr(journal_writer, "MIN_SMALL_FLUSHES", 1)
    cluster.paths = DataPaths(("/old", "/new"), "/data/zk")
    await cluster.start(0)
    broker = cluster.brokers[0]
    flusher = broker.replicas.flusher
    for topic in "tu":
        broker.log_dirs.set_preferred_dir((topic, 0), broker.log_dirs.dirs[0])
        await cluster.create_topic(topic, replicas=1)
        for _ in range(3):
            await cluster.produce(topic, b"v")

    async def write_into_a_held_round(topic):
        held = []
        with monkeypatch.context() as patch:
            patch.setattr(flusher, "start_work", lambda *arguments: held.append(arguments))
            await cluster.send_batch(0, topic, batch_of(b"held"), acks=1)
            await cluster.wait_until(lambda: bool(held))
        return held[0]

    old_round = await write_into_a_held_round("u")
    await cluster.send_batch(0, "t", batch_of(b"waits"), acks=1)
    partition = broker.replicas.partition("t", 0)
    if is_flushed_meanwhile:
        await partition.flush()
    move = AlterReplicaLogDir(path="/new", topics=[AlterReplicaLogDirTopic(name="t", partitions=[0])])
    await cluster.request(0, "AlterReplicaLogDirs", dirs=[move])
    await cluster.wait_until(lambda: partition.log.path == "/new/t-0")
    with trio.fail_after(20):
        for _ in range(2):
            await cluster.produce("t", b"v")

    new_round = await write_into_a_held_round("t")
    await cluster.send_batch(0, "t", batch_of(b"after the move"), acks=1)
    for arguments in old_round, new_round:
        flusher.start_work(*arguments)
        await trio.sleep(1)
    journals = [cluster.host(0).disk.read(each.journals.current.path) for each in broker.log_dirs.dirs]
    assert [b"after the move" in each for each in journals] == [False, True]
