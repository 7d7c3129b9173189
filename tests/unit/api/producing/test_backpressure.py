"""Producers that write faster than the disk wait for their flushes, and nothing else does."""

from __future__ import annotations

import errno
from dataclasses import replace
from unittest.mock import Mock

import pytest
import trio

from pykbroker.api.producing.backpressure import ALLOWANCE_BYTES, MAX_DELAY_S
from pykbroker.config.paths import DataPaths
from pykbroker.config.topic_settings import NEVER
from pykbroker.server.partitions.flush_backlog import MIN_BOUND_BYTES
from pykbroker.testing.simulated.disk import MemoryFile, failure
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import SEED
from tests.support.world.broker import running_broker
from tests.support.world.client import batch_of, connect, new_topic, send_batch, topic_data
from wire.errors import ErrorCode
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic

MB = 1_000_000
LARGE_BATCH = batch_of(bytes(MB))
BATCHES_WITHIN_BOUND = MIN_BOUND_BYTES // len(LARGE_BATCH)
LATENCY_S = 1 / 128


class Stage:
    """A broker with the topics "load" and "other", whose disk writes the appended bytes in order, at `bytes_per_s`."""

    def __init__(self, bytes_per_s):
        self.bytes_per_s = bytes_per_s
        self.latency_s = LATENCY_S
        self.broker = None
        self.world = MemoryWorld(SEED, work_s=self._time_next_job)
        self._written_bytes = 0
        self._busy_until = 0.0

    def _time_next_job(self, _host):
        if self.broker is None:
            return 0.0
        size = sum(partition.log.size_bytes for partition in self.broker.replicas)
        new_bytes = max(size - self._written_bytes, 0)
        self._written_bytes = size
        self._busy_until = max(self._busy_until, trio.current_time()) + new_bytes / self.bytes_per_s
        return self._busy_until - trio.current_time() + self.latency_s

    @property
    def partition(self):
        return self.broker.replicas.partition("load", 0)

    @property
    def backlog_bytes(self):
        return sum(each.byte_count for each in self.broker.replicas.options.backlogs.directories.values())

    async def connect(self):
        return await connect(self.world, "b0")

    async def load(self, batch_count, acks):
        """Write large batches as librdkafka does, without waiting for responses, until the broker has appended all."""
        client = await self.connect()
        end_offset = self.partition.log_end_offset + batch_count
        for _ in range(batch_count):
            await send(client, "load", LARGE_BATCH, acks)
        for _ in range(batch_count if acks else 0):
            assert await receive_error(client) == 0
        if not acks:
            await client.request("ApiVersions", 0)
        assert self.partition.log_end_offset == end_offset

    async def exceed_bound(self):
        """Return a client whose last write with acks=1 waits for a flush that takes 4 s."""
        self.latency_s = 4
        await self.load(BATCHES_WITHIN_BOUND, acks=1)
        client = await self.connect()
        await send(client, "load", LARGE_BATCH, acks=1)
        with trio.move_on_after(1) as waiting:
            await receive_error(client)
        assert waiting.cancelled_caught
        assert self.backlog_bytes > MIN_BOUND_BYTES
        self.latency_s = LATENCY_S
        return client


async def send(client, topic, batch, acks):
    await client.send("Produce", 9, acks=acks, timeout_ms=0, topic_data=[topic_data(topic, batch)])


async def receive_error(client):
    response = await client.receive("Produce", 9)
    return response.responses[0].partition_responses[0].error_code


async def commit(client):
    partitions = [OffsetCommitRequestPartition(partition_index=0, committed_offset=1)]
    topics = [OffsetCommitRequestTopic(name="other", partitions=partitions)]
    response = await client.request("OffsetCommit", 8, group_id="g", topics=topics)
    assert response.topics[0].partitions[0].error_code == 0


def run(scenario, bytes_per_s=10 * MB, log_dir_count=1, **settings):
    stage = Stage(bytes_per_s)
    settings = {"log.retention.ms": "-1", "offsets.topic.num.partitions": "1", **settings}
    paths = DataPaths(("/data/a", "/data/b")[:log_dir_count], "/data/zk")

    async def main():
        async with running_broker(stage.world.host("b0"), settings, paths) as broker:
            stage.client = await stage.connect()
            await stage.client.request("CreateTopics", topics=[new_topic("load"), new_topic("other")])
            await stage.client.request("FindCoordinator", 3, key="g")
            await trio.sleep(10)
            stage.broker = broker
            with trio.fail_after(1000):
                await scenario(stage)
            stage.broker = None

    stage.world.run(main)


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_commit_waits_about_a_second_during_a_load_on_a_slow_disk(acks):
    async def scenario(stage):
        async def commit_repeatedly():
            while True:
                with trio.fail_after(1.5):
                    await commit(stage.client)
                assert stage.backlog_bytes < MIN_BOUND_BYTES + 2 * MB

        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(commit_repeatedly)
            await stage.load(60, acks)
            nursery.cancel_scope.cancel()
        assert trio.current_time() - began < 6.5, "the disk stays busy"

    run(scenario)


def test_small_cached_requests_are_held_back_too():
    async def scenario(stage):
        batch = batch_of(bytes(7000))
        for _ in range(2000):
            assert (await send_batch(stage.client, "load", batch, acks=1)).error_code == 0
            assert stage.backlog_bytes < MIN_BOUND_BYTES + 2 * ALLOWANCE_BYTES

    run(scenario)


def test_fast_disk_takes_a_burst_without_a_delay_once_its_rate_is_known():
    async def scenario(stage):
        await stage.load(60, acks=-1)
        with trio.fail_after(LATENCY_S / 2):
            await stage.load(5 * BATCHES_WITHIN_BOUND, acks=1)

    run(scenario, bytes_per_s=1000 * MB)


def test_records_that_need_no_flush_are_not_counted():
    async def scenario(stage):
        with trio.fail_after(LATENCY_S / 2):
            await stage.load(3 * BATCHES_WITHIN_BOUND, acks=1)
        assert stage.backlog_bytes == 0

    run(scenario, **{"log.flush.interval.messages": str(NEVER)})


@pytest.mark.parametrize("acks", [1, -1])
def test_light_producer_keeps_up_beside_a_load(acks):
    async def scenario(stage):
        stage.latency_s = 1
        stage.partition.backlog.directory.byte_count += 100 * MB  # A load keeps the backlog above its bound.
        for _ in range(300):
            await send(stage.client, "other", batch_of(b"a"), acks)
        with trio.fail_after(3.5):
            assert [await receive_error(stage.client) for _ in range(300)] == [0] * 300

    run(scenario)


def test_other_log_directory_is_not_held_back():
    async def scenario(stage):
        await stage.exceed_bound()
        with trio.fail_after(LATENCY_S / 2):
            assert (await send_batch(stage.client, "other", LARGE_BATCH, acks=1)).error_code == 0

    run(scenario, log_dir_count=2)


def test_hung_disk_delays_a_response_only_for_a_limited_time():
    async def scenario(stage):
        stage.latency_s = 100
        await stage.load(BATCHES_WITHIN_BOUND, acks=1)
        began = trio.current_time()
        assert (await send_batch(stage.client, "load", LARGE_BATCH, acks=1, timeout_ms=0)).error_code == 0
        assert trio.current_time() - began == pytest.approx(MAX_DELAY_S)

    run(scenario)


async def delete_topic(stage):
    await stage.client.request("DeleteTopics", 5, topic_names=["load"], timeout_ms=0)


async def lose_leadership(stage):
    stage.partition.resign()


async def stop_requiring_flushes(stage):
    stage.partition.update_settings(replace(stage.partition.settings, flush_messages=NEVER))


@pytest.mark.parametrize("event", [delete_topic, lose_leadership, stop_requiring_flushes])
def test_delayed_write_is_acknowledged_when_its_flush_no_longer_matters(event):
    async def scenario(stage):
        client = await stage.exceed_bound()
        with trio.fail_after(2):
            await event(stage)
            assert await receive_error(client) == 0
        assert stage.backlog_bytes == 0

    run(scenario)


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
def test_failed_flush_ends_the_delay_and_leaves_nothing_counted(monkeypatch, code):
    async def scenario(stage):
        with monkeypatch.context() as patch:
            patch.setattr(MemoryFile, "fsync", Mock(side_effect=failure(code)))
            client = await stage.exceed_bound()
            with trio.fail_after(MAX_DELAY_S - 1.1):
                assert await receive_error(client) == 0
            assert stage.backlog_bytes == 0

    run(scenario)


def test_moved_log_is_counted_in_its_new_directory():
    async def scenario(stage):
        client = await stage.exceed_bound()
        source = stage.partition.backlog.directory
        target_path = "/data/b" if stage.partition.log.path.startswith("/data/a") else "/data/a"
        topics = [AlterReplicaLogDirTopic(name="load", partitions=[0])]
        await stage.client.request(
            "AlterReplicaLogDirs", dirs=[AlterReplicaLogDir(path=target_path, topics=topics)]
        )
        assert await receive_error(client) == 0
        await trio.sleep(100)
        assert stage.partition.log.path.startswith(target_path)

        await stage.load(1, acks=1)
        target = stage.broker.replicas.options.backlogs.directories[target_path]
        assert (source.byte_count, target.byte_count) == (0, len(LARGE_BATCH))

    run(scenario, log_dir_count=2)


def test_list_groups_fails_while_a_commit_hangs():
    async def scenario(stage):
        await commit(stage.client)
        stage.latency_s = 900
        with trio.move_on_after(1):
            await commit(stage.client)
        with trio.fail_after(30):
            response = await (await stage.connect()).request("ListGroups", 4)
        assert response.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        stage.latency_s = 0

    run(scenario)
